"""Lets thousands of concurrent calls wait inside the client, so that the nodes see only a few of them at a time."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec import Struct

from raftbook.client.policy.pacing import Window
from raftbook.client.policy.timeouts import TIMEOUT_STEPS
from raftbook.errors import RaftbookError, UnreachableError

_STEP_S: Final = 0.1


class _Waiter(Struct):
    slot: asyncio.Future[bool]
    limit_s: float
    left_s: float
    counted_at: float


class Slots:
    """Admits as many callers as its `window` allows. The others wait, and are admitted oldest first."""

    def __init__(self, limit: int) -> None:
        self.window = Window(limit)
        self.running = 0
        self.progress = 0
        """A counter that the owner increments when a request finishes.

        Each change restarts the waiting callers' timeouts.
        """
        self._waiting: deque[_Waiter] = deque()
        self._timer: asyncio.TimerHandle | None = None
        """The one timer of all waiting callers."""

    def take_if_free(self) -> bool:
        if is_free := self.running < self.window.size and not self._waiting:
            self.running += 1
        return is_free

    async def take(self, limit_s: float) -> bool:
        """Waits for a slot, which the caller must give back. Returns False after `limit_s` without `progress`."""
        if self.take_if_free():
            return True
        loop = asyncio.get_running_loop()
        slot: asyncio.Future[bool] = loop.create_future()
        self._waiting.append(_Waiter(slot, limit_s, limit_s, loop.time()))
        self._timer = self._timer or loop.call_later(_STEP_S, self._count_waits, self.progress)
        try:
            return await slot
        except BaseException:
            if not (slot.cancel() or slot.cancelled()) and slot.result():  # It was granted just as the wait ended.
                self.give_back()
            raise

    def _count_waits(self, progress: int) -> None:
        """Ends the waits that are over. As in `running_timeout`, a blocked loop uses up only a part of each."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        for one in self._waiting:
            waited_s, one.counted_at = min(now - one.counted_at, max(_STEP_S, one.limit_s / TIMEOUT_STEPS)), now
            one.left_s = one.left_s - waited_s if progress == self.progress else one.limit_s
            if one.left_s < _STEP_S / 2 and not one.slot.done():
                one.slot.set_result(False)
        self._waiting = deque(one for one in self._waiting if not one.slot.done())
        self._timer = loop.call_later(_STEP_S, self._count_waits, self.progress) if self._waiting else None

    def give_back(self) -> None:
        self.running -= 1
        while self._waiting and self.running < self.window.size:
            if not (slot := self._waiting.popleft().slot).done():
                self.running += 1
                slot.set_result(True)
        if not self.running:
            self.window.reset()


class SharedRequest[T]:
    """Lets concurrent callers share one request, with its result or its error. It runs while any of them waits."""

    def __init__(self) -> None:
        self._task: asyncio.Task[T] | None = None
        self._waiting: dict[asyncio.Future[None], None] = {}
        """The callers, as an ordered set."""

    async def result(self, ask: Callable[[], Coroutine[Any, Any, T]]) -> T:
        if self._task is None or self._task.done():
            self._task, self._waiting = asyncio.create_task(ask(), name="shared request"), {}
            self._task.add_done_callback(partial(_wake, self._waiting))
        task, waiting = self._task, self._waiting
        waiting[ended := task.get_loop().create_future()] = None
        try:
            await ended
        finally:
            del waiting[ended]
            if not waiting and task.cancel():
                self._task = None
                await asyncio.wait((task,))
        return task.result()


class LaterRequest:
    """Runs a request in the background after a delay, and ignores its outcome. Only one is planned at a time."""

    def __init__(self) -> None:
        self._work: asyncio.TimerHandle | asyncio.Task[None] | None = None

    def plan(self, delay_s: float, ask: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def run() -> None:
            with suppress(RaftbookError):
                await ask()

        def begin() -> None:
            self._work = asyncio.create_task(run(), name="later request")

        if self._work is None or (isinstance(self._work, asyncio.Task) and self._work.done()):
            self._work = asyncio.get_running_loop().call_later(delay_s, begin)

    async def close(self) -> None:
        if self._work is not None:
            self._work.cancel()
        if isinstance(self._work, asyncio.Task):
            await asyncio.wait((self._work,))


class Unbroken:
    """Lets requests run to their end even if their callers are canceled, until `close` is called."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()

    async def result[T](self, request: Coroutine[Any, Any, T], grace_s: float) -> T:
        """Runs `request` and returns its result.

        If the caller is canceled, the request continues for at most `grace_s`.
        """
        self._tasks.add(task := asyncio.create_task(request, name="unbroken request"))
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(partial(_wake, {(ended := task.get_loop().create_future()): None}))
        try:
            await ended
        except asyncio.CancelledError:
            limit = task.get_loop().call_later(grace_s, task.cancel)
            task.add_done_callback(lambda _: limit.cancel())
            raise
        if task.cancelled():  # `close` canceled it, so give the caller an error.
            raise UnreachableError("this client is closed")
        return task.result()

    async def close(self) -> None:
        if tasks := [task for task in self._tasks if task.cancel()]:
            await asyncio.wait(tasks)


async def first_of[T](*work: Coroutine[Any, Any, T]) -> T:
    """Runs all of `work` side by side. Returns or raises like the one that ends first, and cancels the others.

    Without any work, it waits until it is canceled.
    """
    tasks: list[asyncio.Future[T]] = [asyncio.create_task(one) for one in work] or [asyncio.Future()]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def _wake(waiting: dict[asyncio.Future[None], None], task: asyncio.Task[Any]) -> None:
    if not task.cancelled():
        task.exception()  # Otherwise asyncio logs the error if all callers have just been canceled.
    for ended in waiting:
        if not ended.done():
            ended.set_result(None)
