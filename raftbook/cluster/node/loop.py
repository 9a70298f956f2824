# Compiled with mypyc.
"""Schedules the steps of a node's member, and the writes of its log.

After each input, sync or timer, the loop steps the member, sends its messages and writes the log. Steps are coalesced:
many messages in one iteration of the event loop cause one step.

An idle node sleeps until the member has something due. Only a busy node runs its housekeeping every few milliseconds
(pulse.py).
"""

import asyncio
from collections.abc import Callable
from functools import partial

from structlog import get_logger

from raftbook.basics.jobs import Jobs
from raftbook.cluster.member.member import Member
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.host import Host
from raftbook.cluster.node.log_writer import LogWriter
from raftbook.cluster.node.measurements import Measurements
from raftbook.cluster.node.pulse import Pulse
from raftbook.cluster.node.snapshots import NodeSnapshots, SnapshotWriter
from raftbook.cluster.node.timers import Timers
from raftbook.cluster.replication.network.messages import AppendReply, Message, PeerNetwork, SnapshotChunk
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.cluster.replication.storage.write_ahead_log import Batch
from raftbook.errors import LogConflictError, StateDivergedError, StorageError

_log = get_logger()


class NodeLoop:
    """Steps the member, and calls `on_step` after each step. It owns the timers and the log and snapshot writers."""

    def __init__(
        self,
        node_id: str,
        member: Member,
        folder: StorageFolder,
        transport: PeerNetwork,
        host: Host,
        settings: MemberSettings,
        jobs: Jobs,
        measurements: Measurements,
        is_in_history: Callable[[int], bool],
        on_step: Callable[[], None],
    ) -> None:
        self._node_id = node_id
        self._member = member
        self._folder = folder
        self._wal = folder.wal
        self._transport = transport
        self._halt = host.halt
        self._sync_s = measurements.sync_s
        self._on_step = on_step
        self._event_loop = asyncio.get_running_loop()
        self.is_step_scheduled = False
        self._refuses_orders = False
        self.timers = Timers(host.clock, self.step, settings.raft.election_timeout_min_s)
        self.pulse = Pulse(self._on_beat, host.collect_garbage, self.timers.later)
        self.disk_watch = watch = DiskWatch(folder.disk, settings.storage_margin_bytes, host.check_files)
        watch.lend_if_full()
        self.writer = LogWriter(
            folder.wal,
            watch=watch,
            on_synced=self._synced,
            on_measured=self._measured,
            on_written=self._written,
            on_worked=member.lone_writes.note_work,
            on_failure=host.halt,
            worker=host.log_worker,
        )
        writer = SnapshotWriter(folder.snapshots, clock=host.clock, fork=host.fork)
        self.snapshots = NodeSnapshots(
            member, writer, self.writer, is_in_history, self.timers.stalls, self._run, jobs, host.prepare
        )
        # Measure the disk once before any command can arrive. Later measurements run in the log writer's thread.
        self._measured(watch.measure(folder.wal.size_bytes))

    def stop(self) -> None:
        """Stop the steps, the timers and the snapshots. The log writer keeps working."""
        self.timers.stop()
        self.pulse.stop()
        self.snapshots.stop()

    # Callbacks that make the member step: new commands, peers' messages and finished syncs.

    def schedule_step(self) -> None:
        if not self.is_step_scheduled and not self.timers.is_stopped:
            self.is_step_scheduled = True
            self._event_loop.call_soon(self._scheduled_step)

    def on_taken(self) -> None:
        self.pulse.work()
        self.schedule_step()

    def on_received(self, message: Message) -> None:
        if type(message) is SnapshotChunk:
            self.pulse.work()
        # An acknowledgement needs a step only if it completes a majority.
        if type(message) is not AppendReply or self._member.raft.awaits_tick:
            self.schedule_step()

    def _scheduled_step(self) -> None:
        # Skip the step if a direct call of `step` has run since it was scheduled.
        if self.is_step_scheduled:
            self.step()

    def _synced(self) -> None:
        """Send the messages that waited for the sync, and step at once. On any node, a delay here delays an order."""
        self.pulse.work()
        self.run_guarded(self._member.raft.synced)
        self.step()

    def _run(self, action: Callable[[], None]) -> None:
        self.pulse.work()
        self.run_guarded(action)
        self.schedule_step()

    # One step of the loop: advance the member, send its messages, write the log.

    def step(self) -> None:
        """Step the member, send its messages, and start the next log write. Any exception halts the node.

        If the loop writes a small batch itself, a follower does so before the member steps, and a leader afterwards
        (member.py says why).
        """
        self.is_step_scheduled = False
        if self.timers.is_stopped:
            return
        try:
            self._transport.expect_flush()
            if self._member.raft.leads or not self._write_lone_batch():
                self._step_member()
        except Exception as error:  # noqa: BLE001 (whatever it is, it halts the node)
            self.fail(error)

    def _step_member(self) -> None:
        if self._member.step():
            self.schedule_step()
        # Flush before the log write. An inline fsync blocks the loop, and the writer thread competes for the GIL.
        self._transport.flush()
        if not (self._member.raft.leads and self._write_lone_batch()):
            self._end_step()

    def _end_step(self) -> None:
        self.writer.kick()
        self._on_step()
        self.timers.wake_by(self._member.due_at)

    def _write_lone_batch(self) -> bool:
        """Write the waiting batch on the loop if `LoneWrites` allows it. If True, `_written_by_loop` ends the step."""
        batch = None if self.writer.is_busy else self._member.lone_writes.take_batch()
        if batch is not None:
            self.pulse.work()
            self.writer.write_here(batch, self._written_by_loop)
        return batch is not None

    def _written_by_loop(self, batch: Batch, took_s: float) -> None:
        self._member.lone_writes.written_by_loop(batch, took_s)
        self._after_batch(took_s)
        if self._member.raft.leads:
            if self._member.raft.awaits_tick:
                self.schedule_step()
            self._end_step()
        else:
            self._transport.flush()
            self._step_member()

    # Handling finished log writes and measurements of free disk space.

    def _written(self, batch: Batch, took_s: float) -> None:
        self._member.lone_writes.note_sync(batch.size_bytes, took_s)
        self._after_batch(took_s)

    def _after_batch(self, took_s: float) -> None:
        self._sync_s.observe(took_s)
        if self._member.lone_writes.needs_zeros():
            self.writer.call(partial(self._wal.write_zeros, self._member.lone_writes.zeros_bytes))

    def _on_beat(self) -> None:
        if self._member.lone_writes.needs_mark():
            self.writer.mark()
        self.snapshots.tell()
        if self.snapshots.replaced.free_some():
            self.pulse.work()
        self.run_guarded(self.snapshots.install_if_due)

    def _measured(self, figures: StorageFigures) -> None:
        if self._member.measured(figures):
            if self._member.storage_full:
                _log.warning("storage is full: no new commands are taken until there is space", **figures._asdict())
            else:
                _log.info("storage has room again", **figures._asdict())
            self.schedule_step()
        refusal = self._member.space.order_refusal
        if bool(refusal) != self._refuses_orders and not self._member.storage_full:
            self._refuses_orders = bool(refusal)
            if refusal:
                _log.warning("new orders are refused", reason=refusal, **figures._asdict())
            else:
                _log.info("new orders are taken again", **figures._asdict())
        self.snapshots.give_up_if_space_is_needed()

    # Halting the node after an exception.

    def run_guarded(self, action: Callable[[], None]) -> None:
        try:
            action()
        except Exception as error:  # noqa: BLE001 (whatever it is, it halts the node)
            self.fail(error)

    def fail(self, error: Exception) -> None:
        """Halt the node. If it must not simply restart, first record the reason in a file that blocks restarts."""
        try:
            if isinstance(error, StateDivergedError):
                self._folder.keep_evidence(str(error), self._member.differences, self._member.state)
            elif isinstance(error, LogConflictError) and self._member.raft.voters == (self._node_id,):
                # A sole voter needs no peer, so it would take orders after each restart until it meets the other node.
                self._folder.keep_conflict(str(error))
        except StorageError as storage_error:
            _log.error("the evidence could not be saved", error=str(storage_error))
        finally:
            self._halt(error)
