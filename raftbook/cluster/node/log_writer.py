# Compiled with mypyc.
"""Writes and syncs the write-ahead log, in a thread or on the event loop (member/lone_writes.py chooses).

It writes one batch at a time. Records that arrive meanwhile form the next batch, so the disk sets the pace and batches
grow with load.
"""

import asyncio
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from raftbook.basics.systems import watchable_pipe
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.cluster.replication.storage.write_ahead_log import Batch, WriteAheadLog


class _Calls:
    """A queue of functions from one thread to another. The receiver waits on the file `reading`.

    A pipe wakes the receiver, because Python releases the GIL while it writes to one. A thread that is woken by a queue
    or by `call_soon_threadsafe` finds the GIL taken. With few processors, that costs half a millisecond per order.
    """

    def __init__(self) -> None:
        self.reading, self._writing = watchable_pipe()
        self._waiting: deque[Callable[[], None]] = deque()

    def put(self, call: Callable[[], None]) -> None:
        self._waiting.append(call)
        self._writing.write(b"!")

    def take(self) -> Callable[[], None]:
        """Return the next function, blocking until there is one."""
        self.reading.read(1)
        return self._waiting.popleft()

    def close(self) -> None:
        self.reading.close()
        self._writing.close()


class Worker(Protocol):
    """Runs functions off the event loop, one at a time. In a real node, it is a thread."""

    def start(self, on_failure: Callable[[BaseException], None]) -> None:
        """Start the worker. `on_failure` is called on the loop with any exception that its work raises."""

    def put(self, work: Callable[[], None]) -> None:
        """Queue `work` for the worker. Call it on the loop."""

    def tell(self, call: Callable[[], None]) -> None:
        """Queue `call` for the loop. Call it in the worker."""

    def timed(self, work: Callable[[], None]) -> float:
        """Run `work`, and return the seconds that it took. Call it in the worker."""

    def block(self, work: Callable[[], None], then: Callable[[float], None]) -> None:
        """Run `work` on the loop itself. Then call `then` with its duration in seconds, before any other callback.

        In virtual time this returns at once, so code that must follow the work belongs in `then`.
        """

    def stop(self) -> None:
        """Wait until all work is done, and stop the worker."""


class WorkerThread:
    def start(self, on_failure: Callable[[BaseException], None]) -> None:
        self._work, self._told = _Calls(), _Calls()
        asyncio.get_running_loop().add_reader(self._told.reading.fileno(), self._hear)
        # Use a daemon thread. A process that exits without `stop` acknowledges no further writes, so it need not wait
        # for the thread to finish them.
        self._writing_thread = threading.Thread(target=self._serve, args=(on_failure,), name="log-writer", daemon=True)
        self._writing_thread.start()

    def put(self, work: Callable[[], None]) -> None:
        self._work.put(work)

    def tell(self, call: Callable[[], None]) -> None:
        self._told.put(call)

    def timed(self, work: Callable[[], None]) -> float:
        began_at = time.monotonic()
        work()
        return time.monotonic() - began_at

    def block(self, work: Callable[[], None], then: Callable[[float], None]) -> None:
        then(self.timed(work))

    def stop(self) -> None:
        self._work.put(sys.exit)
        self._writing_thread.join()
        asyncio.get_running_loop().remove_reader(self._told.reading.fileno())
        self._work.close()
        self._told.close()

    def _hear(self) -> None:
        self._told.take()()

    def _serve(self, on_failure: Callable[[BaseException], None]) -> None:
        while True:
            work = self._work.take()
            try:
                work()
            except SystemExit:
                return
            except BaseException as error:  # noqa: BLE001 (whatever it is, the loop is told and halts the node)
                self._told.put(partial(on_failure, error))


@dataclass(eq=False)
class LogWriter:
    """Writes the write-ahead log's batches in a worker thread. Its public methods and callbacks run on the loop.

    When a batch is on disk, `on_written` gets the seconds that the write and the sync took, and then `on_synced` is
    called. An order waits from `kick` to `on_synced`, so that path is short: one call to the thread and one back. After
    that, the thread does not touch the disk until it gets more work.

    The same thread measures the free space, since a file system that hangs must not block the loop. It does so on
    request, and after a write that may have changed much. `on_measured` gets the result.

    `on_worked` gets the seconds that the work of a `call` took.
    """

    wal: WriteAheadLog
    watch: DiskWatch
    on_synced: Callable[[], None]
    on_measured: Callable[[StorageFigures], None]
    on_failure: Callable[[BaseException], None]
    on_written: Callable[[Batch, float], None]
    on_worked: Callable[[float], None]
    worker: Worker
    is_busy: bool = False
    """Whether the thread has work, or the loop is writing. It stays set after a failure, since no write may follow."""
    _has_started: bool = False
    _calls: list[Callable[[], None]] = field(default_factory=list)
    _idle: asyncio.Future[None] | None = None
    """A future that `close` waits on. It completes when nothing is left to write."""

    def kick(self) -> None:
        """Start writing the next batch, if there is one and the writer is idle."""
        if self.is_busy:
            return
        if self._calls:
            # Queued calls go first, or they would starve: under load there is always a batch. They are rare, such as
            # once per snapshot, and cost about as much as one batch.
            self._give(partial(self._do, self._calls.pop(0)))
            return
        batch = self.wal.take_batch()
        if batch is not None:
            self._give(partial(self._write, batch))
        elif self._idle is not None and not self._idle.done():
            self._idle.set_result(None)

    def write_here(self, batch: Batch, then: Callable[[Batch, float], None]) -> None:
        """Write and sync a batch on the loop. Then call `then` with its duration, instead of the usual callbacks."""
        assert not self.is_busy
        self.is_busy = True
        self.worker.block(partial(self.wal.write_unmarked, batch), partial(self._written_here, batch, then))

    def _written_here(self, batch: Batch, then: Callable[[Batch, float], None], took_s: float) -> None:
        self.is_busy = False
        if self.watch.is_outdated(self.wal.size_bytes):
            self.measure()
        then(batch, took_s)

    def compact(self, index: int) -> None:
        """Remove the log up to `index`, which a durable snapshot covers, after the current batch is written."""
        self.call(lambda: self.wal.compact(index))

    def mark(self) -> None:
        """Queue a write of the MARK record in the thread, unless one is already queued."""
        if self.wal.mark not in self._calls:
            self.call(self.wal.mark)

    def call(self, work: Callable[[], None]) -> None:
        """Run `work` in the thread, after the current batch.

        Use it for disk work that can be slow, such as removing a large file or syncing a small one.
        """
        self._calls.append(work)
        self.kick()

    def measure(self) -> None:
        """Measure the free disk space in the thread, now or after its current work."""
        if self.is_busy:
            self.watch.is_due = True
        else:
            self._give(partial(self._do, lambda: None))

    async def close(self) -> None:
        """Write all pending data, then end the thread."""
        await self._until_idle()
        self._calls.append(self.wal.finish)
        await self._until_idle()
        self.worker.stop()

    async def _until_idle(self) -> None:
        self._idle = asyncio.get_running_loop().create_future()
        self.kick()
        await self._idle

    def _give(self, work: Callable[[], None]) -> None:
        self.is_busy = True
        if not self._has_started:
            self._has_started = True
            self.worker.start(self.on_failure)
        self.worker.put(work)

    def _written(self, batch: Batch, took_s: float, figures: StorageFigures | None) -> None:
        self.is_busy = False
        self.wal.mark_durable(batch)
        if figures is not None:
            self.on_measured(figures)
        self.on_written(batch, took_s)
        self.on_synced()
        self.kick()

    def _done(self, took_s: float, figures: StorageFigures) -> None:
        self.is_busy = False
        self.on_worked(took_s)
        self.on_measured(figures)
        self.kick()

    # These methods run in the writer thread.

    def _write(self, batch: Batch) -> None:
        took_s = self.worker.timed(partial(self.wal.write_batch, batch))
        log_bytes = self.wal.size_bytes
        figures = self.watch.measure(log_bytes) if self.watch.is_outdated(log_bytes) else None
        self.worker.tell(partial(self._written, batch, took_s, figures))

    def _do(self, work: Callable[[], None]) -> None:
        took_s = self.worker.timed(work)
        self.worker.tell(partial(self._done, took_s, self.watch.measure(self.wal.size_bytes)))
