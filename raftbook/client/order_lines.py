"""Sends single orders over a WebSocket in binary. This costs the client and the node much less than an HTTP request.

The first order for a node goes over HTTP, whose connection is open already. If the next one follows within IDLE_S, it
opens a line to that node. Whenever there is no line, orders go over HTTP: for a node of an older release, a gateway, or
a proxy that passes no WebSocket. So does an order that the node refuses, and HTTP then gives the error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from itertools import count
from typing import TYPE_CHECKING, Final, TypeAlias, cast

from raftbook.client.transport.binary import order_bytes
from raftbook.client.transport.http import HttpExchange, LostAnswerError
from raftbook.client.transport.nodes import another_may_serve, may_have_been_taken
from raftbook.client.transport.stream_connection import (
    StreamConnection,
    StreamEndedError,
    open_connection,
    problem_of_message,
)
from raftbook.errors import RaftbookError

if TYPE_CHECKING:
    from raftbook.client.documents import Report

IDLE_S: Final = 10.0
"""A line without orders is closed after this time. A node gets a new line at most once in this time."""
OPENING_S: Final = 0.25
"""How long orders wait for a line to open. Later ones go over HTTP until it is open."""
_BLOCKED_S: Final = 0.05
"""After a longer pause between orders, the program may have kept the loop from seeing that the node has gone."""
_NEVER: Final = float("inf")

_Answer: TypeAlias = "asyncio.Future[dict[str, object] | str]"
"""Its result is the node's answer, or a text that says why no answer came."""


class OrderLines:
    """At most one line to each node. Close them after `http`, so that no new one opens."""

    def __init__(self, http: HttpExchange) -> None:
        self._http = http
        self._lines: dict[str, _Line] = {}
        self._last_order_at: dict[str, float] = {}

    async def close(self) -> None:
        if tasks := [line.task for line in self._lines.values() if line.task.cancel()]:
            await asyncio.wait(tasks)

    async def submit(self, url: str, document: Mapping[str, object], wait_s: float, timeout_s: float) -> Report | None:
        """The report, or None if nothing was taken and the command must go over HTTP.

        Raises ProblemError if another node may take it, or if it may have been taken. Raises LostAnswerError too.
        """
        command = order_bytes(document)
        if command is None or (line := await self._line_to(url)) is None:
            return None
        clock = self._http.clock
        sent_at_ns = clock.now_ns()
        answer = await line.ask(command, wait_s, timeout_s)
        if (report := cast("Report | None", answer.get("report"))) is not None:
            if "timestamp" in report:
                clock.executed(sent_at_ns, report["timestamp"])
            return report
        problem = problem_of_message(cast("dict[str, object]", answer["error"]))
        if another_may_serve(problem) or may_have_been_taken(problem):
            raise problem
        return None

    async def _line_to(self, url: str) -> _Line | None:
        now = asyncio.get_running_loop().time()
        pause_s = now - self._last_order_at.get(url, -_NEVER)
        self._last_order_at[url] = now
        if pause_s > IDLE_S or self._http.is_closed:
            return None
        line = self._lines.get(url)
        if line is None or (line.task.done() and now > line.began_at + IDLE_S):
            line = self._lines[url] = _Line(self._http, url)
        if not line.opened.done():
            await asyncio.wait((line.opened,), timeout=line.began_at + OPENING_S - now)
        elif pause_s > _BLOCKED_S:
            await asyncio.sleep(0)  # The loop looks at its sockets after this turn,
            await asyncio.sleep(0)  # and has read them before the end of the next.
        return line if line.is_open else None


class _Line:
    """One WebSocket, and the task that opens it and reads its answers."""

    def __init__(self, http: HttpExchange, url: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._url = url
        self._connection: StreamConnection | None = None
        self._is_leaving = False
        self._waiting: dict[int, tuple[_Answer, asyncio.TimerHandle]] = {}
        self._ids = count(1)
        self.began_at = self._used_at = self._loop.time()
        self.opened: asyncio.Future[None] = self._loop.create_future()
        """Done when the line is open, or has failed to open."""
        self._idle_timer = self._loop.call_later(IDLE_S, self._end_if_idle)
        self.task = asyncio.create_task(self._run(http), name="order line")

    @property
    def is_open(self) -> bool:
        return self._connection is not None and self._connection.is_open and not self._is_leaving

    async def ask(self, command: bytes, wait_s: float, timeout_s: float) -> dict[str, object]:
        """The node's answer. Raises LostAnswerError."""
        assert self._connection is not None, "the line is open"
        request_id = next(self._ids)
        answer: _Answer = self._loop.create_future()
        # The timer stays if the caller gives up first. Else one with a short timeout would never leave a dead line.
        self._waiting[request_id] = answer, self._loop.call_later(timeout_s, self._give_up)
        self._used_at = self._loop.time()
        try:
            await self._connection.send_orders([(request_id, wait_s, command)])
            result = await answer
        except StreamEndedError as error:
            result = str(error)
        if isinstance(result, str):
            raise LostAnswerError(f"{self._url} did not answer ({result})")
        return result

    def _give_up(self) -> None:
        self._end("no answer in time")
        assert self._connection is not None
        self._connection.abort()

    def _end_if_idle(self) -> None:
        if self._waiting or self._loop.time() < self._used_at + IDLE_S:
            self._idle_timer = self._loop.call_later(IDLE_S, self._end_if_idle)
        else:
            self._is_leaving = True
            self.task.cancel()

    async def _run(self, http: HttpExchange) -> None:
        connection, reason = None, "the client was closed"
        try:
            connection = await open_connection(http, self._url, "json", wants_binary=True, pings=False)
            if connection.is_binary:
                self._connection = connection
                self.opened.set_result(None)
                await self._receive(connection)
        except RaftbookError as error:
            reason = str(error)
        finally:
            self._end(reason)
            if connection is not None:
                await connection.close()

    async def _receive(self, connection: StreamConnection) -> None:
        while True:
            message = await connection.receive()
            if (request_id := message.get("request_id")) in self._waiting:
                self._answer(request_id, message)
            elif message.get("type") == "server_shutdown":
                self._is_leaving = True

    def _end(self, reason: str) -> None:
        self._is_leaving = True
        self._idle_timer.cancel()
        if not self.opened.done():
            self.opened.set_result(None)
        for request_id in list(self._waiting):
            self._answer(request_id, reason)

    def _answer(self, request_id: int, result: dict[str, object] | str) -> None:
        answer, timer = self._waiting.pop(request_id)
        timer.cancel()
        if not answer.done():
            answer.set_result(result)
