"""The load generator.

In a closed loop, a fixed number of requests is outstanding, and each answer triggers the next. In an open loop
(`rate`), orders are sent on schedule, and latency counts from when each was due. So a node that stalls is charged for
all orders that were due meanwhile, which avoids "coordinated omission".

Ordinary clients use more CPU per request than a node does per order. So all requests are encoded before the
measurement, and answers are parsed only as far as needed.
"""

import asyncio
import contextlib
import re
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from http.client import HTTPConnection
from itertools import count, cycle, islice
from struct import Struct
from typing import Any, Final, Literal, NamedTuple, cast
from urllib.parse import urlencode

import msgspec

from raftbook.client.values.arguments import as_document
from raftbook.cluster.offline.node_folder import where_zeros_begin
from raftbook.engine import CancelOrder, Command, NewOrder, ReplaceOrder
from raftbook.extras.bench.kit.measurement import (
    SEED,
    Bench,
    BenchmarkFailedError,
    Measurement,
    over_rounds,
    percentiles,
    resting_orders,
)
from raftbook.extras.bench.kit.processes import (
    DEADLINE_S,
    Node,
    cpu_seconds,
    history_cpu_seconds,
    in_process,
    until_at_rest,
)
from raftbook.extras.fix.codec.codec import SOH, framed, time_text, written
from raftbook.extras.fix.codec.orders import ORDER_TYPES, POST_ONLY, SIDES, TIMES_IN_FORCE
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.formats.binary import ERROR, INSTRUMENT, REJECTED, SUBPROTOCOL
from raftbook.formats.binary.requests import encode_request, messages_of
from raftbook.serving.server.client_frames import frame_bytes
from raftbook.vocabulary import encode_command

PREFIX: Final = b"00000000-0000-0000-0000-"
"""The prefix of all client order ids. It makes them as long as UUIDs."""
ROUND: Final = 20_000
"""The minimum number of commands generated. They are sent repeatedly, each time with new client order ids."""
NOW: Final = b"0" * 13
"""Placeholder for the sending time, in ms, in requests to Binance's API."""
BINANCE_REFUSALS: Final = (b"-2010", b"-2011")
"""Binance's error codes for a refused order and a refused cancel."""
_TRANSACT_TIME: Final = "YYYYMMDD-HH:MM:SS.sss"
"""Placeholder for the sending time in FIX requests."""
_TEXT, _BINARY = 0x81, 0x82
"""The first byte of a WebSocket frame."""
METRICS: Final = re.compile(r"^raftbook_((?:log_sync_seconds|entry_submissions)_(?:count|sum)) (\S+)", re.MULTILINE)


class Load(NamedTuple):
    """A load: either `outstanding` open requests of `batch` orders each, or `rate` orders a second.

    With `is_resting`, the orders never trade. With `is_binance`, they use Binance's API, which needs `has_replaces`
    off. With `is_binary`, a WebSocket uses binary order entry, which also takes batches. Each connection has
    `accounts_each` accounts.
    """

    protocol: Literal["websocket", "http", "grpc", "fix"]
    connections: int = 1
    outstanding: int = 1
    batch: int = 1
    rate: int = 0
    is_resting: bool = False
    is_binance: bool = False
    has_replaces: bool = True
    is_binary: bool = False
    accounts_each: int = 4
    account_prefix: str = "bench"


@dataclass
class Result:
    """The result of a load. `busy` counts the requests that a busy node turned away. `usage` is per node.

    `reported_at` maps a log index to the time (ns since the epoch) of its first report, in an open loop only.
    `finishing_s` is the part of `elapsed_s` after the last answer, in which the nodes finished background work.
    """

    commands: int = 0
    refused: int = 0
    busy: int = 0
    elapsed_s: float = 0.0
    finishing_s: float = 0.0
    own_cpu_s: float = 0.0
    times_s: list[float] = field(default_factory=list)
    usage: list[dict[str, float]] = field(default_factory=list)
    reported_at: dict[int, int] = field(default_factory=dict)


async def run_load(bench: Bench, load: Load, targets: Sequence[tuple[str, str]], nodes: Sequence[Node] = ()) -> Result:
    """Sends a load from another process, and measures it. Connections are spread over `targets`: (address, symbol)."""
    return await in_process(Generator(load, targets, nodes).run, bench.seconds, bench.warm_up_s)


async def run_round(seconds: float, load: Load, targets: Sequence[tuple[str, str]], nodes: Sequence[Node]) -> Result:
    """Runs one round of a comparison: sends the load, and measures from the first order until the nodes are idle.

    So a round pays for all its background work, and none of it spills into the other system's round.
    """
    return await in_process(Generator(load, targets, nodes).run_round, seconds)


def cost_beside_v1(name: str, how: str, rounds: Sequence[Result], of_v1: Sequence[Result]) -> Measurement:
    """Compares the cost of an order in these rounds with that in the /v1 rounds. The first node is the leader."""
    ours, theirs = "leader_cpu_us_per_order", "v1_leader_cpu_us_per_order"
    figures = [{**_costs_of(one), theirs: _costs_of(other)[ours]} for one, other in zip(rounds, of_v1, strict=True)]
    return over_rounds(name, how, figures, {"leader_cpu_to_v1": (ours, theirs)})


def _costs_of(result: Result) -> dict[str, float]:
    orders = result.commands
    return {
        "orders_per_s": round(orders / result.elapsed_s),
        **percentiles(result.times_s),
        "refused_percent": round(100 * result.refused / orders, 1),
        "all_nodes_cpu_us_per_order": round(1e6 * sum(node["cpu_s"] for node in result.usage) / orders, 1),
        "leader_cpu_us_per_order": round(1e6 * result.usage[0]["cpu_s"] / orders, 1),
    }


# ---------------------------------------------------------------- connections


class Connection(asyncio.Protocol):
    """Sends numbered requests, and matches the answers to them."""

    greeting = b""

    def __init__(self, generator: Generator, requests: Iterator[tuple[int, bytes]]) -> None:
        self.generator = generator
        self.sent_at: dict[int, float] = {}
        """The sending time of each unanswered request, by its number."""
        self.rest = bytearray()
        self.transport: asyncio.Transport
        self._requests = requests

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.transport.write(self.greeting)

    def connection_lost(self, error: Exception | None) -> None:
        self.generator.failure = BenchmarkFailedError(f"a node closed a connection ({error or 'without an error'})")

    def send(self, due: Sequence[float]) -> None:
        sent = []
        for moment, (number, request) in zip(due, self._requests, strict=False):
            self.sent_at[number] = moment
            sent.append(request)
        self.transport.write(self.joined(sent))

    def joined(self, requests: list[bytes]) -> bytes:
        return b"".join(requests)

    def data_received(self, data: bytes) -> None:
        self.rest += data
        try:
            answers = [(self.sent_at.pop(number), refused) for number, refused in self.answers()]
        except BenchmarkFailedError as error:
            self.generator.failure = error
        else:
            self.generator.answered(self, answers)

    def answers(self) -> Iterator[tuple[int, int | None]]:
        """Parses and removes all complete answers from the receive buffer `rest`.

        Yields (request number, how many of its commands were rejected). The count is None if the node was busy.
        """
        raise NotImplementedError


class WebSocket(Connection):
    """Sends single orders as JSON. Many may be open at once."""

    greeting = (
        b"GET /v1/stream HTTP/1.1\r\nhost: localhost\r\nupgrade: websocket\r\nconnection: upgrade\r\n"
        b"sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\nsec-websocket-version: 13\r\n\r\n"
    )
    answer = re.compile(
        rb'\{"request_id":(\d+),"\w+":\{"status":"?(\w+)"?,"'
        rb'(?:code"|origin":"[^"]*","origin_sequence":\w+,"log_index":(\w+),)'
    )
    refused: Mapping[bytes, int | None] = {b"accepted": 0, b"rejected": 1, b"429": None}
    log_index = b""

    def answers(self) -> Iterator[tuple[int, int | None]]:
        end = 0
        for found in self.answer.finditer(self.rest):
            number, status, log_index = found.groups()
            end = found.end()
            if status not in self.refused:
                raise BenchmarkFailedError(f"a node answered {bytes(self.rest[found.start() : end + 200])!r}")
            if log_index and log_index != self.log_index:
                self.log_index = log_index
                self.generator.reported(int(log_index))
            yield int(number), self.refused[status]
        del self.rest[:end]


class _Answer(msgspec.Struct, array_like=True, gc=False):
    """The first fields of every binary answer. In an INSTRUMENT message, `request_id` holds the symbol."""

    kind: int
    request_id: int | str | None
    problem: msgspec.Raw


class BinaryWebSocket(Connection):
    """Sends orders or batches in binary. Single orders that are due at the same time share a message.

    The commands of batch n have the ids from n * `batch` on.
    """

    greeting = WebSocket.greeting[:-2] + f"sec-websocket-protocol: {SUBPROTOCOL}\r\n\r\n".encode()
    decode = msgspec.msgpack.Decoder(list[_Answer]).decode
    refused_of_batch = 0

    def joined(self, requests: list[bytes]) -> bytes:
        return super().joined(requests) if self.generator.load.batch > 1 else binary_frames(requests)

    def answers(self) -> Iterator[tuple[int, int | None]]:
        batch = self.generator.load.batch
        while (message := self._message()) is not None:
            for answer in self.decode(message):
                kind, number = answer.kind, cast("int", answer.request_id)
                if kind <= REJECTED:
                    self.refused_of_batch += kind == REJECTED
                    if number % batch == batch - 1:
                        yield number // batch, self.refused_of_batch
                        self.refused_of_batch = 0
                elif kind == ERROR and batch == 1 and msgspec.msgpack.decode(answer.problem)["status"] == 429:
                    yield number, None
                elif kind != INSTRUMENT:
                    raise BenchmarkFailedError(f"a node answered {kind}, {msgspec.msgpack.decode(answer.problem)}")

    def _message(self) -> bytearray | None:
        """Returns the next binary message, or None. The HTTP handshake stays in `rest` until a frame follows it."""
        rest = self.rest
        if rest.startswith(b"HTTP"):
            if b"\r\n\r\n" not in rest[:-1]:
                return None
            del rest[: rest.index(b"\r\n\r\n") + 4]
        while (size := frame_bytes(bytes(rest[:10]), 0)) is not None and size <= len(rest):
            first_byte, message = rest[0], rest[{126: 4, 127: 10}.get(rest[1], 2) : size]
            del rest[:size]
            if first_byte == _BINARY:
                return message
        return None


class BinanceWebSocket(Connection):
    """Sends single orders over Binance's /ws-api/v3."""

    greeting = WebSocket.greeting.replace(b"/v1/stream", b"/ws-api/v3")
    answer = re.compile(rb'\{"id":(\d+),"status":(\d+),"(?:result":|error":\{"code":(-\d+),)')

    def answers(self) -> Iterator[tuple[int, int | None]]:
        end = 0
        for found in self.answer.finditer(self.rest):
            number, status, code = found.groups()
            end = found.end()
            if status not in (b"200", b"429") and code not in BINANCE_REFUSALS:
                raise BenchmarkFailedError(f"a node answered {bytes(self.rest[found.start() : end + 200])!r}")
            yield int(number), None if status == b"429" else status != b"200"
        del self.rest[:end]


class Fix(Connection):
    """A FIX trading session. Answers come in the order of the requests, with fill reports between them."""

    answer = re.compile(rb"\x01(?:35=([^8A])|41=[^\x01]*\x0117=[^\x01]*\x01150=.|150=([08I]))\x01")
    """Matches a report of a new order, cancel or replace, or any message other than Logon and ExecutionReport."""

    def __init__(self, generator: Generator, requests: Iterator[tuple[int, bytes]], account: str) -> None:
        super().__init__(generator, requests)
        self._header = f"{SOH}49={account}{SOH}56=RAFTBOOK{SOH}34="
        self._numbers = count(1)
        self.greeting = self.joined([b"35=A\x0198=0\x01108=3600\x01"])

    def joined(self, requests: list[bytes]) -> bytes:
        now = time_text(time.time_ns())
        texts = (request.decode().replace(_TRANSACT_TIME, now).partition(SOH) for request in requests)
        return b"".join(
            [framed(f"{kind}{self._header}{next(self._numbers)}{SOH}52={now}{SOH}{rest}") for kind, _, rest in texts]
        )

    def answers(self) -> Iterator[tuple[int, int | None]]:
        end = self.rest.rfind(b"\x0110=")
        if end < 0:
            return
        for other_kind, exec_type in self.answer.findall(self.rest, 0, end + 1):
            if other_kind not in (b"", b"9") or exec_type == b"I":
                raise BenchmarkFailedError(f"a node answered {bytes(self.rest[:600])!r}")
            yield next(iter(self.sent_at)), other_kind == b"9" or exec_type == b"8"
        del self.rest[:end]


class Http(Connection):
    """An HTTP connection, with one open request at a time."""

    answer = re.compile(rb"HTTP/1.1 (\d+) .*?\r\ncontent-length: (\d+)\r\n.*?\r\n\r\n", re.DOTALL | re.IGNORECASE)

    def answers(self) -> Iterator[tuple[int, int | None]]:
        head = self.answer.match(self.rest)
        if head is None or len(self.rest) < head.end() + int(head[2]):
            return
        code = bytes(self.rest[head.end() : head.end() + 20]).removeprefix(b'{"code":').partition(b",")[0]
        if not (head[1] in (b"200", b"409") or code in BINANCE_REFUSALS):  # 202 means a pending report.
            raise BenchmarkFailedError(f"a node answered {bytes(self.rest[:600])!r}")
        refused = self.rest.count(b'{"status":"rejected"') if head[1] == b"200" else 1
        self.rest.clear()
        yield next(iter(self.sent_at)), refused


_HEAD: Final = Struct(">BHBBI")
"""The header of an HTTP/2 frame (RFC 9113): length (as 8 plus 16 bits), type, flags, stream id."""
_DATA, _HEADERS, _SETTINGS, _PING, _WINDOW_UPDATE = 0, 1, 4, 6, 8
_END_STREAM, _END_HEADERS, _ACK = 1, 4, 1
_LARGEST_WINDOW: Final = (1 << 31) - 1


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return _HEAD.pack(len(payload) >> 16, len(payload) & 0xFFFF, kind, flags, stream) + payload


class Grpc(Connection):
    """Sends puts to etcd over gRPC. Each put is an HTTP/2 stream, and the stream id is its request number.

    Flow control is set up once, in `greeting`: we have few bytes in flight, and the server may send 2 GB.
    """

    greeting = (
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + _frame(_SETTINGS, 0, 0, b"\0\4" + _LARGEST_WINDOW.to_bytes(4, "big"))
        + _frame(_WINDOW_UPDATE, 0, 0, (_LARGEST_WINDOW - 65_535).to_bytes(4, "big"))
    )

    def answers(self) -> Iterator[tuple[int, int | None]]:
        """Yields the answered puts. A successful put gets a DATA frame, and a refused one only headers."""
        at = 0
        while len(self.rest) >= at + _HEAD.size:
            high, low, kind, flags, stream = _HEAD.unpack_from(self.rest, at)
            payload, end = at + _HEAD.size, at + _HEAD.size + (high << 16) + low
            if end > len(self.rest):
                break
            if kind == _DATA:
                yield stream, 0
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self.transport.write(_frame(kind, _ACK, 0, bytes(self.rest[payload:end]) if kind == _PING else b""))
            elif kind not in (_HEADERS, _SETTINGS, _PING, _WINDOW_UPDATE) or (flags & 1 and stream in self.sent_at):
                raise BenchmarkFailedError(f"etcd refused a put: {bytes(self.rest[at:end])!r}")
            at = end
        del self.rest[:at]


# ---------------------------------------------------------------- requests


def client_frame(message: Mapping[str, object]) -> bytes:
    return _client_frame(_TEXT, msgspec.json.encode(message))


def binary_frames(requests: Sequence[bytes]) -> bytes:
    return b"".join([_client_frame(_BINARY, message) for message in messages_of(requests)])


def _client_frame(first_byte: int, payload: bytes) -> bytes:
    """Builds a WebSocket frame. Clients must mask their payload, and a mask of zeros leaves it unchanged."""
    size = bytes((0x80 | len(payload),)) if len(payload) < 126 else b"\xfe" + len(payload).to_bytes(2, "big")
    return bytes((first_byte,)) + size + bytes(4) + payload


def http_request(method: str, path: str, document: object = None) -> bytes:
    body = b"" if document is None else msgspec.json.encode(document)
    head = f"{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n"
    return f"{head}content-length: {len(body)}\r\n\r\n".encode() + body


def _single_request(command: Command) -> bytes:
    document = {name: value for name, value in as_document(command).items() if name != "op"}
    if isinstance(command, NewOrder):
        return http_request("POST", "/v1/orders", document)
    path = f"/v1/orders/by-client-id/{document.pop('account')}/{document.pop('client_order_id')}"
    return http_request("DELETE", path) if isinstance(command, CancelOrder) else http_request("PATCH", path, document)


def _binance_request(load: Load, number: int, symbol: str, command: NewOrder | CancelOrder) -> bytes:
    """Encodes a command for Binance's API. Keys are not enforced: the account name is the key, with any signature."""
    document = as_document(command)
    if isinstance(command, CancelOrder):
        http, method, parameters = "DELETE", "order.cancel", {"origClientOrderId": document["client_order_id"]}
    else:
        kind = "LIMIT_MAKER" if command.post_only else command.order_type.label.upper()
        parameters = {"side": command.side.label.upper(), "type": kind, "quantity": document["quantity"]}
        parameters |= {"newClientOrderId": document["client_order_id"]}
        if command.price is not None:
            parameters["price"] = document["price"]
        if kind == "LIMIT":
            parameters["timeInForce"] = command.time_in_force.label.upper()
        http, method = "POST", "order.place"
    parameters |= {"symbol": symbol, "timestamp": NOW.decode(), "signature": "anything"}
    if load.protocol == "websocket":
        return client_frame({"id": number, "method": method, "params": {"apiKey": command.account, **parameters}})
    head = f"{http} /api/v3/order?{urlencode(parameters)} HTTP/1.1\r\nhost: localhost\r\n"
    return f"{head}x-mbx-apikey: {command.account}\r\n\r\n".encode()


def _fix_request(number: int, symbol: str, command: NewOrder | CancelOrder | ReplaceOrder) -> bytes:
    """Encodes a command as FIX, without the header. OrigClOrdID is always the id that the order was entered with."""
    document = as_document(command)
    fields: dict[int, Any] = {38: document.get("quantity"), 44: document.get("price")}
    fields |= {55: symbol, 60: _TRANSACT_TIME}
    if isinstance(command, NewOrder):
        words = (54, SIDES, command.side), (40, ORDER_TYPES, command.order_type)
        for tag, meanings, meant in (*words, (59, TIMES_IN_FORCE, command.time_in_force)):
            fields[tag] = next(value for value, meaning in meanings.items() if meaning is meant)
        fields = {35: "D", 11: command.client_order_id, **fields, 18: POST_ONLY if command.post_only else None}
    else:
        kind, name = "F" if isinstance(command, CancelOrder) else "G", f"{PREFIX.decode()}c{number:011}"
        fields = {35: kind, 11: name, 41: command.client_order_id, **fields}
    return written(fields.items()).encode()


def _requests(load: Load, commands: Sequence[Command], symbol: str = "") -> Iterator[tuple[int, bytes]]:
    """Encodes the commands, and repeats them endlessly. Cancels over FIX and Binance's API need `symbol`."""
    if load.is_binance:
        requests = [_binance_request(load, at, symbol, cast("Any", one)) for at, one in enumerate(commands)]
    elif load.protocol == "fix":
        requests = [_fix_request(at, symbol, cast("Any", one)) for at, one in enumerate(commands)]
    elif load.is_binary:
        requests = [encode_request(at, None, encode_command(one)) for at, one in enumerate(commands)]
        if load.batch > 1:
            firsts = range(0, len(requests) - load.batch + 1, load.batch)
            requests = [binary_frames(requests[at : at + load.batch]) for at in firsts]
    elif load.protocol == "websocket":
        requests = [client_frame({**as_document(one), "request_id": at}) for at, one in enumerate(commands)]
    elif load.batch == 1:
        requests = [_single_request(command) for command in commands]
    else:
        documents = [as_document(command) for command in commands]
        batches = (documents[at : at + load.batch] for at in range(0, len(documents) - load.batch + 1, load.batch))
        requests = [http_request("POST", "/v1/commands", batch) for batch in batches]
    while True:
        prefix = str(uuid.uuid4()).encode()[: len(PREFIX)]
        for number, request in enumerate(requests):
            named = request.replace(PREFIX, prefix)
            yield number, named.replace(NOW, b"%d" % (time.time_ns() // 10**6)) if load.is_binance else named


def _puts(commands: Sequence[Command]) -> Iterator[tuple[int, bytes]]:
    """Yields endless etcd puts (`etcdserverpb.PutRequest`), whose values are the commands as raftbook logs them."""
    headers = b"\x83\x86\x04\x14/etcdserverpb.KV/Put\x01\x04etcd\x0f\x10\x10application/grpc\0\x02te\x08trailers"
    messages = []
    for command in commands:
        value = encode_command(command._replace(not_after=time.time_ns()))
        assert len(value) < 128, "the length of a longer one takes two bytes"
        put = b"\x0a\x08%s\x12%c%s" % (uuid.uuid4().hex[:8].encode(), len(value), value)
        messages.append(b"\0" + len(put).to_bytes(4, "big") + put)
    for stream, message in zip(count(1, 2), cycle(messages), strict=False):
        yield stream, _frame(_HEADERS, _END_HEADERS, stream, headers) + _frame(_DATA, _END_STREAM, stream, message)


# ---------------------------------------------------------------- the load


def accounts_of(load: Load) -> list[str]:
    return [f"{load.account_prefix}-{number:03}" for number in range(load.accounts_each * load.connections)]


class Generator:
    """Drives all connections of a load, and collects their results."""

    def __init__(self, load: Load, targets: Sequence[tuple[str, str]], nodes: Sequence[Node]) -> None:
        self.failure: BenchmarkFailedError | None = None
        self.load, self._targets, self._nodes = load, targets, nodes
        self._result = Result()
        self._connections: list[Connection] = []
        self._from = self._until = float("inf")
        self._is_ending = False

    async def run(self, seconds: float, warm_up_s: float) -> Result:
        result = self._result
        await self._connect(seconds + warm_up_s)
        sending = asyncio.create_task(self._send())
        await self._pass(warm_up_s)
        before = await self._usage()
        self._from, own_cpu_s = time.perf_counter(), time.process_time()
        await self._pass(seconds)
        while not (result.commands or result.busy) and time.perf_counter() < self._from + DEADLINE_S:
            await self._pass(0.02)  # No answer yet, perhaps because the machine stalled: extend the run.
        self._until = time.perf_counter()
        result.elapsed_s, result.own_cpu_s = self._until - self._from, time.process_time() - own_cpu_s
        result.usage = await self._usage_since(before)
        await self._end(sending)
        return result

    async def run_round(self, seconds: float) -> Result:
        result = self._result
        await self._connect(seconds)
        before = await self._usage()
        self._from, own_cpu_s = time.perf_counter(), time.process_time()
        sending = asyncio.create_task(self._send())
        await self._pass(seconds)
        await self._end(sending)
        answered_at, result.own_cpu_s = time.perf_counter(), time.process_time() - own_cpu_s
        ended_at = await until_at_rest(self._nodes)
        result.elapsed_s, result.finishing_s = ended_at - self._from, ended_at - answered_at
        result.usage = await self._usage_since(before)
        return result

    async def _end(self, sending: asyncio.Task[None]) -> None:
        self._is_ending = True
        await sending
        await self._pass(DEADLINE_S)
        if any(connection.sent_at for connection in self._connections):
            raise BenchmarkFailedError("not all requests were answered; is the machine overloaded?")

    def _commands(self, seconds: float) -> list[list[Command]]:
        """Returns each connection's commands. An account keeps to one connection, so no cancel overtakes its order."""
        load, prefix = self.load, PREFIX.decode()
        accounts = accounts_of(load)
        flow: Iterator[Any] = OrderFlow(SEED, accounts=accounts, client_order_id_prefix=prefix)
        if load.is_resting:
            flow = resting_orders(accounts, prefix)
        if not load.has_replaces:
            flow = (command for command in flow if not isinstance(command, ReplaceOrder))
        dealt: list[list[Command]] = [[] for _ in range(load.connections)]
        for command in islice(flow, max(ROUND, int(load.rate * seconds))):
            number = int(command.account[-3:]) % load.connections
            symbol = {"symbol": self._targets[number % len(self._targets)][1]} if isinstance(command, NewOrder) else {}
            dealt[number].append(command._replace(**symbol))
        return dealt

    async def _connect(self, seconds: float) -> None:
        load = self.load
        for number, commands in enumerate(self._commands(seconds)):
            address, symbol = self._targets[number % len(self._targets)]
            requests = _puts(commands) if load.protocol == "grpc" else _requests(load, commands, symbol)
            websocket = BinanceWebSocket if load.is_binance else BinaryWebSocket if load.is_binary else WebSocket
            connection = (
                Fix(self, requests, accounts_of(load)[number])
                if load.protocol == "fix"
                else {"websocket": websocket, "http": Http, "grpc": Grpc}[load.protocol](self, requests)
            )
            host, _, port = address.rpartition(":")
            await asyncio.get_running_loop().create_connection(lambda one=connection: one, host, int(port))  # type: ignore[misc]
            self._connections.append(connection)
        while load.protocol in ("websocket", "fix") and not all(one.rest for one in self._connections):
            await self._pass(0.01)

    async def _send(self) -> None:
        """Sends requests on schedule. In a closed loop, it sends only the first ones: each answer triggers the next."""
        rate, every = self.load.rate, len(self._connections)
        began_at, sent = time.perf_counter(), 0
        while True:
            due = int((time.perf_counter() - began_at) * rate) if rate else self.load.outstanding
            for number, connection in enumerate(self._connections):
                numbers = range(sent + (number - sent) % every, due, every)
                connection.send([began_at + at / rate if rate else began_at for at in numbers])
            if not rate or self._is_ending:
                return
            sent = due
            await asyncio.sleep(0.001)

    def answered(self, connection: Connection, answers: list[tuple[float, int | None]]) -> None:
        """Records the answers that arrive in the measured period. At a fixed rate, latencies count by due time."""
        now, load, result = time.perf_counter(), self.load, self._result
        taken = [(sent_at, refused) for sent_at, refused in answers if refused is not None]
        if self._from <= now < self._until:
            result.commands += load.batch * len(taken)
            result.refused += sum(refused for _, refused in taken)
            result.busy += len(answers) - len(taken)
        counted = (sent_at for sent_at, _ in taken if self._from <= (sent_at if load.rate else now) < self._until)
        result.times_s += [now - sent_at for sent_at in counted]
        if answers and not load.rate and not self._is_ending:
            connection.send([now] * len(answers))

    def reported(self, log_index: int) -> None:
        if self.load.rate and self._from <= time.perf_counter() < self._until:
            self._result.reported_at.setdefault(log_index, time.time_ns())

    async def _pass(self, seconds: float) -> None:
        """Sleeps, but raises as soon as a connection fails. After `_end`, returns early once no request is open."""
        until = time.perf_counter() + seconds
        while (left_s := until - time.perf_counter()) > 0:
            await asyncio.sleep(min(left_s, 0.02))
            if self.failure is not None:
                raise self.failure
            if self._is_ending and not any(connection.sent_at for connection in self._connections):
                return

    async def _usage(self) -> list[dict[str, float]]:
        return await asyncio.gather(*(asyncio.to_thread(usage_of, node) for node in self._nodes))

    async def _usage_since(self, before: Sequence[Mapping[str, float]]) -> list[dict[str, float]]:
        return [
            {name: value - earlier.get(name, 0) for name, value in now.items()}
            for now, earlier in zip(await self._usage(), before, strict=True)
        ]


def usage_of(node: Node) -> dict[str, float]:
    """Returns a node's resource usage so far. Keys that begin with `log-` give the bytes used in each log segment."""
    usage = {"cpu_s": cpu_seconds(node.process_id), "at_s": time.perf_counter()}
    if node.log_folder:
        usage["history_cpu_s"] = history_cpu_seconds(node.process_id)
        with contextlib.closing(HTTPConnection(node.address, timeout=DEADLINE_S)) as connection:
            connection.request("GET", "/metrics")
            metrics = connection.getresponse().read().decode()
        usage |= {name: float(value) for name, value in METRICS.findall(metrics)}
        for segment in node.log_folder.glob("log-*"):
            # The node may have just deleted this segment after a snapshot.
            with contextlib.suppress(FileNotFoundError), segment.open("rb") as file:
                usage[segment.name] = where_zeros_begin(file.fileno(), segment.stat().st_size)
    return usage
