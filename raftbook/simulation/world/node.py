"""A node in virtual time: the Member of production, with a simulated disk, network, clock and process around it.

What `NodeService`, `LogWriter` and `SnapshotWriter` do on asyncio's loop, a thread and a forked child, is done here by
scheduled actions. A process can be killed at every *crash point*: before each operation of its disk, each message
that it sends and each entry that it applies.
"""

from __future__ import annotations

import contextlib
import random
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from raftbook.errors import ProtocolError, RaftbookError, StorageError
from raftbook.member.member import REPORT_S, Member, MemberSettings
from raftbook.member.storage_folder import StorageFolder
from raftbook.replication.journal import Journal
from raftbook.replication.network.messages import PROTOCOL_VERSION, Hello, Message, Release
from raftbook.replication.ordered_log import LogStatus, StateReplica
from raftbook.simulation.world.disk import PowerLossError, SimulatedDisk
from raftbook.simulation.world.process import (
    ProcessKilledError,
    SimulatedTransport,
    SimulatedWriters,
    WatchedReplica,
    check_level,
)
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import NEWEST_LEVEL

if TYPE_CHECKING:
    from raftbook.simulation.world.cluster import SimulatedCluster

CLUSTER_NAME: Final = "simulated"
MAX_CLOCK_ERROR_NS: Final = 50_000_000
"""A wall clock counts as right if its error is smaller."""
SILENT_FOR_S: Final = 2.0
"""If a node is silent for so long, its peers close their connections to it."""


class SimulatedNode:
    """One member: a disk that outlives it, and while it runs a process. `life` numbers its processes."""

    def __init__(self, cluster: SimulatedCluster, machine: str) -> None:
        """`machine` is the id of the node, or that and a suffix such as `@2` if another machine has the same."""
        self.machine = machine
        self.node_id = node_id = machine.partition("@")[0]
        self.protocol_version = PROTOCOL_VERSION
        """The newest that it speaks."""
        is_early = int(node_id.removeprefix("n")) <= cluster.settings.earlier_releases
        self.newest_level = cluster.settings.earlier_level if is_early else NEWEST_LEVEL
        """The newest feature level that its program knows."""
        self.is_running = False
        self.life = 0
        self.sync_s = cluster.settings.sync_s
        self.is_disk_stalled = False
        self.journals: dict[SimulatedDisk, Journal] = {}
        """For each disk that it had, the journal of the current process, or as the last one left it."""
        self.crash_in: int | None = None
        """After how many crash points the process is killed. Those of `crash_kinds` count, or all if that is None."""
        self.crash_kinds: frozenset[str] | None = None
        self.crash_loses_power = False
        self.member: Member
        self.checks = cluster.checks
        self._cluster = cluster
        self._random = random.Random(f"{cluster.seed}/{machine}")  # noqa: S311 (repeatable numbers are wanted)
        self.wall_clock_ahead_ns = self._random.randrange(-MAX_CLOCK_ERROR_NS, MAX_CLOCK_ERROR_NS)
        drift = cluster.settings.clock_drift
        self.clock_rate = 1.0 + self._random.uniform(-drift, drift)
        self._all_was_durable = False
        self._forget_process()
        self._renew_disk()

    def _forget_process(self) -> None:
        """Resets everything that belongs to one process."""
        self.is_paused = False
        self.applied: list[tuple[int, bytes]] = []
        """Entries that the current process applied itself. Earlier ones came with its files or a snapshot."""
        self.restored_at: list[int] = []
        """Indexes of the snapshots that the present process took from a peer."""
        self.failure: RaftbookError | None = None
        """Why the last process ended by itself, or would not start."""
        self.waiting: dict[tuple[str, int], Callable[[Execution], None]] = {}
        """Clients that wait for the execution of a dot at the present process."""
        self._backlog: deque[Callable[[], object]] = deque()
        self.connected_at: dict[str, float] = {}
        """By peer, when the newest connection came about."""
        self._step_scheduled = False
        self._is_open = False

    def _renew_disk(self) -> None:
        self.disk = SimulatedDisk()
        self.disk.on_operation = lambda operation, _name: self.crash_point(operation)

    # Its process.

    def start(self) -> bool:
        """Start a process on what the disk holds; False if it would not start, and `failure` says why."""
        assert not self.is_running
        self.life += 1
        self.is_running = True
        self._forget_process()
        self._guard(self._open)
        return self.is_running

    def _open(self) -> None:
        cluster = self._cluster
        # A start takes a moment, so no two have the same time.
        self._start_ns = self.wall_clock_ns() + self.life
        size_bytes = cluster.settings.segment_size_bytes
        self._folder = StorageFolder(
            self.disk, CLUSTER_NAME, self.node_id, self._start_ns, segment_size_bytes=size_bytes
        )
        check_level(self, self._folder.state)
        if self.disk in self.journals:
            self.checks.files_opened(self, self.journal, self._folder.journal, self._all_was_durable)
        self.journals[self.disk] = self._folder.journal
        replica = WatchedReplica(self)
        self.member = Member(
            node_id=self.node_id,
            members=cluster.member_ids,
            folder=self._folder,
            transport=SimulatedTransport(cluster.network, self),
            observer=replica,
            clock=self.clock,
            wall_clock_ns=self.wall_clock_ns,
            random_source=self._random,
            settings=self._member_settings(),
            wrap_replica=replica.around,
        )
        self.raft, self.intake = self.member.raft, self.member.intake
        self.raft.observers = cluster.nodes.keys()
        self._writers = SimulatedWriters(self, self.member, self._folder, cluster.settings, self._random)
        self._is_open = True
        self.checks.node_started(self)
        self._wakes_at = float("inf")
        self.later(self._random.uniform(0.0, REPORT_S), self._report)
        self.schedule_step()

    def _member_settings(self) -> MemberSettings:
        settings = MemberSettings(*(getattr(self._cluster.settings, name) for name in MemberSettings._fields))
        if self.newest_level == NEWEST_LEVEL:
            return settings
        founders = settings.founders if self.newest_level > 1 else ()
        return settings._replace(release=Release("earlier", self.newest_level), founders=founders)

    def kill(self) -> None:
        """SIGKILL: the process is gone, what it wrote stays."""
        self._die(silently=False)

    def lose_power(self) -> None:
        """What was not synced is lost, torn or kept, as the seed says."""
        self._die(silently=True)
        self.disk.lose_power(self._random)

    def _halt(self, error: RaftbookError) -> None:
        """The process ends by itself, and says why."""
        self.failure = error
        self.note(f"halts: {error.code}")
        self._cluster.note(f"{self.machine}: {error}")
        self.checks.node_halted(self, error)
        if self._is_open:
            with contextlib.suppress(StorageError, ProcessKilledError, PowerLossError):
                self.member.halts(error)
        self._end(silently=False)

    def wipe(self) -> None:
        """A new, empty disk."""
        self.checks.disk_replaced(self)
        assert not self.is_running
        self._renew_disk()

    def restart(self) -> None:
        """Killed and started at once."""
        self.kill()
        self.start()

    def pause(self) -> None:
        """SIGSTOP."""
        self.is_paused = True
        life = self.life

        def give_up() -> None:
            if self.is_paused and self.life == life:
                self._cluster.network.silence(self.machine)

        self._cluster.scheduler.after(SILENT_FOR_S, give_up)

    def resume(self) -> None:
        """SIGCONT: whatever came meanwhile is waiting."""
        if not self.is_paused:
            return
        self.is_paused = False
        self.checks.node_resumed(self)
        while self._backlog and not self.is_paused:
            self._guard(self._backlog.popleft())

    def run(self, action: Callable[[], object]) -> None:
        """Something happens to the process, now or when it is resumed."""
        if not self.is_running:
            return
        if self.is_paused:
            self._backlog.append(action)
        else:
            self._guard(action)

    def _guard(self, action: Callable[[], object]) -> None:
        """Runs `action` in the process. An operating failure ends the process. Anything else is a bug and is raised."""
        outer, self._cluster.entered = self._cluster.entered, self
        try:
            action()
        except (ProcessKilledError, PowerLossError):
            if self.crash_loses_power:
                self.lose_power()
            else:
                self.kill()
        except RaftbookError as error:
            self._halt(error)
        finally:
            self._cluster.entered = outer

    def crash_point(self, kind: str) -> None:
        """Raises ProcessKilledError if the process is to be killed here."""
        if self.crash_in is None or (self.crash_kinds is not None and kind not in self.crash_kinds):
            return
        if self.crash_in <= 0:
            self.crash_in = None
            self._cluster.crash_points[kind] += 1
            self.note(f"is killed before {kind}")
            raise ProcessKilledError
        self.crash_in -= 1

    def stall_disk(self) -> None:
        """No batch is finished until `resume_disk`."""
        self.is_disk_stalled = True

    def resume_disk(self) -> None:
        self.is_disk_stalled = False
        if self.is_running:
            self.later(0.0, self._writers.finish)

    # How it stands.

    @property
    def journal(self) -> Journal:
        return self.journals[self.disk]

    @property
    def status(self) -> LogStatus:
        return self.member.status

    @property
    def state(self) -> StateMachine:
        """It outlives its process here."""
        return self.member.state if hasattr(self, "member") else StateMachine()

    @property
    def leads(self) -> bool:
        return self.is_running and self.raft.leads

    @property
    def is_voter(self) -> bool:
        return self.raft.is_voter

    @property
    def has_kept_its_vote(self) -> bool:
        """Its process began with a vote, and was never a learner."""
        return self._folder.is_voter and not self.raft.is_old_copy

    @property
    def is_durably_trusted(self) -> bool:
        """It may vote and has a log, and a loss of power would not change that."""
        wal = self._folder.wal
        return self.raft.is_trusted and wal.durable_index > 0 and wal.durable_position >= wal.position

    @property
    def has_work_left(self) -> bool:
        """Whether one of its own submissions has not been executed, or another could be the next of its origin.

        If a submission was lost with its node, later ones of the same origin are never executed. They were `pending`.
        """
        if self.state.exchange.watermarks.get(self.member.origin, 0) != self.intake.last_sequence:
            return True
        pending, watermarks = self.intake.state()
        return any(watermarks.get(origin, 0) + 1 in items for origin, items in pending.items())

    def hello(self, peer: SimulatedNode) -> Hello:
        """What it says to `peer`."""
        version = min(self.protocol_version, peer.protocol_version)
        return Hello(version, CLUSTER_NAME, self.node_id, self._start_ns, self.member.identity.is_fresh, 1)

    def clock(self) -> float:
        """Its monotonic clock, which may run too fast or too slow."""
        return self._cluster.scheduler.now * self.clock_rate

    def wall_clock_ns(self) -> int:
        return self._cluster.scheduler.time_ns + self.wall_clock_ahead_ns

    # What a client, a test or the network does to it.

    def enter(self, commands: Sequence[Command]) -> int:
        """A client's commands; returns the sequence of the first. Raises as `Member.submit` does."""
        encoded = self.member.encoded(commands)
        # The log must have what the client sent. The member may only add a `not_after`.
        sent = [
            encode_command(one, decode_command(raw).not_after) for one, (_, raw) in zip(commands, encoded, strict=True)
        ]
        return self._taken(self.member.submit_encoded(encoded), sent)

    def submit(self, raw_commands: Sequence[bytes]) -> tuple[str, int]:
        """Encoded commands straight into the intake; returns the first dot."""
        first_sequence = self.intake.submit([("account", raw) for raw in raw_commands])
        return self.member.origin, self._taken(first_sequence, raw_commands)

    def _taken(self, first_sequence: int, raw_commands: Sequence[bytes]) -> int:
        self.checks.taken(self.member.origin, first_sequence, raw_commands)
        self.schedule_step()
        return first_sequence

    def propose(self, entry: bytes) -> int:
        """Straight into the log, past intake and sequencer."""
        index = self.raft.propose(entry)
        self.schedule_step()
        return index

    def hand_over(self) -> None:
        """As on SIGTERM, before the process ends."""
        self.member.hand_over()
        self.schedule_step()

    def on_connected(self, peer: str, hello: Hello) -> None:
        self.note(f"connected to {peer}, fresh {hello.fresh}")
        self.connected_at[peer] = self._cluster.scheduler.now
        self.member.connected(peer, hello)
        self.schedule_step()

    def on_foreign(self, peer: SimulatedNode, reason: str) -> None:
        self.note(f"keeps out {peer.machine}: {reason}")
        self._cluster.refused_handshakes += 1
        if peer.journal.commit_index:
            self.member.kept_out(peer.node_id)

    def on_disconnected(self, peer: str) -> None:
        self.note(f"disconnected from {peer}")
        self.member.disconnected(peer)
        self.schedule_step()

    def on_message(self, peer: str, message: Message) -> None:
        self._cluster.note_message(self.machine, peer, message)
        self.checks.message_received(self, peer)
        try:
            self.member.received(peer, message)
        except ProtocolError as error:
            self.note(f"ends the connection to {peer}: {error}")
            self._cluster.protocol_errors += 1
            network = self._cluster.network
            network.break_connection(self.machine, network.machine_of(peer, self.machine))
        self._writers.mind_installation()
        self.checks.node_moved(self)
        self.schedule_step()

    # What NodeService does on its loop.

    def later(self, delay_s: float, action: Callable[[], None]) -> None:
        """An action of the present process."""
        life = self.life

        def act() -> None:
            if self.life == life:
                self.run(action)

        self._cluster.scheduler.after(delay_s, act)

    def schedule_step(self) -> None:
        if not self._step_scheduled:
            self._step_scheduled = True
            self.later(0.0, self._step)

    def _step(self) -> None:
        self._step_scheduled = False
        is_more_to_do = self.member.step()
        self.checks.node_moved(self)
        self.checks.node_ticked(self)
        self._writers.kick()
        if is_more_to_do:
            self.schedule_step()
        due_at = self.member.due_at
        if due_at < self._wakes_at:
            self._wakes_at = due_at
            late_s = self._random.uniform(0.0, self._cluster.settings.timers_late_s)
            self.later(max(0.0, due_at - self.clock()) / self.clock_rate + late_s, lambda: self._wake(due_at))

    def _wake(self, due_at: float) -> None:
        # Otherwise an earlier timer has replaced this one.
        if due_at == self._wakes_at:
            self._wakes_at = float("inf")
            self._step()

    def _report(self) -> None:
        self.member.report()
        self._writers.measure()
        self._writers.mind_snapshots()
        self.schedule_step()
        self.later(REPORT_S / self.clock_rate, self._report)

    def take_snapshot(self) -> None:
        """As when one is due."""
        self._writers.take_snapshot()

    def note(self, line: str) -> None:
        self._cluster.note(f"{self.machine} {line}")

    def replica_apply(self, replica: StateReplica, index: int, entry: bytes) -> None:
        """Tests replace this to make applying fail, or slow."""
        replica.apply(index, entry)

    def _die(self, *, silently: bool) -> None:
        assert self.is_running
        self.note("dies")
        self.crash_in = None
        if self._is_open:
            self._writers.break_off()
        self.disk.fail_after = None
        self._end(silently=silently)

    def _end(self, *, silently: bool) -> None:
        if self._is_open:
            wal = self._folder.wal
            self._all_was_durable = wal.durable_position >= wal.position
        self.is_running = False
        self.is_paused = False
        self.is_disk_stalled = False
        self.crash_in = None
        self._backlog.clear()
        self.waiting = {}
        self._cluster.network.node_died(self.machine, silently=silently)
