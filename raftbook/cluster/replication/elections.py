"""The election rules that raftbook adds to PySyncObj.

PySyncObj campaigns whenever its deadline passes, counts duplicate votes, and adopts any later term at once. raftbook
counts each voter once, and adds three rules:

- **Pre-vote** (Ongaro's dissertation, section 9.6): a member asks whether it would win before it raises its term, so a
  node that was cut off comes back without unseating a healthy leader.
- **Leader stickiness** (section 6 of the Raft paper): a member that hears from a leader ignores candidates, except in a
  leadership transfer (LeadershipTransfer).
- **Standing**: a member with an empty disk, or an old copy of its folder, may have forgotten its votes and
  acknowledgements. Unless the whole cluster is new, it is *recovering*. It follows, but neither votes nor campaigns.
  Its acknowledgements neither commit entries nor keep a leader in office.

Recovery ends when the member holds every entry that its lost disk may have helped to commit. The proof is an entry that
its leader proposed after the member came back, and committed without it. A majority still followed that leader then, so
no later leader can have committed anything with the help of the lost disk (`KnownLeader.has_renewed`).

Founders with empty disks *found* (bootstrap) a cluster once a majority of them have met. First they wait longer than
the members of an existing cluster would need to connect to them.
"""

from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from typing import Final

from raftbook.cluster.replication.membership import Voters, is_majority
from raftbook.cluster.replication.replicator import Progress

_LONGEST_LOOK_S: Final = 0.3
"""The longest interval between two ticks that counts towards the wait before founding a cluster.

A longer interval means that the process was stalled, and could not hear from peers.
"""


@dataclass(slots=True)
class Ballot:
    """The votes that a candidate has collected in one term. Only nodes in `voters` count, and each only once."""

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
        """Counts a vote. Returns False if it is for another term, a duplicate, or from a node that is not a voter."""
        if term != self.term or voter in self.votes or voter not in self.voters:
            return False
        self.votes.add(voter)
        return True

    @property
    def is_won(self) -> bool:
        return self.term > 0 and is_majority(self.voters, self.votes)


class Standing:
    """Tracks whether this member's disk is trusted, so that it may vote.

    The caller stores `is_trusted` in the write-ahead log. It does not depend on membership: the candidate's list of
    voters decides whether the vote counts.
    """

    def __init__(self, founders: Voters, *, is_trusted: bool, is_empty: bool, founding_wait_s: float) -> None:
        """`is_empty` means that this member is a founder with an empty log, so the whole cluster may be new."""
        self._founders = founders
        self.is_trusted = is_trusted
        self._may_be_new = is_empty and not is_trusted
        self._new_peers: set[str] = set()
        self._wait_s = founding_wait_s
        self._looked_at: float | None = None

    def greeted(self, peer: str, *, peer_is_fresh: bool) -> None:
        """Records a peer's handshake. A peer is *fresh* if it has neither log entries nor a cluster id.

        A peer that is not fresh proves that the cluster already exists. A fresh peer counts towards a new cluster only
        if it is a founder.
        """
        if not peer_is_fresh:
            self._may_be_new = False
        elif peer in self._founders:
            self._new_peers.add(peer)

    def founds_cluster(self, now: float) -> bool:
        """Counts down the founding wait. Returns True once it is over and the cluster is known to be new.

        The cluster is new if a majority of the founders, this member included, is fresh, and nothing indicates an
        existing cluster.
        """
        if self._looked_at is not None:
            self._wait_s -= min(now - self._looked_at, _LONGEST_LOOK_S)
        self._looked_at = now
        return self._may_be_new and self._wait_s <= 0 and 2 * (len(self._new_peers) + 1) > len(self._founders)

    def leader_heard(self) -> None:
        self._may_be_new = False

    def trust(self) -> None:
        self.is_trusted = True
        self._may_be_new = False


@dataclass(slots=True)
class LeadershipTransfer:
    """One attempt of the leader of `term` to transfer leadership. It is abandoned at `deadline`.

    See Ongaro's dissertation, section 3.10. If a leader just stopped, the cluster would have none for an election
    timeout. Instead the leader stops proposing, and replicates until its most advanced follower has the whole log. Then
    it tells that follower to campaign at once (`TimeoutNow`). The follower skips the pre-vote. It marks its vote
    requests as a transfer, so that voters who still hear the leader answer them. Safety depends on none of this: the
    election itself is an ordinary one.
    """

    successor: str
    term: int
    deadline: float
    has_asked: bool = False

    def is_over(self, own_id: str, term: int, leader: str | None, connected: Container[str], now: float) -> bool:
        """Whether the transfer has succeeded or failed, given the `term` and `leader` that this member knows.

        While no leader is known, the transfer lasts until the deadline, since callers wait to learn the next leader.
        """
        if now >= self.deadline:
            return True
        if leader == own_id:
            return term != self.term or self.successor not in connected
        return leader is not None


def choose_successor(followers: Mapping[str, Progress], quiet: Container[str]) -> str | None:
    """Returns the voter with the most of the log, or None if none can take over. The name breaks ties.

    Peers in `quiet` have not answered lately, and come last: in an idle cluster, even a hung process has the whole log.
    Peers that need a snapshot, or have not yet said that they may vote, are left out. O(followers).
    """
    able = [peer for peer, progress in followers.items() if progress.is_trusted and not progress.needs_snapshot]
    return min(able, key=lambda peer: (peer in quiet, -followers[peer].match_index, peer), default=None)
