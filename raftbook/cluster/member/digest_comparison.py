"""Detects diverged states by comparing the (log index, chain digest) that each node sends in its reports.

The digest chain is a hash chain, so two members that agree at an index have agreed at every earlier one, and two that
differ will never agree again. So it is enough to keep, for each peer, the highest index of agreement, or that it
differs.

The majority decides who is wrong. A member halts if more than half of the voters differ from it, since it cannot belong
to a majority that agrees. If fewer differ, they may be the wrong ones, and they find out in the same way. Two members
that differ while the others are away keep running until a third one reports.
"""

from collections.abc import Callable
from typing import NamedTuple

from raftbook.cluster.replication.membership import Voters, is_majority


class Claim(NamedTuple):
    """A member's chain digest (hex) after the entry `log_index`."""

    log_index: int
    digest: str


class Difference(NamedTuple):
    """A mismatch between a peer's digest and this member's at the same log index."""

    peer: str
    log_index: int
    own_digest: str
    peer_digest: str


class DigestComparison:
    """Compares the peers' digests with this member's. O(1) per claim, plus the lookup of its own digest."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._waiting: dict[str, Claim] = {}
        """By peer, the claims about log indexes that this member has not applied yet."""
        self.agreed: dict[str, int] = {}
        """By connected peer, the highest index at which it had the same digest."""
        self._differences: dict[str, Difference] = {}

    @property
    def differences(self) -> list[Difference]:
        """The first difference found with each peer, sorted by peer."""
        return [self._differences[peer] for peer in sorted(self._differences)]

    def is_outvoted(self, voters: Voters) -> bool:
        """Whether the digests of more than half of the voters differ from this member's."""
        return is_majority(voters, self._differences)

    def claimed(self, peer: str, claim: Claim) -> None:
        """Queue a peer's claim (its digest at a log index) for `review`, unless an earlier claim still waits.

        If each new claim replaced the waiting one, a lagging member might never reach a claimed index, and never
        compare.
        """
        if claim.digest:
            self._waiting.setdefault(peer, claim)

    def forget(self, peer: str) -> None:
        """Forget a disconnected peer's claims and results. The peer may come back with a rebuilt state."""
        self._waiting.pop(peer, None)
        self.agreed.pop(peer, None)
        self._differences.pop(peer, None)

    def review(self, own_index: int, digest_at: Callable[[int], str | None]) -> None:
        """Compare the queued claims whose index this member has reached.

        `digest_at` answers None for an index that is so old that its digest is not held; such a claim is dropped.
        """
        for peer, claim in list(self._waiting.items()):
            if claim.log_index > own_index:
                continue
            del self._waiting[peer]
            own_digest = digest_at(claim.log_index)
            if own_digest is None or peer in self._differences:
                continue
            if own_digest == claim.digest:
                self.agreed[peer] = max(claim.log_index, self.agreed.get(peer, 0))
            else:
                self._differences[peer] = Difference(peer, claim.log_index, own_digest, claim.digest)

    def agreed_index(self, own_index: int, voters: Voters) -> int:
        """The highest index at which a majority of the voters is known to have this member's digest."""
        agreed = {**self.agreed, self._node_id: own_index}
        indexes = sorted([agreed.get(voter, 0) for voter in voters], reverse=True)
        return indexes[len(voters) // 2]
