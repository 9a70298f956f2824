"""A timeout that does not blame a node for the time in which the program has blocked the event loop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

TIMEOUT_STEPS: Final = 10


@asynccontextmanager
async def running_timeout(limit_s: float, progress: Callable[[], int] = int) -> AsyncIterator[None]:
    """Like asyncio.timeout, but it counts in steps. A blocked loop uses up only one of them.

    The time starts again whenever `progress()` has changed.
    """
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def step(left: int, seen: int) -> None:
        nonlocal timer
        if left := left if seen == progress() else TIMEOUT_STEPS:
            timer = loop.call_later(limit_s / TIMEOUT_STEPS, step, left - 1, progress())
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(limit_s / TIMEOUT_STEPS, step, TIMEOUT_STEPS - 1, progress())
        try:
            yield
        finally:
            timer.cancel()
