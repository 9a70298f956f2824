"""Runs the client's coroutines on an event loop in a thread, for callers that do not await."""

import asyncio
import os
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from functools import partial
from typing import Any, Final, NoReturn

from msgspec import Struct

from raftbook.basics.systems import CTRL_C_ENDS_WAITS
from raftbook.basics.threads import has_greenlets, start_real_thread, unpatched
from raftbook.client.blocking.greenlets import run_from_greenlet
from raftbook.client.policy.failures import GIVE_UP, UnusableError
from raftbook.client.policy.loops import CANNOT_COPY

_CLOSE_S: Final = 1.0
"""The time that running calls get to finish when the client is closed. Then they are canceled."""
_KEPT: Final[dict[object, Runner]] = {}
"""Maps each unfinished future to its runner. This keeps the runner alive, even if the program drops the client."""


class Runner(ABC):
    """Runs coroutines on an event loop for callers that do not await."""

    @property
    @abstractmethod
    def is_running(self) -> bool:
        """False after `stop`."""

    @abstractmethod
    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Runs `work` on the loop and returns its result. If the wait is interrupted, as by Ctrl-C, cancels `work`."""

    @abstractmethod
    def start[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Starts `work` on the loop and returns its future. It may return before the work is done."""

    @abstractmethod
    def stop(self) -> None:
        """Ends everything on the loop. A second call does nothing."""

    def wait_until_ready(self) -> None:
        """Waits until the loop can run new work. Raises the same errors as `run`."""
        self.call(lambda: None)

    def call[T](self, function: Callable[[], T]) -> T:
        """Calls `function` on the loop, so that nothing changes while it reads."""

        async def call() -> T:
            return function()

        return self.run(call())

    def iterate[T](self, items: AsyncIterator[T]) -> Generator[T]:
        """Yields from an asynchronous generator, and closes it at the end."""
        try:
            while True:
                try:
                    item = self.run(next_of(items))
                except StopAsyncIteration:
                    return
                yield item
        finally:
            if self.is_running:
                with suppress(UnusableError):  # Raised if the garbage collector runs this in the loop's thread.
                    self.run(_close(items))


class _Lifetime(Struct, gc=False):
    """Stops the event loop when this object is freed.

    The garbage collector first calls every `__del__` in a reference cycle, in any order, and then frees the objects.
    This object is not tracked by the collector, so its `__del__` runs only in that second phase. The loop therefore
    still runs during the `__del__` of the client's owner, which may cancel orders.
    """

    loop: asyncio.AbstractEventLoop
    process_id: int
    is_stopped: bool = False

    def __del__(self, is_finalizing: Callable[[], bool] = sys.is_finalizing) -> None:
        """Never waits, since it can run in any thread. While Python exits, this module's names may be gone."""
        if not is_finalizing():
            self.end()

    def end(self) -> None:
        if not self.is_stopped and self.process_id == os.getpid() and not self.loop.is_closed():
            self.is_stopped = True
            self.loop.call_soon_threadsafe(self.loop.stop)


class LoopThread(Runner):
    """Runs an event loop in its own thread, until `stop` is called or this object is freed.

    The thread then runs `on_end`. Every blocking client, session, feed, book and iterator keeps this object alive.
    The thread must not refer to it, or it would never be freed.
    """

    def __init__(self, on_end: Callable[[], Awaitable[None]] | None = None) -> None:
        if has_greenlets():
            self._loop: asyncio.AbstractEventLoop = asyncio.SelectorEventLoop(
                unpatched("selectors", "DefaultSelector")()
            )
        else:
            self._loop = asyncio.new_event_loop()
        self._submit = run_from_greenlet if has_greenlets() else asyncio.run_coroutine_threadsafe
        self._thread = start_real_thread(partial(_run_loop, self._loop, on_end), "raftbook client")
        self._lifetime = _Lifetime(self._loop, os.getpid())
        self._lock = threading.RLock()
        """Prevents `start` from racing with `stop`. Work that started after the stop would never finish."""
        self._interrupted: list[Future[None]] = []
        """Has a future for each call that Ctrl-C has canceled, until that call has ended."""

    def __reduce__(self) -> NoReturn:
        raise TypeError(CANNOT_COPY)

    @property
    def is_running(self) -> bool:
        has_ended = self._lifetime.is_stopped or sys.is_finalizing()  # No other thread runs while Python exits.
        return not has_ended and self._lifetime.process_id == os.getpid() and self._thread.is_alive()

    def wait_until_ready(self) -> None:
        if self._interrupted or not self.is_running or threading.get_native_id() == self._thread.native_id:
            super().wait_until_ready()

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        if threading.get_native_id() == self._thread.native_id:
            work.close()
            raise UnusableError("a callback or condition cannot call its own client; call it from another thread")
        future = None
        try:
            # Wait until the calls that Ctrl-C has canceled have ended. This call then gets higher stamp numbers of the
            # same sender, so their delayed commands cannot run after this call's commands.
            while self._interrupted and self.is_running:
                wait(self._interrupted, timeout=0.1)
                with self._lock:
                    self._interrupted = [one for one in self._interrupted if not one.done()]
            future = self.start(work)
            while not (CTRL_C_ENDS_WAITS or future.done()):
                wait([future], timeout=0.1)
            return future.result()
        except BaseException:
            if (future is None or not future.done()) and self.is_running:
                with self._lock, suppress(UnusableError):
                    self._interrupted.append(self.start(_cancel(work)))
            raise

    def start[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        if self._lifetime.process_id != os.getpid():
            work.close()
            raise UnusableError("this was opened before a fork, and stays with the parent process; open another one")
        with self._lock:
            if self.is_running:
                self.keep_until(future := self._submit(work, self._loop))
                return future
        work.close()
        raise UnusableError("this client is closed; create another one with raftbook.connect()")

    def keep_until(self, future: Future[Any] | asyncio.Future[Any]) -> None:
        _KEPT[future] = self
        future.add_done_callback(_KEPT.pop)

    def stop(self) -> None:
        with self._lock:
            if not self.is_running:
                return
            self._lifetime.end()
        self._thread.join()


def _run_loop(loop: asyncio.AbstractEventLoop, on_end: Callable[[], Awaitable[None]] | None) -> None:
    loop.run_forever()
    with closing(loop):
        if on_end is not None:
            loop.run_until_complete(on_end())
        loop.run_until_complete(_end_tasks())


async def next_of[T](items: AsyncIterator[T]) -> T:
    return await anext(items)


async def _close(items: Any) -> None:
    if not items.ag_running:  # asyncio may be closing it already, after a garbage collection.
        await items.aclose()


async def _cancel(work: Coroutine[Any, Any, object]) -> None:
    """Cancels the task that runs `work`, and waits up to _CLOSE_S for its end."""
    if tasks := [task for task in asyncio.all_tasks() if task.get_coro() is work and task.cancel()]:
        await asyncio.wait(tasks, timeout=_CLOSE_S)
    else:
        work.close()


async def _end_tasks() -> None:
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    if tasks:
        _, unfinished = await asyncio.wait(tasks, timeout=_CLOSE_S)
        for task in unfinished:
            task.cancel(GIVE_UP)
        await asyncio.gather(*unfinished, return_exceptions=True)
