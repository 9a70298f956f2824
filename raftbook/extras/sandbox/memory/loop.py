"""An event loop that runs in the caller's thread, only during a call, and never waits.

No outside event can wake it, so when a call waits, the loop's clock jumps to the next timer. That clock serves only
timeouts and sleeps: the exchange has its own. asyncio's standard loop is not used because it opens sockets.
"""
# ruff: noqa: SLF001 (an event loop needs these parts of asyncio)

import _signal as signal  # type: ignore[import-not-found]  # The module `signal` would slow each call by 3 %.
import asyncio
import threading
from collections.abc import Coroutine, Sized
from concurrent.futures import Future
from typing import Any, Final

from raftbook.client.blocking.runner import Runner

LONGEST_WAIT_S: Final = 120.0
"""A call raises TimeoutError after this many simulated seconds. Nothing outside the loop can end its wait."""


class _Loop(asyncio.BaseEventLoop):
    """An event loop without sockets. It is its own selector, so asyncio calls `select` where it would wait."""

    _ready: Sized
    _scheduled: Sized
    _stopping: bool

    def __init__(self) -> None:
        super().__init__()
        self._selector = self
        self._clock_resolution = 1e-4  # After simulated years, a float cannot resolve nanoseconds.
        self.now = self._gives_up_at = 0.0
        self._awaited: asyncio.Task[Any] | None = None

    def time(self) -> float:
        return self.now

    def settle[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Runs until nothing is ready or due, and `work` is done or would wait for ever. Returns its task."""
        # In a notebook, another loop is running in this thread. Suspend it for the duration of the call.
        outer = asyncio._get_running_loop()
        caller = None if outer is None else asyncio.current_task(outer)
        if outer is not None and caller is not None:  # A thread has only one current task.
            asyncio._leave_task(outer, caller)
        try:
            asyncio._set_running_loop(None)
            self._run_forever_setup()  # type: ignore[attr-defined]
            self._gives_up_at = self.now + LONGEST_WAIT_S
            # Most work never waits, and then needs no turn of the loop.
            task = self._awaited = asyncio.Task(work, loop=self, eager_start=True)
            while (self._ready or self._scheduled or not task.done()) and not self._stopping:
                self._run_once()  # type: ignore[attr-defined]
        except BaseException:
            if self._awaited is not None:
                self._awaited.cancel()
            raise
        finally:
            self._run_forever_cleanup()  # type: ignore[attr-defined]
            self._awaited = None
            asyncio._set_running_loop(outer)
            if outer is not None and caller is not None:
                asyncio._enter_task(outer, caller)
        return task

    def select(self, timeout_s: float | None) -> None:
        """If nothing is ready or due, moves the clock to the next timer, or ends `settle`."""
        if timeout_s == 0:
            return
        is_waiting = self._awaited is not None and not self._awaited.done() and self.now <= self._gives_up_at
        if timeout_s is not None and (is_waiting or timeout_s < self._clock_resolution):
            self.now += timeout_s
        else:
            self.stop()

    def _process_events(self, _events: None) -> None:
        """Does nothing: there are no sockets."""

    def _write_to_self(self) -> None:
        """Does nothing: the loop never sleeps, so nothing has to wake it."""

    def __del__(self, *_: object) -> None:
        """Does nothing: the loop holds nothing that must be closed."""


class _CtrlCAfterwards:
    """Defers Ctrl-C to the end of the block, so that no command is left half done. A second Ctrl-C acts at once."""

    _is_pressed = False

    def __enter__(self) -> None:
        self._usual = signal.getsignal(signal.SIGINT)
        try:
            if callable(self._usual):
                signal.signal(signal.SIGINT, self._note)
        except ValueError:  # Only the main thread gets signals.
            self._usual = None

    def _note(self, *_: object) -> None:
        self._is_pressed = True
        signal.signal(signal.SIGINT, self._usual)

    def __exit__(self, *_: object) -> None:
        if callable(self._usual):
            signal.signal(signal.SIGINT, self._usual)
            if self._is_pressed:
                self._usual(signal.SIGINT, None)


class InlineLoop(Runner):
    """Runs each call until all its effects are done: feeds have their messages, and local books are current."""

    def __init__(self) -> None:
        self._loop = _Loop()
        self.lock = threading.RLock()
        """Hold this lock to keep other threads out across several calls."""

    @property
    def is_running(self) -> bool:
        return not self._loop.is_closed()

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Runs `work` and returns its result. Raises TimeoutError if it would wait for ever."""
        with self.lock, _CtrlCAfterwards():
            if self._loop.is_closed() or self._loop.is_running():
                work.close()
                if self._loop.is_running():
                    raise RuntimeError("the exchange cannot be called while it runs, as from a condition of wait_until")
                raise RuntimeError("this exchange is closed; create another one with raftbook.in_memory()")
            task = self._loop.settle(work)
            if task.done():
                return task.result()
            task.cancel()
            self._loop.settle(asyncio.wait([task]))
            raise TimeoutError(
                "nothing more has happened, and in memory nothing happens while you wait; submit a command or call "
                "advance() first"
            )

    def start[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        future: Future[T] = Future()
        try:
            future.set_result(self.run(work))
        except Exception as error:  # noqa: BLE001 (the future raises it)
            future.set_exception(error)
        return future

    def pass_time(self, duration_s: float) -> None:
        """Advances the loop's clock, so that timers such as a feed's interval fire. Call it on the loop."""
        self._loop.now += duration_s

    def stop(self) -> None:
        with self.lock:
            if self.is_running:
                for task in asyncio.all_tasks(self._loop):
                    task.cancel()
                self._loop.settle(asyncio.sleep(0))
                self._loop.close()
