# Compiled with mypyc.
"""A node put together: its member, the parts around it (cluster/README.md), and the loop that drives them.

One asyncio loop runs all of it, and `_step` is its heartbeat: whenever something arrived, was synced or is due, the
Raft node ticks, the leader packs what waits into entries (any other node sends it on to the leader), and the log
writer gets what there is to write. Steps are coalesced: many messages in one turn of the loop make one step.

An idle node sleeps until the member has something due. Only while it works does it look at itself every few
milliseconds (pulse.py).
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Final

from mypy_extensions import mypyc_attr
from prometheus_client.core import Metric
from structlog import get_logger

from raftbook.basics.file_names import HISTORY_FOLDER
from raftbook.basics.jobs import Jobs
from raftbook.cluster.config.cluster import Config
from raftbook.cluster.config.member_settings import member_settings
from raftbook.cluster.member.member import REPORT_S, Member
from raftbook.cluster.member.recent_results import decode_recent, encode_recent
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.signing_key import signer_of
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.cluster_view import ClusterView
from raftbook.cluster.node.event_log import (
    ClockLog,
    DifferenceLog,
    LeadershipLog,
    log_executed,
    log_refused_configuration,
)
from raftbook.cluster.node.feed_keeper import FeedKeeper
from raftbook.cluster.node.forked_child import computed_by_child
from raftbook.cluster.node.freshness import LEAST_STALE_AFTER_S, Freshness, latest_confirmation
from raftbook.cluster.node.handover_keeper import HandoverKeeper
from raftbook.cluster.node.history_keeper import HistoryKeeper
from raftbook.cluster.node.history_supply import HistorySupply
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of
from raftbook.cluster.node.log_replay import LogReplay
from raftbook.cluster.node.log_writer import LogWriter, Worker, WorkerThread
from raftbook.cluster.node.measurements import Measurements, NodeFigures
from raftbook.cluster.node.own_record import OwnRecord
from raftbook.cluster.node.peer_signatures import PeerSignatures
from raftbook.cluster.node.pulse import Pulse, milliseconds
from raftbook.cluster.node.snapshots import NodeSnapshots, SnapshotWriter
from raftbook.cluster.node.status import NodeStatus
from raftbook.cluster.node.submissions import Submissions
from raftbook.cluster.node.timers import POLL_S, Timers
from raftbook.cluster.replication.network.messages import (
    AppendReply,
    ClusterNotice,
    HandoverNotice,
    Hello,
    HistoryPage,
    HistoryRequest,
    KeyNotice,
    LogReminder,
    Message,
    PeerNetwork,
    SigningReply,
    SigningRequest,
    SnapshotChunk,
)
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.cluster.replication.storage.write_ahead_log import Batch
from raftbook.errors import (
    LogConflictError,
    NotReadyError,
    SnapshotError,
    StateDivergedError,
    StorageError,
)
from raftbook.notary.handovers import Handover
from raftbook.records.feed import Feed
from raftbook.records.history.extent import Span
from raftbook.records.history.worker.messages import Settings as HistorySettings
from raftbook.security.tls import NodeTls
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import TradingStatus

_log = get_logger()

REPORTS_A_MEASUREMENT: Final = 4
"""The disk is measured with every fourth report, besides whenever much was written."""
REPORTS_UNTIL_ADDED: Final = 20
"""If a node has heard nothing of its cluster by its report of this number, after 5 s, it says what may help."""
STATE_DIGEST_TIMEOUT_S: Final = 60.0
FIND_LEADER_S: Final = 2.0
"""For a node that has just started, until it takes orders that wait until there is one."""


@mypyc_attr(allow_interpreted_subclasses=True)
class NodeService:
    """See the module's docstring. All methods belong to the node's loop."""

    def __init__(
        self,
        config: Config,
        node_id: str,
        folder: StorageFolder,
        *,
        on_failure: Callable[[BaseException], None],
        random_source: random.Random,
        clock: Callable[[], float] = time.monotonic,
        wall_clock_ns: Callable[[], int] = time.time_ns,
        on_long_work: Callable[[], None] | None = None,
        log_worker: Worker | None = None,
        new_history: Callable[..., HistoryKeeper] = HistoryKeeper,
        new_submissions: Callable[..., Submissions] = Submissions,
    ) -> None:
        """`clock` gives monotonic seconds. It is not the loop's, because that of uvloop has only milliseconds."""
        self.config = config
        self.node_id = node_id
        self.signer = signer_of(folder.disk, node_id)
        self.draining = False
        self.tls: NodeTls | None = None
        self.clock = clock
        self.jobs = Jobs(clock)
        self._new_history = new_history
        self._new_submissions = new_submissions
        self._wall_clock_ns = wall_clock_ns
        self._random = random_source
        self._on_failure = on_failure
        self._on_long_work = on_long_work
        self._folder = folder
        self._measurements = Measurements()
        self._disk_watch = DiskWatch(folder.disk, config.limits.storage_reserve_bytes)
        self._writer = LogWriter(
            folder.wal,
            watch=self._disk_watch,
            on_synced=self._synced,
            on_measured=self._measured,
            on_written=self._written,
            on_worked=self._worked,
            on_failure=on_failure,
            worker=log_worker or WorkerThread(),
            clock=clock,
        )
        self._digesting = asyncio.Lock()
        self._leadership_log = LeadershipLog(node_id)
        self._clock_log = ClockLog()
        self._started_at = float("inf")
        self._find_leader_s = FIND_LEADER_S + (0.0 if folder.is_voter else config.raft.founding_wait_s)
        self._has_joined = False
        self._difference_log = DifferenceLog(self.jobs)
        self._step_scheduled = False
        self._reporting: asyncio.TimerHandle | None = None
        self._reports = 0
        self._timers: Timers
        self._pulse: Pulse
        self.cluster: ClusterView
        self.submissions: Submissions
        self._transport: PeerNetwork
        self._member: Member
        self._own_record: OwnRecord
        self._handover_keeper: HandoverKeeper
        self.peer_signatures: PeerSignatures
        self._feed_keeper: FeedKeeper
        self.history: HistoryKeeper
        self._log_replay: LogReplay
        self._history_supply: HistorySupply
        self._snapshots: NodeSnapshots
        self._freshness: Freshness
        self._beside_the_log: Mapping[type, Callable[..., None]]
        """Who takes the messages that are not for the member."""

    def attach(self, transport: PeerNetwork, settings: MemberSettings | None = None) -> None:
        """Connect the node to its peers; before `start`. `settings` replace those of the configuration."""
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._timers = Timers(self.clock, self._step, self.config.raft.election_timeout_min_s)
        self._pulse = Pulse(self._on_beat, self._timers.later)
        kept_nodes = KeptNodes.read(self._folder.disk)
        self._member = Member(
            node_id=self.node_id,
            members=founders_of(self.config, kept_nodes.newest(self._folder.state)),
            folder=self._folder,
            transport=transport,
            observer=self,
            clock=self.clock,
            wall_clock_ns=self._wall_clock_ns,
            random_source=self._random,
            settings=settings or member_settings(self.config),
        )
        self.cluster = ClusterView(
            config=self.config,
            node_id=self.node_id,
            folder=self._folder,
            kept_nodes=kept_nodes,
            member=self._member,
            transport=transport,
            clock=self.clock,
            on_disk_thread=self._writer.call,
        )
        self.submissions = self._new_submissions(
            self.config, self._member, self.cluster, self._measurements, self.clock, self._on_taken
        )
        self._own_record = OwnRecord(self._member, self.config.node(self.node_id), self.clock, self.jobs)
        self._handover_keeper = HandoverKeeper(
            self.signer, self._folder, transport, self._member.state, self._writer.call, self.jobs
        )
        self.peer_signatures = PeerSignatures(transport.send)
        self._feed_keeper = FeedKeeper(
            lambda: self._member.state, events_kept=self.config.limits.feed_events_kept, run=self._run_guarded
        )
        self._remember_recent()
        history = HistorySettings(
            folder=self._folder.disk.path(HISTORY_FOLDER),
            is_durable=self.config.cluster.durability == "fsync",
            most_bytes=self.config.history.max_bytes,
            room_bytes=2 * self.config.limits.storage_reserve_bytes,
            keep_days=self.config.history.keep_days,
        )
        self.history = self._new_history(
            history,
            lambda: self._member.state,
            # Until it is ready, a node may know no clock but its own.
            lambda: self.log_time_now if self.ready else None,
            self.jobs,
        )
        self._log_replay = LogReplay(self._folder.disk.path(""), self._held_entries, self.jobs, self.clock)
        self._history_supply = HistorySupply(
            self.history,
            transport,
            lambda: self.cluster.nodes.peers,
            lambda: self._member.state,
            self.clock,
            self._log_replay,
        )
        self._snapshots = NodeSnapshots(
            self._member,
            SnapshotWriter(self._folder.snapshots),
            self._writer,
            self.history.has_synced,
            self._timers.stalls,
            self._run,
            self.jobs,
        )
        self._beside_the_log = {
            HistoryRequest: self._history_supply.requested,
            HistoryPage: self._history_supply.answered,
            SigningRequest: self.peer_signatures.requested,
            SigningReply: self.peer_signatures.answered,
            HandoverNotice: self._handover_keeper.told,
            KeyNotice: self._handover_keeper.told,
        }
        stale_after_s = max(LEAST_STALE_AFTER_S, 2 * self.config.raft.fallback_timeout_s)
        self._freshness = Freshness(stale_after_s, self._member.state.exchange.time or self._wall_clock_ns())
        # Before anybody can submit anything. From now on the log writer's thread measures.
        self._measured(self._disk_watch.measure(self._folder.wal.size_bytes))

    def _held_entries(self) -> Span:
        status = self._member.status
        return Span(status.base_index, min(status.applied_index, status.durable_index))

    def _remember_recent(self) -> None:
        try:
            recent = self._folder.snapshots.load_recent()
            past = None if recent is None else decode_recent(recent, self._member.state)
        except (SnapshotError, ValueError) as error:
            _log.warning("the node starts without its recent reports and feeds", reason=str(error))
            return
        if past is not None:
            self.feed.remember(past)
            self.submissions.remember(past.results)

    def _encode_recent(self) -> bytes:
        return encode_recent(self._member.state, self.feed.past(), self.submissions.held_results())

    def start(self) -> None:
        self._started_at = self.clock()
        self.history.start(self._history_supply.missing)
        self._step()
        self._report()

    async def hand_over(self, *, timeout_s: float) -> None:
        """Prepare to leave, so that nobody notices: give leadership away. Clients are still served.

        Returns when another node leads, or nobody could, or after `timeout_s`.
        """
        self.draining = True
        deadline = self.clock() + timeout_s
        while self.clock() < deadline:
            is_handing_over = self._member.hand_over() or self._member.raft.as_leader.is_handing_over
            self._schedule_step()
            if not is_handing_over:
                return
            await asyncio.sleep(POLL_S)

    async def leave_snapshot(self, *, timeout_s: float, is_urgent: Callable[[], bool]) -> bool:
        """Before `stop`: write a snapshot if that makes the next start much quicker. Returns whether it has tried.

        The node goes on as a member meanwhile. It gives up after `timeout_s`, or as soon as `is_urgent` says so.
        """
        point, deadline = self._member.snapshot_due_at_stop(), self.clock() + timeout_s
        if point is None:
            return False
        index = point[0]

        def why_not() -> str | None:
            if is_urgent():
                return "it was told again to stop"
            if not self._member.has_space_for_snapshots:
                return "the log needs the disk space"
            if not (self.cluster.reaches_majority or self._member.was_agreed(index)):
                return "too few voters are connected to confirm its state"
            if self.clock() >= deadline:
                return "there was not enough time to write it, and for the peers and the history to confirm it"
            return None if self.history.fault is None else f"the history does not work: {self.history.fault}"

        _log.info("node writes a snapshot before it stops; a second signal skips that", index=index)
        try:
            await self._snapshots.leave(point, self._encode_recent, why_not)
        except StateDivergedError as error:
            self._fail(error)
        return True

    async def stop(self) -> None:
        """End the timers and write what waits. The transport is stopped by its owner."""
        self._timers.stop()
        if self._reporting is not None:
            self._reporting.cancel()
        self._pulse.stop()
        self._snapshots.stop()
        self.peer_signatures.stop()
        await self._log_replay.stop()
        await self.history.stop()
        self.cluster.keep_nodes()
        self._handover_keeper.store()
        self._folder.wal.record_commit()
        await self._writer.close()

    # What the desk asks for.

    @property
    def state(self) -> StateMachine:
        # Whoever asks may be about to read a large book, and the loop stands still as long.
        self._pulse.work()
        return self._member.state

    @property
    def cluster_id(self) -> str | None:
        """None until this node has learned it. A cluster has none below the feature level that brings it."""
        return self._member.identity.cluster_id

    @property
    def earlier_cluster_ids(self) -> tuple[str, ...]:
        """The ids of the clusters from which this one was recovered or restored."""
        return () if self._folder.binding is None else self._folder.binding.earlier_ids

    @property
    def handovers(self) -> Iterable[Handover]:
        """The handovers between lists of voters that this node knows."""
        return self._handover_keeper.handovers

    @property
    def awaits_handover(self) -> bool:
        """Whether the list of voters has just changed, and signatures of the handover are still to come."""
        return self._handover_keeper.is_awaiting

    @property
    def origin(self) -> str:
        return self._member.origin

    @property
    def log_time_now(self) -> int:
        """What the `not_after` of a command entered now is to be counted from, in ns; see `Member.log_time_now`."""
        return self._member.log_time_now

    @property
    def feed(self) -> Feed:
        """The market data of what is applied now, and the latest updates of it."""
        return self._feed_keeper.feed

    def listen_to_feed(self, listener: Callable[[], None], is_interested: Callable[[], bool]) -> None:
        """See `FeedKeeper.listen`."""
        self._feed_keeper.listen(listener, is_interested)

    @property
    def stale_since(self) -> int | None:
        """From when on, in ns, the state may be out of date, as the majority does not confirm it; else None."""
        if self._freshness.stale_since is not None:
            self._review_freshness()  # Who has waited until the node is ready is served at once.
        return self._freshness.stale_since

    @property
    def stood_still_s(self) -> float:
        """See `StallMeter.stood_still_s`."""
        return self._timers.stalls.stood_still_s(self.clock())

    def _review_freshness(self) -> None:
        now, applied_index = self.clock(), self._member.raft.applied_index
        self._freshness.review(latest_confirmation(self._member, now), applied_index, now, self._wall_clock_ns())

    @property
    def ready(self) -> bool:
        """There is a leader, this node keeps up with it, and it is not leaving.

        A node may lack a few entries for a moment. It is not ready if it stays behind, even by one entry.
        """
        member = self._member
        return not self.draining and member.is_ready and not member.is_left_out and self.stale_since is None

    @property
    def storage_full(self) -> bool:
        return self._member.storage_full

    @property
    def has_joined(self) -> bool:
        """Whether this node takes what clients enter, or says at once that it does not; else `wait_joined`."""
        return self._has_joined or self._member.storage_full

    async def wait_joined(self, *, timeout_s: float) -> None:
        """Returns when this node should take what clients enter: it has caught up once since its start, or has looked
        for a leader in vain, for as long as a client would wait. What it took before would be answered late, though
        others could do so at once. Raises NotReadyError if it is behind its leader.
        """
        deadline = self.clock() + timeout_s
        while not self.has_joined:
            has_looked = self.clock() - self._started_at >= self._find_leader_s
            self._has_joined = self._member.is_ready or (has_looked and self._member.raft.leader is None)
            if self._member.is_behind:
                raise NotReadyError(
                    f"this node has just started and has applied the log only up to {self.state.index}; use "
                    "another node, or wait until /readyz reports this one as ready"
                )
            if self._has_joined or self.clock() >= deadline:
                return
            await asyncio.sleep(POLL_S)

    async def state_digest(self) -> tuple[int, str]:
        """(index, digest) of the whole state as it is now; computed beside the loop, which goes on. O(state).

        Raises NotReadyError if it took too long.
        """
        async with self._digesting:
            index, state = self.state.index, self.state
            digest = await computed_by_child(lambda: state.state_digest().encode(), timeout_s=STATE_DIGEST_TIMEOUT_S)
            return index, digest.decode()

    def status(self) -> NodeStatus:
        figures = self._member.space.figures
        assert figures is not None, "measured in `attach`"
        return NodeStatus(
            node_id=self.node_id,
            cluster=self.config.cluster.name,
            **self._member.status._asdict(),
            digest=self.state.chain_digest.hex(),
            intake_items=len(self._member.intake),
            connected_peers=self._transport.connected,
            ready=self.ready,
            draining=self.draining,
            storage_full=self._member.storage_full,
            storage_free_bytes=figures.free_bytes,
            longest_stall_ms=milliseconds(self._timers.stalls.longest_s),
            clock_ahead_s=round(self._member.clocks_ahead_s[self.node_id], 3),
            log_time_ahead_s=round(self._member.log_time_ahead_s, 3),
            history_fault=self.history.fault,
        )

    def collect_metrics(self) -> Iterator[Metric]:
        """For Prometheus."""
        exchange = self.state.exchange
        statuses = Counter([book.status for book in exchange.live_books.values()])
        statuses[TradingStatus.ENDED] += exchange.catalog.ended_count
        unpaid = [book.listing.contract for book in exchange.timetable.unpaid]
        figures = NodeFigures(
            status=self.status(),
            in_flight=self._member.raft.in_flight if self._member.raft.leads else 0,
            snapshot_s=self._snapshots.writer.took_s,
            history_used_ratio=self.history.used_ratio,
            differing_peers=len({difference.peer for difference in self._member.differences}),
            submissions_executed=sum(exchange.watermarks.values()),
            leader_changes=self._leadership_log.changes,
            clocks_ahead_s=self._member.clocks_ahead_s,
            deposited={
                asset: exchange.funds.came_in[asset] / 10**record.decimals for asset, record in exchange.assets.items()
            },
            instruments={status.label: statuses[status] for status in TradingStatus},
            unpaid_positions=sum(len(contract.holders) for contract in unpaid if contract is not None),
        )
        return self._measurements.collect(figures)

    # What the log does to the state (ReplicaObserver).

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        self.submissions.executed(result, watermarks)
        log_executed(result)
        log_refused_configuration(result)
        self._feed_keeper.executed(result)
        self.history.executed(result)
        if self._member.state.exchange.nodes is not self._handover_keeper.table:
            self._handover_keeper.changed(self._member.state, self.log_time_now)

    def applied(self, index: int) -> None:
        self.submissions.applied(index)
        self._feed_keeper.applied(index)
        self.history.applied(index)

    def decoded(self, state: StateMachine) -> None:
        """Nothing needs to be prepared."""

    def still_executing(self) -> None:
        if self._on_long_work is not None:
            self._on_long_work()

    def restored(self, watermarks: Mapping[str, int]) -> None:
        self.submissions.restored(watermarks)
        self._feed_keeper.restored()
        self.history.restored()
        self._handover_keeper.restored(self._member.state)

    # What the transport asks and tells. An exception here halts the node: its state can no longer be trusted.

    def is_fresh(self) -> bool:
        """For the handshake with a peer."""
        return self._member.identity.is_fresh

    def notice(self) -> ClusterNotice:
        """For the handshake with a peer."""
        return self._member.identity.notice

    def on_connected(self, peer: str, hello: Hello) -> None:
        self._member.connected(peer, hello)
        self._history_supply.connected(peer, hello)
        self._handover_keeper.connected(peer, hello)
        self.peer_signatures.connected(peer, hello)
        self._schedule_step()

    def on_disconnected(self, peer: str) -> None:
        self._member.disconnected(peer)
        self.peer_signatures.disconnected(peer)
        self._schedule_step()

    def on_message(self, peer: str, message: Message) -> None:
        """Raises ProtocolError where the connection is to be closed."""
        take = self._beside_the_log.get(type(message))
        if take is not None:
            take(peer, message)
            return
        was_trusted = type(message) is LogReminder and self._member.raft.as_voter.is_trusted
        try:
            self._member.received(peer, message)
        except (StateDivergedError, LogConflictError) as error:
            self._fail(error)
        if was_trusted and not self._member.raft.as_voter.is_trusted:
            _log.warning(
                "this node runs from an old copy of its folder, so it has no vote until it has caught up",
                seen_by=peer,
                last_index=self._folder.journal.last_index,
            )
        if type(message) is SnapshotChunk:
            self._pulse.work()
        # Of the acknowledgements of an entry, only the one that makes a majority leads to anything.
        if type(message) is not AppendReply or self._member.raft.awaits_tick:
            self._schedule_step()

    # The loop's work.

    def _schedule_step(self) -> None:
        if not self._step_scheduled and not self._timers.is_stopped:
            self._step_scheduled = True
            self._loop.call_soon(self._scheduled_step)

    def _scheduled_step(self) -> None:
        # Another one may have come before, and left nothing to do.
        if self._step_scheduled:
            self._step()

    def _written(self, batch: Batch, took_s: float) -> None:
        self._measurements.sync_s.observe(took_s)
        self._member.lone_writes.note_sync(batch.size_bytes, took_s)
        if self._member.lone_writes.needs_zeros():
            self._write_zeros()

    def _worked(self, took_s: float) -> None:
        self._member.lone_writes.note_work(took_s)

    def _write_zeros(self) -> None:
        self._writer.call(partial(self._folder.wal.write_zeros, self._member.lone_writes.zeros_bytes))

    def _synced(self) -> None:
        """What waited for the disk is on its way in this very turn: on every node, an order waits for it."""
        self._pulse.work()
        self._run_guarded(self._member.raft.synced)
        self._step()

    def _step(self) -> None:
        self._step_scheduled = False
        if self._timers.is_stopped:
            return
        member, raft = self._member, self._member.raft
        try:
            self._transport.expect_flush()
            if not raft.leads and self._write_lone_batch():
                self._transport.flush()
            is_more_to_do = member.step()
            # Before anybody writes: the loop would stand still, or would have to wait for the interpreter.
            self._transport.flush()
            if raft.leads and self._write_lone_batch():
                is_more_to_do = is_more_to_do or raft.awaits_tick
            else:
                self._writer.kick()
            self._leadership_log.observe(raft)
            if self._reports < REPORTS_UNTIL_ADDED:
                self._tell_key()  # A new node does not wait for its next report: it should sign as soon as it is ready.
            if is_more_to_do:
                self._schedule_step()
            self._timers.wake_by(member.due_at)
        except Exception as error:  # noqa: BLE001 (whatever it is, it halts the node)
            self._fail(error)

    def _write_lone_batch(self) -> bool:
        """Write what waits here on the loop, if the member says so; True if it is on disk then."""
        lone_writes = self._member.lone_writes
        batch = None if self._writer.is_busy else lone_writes.take_batch()
        if batch is None:
            return False
        self._pulse.work()
        took_s = self._writer.write_here(batch)
        lone_writes.written_by_loop(batch, took_s)
        self._measurements.sync_s.observe(took_s)
        if lone_writes.needs_zeros():
            self._write_zeros()
        return True

    def _on_taken(self) -> None:
        self._pulse.work()
        self._schedule_step()

    def _run(self, action: Callable[[], None]) -> None:
        self._pulse.work()
        self._run_guarded(action)
        self._schedule_step()

    def _run_guarded(self, action: Callable[[], None]) -> None:
        try:
            action()
        except Exception as error:  # noqa: BLE001 (whatever it is, it halts the node)
            self._fail(error)

    def _on_beat(self) -> None:
        if self._member.lone_writes.needs_mark():
            self._writer.mark()
        self._snapshots.tell()
        if self._snapshots.replaced.free_some():
            self._pulse.work()
        self._run_guarded(self._snapshots.install_if_due)

    def _report(self) -> None:
        """Tell the peers how this node stands, and see to what nothing else calls for."""
        self._reporting = self._timers.later(REPORT_S, self._report)
        self._reports += 1
        if self._reports % REPORTS_A_MEASUREMENT == 0:
            self._writer.measure()
        self._review_freshness()
        self._history_supply.review()
        self._handover_keeper.review()
        self.cluster.connect_to_peers()
        if self._reports == REPORTS_UNTIL_ADDED:
            self.cluster.warn_if_alone()
        self._own_record.tell_addresses()
        self._tell_key()
        if self._snapshots.writer.is_busy or self._member.snapshot_due() is not None:
            # The loop stands still for the fork, and often while memory is shared.
            self._pulse.work()
        try:
            for node_id in self._transport.foreign:
                self._member.kept_out(node_id)
            self._member.report()
            self._difference_log.review(self._member.differences)
            self._snapshots.review()
        except (StateDivergedError, LogConflictError) as error:
            self._fail(error)
        self._clock_log.review_clocks(self._member.clocks_ahead_s)
        self._clock_log.review_log_time(self._member.state.exchange.time, self._member.log_time_ahead_s)
        # A wall clock may have been put forward, and something expires sooner than it seemed.
        self._schedule_step()

    def _tell_key(self) -> None:
        if self._own_record.tell_key(self.signer.logged_key):
            self._schedule_step()

    def _measured(self, figures: StorageFigures) -> None:
        if self._member.measured(figures):
            if self._member.storage_full:
                _log.warning("storage is full: no new commands are taken until there is space", **figures._asdict())
            else:
                _log.info("storage has room again", **figures._asdict())
            self._schedule_step()
        self._snapshots.give_up_if_space_is_needed()

    def _fail(self, error: Exception) -> None:
        """Halt the node."""
        try:
            self._member.halts(error)
        except StorageError as storage_error:
            _log.error("the evidence could not be saved", error=str(storage_error))
        self._on_failure(error)
