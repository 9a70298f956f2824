# Compiled with mypyc.
"""Runs a node's periodic jobs, and logs what has changed about its leader, clocks, digests and disk."""

import asyncio
from typing import Final, Protocol

from structlog import get_logger

from raftbook.basics.jobs import Jobs
from raftbook.cluster.member.member import REPORT_S, Member
from raftbook.cluster.node.cluster_view import ClusterView
from raftbook.cluster.node.event_log import ClockLog, DifferenceLog, LeadershipLog
from raftbook.cluster.node.history_client import HistoryClient
from raftbook.cluster.node.loop import NodeLoop
from raftbook.cluster.node.own_record import OwnRecord
from raftbook.cluster.replication.network.messages import PeerNetwork
from raftbook.errors import LogConflictError, StateDivergedError

_log = get_logger()

TICKS_PER_MEASUREMENT: Final = 4
"""The disk is measured at every fourth tick, and also after large writes."""
STARTUP_TICKS: Final = 20
"""The ticks of a node's startup phase: 5 s. If it has no leader by then, it logs advice."""
LENDING_TICKS: Final = 1_200
"""The most ticks (5 minutes) for which a node that starts on a full disk lets its history use the disk reserve."""


class NodeParts(Protocol):
    """What the jobs need of the node (service.py)."""

    history: HistoryClient

    @property
    def disk_advice(self) -> str: ...
    def review_parts(self) -> None: ...
    def tell_key(self) -> None: ...


class PeriodicJobs:
    def __init__(
        self,
        parts: NodeParts,
        node_id: str,
        member: Member,
        loop: NodeLoop,
        cluster: ClusterView,
        transport: PeerNetwork,
        own_record: OwnRecord,
        jobs: Jobs,
    ) -> None:
        self._parts, self._member, self._loop = parts, member, loop
        self._cluster, self._transport, self._own_record = cluster, transport, own_record
        self.leadership_log = LeadershipLog(node_id)
        self._clock_log = ClockLog()
        self._difference_log = DifferenceLog(jobs)
        self._logged_advice = (False, False)
        self._timer: asyncio.TimerHandle | None = None
        self._ticks = 0

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def after_step(self) -> None:
        self.leadership_log.observe(self._member.raft)
        if self._ticks < STARTUP_TICKS:
            # Submit the signing key now, not at the next tick: a new node should be able to sign as soon as it is
            # ready.
            self._parts.tell_key()

    def tick(self) -> None:
        """Run the periodic jobs every `REPORT_S`: status to peers, disk check, peer addresses, history, snapshots."""
        self._timer = self._loop.timers.later(REPORT_S, self.tick)
        self._ticks += 1
        if self._ticks % TICKS_PER_MEASUREMENT == 0:
            self._loop.writer.measure()
            self._log_disk_advice()
        if self._ticks == LENDING_TICKS:
            self._loop.disk_watch.is_lending = False
        self._parts.review_parts()
        self._cluster.connect_to_peers()
        if self._ticks == STARTUP_TICKS:
            self._cluster.warn_if_alone()
        if self._ticks >= STARTUP_TICKS:
            self._cluster.warn_if_voteless()
        self._own_record.tell_addresses()
        self._parts.tell_key()
        if self._loop.snapshots.writer.is_busy or self._member.snapshots.due() is not None:
            # Start the `Pulse` timer to measure stalls. A snapshot's fork blocks the loop, and so does copy-on-write
            # while the child runs.
            self._loop.pulse.work()
        try:
            for node_id in self._transport.foreign:
                self._member.kept_out(node_id)
            self._member.report()
            self._difference_log.review(self._member.differences)
            self._loop.snapshots.review()
        except (StateDivergedError, LogConflictError) as error:
            self._loop.fail(error)
        self._clock_log.review_clocks(self._member.clocks_ahead_s)
        self._clock_log.review_log_time(self._member.state.exchange.time, self._member.log_time_ahead_s)
        # Step again: a wall clock may have jumped forward, so that an expiry is due earlier than planned.
        self._loop.schedule_step()

    def _log_disk_advice(self) -> None:
        """Log advice when the disk runs short of space, and again once the history has reported its size."""
        known = self._member.space.missing_bytes > 0, self._parts.history.footprint is not None
        if known[0] and known != self._logged_advice:
            _log.warning("the node needs disk space", fix=self._parts.disk_advice)
        self._logged_advice = known
