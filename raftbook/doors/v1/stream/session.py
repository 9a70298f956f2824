"""Connections and their requests. The streams of a node and of a gateway to shards share this."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import Final

import structlog
from starlette.requests import Request as HttpRequest
from starlette.responses import Response
from starlette.routing import Route
from starlette.websockets import WebSocket

from raftbook.config.cluster import LimitsConfig
from raftbook.desk.entry import PATH, unexpected
from raftbook.desk.feeds.outlet import FrameSocket, StreamConnection
from raftbook.doors.v1.stream.requests import (
    NO_REQUEST_ID,
    Request,
    channel_in,
    read_fields,
    read_request,
    shown_request_id,
)
from raftbook.errors import BusyError, InvalidCommandError, ProblemError, RaftbookError
from raftbook.feed import Channel
from raftbook.json_format import OPERATIONS, Json
from raftbook.server.formats.frames import Encoding
from raftbook.server.formats.problems import problem_json, problem_of, problem_response
from raftbook.vocabulary.commands import CancelAll

_log = structlog.get_logger()

FRAMES_EXTENSION: Final = "raftbook.frames"
"""The ASGI extension that has the server's WebSocket protocol."""
INTERNAL_ERROR: Final = 1011
POLICY_VIOLATION: Final = 1008
MAX_MALFORMED_IN_A_ROW: Final = 16


class Session(ABC):
    """One connection. Its messages are taken one after the other."""

    def __init__(self, socket: FrameSocket, limits: LimitsConfig) -> None:
        self._socket = socket
        self._limits = limits
        self._connection = StreamConnection(socket, Encoding.JSON, limits.subscriber_backlog_bytes)
        self._malformed_in_a_row = 0
        self._is_taking = False
        socket.on_leave = lambda: self._connection.say(self._farewell())

    @abstractmethod
    async def _take(self, data: bytes, encoding: Encoding) -> None:
        """Carries out a message, or begins to. The next one is taken when this returns."""

    @abstractmethod
    def _farewell(self) -> Json:
        """The last message before the node leaves."""

    async def run(self, websocket: WebSocket) -> None:
        """Returns when the connection has ended."""
        while (message := await websocket.receive())["type"] != "websocket.disconnect":
            self._is_taking = True
            # Do not listen to a client that does not read its answers.
            await self._socket.drained()
            text = message.get("text")
            if text is None:
                await self._take(message["bytes"], Encoding.CBOR)
            else:
                await self._take(text.encode(), Encoding.JSON)
            self._is_taking = False

    def _count_malformed(self) -> None:
        """Ends the connection if the client sends nothing else."""
        self._malformed_in_a_row += 1
        if self._malformed_in_a_row == MAX_MALFORMED_IN_A_ROW:
            self._socket.end(POLICY_VIOLATION, f"{MAX_MALFORMED_IN_A_ROW} malformed frames in a row")

    async def end(self) -> None:
        """Call this after `run`."""
        # Without these references, the socket does not keep the session in memory.
        self._socket.is_busy = self._socket.on_leave = self._socket.take_texts = None


class StreamServer(ABC):
    """All connections to a WebSocket of this process."""

    connections = 0

    def http_routes(self) -> list[Route]:
        return [Route(PATH, _upgrade_required, methods=["GET"])]

    @abstractmethod
    async def serve(self, websocket: WebSocket) -> None:
        """Serves one connection, from its handshake to its end."""

    async def _converse(self, websocket: WebSocket, begin: Callable[[FrameSocket], Session]) -> None:
        socket: FrameSocket = websocket.scope["extensions"][FRAMES_EXTENSION]
        await websocket.accept()
        self.connections += 1
        try:
            session = begin(socket)
            try:
                await session.run(websocket)
            finally:
                await session.end()
        except Exception as error:  # noqa: BLE001 (it ends only this connection)
            unexpected(error)
            socket.end(INTERNAL_ERROR, "the server had an internal error; its log has the details")
        finally:
            self.connections -= 1


async def _upgrade_required(_: HttpRequest) -> Response:
    problem = ProblemError(426, "upgrade_required", "this endpoint is a WebSocket; connect to it with ws:// or wss://")
    return problem_response(problem, {"Upgrade": "websocket", "Connection": "Upgrade"})


class StreamSession(Session):
    """A connection to /v1/stream."""

    def __init__(self, socket: FrameSocket, limits: LimitsConfig) -> None:
        super().__init__(socket, limits)
        self._canceled_at_end: dict[str, CancelAll] = {}
        """By account: commands to enter when the connection has ended."""
        socket.is_busy = lambda: self._outstanding > 0

    def _farewell(self) -> Json:
        return {"type": "server_shutdown"}

    @property
    @abstractmethod
    def _outstanding(self) -> int:
        """How many commands have no answer yet."""

    @abstractmethod
    async def _submit(self, request: Request) -> None:
        """Submits the command. Its answer follows later. Returns when the next command may be submitted."""

    @abstractmethod
    async def _subscribe(
        self, request: Request, channel: Channel, from_sequence: int | None, interval_s: float
    ) -> None: ...

    @abstractmethod
    async def _unsubscribe(self, channel: Channel) -> int | None:
        """Ends the subscription. Returns its position, or None if there was no such subscription."""

    @abstractmethod
    def _authenticate(self, fields: Mapping[str, object]) -> Json: ...

    @abstractmethod
    def _check_authenticated(self) -> None:
        """Raises a 401 problem if the client still has to authenticate."""

    @abstractmethod
    def _check_submit(self, command: CancelAll) -> None:
        """Raises a 403 problem if the client may not submit the command."""

    @abstractmethod
    async def _cancel_all(self, command: CancelAll) -> None:
        """Enters the command. The client is gone, so nobody gets the answer."""

    @abstractmethod
    async def _close(self) -> None:
        """Ends the subscriptions. The client's commands are executed, but get no answer."""

    async def end(self) -> None:
        await super().end()
        await self._close()
        for command in self._canceled_at_end.values():
            try:
                await self._cancel_all(command)
            except RaftbookError as error:
                _log.warning("orders not canceled after a disconnection", account=command.account, error=str(error))

    async def _take(self, data: bytes, encoding: Encoding) -> None:
        self._connection.encoding = encoding
        request = Request("", {}, NO_REQUEST_ID, encoding)
        try:
            request = read_request(data, encoding)
            await self._carry_out(request)
        except Exception as error:  # noqa: BLE001 (told by `_refuse`)
            if self._refuse(error, request).code == InvalidCommandError.code:
                self._count_malformed()
                return
        self._malformed_in_a_row = 0

    async def _carry_out(self, request: Request) -> None:
        if request.op in OPERATIONS:
            self._check_authenticated()
            if self._outstanding >= self._limits.max_outstanding_per_connection:
                raise BusyError(
                    f"{self._outstanding} commands of this connection are waiting for an answer, which is the limit; "
                    "wait for some of the answers"
                )
            await self._submit(request)
            return
        fields = read_fields(request)
        if request.op not in ("authenticate", "ping"):
            self._check_authenticated()
        match request.op:
            case "authenticate":
                self._answer(request, {"type": "authenticated", **self._authenticate(fields)})
            case "ping":
                self._answer(request, {"type": "pong"})
            case "cancel_on_disconnect":
                command = CancelAll(fields["account"])
                self._check_submit(command)
                if command.account not in self._canceled_at_end:
                    self._check_room(len(self._canceled_at_end), "accounts whose orders it cancels")
                self._canceled_at_end[command.account] = command
                self._answer(request, {"type": request.op, "account": command.account})
            case "subscribe":
                interval_s = (fields["interval_ms"] or 0) / 1000
                await self._subscribe(request, channel_in(fields), fields["from_sequence"], interval_s)
            case "unsubscribe":
                channel = channel_in(fields)
                position = await self._unsubscribe(channel)
                if position is None:
                    raise ProblemError(409, "not_subscribed", "this connection has no such subscription")
                self._answer(request, {**channel.names(), "type": "unsubscribed", "sequence": position})

    def _check_room(self, count: int, what: str = "subscriptions") -> None:
        """Raises a 429 problem if a connection with `count` of `what` may have no more."""
        if count >= self._limits.max_subscriptions_per_connection:
            detail = f"this connection has {count} {what}, which is the limit; open another connection for more"
            raise ProblemError(429, "too_many_subscriptions", detail)

    def _answer(self, request: Request, answer: Json) -> None:
        if request.request_id is not NO_REQUEST_ID:
            answer = {**answer, "request_id": request.request_id}
        self._connection.say(answer, request.encoding)

    def _refuse(self, error: Exception, request: Request) -> ProblemError:
        """Sends the problem to the client, and returns it."""
        problem = problem_of(error) if isinstance(error, RaftbookError) else unexpected(error)
        if request.op in OPERATIONS:
            answer: Json = {"request_id": shown_request_id(request.request_id), "error": problem_json(problem)}
        else:
            answer = {"type": "error", "code": problem.code, "detail": problem.detail, **problem.members}
            if request.request_id is not NO_REQUEST_ID:
                answer["request_id"] = request.request_id
        self._connection.say(answer, request.encoding)
        return problem
