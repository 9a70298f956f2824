"""The simulated transport, writer thread and child processes of a node. They hold none of the node's logic."""

import contextlib
import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Self

from raftbook.basics.child_processes import how_it_ended
from raftbook.cluster.member.member import Member
from raftbook.cluster.node.forked_child import CHILD_DIVERGED, CHILD_DONE, CHILD_FAILED, Encode
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.messages import Message
from raftbook.cluster.replication.network.transport import REFUSED_KEPT_S
from raftbook.cluster.replication.ordered_log import ReplicatedState, StateReplica
from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog
from raftbook.errors import LevelUnknownError, StateDivergedError, StorageError
from raftbook.extras.simulator.world.disk import PowerLossError
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.machine import Machine
from raftbook.extras.simulator.world.network import SimulatedNetwork
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import decode_entry
from raftbook.vocabulary.command_bytes import without_stamp
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import NEWEST_LEVEL


class ProcessEnded(BaseException):
    """Unwinds the code of a process that was killed or has halted. That code must not catch it."""


@dataclass(slots=True, eq=False)
class SimulatedTransport:
    """The simulated transport between a node and its peers. It implements the PeerNetwork interface."""

    _network: SimulatedNetwork
    _node: Machine
    _checks: Invariants
    settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)

    @property
    def foreign(self) -> dict[str, str]:
        return {peer: why for peer, (at, why) in self._node.foreign.items() if self._node.clock() < at + REFUSED_KEPT_S}

    @property
    def kept_out(self) -> dict[str, str]:
        return self.foreign

    @property
    def connected(self) -> tuple[str, ...]:
        return self._network.connected(self._node.machine)

    def send(self, peer: str, message: Message) -> bool:
        self._node.crash_point("send")
        self._checks.message_sent(self._node, peer, message)
        return self._network.send(self._node.machine, peer, message)

    def send_many(self, peers: Sequence[str], message: Message) -> tuple[str, ...]:
        return tuple(peer for peer in peers if self.send(peer, message))

    def expect_flush(self) -> None:
        """Records that the node must call `flush`, since the real transport holds messages back until then."""
        self._node.owes_flush = True

    def flush(self) -> None:
        self._node.owes_flush = False

    # These do nothing: the simulated network connects all running machines by itself.

    def set_peers(self, peers: object) -> None: ...
    async def start(self, node: object, jobs: object) -> None: ...
    async def stop(self) -> None: ...


class WatchedService(NodeService):
    """The production NodeService, with hooks for the checks."""

    last_result: EntryResult
    has_stepped = False

    @property
    def member(self) -> Member:
        return self._member

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        self.last_result = result
        super().executed(result, watermarks)

    def _on_step(self) -> None:
        self.has_stepped = True
        super()._on_step()


@dataclass(slots=True, eq=False)
class WatchedReplica:
    """Wraps a node's state machine replica, to tell the invariant checks and waiting clients what was executed."""

    _node: Machine
    _checks: Invariants
    _last_result: Callable[[], EntryResult]
    _replica: StateReplica = field(init=False)

    def around(self, replica: StateReplica) -> Self:
        self._replica = replica
        return self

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
        self._checks.entry_applied(node, index, self._last_result())
        for execution in self._last_result():
            answer = node.waiting.pop((execution.origin, execution.sequence), None)
            if answer is not None:
                answer(execution)

    def advance(self, index: int, voters: Voters | None, cluster_id: str | None) -> None:
        node = self._node
        self._checks.entry_comes(node, index, None)
        self._replica.advance(index, voters, cluster_id)
        self._checks.entry_applied(node, index, EntryResult(index, node.state.exchange.time))

    def decode(self, body: bytes) -> ReplicatedState:
        state = self._replica.decode(body)
        assert isinstance(state, StateMachine)
        check_level(self._node, state)
        return state

    def restore(self, index: int, state: ReplicatedState) -> None:
        self._replica.restore(index, state)
        self._node.restored_at.append(index)
        self._checks.recoveries["a node takes the snapshot of a peer"] += 1
        self._checks.state_restored(self._node, index)


def _raises_level(entry: bytes) -> bool:
    _, runs = decode_entry(entry) or (0, ())
    return any(isinstance(without_stamp(command), RaiseLevel) for run in runs for command in run.commands)


def check_level(node: Machine, state: StateMachine) -> None:
    """Raises LevelUnknownError, as an older release would, if the state's feature level is too new for the node."""
    if state.exchange.feature_level > node.newest_level:
        raise LevelUnknownError(f"{node.node_id} knows only the levels up to {node.newest_level}")


@dataclass(eq=False)
class SimulatedWorker:
    """The simulated thread of the log writer. Each job runs in one instant, after the disk's delay."""

    _node: Machine
    _wal: WriteAheadLog
    _work: Callable[[], None] | None = None
    _began_at: float = 0.0
    _sync_count: int = 0
    _is_stalled: bool = False

    def start(self, on_failure: Callable[[BaseException], None]) -> None: ...
    def stop(self) -> None: ...

    def put(self, work: Callable[[], None]) -> None:
        self._work, self._began_at = work, self._node.clock()
        self._node.later(self._sync_s() if self._wal.is_writing else 0.0, self._finish)

    def tell(self, call: Callable[[], None]) -> None:
        """Schedules a job's callback on the event loop, after a sync's delay if the job did a sync of its own."""
        is_slow = not self._wal.is_writing and self._node.disk.sync_count > self._sync_count
        self._node.later(self._sync_s() if is_slow else 0.0, call)

    def timed(self, work: Callable[[], None]) -> float:
        self._work, self._sync_count = None, self._node.disk.sync_count
        work()
        return self._node.clock() - self._began_at

    def block(self, work: Callable[[], None], then: Callable[[float], None]) -> None:
        self._work, self._began_at = work, self._node.clock()
        # Use `run_guarded` to get the same error handling as this write has in production.
        self._node.block(self._sync_s(), partial(self._node.service.loop.run_guarded, lambda: then(self.timed(work))))

    def _sync_s(self) -> float:
        return self._node.random.uniform(*self._node.sync_s)

    def _finish(self) -> None:
        assert self._work is not None
        self._is_stalled = self._node.is_disk_stalled
        if not self._is_stalled:
            self._work()

    def resume(self) -> None:
        if self._is_stalled:
            self._finish()

    def break_off(self) -> None:
        """Ends the thread when its process dies. In most cases, the current job still does a few disk operations."""
        if self._work is not None and self._node.random.random() < 0.7:
            self._node.disk.fail_after = self._node.random.randrange(4)
            with contextlib.suppress(PowerLossError, StorageError):
                self._work()


class SimulatedChild:
    """Simulates a forked child that writes a snapshot. It encodes the state at once, and writes a little later."""

    def __init__(self, node: Machine, files: Iterable[Encode]) -> None:
        if node.fork_fault == "refused":
            raise StorageError("cannot start a process")
        self.process_id = os.getpid()
        self._disk = node.disk
        self._code: int | None = -signal.SIGKILL if node.fork_fault == "killed" else None
        if node.fork_fault is None:
            try:
                node.later(node.random.uniform(0.01, 0.2), partial(self._write, [encode() for encode in files]))
            except StateDivergedError:
                self._code = CHILD_DIVERGED

    def _write(self, writes: list[Callable[[], object]]) -> None:
        if self._code is None:
            self._code = CHILD_FAILED
            with contextlib.suppress(StorageError):
                # Remove a failed child's temporary files: simulated children share a process id, so names collide.
                for name in [name for name in self._disk.names() if name.endswith(f".{self.process_id}.tmp")]:
                    self._disk.remove(name)
                for write in writes:
                    write()
                self._code = CHILD_DONE

    def poll(self) -> int | None:
        return self._code

    def kill(self) -> None:
        if self._code is None:
            self._code = -signal.SIGKILL

    def describe(self, code: int) -> str:
        return how_it_ended(code)
