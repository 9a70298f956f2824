"""How tests wait for a state that no event announces. Both functions return the condition's first true value.

At the deadline they fail, and say what they waited for and what they saw last. Without `awaited`, the message quotes
the condition's source line. An error of a kind in `ignoring` means "not yet"; any other error ends the wait.
"""

import asyncio
import inspect
import linecache
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

SHORT_DEADLINE_S: Final = 20.0
"""Enough for whatever happens in the test's own process. Give other processes more."""

Errors = type[Exception] | tuple[type[Exception], ...]


async def until(
    condition: Callable[[], Any],
    awaited: str | None = None,
    *,
    deadline_s: float = SHORT_DEADLINE_S,
    ignoring: Errors = (),
    pause: Callable[[float], Awaitable[object]] = asyncio.sleep,
) -> Any:
    """Waits by the loop's clock, which may be virtual. The condition may be a coroutine function."""
    __tracebackhide__ = True
    clock = asyncio.get_running_loop().time
    end_s = clock() + deadline_s
    while True:
        try:
            last = condition()
            if inspect.iscoroutine(last):
                last = await last
            if last:
                return last
        except ignoring as error:
            last = error
        if clock() >= end_s:
            raise _timed_out(condition, awaited, deadline_s, last)
        await pause(_pause_s(deadline_s))


def block_until(
    condition: Callable[[], Any],
    awaited: str | None = None,
    *,
    deadline_s: float = SHORT_DEADLINE_S,
    ignoring: Errors = (),
) -> Any:
    """Waits in a test that has no event loop."""
    __tracebackhide__ = True
    end_s = time.monotonic() + deadline_s
    while True:
        try:
            if last := condition():
                return last
        except ignoring as error:
            last = error
        if time.monotonic() >= end_s:
            raise _timed_out(condition, awaited, deadline_s, last)
        time.sleep(_pause_s(deadline_s))


def _pause_s(deadline_s: float) -> float:
    """A long wait looks less often, to leave the processor to the processes that it waits for."""
    return 0.002 if deadline_s <= SHORT_DEADLINE_S else 0.02


def _timed_out(condition: Callable[[], Any], awaited: str | None, deadline_s: float, last: object) -> AssertionError:
    if awaited is None:
        code = getattr(condition, "__code__", None)
        awaited = f"`{linecache.getline(code.co_filename, code.co_firstlineno).strip() if code else condition}`"
    kind = "error" if isinstance(last, Exception) else "value"
    return AssertionError(f"timed out after {deadline_s:g} s waiting for {awaited}; the last {kind} was {last!r}")
