"""Who may vote, who is asked, and whose answer counts.

PySyncObj campaigns whenever its deadline passes, counts one voter's answers as often as they arrive, and follows any
later term at once. Around it stand three rules:

- **Pre-vote** (Ongaro's dissertation, section 9.6): a member asks whether it would win before it raises its term, so a
  node that was cut off comes back without unseating a healthy leader.
- **Leader stickiness** (section 6 of the Raft paper): who hears from a leader ignores candidates, unless they stand at
  that leader's wish (LeadershipTransfer).
- **Standing**: a member with an empty disk may have forgotten votes that it gave and entries that it acknowledged.
  Unless the whole cluster is new, it is *recovering*: it follows, but it neither votes nor campaigns, and what it
  acknowledges counts neither towards a commit nor as the answer that keeps a leader in office, until it holds
  everything that may have been committed with its forgotten help. The proof of that is an entry that its leader
  proposed, and committed without its help, after it came back: then a majority still followed that leader, so no later
  one can have committed anything with the help of the lost disk. A member whose folder turns out to be an old copy
  is recovering too.

Empty founders *found* a cluster when a majority of them have met, and have listened for members of an existing one for
longer than these take to dial.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Final

from raftbook.cluster.replication.membership import Voters, is_majority
from raftbook.cluster.replication.replicator import Progress

_LONGEST_LOOK_S: Final = 0.3
"""A member looks at its clock more often than this. If it did not, its process stood still and did not listen."""


@dataclass(slots=True)
class Ballot:
    """Votes for one term, each voter counted once: those of `voters`, the candidate's own list."""

    term: int = 0
    voters: Voters = ()
    votes: set[str] = field(default_factory=set)

    def open(self, term: int, own_id: str, voters: Voters) -> None:
        self.term = term
        self.voters = voters
        self.votes = {own_id}

    def close(self) -> None:
        self.term = 0

    def count(self, voter: str, term: int) -> bool:
        """Note a vote; False if it is for another term, was counted before, or is of a node that has none."""
        if term != self.term or voter in self.votes or voter not in self.voters:
            return False
        self.votes.add(voter)
        return True

    @property
    def is_won(self) -> bool:
        return self.term > 0 and is_majority(self.voters, self.votes)


class Standing:
    """Whether this member may vote: `is_voter`, kept in the write-ahead log by the caller.

    That is a matter of its disk alone. Whether its vote counts is for the candidate's list of voters to say.
    """

    def __init__(self, founders: Voters, *, is_voter: bool, is_empty: bool, founding_wait_s: float) -> None:
        """`is_empty`: this member is one of `founders`, and knows nothing of a cluster. So that may be wholly new."""
        self._founders = founders
        self.is_voter = is_voter
        self._may_be_new = is_empty and not is_voter
        self._new_peers: set[str] = set()
        self._wait_s = founding_wait_s
        self._looked_at: float | None = None
        self._leader: tuple[str, int] | None = None
        self._bound_index = 0

    def greeted(self, peer: str, *, peer_is_fresh: bool) -> None:
        """A peer that has decided something proves that the cluster is not new. One that joins later proves nothing."""
        if not peer_is_fresh:
            self._may_be_new = False
        elif peer in self._founders:
            self._new_peers.add(peer)

    def founds_cluster(self, now: float) -> bool:
        """A majority of the founders, this member among them, have never decided anything: the cluster is new."""
        if self._looked_at is not None:
            self._wait_s -= min(now - self._looked_at, _LONGEST_LOOK_S)
        self._looked_at = now
        return self._may_be_new and self._wait_s <= 0 and 2 * (len(self._new_peers) + 1) > len(self._founders)

    def leader_heard(self, leader: str, term: int, last_index: int) -> None:
        """An append of the leader of `term`, with entries up to `last_index`.

        The first one on a connection begins at the leader's last entry, or after it, so no entry beyond it was
        proposed before this member came back. Another leader, or the same in another term, is a new beginning.
        """
        self._may_be_new = False
        if self._leader != (leader, term):
            self._leader = (leader, term)
            self._bound_index = last_index

    def leader_lost(self) -> None:
        self._leader = None

    def caught_up_with(self, durable_commit_index: int, commit_term: int | None, term: int) -> str | None:
        """The leader of `term`, if what it committed and is on this disk goes beyond the bound, in an own entry."""
        if self._leader is None or self._leader[1] != term or commit_term != term:
            return None
        return self._leader[0] if durable_commit_index > self._bound_index else None

    def become_voter(self) -> None:
        self.is_voter = True
        self._may_be_new = False


@dataclass(slots=True)
class LeadershipTransfer:
    """One attempt of the leader of `term` to give its leadership away, given up at `deadline`.

    It is the leadership transfer of Ongaro's dissertation, section 3.10. A leader that just stops leaves the cluster
    without one for an election timeout. Instead it proposes nothing more, and replicates until the follower with the
    most of its log has all of it. Then it asks that follower to stand for election at once (`TimeoutNow`). The follower
    asks for no pre-votes, and its requests for votes say that they come at the leader's wish, so that those who hear
    the leader vote all the same. Safety does not depend on any of it: the election is one like every other.
    """

    successor: str
    term: int
    deadline: float
    has_asked: bool = False

    def is_over(self, own_id: str, term: int, leader: str | None, connected: Container[str], now: float) -> bool:
        """Whether it has led to another leader, or never will. `term` and `leader` are those that the member knows.

        Between two leaders it is not over: whoever waits for it wants to know the next one.
        """
        if now >= self.deadline:
            return True
        if leader == own_id:
            return term != self.term or self.successor not in connected
        return leader is not None


def choose_successor(followers: Mapping[str, Progress], quiet: Container[str]) -> str | None:
    """Who could lead soonest: of the voters, the one that holds most of the log, and of equals the first by name.

    Those in `quiet`, who have not answered lately, come last: a process that hangs holds no less of an idle log than
    the others. Who waits for a snapshot is not considered, nor who has not yet said that it may vote. O(followers).
    """
    able = [peer for peer, progress in followers.items() if progress.is_voter and not progress.needs_snapshot]
    return min(able, key=lambda peer: (peer in quiet, -followers[peer].match_index, peer), default=None)
