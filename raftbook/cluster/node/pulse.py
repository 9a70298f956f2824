# Compiled with mypyc.
"""Runs housekeeping every few milliseconds while a node is busy, and measures stalls of its event loop.

During a stall, the node answers nothing and sends no heartbeat.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from raftbook.basics.garbage_collector import LOOK_INTERVAL_S

BEATS_AFTER_WORK: Final = 2
"""The number of times that the `Pulse` timer fires after the node's last work.

The first time, the garbage collector scans young objects. The second time, it scans those that survived.
"""
_LONG_S: Final = 0.5
"""The duration, in seconds, from which a stall counts as long. Even on an idle node, timers fire more often."""
_CATCHING_UP_S: Final = 2.0
"""The time after a stall in which a node may still be reading requests that arrived during it."""


class Pulse:
    """A timer that beats every `LOOK_INTERVAL_S` while the node is busy.

    `work` starts it, and it stops `BEATS_AFTER_WORK` beats after the last such call. Each beat runs the garbage
    collector and calls `on_beat`. `later(seconds, action)` schedules a call.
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
        """Start or extend the beats. Call it before work that may be slow or leave garbage.

        It is O(1), since it is called several times for each order.
        """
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
    """Measures stalls of the event loop by how late its timers fire.

    So before slow work, make sure that a timer is due soon (see Pulse). `longest_s` is the longest stall so far. Pure:
    the caller passes the time, in monotonic seconds.
    """

    def __init__(self) -> None:
        self.longest_s = 0.0
        self._came_at = float("-inf")
        self._recent_s = 0.0
        self._long_s, self._long_ended_at = 0.0, float("-inf")
        """The total duration and the end of the latest series of long stalls."""

    def timer_came(self, due_at: float, now: float) -> float:
        """Record that a timer fired, and return its delay. A stall that delays several timers counts only once."""
        late_s = max(0.0, now - max(due_at, self._came_at))
        self._came_at = now
        self.longest_s = max(self.longest_s, late_s)
        self._recent_s = max(self._recent_s, late_s)
        if late_s >= _LONG_S:
            self._long_s, self._long_ended_at = self._long_before(now - late_s) + late_s, now
        return late_s

    def stood_still_s(self, now: float) -> float:
        """The time that a request read now may have waited for a stalled loop. Stalls below `_LONG_S` count as 0."""
        # After a stall, requests may be read before a timer fires and records that stall.
        since_timer_s = now - self._came_at
        if _LONG_S <= since_timer_s < float("inf"):
            return self._long_before(self._came_at) + since_timer_s
        return self._long_before(now)

    def _long_before(self, time: float) -> float:
        return self._long_s if time - self._long_ended_at < _CATCHING_UP_S else 0.0

    def take_recent_s(self) -> float:
        """Return the longest stall since the last call, and reset it."""
        recent_s, self._recent_s = self._recent_s, 0.0
        return recent_s


def milliseconds(seconds: float) -> float:
    return round(1e3 * seconds, 1)
