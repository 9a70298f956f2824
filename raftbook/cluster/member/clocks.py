# Compiled with mypyc.
"""The cluster's agreed time: pure decisions based on the wall clocks that the members report.

Log time is the timestamp that the leader writes into its entries. It never goes back, so a leader must not trust its
own clock: one entry written an hour ahead makes every node refuse every order for an hour.

A member uses the **agreed clock** instead: the median of the voters' clocks, or the earlier of the two middle ones. An
unknown clock counts as early. So a minority of fast clocks can never push log time ahead, whoever leads. A minority of
slow clocks can hold log time back, but only while other clocks are unknown.

Each clock is stored as its offset (distance) from this member's monotonic clock. So it keeps running while its node is
silent, and stays right when this member's own wall clock jumps.
"""

from typing import Final

from raftbook.cluster.replication.membership import Voters

_NS: Final = 1_000_000_000


_FOR_EVER: Final = 1 << 80


class Clocks:
    """Tracks the peers' wall clocks, and computes the agreed clock.

    The median of all clocks equals this member's own clock, clamped between two of the peers' clocks. These bounds are
    cached, so `agreed_ns` is O(1) until a peer reports or the voters change.
    """

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._distances: dict[str, int] = {}
        """By peer: its wall clock minus this member's monotonic clock, in ns."""
        self._voters: Voters | None = None
        """The voters for which the bounds below were computed; None if they must be recomputed."""
        self._earliest, self._latest = -_FOR_EVER, _FOR_EVER
        """Bounds on the agreed clock's offset. That offset is this member's own, clamped between the two."""

    def told(self, peer: str, wall_ns: int, now: float) -> None:
        """Record that a peer's wall clock showed `wall_ns` at `now`, in seconds on this member's monotonic clock."""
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
        """Return the lowest and highest possible offset of the voters' median clock from our monotonic clock.

        The bounds hold whatever our own wall clock shows. O(n log n).
        """
        peers = sorted([self._distances[voter] for voter in voters if voter in self._distances])
        votes = self._node_id in voters
        unknown_count = len(voters) - votes - len(peers)
        place = (len(voters) - 1) // 2 - unknown_count
        if votes or place < 0:
            place = max(0, place)
            earliest, latest = (-_FOR_EVER, *peers, _FOR_EVER)[place : place + 2]
            return earliest, latest
        # An observer's own clock is not part of the median.
        return peers[place], peers[place]

    def rivals_ahead_ns(self, own_wall_ns: int, now: float, voters: Voters) -> tuple[int, ...]:
        """Return how far each rival clock is ahead of this member's clock. Empty while the clocks agree.

        A rival is a clock that may be the voters' median, and that differs from ours by more than a second. With two
        voters, or with an unknown clock, several clocks may be the median. So if most clocks are right, either our
        clock or a rival is right, even if the agreed clock is not.
        """
        own = own_wall_ns - int(now * _NS)
        known = [self._distances[voter] - own for voter in voters if voter in self._distances]
        if self._node_id in voters:
            known.append(0)
        known.sort()
        first = max(0, (len(voters) - 1) // 2 - (len(voters) - len(known)))
        return tuple([ahead for ahead in known[first : len(voters) // 2 + 1] if abs(ahead) > _NS])

    def ahead_s(self, own_wall_ns: int, now: float, voters: Voters) -> dict[str, float]:
        """Return, by node, the seconds that its clock is ahead of the agreed clock; negative if it is behind."""
        own_distance = own_wall_ns - int(now * _NS)
        agreed = self._agreed_distance(own_distance, voters)
        distances = {**self._distances, self._node_id: own_distance}
        return {node_id: (distances[node_id] - agreed) / _NS for node_id in sorted(distances)}
