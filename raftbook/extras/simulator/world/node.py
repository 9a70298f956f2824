"""A node in virtual time: the production NodeService, on a simulated disk, transport, event loop and host.

Its process can be killed at any *crash point*: before a disk operation, a message send, or applying an entry.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from tempfile import TemporaryDirectory
from typing import Final, NoReturn

from raftbook.cluster.config.cluster import ClusterConfig, Config, Durability, LimitsConfig, NodeConfig
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.host import Host
from raftbook.cluster.node.snapshots import OnPrepared, try_to_prepare
from raftbook.cluster.replication.network.messages import Hello, Message, Release
from raftbook.cluster.replication.snapshot_transfer import Installation
from raftbook.engine.exchange import Exchange
from raftbook.errors import BusyError, ProtocolError, RaftbookError, StorageError
from raftbook.extras.simulator.world.disk import PowerLossError
from raftbook.extras.simulator.world.event_loop import ProcessLoop
from raftbook.extras.simulator.world.history import SimulatedHistory, SimulatedReplay, StoredMachine
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.machine import CLUSTER_NAME, Machine
from raftbook.extras.simulator.world.network import IDLE_TIMEOUT_S
from raftbook.extras.simulator.world.process import (
    ProcessEnded,
    SimulatedChild,
    SimulatedTransport,
    SimulatedWorker,
    WatchedReplica,
    WatchedService,
    check_level,
)
from raftbook.extras.simulator.world.replay import InvariantError
from raftbook.extras.simulator.world.settings import add_node
from raftbook.extras.simulator.world.surroundings import Surroundings
from raftbook.serving.service.stamping import Stamping
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.commands import Command, SessionStep
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.types import MAX_INTEGER, NEWEST_LEVEL

FEED_EVENTS: Final = 2_000


class SimulatedNode(Machine):
    service: WatchedService

    def __init__(self, machine: str, cluster: Surroundings[SimulatedNode], checks: Invariants) -> None:
        super().__init__(machine, cluster.seed, cluster.settings, cluster.scheduler)
        self.checks = checks
        self._cluster = cluster
        self._hangs = False
        """Whether the loop is blocked until `resume_disk`."""
        self._loops: list[ProcessLoop] = []
        self._history_folder: TemporaryDirectory[str] | None = None

    # The node's process.

    def start(self) -> bool:
        """Starts a process from the disk. Returns False if it fails to start; `failure` then says why."""
        assert not self.is_running
        self.life += 1
        self.is_running = True
        self._forget_process()
        self._loops.append(ProcessLoop(self.later, self.clock, self._timer_delay_s))
        self._guard(self._open)
        return self.is_running

    def _open(self) -> None:
        cluster = self._cluster
        # Add the start count, so that two starts in the same virtual instant get different times.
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
        self._worker = SimulatedWorker(self, self._folder.wal)
        self.service = WatchedService(
            self._config(),
            self.node_id,
            self._folder,
            SimulatedTransport(cluster.network, self, self.checks),
            self._host(),
            settings=self._member_settings(),
            wrap_replica=WatchedReplica(self, self.checks, lambda: self.service.last_result).around,
        )
        self.member, self.stamping = self.service.member, Stamping(self.service)
        self.raft, self.intake = self.member.raft, self.member.intake
        self.raft.electorate.observers = cluster.nodes.keys()
        self._is_open, self._noted_sequence = True, 0
        self.checks.node_started(self)
        self.service.start()

    def _host(self) -> Host:
        salts = Random(f"{self._cluster.seed}/{self.machine}/{self.life}")  # noqa: S311 (it makes no secret)
        return Host(
            halt=self._halt,
            clock=self.clock,
            wall_clock_ns=self.wall_clock_ns,
            random=self.random,
            secret_bytes=self.random.randbytes,
            collect_garbage=lambda: None,
            log_worker=self._worker,
            fork=partial(SimulatedChild, self),
            prepare=self._prepare,
            new_history=partial(
                SimulatedHistory, self, self.history_path, self._cluster.settings.history_pause_s, salts
            ),
            new_replay=partial(SimulatedReplay, self.stored),
        )

    def _config(self) -> Config:
        founders = self._cluster.member_ids
        nodes = tuple(
            NodeConfig(id=name, peer_address=peer, api_address=api, joins=name not in founders)
            for name, peer, api, *_ in map(add_node, dict.fromkeys((*founders, self.node_id)))
        )
        # Skip fsync for the history database, the only real file. The simulated log ignores `durability`.
        cluster = ClusterConfig(name=CLUSTER_NAME, durability=Durability.OS)
        # `max_commands_per_request` is 1, since a higher value would raise the number of reports kept.
        kept = self._cluster.settings.reports_kept
        limits = LimitsConfig(feed_events_kept=FEED_EVENTS, reports_kept=kept, max_commands_per_request=1)
        return Config(cluster=cluster, nodes=nodes, limits=limits)

    def _timer_delay_s(self, delay_s: float) -> float:
        return delay_s / self.clock_rate + self.random.random() * self._cluster.settings.timers_late_s

    def _prepare(self, installation: Installation, on_done: OnPrepared) -> None:
        delay_s = self.random.uniform(0.0, self._cluster.settings.longest_installation_s)
        self.later(delay_s, lambda: on_done(installation, try_to_prepare(installation)))

    def history_path(self) -> str:
        self._history_folder = self._history_folder or TemporaryDirectory(prefix="raftbook-simulation-")
        return self._history_folder.name

    def stored(self) -> StoredMachine:
        return StoredMachine(self, self._cluster.settings.closed_orders_kept)

    def kill_history(self, *, loses_file: bool = False) -> None:
        if self._is_open:
            assert isinstance(self.service.history, SimulatedHistory)
            self.service.history.kill()
        if loses_file and self._history_folder is not None:
            self._history_folder.cleanup()
            self._history_folder = None

    def close(self) -> None:
        for loop in self._loops:
            loop.close()
            loop.discard_tasks()
        self.kill_history(loses_file=True)

    def _member_settings(self) -> MemberSettings:
        settings = MemberSettings(*(getattr(self._cluster.settings, name) for name in MemberSettings._fields))
        if self.newest_level == NEWEST_LEVEL:
            return settings
        founders = settings.founders if self.newest_level > 1 else ()
        return settings._replace(release=Release("earlier", self.newest_level), founders=founders)

    def kill(self) -> None:
        """Kills the process as SIGKILL does. What it has written stays."""
        self._die(silently=False)

    def lose_power(self) -> None:
        """Cuts the power. The seed decides whether unsynced data is lost, torn or kept."""
        self._die(silently=True)
        self.disk.lose_power(self.random)

    def _crash(self) -> NoReturn:
        (self.lose_power if self.crash_loses_power else self.kill)()
        raise ProcessEnded

    def _halt(self, error: BaseException) -> NoReturn:
        """Ends the process after an operational error. Any other exception is a bug, and is re-raised."""
        if isinstance(error, PowerLossError):
            self._crash()
        if not isinstance(error, RaftbookError):
            raise error
        self.failure = error
        self.note(f"halts: {error.code}")
        self._cluster.note(f"{self.machine}: {error}")
        self.checks.node_halted(self, error)
        self._end(silently=False)
        raise ProcessEnded

    def wipe(self) -> None:
        """Gives the machine a new, empty disk."""
        self.checks.disk_replaced(self)
        assert not self.is_running
        self._renew_disk()
        self.kill_history(loses_file=True)

    def restart(self) -> None:
        self.kill()
        self.start()

    def pause(self) -> None:
        """Pauses the process, as SIGSTOP does."""
        self.is_paused = True
        self._fall_silent()

    def _fall_silent(self) -> None:
        life = self.life

        def give_up() -> None:
            if self.is_silent and self.life == life:
                self._cluster.network.silence(self.machine)

        self._cluster.scheduler.after(IDLE_TIMEOUT_S, give_up)

    def resume(self) -> None:
        """Resumes the process, as SIGCONT does. It then handles what arrived meanwhile."""
        if not self.is_paused:
            return
        self.is_paused = False
        self.checks.node_resumed(self)
        self._work_off_backlog()

    def block(self, duration_s: float, then: Callable[[], None]) -> None:
        """Blocks the event loop for `duration_s`, or until a stalled disk resumes. Calls `then` on waking."""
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
        """Runs `action` as this node's process, and then checks the invariants. Handles crashes and halts."""
        outer, self._cluster.entered = self._cluster.entered, self
        outer_loop = asyncio._get_running_loop()  # noqa: SLF001 (asyncio has these for other loops)
        asyncio._set_running_loop(self._loops[-1])  # noqa: SLF001
        try:
            action()
            if self.is_running:
                self._check()
                if outer is None and self.owes_flush and (self.raft.leads or not self.is_blocked):
                    raise InvariantError(f"{self.node_id} has not flushed its transport, so its messages wait")
        except ProcessEnded:
            pass
        except (RaftbookError, PowerLossError) as error:
            with contextlib.suppress(ProcessEnded):
                self._halt(error)
        finally:
            self._cluster.entered = outer
            asyncio._set_running_loop(outer_loop)  # noqa: SLF001

    def _check(self) -> None:
        if self.intake.last_sequence > self._noted_sequence:
            # Record the commands that the node submitted by itself: its addresses, its key, and FIX logoffs.
            first = self._noted_sequence + 1
            self._taken(first, self.intake.run(self.member.origin, first, MAX_INTEGER, MAX_INTEGER))
        if self.service.has_stepped:
            self.service.has_stepped = False
            self.checks.node_moved(self)
            self.checks.node_ticked(self)
        if not (self.service.loop.is_step_scheduled or self.is_blocked):
            self.checks.node_sleeps(self)

    def crash_point(self, kind: str) -> None:
        """Raises ProcessEnded if the process is to be killed here."""
        if self.crash_in is None or (self.crash_kinds is not None and kind not in self.crash_kinds):
            return
        if self.crash_in <= 0:
            self.crash_in = None
            self._cluster.crash_points[kind] += 1
            self.note(f"is killed before {kind}")
            self._crash()
        self.crash_in -= 1

    def stall_disk(self) -> None:
        """Makes the disk hang: no batch finishes until `resume_disk`."""
        self.is_disk_stalled = True

    def resume_disk(self) -> None:
        self.is_disk_stalled = False
        if self._hangs:
            self.checks.node_resumed(self)
            self._unblock()
        elif self.is_running and not self.is_blocked:
            self.later(0.0, self._worker.resume)

    # Calls from clients, tests and the network.

    def enter(
        self, commands: Sequence[Command | AdmissionRefusal], origin: str | None = None, stamps: Sequence[bytes] = ()
    ) -> int:
        """Submits a client's commands, and returns the first sequence number. Pass `origin` for a bulk submission."""
        if not self.is_serving:
            raise BusyError("the node stops")
        encoded = self.member.encoded(commands)
        # Record what the client sent, for comparison with the log. The node may only add a `not_after`.
        sent = [
            raw if isinstance(one, AdmissionRefusal) else encode_command(one, decode_command(raw).not_after)
            for one, (_, raw) in zip(commands, encoded, strict=True)
        ]
        for at, stamp in enumerate(stamps):
            sent[at], encoded[at] = stamp + sent[at], (encoded[at][0], stamp + encoded[at][1])
        return self._taken(self.service.submissions.take(commands, encoded, batch_of=origin), sent, origin)

    def enter_for_session(self, account: str, steps: Sequence[SessionStep]) -> int:
        encoded = self.member.encoded_for_session(account, steps)
        return self._taken(self.service.submissions.take((), encoded), [raw for _, raw in encoded])

    def submit(self, raw_commands: Sequence[bytes]) -> tuple[str, int]:
        """Queues encoded commands for the log, without the usual checks. Returns the first's (origin, sequence)."""
        first_sequence = self.intake.submit([("account", raw) for raw in raw_commands])
        self.service.loop.on_taken()
        return self.member.origin, self._taken(first_sequence, raw_commands)

    def _taken(self, first_sequence: int, raw_commands: Sequence[bytes], origin: str | None = None) -> int:
        self.checks.taken(origin or self.member.origin, first_sequence, raw_commands)
        self._noted_sequence = self.intake.last_sequence
        return first_sequence

    def propose(self, entry: bytes) -> int:
        """Appends an entry directly to the Raft log, bypassing the node's command queue and batching."""
        index = self.raft.propose(entry)
        self.service.loop.schedule_step()
        return index

    def transfer_leadership(self) -> None:
        self.member.transfer_leadership()
        self.service.loop.schedule_step()

    def stop(self, then: Callable[[], None] = lambda: None) -> None:
        """Stops the process as SIGTERM does. Calls `then` when it has ended cleanly."""

        async def close_interfaces() -> None:
            self.is_serving = False

        async def shut_down() -> None:
            await self.service.shut_down(
                close_interfaces, snapshot_s=self.random.choice((0.3, 7.0)), is_urgent=lambda: False
            )
            self.note("has stopped")
            latest = self._folder.snapshots.latest()
            self.checks.recoveries["a node that stops leaves a snapshot"] += latest != before
            self._end(silently=False)
            then()

        self.is_stopping, before = True, self._folder.snapshots.latest()
        self._loops[-1].create_task(shut_down())

    def on_connected(self, peer: str, hello: Hello) -> None:
        self.note(f"connected to {peer}, fresh {hello.fresh}")
        self.connected_at[peer] = self._cluster.scheduler.now
        self.service.on_connected(peer, hello)

    def on_foreign(self, peer: Machine, reason: str) -> None:
        self.note(f"keeps out {peer.machine}: {reason}")
        self._cluster.refused_handshakes += 1
        if peer.journal.commit_index:
            self.foreign[peer.node_id] = self.clock(), reason

    def on_disconnected(self, peer: str) -> None:
        self.note(f"disconnected from {peer}")
        self.service.on_disconnected(peer)

    def on_message(self, peer: str, message: Message) -> None:
        self._cluster.note_message(self.machine, peer, message)
        self.checks.message_received(self, peer)
        if rules := self.checks.rules:
            rules.receives(self, peer, message)
        try:
            self.service.on_message(peer, message)
        except ProtocolError as error:
            self.note(f"ends the connection to {peer}: {error}")
            self._cluster.protocol_errors += 1
            network = self._cluster.network
            network.break_connection(self.machine, network.machine_of(peer, self.machine))
        if rules:
            rules.has_received(self)
        self.checks.node_moved(self)

    def take_snapshot(self) -> None:
        point, writer = self.member.snapshots.point(), self.service.loop.snapshots.writer
        if point is not None and self.member.snapshots.has_space and not (writer.is_busy or self.is_stopping):
            with contextlib.suppress(StorageError):
                writer.start(*point, self.member.snapshots.encode_state)

    def note(self, line: str) -> None:
        self._cluster.note(f"{self.machine} {line}")

    def _die(self, *, silently: bool) -> None:
        assert self.is_running
        self.note("dies")
        self.crash_in = None
        if self._is_open:
            self._worker.break_off()
        self.disk.fail_after = None
        self._end(silently=silently)

    def _end(self, *, silently: bool) -> None:
        if self._is_open:
            wal = self._folder.wal
            self._all_was_durable = wal.durable_position >= wal.position
        self._loops[-1].close()
        self.kill_history()
        self.is_running = False
        self.is_paused = self.is_blocked = self._hangs = False
        self.is_disk_stalled = False
        self.crash_in = None
        self._backlog.clear()
        self.waiting = {}
        self._cluster.network.node_died(self.machine, silently=silently)
