"""A node put together: ordered log, intake, sequencer, replicated state, and what the desk asks of them.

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
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

from mypy_extensions import mypyc_attr
from prometheus_client.core import Metric
from structlog import get_logger

from raftbook.basics.file_names import HISTORY_FOLDER
from raftbook.cluster.config.cluster import Config
from raftbook.cluster.config.member_settings import member_settings
from raftbook.cluster.config.shared_settings import DURABILITY
from raftbook.cluster.member.digest_comparison import Difference
from raftbook.cluster.member.member import REPORT_S, HeardReport, Member
from raftbook.cluster.member.releases import check_level
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.signing_key import signer_of
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.event_log import (
    ClockLog,
    LeadershipLog,
    log_answered,
    log_executed,
    log_refused,
    log_refused_configuration,
    log_taken,
)
from raftbook.cluster.node.feed_keeper import FeedKeeper
from raftbook.cluster.node.forked_child import computed_by_child
from raftbook.cluster.node.freshness import LEAST_STALE_AFTER_S, Freshness, latest_confirmation
from raftbook.cluster.node.handover_keeper import HandoverKeeper
from raftbook.cluster.node.history_keeper import HistoryKeeper
from raftbook.cluster.node.history_supply import HistorySupply
from raftbook.cluster.node.known_nodes import KeptNodes, KnownNodes, founders_of, known_nodes
from raftbook.cluster.node.log_writer import LogWriter, Worker, WorkerThread
from raftbook.cluster.node.measurements import Measurements, NodeFigures
from raftbook.cluster.node.own_record import OwnRecord
from raftbook.cluster.node.peer_signatures import PeerSignatures
from raftbook.cluster.node.publisher import Publisher
from raftbook.cluster.node.pulse import Pulse, StallMeter, milliseconds
from raftbook.cluster.node.snapshots import NodeSnapshots, SnapshotWriter
from raftbook.cluster.node.status import NodeStatus, PeerStatus, peer_status
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.network.messages import (
    AppendReply,
    Binding,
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
from raftbook.cluster.replication.network.settings import differences
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.cluster.replication.storage.write_ahead_log import Batch
from raftbook.errors import (
    BusyError,
    LogConflictError,
    NoQuorumError,
    NotHeldError,
    NotReadyError,
    RaftbookError,
    StateDivergedError,
    StorageError,
)
from raftbook.notary.handovers import Handover
from raftbook.records.feed import Feed
from raftbook.records.history.worker.messages import Settings as HistorySettings
from raftbook.security.tls import NodeTls
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import FIRST_LEVELS, AddNode, Command, SessionStep, Tick
from raftbook.vocabulary.execution import EntryResult, Report
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.records import NodeRecord
from raftbook.vocabulary.types import TradingStatus

_log = get_logger()

POLL_S: Final = 0.01
"""Between two looks of those who wait for what no event tells."""
SHORTEST_SLEEP_S: Final = 0.001
"""The event loop's timers have milliseconds, so one may come a moment before something is due."""
REPORTS_A_MEASUREMENT: Final = 4
"""The disk is measured with every fourth report, besides whenever much was written."""
REPORTS_UNTIL_ADDED: Final = 20
"""If a node has heard nothing of its cluster by its report of this number, after 5 s, it says what may help."""
STATE_DIGEST_TIMEOUT_S: Final = 60.0
ENCODED_AT_ONCE: Final = 500
"""Of the commands of a large request: others have their turn after each 2 ms."""
FIND_LEADER_S: Final = 2.0
"""For a node that has just started, until it takes orders that wait until there is one."""


@mypyc_attr(allow_interpreted_subclasses=True)
class NodeService:
    """See the module's docstring. All methods belong to the node's loop."""

    def __init__(  # noqa: PLR0915 (one line for each part)
        self,
        config: Config,
        node_id: str,
        folder: StorageFolder,
        *,
        on_failure: Callable[[BaseException], None],
        random_source: random.Random,
        clock: Callable[[], float] = time.monotonic,
        wall_clock_ns: Callable[[], int] = time.time_ns,
        log_worker: Worker | None = None,
        new_history: Callable[..., HistoryKeeper] = HistoryKeeper,
    ) -> None:
        """`clock` gives monotonic seconds. It is not the loop's, because that of uvloop has only milliseconds."""
        self.config = config
        self.node_id = node_id
        self.signer = signer_of(folder.disk, node_id)
        self.draining = False
        self.tls: NodeTls | None = None
        self.clock = clock
        self._new_history = new_history
        self._wall_clock_ns = wall_clock_ns
        self._random = random_source
        self._on_failure = on_failure
        self._folder = folder
        limits = config.limits
        # While the last command of a full request waits, each node's origin may have as many executed as that request.
        most_at_once = limits.max_commands_per_request * len(config.nodes)
        self._publisher = Publisher(max(limits.reports_kept, most_at_once))
        self._measurements = Measurements()
        self._disk_watch = DiskWatch(folder.disk, limits.storage_reserve_bytes)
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
        self._stalls = StallMeter()
        self._pulse = Pulse(self._on_beat, self._later)
        self._leadership_log = LeadershipLog(node_id)
        self._clock_log = ClockLog()
        self._started_at = float("inf")
        self._find_leader_s = FIND_LEADER_S + (0.0 if folder.is_voter else config.raft.founding_wait_s)
        self._has_joined = False
        self._told_differences: set[Difference] = set()
        self._step_scheduled = False
        self._waking: asyncio.TimerHandle | None = None
        self._wakes_at = float("inf")
        """When `_waking` calls `_step`, on `clock`."""
        self._reporting: asyncio.TimerHandle | None = None
        self._reports = 0
        self._stopped = False
        self._table: Mapping[str, NodeRecord] | None = None
        """The nodes in the exchange, or those that were kept, of which `_nodes` was made."""
        self._cluster: tuple[Binding | None, tuple[str, ...]] = (None, ())
        """The binding and the voters, of which it was made too."""
        self._nodes: KnownNodes
        self._kept_nodes = KeptNodes.read(folder.disk)
        self._connected_nodes: KnownNodes | None = None
        """The nodes with whose addresses the transport works, if they are not the founders in the configuration."""
        self._transport: PeerNetwork
        self._member: Member
        self._own_record: OwnRecord
        self._handover_keeper: HandoverKeeper
        self.peer_signatures: PeerSignatures
        self._feed_keeper: FeedKeeper
        self.history: HistoryKeeper
        self._history_supply: HistorySupply
        self._snapshots: NodeSnapshots
        self._freshness: Freshness

    def attach(self, transport: PeerNetwork, settings: MemberSettings | None = None) -> None:
        """Connect the node to its peers; before `start`. `settings` replace those of the configuration."""
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._member = Member(
            node_id=self.node_id,
            members=founders_of(self.config, self._kept_nodes.newest(self._folder.state)),
            folder=self._folder,
            transport=transport,
            observer=self,
            clock=self.clock,
            wall_clock_ns=self._wall_clock_ns,
            random_source=self._random,
            settings=settings or member_settings(self.config),
        )
        self._own_record = OwnRecord(self._member, self.config.node(self.node_id), self.clock)
        self._handover_keeper = HandoverKeeper(
            self.signer, self._folder, transport, self._member.state, self._writer.call
        )
        self.peer_signatures = PeerSignatures(transport.send)
        self._feed_keeper = FeedKeeper(
            lambda: self._member.state, events_kept=self.config.limits.feed_events_kept, run=self._run_guarded
        )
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
        )
        self._history_supply = HistorySupply(
            self.history, transport, lambda: self.nodes.peers, lambda: self._member.state, self.clock
        )
        self._snapshots = NodeSnapshots(
            self._member,
            SnapshotWriter(self._folder.snapshots),
            self._writer,
            self.history.has_synced,
            self._stalls,
            self._run,
        )
        stale_after_s = max(LEAST_STALE_AFTER_S, 2 * self.config.raft.fallback_timeout_s)
        self._freshness = Freshness(stale_after_s, self._member.state.exchange.time or self._wall_clock_ns())
        # Before anybody can submit anything. From now on the log writer's thread measures.
        self._measured(self._disk_watch.measure(self._folder.wal.size_bytes))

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

    async def settle(self, *, timeout_s: float) -> None:
        """Returns when all that was entered here is executed, or after `timeout_s`; when nothing more can be."""
        deadline = self.clock() + timeout_s
        intakes = (self._member.intake, self._member.batches.waiting)
        while any(one.holds_own for one in intakes) and self.clock() < deadline:  # noqa: ASYNC110 (no event tells it)
            await asyncio.sleep(POLL_S)

    async def stop(self) -> None:
        """End the timers and write what waits. The transport is stopped by its owner."""
        self._stopped = True
        for timer in (self._waking, self._reporting):
            if timer is not None:
                timer.cancel()
        self._pulse.stop()
        self._snapshots.stop()
        self.peer_signatures.stop()
        await self.history.stop()
        self._keep_nodes()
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
    def nodes(self) -> KnownNodes:
        """The nodes of the cluster. The same object as long as nothing changes."""
        table = self._kept_nodes.newest(self._member.state)
        cluster = (self._folder.binding, self._member.raft.voters)
        if table is not self._table or cluster != self._cluster:
            self._table, self._cluster = table, cluster
            self._nodes = known_nodes(self.config, self.node_id, table, *cluster)
        return self._nodes

    @property
    def cluster_id(self) -> str | None:
        """None until this node has learned it. A cluster has none below the feature level that brings it."""
        return self._member.identity.cluster_id

    @property
    def earlier_cluster_ids(self) -> tuple[str, ...]:
        """The ids of the clusters from which this one was recovered or restored."""
        return () if self._folder.binding is None else self._folder.binding.earlier_ids

    @property
    def kept_out(self) -> Mapping[str, str]:
        """The nodes that this one has refused lately, or that have refused it, each with the reason."""
        return self._transport.kept_out

    @property
    def different_settings(self) -> dict[str, dict[str, str]]:
        """The shared settings that differ among this node and those connected to it, each with its value by node."""
        settings = {node_id: dict(values) for node_id, values in self._transport.settings.items()}
        for node_id in settings.keys() - self._member.raft.voters:
            settings[node_id].pop(DURABILITY, None)
        return differences(settings)

    @property
    def voters(self) -> tuple[str, ...]:
        """The newest list of voters that this node knows to be committed."""
        return self._member.raft.electorate.committed_voters

    @property
    def handovers(self) -> Iterable[Handover]:
        """The handovers between lists of voters that this node knows."""
        return self._handover_keeper.handovers

    @property
    def awaits_handover(self) -> bool:
        """Whether the list of voters has just changed, and signatures of the handover are still to come."""
        return self._handover_keeper.is_awaiting

    def is_fresh(self) -> bool:
        """For the handshake with a peer."""
        return self._member.identity.is_fresh

    def notice(self) -> ClusterNotice:
        """For the handshake with a peer."""
        return self._member.identity.notice

    @property
    def feature_level(self) -> int:
        """That of the cluster, as far as this node knows.

        After a restart, its log may not be applied yet. But if it has named nodes, the level is at least the first one
        that has them.
        """
        level = self._member.state.exchange.feature_level
        return max(level, FIRST_LEVELS[AddNode]) if self._kept_nodes.nodes else level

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
        return self._stalls.stood_still_s(self.clock())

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

    def check_level(self, command: Command) -> None:
        """Raises NotEnabledError if the cluster's feature level is too low for the command.

        As long as the log is empty, the level is unknown, and only `submit` refuses the command.
        """
        exchange = self.state.exchange
        if exchange.watermarks:
            check_level(command, exchange.feature_level)

    async def submit(self, commands: Sequence[Command], *, wait_s: float, batch_of: str | None = None) -> list[Report]:
        """Take `commands` into the intake, and wait up to `wait_s` for their reports. Raises as `Member.submit`.

        With the name of a client as `batch_of`, later commands may overtake them (batch_queue.py).
        """
        began_at = self.clock()
        encoded = self._member.encoded(commands[:ENCODED_AT_ONCE])
        for first in range(ENCODED_AT_ONCE, len(commands), ENCODED_AT_ONCE):
            await asyncio.sleep(0)
            encoded += self._member.encoded(commands[first : first + ENCODED_AT_ONCE])
        first_sequence = self._take(commands, encoded, batch_of)
        reports = await self.submission(self._origin_of(batch_of), first_sequence, len(commands), wait_s=wait_s)
        took_s = self.clock() - began_at
        log_answered(reports, took_s)
        if reports[-1].execution is not None:
            self._measurements.submit_to_report_s.observe(took_s, len(reports))
        return reports

    def _origin_of(self, batch_of: str | None) -> str:
        return self._member.origin if batch_of is None else self._member.batches.origin

    def has_batch_of(self, client: str) -> bool:
        """Whether a batch of this client is not executed yet, so that a new command would overtake it."""
        return client in self._member.batches.last_of

    async def wait_for_batch_of(self, client: str, *, timeout_s: float) -> None:
        """Returns when the batches that this client has now are executed. Raises BusyError after `timeout_s`."""
        if not await self._wait_for_batches(self._member.batches.last_of.get(client, 0), timeout_s):
            raise BusyError(
                f"an earlier batch of this client was not executed within {timeout_s:g} s, and later commands must "
                "wait for it; nothing was taken, so try again"
            )

    async def _wait_for_batches(self, last_sequence: int, timeout_s: float) -> bool:
        """Returns whether they were executed up to this sequence in time."""
        origin = self._member.batches.origin
        if last_sequence <= self._member.state.exchange.watermarks.get(origin, 0):
            return True
        return await self._publisher.wait_for_sequence(origin, last_sequence, timeout_s)

    def enter(self, commands: Sequence[Submission], on_reports: Callable[[Sequence[Report]], None]) -> int:
        """As `submit`, for those who wait for many: returns the sequence of the first, and `on_reports` is called
        later, with the reports of those that are executed at a time; see `Publisher.listen`.
        """
        began_at = self.clock()
        first_sequence = self._take(commands, self._member.encoded(commands))

        def reported(reports: Sequence[Report]) -> None:
            took_s = self.clock() - began_at
            log_answered(reports, took_s)
            self._measurements.submit_to_report_s.observe(took_s, len(reports))
            on_reports(reports)

        self._publisher.listen(self._member.origin, first_sequence, len(commands), reported)
        return first_sequence

    def enter_for_session(self, account: str, steps: Sequence[SessionStep], /) -> int:
        """Takes all commands or none, and returns the sequence of the first. The session reads results in the state."""
        requests = [request for _, request in steps if request is not None]
        return self._take(requests, self._member.encoded_for_session(account, steps))

    def stop_waiting(self, first_sequence: int) -> None:
        """Nobody waits any more for the reports of the `enter` that returned this sequence."""
        self._publisher.stop_listening(self._member.origin, first_sequence)

    def _take(
        self, commands: Sequence[Submission], encoded: Sequence[tuple[str, bytes]], batch_of: str | None = None
    ) -> int:
        try:
            first_sequence = self._member.submit_encoded(encoded, batch_of)
        except RaftbookError as error:
            log_refused(commands, error)
            raise
        log_taken(self._origin_of(batch_of), first_sequence, commands)
        self._schedule_step()
        return first_sequence

    async def submission(self, origin: str, first_sequence: int, count: int, *, wait_s: float) -> list[Report]:
        """As `Publisher.wait_for_reports`. NotHeldError also if nobody made such a submission."""
        self._check_was_made(origin, first_sequence + count - 1)
        return await self._publisher.wait_for_reports(
            origin,
            first_sequence,
            count,
            watermark=lambda: self.state.exchange.watermarks.get(origin, 0),
            wait_s=wait_s,
        )

    def _check_was_made(self, origin: str, last_sequence: int) -> None:
        """What nobody entered is never answered, so nobody should wait for it.

        Of other origins this node knows only what has come here, so their later sequences may be on their way.
        """
        for own in (self._member.intake, self._member.batches.waiting):
            if origin == own.origin and last_sequence > (last := own.last_sequence):
                raise NotHeldError(
                    f"{origin} has made {last} submissions so far; number {last_sequence} does not exist yet"
                )
        if origin != self._member.origin and origin.partition(".")[0] not in self.nodes.ids:
            raise NotHeldError(f"{origin} is not an origin of this cluster; copy it from the report of the submission")

    async def wait_applied(self, index: int, *, timeout_s: float) -> None:
        """Returns when the log is applied up to `index`; NotReadyError after `timeout_s`."""
        await self._publisher.wait_for_index(index, applied_index=self._member.raft.applied_index, timeout_s=timeout_s)

    async def barrier(self, *, timeout_s: float) -> None:
        """Returns when all that was ordered before the call is applied here: a tick goes through the log.

        The tick also follows all that this node has taken, so it waits for large batches.

        Raises:
            NoQuorumError: it did not get through in `timeout_s`.
            StorageFullError: as in `submit`.
        """
        deadline = self._loop.time() + timeout_s
        is_done = await self._wait_for_batches(self._member.batches.waiting.last_sequence, timeout_s)
        if not is_done and self._member.raft.leader:
            raise NoQuorumError(
                f"no linearizable read within {timeout_s:g} s: this node has taken a large batch that is not executed "
                "yet; try again, or ask another node"
            )
        if not is_done or (await self.submit([Tick()], wait_s=deadline - self._loop.time()))[0].execution is None:
            leader = self._member.raft.leader
            reason = f"leader {leader} did not confirm it" if leader else "there is no leader"
            raise NoQuorumError(
                f"no linearizable read within {timeout_s:g} s: {reason}; check that a majority of the nodes is running"
            )

    async def state_digest(self) -> tuple[int, str]:
        """(index, digest) of the whole state as it is now; computed beside the loop, which goes on. O(state).

        Raises NotReadyError if it took too long.
        """
        async with self._digesting:
            index, state = self.state.index, self.state
            digest = await computed_by_child(lambda: state.state_digest().encode(), timeout_s=STATE_DIGEST_TIMEOUT_S)
            return index, digest.decode()

    def status(self) -> NodeStatus:
        figures = self._member.room.figures
        assert figures is not None, "measured in `attach`"
        return NodeStatus(
            node_id=self.node_id,
            cluster=self.config.cluster.name,
            **self._member.status._asdict(),
            digest=self.state.chain_digest.hex(),
            intake_items=len(self._member.intake) + self._member.batches.held_back,
            connected_peers=self._transport.connected,
            ready=self.ready,
            draining=self.draining,
            storage_full=self._member.storage_full,
            storage_free_bytes=figures.free_bytes,
            longest_stall_ms=milliseconds(self._stalls.longest_s),
            clock_ahead_s=round(self._member.clocks_ahead_s[self.node_id], 3),
            log_time_ahead_s=round(self._member.log_time_ahead_s, 3),
            history_fault=self.history.fault,
        )

    def collect_metrics(self) -> Iterator[Metric]:
        """For Prometheus."""
        exchange = self.state.exchange
        statuses = [*exchange.statuses.values()]
        unpaid = [book.listing.contract for book in exchange.timetable.unpaid]
        figures = NodeFigures(
            status=self.status(),
            in_flight=self._member.raft.in_flight if self._member.raft.leads else 0,
            snapshot_s=self._snapshots.writer.took_s,
            differing_peers=len({difference.peer for difference in self._member.differences}),
            submissions_executed=sum(exchange.watermarks.values()),
            leader_changes=self._leadership_log.changes,
            clocks_ahead_s=self._member.clocks_ahead_s,
            deposited={
                asset: exchange.funds.came_in[asset] / 10**record.decimals for asset, record in exchange.assets.items()
            },
            instruments={status.label: statuses.count(status) for status in TradingStatus},
            unpaid_positions=sum(len(contract.holders) for contract in unpaid if contract is not None),
        )
        return self._measurements.collect(figures)

    @property
    def reaches_majority(self) -> bool:
        """Of the nodes that vote, by this node's log: after a restart, it may hold voters that nothing else names."""
        return is_majority(self._member.raft.voters, {self.node_id, *self._transport.connected})

    def cluster(self) -> list[PeerStatus]:
        """What is known of this node and of those that it connects to. An observer does not tell of other observers."""
        now = self.clock()
        heard = {**self._member.heard, self.node_id: HeardReport(self._member.own_report(), now)}
        reachable = {self.node_id, *self._transport.connected}
        ahead_s, releases = self._member.clocks_ahead_s, self._member.releases
        return [
            peer_status(
                node,
                heard.get(node.node_id),
                node.node_id in reachable,
                now,
                ahead_s.get(node.node_id),
                releases.get(node.node_id),
            )
            for node in self.nodes.members
            if node.node_id == self.node_id or node.node_id in self.nodes.peers
        ]

    @property
    def next_vote(self) -> str:
        """What this leader waits for before it gives a node its vote, or takes it; empty if it waits for nothing."""
        return self._member.proposer.next_voters.reason

    # What the log does to the state (ReplicaObserver).

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        self._publisher.executed(result, watermarks)
        self._measurements.entry_submissions.observe(len(result))
        log_executed(result)
        log_refused_configuration(result)
        self._feed_keeper.executed(result)
        self.history.executed(result)
        if self._member.state.exchange.nodes is not self._handover_keeper.table:
            self._handover_keeper.changed(self._member.state, self.log_time_now)

    def applied(self, index: int) -> None:
        self._publisher.applied(index)
        self._feed_keeper.applied(index)
        self.history.applied(index)

    def decoded(self, state: StateMachine) -> None:
        """Nothing needs to be prepared."""

    def restored(self, watermarks: Mapping[str, int]) -> None:
        self._publisher.restored(watermarks)
        self._feed_keeper.restored()
        self.history.restored()
        self._handover_keeper.restored(self._member.state)

    # What the transport tells. An exception in any of these halts the node: its state can no longer be trusted.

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
        if type(message) is HistoryRequest:
            self._history_supply.requested(peer, message)
            return
        if type(message) is HistoryPage:
            self._history_supply.answered(peer, message)
            return
        if type(message) is SigningRequest:
            self.peer_signatures.requested(peer, message)
            return
        if type(message) is SigningReply:
            self.peer_signatures.answered(peer, message)
            return
        if type(message) is HandoverNotice or type(message) is KeyNotice:
            self._handover_keeper.told(peer, message)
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
        if not self._step_scheduled and not self._stopped:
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
        if self._stopped:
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
            due_at = member.due_at
            if due_at < self._wakes_at:
                self._sleep_until(due_at)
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

    def _sleep_until(self, due_at: float) -> None:
        if self._waking is not None:
            self._waking.cancel()
        self._wakes_at = due_at
        self._waking = self._later(max(SHORTEST_SLEEP_S, due_at - self.clock()), self._wake)

    def _wake(self) -> None:
        self._waking = None
        self._wakes_at = float("inf")
        self._step()

    def _later(self, delay_s: float, action: Callable[[], None]) -> asyncio.TimerHandle:
        return self._loop.call_later(delay_s, self._on_timer, self.clock() + delay_s, action)

    def _on_timer(self, due_at: float, action: Callable[[], None]) -> None:
        late_s = self._stalls.timer_came(due_at, self.clock())
        if late_s >= self.config.raft.election_timeout_min_s:
            _log.warning("the node stood still, long enough for others to elect a leader", ms=milliseconds(late_s))
        if not self._stopped:
            action()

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
        self._run_guarded(self._snapshots.install_if_due)

    def _report(self) -> None:
        """Tell the peers how this node stands, and see to what nothing else calls for."""
        self._reporting = self._later(REPORT_S, self._report)
        self._reports += 1
        if self._reports % REPORTS_A_MEASUREMENT == 0:
            self._writer.measure()
        self._review_freshness()
        self._history_supply.review()
        self._handover_keeper.review()
        self._connect_to_peers()
        self._own_record.tell_addresses()
        self._tell_key()
        if self._snapshots.writer.is_busy or self._member.snapshot_due() is not None:
            # The loop stands still for the fork, and often while memory is shared.
            self._pulse.work()
        try:
            for node_id in self._transport.foreign:
                self._member.kept_out(node_id)
            self._member.report()
            self._tell_differences()
            self._snapshots.review()
        except (StateDivergedError, LogConflictError) as error:
            self._fail(error)
        self._clock_log.review_clocks(self._member.clocks_ahead_s)
        self._clock_log.review_log_time(self._member.state.exchange.time, self._member.log_time_ahead_s)
        # A wall clock may have been put forward, and something expires sooner than it seemed.
        self._schedule_step()

    def _connect_to_peers(self) -> None:
        """As soon as the log names them, or where there is no log yet: the founders know each other already.

        After a restart, the log may need voters that the configuration does not name before any of it is applied.
        """
        nodes = self.nodes
        own = self.config.node(self.node_id)
        needs_others = not nodes.ids.issuperset(self._member.raft.voters)
        if nodes is not self._connected_nodes and (self._table or own.joins or needs_others):
            self._connected_nodes = nodes
            self._transport.set_peers(nodes.peers)
            self._keep_nodes()
        status = self._member.status
        if status.leader is not None or self._reports != REPORTS_UNTIL_ADDED:
            return
        if status.last_index:
            _log.warning(
                "this node finds no leader",
                voters=self._member.raft.voters,
                fix="start most of these nodes; if they run, ask them with `raftbook cluster status` whether this node "
                "was removed",
            )
        elif own.joins:
            _log.warning(
                "this node waits until it is added to the cluster",
                fix=f"run `raftbook cluster add-node {own.id} --peer-address {own.peer_address} --api-address "
                f"{own.api_address}`",
            )

    def _tell_key(self) -> None:
        if self._own_record.tell_key(self.signer.logged_key):
            self._schedule_step()

    def _keep_nodes(self) -> None:
        """For the next start, if the exchange has others than those that are kept."""
        state = self._member.state
        table = self._kept_nodes.newest(state)
        if table is state.exchange.nodes and table != self._kept_nodes.nodes:
            self._kept_nodes = KeptNodes(state.index, table)
            self._writer.call(partial(self._kept_nodes.write, self._folder.disk))

    def _tell_differences(self) -> None:
        """Once for each peer: somebody has to look, if it is not this node that halts."""
        for difference in self._member.differences:
            if difference not in self._told_differences:
                self._told_differences.add(difference)
                _log.error(
                    "a peer has a different state; the node that differs from most others stops", **difference._asdict()
                )

    def _measured(self, figures: StorageFigures) -> None:
        if self._member.measured(figures):
            if self._member.storage_full:
                _log.warning("storage is full: no new commands are taken until there is space", **figures._asdict())
            else:
                _log.info("storage has room again", **figures._asdict())
            self._schedule_step()
        self._snapshots.give_up_if_room_is_needed()

    def _fail(self, error: Exception) -> None:
        """Halt the node."""
        try:
            self._member.halts(error)
        except StorageError as storage_error:
            _log.error("the evidence could not be saved", error=str(storage_error))
        self._on_failure(error)
