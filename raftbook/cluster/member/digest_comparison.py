"""Do the nodes' states agree? Each tells (index, digest chain) with its reports; this decides what follows from it.

The digest chain is a hash chain, so two members that agree at an index have agreed at every earlier one, and two that
differ will never agree again. So it is enough to keep, for each peer, the highest index of agreement, or that it
differs.

**Who is wrong** is a question of majority: a member from which more than half of the voters differ cannot be one of
a majority that agrees, so it halts. With fewer known to differ it may be the others that are wrong; they find out the
same way. Two members that differ while the rest is away stay as they are until a third one speaks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from raftbook.cluster.replication.membership import Voters, is_majority


class Claim(NamedTuple):
    """A member's chain digest (hex) after the entry `index`."""

    log_index: int
    digest: str


class Difference(NamedTuple):
    """Two claims about one index that cannot both be right."""

    peer: str
    log_index: int
    own_digest: str
    peer_digest: str


class DigestComparison:
    """What one member knows of the others' states. O(1) a claim, apart from looking up an own digest."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._waiting: dict[str, Claim] = {}
        """Claims about indexes that this member has not reached."""
        self.agreed: dict[str, int] = {}
        """By connected peer, the highest index at which it had the same digest."""
        self._differences: dict[str, Difference] = {}

    @property
    def differences(self) -> list[Difference]:
        """One for each peer that differs, by peer."""
        return [self._differences[peer] for peer in sorted(self._differences)]

    def is_outvoted(self, voters: Voters) -> bool:
        """More than half of the voters differ from this member."""
        return is_majority(voters, self._differences)

    def claimed(self, peer: str, claim: Claim) -> None:
        """A peer's word. One that waits to be compared is not replaced, or it might never be."""
        if claim.digest:
            self._waiting.setdefault(peer, claim)

    def forget(self, peer: str) -> None:
        """The peer may come back with another state, rebuilt."""
        self._waiting.pop(peer, None)
        self.agreed.pop(peer, None)
        self._differences.pop(peer, None)

    def review(self, own_index: int, digest_at: Callable[[int], str | None]) -> None:
        """Compare what can be compared now.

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
        """Up to here more than half of the voters are known to have the same digests as this member."""
        agreed = {**self.agreed, self._node_id: own_index}
        indexes = sorted([agreed.get(voter, 0) for voter in voters], reverse=True)
        return indexes[len(voters) // 2]
