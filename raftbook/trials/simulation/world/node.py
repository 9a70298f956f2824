"""A node in virtual time: the Member of production, with a simulated disk, network, clock and process around it.

What `NodeService`, `LogWriter` and `SnapshotWriter` do on asyncio's loop, a thread and a forked child, is done here by
scheduled actions. A process can be killed at every *crash point*: before each operation of its disk, each message
that it sends and each entry that it applies.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import Final

from raftbook.cluster.member.member import REPORT_S, Member
from raftbook.cluster.member.recent_results import decode_recent
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.messages import Hello, Message, Release
from raftbook.engine.exchange import Exchange
from raftbook.errors import ProtocolError, RaftbookError, SnapshotError, StorageError
from raftbook.records.feed import Feed
from raftbook.trials.simulation.world.disk import PowerLossError
from raftbook.trials.simulation.world.invariants import Invariants
from raftbook.trials.simulation.world.machine import CLUSTER_NAME, Machine
from raftbook.trials.simulation.world.process import (
    ProcessKilledError,
    SimulatedTransport,
    SimulatedWriters,
    WatchedReplica,
    check_level,
)
from raftbook.trials.simulation.world.surroundings import Surroundings
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.commands import Command, SessionStep
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL

FEED_EVENTS: Final = 2_000
SILENT_FOR_S: Final = 2.0
"""If a node is silent for so long, its peers close their connections to it."""


class SimulatedNode(Machine):
    def __init__(self, machine: str, cluster: Surroundings[SimulatedNode], checks: Invariants) -> None:
        super().__init__(machine, cluster.seed, cluster.settings, cluster.scheduler)
        self.checks = checks
        self._cluster = cluster
        self._hangs = False
        """It is blocked until `resume_disk`."""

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
        if self._folder.state.index == 0:
            self._folder.state.exchange = Exchange(closed_orders_kept=cluster.settings.closed_orders_kept)
        check_level(self, self._folder.state)
        if self.disk in self.journals:
            self.checks.files_opened(self, self.journal, self._folder.journal, self._all_was_durable)
        self.journals[self.disk] = self._folder.journal
        replica = WatchedReplica(self, self.checks)
        self.member = Member(
            node_id=self.node_id,
            members=cluster.member_ids,
            folder=self._folder,
            transport=SimulatedTransport(cluster.network, self, self.checks),
            observer=replica,
            clock=self.clock,
            wall_clock_ns=self.wall_clock_ns,
            random_source=self._random,
            settings=self._member_settings(),
            wrap_replica=replica.around,
        )
        if cluster.settings.has_feeds:
            self.feed = Feed(self.state.exchange, self.state.index, events_kept=FEED_EVENTS)
            with contextlib.suppress(SnapshotError):  # A bit has flipped.
                if (recent := self._folder.snapshots.load_recent()) is not None:
                    self.feed.remember(decode_recent(recent, self.state))
                    self.checks.recoveries["a node starts with its recent results"] += 1
        self.raft, self.intake = self.member.raft, self.member.intake
        self.raft.electorate.observers = cluster.nodes.keys()
        self._writers = SimulatedWriters(self, self.checks, self.member, self._folder, cluster.settings, self._random)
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
        self._fall_silent()

    def _fall_silent(self) -> None:
        life = self.life

        def give_up() -> None:
            if self.is_silent and self.life == life:
                self._cluster.network.silence(self.machine)

        self._cluster.scheduler.after(SILENT_FOR_S, give_up)

    def resume(self) -> None:
        """SIGCONT: whatever came meanwhile is waiting."""
        if not self.is_paused:
            return
        self.is_paused = False
        self.checks.node_resumed(self)
        self._work_off_backlog()

    def block(self, duration_s: float, then: Callable[[], None]) -> None:
        """The loop waits so long for the disk, or until `resume_disk`. Then it calls `then` before anything else."""
        self.is_blocked = True
        self._backlog.appendleft(then)
        life = self.life

        def end() -> None:
            if self.life != life or not self.is_blocked:
                return
            if self.is_disk_stalled:
                self.note("hangs in a write of its loop")
                self._hangs = True
                self._fall_silent()
            else:
                self._unblock()

        self._cluster.scheduler.after(duration_s, end)

    def _unblock(self) -> None:
        self.is_blocked = self._hangs = False
        self._work_off_backlog()

    def _work_off_backlog(self) -> None:
        while self._backlog and not (self.is_paused or self.is_blocked):
            self._guard(self._backlog.popleft())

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
        if self._hangs:
            self.checks.node_resumed(self)
            self._unblock()
        elif self.is_running and not self.is_blocked:
            self.later(0.0, self._writers.finish)

    # What a client, a test or the network does to it.

    def enter(self, commands: Sequence[Command], origin: str | None = None) -> int:
        """A client's commands; returns the sequence of the first. See `Member.submit_encoded`."""
        encoded = self.member.encoded(commands)
        # The log must have what the client sent. The member may only add a `not_after`.
        sent = [
            encode_command(one, decode_command(raw).not_after) for one, (_, raw) in zip(commands, encoded, strict=True)
        ]
        return self._taken(self.member.submit_encoded(encoded, origin), sent, origin)

    def enter_for_session(self, account: str, steps: Sequence[SessionStep]) -> int:
        encoded = self.member.encoded_for_session(account, steps)
        return self._taken(self.member.submit_encoded(encoded), [raw for _, raw in encoded])

    def submit(self, raw_commands: Sequence[bytes]) -> tuple[str, int]:
        """Encoded commands straight into the intake; returns the first dot."""
        first_sequence = self.intake.submit([("account", raw) for raw in raw_commands])
        return self.member.origin, self._taken(first_sequence, raw_commands)

    def _taken(self, first_sequence: int, raw_commands: Sequence[bytes], origin: str | None = None) -> int:
        self.checks.taken(origin or self.member.origin, first_sequence, raw_commands)
        self.schedule_step()
        return first_sequence

    def propose(self, entry: bytes) -> int:
        """Straight into the log, past intake and sequencer."""
        index = self.raft.propose(entry)
        self.schedule_step()
        return index

    def transfer_leadership(self) -> None:
        """As on SIGTERM, before the process ends."""
        self.member.transfer_leadership()
        self.schedule_step()

    def stop(self, then: Callable[[], None]) -> None:
        """SIGTERM: it hands over, and leaves a snapshot. `then` must end the process."""
        self.is_stopping = True
        self.run(self.transfer_leadership)
        self.later(self._random.uniform(0.0, 0.2), lambda: self._writers.leave_snapshot(then))

    def on_connected(self, peer: str, hello: Hello) -> None:
        self.note(f"connected to {peer}, fresh {hello.fresh}")
        self.connected_at[peer] = self._cluster.scheduler.now
        self.member.connected(peer, hello)
        self.schedule_step()

    def on_foreign(self, peer: Machine, reason: str) -> None:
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

    def _step(self) -> None:
        self._step_scheduled = False
        if self.raft.leads or not self._writers.write_on_loop(then=self._step_member):
            self._step_member()

    def _step_member(self) -> None:
        is_more_to_do = self.member.step()
        self.checks.node_moved(self)
        self.checks.node_ticked(self)
        if not (self.raft.leads and self._writers.write_on_loop(then=self._step_if_awaited)):
            self._writers.kick()
        if is_more_to_do:
            self.schedule_step()
        due_at = self.member.due_at
        if due_at < self._wakes_at:
            self._wakes_at = due_at
            late_s = self._random.uniform(0.0, self._cluster.settings.timers_late_s)
            self.later(max(0.0, due_at - self.clock()) / self.clock_rate + late_s, lambda: self._wake(due_at))

    def _step_if_awaited(self) -> None:
        if self.raft.awaits_tick:
            self.schedule_step()

    def _wake(self, due_at: float) -> None:
        # Otherwise an earlier timer has replaced this one.
        if due_at == self._wakes_at:
            self._wakes_at = float("inf")
            self._step()

    def _report(self) -> None:
        origin, first = self.member.origin, self.intake.last_sequence + 1
        self.member.report()
        # A leader logs off the FIX connections of nodes that have failed.
        self.checks.taken(origin, first, self.intake.run(origin, first, MAX_INTEGER, MAX_INTEGER))
        self._writers.measure()
        self._writers.mind_snapshots()
        self.schedule_step()
        self.later(REPORT_S / self.clock_rate, self._report)

    def take_snapshot(self) -> None:
        """As when one is due."""
        self._writers.take_snapshot()

    def note(self, line: str) -> None:
        self._cluster.note(f"{self.machine} {line}")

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
        self.is_paused = self.is_blocked = self._hangs = False
        self.is_disk_stalled = False
        self.crash_in = None
        self._backlog.clear()
        self.waiting = {}
        self._cluster.network.node_died(self.machine, silently=silently)
