"""The asynchronous client, with calls of a node's doors in place of HTTP and WebSockets."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator, Sequence
from itertools import count
from typing import Final
from urllib.parse import unquote, urlencode

import httpx
import msgspec
from starlette.types import Message, Scope

from raftbook.client.client import RaftbookClient
from raftbook.client.transport.answers import Answer, answer_of, refusal
from raftbook.client.transport.authentication import Authenticator, ClusterClock
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.stream_connection import StreamConnection, StreamEndedError, Streams
from raftbook.errors import UnreachableError
from raftbook.sandbox.memory.service import NODE, MemoryService
from raftbook.security.signing import STREAM_TARGET
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.server.conversation import IS_HANDSHAKE, Begin

URL: Final = f"http://{NODE.api_address}"

_LENGTH_BYTES: Final = {126: 2, 127: 8}
"""By the second byte of a frame: how many bytes with its length follow."""


class MemoryClient(RaftbookClient):
    def __init__(self, service: MemoryService) -> None:
        super().__init__(URL, transport=httpx.AsyncBaseTransport())
        self._http = self._link = _Link(service)

    def _streams(self, *, wants_binary: bool = False) -> Streams:  # noqa: ARG002 (there are no bytes to save)
        return _Streams(self._link, self._nodes, "json", self._learn_cluster)


class _Clock(ClusterClock):
    __slots__ = ("_service",)

    def __init__(self, service: MemoryService) -> None:
        super().__init__()
        self._service = service

    def now_ns(self) -> int:
        return self._service.log_time_now


class _Link(HttpExchange):
    """Its ids are the same in each run."""

    def __init__(self, service: MemoryService) -> None:
        super().__init__(Authenticator(None), None, httpx.AsyncBaseTransport())
        numbers = count(1)
        self.new_id = lambda: f"cl-{next(numbers):024x}"
        self.clock = _Clock(service)
        self._service = service
        self._app = NodeApp(service)
        self._app.desk.slices.may_fork = False  # The process is the caller's, and nobody else waits for the loop.

    async def _request(
        self,
        url: str,
        method: str,
        path: str,
        parameters: dict[str, str],
        content: bytes | None,
        timeout_s: float,  # noqa: ARG002 (no answer is lost)
    ) -> Answer:
        start, *parts = await self.call(url, {"method": method}, path, urlencode(parameters), content or b"")
        return answer_of(url, start["status"], httpx.Headers(start["headers"]), _body_of(parts))

    async def call(self, url: str, scope: Scope, path: str, query: str = "", body: bytes = b"") -> list[Message]:
        """The messages of the answer, as ASGI has them."""
        if url != URL:
            raise UnreachableError(f"an exchange in memory cannot reach {url}; use raftbook.connect() for a cluster")
        self._service.check_whole()
        path, _, given_query = path.partition("?")
        answer: list[Message] = []

        async def receive() -> Message:
            return {"type": "http.request", "body": body}

        async def send(message: Message) -> None:
            answer.append(message)

        request = {
            "type": "http",
            "scheme": "http",
            "path": unquote(path),
            "raw_path": path.encode(),
            "query_string": (query or given_query).encode(),
            "headers": [(b"content-type", b"application/json")] if body else [],
        }
        await self._app({**request, **scope}, receive, send)
        return answer


def _body_of(parts: list[Message]) -> bytes:
    return b"".join([part["body"] for part in parts])


class _Streams(Streams):
    http: _Link

    async def _connect(self, url: str) -> StreamConnection:
        start, *parts = await self.http.call(url, {"method": "GET", IS_HANDSHAKE: True}, STREAM_TARGET)
        if "begin" not in start:
            raise refusal(url, start["status"], _body_of(parts))
        return _Connection(url, self.http, start["begin"])


class _Connection(StreamConnection):
    """Both ends: the client's connection, and the door's Socket. It keeps every message until the client reads it."""

    buffered_bytes = 0
    is_binary = False
    _encoding = "json"

    def __init__(self, url: str, link: _Link, begin: Begin) -> None:
        self.url = url
        self._http = link
        self._messages: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._ended_by: StreamEndedError | None = None
        self._tasks: list[asyncio.Task[None]] = []
        """What the door has to finish before it takes the next message."""
        self._conversation = begin(self)
        link.streams.add(self)

    @property
    def is_open(self) -> bool:
        return self._ended_by is None

    # The client's end.

    async def _send(self, frame: bytes, *, is_text: bool) -> None:
        await self._finish_tasks()
        if self._ended_by is not None:
            raise self._ended_by
        self._conversation.take([frame], is_text)

    async def receive(self) -> dict[str, object]:
        if (message := await self._messages.get()) is None:
            self._messages.put_nowait(None)
            assert self._ended_by is not None
            raise self._ended_by
        return msgspec.json.decode(message, type=dict[str, object])

    async def close(self) -> None:
        self.end(1000, "")
        await self._finish_tasks()

    async def _finish_tasks(self) -> None:
        while self._tasks:
            await self._tasks.pop(0)

    # The door's end.

    @property
    def is_listening(self) -> bool:
        return self.is_open

    @property
    def is_busy(self) -> bool:
        return self._conversation.is_busy

    def write_frames(self, frames: bytes) -> None:
        for payload in _payloads(frames) if self.is_open else ():
            self._messages.put_nowait(payload)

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


def _payloads(frames: bytes) -> Iterator[bytes]:
    """Of the whole, unmasked frames that a door writes (server/formats/frames.py)."""
    end = 0
    while end < len(frames):
        size_bytes = frames[end + 1]
        begin = end + 2 + _LENGTH_BYTES.get(size_bytes, 0)
        end = begin + (int.from_bytes(frames[end + 2 : begin]) or size_bytes)
        yield frames[begin:end]
