"""Sends applied events to the history process, and queries it.

The event loop only collects the events' bytes. It sends them four times a second, and before each query. Messages are
kept until the process confirms them, and are sent again if the process restarts.
"""

import asyncio
import heapq
import os
import socket
import subprocess
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import islice
from typing import Final, Protocol

import msgspec
from structlog import get_logger

from raftbook.basics.child_processes import how_it_ended, module_command, with_import_path
from raftbook.basics.jobs import Job, Jobs
from raftbook.basics.systems import socket_pair
from raftbook.basics.tasks import lasting
from raftbook.errors import NotReadyError
from raftbook.records.history.items import CHANGES_LEVEL
from raftbook.records.history.lookups import FindActs, FindBalances, FindLedger, FindReferences, Items, Query
from raftbook.records.history.money.terms import look_up_terms
from raftbook.records.history.proofs import Proof
from raftbook.records.history.selection import runs_of
from raftbook.records.history.worker.messages import (
    AgreedTime,
    Answered,
    AppliedEntries,
    Ask,
    Confirmed,
    Crashed,
    EntriesReceived,
    Evidence,
    Fault,
    FileEnd,
    Footprint,
    Forget,
    Frames,
    FromHistory,
    JobResult,
    Missing,
    Notice,
    Progress,
    Searching,
    Settings,
    SpaceUsed,
    Supply,
    Sync,
    Synced,
    Unsettled,
    Witness,
    decode_from_history,
    decode_symbols,
    frame,
)
from raftbook.records.history.worker.unconfirmed_tail import witnesses_in
from raftbook.security.logs import cause_of, traceback_of
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NO_ORIGIN

_log = get_logger()

_SEND_S: Final = 0.25
_SEND_BYTES: Final = 1 << 20
_MOST_WAITING_BYTES: Final = 256 << 20
"""The limit on the bytes of messages that the history process has not confirmed.

Above it, the older half of the messages is dropped. The process is restarted, and fills the gap from peers or the log.
The newer half is kept because a long replay of the log can reach this limit. The history file then already has the
older entries, while the newest may be missing from the history of every node.
"""
_RESTART_S: Final = 1.0
_ENDS_OF_A_FAULT: Final = 2
"""The history counts as failing once its process has exited this many times in a row without storing anything."""
_SNAPSHOT_WAITS_S: Final = 60.0
_JOBS_OF_PROCESS: Final = (
    Job.HISTORY_INDEX,
    Job.HISTORY_REFERENCES,
    Job.HISTORY_COPY,
    Job.HISTORY_REPAIR,
    Job.HISTORY_RESTORING,
    Job.HISTORY_ADOPTION,
    Job.HISTORY_CHECKPOINT,
)
_READ_BYTES: Final = 1 << 20
_STOP_S: Final = 5.0
_WITNESSES: Final = 100
_TELL_TIME_S: Final = 60.0
"""The interval for sending the cluster's time to the process, which then removes records older than `keep_days`."""
_AWAIT_TIME_S: Final = 1.0
"""The pause before the next attempt, if the node does not know the cluster's time."""


class Process(Protocol):
    def kill(self) -> None: ...
    def wait(self) -> int: ...


class Writer(Protocol):
    def write(self, data: bytes) -> None: ...
    def write_eof(self) -> None: ...
    def is_closing(self) -> bool: ...


@dataclass
class _Asked:
    """An open query. Each report of its search moves its `timeout` to `patience_s` from then."""

    message: bytes
    answer: asyncio.Future[msgspec.Raw]
    timeout: asyncio.Timeout
    patience_s: float | None
    has_begun: bool = False


class HistoryClient:
    """Runs the history process, restarts it, and sends it events and queries. Use it only on the node's event loop."""

    def __init__(
        self,
        settings: Settings,
        state: Callable[[], StateMachine],
        agreed_time: Callable[[], int | None],
        jobs: Jobs,
    ) -> None:
        """`agreed_time` returns the cluster's time in nanoseconds, or None while the node cannot know it."""
        self._loop = asyncio.get_running_loop()
        self._settings = settings
        self._state = state
        self._jobs = jobs
        self._agreed_time = agreed_time
        self._time_timer: asyncio.TimerHandle | None = None
        self._on_missing: Callable[[Missing], None] = lambda _missing: None
        self._index = self._told_index = state().index
        # The results collected since the last message to the process:
        self._results: list[EntryResult] = []
        self._size_bytes = 0
        self._has_changes = False
        self._timer: asyncio.TimerHandle | None = None
        self._waiting: deque[tuple[int, bytes]] = deque()
        """Messages that the process has not confirmed, with the log index of each."""
        self._waiting_bytes = 0
        self._asked: dict[int, _Asked] = {}
        self._queries = 0
        self._synced_index = 0
        self.write_ahead_index = 0
        """The log index up to which the history is synced in SQLite's write-ahead file.

        It matters while a reader keeps SQLite from moving that data into the main file (a checkpoint).
        """
        self._found: FileEnd | None = None
        """The history process's description of its file at startup.

        It is kept until the node has applied the log up to the last index in that file.
        """
        self._beginnings = [(state().index, state().chain_digest)]
        """The (index, chain digest) of the state at this node's start, and of each snapshot installed since."""
        self._is_confirmed = False
        """Whether the history file has been confirmed to match the log since the node started."""
        self._snapshot_waits: tuple[int, float] | None = None
        """The index of a snapshot that waits until the history is synced, and the time at which the wait began."""
        self._has_asked_to_sync = False
        self._reported_fault = ""
        """The reason why the running history process cannot write, or ""."""
        self._ends = 0
        """The number of times the process has exited since it last stored something."""
        self._cause = ""
        """The reason why the current process exits, if it has reported one or the node kills it."""
        self._last_cause = ""
        self._exit_code = 0
        self._process: Process | None = None
        self._writer: Writer | None = None
        self._running: asyncio.Task[None] | None = None
        self._is_stopping = False
        self._is_first_process = True
        self.used_ratio = 0.0
        """The fraction of its allowed size that the history uses."""
        self.footprint: Footprint | None = None
        self._has_gaps = True
        self._is_unsettled: bool | None = None

    def start(self, on_missing: Callable[[Missing], None]) -> None:
        """Start the history process. `on_missing` is called for each gap; it must fetch the items and call `supply`."""
        self._on_missing = on_missing
        self._running = lasting(self._run(), "history")

    async def stop(self) -> None:
        """Send the remaining events, and wait until the process has stored them and exited. Kill it after `_STOP_S`."""
        self._tell()
        self._is_stopping = True
        if self._running is None:
            return
        if self._writer is None:
            self._running.cancel()
        elif not self._writer.is_closing():
            self._writer.write_eof()
        _, late = await asyncio.wait((self._running,), timeout=_STOP_S)
        if late and self._process is not None:
            self._process.kill()

    @property
    def has_gaps(self) -> bool:
        """Whether the history may lack a part that no limit has removed. True until the running process has told."""
        return self._has_gaps or self._is_unsettled is None

    @property
    def has_unsettled_references(self) -> bool:
        return bool(self._is_unsettled)

    @property
    def fault(self) -> str | None:
        """The reason why the history does not work, or None."""
        if not self._reported_fault and self._ends >= _ENDS_OF_A_FAULT:
            return f"its process has ended {self._ends} times in a row: {self._last_cause}"
        return self._reported_fault or None

    # Callbacks from the replica (see ReplicaObserver).

    def executed(self, result: EntryResult) -> None:
        """Collect an applied entry's result for the next message to the process. O(1)."""
        if not self._has_changes and self._state().exchange.feature_level >= CHANGES_LEVEL:
            self._tell()  # Send the earlier entries in a message of their own, since they have a lower feature level.
            self._has_changes = True
        if result.runs:
            self._results.append(result)
            self._size_bytes += len(result.events)

    def applied(self, index: int) -> None:
        self._index = index
        if self._found is not None and index >= self._found.index:
            self._compare(self._found)
        if self._size_bytes > _SEND_BYTES:
            self._tell()
        elif self._timer is None and self._results:
            self._timer = self._loop.call_later(_SEND_S, self._tell)

    def restored(self) -> None:
        """Tell the process that a snapshot has replaced the state. The skipped entries become a gap in the history."""
        self._tell()
        self._index = self._told_index = self._state().index
        self._beginnings.append((self._index, self._state().chain_digest))
        self._tell(is_due=True)
        if self._found is not None:
            self._compare(self._found)

    def _tell(self, *, is_due: bool = False) -> None:
        """Send the events collected since the last message. With `is_due`, send even if no entry was applied."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._index == self._told_index and not is_due:
            return
        state = self._state()
        digest = state.chain_digest if state.index == self._index else b""
        results, self._results, self._size_bytes = self._results, [], 0
        events = sum(result.event_count for result in results), [result.events for result in results]
        filled = sum(result.filled_count for result in results), b"".join([result.filled for result in results])
        proof, runs = next(_proofs(results), None), runs_of(results)
        message = frame(
            AppliedEntries(self._told_index, self._index, digest, *events, *filled, self._has_changes, proof, runs)
        )
        self._told_index = self._index
        self._waiting.append((self._index, message))
        self._waiting_bytes += _counted_bytes(message)
        self._write(message)
        if self._waiting_bytes > _MOST_WAITING_BYTES and self._process is not None:
            while self._waiting_bytes > _MOST_WAITING_BYTES // 2:
                self._waiting_bytes -= _counted_bytes(self._waiting.popleft()[1])
            self._cause = self._reported_fault or "it fell too far behind the log; check the disk and the processors"
            self._process.kill()

    def _tell_time(self) -> None:
        """Send the cluster's time to the history process, now and at intervals.

        The process cannot rely on the last entry's timestamp, which does not advance in a quiet market.
        """
        time = self._agreed_time()
        if time is not None:
            self._write(frame(AgreedTime(time)))
        pause_s = _AWAIT_TIME_S if time is None else _TELL_TIME_S
        self._time_timer = self._loop.call_later(pause_s, self._tell_time)

    def _compare(self, found: FileEnd) -> None:
        """Confirm that the history file matches this log, or send the process evidence to check it against.

        The file may belong to another log, such as the one from before a backup was restored.
        """
        state = self._state()
        is_final = state.index >= found.index
        self._found = None if is_final else found
        digest = state.digest_at(found.index) if found.digest else None
        if digest == found.digest.hex() or (digest is None and is_final and self._is_confirmed):
            self._write(frame(Confirmed(found, is_proven=digest is not None)))
        else:
            self._tell()
            may_have_steps, watermarks = state.exchange.timetable.is_used, state.exchange.watermarks
            # On a normal start, send no witnesses (sample trades and transfers to compare). A digest stored in the
            # history file proves that the file matches the log up to the snapshot, and the log has all later entries.
            is_marked = self._beginnings[-1] in found.marks or not self._beginnings[-1][0]
            needs_none = is_marked and self._is_first_process and not is_final
            witnesses = [] if needs_none else heapq.nlargest(_WITNESSES, _witnesses(state, found.time))
            self._write(frame(Evidence(found, self._beginnings, witnesses, is_final, may_have_steps, watermarks)))

    # Querying the history process, and answering its requests.

    async def ask[AnswerT](self, query: Query, kind: type[AnswerT], *, timeout_s: float) -> AnswerT:
        """Send a query to the history, and return its answer as `kind`. It covers all applied entries that it needs.

        Raises NotReadyError if no answer comes within `timeout_s`, for example while the history catches up. The
        process then drops the query, as it does if the caller is cancelled. Ledgers, balances and acts can
        take long, so their time begins anew while the search goes on.
        """
        if not isinstance(query, FindReferences) or query.wanted_index > self._told_index:
            self._tell()
        self._queries += 1
        number, message = self._queries, frame(Ask(self._queries, query))
        answer: asyncio.Future[msgspec.Raw] = self._loop.create_future()
        patience_s = timeout_s if isinstance(query, FindLedger | FindBalances | FindActs) else None
        asked = self._asked[number] = _Asked(message, answer, asyncio.timeout(timeout_s), patience_s)
        self._write(message)
        try:
            async with asked.timeout:
                return msgspec.msgpack.decode(await answer, type=kind)
        except TimeoutError:
            reason = self.fault or ("its search takes too long" if asked.has_begun else "it is still catching up")
            raise NotReadyError(f"the history of this node does not answer ({reason}); ask another node") from None
        finally:
            del self._asked[number]
            if answer.cancelled():
                self._write(frame(Forget(number)))

    def has_synced(self, index: int) -> bool:
        """Whether the history is on disk up to `index`. If not, this requests a sync; call it again later."""
        if self._synced_index >= index:
            return True
        if self._snapshot_waits is None or self._snapshot_waits[0] != index:
            self._snapshot_waits = index, self._loop.time()
        if not self._has_asked_to_sync and self._writer is not None:
            self._has_asked_to_sync = True
            self._tell()
            self._write(frame(Sync(index, bytes.fromhex(self._state().digest_at(index) or ""))))
        return False

    @property
    def is_overdue(self) -> bool:
        """Whether `has_synced` has been false for `_SNAPSHOT_WAITS_S`, while the process reported no progress."""
        return self._snapshot_waits is not None and self._loop.time() - self._snapshot_waits[1] > _SNAPSHOT_WAITS_S

    def supply(self, missing: Missing, items: Items) -> None:
        """Give the process the items that were found for its request `missing`."""
        self._write(frame(Supply(missing, items, self._state().exchange.watermarks)))

    # Starting the history process, and exchanging messages with it.

    def _write(self, message: bytes) -> None:
        """Send a message if the process is running.

        Otherwise `_talk` sends the unconfirmed events and open queries once the next process has started.
        """
        # Do not write to a closing connection. uvloop closes it when a write finds the process gone, and raises at the
        # next write.
        if self._writer is not None and not self._writer.is_closing() and not self._is_stopping:
            self._writer.write(message)

    async def _run(self) -> None:
        while True:
            failure = self._cause = ""
            try:
                with suppress(ConnectionError):
                    await self._serve()
            except Exception as error:  # noqa: BLE001 (whatever it is, the node reports it and tries again)
                failure, self._cause = traceback_of(error), cause_of(error)
            if self._is_stopping:
                return
            self._reported_fault = ""
            self._ends += 1
            self._is_first_process = False
            self._last_cause = self._cause or f"the process {how_it_ended(self._exit_code)}"
            self._jobs.failed(Job.HISTORY_PROCESS, self._last_cause)
            # Clear the failures of the history's jobs. The next process reports them anew.
            for job in _JOBS_OF_PROCESS:
                self._jobs.succeeded(job)
            _log.error("the process of the history has ended, and is started again", error=failure or self._last_cause)
            await asyncio.sleep(_RESTART_S)

    def _start_process(self, own: socket.socket, connection: socket.socket, for_terms: socket.socket, /) -> Process:
        """Start the history process. This blocks the loop for about a millisecond.

        The process gets two sockets: `connection` for events and queries, and `for_terms` to ask for instruments'
        terms.
        """
        socket.send_fds(own, [b"\0"], [for_terms.fileno()])
        settings, descriptor = msgspec.json.encode(self._settings).decode(), connection.fileno()
        command = (
            *module_command("raftbook.records.history.worker.process"),
            str(descriptor),
            settings,
            str(os.getpid()),
        )
        return subprocess.Popen(  # noqa: S603 (Python runs our own module)
            command, stdin=subprocess.DEVNULL, pass_fds=(descriptor,), env=with_import_path(dict(os.environ))
        )

    async def _tell_terms(self, connection: socket.socket) -> None:
        """Answer the process's requests for the terms (the definitions) of instruments. It sends one at a time."""
        reader, writer = await asyncio.open_connection(sock=connection)
        frames = Frames()
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(_READ_BYTES):
                for symbols in map(decode_symbols, frames.feed(data)):
                    exchange = self._state().exchange
                    writer.write(frame(look_up_terms(symbols, exchange.instruments, exchange.assets)))

    async def _serve(self) -> None:
        """Run one process. The simulator replaces this method."""
        own, other = socket_pair()
        own_terms, other_terms = socket_pair()
        with other:
            self._process = self._start_process(own, other, other_terms)
        telling = lasting(self._tell_terms(own_terms), "history terms")
        writer = None
        try:
            reader, writer = await asyncio.open_connection(sock=own, limit=_READ_BYTES)
            await self._talk(reader, writer)
        finally:
            other_terms.close()  # Close it only now: macOS loses a socket that is closed while it is being passed.
            telling.cancel()
            telling.add_done_callback(lambda _: own_terms.close())
            (writer or own).close()
            # Kill the process, so that `wait` cannot block the loop. It has ended already, unless something failed
            # here.
            self._process.kill()
            self._exit_code = self._process.wait()

    async def _talk(self, reader: asyncio.StreamReader, writer: Writer) -> None:
        """Send a new process all unconfirmed events and open queries. Then handle its messages until it exits."""
        self._writer = writer
        try:
            for _, told in self._waiting:
                writer.write(told)
            # Send a message even without new entries, so that the process sees if its file lacks anything.
            self._tell(is_due=True)
            if self._settings.keep_days:
                self._tell_time()
            for asked in self._asked.values():
                writer.write(asked.message)
            frames = Frames()
            while data := await reader.read(_READ_BYTES):
                for body in frames.feed(data):
                    self._hear(decode_from_history(body))
        finally:
            if self._time_timer is not None:
                self._time_timer.cancel()
            self._writer = self._found = self.footprint = self._is_unsettled = None
            self._has_gaps = True
            self._has_asked_to_sync = False
            self.write_ahead_index = 0

    def _hear(self, message: FromHistory) -> None:
        if isinstance(message, Answered):
            self._is_confirmed = True
            if (asked := self._asked.get(message.number)) and not asked.answer.done():
                asked.answer.set_result(message.answer)
        elif isinstance(message, Searching):
            for asked in map(self._asked.get, message.numbers):
                if asked and not asked.answer.done():
                    asked.has_begun = True
                    if asked.patience_s is not None:
                        asked.timeout.reschedule(self._loop.time() + asked.patience_s)
        elif isinstance(message, EntriesReceived):
            self._ends = 0
            while self._waiting and self._waiting[0][0] <= message.index:
                self._waiting_bytes -= _counted_bytes(self._waiting.popleft()[1])
        elif isinstance(message, Synced):
            self._synced_index = max(self._synced_index, message.index)
            self.write_ahead_index = message.write_ahead_index
            self._is_confirmed |= message.index > 0
            self._has_asked_to_sync = False
        elif isinstance(message, FileEnd):
            self._compare(message)
        elif isinstance(message, SpaceUsed):
            self.used_ratio, self.footprint, self._has_gaps = message.ratio, message.footprint, message.has_gaps
        elif isinstance(message, Unsettled):
            self._is_unsettled = message.is_unsettled
        elif isinstance(message, Missing):
            self._has_gaps |= message.is_urgent
            self._on_missing(message)
        else:
            self._hear_of_health(message)

    def _hear_of_health(self, message: Notice | Progress | Crashed | JobResult | Fault) -> None:
        if isinstance(message, Notice):
            (_log.warning if message.is_warning else _log.info)(message.event, **message.details)
        elif isinstance(message, Progress):
            self._snapshot_waits = None
        elif isinstance(message, Crashed):
            self._cause = message.cause
        elif isinstance(message, JobResult):
            job = Job[message.name]
            if message.cause:
                _log.warning(f"the node could not {job.task}", reason=message.cause)
                self._jobs.failed(job, message.cause)
            else:
                self._jobs.succeeded(job)
        else:
            self._reported_fault = message.reason
            if message.reason:
                _log.warning("the history cannot be written; the log keeps what it lacks", reason=message.reason)
            else:
                _log.info("the history is written again")


def _counted_bytes(message: bytes) -> int:
    """The size that a message counts against `_MOST_WAITING_BYTES`: at most half of that limit.

    One huge entry must not reach the limit by itself. Every node would drop that entry, so no node's history could
    supply it later.
    """
    return min(len(message), _MOST_WAITING_BYTES // 2)


def _proofs(results: list[EntryResult]) -> Iterator[Proof]:
    """Yield the last command of each run, newest first, as proof of which log the history belongs to.

    NO_ORIGIN and CONFIGURATION_ORIGIN are skipped, since they are the same in every cluster.
    """
    for result in reversed(results):
        for run in result.runs:
            if run.origin not in (NO_ORIGIN, CONFIGURATION_ORIGIN) and run.count:
                yield Proof(run.origin, run.first_sequence + run.count - 1, result.log_index)


def _witnesses(state: StateMachine, time: int) -> Iterator[Witness]:
    """The latest trades of each symbol and transfers of each account up to `time`. O(those in the state)."""
    for book in state.exchange.catalog.unarchived():
        trades = witnesses_in(reversed(book.trades), may_have_steps=state.exchange.timetable.is_used)
        yield from islice((trade for trade in trades if trade.time <= time), _WITNESSES)
    for transfers in state.exchange.references.by_account.values():
        done = (one for one in reversed(transfers.values()) if one.reason is None and one.time <= time)
        yield from (Witness(one.time, encode_plain(one.reference)) for one in islice(done, _WITNESSES))
