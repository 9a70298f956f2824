"""Connects gevent's greenlets with the client's real thread.

gevent's locks, and so a `Future`, belong to one thread. So the client's thread only wakes the caller's *hub*, which is
gevent's event loop, and the hub completes the future.
"""

import asyncio
import sys
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any

from raftbook.basics.threads import fulfil


def run_from_greenlet[T](work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> Future[T]:
    """Like `asyncio.run_coroutine_threadsafe`. Waiting for the result blocks only the calling greenlet."""
    gevent, future, tasks = sys.modules["gevent"], Future[T](), list[asyncio.Task[T]]()
    wake = gevent.get_hub().loop.async_()

    def begin() -> None:
        tasks.append(loop.create_task(work))
        tasks[0].add_done_callback(lambda _: wake.send())

    def end() -> None:
        if tasks[0].cancelled():
            future.cancel()
        fulfil(future, tasks[0].result)

    def pass_on_cancel(_: object) -> None:
        if future.cancelled():
            with suppress(RuntimeError):  # The loop has ended, and the task with it.
                loop.call_soon_threadsafe(lambda: [task.cancel() for task in tasks])

    def woken() -> None:
        wake.close()
        gevent.spawn_raw(end)  # The future's callbacks may block, which the hub itself must not.

    wake.start(woken)
    loop.call_soon_threadsafe(begin)
    future.add_done_callback(pass_on_cancel)
    return future


class CallersGreenlet(Executor):
    """Lets the client's thread run functions in one greenlet of the hub that has created this object."""

    def __init__(self) -> None:
        gevent, self._pool = sys.modules["gevent"], ThreadPoolExecutor(1)
        self._spawn = partial(gevent.get_hub().loop.run_callback_threadsafe, gevent.spawn)

    def submit[T](self, function: Callable[..., T], /, *arguments: Any, **named: Any) -> Future[T]:
        future = Future[T]()
        self._spawn(fulfil, future, lambda: self._pool.submit(function, *arguments, **named).result())
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._spawn(partial(self._pool.shutdown, wait, cancel_futures=cancel_futures))
