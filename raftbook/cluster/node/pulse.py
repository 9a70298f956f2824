# Compiled with mypyc.
"""What a node does every few milliseconds while it works, and not at all while it is idle.

While a node's loop stands still, nothing is answered and no heartbeat goes out: `StallMeter` knows for how long.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from raftbook.basics.garbage_collector import LOOK_INTERVAL_S

BEATS_AFTER_WORK: Final = 2
"""Enough for the garbage collector to scan the young objects once more, and those that survived a scan."""
_LONG_S: Final = 0.5
"""Even an idle node has a timer more often than this."""
_CATCHING_UP_S: Final = 2.0
"""So long after a stall, a node may still read requests that came during it."""


class Pulse:
    """Beats every `LOOK_INTERVAL_S` from `work` on, and stops when there was no `work` for `BEATS_AFTER_WORK` beats.

    Each beat runs the garbage collector and calls `on_beat`. `later` calls an action after so many seconds.
    """

    def __init__(
        self,
        on_beat: Callable[[], None],
        collect_garbage: Callable[[], None],
        later: Callable[[float, Callable[[], None]], asyncio.TimerHandle],
    ) -> None:
        self._on_beat = on_beat
        self._later = later
        self._collect_garbage = collect_garbage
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
        self._collect_garbage()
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
        self._long_s, self._long_ended_at = 0.0, float("-inf")
        """The last long stalls that followed each other: how long they were together, and when they ended."""

    def timer_came(self, due_at: float, now: float) -> float:
        """Returns by how much too late. A stall that made several timers late is the first one's."""
        late_s = max(0.0, now - max(due_at, self._came_at))
        self._came_at = now
        self.longest_s = max(self.longest_s, late_s)
        self._recent_s = max(self._recent_s, late_s)
        if late_s >= _LONG_S:
            self._long_s, self._long_ended_at = self._long_before(now - late_s) + late_s, now
        return late_s

    def stood_still_s(self, now: float) -> float:
        """How long a request that is read now may have waited for the loop. 0 unless that was _LONG_S or more."""
        since_timer_s = now - self._came_at  # After a stall, requests may be read before the next timer comes.
        if _LONG_S <= since_timer_s < float("inf"):
            return self._long_before(self._came_at) + since_timer_s
        return self._long_before(now)

    def _long_before(self, time: float) -> float:
        return self._long_s if time - self._long_ended_at < _CATCHING_UP_S else 0.0

    def take_recent_s(self) -> float:
        """The longest stall since this was asked last."""
        recent_s, self._recent_s = self._recent_s, 0.0
        return recent_s


def milliseconds(seconds: float) -> float:
    return round(1e3 * seconds, 1)
