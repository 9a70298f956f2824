"""The event loop of one simulated process. Its callbacks are actions of the cluster's scheduler."""

import asyncio
from collections.abc import Callable
from typing import Any

Later = Callable[[float, Callable[[], object]], None]


class ProcessLoop(asyncio.BaseEventLoop):
    """An asyncio loop in virtual time, without I/O. `true_delay_s` maps a timer's requested delay to its real one."""

    def __init__(self, later: Later, clock: Callable[[], float], true_delay_s: Callable[[float], float]) -> None:
        super().__init__()
        self._later = later
        self._clock = clock
        self._true_delay_s = true_delay_s
        self._tasks: list[asyncio.Task[Any]] = []

    def time(self) -> float:
        return self._clock()

    def call_soon(self, callback: Callable[..., object], *args: Any, **_: Any) -> Any:  # type: ignore[override]
        handle = asyncio.Handle(callback, args, self)
        self._plan(0.0, handle, callback, args)
        return handle

    def call_at(self, when: float, callback: Callable[..., object], *args: Any, **_: Any) -> Any:  # type: ignore[override]
        handle = asyncio.TimerHandle(when, callback, args, self)
        self._plan(self._true_delay_s(max(0.0, when - self._clock())), handle, callback, args)
        return handle

    def _plan(self, delay_s: float, handle: asyncio.Handle, callback: Callable[..., object], args: Any) -> None:
        if not self.is_closed():
            self._later(delay_s, lambda: handle.cancelled() or callback(*args))

    def create_task(self, coro: Any, **_: Any) -> asyncio.Task[Any]:
        """Creates a task whose exception is raised in the simulated process."""
        task = asyncio.Task(coro, loop=self)
        task.add_done_callback(lambda _: task.cancelled() or task.result())
        self._tasks.append(task)
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Ignores the error. Only the abandoned tasks of a process that has ended get here."""

    def discard_tasks(self) -> None:
        """Closes a dead loop's tasks now. Left to the garbage collector, they would make runs unrepeatable."""
        while self._tasks:
            coroutine: Any = self._tasks.pop().get_coro()
            coroutine.close()
