"""What surrounds a Member in its simulated process: its connections, its replica, and those who write its files."""

from __future__ import annotations

import contextlib
import os
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Final, Self

from raftbook.cluster.member.member import Member
from raftbook.cluster.member.recent_results import encode_recent
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.messages import Message
from raftbook.cluster.replication.ordered_log import ReplicatedState, StateReplica
from raftbook.cluster.replication.snapshot_transfer import Installation
from raftbook.cluster.replication.storage.storage_space import keep_reserve
from raftbook.cluster.replication.storage.write_ahead_log import Batch
from raftbook.errors import LevelUnknownError, SnapshotError, StorageError, StorageFullError
from raftbook.state_machine import StateMachine
from raftbook.trials.simulation.world.disk import PowerLossError
from raftbook.trials.simulation.world.invariants import Invariants
from raftbook.trials.simulation.world.machine import Machine
from raftbook.trials.simulation.world.network import SimulatedNetwork
from raftbook.trials.simulation.world.settings import ClusterSettings
from raftbook.vocabulary import decode_entry
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import NEWEST_LEVEL

BEAT_S: Final = 0.01
"""As the pulse of a node."""
LEAVE_TIMEOUT_S: Final = 1.0


class ProcessKilledError(Exception):
    """The process is killed at a crash point."""


@dataclass(slots=True, eq=False)
class SimulatedTransport:
    """A node's PeerTransport."""

    _network: SimulatedNetwork
    _node: Machine
    _checks: Invariants

    @property
    def connected(self) -> tuple[str, ...]:
        return self._network.connected(self._node.machine)

    def send(self, peer: str, message: Message) -> bool:
        self._node.crash_point("send")
        self._checks.message_sent(self._node, peer, message)
        return self._network.send(self._node.machine, peer, message)

    def send_many(self, peers: Sequence[str], message: Message) -> tuple[str, ...]:
        return tuple(peer for peer in peers if self.send(peer, message))

    def flush(self) -> None:
        """What is sent leaves at once."""


@dataclass(slots=True, eq=False)
class WatchedReplica:
    """Stands between the log and the member's replica. Tells the checks and the waiting clients what was executed."""

    _node: Machine
    _checks: Invariants
    _replica: StateReplica = field(init=False)
    _result: EntryResult = field(init=False)
    """Of the entry that was applied last."""

    def around(self, replica: StateReplica) -> Self:
        self._replica = replica
        return self

    # What the log does.

    @property
    def state(self) -> ReplicatedState:
        return self._replica.state

    def apply(self, index: int, entry: bytes) -> None:
        node = self._node
        node.crash_point("apply")
        self._checks.entry_comes(node, index, entry)
        if node.newest_level < NEWEST_LEVEL and _raises_level(entry):
            copy = StateMachine.from_snapshot(node.state.to_snapshot())
            copy.apply(index, entry)
            check_level(node, copy)
        node.replica_apply(self._replica, index, entry)
        node.applied.append((index, entry))
        self._checks.entry_applied(node, index, self._result)
        for execution in self._result:
            answer = node.waiting.pop((execution.origin, execution.sequence), None)
            if answer is not None:
                answer(execution)

    def advance(self, index: int, voters: Voters | None, cluster_id: str | None) -> None:
        node = self._node
        self._checks.entry_comes(node, index, None)
        self._replica.advance(index, voters, cluster_id)
        self._checks.entry_applied(node, index, EntryResult(index, node.state.exchange.time))

    def decode(self, body: bytes) -> ReplicatedState:
        return self._replica.decode(body)

    def restore(self, index: int, state: ReplicatedState) -> None:
        self._replica.restore(index, state)
        self._node.restored_at.append(index)
        self._checks.recoveries["a node takes the snapshot of a peer"] += 1
        self._checks.state_restored(self._node, index)

    # What the replica tells.

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:  # noqa: ARG002
        self._result = result
        if self._node.feed is not None:
            self._node.feed.apply(result)

    def applied(self, index: int) -> None:
        if self._node.feed is not None:
            self._node.feed.advance(index)

    def still_executing(self) -> None:
        """A simulated node has no watchdog."""

    def decoded(self, state: StateMachine) -> None:
        check_level(self._node, state)

    def restored(self, watermarks: Mapping[str, int]) -> None:  # noqa: ARG002
        """Reports of entries that a snapshot covers are lost. Clients send these orders again, with the same ids."""
        node = self._node
        if node.feed is not None:
            node.feed.restore(node.state.exchange, node.state.index)


def _raises_level(entry: bytes) -> bool:
    _, runs = decode_entry(entry) or (0, ())
    return any(isinstance(command, RaiseLevel) for run in runs for command in run.commands)


def check_level(node: Machine, state: StateMachine) -> None:
    """What the engine of the release that the node runs would do."""
    if state.exchange.feature_level > node.newest_level:
        raise LevelUnknownError(f"{node.node_id} knows only the levels up to {node.newest_level}")


@dataclass(eq=False)
class SimulatedWriters:
    """They write the log and snapshots, and prepare the snapshots of peers.

    Production uses two threads and a forked child for it (`node/log_writer.py`, `node/snapshots.py`). Here, each thing
    is done in one step, some milliseconds after it began.
    """

    _node: Machine
    _checks: Invariants
    _member: Member
    _folder: StorageFolder
    _settings: ClusterSettings
    _random: Random
    _batch: Batch | None = None
    _is_writing: bool = False
    _began_at: float = 0.0
    _compact_to: int | None = None
    _calls: deque[Callable[[], None]] = field(default_factory=deque)
    _is_beating: bool = False
    _snapshot_under_way: tuple[int, int] | None = None
    _snapshot_is_written: bool = False
    _is_leaving: bool = False
    _installing: Installation | None = None

    # The log.

    def kick(self) -> None:
        """Begin to write what waits, if nothing else is being written."""
        if self._is_writing:
            return
        self._batch = None if self._calls else self._folder.wal.take_batch()
        if self._batch is not None or self._compact_to is not None or self._calls:
            self._is_writing = True
            self._began_at = self._node.clock()
            self._node.later(self._random.uniform(*self._node.sync_s), self.finish)

    def finish(self) -> None:
        """Write what was begun, unless the disk stalls."""
        if self._node.is_disk_stalled or not self._is_writing:
            return
        self._is_writing = False
        if self._batch is not None:
            batch, self._batch = self._batch, None
            self._folder.wal.write_batch(batch)
            self._folder.wal.mark_durable(batch)
            self.measure()
            self._member.lone_writes.note_sync(batch.size_bytes, self._node.clock() - self._began_at)
            self._mind_zeros()
            self._member.raft.synced()
            self._checks.node_moved(self._node)
        elif self._compact_to is not None:
            index, self._compact_to = self._compact_to, None
            self._folder.wal.compact(index)
        else:
            self._calls.popleft()()
        self.kick()
        self._node.schedule_step()

    def write_on_loop(self, then: Callable[[], None]) -> bool:
        """Whether the loop writes what waits. If so, it calls `then` afterwards, and does nothing before."""
        batch = None if self._is_writing else self._member.lone_writes.take_batch()
        if batch is None:
            return False
        self._batch, self._began_at = batch, self._node.clock()
        self._node.block(self._random.uniform(*self._node.sync_s), partial(self._finish_on_loop, batch, then))
        return True

    def _finish_on_loop(self, batch: Batch, then: Callable[[], None]) -> None:
        self._batch = None
        self._folder.wal.write_unmarked(batch)
        self.measure()
        self._member.lone_writes.written_by_loop(batch, self._node.clock() - self._began_at)
        self._checks.node_moved(self._node)
        self._mind_zeros()
        if not self._is_beating:
            self._is_beating = True
            self._node.later(BEAT_S, self._beat)
        then()

    def _mind_zeros(self) -> None:
        if self._member.lone_writes.needs_zeros():
            self._call(partial(self._folder.wal.write_zeros, self._member.lone_writes.zeros_bytes))

    def _beat(self) -> None:
        self._is_beating = False
        if self._member.lone_writes.needs_mark():
            self._call(self._folder.wal.mark)
        elif self._folder.wal.lacks_mark:
            self._is_beating = True
            self._node.later(BEAT_S, self._beat)

    def _call(self, work: Callable[[], None]) -> None:
        self._calls.append(work)
        self.kick()

    def compact(self, index: int) -> None:
        self._compact_to = index
        self.kick()

    def measure(self) -> None:
        """How much space there is."""
        figures = keep_reserve(self._folder.disk, self._settings.storage_margin_bytes)
        if self._member.measured(figures):
            self._node.note(f"has {'no room' if self._member.storage_full else 'room'}: {figures}")

    def break_off(self) -> None:
        """The process dies: often in the middle of a batch, which is then written in part."""
        disk = self._node.disk
        if self._batch is not None and self._random.random() < 0.7:
            disk.fail_after = self._random.randrange(4)
            with contextlib.suppress(PowerLossError, StorageError):
                self._folder.wal.write_batch(self._batch)

    # Snapshots of this node.

    def mind_snapshots(self) -> None:
        if self._snapshot_under_way is not None:
            self._adopt_snapshot()
        elif self._member.snapshot_due() is not None:
            self.take_snapshot()

    def take_snapshot(self) -> None:
        """The state of now, written a little later."""
        point = self._member.snapshot_point()
        if self._snapshot_under_way is not None or point is None or self._is_leaving:
            return
        body = self._member.encode_state()
        self._snapshot_under_way = point
        self._snapshot_is_written = False
        self._node.later(self._random.uniform(0.01, 0.2), lambda: self._write_snapshot(*point, body))

    def _write_snapshot(self, index: int, term: int, body: bytes) -> None:
        if self._is_leaving or not self._write_as_child(index, term, body):
            self._snapshot_under_way = None
            return
        self._snapshot_is_written = True
        self._adopt_snapshot()

    def _write_as_child(self, index: int, term: int, body: bytes, recent: bytes | None = None) -> bool:
        """Returns whether it has written all. If not, the node goes on, as long as its own writes succeed."""
        if not self._member.has_space_for_snapshots:
            return False
        try:
            self._folder.snapshots.write(index, term, body)
            if recent is not None:
                self._folder.snapshots.write_recent(index, term, recent)
        except StorageError as error:
            self._node.note(f"could not write a snapshot: {error.code}")
            self._folder.snapshots.drop_unfinished(index, term, os.getpid())
            return False
        return True

    def _adopt_snapshot(self) -> None:
        assert self._snapshot_under_way is not None
        index, term = self._snapshot_under_way
        if self._snapshot_is_written and self._member.may_adopt(index):
            self._snapshot_under_way = None
            self._folder.snapshots.adopt(index, term)
            self.compact(self._member.snapshot_written(index))

    def leave_snapshot(self, then: Callable[[], None]) -> None:
        """The last one of a node that stops, in place of any that is under way. It may be given up."""
        node, member, snapshots = self._node, self._member, self._folder.snapshots
        point = member.snapshot_due_at_stop()
        if point is None:
            then()
            return
        self._is_leaving, self._snapshot_under_way = True, None
        body, deadline = member.encode_state(), node.clock() + LEAVE_TIMEOUT_S
        recent = None if node.feed is None else encode_recent(node.state, node.feed.past(), ())

        def write() -> None:
            (accept if self._write_as_child(*point, body, recent) else then)()

        def accept() -> None:
            if member.was_agreed(point[0]):
                is_newest = snapshots.accept(*point).index == point[0]
                snapshots.remove(snapshots.superseded(member.status.base_index))
                self._checks.recoveries["a node that stops leaves a snapshot"] += is_newest
            elif node.clock() < deadline:
                node.later(BEAT_S, accept)
                return
            then()

        node.later(self._random.uniform(0.01, 0.2), write)

    # Snapshots of peers.

    def mind_installation(self) -> None:
        installation = self._member.raft.installation
        if installation is not None and installation is not self._installing:
            self._installing = installation
            longest_s = self._settings.longest_installation_s
            if longest_s == 0:
                self._install(installation)
            else:
                self._node.later(self._random.uniform(0.0, longest_s), lambda: self._install(installation))

    def _install(self, installation: Installation) -> None:
        try:
            installation.prepare()
        except (SnapshotError, StorageFullError) as error:
            if not installation.may_be_repeated(error):
                raise
            self._node.note(f"could not install a snapshot: {error.code}")
            self._member.raft.installation_failed(installation, lacks_space=isinstance(error, StorageFullError))
        else:
            self._member.raft.install(installation)
            self._folder.snapshots.remove(self._folder.snapshots.superseded())
        self._checks.node_moved(self._node)
        self._node.schedule_step()
