# Compiled with mypyc.
"""What time the cluster agrees on: pure decisions over what the members say of their wall clocks.

Log time is what the leader writes into its entries, and it never goes back. A leader that trusted its own clock would
take the whole cluster with it: one entry written an hour ahead makes every node refuse every order for an hour.

So a member goes by the **agreed clock**: the median of the voters' clocks. Of two in the middle it takes the earlier.
A clock that it does not know counts as early. So a minority of clocks that are ahead can never carry log time along,
whoever leads. A minority that is behind can hold log time up, but only while other clocks are unknown.

A clock is kept as its distance from this member's monotonic clock. So it goes on while its node says nothing, and stays
right when this member's own wall clock jumps.
"""

from __future__ import annotations

from typing import Final

from raftbook.cluster.replication.membership import Voters

_NS: Final = 1_000_000_000


_FOR_EVER: Final = 1 << 80


class Clocks:
    """What one member knows of the wall clocks of all.

    The median of the peers' clocks and one's own is one's own, held between two of theirs. So `agreed_ns` is O(1) as
    long as nothing has changed.
    """

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._distances: dict[str, int] = {}
        """By peer: its wall clock minus this member's monotonic clock, in ns."""
        self._voters: Voters | None = None
        """Whose clocks these two bounds are made of; None if they are to be made anew."""
        self._earliest, self._latest = -_FOR_EVER, _FOR_EVER
        """Between these distances the agreed clock is this member's own."""

    def told(self, peer: str, wall_ns: int, now: float) -> None:
        """A peer's wall clock shows `wall_ns`, `now` on this member's monotonic clock (s)."""
        self._distances[peer] = wall_ns - int(now * _NS)
        self._voters = None

    def agreed_ns(self, own_wall_ns: int, now: float, voters: Voters) -> int:
        """The agreed clock, in ns since the epoch."""
        monotonic_ns = int(now * _NS)
        return monotonic_ns + self._agreed_distance(own_wall_ns - monotonic_ns, voters)

    def _agreed_distance(self, own_distance: int, voters: Voters) -> int:
        if voters is not self._voters:
            self._voters = voters
            self._earliest, self._latest = self._bounds(voters)
        return min(max(own_distance, self._earliest), self._latest)

    def _bounds(self, voters: Voters) -> tuple[int, int]:
        """O(n log n)."""
        peers = sorted([self._distances[voter] for voter in voters if voter in self._distances])
        votes = self._node_id in voters
        unknown_count = len(voters) - votes - len(peers)
        place = (len(voters) - 1) // 2 - unknown_count
        if votes or place < 0:
            place = max(0, place)
            earliest, latest = (-_FOR_EVER, *peers, _FOR_EVER)[place : place + 2]
            return earliest, latest
        # An observer's own clock counts for nothing.
        return peers[place], peers[place]

    def ahead_s(self, own_wall_ns: int, now: float, voters: Voters) -> dict[str, float]:
        """How far each clock that is known is ahead of the agreed one; below 0 where it is behind."""
        own_distance = own_wall_ns - int(now * _NS)
        agreed = self._agreed_distance(own_distance, voters)
        distances = {**self._distances, self._node_id: own_distance}
        return {node_id: (distances[node_id] - agreed) / _NS for node_id in sorted(distances)}
