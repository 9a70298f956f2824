"""The asynchronous client, adapted to call the API handlers directly instead of over HTTP and WebSockets."""

import asyncio
from collections.abc import Coroutine, Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote

import httpx2
import msgspec
from websockets.frames import Frame
from websockets.protocol import Protocol, Side

from raftbook.client.client import RaftbookClient
from raftbook.client.connection import ClusterConnection
from raftbook.client.policy.nodes import Nodes, may_have_been_taken
from raftbook.client.sending.outgoing import Outgoing, outcome_unknown
from raftbook.client.sending.own_account import OwnAccount
from raftbook.client.sending.sender import Mode
from raftbook.client.transport.authentication import Authenticator, ClusterClock
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.membership import Membership
from raftbook.client.transport.stream_connection import Message, StreamConnection, StreamEndedError, Streams, encoded
from raftbook.client.values.answers import Answer, answer_of, refusal
from raftbook.errors import UnreachableError
from raftbook.extras.sandbox.memory.calls import Calls
from raftbook.extras.sandbox.memory.service import NODE, MemoryService
from raftbook.security.signing import CLUSTER_HEADER, CLUSTER_ID_HEADER, LOG_TIME_HEADER, NODE_HEADER
from raftbook.serving.server.conversation import Begin
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER
lazy from raftbook.client.values.documents import Report

URL: Final = f"http://{NODE.api_address}"


class MemoryClient(RaftbookClient):
    """The client of an exchange in memory."""

    _connection: _MemoryConnection

    def __init__(
        self, service: MemoryService, id_count: int = 0, log_index: int = 0, account: str | None = None
    ) -> None:
        self._connection = _MemoryConnection(_Link(service, id_count), account)
        self._connection.nodes.heard(log_index)

    def saved(self) -> tuple[int, int, str | None]:
        """Returns the constructor arguments that restore this client in a copy of the exchange."""
        return self._connection.link.id_count, self.log_index, self._connection.own.given


class _MemoryConnection(ClusterConnection):
    """Sends each request once: no answer is lost, and there is one node."""

    def __init__(self, link: _Link, account: str | None) -> None:
        super().__init__(link, nodes := Nodes([URL]), Membership(nodes), OwnAccount(account))
        self.link = link
        self.nodes.learn(())

    async def submit(
        self,
        documents: Sequence[Mapping[str, object]],
        wait_s: float,
        mode: Mode = Mode.CALL,
        busy_s: float | None = None,
    ) -> list[Report]:
        if mode is not Mode.CALL:
            return await super().submit(documents, wait_s, mode, busy_s)
        calls = self.link.calls_at(self.nodes.current)
        status, log_index, _, body = await calls.call("POST", "/v1/commands", (), encoded(documents))
        if status != 200:
            problem = refusal(URL, status, body)
            if may_have_been_taken(problem):
                raise outcome_unknown([*map(Outgoing, documents)], str(problem))
            raise problem
        self.nodes.heard(log_index or 0)
        return self.http.outcomes.reported(msgspec.json.decode(body))

    async def ask(self, path: str, parameters: dict[str, str], wait_s: float = 0.0) -> Answer:
        answer = await self.link.request(self.nodes.current, "GET", path, parameters, timeout_s=wait_s)
        self.nodes.heard(answer.log_index)
        return answer

    def streams(self, *, wants_binary: bool = False) -> Streams:  # noqa: ARG002 (there are no bytes to save)
        return _Streams(self.link, self.nodes, "json", self.learn_cluster)


class _Clock(ClusterClock):
    __slots__ = ("_service",)

    def __init__(self, service: MemoryService) -> None:
        super().__init__()
        self._service = service

    def now_ns(self) -> int:
        return self._service.log_time_now


class _Headers(httpx2.Headers):
    """Looks headers up in a dict with lower-case names. httpx2's own lookup takes longer than a whole read."""

    def __init__(self, by_name: dict[str, str]) -> None:
        self._by_name = by_name

    def get(self, key: str, default: Any = None) -> Any:
        return self._by_name.get(key.lower(), default)

    def __contains__(self, key: Any) -> bool:
        return key.lower() in self._by_name

    def __getattr__(self, name: str) -> Any:
        """Initializes httpx2's attributes lazily, when another of its methods first needs them."""
        super().__init__(object.__getattribute__(self, "_by_name"))
        return object.__getattribute__(self, name)


class _Link(HttpExchange):
    """Calls the API's handlers in place of HTTP. Its generated client order ids are the same in each run."""

    def __init__(self, service: MemoryService, id_count: int) -> None:
        super().__init__(Authenticator(None), None, httpx2.AsyncBaseTransport())
        self.id_count = id_count
        self.clock = _Clock(service)
        self._calls = Calls(service)
        self._headers = {
            "content-type": JSON,
            NODE_HEADER.lower(): service.origin,
            CLUSTER_HEADER.lower(): quote(service.config.cluster.name),
            CLUSTER_ID_HEADER.lower(): service.cluster_id,
        }

    def new_id(self) -> str:
        self.id_count += 1
        return f"cl-{self.id_count:024x}"

    def calls_at(self, url: str) -> Calls:
        if url != URL:
            raise UnreachableError(f"an exchange in memory cannot reach {url}; use raftbook.connect() for a cluster")
        return self._calls

    async def request(
        self, url: str, method: str, path: str, parameters: dict[str, str], content: bytes | None = None, **_: object
    ) -> Answer:
        texts = tuple(zip(parameters, map(str, parameters.values()), strict=True))
        status, log_index, own, body = await self.calls_at(url).call(method, path, texts, content or b"")
        headers = {**self._headers, LOG_TIME_HEADER.lower(): str(self.clock.now_ns())}
        for name, value in own.items():
            headers[name.lower()] = value
        if log_index is not None:
            headers[LOG_INDEX_HEADER.lower()] = str(log_index)
        return answer_of(url, status, _Headers(headers), body)


class _Streams(Streams):
    http: _Link

    async def connect(self, url: str) -> StreamConnection:
        opened = await self.http.calls_at(url).open_stream()
        if isinstance(opened, tuple):
            status, _, _, body = opened
            raise refusal(url, status, body)
        return _Connection(url, self.http, opened)


class _Connection(StreamConnection):
    """An in-memory WebSocket that is both the client's end and the server's. It queues messages without limit."""

    buffered_bytes = pieces = 0
    is_binary = False
    _encoding = "json"

    def __init__(self, url: str, link: _Link, begin: Begin) -> None:
        self.url = url
        self._http = link
        self._messages: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._parser = Protocol(Side.CLIENT, max_size=None)
        self._ended_by: StreamEndedError | None = None
        self._tasks: list[asyncio.Task[None]] = []
        """Server-side tasks that must finish before the next message is handled."""
        self._conversation = begin(self)
        link.streams.add(self)

    @property
    def is_open(self) -> bool:
        return self._ended_by is None

    # The client's end.

    async def _send(self, messages: Sequence[Message]) -> None:
        for message, is_text in messages:
            await self._finish_tasks()
            if self._ended_by is not None:
                raise self._ended_by
            self._conversation.take([message], is_text)

    async def receive(self) -> dict[str, object]:
        if (message := await self._messages.get()) is None:
            self._messages.put_nowait(None)
            assert self._ended_by is not None
            raise self._ended_by
        return msgspec.json.decode(message, type=dict[str, object])

    def abort(self) -> None:
        self.end(1000, "")

    async def close(self) -> None:
        self.abort()
        await self._finish_tasks()

    async def _finish_tasks(self) -> None:
        while self._tasks:
            await asyncio.shield(self._tasks.pop(0))  # A canceled caller must not cancel the server's work.

    # The server's end.

    @property
    def is_listening(self) -> bool:
        return self.is_open

    @property
    def is_busy(self) -> bool:
        return self._conversation.is_busy

    def write_frames(self, frames: bytes) -> None:
        if self.is_open:
            self._parser.receive_data(frames)
            for frame in self._parser.events_received():
                assert isinstance(frame, Frame)
                self._messages.put_nowait(bytes(frame.data))

    def write_pieces(self, pieces: Sequence[bytes], /) -> None:
        self.write_frames(b"".join(pieces))

    def hold(self, work: Coroutine[None, None, None]) -> None:
        self._tasks.append(asyncio.create_task(work))

    def end(self, code: int, reason: str) -> None:
        if self.is_open:
            self._ended_by = StreamEndedError(f"the stream was closed ({code} {reason})", code)
            self._http.streams.discard(self)
            self._messages.put_nowait(None)
            self.hold(self._conversation.closed())
