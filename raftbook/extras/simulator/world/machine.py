"""The state of a simulated node, as the network and the checks see it."""

import random
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import Final, Literal

from raftbook.cluster.intake import Intake
from raftbook.cluster.member.member import Member
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.network.messages import PROTOCOL_VERSION, Hello, Message
from raftbook.cluster.replication.ordered_log import LogStatus, StateReplica
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.errors import RaftbookError
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.extras.simulator.world.scheduler import Scheduler
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.records.feed import Feed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import NEWEST_LEVEL

CLUSTER_NAME: Final = "simulated"
MAX_CLOCK_ERROR_NS: Final = 50_000_000
"""The largest error of a wall clock that still counts as correct."""


class Machine(ABC):
    """A simulated machine: a disk, and at most one running node process. `life` counts the process starts."""

    def __init__(self, machine: str, seed: int, settings: ClusterSettings, scheduler: Scheduler) -> None:
        """`machine` is the node id, with a suffix (`n1@4`) if another machine already has that node id."""
        self.machine = machine
        self.node_id = node_id = machine.partition("@")[0]
        is_early = int(node_id.removeprefix("n")) <= settings.earlier_releases
        self.newest_level = settings.earlier_level if is_early else NEWEST_LEVEL
        """The newest feature level that the node's installed release supports."""
        self.is_running = False
        self.life = 0
        self.sync_s = settings.sync_s
        self.is_disk_stalled = False
        self.journals: dict[SimulatedDisk, Journal] = {}
        """Maps each disk that the machine has had to the Raft log of the current or last process on that disk."""
        self.crash_in: int | None = None
        """The countdown to a crash, in disk operations, sends and applied entries. `crash_kinds` limits what counts."""
        self.crash_kinds: frozenset[str] | None = None
        self.crash_loses_power = False
        self.fork_fault: Literal["refused", "killed", "hangs"] | None = None
        """The fault, if any, of the child processes that write snapshots."""
        self.member: Member
        self.raft: RaftNode
        self.intake: Intake
        self.service: NodeService
        self._folder: StorageFolder
        self._start_ns: int
        self._scheduler = scheduler
        self.random = random.Random(f"{seed}/{machine}")  # noqa: S311 (repeatable numbers are wanted)
        self.wall_clock_ahead_ns = self.random.randrange(-MAX_CLOCK_ERROR_NS, MAX_CLOCK_ERROR_NS)
        drift = settings.clock_drift
        self.clock_rate = 1.0 + self.random.uniform(-drift, drift)
        self._all_was_durable = False
        self._forget_process()
        self._renew_disk()

    def _forget_process(self) -> None:
        """Resets everything that belongs to one process."""
        self.is_paused = self.is_stopping = self.owes_flush = False
        self.is_serving = True
        self.is_blocked = False
        """Whether the event loop is blocked in a synchronous log write."""
        self.applied: list[tuple[int, bytes]] = []
        """The (index, entry) pairs that this process applied, excluding those loaded from files or a snapshot."""
        self.restored_at: list[int] = []
        """Indexes of the snapshots that the present process took from a peer."""
        self.failure: RaftbookError | None = None
        """Why the last process ended by itself, or would not start."""
        self.waiting: dict[tuple[str, int], Callable[[Execution], None]] = {}
        """The callbacks of clients that wait for an execution at this process, by (origin, sequence)."""
        self._backlog: deque[Callable[[], object]] = deque()
        self.connected_at: dict[str, float] = {}
        """When the newest connection to each peer was opened."""
        self.foreign: dict[str, tuple[float, str]] = {}
        """Maps a peer of another cluster to (time, reason) of the last refused handshake."""
        self._is_open = False

    def _renew_disk(self) -> None:
        self.disk = SimulatedDisk()
        self.disk.on_operation = lambda operation, _name: self.crash_point(operation)

    # State.

    @property
    def journal(self) -> Journal:
        return self.journals[self.disk]

    @property
    def status(self) -> LogStatus:
        return self.member.status

    @property
    def state(self) -> StateMachine:
        """The node's state machine. In the simulator, it stays readable after the process has ended."""
        return self.member.state if hasattr(self, "member") else StateMachine()

    @property
    def feed(self) -> Feed:
        return self.service.feed

    @property
    def is_silent(self) -> bool:
        """Whether the process is paused, or its loop waits for a disk that hangs."""
        return self.is_paused or (self.is_blocked and self.is_disk_stalled)

    @property
    def leads(self) -> bool:
        return self.is_running and self.raft.leads

    @property
    def has_vote(self) -> bool:
        return self.raft.has_vote

    @property
    def has_kept_its_vote(self) -> bool:
        """Whether the node started as a voter, and has not been found to run from an old copy of its data."""
        return self._folder.is_trusted and not self.raft.is_old_copy

    @property
    def is_durably_trusted(self) -> bool:
        """Whether the node may vote and has a log, and would still do so after a power loss."""
        wal = self._folder.wal
        return self.raft.is_trusted and wal.durable_index > 0 and wal.durable_position >= wal.position

    @property
    def has_work_left(self) -> bool:
        """Whether the node has submitted or queued commands that should still be executed.

        Commands behind a gap in their sender's sequence numbers do not count, since they can never run.
        """
        own = self.intake.last_sequences
        if any(self.state.exchange.watermarks.get(origin, 0) != last for origin, last in own.items()):
            return True
        pending, watermarks = self.intake.state()
        return any(watermarks.get(origin, 0) + 1 in items for origin, items in pending.items())

    def hello(self) -> Hello:
        """Returns the node's handshake message."""
        return Hello(PROTOCOL_VERSION, CLUSTER_NAME, self.node_id, self._start_ns, self.member.identity.is_fresh, 1)

    def clock(self) -> float:
        """Returns the node's monotonic clock, which may run too fast or too slow."""
        return self._scheduler.now * self.clock_rate

    def wall_clock_ns(self) -> int:
        return self._scheduler.time_ns + self.wall_clock_ahead_ns

    # Running actions in the process. node.py implements the abstract methods.

    def run(self, action: Callable[[], object]) -> None:
        """Runs `action` in the process: now, or when the process is resumed."""
        if not self.is_running:
            return
        if self.is_paused or self.is_blocked:
            self._backlog.append(action)
        else:
            self._guard(action)

    def later(self, delay_s: float, action: Callable[[], object]) -> None:
        """Schedules `action` in the current process."""
        life = self.life

        def act() -> None:
            if self.life == life:
                self.run(action)

        self._scheduler.after(delay_s, act)

    def replica_apply(self, replica: StateReplica, index: int, entry: bytes) -> None:
        """Applies an entry to the replica. Tests override this method to make it fail or run slowly."""
        replica.apply(index, entry)

    @abstractmethod
    def block(self, duration_s: float, then: Callable[[], None]) -> None: ...

    @abstractmethod
    def on_connected(self, peer: str, hello: Hello) -> None: ...

    @abstractmethod
    def on_foreign(self, peer: Machine, reason: str) -> None: ...

    @abstractmethod
    def on_disconnected(self, peer: str) -> None: ...

    @abstractmethod
    def on_message(self, peer: str, message: Message) -> None: ...

    @abstractmethod
    def crash_point(self, kind: str) -> None: ...

    @abstractmethod
    def note(self, line: str) -> None: ...

    @abstractmethod
    def _guard(self, action: Callable[[], object]) -> None: ...
