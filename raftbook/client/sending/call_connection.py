"""Opens, uses and closes the order connection that a client's plain calls share at a node."""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import count
from math import inf
from typing import Final

from msgspec import Struct

from raftbook.client.policy.nodes import Nodes, another_may_serve
from raftbook.client.sending.order_connection import STEP_S, Form, OrderConnection
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.planner import PlannedRequest
from raftbook.client.transport.binary import ORDER_OPERATIONS, order_bytes
from raftbook.client.transport.health import SUSPECT_S, leave_if_failed, not_ready
from raftbook.client.transport.http import MAX_REQUESTS, HttpExchange
from raftbook.client.transport.stream_connection import encoded, open_connection
from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError
from raftbook.vocabulary.commands import COMMANDS
lazy from raftbook.client.values.documents import Report
lazy from raftbook.formats.json import MAX_COMMAND_JSON_BYTES

IDLE_S: Final = 10.0
"""A WebSocket without commands is closed after this time. At most one is opened to each node within this time."""
OPENING_S: Final = 0.25
"""The longest time that commands wait for a WebSocket to open. After that, they use HTTP until it is open."""
BURST_OPENING_S: Final = 2.0
"""Replaces OPENING_S once MAX_REQUESTS commands have waited. Further ones would wait for a free HTTP slot anyway."""
_BLOCKED_S: Final = 0.05
"""The pause between two commands after which the loop must read its sockets before the second is sent.

The program may have blocked the loop, which then has not noticed that the node closed the connection.
"""
_OPERATIONS: Final = frozenset(COMMANDS) - {"correct_trade"}
"""While a node looks up the trade of a correction, it holds up the later commands of that connection."""
_ENVELOPE: Final = frozenset({"request_id", "stamp", "wait", "wait_s"})
_ENVELOPE_BYTES: Final = 200
"""The room that a command must leave for the fields of `_ENVELOPE` in a message."""

type _Result = Report | RaftbookError


class _Call(Struct):
    """A command that waits for its answer. It stays on the connection if its caller is canceled.

    Otherwise a caller with short timeouts would keep using a dead connection.
    """

    request: PlannedRequest
    nodes: Nodes
    answer: asyncio.Future[_Result]
    sent_at: float
    waited_s: float = -STEP_S
    """The time since it was sent, in whole steps of the connection's timer."""
    has_moved: bool = False
    """Whether its client has left the node since."""


class CallConnection:
    """The order connection of all plain calls at one node. A command there costs much less than an HTTP request.

    The first command for a node goes over HTTP, and a second one within IDLE_S opens the connection.
    """

    def __init__(self, http: HttpExchange, url: str) -> None:
        self._http, self._url, self._loop = http, url, asyncio.get_running_loop()
        self.task: asyncio.Task[None] | None = None
        self._connection: OrderConnection[_Call] | None = None
        self._is_settled = asyncio.Event()
        """Set once the connection is open, or has failed to open."""
        self._used_at = self._began_at = -inf
        self._ids, self._early_calls = count(1), count()

    async def submit(self, request: PlannedRequest, nodes: Nodes) -> Report | None:
        """Sends the one command of a request, and returns its report. Returns None if it must go over HTTP instead.

        Raises ProblemError if the node takes no such request now. Raises LostAnswerError if the node
        may have accepted it.
        """
        command, now = request.commands[0], self._loop.time()
        if not _may_use_websocket(command, request.wait_s, nodes):
            return None
        pause_s, self._used_at = now - self._used_at, now
        if pause_s > IDLE_S or self._http.is_closed:
            return None
        if self._connection is None:
            await self._wait_until_open(now)
        elif pause_s > _BLOCKED_S:
            await asyncio.sleep(0)  # Yield twice. The loop polls its sockets after this iteration,
            await asyncio.sleep(0)  # and has read them before the end of the next.
        if (connection := self._connection) is None or connection.left.done() or not connection.stream.is_open:
            return None
        if (form := _form_of(command, connection.stream.is_binary)) is None:
            return None
        call = _Call(request, nodes, asyncio.Future(loop=self._loop), now)
        connection.add(next(self._ids), call, request.wait_s, form, command.stamp)
        connection.write_soon()
        sent_at_ns = self._http.clock.now_ns()
        answer = await call.answer
        if isinstance(answer, dict):
            if "timestamp" in answer:
                self._http.clock.executed(sent_at_ns, answer["timestamp"])
            nodes.heard(answer["log_index"] or 0)
            return answer
        is_refusal = isinstance(answer, ProblemError) and answer.status not in (418, 429)
        if is_refusal and answer.code != "stamp_refused" and not another_may_serve(answer):
            return None  # HTTP has a report for a refused command.
        raise answer

    async def _wait_until_open(self, now: float) -> None:
        if self.task is None or (self.task.done() and now > self._began_at + IDLE_S):
            self._is_settled.clear()
            self._began_at, self._early_calls = now, count()
            self.task = asyncio.create_task(self._run(), name="connection of calls")
        opening_s = OPENING_S if next(self._early_calls) < MAX_REQUESTS else BURST_OPENING_S
        if not self._is_settled.is_set() and now < self._began_at + opening_s:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(self._began_at + opening_s):
                    await self._is_settled.wait()

    async def _run(self) -> None:
        """Opens the connection, and reads its answers until it is idle or ends."""
        http, connection, reason = self._http, None, "the client was closed"
        try:
            if http.has_loop_ended():
                return
            stream = await open_connection(http, self._url, "json", wants_binary=True, pings=False)
            connection = OrderConnection(stream, http, _answer, self._check)
            if stream.is_binary or http.takes_stamps(self._url):
                self._connection = connection
                self._is_settled.set()
                await connection.run()
        except RaftbookError as error:
            reason = str(error)
        finally:
            self._connection = None
            self._is_settled.set()
            if connection is not None:
                connection.end(reason)
                await connection.stream.close()

    def _check(self, silent_s: float) -> None:
        """Closes an idle connection, drops one with an overdue answer, and probes the nodes if an answer is late."""
        connection, now = self._connection, self._loop.time()
        assert connection is not None
        assert self.task is not None
        if not connection.waiting and (connection.left.done() or now >= self._used_at + IDLE_S):
            self._connection = None
            self.task.cancel()
        for call in connection.waiting.values():
            call.waited_s += STEP_S
            # A busy program has few steps, but its promises use the loop's time. After a step, the socket was read.
            limit_s = call.request.timeout_s if silent_s >= call.waited_s else call.request.max_timeout_s
            is_overdue = call.waited_s >= STEP_S and now >= call.sent_at + limit_s
            is_late = silent_s >= SUSPECT_S or (silent_s >= STEP_S and now >= call.sent_at + SUSPECT_S)
            if is_overdue or min(call.waited_s, silent_s) >= call.request.timeout_s:
                connection.end("no answer in time")
                connection.abort("no answer in time")
                return
            if is_late and len(call.nodes) > 1 and not call.has_moved:
                connection.probe(partial(self._leave_if_failed, connection, call.nodes))

    async def _leave_if_failed(self, connection: OrderConnection[_Call], nodes: Nodes) -> None:
        """Ends the wait of the stamped calls once the client has left the node. They are safe to send elsewhere."""
        await leave_if_failed(self._http, nodes, self._url)
        for call in connection.waiting.values():
            if call.nodes is nodes:
                call.has_moved = True
                if call.request.may_be_dropped:
                    _answer(call, not_ready(self._url))


class CallConnections(dict[str, CallConnection]):
    """The connections of one event loop's calls, by URL. Close `http` first, so that no new one opens."""

    def __init__(self, http: HttpExchange) -> None:
        self._http = http

    def __missing__(self, url: str) -> CallConnection:
        return self.setdefault(url, CallConnection(self._http, url))

    async def close(self) -> None:
        if tasks := [one.task for one in self.values() if one.task is not None and one.task.cancel()]:
            await asyncio.wait(tasks)


def _answer(call: _Call, answer: Report | RaftbookError) -> None:
    if not call.answer.done():
        call.answer.set_result(answer)


def _may_use_websocket(command: Outgoing, wait_s: float, nodes: Nodes) -> bool:
    """Whether a lost connection does the command no harm. An instance or a gateway gets only stamped commands."""
    if not isinstance(op := command.document.get("op"), str) or op not in _OPERATIONS:
        return False
    if nodes.is_instance or nodes.is_gateway:
        return command.stamp is not None and wait_s > 0
    return command.is_repeatable or op in ORDER_OPERATIONS


def _form_of(command: Outgoing, is_binary: bool) -> Form | None:
    """Returns None for a command that a message cannot hold, or that has a field with a name of the message's own."""
    document = command.document
    if is_binary and (binary := order_bytes(document)):
        return binary
    if not (is_binary or command.stamp is not None) or not _ENVELOPE.isdisjoint(document):
        return None
    try:
        return document if len(encoded(document)) + _ENVELOPE_BYTES <= MAX_COMMAND_JSON_BYTES else None
    except InvalidCommandError:
        return None
