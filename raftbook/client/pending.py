"""Keeps a client from overtaking its own pending commands when it moves to another node.

A node executes the commands of a client in order, but two nodes know no order between theirs. So before the client
sends a command to another node, it waits there until its pending commands are executed. If they were lost with their
node, it waits until their time limit has passed.
"""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from raftbook.client.tables import documents_of
from raftbook.client.transport.http import FAILOVER_TIMEOUT_S, HttpExchange, LostAnswerError
from raftbook.errors import BusyError, NotHeldError, ProblemError, UnreachableError


class Pending(NamedTuple):
    """The commands that the node at `url` has taken, up to `sequence`. None is executed after `not_after`."""

    url: str
    origin: str
    sequence: int
    not_after: int

    def covers(self, other: Pending) -> bool:
        """Whether waiting for these commands includes waiting for the others."""
        return self.origin == other.origin and self.sequence >= other.sequence and self.not_after >= other.not_after


class PendingCommands:
    """It holds about one item for each origin and each length of time limit. Unless `is_enabled`, it holds none."""

    def __init__(self, http: HttpExchange, *, is_enabled: bool = True) -> None:
        self._http = http
        self._is_enabled = is_enabled
        self._items: dict[Pending, None] = {}
        """An ordered set. Threads may share it, so it is changed in place and read through copies."""

    def add(self, pending: Pending) -> None:
        if self._is_enabled:
            now_ns = self._http.clock.now_ns()
            earlier = list(self._items)
            self._items[pending] = None
            for one in earlier:
                if one != pending and (one.not_after < now_ns or pending.covers(one)):
                    self._items.pop(one, None)

    def hold_up(self, url: str) -> bool:
        """Whether commands for `url` must wait."""
        return any(one.url != url for one in list(self._items))

    async def wait_at(self, url: str, wait_s: float) -> bool:
        """Waits until commands may go to `url`. Returns False after `wait_s`. Raises UnreachableError, ProblemError."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + wait_s
        while elsewhere := [one for one in list(self._items) if one.url != url]:
            pending = elsewhere[-1]
            valid_s = (pending.not_after - self._http.clock.now_ns()) / 1e9
            if valid_s < 0 or await self._is_executed(url, pending, min(valid_s, deadline - clock())):
                self._items.pop(pending, None)
            elif clock() >= deadline:
                return False
        return True

    async def _is_executed(self, url: str, pending: Pending, wait_s: float) -> bool:
        wait_s = min(max(wait_s, 0.01), FAILOVER_TIMEOUT_S)
        path = f"/v1/submissions/{pending.origin}/{pending.sequence}"
        parameters = {"count": "1", "wait_s": f"{wait_s:.3f}"}
        timeout_s = wait_s + FAILOVER_TIMEOUT_S
        try:
            answer = await self._http.request(
                url, "GET", path, parameters, timeout_s=timeout_s, busy_timeout_s=timeout_s
            )
        except LostAnswerError as error:
            raise UnreachableError(str(error), {url: str(error)}) from error
        except ProblemError as problem:
            if problem.code == NotHeldError.code:  # It was executed long ago.
                return True
            raise
        return all(report.get("status") != "pending" for report in documents_of(answer))


def would_overtake() -> ProblemError:
    return ProblemError(
        429,
        BusyError.code,
        "earlier commands of this client are still pending at another node, so nothing was sent; try again, or use "
        "`client.at(url)` for commands that may overtake them",
    )
