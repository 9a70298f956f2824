"""Clients that send one large request, and wait for all of its answer.

They do not parse a long answer. That would hold up the small requests, which are timed in the same process.
"""

import asyncio
import contextlib
import re
import time
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from itertools import count, islice
from typing import Any, Final

import msgspec

from raftbook.extras.bench.kit.load import BinanceWebSocket, BinaryWebSocket, WebSocket, binary_frames, client_frame
from raftbook.extras.bench.kit.load import http_request as _request
from raftbook.extras.bench.kit.measurement import BenchmarkFailedError
from raftbook.extras.fix.codec.codec import SOH, framed, time_text
from raftbook.formats.binary import ACCEPTED, INSTRUMENT, MAX_COMMANDS, MAX_WAIT_MS
from raftbook.formats.binary.requests import encode_request
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import Command

FILLING_CONNECTIONS: Final = 4
_END_OF_HEAD: Final = b"\r\n\r\n"
_KEPT_BYTES: Final = 1 << 18
_PING: Final = 0x89
_PONG: Final = b"\x8a\x80" + bytes(4)

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@contextlib.asynccontextmanager
async def connected(address: str, greeting: bytes = b"", source: str | None = None) -> AsyncIterator[Streams]:
    """Opens a connection from the address `source`. With the handshake `greeting`, it becomes a WebSocket."""
    local = None if source is None else (source, 0)
    reader, writer = await asyncio.open_connection(*address.split(":"), limit=_KEPT_BYTES, local_addr=local)
    try:
        if greeting:
            writer.write(greeting)
            await reader.readuntil(_END_OF_HEAD)
        yield reader, writer
    except asyncio.IncompleteReadError as error:
        raise BenchmarkFailedError(f"the node at {address} has closed a connection") from error
    finally:
        writer.close()


async def _beginning(reader: asyncio.StreamReader, size_bytes: int) -> bytes:
    """Reads `size_bytes` bytes, and returns at most the first _KEPT_BYTES of them."""
    first = await reader.readexactly(min(size_bytes, _KEPT_BYTES))
    for left in range(size_bytes - len(first), 0, -_KEPT_BYTES):
        await reader.readexactly(min(left, _KEPT_BYTES))
    return first


async def http_answer(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    """Reads an HTTP answer. Returns its status and the beginning of its body."""
    head = await reader.readuntil(_END_OF_HEAD)
    return int(head[9:12]), await _beginning(reader, int(re.findall(rb"content-length: (\d+)", head.lower())[0]))


async def _message(streams: Streams) -> bytes:
    """Reads the next WebSocket message, and returns its beginning."""
    reader, writer = streams
    while True:
        kind, size = await reader.readexactly(2)
        size = size if size < 126 else int.from_bytes(await reader.readexactly(2 if size == 126 else 8), "big")
        message = await _beginning(reader, size)
        if kind != _PING:
            return message
        writer.write(_PONG)


def _check(answer: bytes, expected: bytes, request: object) -> bytes:
    if expected not in answer:
        raise BenchmarkFailedError(f"{request} was answered with {answer[:600]!r}")
    return answer


async def ask(address: str, method: str, path: str, document: object = None, expected: bytes = b"") -> bytes:
    """Sends an HTTP request. Returns the beginning of the answer, which must contain `expected`."""
    async with connected(address) as (reader, writer):
        writer.write(_request(method, path, document))
        status, body = await http_answer(reader)
    if status != 200:
        raise BenchmarkFailedError(f"{method} {path} was answered with {status}, {body[:600]!r}")
    return _check(body, expected, f"{method} {path}")


async def subscribe(address: str, fields: Mapping[str, object]) -> None:
    """Subscribes to a channel, and waits for its first message."""
    async with connected(address, WebSocket.greeting) as streams:
        streams[1].write(client_frame({"op": "subscribe", **fields}))
        _check(await _message(streams), b'"sequence":', fields)


@contextlib.asynccontextmanager
async def listening(address: str, channels: Sequence[Mapping[str, object]]) -> AsyncIterator[None]:
    """Subscribes to each channel on a connection of its own, and reads all that comes after its snapshot."""

    async def read_on(streams: Streams) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):  # The node drops a slow reader.
            while True:
                await _message(streams)

    async with contextlib.AsyncExitStack() as stack:
        for fields in channels:
            streams = await stack.enter_async_context(connected(address, WebSocket.greeting))
            streams[1].write(client_frame({"op": "subscribe", **fields}))
            _check(await _message(streams), b'"sequence":', fields)
            stack.callback(asyncio.create_task(read_on(streams)).cancel)
        yield


async def ask_binance(address: str, account: str, method: str, **parameters: object) -> None:
    """Sends one request to Binance's WebSocket API. Keys are not enforced, so the account name is the API key."""
    signed = {"apiKey": account, "timestamp": time.time_ns() // 10**6, "recvWindow": 60_000, "signature": "anything"}
    async with connected(address, BinanceWebSocket.greeting) as streams:
        streams[1].write(client_frame({"id": 1, "method": method, "params": {**parameters, **signed}}))
        _check(await _message(streams), b'"status":200', method)


async def ask_fix(address: str, sender: str, target: str, kind: str, fields: str, expected: str) -> None:
    """Logs on over FIX, and sends one message. In `fields`, `|` stands for SOH. The answers must contain `expected`."""
    messages = [("A", "98=0|108=3600|141=Y|"), (kind, fields), ("1", "112=end|")]
    async with connected(address) as (reader, writer):
        for number, (its_kind, body) in enumerate(messages, 1):
            header = f"35={its_kind}|49={sender}|56={target}|34={number}|52={time_text(time.time_ns())}|"
            writer.write(framed((header + body).replace("|", SOH)))
        first = last = b""
        while b"\x01112=end" not in last and (data := await reader.read(_KEPT_BYTES)):
            first, last = first + data[: 1_000 - len(first)], last[-100:] + data
    _check(first, expected.replace("|", SOH).encode(), fields)
    _check(last[-600:], b"\x01112=end", fields)


async def fill_quickly(address: str, commands: Iterable[Command]) -> None:
    """Submits the commands over binary order entry, and expects their acceptance. Their order is not kept."""
    requests = (encode_request(at, MAX_WAIT_MS, encode_command(one)) for at, one in zip(count(), commands))
    await asyncio.gather(*(_fill(address, requests) for _ in range(FILLING_CONNECTIONS)))


async def _fill(address: str, requests: Iterator[bytes]) -> None:
    async with connected(address, BinaryWebSocket.greeting) as streams:
        while part := list(islice(requests, MAX_COMMANDS)):
            streams[1].write(binary_frames(part))
            unanswered = len(part)
            while unanswered:
                message = await _message(streams)
                kinds = [answer.kind for answer in BinaryWebSocket.decode(message)]
                unanswered -= kinds.count(ACCEPTED)
                if not {*kinds} <= {ACCEPTED, INSTRUMENT}:
                    answers: list[list[Any]] = msgspec.msgpack.decode(message)
                    other = next(one for one in answers if one[0] not in (ACCEPTED, INSTRUMENT))
                    raise BenchmarkFailedError(f"a command that fills the book was answered with {other}")
