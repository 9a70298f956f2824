"""Keeps the connections of each event loop and process apart. A connection works only where it was opened."""

import asyncio
import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from raftbook.client.policy.failures import UnusableError

MOST_LOOPS: Final = 32
"""With this many event loops, the client forgets those that are not running. Some programs never close their loops."""
CANNOT_COPY: Final = (
    "a client cannot be pickled or deep-copied, since it has connections; pass its `urls`, and create a client there"
)


def elsewhere(what: str) -> UnusableError:
    return UnusableError(
        f"this {what} was opened in another event loop or process; open and use it within one asyncio.run(), "
        "or use raftbook.connect(), which needs no loop"
    )


class OwningLoop(NamedTuple):
    """The process and the event loop that own a connection.

    The process id is never cached: servers such as uWSGI fork without running Python's hooks.
    """

    process_id: int
    loop: asyncio.AbstractEventLoop

    @staticmethod
    def here() -> OwningLoop:
        return OwningLoop(os.getpid(), asyncio.get_running_loop())

    @property
    def is_gone(self) -> bool:
        return self.process_id != os.getpid() or self.loop.is_closed()

    def check(self, what: str) -> None:
        """Raises UnusableError unless the caller runs in this process and on this loop."""
        if self.loop is not asyncio.get_running_loop() or self.process_id != os.getpid():
            raise elsewhere(what)

    async def run(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Runs `work` on this loop. Does nothing if the loop is closed or belongs to another process.

        A caller on another loop only schedules the work, since this loop may not be running.
        """
        if self == OwningLoop.here():
            await work()
        elif not self.is_gone:
            with suppress(RuntimeError):  # The loop was closed meanwhile.
                self.loop.call_soon_threadsafe(lambda: self.loop.create_task(work()))


class PerLoop[T]:
    """A value for each event loop, made on first use."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._values: dict[OwningLoop, T] = {}

    def get(self) -> T:
        key: Any = os.getpid(), asyncio.get_running_loop()  # It equals a OwningLoop, and is cheaper to make.
        if (value := self._values.get(key)) is None:
            here = OwningLoop.here()
            for owner in list(self._values):
                is_over = owner.loop.is_closed() or (len(self._values) >= MOST_LOOPS and not owner.loop.is_running())
                # After a fork, keep the parent's values: their finalizers could disturb its sockets.
                if is_over and owner.process_id == here.process_id:
                    self._values.pop(owner, None)
            value = self._values[here] = self._make()
        return value

    async def close(self, close: Callable[[T], Coroutine[Any, Any, None]]) -> None:
        """Calls `close` for each value, on its own loop."""
        for owner, value in self._values.copy().items():
            await owner.run(partial(close, value))
