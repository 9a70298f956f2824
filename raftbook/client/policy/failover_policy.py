"""Decides when a subscriber leaves its node, for feeds and for an instance's tape. Pure.

It decides only about silence, slowness, lag and staleness. It knows nothing of a node that lies or withholds.

A subscriber leaves only after another address was ready. For slowness and lag, that address must also be better.
"""

from collections import Counter
from enum import Enum
from math import inf
from typing import Final, NamedTuple

SLOW_S: Final = 1.0
"""A connection is slow while its pings take this long."""
DEAD_S: Final = 3.0
"""A connection is dead after this time of silence, if its address answers new requests."""
MARGIN_S: Final = 0.25
"""Another address is better only if it is at least this much faster, or this far ahead."""
CALM_S: Final = 10.0
"""A move has helped if the new connection is free of that trouble for this long."""


class Trouble(Enum):
    """A reason to look for another node. The value describes the node."""

    STALE = "is cut off from the majority"
    SILENT = "does not answer"
    SLOW = "is slower than another node"
    BEHIND = "lags behind another node"


_WAITS_S: Final = {Trouble.STALE: (0, 4), Trouble.SILENT: (0, 4), Trouble.SLOW: (1.5, 60), Trouble.BEHIND: (1.5, 60)}
"""For each trouble, the first and the longest wait before a search."""


class Probes(NamedTuple):
    """The result of a search that has found another ready address. Times are those of the answers to a probe."""

    other_s: float
    own_s: float = inf
    """Infinite if the own address was not ready in time."""
    is_own_behind: bool = False
    """Whether the own node still lacked a log entry that the other had MARGIN_S earlier."""

    def is_much_faster(self, than_s: float) -> bool:
        """Whether the other address has answered much faster. A participant's own slow link delays all alike."""
        return than_s > 2 * self.other_s + MARGIN_S


class FailoverPolicy:
    """The troubles of one connection. The caller reports them, and searches for another node when one is `due`.

    Each move that does not help doubles the wait before the next search. So does each search after which it stays.
    `moves` counts such moves in a row, by their reason. A client's connections share it.
    """

    def __init__(self, moves: Counter[Trouble], now: float) -> None:
        # Keep a copy, so that several connections that leave together count as one move.
        self._moves, self._futile = moves, moves.copy()
        self._since: dict[Trouble, float] = {}
        """For each present trouble, the time of its start or of its last search."""
        self._searches = Counter[Trouble]()
        self._present_at, self._fresh_at = dict.fromkeys(Trouble, now), -inf
        self._flaps = False

    @property
    def has_trouble(self) -> bool:
        return bool(self._since)

    def note(self, trouble: Trouble, now: float, *, is_present: bool) -> None:
        """Notes whether a trouble is present. A node that goes stale again within CALM_S counts as stale for good."""
        if trouble is Trouble.STALE:
            self._flaps |= is_present and trouble not in self._since and now < self._fresh_at + CALM_S
            self._fresh_at, is_present = self._fresh_at if is_present else now, is_present or self._flaps
        if is_present:
            self._since.setdefault(trouble, now)
        elif self._since.pop(trouble, None) is not None:
            del self._searches[trouble]
            self._present_at[trouble] = now
        for one in [one for one in self._futile if one not in self._since and now >= self._present_at[one] + CALM_S]:
            del self._futile[one], self._moves[one]

    def due(self, now: float) -> list[Trouble]:
        """Returns the troubles that have lasted long enough for a search, the gravest first."""
        return [one for one in Trouble if now >= self._since.get(one, inf) + self._wait_s(one)]

    def _wait_s(self, trouble: Trouble) -> float:
        (first_s, longest_s), factor = _WAITS_S[trouble], 1 << min(self._futile[trouble] + self._searches[trouble], 8)
        return min(max(first_s * factor, (factor - 2) / 4), longest_s)

    def decide(self, probes: Probes, ping_s: float, now: float) -> Trouble | None:
        """Returns the reason to leave, or None to stay. `ping_s` is the time that the connection's pings take."""
        leaves = {
            Trouble.STALE: True,
            Trouble.SILENT: probes.own_s == inf or ping_s >= DEAD_S + 2 * probes.own_s,
            Trouble.SLOW: probes.is_much_faster(min(ping_s, probes.own_s)),
            Trouble.BEHIND: probes.is_own_behind,
        }
        for trouble in self.due(now):
            if leaves[trouble]:
                self._moves[trouble] = self._futile[trouble] + 1
                return trouble
            self._since[trouble] = now
            self._searches[trouble] += 1
        return None
