"""What a node does every few milliseconds while it works, and not at all while it is idle.

While a node's loop stands still, nothing is answered and no heartbeat goes out: `StallMeter` knows for how long.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from raftbook.basics.garbage_collector import LOOK_INTERVAL_S, RegularLooks

BEATS_AFTER_WORK: Final = 2
"""Enough for the garbage collector to scan the young objects once more, and those that survived a scan."""


class Pulse:
    """Beats every `LOOK_INTERVAL_S` from `work` on, and stops when there was no `work` for `BEATS_AFTER_WORK` beats.

    Each beat runs the garbage collector and calls `on_beat`. `later` calls an action after so many seconds.
    """

    def __init__(
        self, on_beat: Callable[[], None], later: Callable[[float, Callable[[], None]], asyncio.TimerHandle]
    ) -> None:
        self._on_beat = on_beat
        self._later = later
        self._looks = RegularLooks()
        self._beats_left = 0
        self._timer: asyncio.TimerHandle | None = None

    def work(self) -> None:
        """Something begins that may take long or leave garbage. O(1): it is called several times an order."""
        self._beats_left = BEATS_AFTER_WORK
        if self._timer is None:
            self._timer = self._later(LOOK_INTERVAL_S, self._beat)

    def _beat(self) -> None:
        self._timer = None
        self._beats_left -= 1
        if self._beats_left > 0:
            self._timer = self._later(LOOK_INTERVAL_S, self._beat)
        self._looks.look()
        self._on_beat()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()


class StallMeter:
    """Measures how late the loop's timers are: a timer is late by as long as the loop stood still.

    So before something that may take long, make sure that a timer is due soon (see Pulse). `longest_s` is the
    longest stall so far. Pure: the caller says what time it is, in seconds that never fall.
    """

    def __init__(self) -> None:
        self.longest_s = 0.0
        self._came_at = float("-inf")
        self._recent_s = 0.0

    def timer_came(self, due_at: float, now: float) -> float:
        """Returns by how much too late. A stall that made several timers late is the first one's."""
        late_s = max(0.0, now - max(due_at, self._came_at))
        self._came_at = now
        self.longest_s = max(self.longest_s, late_s)
        self._recent_s = max(self._recent_s, late_s)
        return late_s

    def take_recent_s(self) -> float:
        """The longest stall since this was asked last."""
        recent_s, self._recent_s = self._recent_s, 0.0
        return recent_s


def milliseconds(seconds: float) -> float:
    return round(1e3 * seconds, 1)
