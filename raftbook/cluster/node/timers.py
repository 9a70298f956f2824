# Compiled with mypyc.
"""Timers on a node's event loop. Each measures how late it fires, and none fires after `stop`."""

import asyncio
from collections.abc import Callable
from typing import Final

from structlog import get_logger

from raftbook.cluster.node.pulse import StallMeter, milliseconds

POLL_S: Final = 0.01
"""The polling interval for conditions that raise no event."""
SHORTEST_SLEEP_S: Final = 0.001
"""The minimum delay of a wake-up.

The event loop's timers have millisecond resolution, so one may fire slightly early.
"""
_NEVER: Final = float("inf")
_log: Final = get_logger()


class Timers:
    """Schedules callbacks, and warns of a stall of `long_stall_s` or more. `wake_by` schedules `on_due`."""

    def __init__(self, clock: Callable[[], float], on_due: Callable[[], None], long_stall_s: float) -> None:
        self.stalls = StallMeter()
        self.is_stopped = False
        self._loop = asyncio.get_running_loop()
        self._clock = clock
        self._on_due = on_due
        self._long_stall_s = long_stall_s
        self._waking: asyncio.TimerHandle | None = None
        self._wakes_at = _NEVER

    def wake_by(self, due_at: float) -> None:
        """Calls `on_due` at `due_at`, unless an earlier call is planned."""
        if due_at < self._wakes_at:
            if self._waking is not None:
                self._waking.cancel()
            self._wakes_at = due_at
            self._waking = self.later(max(SHORTEST_SLEEP_S, due_at - self._clock()), self._wake)

    def _wake(self) -> None:
        self._waking = None
        self._wakes_at = _NEVER
        self._on_due()

    def later(self, delay_s: float, action: Callable[[], None]) -> asyncio.TimerHandle:
        return self._loop.call_later(delay_s, self._on_timer, self._clock() + delay_s, action)

    def _on_timer(self, due_at: float, action: Callable[[], None]) -> None:
        late_s = self.stalls.timer_came(due_at, self._clock())
        if late_s >= self._long_stall_s:
            _log.warning("the node stood still, long enough for others to elect a leader", ms=milliseconds(late_s))
        if not self.is_stopped:
            action()

    def stop(self) -> None:
        self.is_stopped = True
        if self._waking is not None:
            self._waking.cancel()
