"""Schedules actions in virtual time, in one thread."""

import heapq
from collections.abc import Callable
from itertools import count
from typing import Final

START_TIME_NS: Final = 1_700_005_385_000_000_000
"""The wall-clock time at virtual time 0. It makes runs begin 15 s before midnight UTC, so that `day` orders expire."""


class Scheduler:
    """A queue of actions at virtual times, in seconds. Actions due at the same time run in the order scheduled."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.skipped_ns = 0
        """Time that was skipped: it has passed on all wall clocks, but not on the monotonic clocks."""
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._tickets = count()

    @property
    def time_ns(self) -> int:
        """The true time of day, in ns since the epoch."""
        return START_TIME_NS + self.skipped_ns + int(self.now * 1e9)

    def after(self, delay_s: float, action: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (self.now + delay_s, next(self._tickets), action))

    def run_for(self, duration_s: float) -> None:
        self.run_until(lambda: False, self.now + duration_s)

    def run_until(self, condition: Callable[[], bool], deadline: float) -> bool:
        """Run until `condition` holds (True) or `deadline` has come (False)."""
        while not condition():
            if not self._queue or self._queue[0][0] > deadline:
                self.now = max(self.now, deadline)
                return condition()
            self.now, _ticket, action = heapq.heappop(self._queue)
            action()
        return True
