"""Starts tasks that nobody awaits. asyncio reports a failed task only once it is dropped, which may be never."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any


def guarded(work: Coroutine[Any, Any, None], fail: Callable[[Exception], object]) -> asyncio.Task[None]:
    """Starts the work of one connection or request. `fail` gets its error, and must log it and end only that."""

    def check(task: asyncio.Task[None]) -> None:
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            fail(error)

    task = asyncio.create_task(work)
    task.add_done_callback(check)
    return task


def lasting(work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
    """Starts work that the process cannot do without. Its error goes to the loop's handler, which halts a node."""
    report = asyncio.get_running_loop().call_exception_handler
    task = guarded(work, lambda error: report({"message": f"the task '{name}' has failed", "exception": error}))
    task.set_name(name)
    return task
