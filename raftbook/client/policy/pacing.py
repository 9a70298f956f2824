"""Slows the client down to the rate limit of a node or a proxy. Pure."""

from collections.abc import Mapping
from datetime import UTC
from email.utils import parsedate_to_datetime
from math import inf
from typing import Final

from msgspec import Struct

from raftbook.client.policy.backoff import doubled_s
from raftbook.errors import ProblemError

BUSY_PAUSE_S: Final = 0.1
"""The shortest pause after status 429.

The node's `retry_after_s` may be shorter, but after that time its rate limit has room for only one request.
"""
MIN_WINDOW: Final = 8
LONGEST_THROTTLE_S: Final = 5.0
"""The longest pause after a proxy's status 429, whatever its Retry-After says."""


def busy_pause_s(problem: ProblemError) -> float:
    return max(problem.retry_after_s or 0.0, BUSY_PAUSE_S)


def retry_after_s(headers: Mapping[str, str], now_s: float) -> float:
    """Returns the pause that Retry-After asks for, or 0. A date counts from the answer's Date, or else from `now_s`."""
    if (asked := headers.get("Retry-After", "")).isdecimal():
        return float(asked)
    return max(0.0, _epoch_s(asked, -inf) - _epoch_s(headers.get("Date", ""), now_s))


def _epoch_s(date: str, default: float) -> float:
    try:
        return parsedate_to_datetime(date).replace(tzinfo=UTC).timestamp()  # HTTP has no other zone.
    except ValueError, OverflowError:
        return default


class Throttle:
    """The back-off from a proxy that answers 429. Reads and background loops wait `until` it ends, but no command."""

    def __init__(self) -> None:
        self.until = -inf
        self._refusals = 0

    def is_recent(self, now: float) -> bool:
        return now < self.until + LONGEST_THROTTLE_S

    def refuse(self, asked_s: float, now: float, share: float) -> None:
        """Notes a refusal that asks for a pause. `share` is random, from 0.5 to 1. Only one counts in each pause."""
        if now >= self.until:
            self._refusals = self._refusals + 1 if self.is_recent(now) else 1
            own_s = share * doubled_s(self._refusals, 2 * BUSY_PAUSE_S, LONGEST_THROTTLE_S / 2)
            self.until = now + min(max(asked_s, own_s), LONGEST_THROTTLE_S)


class Window(Struct, gc=False):
    """The number of commands or calls that may be in flight.

    It adapts to a rate limit, like TCP's congestion window.
    """

    limit: float = inf
    size: float = inf

    def __post_init__(self) -> None:
        self.size = self.limit

    def narrow(self, under_way: int) -> None:
        """Halves the window after status 429."""
        self.size = max(MIN_WINDOW, min(self.size, under_way) / 2)

    def widen(self, reports: float = 1) -> None:
        """Counts reports. The window grows by a quarter in each round trip."""
        if self.size < self.limit:
            self.size = min(self.size + reports / 4, self.limit)

    def reset(self) -> None:
        self.size = self.limit
