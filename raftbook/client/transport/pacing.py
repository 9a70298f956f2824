"""Slows the client down to a node's rate limit. Pure."""

from __future__ import annotations

from math import inf
from typing import Final

from raftbook.errors import ProblemError

BUSY_PAUSE_S: Final = 0.1
"""The shortest pause after status 429.

The node's `retry_after_s` may be shorter, but after that time its rate limit has room for only one request.
"""
MIN_WINDOW: Final = 8


def busy_pause_s(problem: ProblemError) -> float:
    return max(problem.retry_after_s or 0.0, BUSY_PAUSE_S)


class Window:
    """The number of commands or calls that may be in flight.

    It adapts to a rate limit, like TCP's congestion window.
    """

    def __init__(self, limit: float = inf) -> None:
        self.size = self._limit = limit

    def narrow(self, under_way: int) -> None:
        """Halves the window after status 429."""
        self.size = max(MIN_WINDOW, min(self.size, under_way) / 2)

    def widen(self) -> None:
        """Counts a report. The window grows by a quarter in each round trip."""
        self.size = min(self.size + 0.25, self._limit)

    def reset(self) -> None:
        self.size = self._limit
