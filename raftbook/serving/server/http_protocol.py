"""One HTTP/1.1 connection, parsed by httptools. Every wait for the client has a limit.

| limit | when it is exceeded |
|---|---|
| `header_timeout_s`, until a request's header is complete | 408 if a part has arrived; close |
| `body_timeout_s`, from then until its body is complete | 408 if no response has begun; close |
| `max_header_bytes`, for a header and for the trailers | 431; close |
| `keep_alive_timeout_s`, between requests | close |
| `max_connections_per_address`, when the address opens another | 503 on its longest idle connection; close that |
| MAX_PIPELINED queued requests | answer the earlier ones; close |
| `max_held_body_bytes`, for the bodies of unanswered requests | 429 if no response has begun; close |
| `write_timeout_s`, while the client reads nothing | abort |

Input that is not HTTP gets a 400, and the connection is closed. If an interface accepts a WebSocket handshake,
websocket_protocol.py takes over. An upgrade to any other protocol is ignored. Without TLS, a client that half-closes
the connection still gets its responses. A GET or HEAD is canceled when its client is gone.
"""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable
from enum import Enum
from http import HTTPStatus
from typing import Final
from urllib.parse import unquote

import httptools
from starlette.types import ASGIApp, Message, Scope
from structlog import get_logger

from raftbook.errors import ProblemError
from raftbook.serving.server.connection import ClientConnection, ServerState, answer_head, last_answer
from raftbook.serving.server.conversation import IS_HANDSHAKE, Begin
from raftbook.serving.server.formats.problems import draining_problem
from raftbook.serving.server.quota import Share
from raftbook.serving.server.request_head import RequestHead
from raftbook.serving.server.websocket_protocol import NodeWebSocketProtocol

_log = get_logger()

QUIET_S: Final = 0.5
"""During a shutdown, the server closes a connection that has been idle for this long."""

LINGER_S: Final = 1.0
"""The time that a client gets to stop sending and read its last response, before the socket is closed."""

MAX_PIPELINED: Final = 64
"""The maximum number of requests queued after the current one. If more arrive, only the earlier ones are answered."""

MAX_UNREAD_BYTES: Final = 64 << 10
"""Reading pauses while more body bytes than this wait for the application."""

_FIELD_OVERHEAD_BYTES: Final = len(": \r\n")
_SWITCHING_PROTOCOLS: Final = HTTPStatus.SWITCHING_PROTOCOLS

PROBE_S: Final = 0.5
"""The interval at which a half-closed connection is probed during a GET or HEAD (see `Exchange.probe`)."""
_ANSWER_BEGINS: Final = b"HTTP/1.1 "


class Expected(Enum):
    """The input that the server waits for next. It decides which timeout applies."""

    REQUEST = "request"
    HEADER = "the rest of a header"
    BODY = "the rest of a body"


class _LeaveParserError(Exception):
    """Raised in a callback of the parser to stop it; `_refusal` says why."""


class NodeHttpProtocol(ClientConnection):
    """Parses one connection's requests, and runs the application for each in turn. `on_*` are parser callbacks."""

    def __init__(self, state: ServerState, bodies: Share, on_closed: Callable[[], None]) -> None:
        super().__init__(state, bodies, on_closed)
        self._parser: httptools.HttpRequestParser | None = self._new_parser()
        self._exchanges: deque[Exchange] = deque()
        """The requests that are not fully answered yet. The application handles the first, and the others wait."""
        self._incoming: Exchange | None = None
        """The request whose body is arriving.

        It becomes None if that request is answered early. The rest of the body is then dropped.
        """
        self._offer: RequestHead | None = None
        """The last request that asked for a protocol upgrade."""
        self._url = b""
        self._fields: list[tuple[bytes, bytes]] = []
        self._expected = Expected.REQUEST
        self._expected_since = self.active_at = self.loop.time()
        self._idle_timeout_s = self.limits.header_timeout_s
        """The timeout for the next request: `header_timeout_s` at first, and `keep_alive_timeout_s` afterwards."""
        self._header_bytes = 0
        self._unparsed_bytes = 0
        """Bytes since the last callback of the parser: the beginning of a field, or garbage."""
        self._has_parsed = False
        self._is_paused = False
        self._refusal: ProblemError | None = None
        self._is_over = False

    # Callbacks of asyncio.

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._parser = None  # Break the reference cycle, which a node's garbage collector would not find.
        for exchange in self._exchanges:
            exchange.abandon()
        self._exchanges.clear()
        self._incoming = None

    def data_received(self, data: bytes) -> None:
        if self._is_over:
            return
        self.active_at = self.loop.time()
        self._has_parsed = False
        try:
            self._parse(data)
        except Exception as error:  # noqa: BLE001 (no bytes of a client may raise what reaches the loop and halts the node)
            _log.warning("connection cut", client=self.client, error=f"{type(error).__name__}: {error}")
            self._is_over = True
            self.transport.abort()
            return
        # The parser buffers an incomplete header without a callback, so limit those bytes here.
        self._unparsed_bytes = 0 if self._has_parsed else self._unparsed_bytes + len(data)
        if self._unparsed_bytes > self.limits.max_header_bytes and not self._is_over:
            self._end(self._header_too_large())

    def eof_received(self) -> bool:
        """Handles the client's EOF. Returns whether the connection stays open for answers (RFC 9112, section 9.6)."""
        if self.is_encrypted:
            return False  # Close: the event loop cannot keep a TLS connection half open.
        if not self._is_over:
            detail = f"the connection ended before {self._expected.value} came; nothing was taken"
            self._end(None if self._expected is Expected.REQUEST else ProblemError(400, "malformed_request", detail))
        if self._exchanges:
            self.loop.call_later(PROBE_S, self._probe)
        return bool(self._exchanges)

    def _probe(self) -> None:
        if self._exchanges and not self.transport.is_closing():
            self.loop.call_later(PROBE_S, self._probe)
            self._exchanges[0].probe()

    def _new_parser(self) -> httptools.HttpRequestParser:
        parser = httptools.HttpRequestParser(self)
        # Tolerate data after `Connection: close`, so that such a client still gets its response.
        parser.set_dangerous_leniencies(lenient_data_after_close=True)
        return parser

    def _parse(self, data: bytes) -> None:
        while data and self._parser is not None:
            try:
                self._parser.feed_data(data)
            except httptools.HttpParserUpgrade as upgrade:
                assert self._offer is not None
                if self._offer.asks_for_websocket:
                    self._shake_hands(self._offer)
                    return
                # After an Upgrade header, the parser treats everything as the new protocol, even the body. To ignore
                # the upgrade (RFC 9110, section 7.8), parse the request again without that header.
                self._parser = self._new_parser()
                data = self._offer.without(b"upgrade").to_bytes() + data[upgrade.args[0] :]
            except httptools.HttpParserError as error:
                if self._refusal is None:
                    _log.warning("malformed request", client=self.client, error=str(error))
                    detail = "not a valid HTTP request; nothing was taken, and the connection is closed"
                    self._refusal = ProblemError(400, "malformed_request", detail)
                self._end(self._refusal)
                return
            else:
                return

    # Callbacks of the parser.

    def on_message_begin(self) -> None:
        self._expect(Expected.HEADER)
        self._header_bytes = 0
        self._url = b""
        self._fields = []

    def on_url(self, url: bytes) -> None:
        self._url += url
        self._count_header(len(url))

    def on_header(self, name: bytes, value: bytes) -> None:
        self._count_header(len(name) + len(value) + _FIELD_OVERHEAD_BYTES)
        if self._expected is Expected.HEADER:  # Trailers are ignored.
            self._fields.append((name.lower(), value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        if len(self._exchanges) > MAX_PIPELINED:
            self._refusal = ProblemError(429, "busy", f"more than {MAX_PIPELINED} requests are waiting for answers")
            raise _LeaveParserError
        parser = self._parser
        assert parser is not None
        head = RequestHead(parser.get_method().decode(), self._url, parser.get_http_version(), self._fields).checked()
        if isinstance(head, ProblemError):
            self._refusal = head
            raise _LeaveParserError
        scope = self._scope(head)
        if parser.should_upgrade():
            self._offer = head
        else:
            keep_alive = parser.should_keep_alive() and head.version == "1.1" and not self.is_leaving
            self._incoming = Exchange(self, scope, keep_alive=keep_alive, expects_continue=head.expects_continue)
            self._exchanges.append(self._incoming)
            if len(self._exchanges) == 1:
                self.state.run(self._incoming.run(self.state.app))
        self._idle_timeout_s = self.limits.keep_alive_timeout_s
        self._expect(Expected.BODY)
        self._header_bytes = 0

    def on_body(self, body: bytes) -> None:
        self._has_parsed = True
        if self._incoming is None:
            return
        fault = self.bodies.take(len(body))
        if fault is not None:
            self._refusal = ProblemError(429, "busy", fault, retry_after_s=1.0)
            raise _LeaveParserError
        self._incoming.take_body(body)
        self.read_on()

    def on_message_complete(self) -> None:
        self._expect(Expected.REQUEST)
        if self._incoming is not None:
            self._incoming.end_body()
            self._incoming = None
        self.read_on()

    # Methods that an Exchange (one request with its response) calls on its connection.

    def read_on(self) -> None:
        """Pauses reading while a pipelined request is queued or too much body is unread, and resumes it otherwise."""
        unread_bytes = 0 if self._incoming is None else self._incoming.unread_bytes
        is_paused = len(self._exchanges) > 1 or unread_bytes > MAX_UNREAD_BYTES
        if is_paused != self._is_paused and not self.transport.is_closing():
            self._is_paused = is_paused
            if is_paused:
                self.transport.pause_reading()
            else:
                self.transport.resume_reading()

    def answered(self, exchange: Exchange) -> None:
        """Finishes a request whose response is written. Then starts the next one, or closes the connection."""
        self.active_at = self.loop.time()
        if self._expected is not Expected.BODY:
            self._expected_since = self.active_at
        assert self._exchanges[0] is exchange, "requests are answered in their order"
        self._exchanges.popleft()
        self.bodies.release(exchange.held_bytes)
        if self._incoming is exchange:
            self._incoming = None
        if not exchange.keep_alive:
            self._close_with(None, lingers=self._expected is Expected.BODY)
            return
        if self._exchanges:
            self.state.run(self._exchanges[0].run(self.state.app))
        else:
            answered = self.state.answered.setdefault(self.bodies.source, OrderedDict())
            answered[self] = self.active_at
            answered.move_to_end(self)
        self.read_on()

    def upgrade(self, fields: list[tuple[bytes, bytes]], begin: Begin) -> None:
        """Switches the connection to WebSocket, after an interface has accepted the handshake."""
        assert self._offer is not None
        if self.transport.is_closing():
            return
        self._exchanges.clear()
        self.unlist()
        websocket = NodeWebSocketProtocol(self.state, self.bodies, self.on_closed)
        self.transport.set_protocol(websocket)
        websocket.connection_made(self.transport)
        websocket.open(self._offer, fields, begin)

    def give_up(self, problem: ProblemError) -> None:
        """Closes the connection after the application has failed. Sends `problem` unless a response has begun."""
        self._close_with(None if self._exchanges[0].has_begun else problem)

    # Methods that the server calls at shutdown, and to enforce limits.

    @property
    def is_idle(self) -> bool:
        is_busy = self._exchanges or self._expected is not Expected.REQUEST or self.buffered_bytes
        return not (is_busy or self._is_over or self.transport.is_closing())

    def give_way(self, problem: ProblemError) -> None:
        self._close_with(problem, lingers=True)

    def leave(self) -> None:
        """Makes the next answer the last one on this connection. That answer has `connection: close`."""
        self.is_leaving = True
        if self._exchanges:
            self._exchanges[-1].keep_alive = False

    def close_if_quiet(self) -> None:
        if self._exchanges or self.transport.is_closing() or self.loop.time() - self.active_at < QUIET_S:
            return
        if self._is_over:
            self.transport.close()
        else:
            # Send a 503 before closing: a request may be in transit, and its client must learn that it was not run.
            self.active_at = self.loop.time()
            self._end(draining_problem())

    def close_if_overdue(self) -> None:
        super().close_if_overdue()
        if self._is_over or self.transport.is_closing():
            return
        now_s = self.loop.time()
        if self._is_waiting_for_us:
            self._expected_since = max(self._expected_since, now_s)
        elif now_s - self._expected_since >= self._allowed_s:
            self._end(None if self._expected is Expected.REQUEST else self._timed_out())

    # Private helpers for timeouts, header limits, the WebSocket handshake and closing.

    @property
    def _is_waiting_for_us(self) -> bool:
        """Whether the client is blocked by the server: it is waiting for an answer, or reading is paused."""
        return self._is_paused if self._expected is Expected.BODY else bool(self._exchanges)

    @property
    def _allowed_s(self) -> float:
        if self._expected is Expected.BODY:
            return self.limits.body_timeout_s
        return self._idle_timeout_s if self._expected is Expected.REQUEST else self.limits.header_timeout_s

    def _scope(self, head: RequestHead) -> Scope:
        """Returns the ASGI scope of the request."""
        url = httptools.parse_url(head.target)
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": head.version,
            "method": head.method,
            "scheme": "https" if self.is_encrypted else "http",
            "path": unquote(url.path.decode("ascii")),
            "raw_path": url.path,
            "query_string": url.query or b"",
            "root_path": "",
            "headers": head.fields,
            "server": self.server,
            "client": self.client,
        }

    def _shake_hands(self, head: RequestHead) -> None:
        if self._exchanges:
            detail = "the connection still has unanswered requests; wait for the answers before you open a WebSocket"
            self._end(ProblemError(400, "malformed_request", detail))
            return
        self._parser = None
        # Stop reading. A client waits for the handshake's answer before it sends anything else.
        self._is_over = self._is_paused = True
        self.transport.pause_reading()
        _log.info("websocket asked for", client=self.client, target=head.target.decode("ascii"))
        exchange = Exchange(self, {**self._scope(head), IS_HANDSHAKE: True}, keep_alive=False, expects_continue=False)
        exchange.end_body()
        self._exchanges.append(exchange)
        self.state.run(exchange.run(self.state.app))

    def _expect(self, expected: Expected) -> None:
        self._expected = expected
        self._expected_since = self.active_at
        self._has_parsed = True

    def _count_header(self, size_bytes: int) -> None:
        self._has_parsed = True
        self._header_bytes += size_bytes
        if self._header_bytes > self.limits.max_header_bytes:
            self._refusal = self._header_too_large()
            raise _LeaveParserError

    def _header_too_large(self) -> ProblemError:
        limit = self.limits.max_header_bytes
        detail = f"the header of the request is larger than {limit} bytes; send fewer or shorter fields"
        return ProblemError(431, "header_too_large", detail)

    def _timed_out(self) -> ProblemError:
        detail = (
            f"{self._expected.value} did not arrive within {self._allowed_s:g} s; nothing was taken, "
            "send the request again"
        )
        return ProblemError(408, "request_timeout", detail)

    def _end(self, problem: ProblemError | None) -> None:
        """Stops accepting requests, and closes the connection after answering the complete ones.

        `problem` is sent only if no complete request is waiting.
        """
        self._is_over = True
        incoming = self._incoming
        if self._expected is Expected.BODY and (incoming is None or incoming.has_begun):
            problem = None
        if incoming is not None and len(self._exchanges) > 1:
            self._exchanges.pop().disconnect()
            # Release only this body's memory. The earlier requests hold theirs until they are answered.
            self.bodies.release(incoming.held_bytes)
            self._incoming = incoming = None
        if incoming is None and self._exchanges:
            self._exchanges[-1].keep_alive = False
        else:
            self._close_with(problem)

    @property
    def _answers_head(self) -> bool:
        """Whether the next answer is for a HEAD request, and so has no body."""
        if self._exchanges:
            return self._exchanges[0].is_head
        has_method = self._expected is Expected.HEADER and bool(self._url)
        return has_method and self._parser is not None and self._parser.get_method() == b"HEAD"

    def _close_with(self, problem: ProblemError | None, *, lingers: bool = False) -> None:
        """Drops all open requests and closes the connection, with `problem` as the last response if it is given.

        With a `problem` or with `lingers`, a client that is still sending gets time to read its response.
        """
        answer = b"" if problem is None else last_answer(problem, has_body=not self._answers_head)
        if self._exchanges:
            answer = answer[self._exchanges[0].probed_bytes :]
        self._is_over = True
        self.bodies.release_all()
        for exchange in self._exchanges:
            exchange.disconnect()
        self._exchanges.clear()
        self._incoming = None
        # Keep reading: a client that is still sending must be able to finish before it reads the answer.
        self.read_on()
        if self.transport.is_closing() or not (answer or lingers):
            self.transport.close()
            return
        self.transport.write(answer)
        # Half-close first. A full close would reset a client that still sends, and it would lose the response (RFC
        # 9112, section 9.6).
        if self.transport.can_write_eof():
            self.transport.write_eof()
        elif not lingers:
            self.transport.close()  # TLS cannot half-close, but has its own closing handshake.
            return
        self.loop.call_later(LINGER_S, self.transport.close)


class Exchange:
    """One HTTP request and its response. It translates between ASGI messages and the bytes of HTTP/1.1.

    `keep_alive` says whether another request may follow. It may change until the response begins.
    """

    def __init__(self, connection: NodeHttpProtocol, scope: Scope, *, keep_alive: bool, expects_continue: bool) -> None:
        self._connection = connection
        self._scope = scope
        self.is_head: bool = scope["method"] == "HEAD"
        self.keep_alive = keep_alive
        self._expects_continue = expects_continue
        self._body = bytearray()
        self._is_body_whole = False
        self._news = asyncio.Event()
        """Set when `receive` has something to return: body bytes, the end of the body, or a disconnect."""
        self._is_over = False
        self._unwritten_bytes: int | None = None
        """The bytes of the response's Content-Length that are not written yet. None if it has no length."""
        self._is_chunked = False
        self.held_bytes = 0
        """The body bytes received so far. They count against the quota until the response is written."""
        self.has_begun = False
        self._head = b""
        """The response's status line and headers, held back to be written with the first part of the body."""
        self.probed_bytes = 0
        """The number of bytes of the status line that `probe` has already written."""
        self._reading: asyncio.Task[object] | None = None
        """The task of a GET or HEAD. Such a request changes nothing, so it can be canceled at any point."""

    @property
    def unread_bytes(self) -> int:
        """The number of received body bytes that the application has not read yet."""
        return len(self._body)

    def take_body(self, data: bytes) -> None:
        self._body += data
        self.held_bytes += len(data)
        self._news.set()

    def end_body(self) -> None:
        self._is_body_whole = True
        self._news.set()

    def disconnect(self) -> None:
        """Ends the exchange: `receive` then reports a disconnect, and `send` does nothing."""
        self._is_over = True
        self._news.set()

    def abandon(self) -> None:
        """Ends this HTTP request, since the client is gone. A GET or HEAD is canceled, with any query it awaits."""
        if self._reading is not None and not self._is_over:
            self._reading.cancel()
        self.disconnect()

    def probe(self) -> None:
        """Tests whether the client is still there by writing the next byte of "HTTP/1.1 " early.

        Only a write distinguishes a closed connection from a half-closed one. If it is closed, the second write fails.
        """
        if self._reading is None or self.has_begun or self._expects_continue:
            return
        if byte := _ANSWER_BEGINS[self.probed_bytes : self.probed_bytes + 1]:
            self.probed_bytes += 1
            self._connection.transport.write(byte)

    async def run(self, app: ASGIApp) -> None:
        """Runs the application. If it does not finish its response, closes the connection, with a 500 if possible."""
        if self._scope["method"] in ("GET", "HEAD") and IS_HANDSHAKE not in self._scope:
            self._reading = asyncio.current_task()
        try:
            await app(self._scope, self.receive, self.send)
        except Exception:  # noqa: BLE001 (it ends this request and no other)
            _log.exception("request failed", path=self._scope["path"][:200])
        finally:
            self._reading = None
            if not self._is_over:
                # The application raised, was cancelled, or did not finish its answer.
                detail = "the node could not finish the answer; its log may have the reason"
                self._connection.give_up(ProblemError(500, "internal_error", detail))

    async def receive(self) -> Message:
        if self._expects_continue and not self._is_over:
            self._expects_continue = False
            self._connection.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        if not self._is_over and not self._news.is_set():
            await self._news.wait()
        self._news.clear()
        if self._is_over:
            return {"type": "http.disconnect"}
        body = bytes(self._body)
        self._body.clear()
        self._connection.read_on()
        return {"type": "http.request", "body": body, "more_body": not self._is_body_whole}

    async def send(self, message: Message) -> None:
        if not self._connection.writable.is_set():
            await self._connection.writable.wait()
        if self._is_over:
            return
        if message["type"] == "http.response.start":
            if message["status"] == _SWITCHING_PROTOCOLS:
                self.disconnect()
                self._connection.upgrade(message["headers"], message["begin"])
            else:
                self._begin(message["status"], message["headers"])
            return
        body = b"" if self.is_head else message.get("body", b"")
        if self._is_chunked and not self.is_head:
            chunk = b"%x\r\n%b\r\n" % (len(body), body) if body else b""
            body = chunk if message.get("more_body", False) else chunk + b"0\r\n\r\n"
        self._connection.transport.write(self._head + body)  # One write makes one TLS record.
        self._head = b""
        if self._unwritten_bytes is not None:
            self._unwritten_bytes -= len(body)
            assert self._unwritten_bytes >= 0, "the body is longer than its content-length"
        if not message.get("more_body", False):
            assert not self._unwritten_bytes or self.is_head, "the body is shorter than announced"
            self.disconnect()
            self._connection.answered(self)

    def _begin(self, status: int, fields: list[tuple[bytes, bytes]]) -> None:
        assert not self.has_begun, "a request has one answer"
        self.has_begun = True
        if self._expects_continue and not self._is_body_whole:
            # The client is waiting for `100 Continue`, and may now never send its body. Its next request would be
            # mistaken for that body, so close the connection after the answer.
            self.keep_alive = False
        self._expects_continue = False
        announced = dict(fields).get(b"content-length")
        length = None if announced is None else int(announced)
        if length is None and status in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED):
            length = 0
        self._unwritten_bytes = length
        self._is_chunked = length is None and (b"transfer-encoding", b"chunked") in fields
        self.keep_alive = self.keep_alive and (length is not None or self._is_chunked)
        self._head = answer_head(status, fields, is_last=not self.keep_alive)[self.probed_bytes :]
