"""A timer that can be set to many deadlines, and fires once at the earliest."""

import asyncio
from collections.abc import Callable
from math import inf


class Alarm:
    """Calls an action once, at the earliest time that it was set to."""

    def __init__(self) -> None:
        self._timer: asyncio.Handle | None = None
        self._due_at = inf
        """The due time. It is stored because a uvloop timer that is due within half a millisecond has no `when`."""

    def set(self, due_at: float, action: Callable[[], None]) -> None:
        """Schedules `action` for the loop time `due_at`, unless the alarm is set to that time or an earlier one."""
        if due_at < self._due_at:
            self.cancel()
            self._due_at = due_at
            self._timer = asyncio.get_running_loop().call_at(due_at, self._ring, action)

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._due_at = None, inf

    def _ring(self, action: Callable[[], None]) -> None:
        self._timer, self._due_at = None, inf
        action()
