"""Lets thousands of concurrent calls wait inside the client, so that the nodes see only a few of them at a time."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final, Generic, TypeVar

from raftbook.client.transport.pacing import Window
from raftbook.errors import RaftbookError

_T = TypeVar("_T")
_CHECKS: Final = 4
"""A waiting caller counts its time in this many steps. A blocked loop uses up only one of them."""


class Turns:
    """Admits as many callers as its `window` allows. The others wait, and are admitted oldest first."""

    def __init__(self, limit: int) -> None:
        self.window = Window(limit)
        self.running = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def take(self, limit_s: float, progress: Callable[[], int] = int) -> bool:
        """Waits for a turn, which the caller must give back. Returns False if it got none in `limit_s`.

        That time starts again whenever `progress()` has changed.
        """
        if self.running < self.window.size and not self._waiting:
            self.running += 1
            return True
        self._waiting.append(turn := asyncio.get_running_loop().create_future())
        try:
            checks, seen = 0, progress()
            while checks < _CHECKS and not turn.done():
                await asyncio.wait((turn,), timeout=limit_s / _CHECKS)
                checks, seen = checks + 1 if seen == progress() else 0, progress()
        except BaseException:
            if not turn.cancel():  # The turn came together with the cancel.
                self.give_back()
            raise
        return not turn.cancel()

    def give_back(self) -> None:
        self.running -= 1
        while self._waiting and self.running < self.window.size:
            if not (turn := self._waiting.popleft()).done():
                self.running += 1
                turn.set_result(None)
        if not self.running:
            self.window.reset()


class SharedRequest(Generic[_T]):
    """Lets concurrent callers share one request, with its result or its error. If it is canceled, the next one asks."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._count = 0
        self._outcome: _T | RaftbookError

    async def result(self, ask: Callable[[], Awaitable[_T]]) -> _T:
        count = self._count
        async with self._lock:
            if count == self._count:
                try:
                    self._outcome = await ask()
                except RaftbookError as error:
                    self._outcome = error
                self._count += 1
            elif isinstance(self._outcome, RaftbookError):
                self._outcome.__traceback__ = None  # Otherwise it would grow with each caller.
        if isinstance(self._outcome, RaftbookError):
            raise self._outcome
        return self._outcome
