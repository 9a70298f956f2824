"""Sends commands over a WebSocket (a "line"), for sessions and for calls with one command. It never resends."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import count
from math import inf
from typing import Any, Final

from raftbook.client.policy.failures import LostAnswerError, lost_if_taken
from raftbook.client.policy.nodes import Nodes, another_may_serve
from raftbook.client.sending.batch_sender import PlannedRequest
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.transport.binary import ORDER_OPERATIONS, order_bytes
from raftbook.client.transport.health import SUSPECT_S, leave_if_failed, not_ready
from raftbook.client.transport.http import MAX_REQUESTS, HttpExchange
from raftbook.client.transport.stream_connection import (
    StreamConnection,
    StreamEndedError,
    encoded,
    open_connection,
    problem_of_message,
)
from raftbook.errors import InvalidCommandError, ProblemError, RaftbookError
from raftbook.formats.binary.requests import encode_request
from raftbook.formats.json import MAX_COMMAND_JSON_BYTES, OPERATIONS
from raftbook.vocabulary.stamps import Stamp
lazy from raftbook.client.values.documents import Report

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
_ARRIVING_S: Final = 1.0
"""A late answer counts as still arriving if a piece of a message came within this time."""
_LEAST_PART: Final = 64
"""`Line.read` yields to the event loop between answers only while at least this many commands are unanswered.

With fewer, the callers would send their next commands in small groups, which makes many small log entries.
"""
_OPERATIONS: Final = frozenset(OPERATIONS) - {"correct_trade"}
"""While a node looks up the trade of a correction, it holds up the later commands of that connection."""
_ENVELOPE: Final = frozenset({"request_id", "stamp", "wait", "wait_s"})
_MOST_BYTES: Final = MAX_COMMAND_JSON_BYTES - 200
"""The largest command that leaves room for the fields of `_ENVELOPE` in a message."""
type Form = bytes | Mapping[str, object]
"""A command in binary, or its JSON fields."""


class Line[T]:
    """Sends commands over one WebSocket, and matches the answers to them.

    `waiting` holds the caller's tag for each command, by request id. `answered` gets each tag once, with the report or
    the error.
    """

    def __init__(self, connection: StreamConnection, answered: Callable[[T, Report | RaftbookError], None]) -> None:
        self.connection = connection
        self.waiting: dict[int, T] = {}
        self.left: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        """A future that gets the reason as its result when this line should send no more commands."""
        self._answered = answered
        self._has_sent = False
        self._answers_since_write = 0

    async def write(self, requests: Sequence[Any]) -> None:
        """Sends results of `request_of`, in order. Put their tags into `waiting` first."""
        self._has_sent, self._answers_since_write = True, 0
        try:
            await self.connection.send_all(requests)
        except StreamEndedError as ended:
            self.leave(str(ended))

    async def read(self) -> None:
        """Reads answers until `leave` was called and no command waits. Raises StreamEndedError or ProblemError."""
        while self.waiting or not self.left.done():
            self._take(await self.connection.receive())
            # Do not yield if the connection is closing. Little time is left to read its last answers, and the callers
            # could use that time up.
            if _LEAST_PART <= len(self.waiting) <= self._answers_since_write and not self.left.done():
                self._answers_since_write = 0
                await asyncio.sleep(0)  # Half are answered. Let their callers make new commands,
                await asyncio.sleep(0)  # and send those, so that the nodes work while the rest is read.

    def _take(self, message: dict[str, Any]) -> None:
        request_id = message.get("request_id")
        if isinstance(request_id, int) and request_id in self.waiting:
            outcome: Any = message.get("report")
            if not isinstance(outcome, dict) or "status" not in outcome:
                error = message if message.get("type") == "error" else message.get("error")
                if not isinstance(error, dict):
                    return  # Ignore a message with neither report nor error. The command stays unanswered.
                outcome = lost_if_taken(self.connection.url, problem_of_message(error))
            self._answers_since_write += 1
            self._answered(self.waiting.pop(request_id), outcome)
        elif message.get("type") == "server_shutdown":
            self.leave(f"{self.connection.url} is shutting down")
        elif message.get("type") == "error" and request_id is None:
            raise problem_of_message(message)

    async def notice_stamps(self, http: HttpExchange) -> None:
        """Asks the node now and then whether it takes stamps. The cluster may be upgraded while the line is in use."""
        while self.connection.home is not None and not http.takes_stamps(self.connection.url):
            await asyncio.sleep(IDLE_S)
            if self._has_sent and not http.is_closed:
                self._has_sent = False
                with suppress(RaftbookError):
                    await http.ask_who(self.connection.url)

    def leave(self, reason: str) -> None:
        if not self.left.done():
            self.left.set_result(reason)

    def end(self, reason: str) -> None:
        """Stops using the line, and fails each unanswered command with LostAnswerError."""
        self.leave(reason)
        waiting, self.waiting = self.waiting, {}
        for tag in waiting.values():
            self._answered(tag, LostAnswerError(f"{self.connection.url} did not answer ({reason})"))


def request_of(request_id: int, wait_s: float, form: Form, stamp: Stamp | None) -> Any:
    if isinstance(form, bytes):
        return encode_request(request_id, round(1000 * wait_s), form, stamp)
    message = {**form, "request_id": request_id, "wait_s": round(wait_s, 3)}
    if stamp is not None:
        message["stamp"] = stamp.text()
    return message


class _Call:
    """A command that waits for its answer on a SharedLine. It stays there if its caller is canceled.

    Otherwise a caller with short timeouts would keep using a dead connection.
    """

    pieces: int | None = None
    """The value of `connection.pieces` at the last check, or None before the first."""

    def __init__(self, request: PlannedRequest, nodes: Nodes, now: float, outcome: asyncio.Future[Any]) -> None:
        self.request, self.nodes, self.outcome, self.sent_at = request, nodes, outcome, now
        self.step_s = min(_ARRIVING_S, request.timeout_s / 2)
        self.check_at = now + request.timeout_s - self.step_s
        self.suspect_at = now + SUSPECT_S if len(nodes) > 1 else inf


class SharedLine:
    """The line that a client's calls share at one node.

    A command on a line costs much less than an HTTP request. The first command for a node goes over HTTP, and a second
    one within IDLE_S opens the line. The commands of one loop iteration leave in one write. They share one timer, and
    one watch on the node.
    """

    def __init__(self, http: HttpExchange, url: str) -> None:
        self._http, self._url, self._loop = http, url, asyncio.get_running_loop()
        self.task: asyncio.Task[None] | None = None
        self._line: Line[_Call] | None = None
        self._is_settled = asyncio.Event()
        """Set once the line is open, or has failed to open."""
        self._used_at = self._began_at = -inf
        self._ids, self._early_calls = count(1), count()
        self._queued: list[Any] = []
        self._writing: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._due_at = inf
        self._watch: tuple[_Call, asyncio.Task[None]] | None = None
        """The call that has made the node suspect, and the task that probes the nodes until that call is answered."""

    async def submit(self, request: PlannedRequest, nodes: Nodes) -> Report | None:
        """Sends the one command of a request, and returns its report. Returns None if it must go over HTTP instead.

        Raises ProblemError if the node takes no such request now. Raises LostAnswerError if the node
        may have accepted it.
        """
        command, now = request.commands[0], self._loop.time()
        if not _may_take_line(command, request.wait_s, nodes):
            return None
        pause_s, self._used_at = now - self._used_at, now
        if pause_s > IDLE_S or self._http.is_closed:
            return None
        if self._line is None:
            await self._wait_until_open(now)
        elif pause_s > _BLOCKED_S:
            await asyncio.sleep(0)  # Yield twice. The loop polls its sockets after this iteration,
            await asyncio.sleep(0)  # and has read them before the end of the next.
        if (line := self._line) is None or line.left.done() or not line.connection.is_open:
            return None
        if (form := _form_of(command, is_binary=line.connection.is_binary)) is None:
            return None
        call = _Call(request, nodes, self._loop.time(), self._loop.create_future())
        line.waiting[request_id := next(self._ids)] = call
        if not self._queued:
            self._writing = self._loop.create_task(self._write(line))
        self._queued.append(request_of(request_id, request.wait_s, form, command.stamp))
        self._check_by(min(call.check_at, call.suspect_at))
        sent_at_ns = self._http.clock.now_ns()
        outcome: Report | RaftbookError = await call.outcome
        if isinstance(outcome, dict):
            if "timestamp" in outcome:
                self._http.clock.executed(sent_at_ns, outcome["timestamp"])
            nodes.heard(outcome["log_index"] or 0)
            return outcome
        is_refusal = isinstance(outcome, ProblemError) and outcome.status not in (418, 429)
        if is_refusal and outcome.code != "stamp_refused" and not another_may_serve(outcome):
            return None  # HTTP has a report for a refused command.
        raise outcome

    async def _wait_until_open(self, now: float) -> None:
        if self.task is None or (self.task.done() and now > self._began_at + IDLE_S):
            self._is_settled.clear()
            self._began_at, self._early_calls = now, count()
            self.task = asyncio.create_task(self._run(), name="shared line")
        opening_s = OPENING_S if next(self._early_calls) < MAX_REQUESTS else BURST_OPENING_S
        if not self._is_settled.is_set() and now < self._began_at + opening_s:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(self._began_at + opening_s):
                    await self._is_settled.wait()

    async def _run(self) -> None:
        """Opens the line, and reads its answers until it is idle or ends."""
        http, line, noticing, reason = self._http, None, None, "the client was closed"
        try:
            if http.has_loop_ended():
                return
            line = Line(await open_connection(http, self._url, "json", wants_binary=True, pings=False), self._answered)
            if line.connection.is_binary or http.takes_stamps(self._url):
                self._line, noticing = line, asyncio.create_task(line.notice_stamps(http))
                self._is_settled.set()
                while line.waiting or (not line.left.done() and self._loop.time() < self._used_at + IDLE_S):
                    with suppress(TimeoutError):
                        async with asyncio.timeout(IDLE_S):
                            await line.read()
        except RaftbookError as error:
            reason = str(error)
        finally:
            self._line = None
            self._is_settled.set()
            if noticing is not None:
                noticing.cancel()
            if line is not None:
                line.end(reason)
                await line.connection.close()

    async def _write(self, line: Line[_Call]) -> None:
        queued, self._queued = self._queued, []
        await line.write(queued)

    def _answered(self, call: _Call, outcome: Report | RaftbookError) -> None:
        if not call.outcome.done():
            call.outcome.set_result(outcome)
        if self._watch is not None and self._watch[0] is call:
            self._watch[1].cancel()
            self._watch = None
            self._check_by(self._loop.time())

    def _check_by(self, time: float) -> None:
        if time < self._due_at:
            if self._timer is not None:
                self._timer.cancel()
            self._due_at, self._timer = time, self._loop.call_at(time, self._check)

    def _check(self) -> None:
        """Ends the line if an answer is overdue, and watches the node if one is late.

        A call is checked twice, and again while bytes are still arriving. That extra wait lets a blocked event loop
        read an answer that has already arrived.
        """
        now, self._due_at = max(self._due_at, self._loop.time()), inf
        if (line := self._line) is None:
            return
        for call in line.waiting.values():
            if call.check_at <= now:
                is_arriving = call.pieces != line.connection.pieces and now < call.sent_at + call.request.patience_s
                if call.pieces is not None and not is_arriving:
                    line.end("no answer in time")
                    line.connection.abort()
                    return
                call.pieces, call.check_at = line.connection.pieces, now + call.step_s
            if self._watch is None and call.suspect_at <= now:
                self._watch = call, asyncio.create_task(self._leave_if_failed(line, call.nodes), name="watch the node")
            self._check_by(call.check_at if self._watch else min(call.check_at, call.suspect_at))

    async def _leave_if_failed(self, line: Line[_Call], nodes: Nodes) -> None:
        """Ends the wait of the stamped calls once the client has left the node. They are safe to send elsewhere."""
        await leave_if_failed(self._http, nodes, self._url)
        self._watch = None
        for call in line.waiting.values():
            if call.nodes is nodes:
                call.suspect_at = inf
                if call.request.may_be_dropped:
                    self._answered(call, not_ready(self._url))


class Lines(dict[str, SharedLine]):
    """The shared lines of one event loop, by URL. Close `http` first, so that no new line opens."""

    def __init__(self, http: HttpExchange) -> None:
        self._http = http

    def __missing__(self, url: str) -> SharedLine:
        return self.setdefault(url, SharedLine(self._http, url))

    async def close(self) -> None:
        if tasks := [line.task for line in self.values() if line.task is not None and line.task.cancel()]:
            await asyncio.wait(tasks)


def _may_take_line(command: Outgoing, wait_s: float, nodes: Nodes) -> bool:
    """Whether a lost line does the command no harm. An instance or a gateway gets only stamped commands on a line."""
    if not isinstance(op := command.document.get("op"), str) or op not in _OPERATIONS:
        return False
    if nodes.is_instance or nodes.is_gateway:
        return command.stamp is not None and wait_s > 0
    return command.is_repeatable or op in ORDER_OPERATIONS


def _form_of(command: Outgoing, *, is_binary: bool) -> Form | None:
    """Returns None for a command that a message cannot hold, or that has a field with a name of the message's own."""
    document = command.document
    if is_binary and (binary := order_bytes(document)):
        return binary
    if (is_binary or command.stamp is not None) and _ENVELOPE.isdisjoint(document):
        with suppress(InvalidCommandError):
            return document if len(encoded(document)) <= _MOST_BYTES else None
    return None
