"""Is the state that this node tells the latest one?

A node that is cut off from the majority keeps its books and answers from them, while the others trade on. It cannot see
what they do, but it can see that nobody confirms its state any more:

| this node | has the latest state while |
|---|---|
| leads | reports come from a majority |
| follows | the leader reports, and this node has applied what the leader had committed then |
| has no leader | never |

An election is no reason for alarm, so the state counts as stale only after `stale_after_s` without a confirmation. It
is stale as well from the start of the node until the first one: it may have been away for long.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from raftbook.cluster.member.member import Member

LEAST_STALE_AFTER_S: Final = 3.0
"""Several elections long, with the default times."""
_NS: Final = 1_000_000_000


class Confirmation(NamedTuple):
    """At this time, on the node's clock, a majority had committed the log up to this index."""

    at: float
    commit_index: int


class Freshness:
    """`stale_since` is the time (ns since the epoch) from which on the state may be out of date; None while it is not.

    Pure: `review` is told what time it is.
    """

    def __init__(self, stale_after_s: float, stale_since: int) -> None:
        self.stale_since: int | None = stale_since
        self._stale_after_s = stale_after_s
        self._confirmed_at = float("-inf")
        self._to_reach: Confirmation | None = None
        """While the node lags behind what is committed: the oldest confirmation that it has not reached yet."""
        self._was_overdue = True

    def review(self, latest: Confirmation | None, applied_index: int, now: float, wall_clock_ns: int) -> None:
        """To be called every so often, with what the node knows by now."""
        if latest is not None and applied_index >= latest.commit_index:
            self._confirmed_at, self._to_reach = latest.at, None
        elif self._to_reach is None:
            self._to_reach = latest
        elif applied_index >= self._to_reach.commit_index:
            self._confirmed_at, self._to_reach = self._to_reach.at, latest
        unconfirmed_s = now - self._confirmed_at
        is_overdue = unconfirmed_s > self._stale_after_s
        if not is_overdue:
            self.stale_since = None
        elif self.stale_since is None and self._was_overdue:
            # At the second look: a node that stood still reads what came meanwhile before it judges.
            self.stale_since = wall_clock_ns - int(unconfirmed_s * _NS)
        self._was_overdue = is_overdue


def latest_confirmation(member: Member, now: float) -> Confirmation | None:
    """By what this member has heard; `now` on its clock."""
    raft, heard = member.raft, member.heard
    if not raft.leads:
        leaders = heard.get(raft.leader) if raft.leader is not None else None
        return None if leaders is None else Confirmation(leaders.at, leaders.report.commit_index)
    if not (raft.ready_to_propose or raft.is_transferring):
        return None  # It has yet to apply what earlier leaders committed.
    peers_needed = len(raft.voters) // 2
    heard_at = sorted([heard[voter].at for voter in raft.voters if voter in heard], reverse=True)[:peers_needed]
    # A leader that has not heard so many yet has just begun, with their votes.
    confirmed_at = heard_at[-1] if heard_at and len(heard_at) == peers_needed else now
    return Confirmation(confirmed_at, raft.commit_index)
