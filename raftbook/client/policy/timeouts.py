"""Keeps the client from blaming a node for the time in which the program has blocked the event loop."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

TIMEOUT_STEPS: Final = 10
_LOOK_S: Final = 1.0
_BLOCKED_S: Final = 2.0
"""A timer that is this late shows a blocked loop. A node waits 5 s for a TLS handshake by default."""


@asynccontextmanager
async def running_timeout(limit_s: float) -> AsyncIterator[None]:
    """Like asyncio.timeout, but a program that blocks the event loop once does not make it expire.

    It counts TIMEOUT_STEPS short timers, and a blocked loop delays only one of them.
    """
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def step(left: int) -> None:
        nonlocal timer
        if left:
            timer = loop.call_later(limit_s / TIMEOUT_STEPS, step, left - 1)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(limit_s / TIMEOUT_STEPS, step, TIMEOUT_STEPS - 1)
        try:
            yield
        finally:
            timer.cancel()


async def again_if_blocked[T](attempt: Callable[[], Awaitable[T]], *failures: type[Exception]) -> T:
    """Repeats `attempt` once if it raises one of `failures` after the loop was blocked.

    A node closes a new connection if the client does not go on with its handshake.
    """
    loop = asyncio.get_running_loop()
    due_at = loop.time() + _LOOK_S
    timer: asyncio.TimerHandle

    def look() -> None:
        """Moves `due_at` forward, and sets the timer again.

        If the timer fired too late, it does neither. `due_at` then stays in the past, which shows that the loop was
        blocked.
        """
        nonlocal due_at, timer
        if loop.time() < due_at + _BLOCKED_S:
            due_at = loop.time() + _LOOK_S
            timer = loop.call_at(due_at, look)

    timer = loop.call_at(due_at, look)
    try:
        return await attempt()
    except failures:
        if loop.time() < due_at + _BLOCKED_S:
            raise
    finally:
        timer.cancel()
    return await attempt()
