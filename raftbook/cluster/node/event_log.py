# Compiled with mypyc.
"""Writes a node's diagnostic log lines about leaders, clocks and submissions. This is not the Raft log."""

import logging
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from structlog import get_logger

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.member.digest_comparison import Difference
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.errors import RaftbookError
from raftbook.formats.json.asset_units import largest_total, warning_of_asset
from raftbook.security.terminal_log import narrator
from raftbook.vocabulary.commands import AddAsset
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.execution import EntryResult, Report
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, Submission
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NO_ORIGIN

_log = get_logger()


class LeadershipLog:
    """Logs every change of leader. `changes` counts how often a different node became leader."""

    def __init__(self, node_id: str) -> None:
        self.changes = 0
        self._node_id = node_id
        self._leader: str | None = None
        """The leader at the last step, if there was one."""
        self._last_leader: str | None = None
        """The most recent leader. Unlike `_leader`, it stays set while the cluster has no leader."""

    def observe(self, raft: RaftNode) -> None:
        """Log a change of leader since the last call. Call it after every step; O(1)."""
        leader = raft.leader
        if leader == self._leader:
            return
        if self._leader == self._node_id:
            is_in_order = raft.is_transferring or leader is not None
            tell = _log.info if is_in_order else _log.warning
            tell("this node leads no longer", term=raft.term, reason=raft.resignation)
        self._leader = leader
        if leader is not None:
            _log.info("new leader", leader=leader, before=self._last_leader, term=raft.term)
            self.changes += leader != self._last_leader
            self._last_leader = leader
        else:
            narrator.info("no leader; orders wait until a majority of the voters elects one")


TOLERANCE_S: Final = 1.0
"""A clock counts as wrong if it is this far from the agreed clock. With NTP, clocks differ by milliseconds."""


class DifferenceLog:
    """Logs each digest difference once, and marks the comparison job as failed.

    If the difference does not halt this node, an operator must resolve it.
    """

    def __init__(self, jobs: Jobs) -> None:
        self._jobs = jobs
        self._told: set[Difference] = set()

    def review(self, differences: Iterable[Difference]) -> None:
        self._jobs.succeeded(Job.COMPARISON)
        for difference in differences:
            cause = f"that of {difference.peer} differs; `raftbook verify` names the node to rebuild"
            self._jobs.failed(Job.COMPARISON, cause)
            if difference not in self._told:
                self._told.add(difference)
                _log.error(
                    "a peer has a different state; the node that differs from most others stops", **difference._asdict()
                )


class ClockLog:
    """Logs when a clock becomes wrong or right again, and when log time is ahead. Call it with every report.

    A deviation must be seen twice in a row. After a machine has slept, its view of the other clocks is wrong until it
    hears from them.
    """

    def __init__(self) -> None:
        self._seen: dict[str, float] = {}
        self._told: dict[str, float] = {}
        """The last logged deviation of each wrong clock, by node."""
        self._told_log_time = 0
        self._log_time_was_ahead = False

    def review_clocks(self, ahead_s: Mapping[str, float]) -> None:
        """Log the clocks that became wrong or right. `ahead_s` has each node's lead over the agreed clock."""
        for node_id, now_s in ahead_s.items():
            lasts = abs(now_s - self._seen.get(node_id, now_s + TOLERANCE_S)) < TOLERANCE_S
            told_s = self._told.get(node_id)
            if lasts and told_s is not None and abs(now_s) < TOLERANCE_S / 2:
                del self._told[node_id]
                _log.info("clock is right again", clock_of=node_id)
            elif lasts and abs(now_s) >= TOLERANCE_S and _is_news(told_s, now_s):
                self._told[node_id] = now_s
                # With only two clocks, name both machines: either clock may be the wrong one.
                whose = f"the machine of {node_id}" if len(ahead_s) > 2 else f"the machines of {' and '.join(ahead_s)}"
                _log.warning(
                    "clock is wrong", clock_of=node_id, ahead_s=round(now_s, 3), fix=f"check that NTP runs on {whose}"
                )
        self._seen = dict(ahead_s)

    def review_log_time(self, log_time: int, ahead_s: float) -> None:
        """Warn if `log_time` (ns) stays ahead of the agreed clock. `ahead_s` is its lead."""
        is_ahead = ahead_s >= TOLERANCE_S
        if is_ahead and self._log_time_was_ahead and log_time > self._told_log_time:
            self._told_log_time = log_time
            _log.warning(
                "log time is ahead of the clocks, since a wrong clock took it along",
                ahead_s=round(ahead_s, 3),
                until=f"{datetime.fromtimestamp(log_time // 1_000_000_000, UTC):%Y-%m-%dT%H:%M:%SZ}",
                meanwhile="commands whose not_after is earlier are refused; all others are executed",
            )
        self._log_time_was_ahead = is_ahead


def _is_news(told_s: float | None, now_s: float) -> bool:
    """Whether a wrong clock needs a log line: it was never logged, or its deviation has changed much since."""
    return told_s is None or abs(now_s - told_s) >= max(TOLERANCE_S, abs(told_s) / 2)


def log_refused_configuration(result: EntryResult) -> None:
    """Warn if this entry refused commands of the configuration. Call it for each entry.

    That happens if a peer ran an older release when the cluster was founded. The cluster then starts at that
    release's feature level.
    """
    if not result.runs or result.runs[0].origin != CONFIGURATION_ORIGIN:
        return
    refused = [event for execution in result for event in execution.events if isinstance(event, Rejection)]
    if refused:
        _log.warning(
            "the new cluster refused a part of its configuration, since a node ran an earlier release",
            refused=len(refused),
            log_index=result.log_index,
            reason=refused[0].detail or refused[0].reason.value,
            fix="install this release on all nodes, and run `raftbook cluster upgrade`; then add what is missing with "
            "`raftbook asset add`, `raftbook instrument add` and `raftbook deposit`",
        )


def log_assets(assets: Sequence[AddAsset]) -> None:
    """Log the largest possible total of each configured asset, and warn of assets with too many decimals."""
    if assets:
        _log.info("largest totals of the assets", totals={one.asset: largest_total(one.decimals) for one in assets})
    for asset, decimals, _ in assets:
        if (warning := warning_of_asset(asset, decimals)) is not None:
            _log.warning("an asset of the configuration has many decimals", asset=asset, detail=warning)


_is_wanted = logging.getLogger(__name__).isEnabledFor


# The functions below log a submission at debug level: when it enters the intake, when each node executes it, and when
# it is answered. Each line has the submission's id, `origin/sequence` as in reports, so that it can be followed across
# nodes. At other log levels, these functions only check the level.


def log_taken(origin: str, first_sequence: int, commands: Sequence[Submission]) -> None:
    """Log each command that entered the intake. The logging context adds the id of the request."""
    if _is_wanted(logging.DEBUG):
        for sequence, command in enumerate(commands, first_sequence):
            kind = type(command.decoded() if isinstance(command, EncodedOrder) else command)
            _log.debug("submission taken", submission=f"{origin}/{sequence}", command=kind.__name__)


def log_unsettled(count: int) -> None:
    _log.warning(
        "node stops with pending commands",
        commands=count,
        fix="other nodes execute those that they have received; clients must send the others again",
    )


def log_refused(commands: Sequence[Submission], error: RaftbookError) -> None:
    """Log commands that the intake refused. They have no submission ids, so the line has only the request's id."""
    if _is_wanted(logging.DEBUG):
        _log.debug("submissions refused", count=len(commands), code=error.code, error=str(error))


def log_answered(reports: Sequence[Report], took_s: float) -> None:
    if _is_wanted(logging.DEBUG):
        for report in reports:
            execution = report.execution
            status = "pending" if execution is None else "accepted" if execution.accepted else "rejected"
            submission, took_ms = f"{report.origin}/{report.sequence}", round(1e3 * took_s, 3)
            _log.debug("submission answered", submission=submission, status=report.skipped or status, took_ms=took_ms)


def log_executed(result: EntryResult) -> None:
    if not _is_wanted(logging.DEBUG):
        return
    for execution in result:
        if execution.origin != NO_ORIGIN:
            reasons = [event.reason.value for event in execution.events if isinstance(event, Rejection)]
            _log.debug(
                "submission executed",
                submission=f"{execution.origin}/{execution.sequence}",
                log_index=execution.log_index,
                accepted=execution.accepted,
                **({} if execution.order is None else {"order_id": execution.order.order_id}),
                **({"list_id": execution.orders[0].list_id} if execution.orders else {}),
                **({"reason": reasons[0]} if reasons else {}),
            )
