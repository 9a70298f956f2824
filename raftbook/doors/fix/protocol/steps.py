"""The commands that one connection puts into the log. They are executed in their order."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol

from raftbook.engine.exchange import Exchange
from raftbook.vocabulary.commands import Command, SessionCommand

LateStep = Callable[[], SessionCommand]
"""Makes its command from the state, when all steps before it are executed."""


class Log(Protocol):
    """The node, as a session sees it. If it makes the session wait, it polls the session again later."""

    @property
    def origin(self) -> str: ...
    @property
    def exchange(self) -> Exchange: ...

    def may_ask(self, outstanding: int, /) -> bool:
        """Whether the client may send one more message, while so many commands are not executed yet."""

    def enter(self, account: str, step: SessionCommand, request: Command | None, /) -> int | None:
        """Returns the sequence of the command, or None if it must wait. `request` goes into a SessionRequest."""


class Steps:
    """A session reads no further message while a step waits. So only a few do."""

    def __init__(self, log: Log, account: str) -> None:
        self._log = log
        self._account = account
        self._count = 0
        self._waiting: deque[tuple[SessionCommand | LateStep, Command | None]] = deque()
        """The node has not taken these yet."""
        self._entered: deque[int] = deque()
        """The sequences of those that were not executed at the last `review`."""

    @property
    def is_waiting(self) -> bool:
        return bool(self._waiting)

    @property
    def outstanding(self) -> int:
        return len(self._waiting) + len(self._entered)

    def add(self, step: SessionCommand | LateStep, request: Command | None = None) -> int:
        """Returns its number, for `is_executed`."""
        self._waiting.append((step, request))
        self._count += 1
        self._enter()
        return self._count

    def is_executed(self, number: int) -> bool:
        return number <= self._count - self.outstanding

    def review(self) -> None:
        """It needs no events, so a snapshot may cover the steps."""
        executed = self._log.exchange.watermarks.get(self._log.origin, 0)
        while self._entered and self._entered[0] <= executed:
            self._entered.popleft()
        self._enter()

    def drop_waiting(self) -> None:
        self._count -= len(self._waiting)
        self._waiting.clear()

    def _enter(self) -> None:
        while self._waiting:
            step, request = self._waiting[0]
            if callable(step):
                if self._entered:
                    return
                step = step()
            sequence = self._log.enter(self._account, step, request)
            if sequence is None:
                return
            self._waiting.popleft()
            self._entered.append(sequence)
