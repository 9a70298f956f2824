"""Writes a node's snapshots, and installs those that the leader sends.

A forked child writes each snapshot. The child sees the state as it was at the fork, while the node keeps running.

A stopping node may write a last snapshot, so that its next start is quick. Like any snapshot, it is adopted only if a
majority had the same state, and the history has stored all earlier events. But the log is not compacted then, so
lagging followers can still get its entries.
"""

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from structlog import get_logger

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.member.member import Member
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.forked_child import CHILD_DIVERGED, CHILD_DONE, Child, Encode, Fork
from raftbook.cluster.node.log_writer import LogWriter
from raftbook.cluster.node.pulse import StallMeter, milliseconds
from raftbook.cluster.node.replaced_states import ReplacedStates
from raftbook.cluster.replication.snapshot_transfer import Installation
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo, SnapshotStore
from raftbook.errors import StateDivergedError, StorageError, StorageFullError
from raftbook.security.logs import cause_of
from raftbook.state_machine import StateMachine

_log = get_logger()

RETRY_S: Final = 10.0
"""The pause before a failed snapshot is tried again."""

TIME_LIMIT_S: Final = 600.0
"""The time limit for writing a snapshot: about 100 times the time needed for a million resting orders."""

MOST_SKIPPED: Final = 50
"""While its history fails, a node may skip this many periodic snapshots, one per `snapshot_entries` entries."""

_LEAVE_INTERVAL_S: Final = 0.05
_STOP_S: Final = 1.0
_STOP_INTERVAL_S: Final = 0.002


@dataclass(slots=True)
class _Child:
    process: Child
    index: int
    term: int
    started_at: float
    is_abandoned: bool = False


@dataclass(eq=False)
class SnapshotWriter:
    """Writes snapshots in a forked child. The loop calls `poll` to learn when a snapshot is done.

    A child that takes longer than `time_limit_s` is killed, since it blocks the next snapshot. `clock` returns seconds.
    """

    store: SnapshotStore
    clock: Callable[[], float]
    fork: Fork
    time_limit_s: float = TIME_LIMIT_S
    fork_cpu_s: float = 0.0
    """Processor time that the last fork took on the loop. It grows with the memory that is shared."""
    took_s: float = 0.0
    """The time taken to write the last snapshot, accurate to the interval between calls of `poll`."""
    _child: _Child | None = None
    _written: tuple[int, int] | None = None
    """The (index, term) of a snapshot that is on disk, but not adopted yet."""

    @property
    def is_busy(self) -> bool:
        return self._child is not None or self._written is not None

    def start(
        self, index: int, term: int, encode: Callable[[], bytes], encode_recent: Callable[[], bytes] | None = None
    ) -> None:
        """Fork a child that writes `encode()` as the snapshot at `index`. Raises StorageError as `fork_child` does."""
        assert not self.is_busy
        files: list[Encode] = [lambda: partial(self.store.write, index, term, encode())]
        if encode_recent is not None:
            files.append(lambda: partial(self.store.write_recent, index, term, encode_recent()))
        started_at, cpu_began_at = self.clock(), time.thread_time()
        try:
            process = self.fork(files)
        except StorageError as error:
            raise StorageError(f"the snapshot of entry {index} could not be started: {error}") from error
        self.fork_cpu_s = time.thread_time() - cpu_began_at
        self._child = _Child(process, index, term, started_at)

    def poll(self, may_adopt: Callable[[int], bool]) -> SnapshotInfo | None:
        """Adopt the snapshot once it is written and `may_adopt(index)` is true. Returns it then, and otherwise None.

        It becomes the store's newest snapshot. Older ones stay on disk (see `superseded`).

        Raises:
            StorageError: the child failed, or took too long.
            StateDivergedError: the child found the state inconsistent.
        """
        if self._child is not None:
            self._look_after(self._child)
        if self._written is None or not may_adopt(self._written[0]):
            return None
        written, self._written = self._written, None
        return self.store.accept(*written)

    def _look_after(self, child: _Child) -> None:
        took_s = self.clock() - child.started_at
        if (code := child.process.poll()) is None:
            if took_s > self.time_limit_s:
                child.process.kill()
            return
        self._child = None
        if code == CHILD_DONE:
            # Exit code CHILD_DONE means that the snapshot is complete. Keep it, even if the time limit has passed or
            # the snapshot was abandoned meanwhile.
            self.took_s = took_s
            self._written = (child.index, child.term)
            return
        self.store.drop_unfinished(child.index, child.term, child.process.process_id)
        if code == CHILD_DIVERGED:
            raise StateDivergedError(
                f"the state at log index {child.index} is inconsistent; the previous log line has the "
                "details. Restore this node from its peers with `raftbook node rebuild`"
            )
        if child.is_abandoned:
            return
        if took_s > self.time_limit_s:
            raise StorageError(
                f"the snapshot of entry {child.index} was not written within {self.time_limit_s:g} s, so "
                "its process was stopped; check whether the disk hangs or the machine is overloaded"
            )
        raise StorageError(f"the process that wrote the snapshot of entry {child.index} {child.process.describe(code)}")

    def abandon(self) -> bool:
        """Kill a child that is still writing, to free the space of its file. Returns whether there was one.

        A later `poll` removes the file once the child has exited. A child that hangs in disk I/O may take long to exit.
        """
        if self._child is None or self._child.is_abandoned:
            return False
        self._child.is_abandoned = True
        self._child.process.kill()
        return True

    def stop(self) -> None:
        """Give up the snapshot that is under way, and end its child. The next start removes its files."""
        child, self._child, self._written = self._child, None, None
        if child is None:
            return
        child.process.kill()
        deadline = time.monotonic() + _STOP_S
        while child.process.poll() is None and time.monotonic() < deadline:
            time.sleep(_STOP_INTERVAL_S)


OnPrepared = Callable[[Installation, Exception | None], None]
Prepare = Callable[[Installation, OnPrepared], None]


def try_to_prepare(installation: Installation) -> Exception | None:
    try:
        installation.prepare()
    except Exception as error:  # noqa: BLE001 (the loop is told, whatever it is)
        return error
    return None


def prepare(installation: Installation, on_done: OnPrepared) -> None:
    """Prepare a peer's snapshot for installation in a new thread. It takes seconds, and must not hold up the log.

    `on_done` is called on the loop, with the exception or None.
    """
    loop = asyncio.get_running_loop()

    def work() -> None:
        failure = try_to_prepare(installation)
        # If the node has stopped meanwhile, its loop is closed.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(on_done, installation, failure)

    # A daemon thread, since a node that stops does not wait for it.
    threading.Thread(target=work, name="snapshot-installer", daemon=True).start()


def log_may_grow(folder: StorageFolder, space: FreeSpace, settings: MemberSettings) -> bool:
    """Whether the log has room to keep more entries while the history is failing to store them.

    The log is also held in memory, so its size is limited. And the disk must keep room for the next snapshot, without
    which the log cannot be compacted.
    """
    latest = folder.snapshots.latest()
    index, size_bytes = (0, 0) if latest is None else (latest.index, latest.size_bytes)
    return (
        folder.journal.last_index - index < MOST_SKIPPED * settings.snapshot_entries
        and folder.journal.size_bytes < 2 * settings.snapshot_log_bytes
        and space.can_spare(size_bytes + folder.journal.size_bytes)
    )


@dataclass(eq=False)
class NodeSnapshots:
    """Starts, adopts and installs a node's snapshots. Use it only on the node's event loop."""

    member: Member
    writer: SnapshotWriter
    log_writer: LogWriter
    is_in_history: Callable[[int], bool]
    """Whether the history has stored all events up to an index. A snapshot is not adopted before that."""
    stalls: StallMeter
    run: Callable[[Callable[[], None]], None]
    """Calls an action on the loop, and halts the node if that raises."""
    jobs: Jobs
    prepare: Prepare
    replaced: ReplacedStates = field(default_factory=ReplacedStates)
    _installing: Installation | None = None
    _is_leaving: bool = False
    _stopped: bool = False
    _not_before: float = float("-inf")
    _written: SnapshotInfo | None = None
    """The newly adopted snapshot, until `tell` has written its log line."""

    def review(self) -> None:
        """Adopt a finished snapshot and compact the log. Start the next snapshot if one is due.

        Raises StateDivergedError if the state contradicts itself.
        """
        if self._is_leaving:
            return
        try:
            info = self.writer.poll(lambda index: self.member.snapshots.may_adopt(index) and self.is_in_history(index))
            if info is not None:
                self.log_writer.compact(self.member.snapshots.written(info.index))
                self._remove_superseded()
                self._written = info
                self.jobs.succeeded(Job.SNAPSHOT)
            due = self.member.snapshots.due()
            if due is not None and not self.writer.is_busy and self.writer.clock() >= self._not_before:
                self.stalls.take_recent_s()
                self.writer.start(*due, self.member.snapshots.encode_state)
        except StorageError as error:
            _log.error("snapshot failed; the node will try again soon", error=str(error), retry_s=RETRY_S)
            self.jobs.failed(Job.SNAPSHOT, str(error))
            self._not_before = self.writer.clock() + RETRY_S

    async def leave(
        self, point: tuple[int, int], encode_recent: Callable[[], bytes], why_not: Callable[[], str | None]
    ) -> None:
        """Write a stopping node's last snapshot, replacing any in progress. The member must still be running.

        Gives up as soon as `why_not` returns a reason. Raises StateDivergedError if the state is inconsistent.
        """
        self._is_leaving = True
        self.writer.stop()
        try:
            reason = why_not() or await self._write_last(point, encode_recent, why_not)
        except StorageError as error:
            reason = str(error)
        if reason is not None:
            _log.warning("the node leaves no snapshot, so its next start takes longer", reason=reason)

    async def _write_last(
        self, point: tuple[int, int], encode_recent: Callable[[], bytes], why_not: Callable[[], str | None]
    ) -> str | None:
        member = self.member
        self.writer.start(*point, member.snapshots.encode_state, encode_recent)
        while (
            info := self.writer.poll(lambda index: member.snapshots.was_agreed(index) and self.is_in_history(index))
        ) is None:
            if (reason := why_not()) is not None:
                return reason
            if not self.writer.is_busy:
                return "the log needed the disk space"
            await asyncio.sleep(_LEAVE_INTERVAL_S)
        self._remove_superseded(member.status.base_index)
        self._written = info
        self.tell()
        return None

    def tell(self) -> None:
        """Log a newly adopted snapshot.

        The `Pulse` calls this later, so that the logged stall includes the adoption.
        """
        info, self._written = self._written, None
        if info is not None:
            _log.info(
                "snapshot written",
                index=info.index,
                size_bytes=info.size_bytes,
                fork_cpu_ms=milliseconds(self.writer.fork_cpu_s),
                took_s=round(self.writer.took_s, 3),
                longest_stall_ms=milliseconds(self.stalls.take_recent_s()),
            )

    def give_up_if_space_is_needed(self) -> None:
        if not self.member.snapshots.has_space and self.writer.abandon():
            _log.warning("stopped writing a snapshot, because the log needs the disk space")

    def install_if_due(self) -> None:
        """Start preparing a snapshot received from the leader, if there is a new one. It is installed afterwards."""
        installation = self.member.raft.installation
        if installation is not None and installation is not self._installing:
            self._installing = installation
            self.prepare(installation, self._prepared)

    def _prepared(self, installation: Installation, failure: Exception | None) -> None:
        if not self._stopped:
            self.run(lambda: self._install(installation, failure))

    def _install(self, installation: Installation, failure: Exception | None) -> None:
        """Install a prepared snapshot, or handle the `failure` of its preparation.

        If receiving the snapshot again cannot fix the failure, it is raised, which halts the node.
        """
        index, self._installing = installation.info.index, None
        if failure is None:
            own, received = self.member.state, installation.state
            assert isinstance(received, StateMachine)
            self.member.install(installation)
            self.replaced.add((own if self.member.state is received else received).exchange)
            self._remove_superseded()
            self.jobs.succeeded(Job.INSTALLATION)
            self.jobs.succeeded(Job.SNAPSHOT)  # The installed snapshot makes a failed local one unnecessary.
            _log.info("snapshot installed", index=index, size_bytes=installation.info.size_bytes)
        elif installation.may_be_repeated(failure):
            self.jobs.failed(Job.INSTALLATION, cause_of(failure))
            self.member.raft.installation_failed(installation, lacks_space=isinstance(failure, StorageFullError))
            _log.error(
                "a snapshot from a peer was discarded; the peer has to send it again", index=index, error=str(failure)
            )
        else:
            raise failure

    def _remove_superseded(self, log_base_index: int = 0) -> None:
        superseded = self.writer.store.superseded(log_base_index)
        self.log_writer.call(lambda: self.writer.store.remove(superseded))

    def stop(self) -> None:
        """Kill any child that is still writing, and install no further snapshots."""
        self._stopped = True
        self.writer.stop()
