"""An event loop that runs in the caller's thread, only during a call, and never waits.

Nothing outside it can bring an answer. So when a call waits, the loop's clock jumps to the next timer. That clock is
only for timeouts and pauses: the exchange has its own. The usual loop of asyncio would open sockets.
"""

from __future__ import annotations

import asyncio
import signal
import threading
from collections.abc import Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, Final, TypeVar

from raftbook.client.blocking import Runner

_T = TypeVar("_T")

LONGEST_WAIT_S: Final = 120.0
"""No request waits as long. A call that does waits for news that only the caller can cause."""


class _Loop(asyncio.BaseEventLoop):
    """Stops when `awaited` is done and nothing is ready to run. It is its own selector."""

    def __init__(self) -> None:
        super().__init__()
        self._selector = self
        self._clock_resolution = 1e-4  # After years, a float no longer has nanoseconds.
        self.now = 0.0
        self.awaited: asyncio.Task[Any] | None = None
        self.gives_up_at = 0.0

    def time(self) -> float:
        return self.now

    def select(self, timeout: float | None) -> None:
        if timeout == 0:
            return
        if self.awaited is None or self.awaited.done() or timeout is None or self.now > self.gives_up_at:
            self.stop()
        else:
            self.now += timeout

    def _process_events(self, _events: None) -> None:
        """There are no sockets."""

    def _write_to_self(self) -> None:
        """It never sleeps, so nothing has to wake it."""

    def __del__(self, *_: object) -> None:
        """It holds nothing that must be closed."""


@contextmanager
def _ctrl_c_afterwards() -> Iterator[None]:
    """Ctrl-C waits for the end of the block, so that it leaves no command half done. A second one does not wait."""
    usual = signal.getsignal(signal.SIGINT)
    if not callable(usual) or threading.current_thread() is not threading.main_thread():
        yield
        return
    is_pressed = False

    def note(*_: object) -> None:
        nonlocal is_pressed
        is_pressed = True
        signal.signal(signal.SIGINT, usual)

    signal.signal(signal.SIGINT, note)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, usual)
        if is_pressed:
            usual(signal.SIGINT, None)


class InlineLoop(Runner):
    """When a call returns, all its effects are done: feeds have their messages, and local books are current."""

    def __init__(self) -> None:
        self._loop = _Loop()
        self._lock = threading.RLock()

    @property
    def is_running(self) -> bool:
        return not self._loop.is_closed()

    def run(self, work: Coroutine[Any, Any, _T]) -> _T:
        """Raises TimeoutError if `work` would wait for ever."""
        with self._lock, _ctrl_c_afterwards():
            if self._loop.is_closed() or self._loop.is_running():
                work.close()
                if self._loop.is_running():
                    raise RuntimeError("the exchange cannot be called while it runs, as from a condition of wait_until")
                raise RuntimeError("this exchange is closed; create another one with raftbook.in_memory()")
            task = self._loop.create_task(work)
            try:
                self._settle(task)
            except BaseException:
                task.cancel()
                raise
            if task.done():
                return task.result()
            task.cancel()
            self._settle(task)
            raise TimeoutError(
                "nothing more has happened, and in memory nothing happens while you wait; submit a command or call "
                "advance() first"
            )

    def start(self, work: Coroutine[Any, Any, _T]) -> Future[_T]:
        future: Future[_T] = Future()
        try:
            future.set_result(self.run(work))
        except Exception as error:  # noqa: BLE001 (the future raises it)
            future.set_exception(error)
        return future

    def pass_time(self, duration_s: float) -> None:
        """For timers, such as that of a feed with an interval. Call it on the loop."""
        self._loop.now += duration_s

    def stop(self) -> None:
        with self._lock:
            if self.is_running:
                for task in asyncio.all_tasks(self._loop):
                    task.cancel()
                self._settle(None)
                self._loop.close()

    def _settle(self, awaited: asyncio.Task[Any] | None) -> None:
        # In a notebook, another loop runs in this thread. It stands still during the call, as during any other one.
        outer = asyncio._get_running_loop()  # noqa: SLF001 (asyncio exports it for other loops)
        caller = None if outer is None else asyncio.current_task(outer)
        self._loop.awaited, self._loop.gives_up_at = awaited, self._loop.now + LONGEST_WAIT_S
        if outer is not None and caller is not None:  # From Python 3.14 on, a thread has only one current task.
            asyncio._leave_task(outer, caller)  # noqa: SLF001 (as above)
        try:
            asyncio._set_running_loop(None)  # noqa: SLF001 (as above)
            self._loop.run_forever()
        finally:
            asyncio._set_running_loop(outer)  # noqa: SLF001 (as above)
            if outer is not None and caller is not None:
                asyncio._enter_task(outer, caller)  # noqa: SLF001 (as above)
