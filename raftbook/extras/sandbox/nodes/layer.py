"""Middleware in front of a sandbox's APIs: holds requests during a reset, applies faults, and opens accounts."""

import asyncio
import time
import weakref
from collections import Counter
from functools import partial
from http import HTTPStatus
from typing import Final

import msgspec
from starlette.responses import HTMLResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.errors import ProblemError, RaftbookError
from raftbook.extras.binance import ws_api
from raftbook.extras.binance.common.errors import UNSUPPORTED, BinanceError
from raftbook.extras.binance.http_api import refusal
from raftbook.extras.sandbox.faults import READS, Fault, Visitor
from raftbook.extras.sandbox.hosts import DERIVATIVE_HOSTS, HOSTS, SPOT_HOSTS
from raftbook.extras.sandbox.link import Link
from raftbook.extras.sandbox.nodes import steering, wallet
from raftbook.extras.sandbox.nodes.accounts import KEY_HEADER, accounts_of_request, open_accounts
from raftbook.extras.sandbox.nodes.answers import REFUSING, error_for, in_words_of_binance, lagging, problem_for
from raftbook.extras.sandbox.nodes.connection_rules import ConnectionRules
from raftbook.extras.sandbox.nodes.conversation import FaultySocket, SandboxConversation, Setting
from raftbook.extras.sandbox.nodes.limits import BinanceLimits
from raftbook.extras.sandbox.nodes.service import SandboxService, clock_ahead_ns
from raftbook.serving.extras import BINANCE_PATHS
from raftbook.serving.server.conversation import (
    GOING_AWAY,
    POLICY_VIOLATION,
    Begin,
    Conversation,
    PingingSocket,
    is_handshake,
)
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import problem_of, problem_response

_HOST: Final = "raftbook.host_of_binance"
"""The ASGI scope key that holds the Binance host name to which a request was sent."""
_HAS_FAULT: Final = "raftbook.has_fault"
"""The ASGI scope key that marks a request as rejected by a fault before routing."""
_RESETS_HEADER: Final = b"raftbook-sandbox"
_RECONNECT_S: Final = 10.0
"""For this long after a reset, a feed subscriber gets a new snapshot, even if it asks to resume at a sequence."""
_LAST_ANSWERS_S: Final = 0.1
"""A ban closes connections after this delay, so that the request that caused the ban still gets its 418."""
_MOST_TOLD_BYTES: Final = 300
_MOST_UNKNOWN: Final = 100
_DERIVATIVE_PATHS: Final = ("/fapi/", "/dapi/", "/sapi/v1/margin/", "/sapi/v1/futures/")
_ONLY_SPOT: Final = UNSUPPORTED._replace(msg="The sandbox trades spot only; it has no futures, options or margin.")
_WALLET_PATHS: Final = {request.path for request in wallet.REQUESTS}
_LISTEN_KEY_PATH: Final = "/api/v3/userDataStream"
_GONE_PAGE: Final = (
    "<html>\r\n<head><title>410 Gone</title></head>\r\n<body>\r\n<center><h1>410 Gone</h1></center>\r\n"
    "<hr><center>nginx</center>\r\n</body>\r\n</html>\r\n"
)
"""Binance answers a request for a listen key with this page, and not with JSON."""


class Layer:
    """The ASGI middleware that applies faults and opens accounts. It survives resets, which replace the service."""

    def __init__(self, director: Link) -> None:
        self.has_faults = False
        """Whether faults are pending. If so, each request is checked with the controlling process (director.py)."""
        self.unknown_requests: Counter[str] = Counter()
        """How often each unsupported request has come since the last reset."""
        self._director = director
        self._is_open = asyncio.Event()
        self._requests: set[asyncio.Task[object]] = set()
        self._sockets: weakref.WeakKeyDictionary[FaultySocket, str] = weakref.WeakKeyDictionary()
        """Maps each open WebSocket to its URL path."""
        self._app: ASGIApp
        self._service: SandboxService
        self._limits: BinanceLimits
        self._resets = 0
        self._resumes_at = 0.0

    def open(self, app: ASGIApp, service: SandboxService, limits: BinanceLimits, resets: int) -> None:
        self._app, self._service, self._limits, self._resets = app, service, limits, resets
        self._is_open.set()

    def close(self) -> None:
        """Closes all WebSockets and cancels the requests in progress. New requests wait for `open`."""
        self._is_open.clear()
        self.unknown_requests.clear()
        if self._sockets:
            self._resumes_at = time.monotonic() + _RECONNECT_S
        self.disconnect("")
        for request in self._requests:
            request.cancel()

    def disconnect(self, path: str) -> None:
        for socket, own_path in [*self._sockets.items()]:
            if own_path.endswith(path):
                socket.end(GOING_AWAY, "the sandbox closes this connection on request")

    def note_ban(self) -> None:
        """Handles the start of an IP ban: closes the connections to Binance's WebSocket API."""
        for socket, path in self._sockets.items():
            if path == ws_api.PATH:
                asyncio.get_running_loop().call_later(_LAST_ANSWERS_S, socket.end, POLICY_VIOLATION, "IP banned")

    def disturb_streams(self, fault: Fault) -> int:
        """Starts `silence` or `lost_events` on the open WebSockets of Binance's API. Returns their number."""
        sockets = [
            socket
            for socket, path in self._sockets.items()
            if socket.is_open and _is_path_of_binance(path) and path.endswith(fault.path or "")
        ]
        for socket in sockets:
            if fault.kind == "silence":
                socket.silent_until = time.monotonic() + (fault.seconds or 0)
            else:
                socket.events_to_lose += fault.count or 1
        return len(sockets)

    def calm_streams(self) -> None:
        for socket in self._sockets:
            socket.silent_until, socket.events_to_lose = 0.0, 0

    def note_unknown(self, request: str) -> None:
        request = request[:_MOST_TOLD_BYTES].encode("unicode_escape").decode()
        if request in self.unknown_requests or len(self.unknown_requests) < _MOST_UNKNOWN:
            self.unknown_requests[request] += 1

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._is_open.wait()
        send = partial(self._send, scope, send)
        _take_host_of_binance(scope)
        if f"{scope['path']}/".startswith(f"{steering.PATH}/") and _HOST not in scope:
            await self._app(scope, receive, send)
            return
        request, ahead_ns = asyncio.current_task(), list[int]()
        assert request is not None
        self._requests.add(request)
        clock_ahead_ns.set(ahead_ns)
        try:
            await self._serve(scope, receive, send, ahead_ns)
        except BinanceError as error:
            await refusal(error, self._limits.weight_headers())(scope, receive, send)
        except RaftbookError as error:
            await _refusal(scope, problem_of(error))(scope, receive, send)
        except asyncio.CancelledError:
            if self._is_open.is_set() or "status" in scope:
                raise
            problem = ProblemError(503, "outcome_unknown", "the sandbox was reset before it answered")
            await _refusal(scope, problem)(scope, receive, send)
        finally:
            ahead_ns.clear()
            self._requests.discard(request)

    async def _serve(self, scope: Scope, receive: Receive, send: Send, ahead_ns: list[int]) -> None:
        _check_served(scope)
        if scope["path"] == _LISTEN_KEY_PATH:
            await HTMLResponse(_GONE_PAGE, HTTPStatus.GONE)(scope, receive, send)
            return
        fault = await self._fault_of_request(scope)
        kind, seconds = (None, 0.0) if fault is None else (fault.kind, fault.seconds or 0.0)
        if fault is not None and (kind in REFUSING or (kind == "lost_answer" and is_handshake(scope))):
            scope[_HAS_FAULT] = True
            raise _error(scope, fault)
        if is_handshake(scope) and _is_for_binance(scope):
            self._limits.count_connection(is_for_requests=scope["path"] == ws_api.PATH)
        await open_accounts(self._service, accounts_of_request(scope))
        if fault is not None and kind == "lost_answer":
            await self._app(scope, receive, _lose)
            raise _error(scope, fault)
        if kind == "clock":
            ahead_ns.append(round(seconds * 1e9))
        if kind == "lagging_reads":
            await self._answer_lagging(scope, receive, send, seconds)
        else:
            await self._app(scope, receive, partial(_delay, send, seconds) if kind == "delay" else send)

    async def _answer_lagging(self, scope: Scope, receive: Receive, send: Send, seconds: float) -> None:
        messages: list[Message] = []

        async def keep(message: Message) -> None:
            messages.append(message)

        await self._app(scope, receive, keep)
        if not messages:
            return
        status, body = messages[0]["status"], b"".join(message.get("body", b"") for message in messages)
        headers = {name.decode(): value.decode() for name, value in messages[0]["headers"] if name != b"content-length"}
        try:
            if status == HTTPStatus.OK and body:
                body = msgspec.json.encode(lagging(msgspec.json.decode(body), time.time() - seconds))
            response = Response(body, status, headers)
        except BinanceError as error:
            response = refusal(error, headers)
        await response(scope, receive, send)

    async def _fault_of_request(self, scope: Scope) -> Fault | None:
        """Returns the fault for this request. Browser reads get none: the trading page would use up every fault."""
        if scope["method"] in READS and _is_of_browser(scope):
            return None
        is_signed = header_of(scope, KEY_HEADER) is not None
        return await self._fault_of(Visitor(scope["path"], scope["method"], is_signed, _is_for_binance(scope)))

    async def _fault_of(self, visitor: Visitor) -> Fault | None:
        fault = await self._director.call("take_fault", visitor) if self.has_faults else None
        return None if fault is None else msgspec.convert(fault, Fault)

    async def _send(self, scope: Scope, send: Send, message: Message) -> None:
        if message["type"] == "http.response.start":
            scope["status"] = message["status"]
            message["headers"] = [*message["headers"], (_RESETS_HEADER, b"%d" % self._resets)]
            if "begin" in message:
                message["begin"] = partial(self._begin, message["begin"], scope)
        elif scope["status"] >= 400 and not _is_of_browser(scope):
            told = message.get("body", b"")[:_MOST_TOLD_BYTES].decode(errors="replace")
            is_missing = scope["status"] in (UNSUPPORTED.status, HTTPStatus.GONE)
            if is_missing and "route" not in scope and _HAS_FAULT not in scope and _is_for_binance(scope):
                self.note_unknown(f"{scope['method']} {scope.get(_HOST, '')}{scope['path']}")
            key = header_of(scope, KEY_HEADER)
            sender = f" by {key}" if key else ""
            self._service.submissions.refusals.append(
                f"{scope['method']} {scope['path']}{sender}: {scope['status']} {told}"
            )
        await send(message)

    def _begin(self, begin: Begin, scope: Scope, socket: PingingSocket) -> Conversation:
        is_api = scope["path"] == ws_api.PATH
        has_rules = self._limits.is_enforced and _is_for_binance(scope)
        setting = Setting(
            self._service,
            may_resume=time.monotonic() > self._resumes_at,
            rules=ConnectionRules(socket, limits_messages=not is_api) if has_rules else None,
            has_faults=lambda: self.has_faults,
            fault_of=self._fault_of,
            has_requests=is_api,
            has_own_commands=not _is_for_binance(scope),
        )
        self._sockets[faulty := FaultySocket(socket, setting)] = scope["path"]
        return SandboxConversation(begin, faulty)


def _take_host_of_binance(scope: Scope) -> None:
    """Rewrites a request to a Binance host as a local one, since a node refuses foreign hosts and origins."""
    host = (header_of(scope, b"host") or "").lower().partition(":")[0]
    if host in HOSTS:
        others = [header for header in scope["headers"] if header[0] not in (b"host", b"origin", b"sec-fetch-site")]
        scope[_HOST], scope["headers"] = host, [(b"host", b"127.0.0.1"), *others]


def _check_served(scope: Scope) -> None:
    """Raises BinanceError unless the Binance host serves this path. A futures stream must not get spot prices."""
    host, path = scope.get(_HOST), scope["path"]
    if path in _WALLET_PATHS:
        return
    if host in DERIVATIVE_HOSTS or path.startswith(_DERIVATIVE_PATHS):
        raise BinanceError(_ONLY_SPOT)
    if host is not None and not (host in SPOT_HOSTS and _is_path_of_binance(path)):
        raise BinanceError(UNSUPPORTED)


def _is_for_binance(scope: Scope) -> bool:
    return _HOST in scope or _is_path_of_binance(scope["path"])


def _is_path_of_binance(path: str) -> bool:
    return f"{path}/".startswith(BINANCE_PATHS)


def _error(scope: Scope, fault: Fault) -> Exception:
    return error_for(fault, time.time()) if _is_for_binance(scope) else problem_for(fault)


def _is_of_browser(scope: Scope) -> bool:
    return (header_of(scope, b"sec-fetch-site") or header_of(scope, b"origin")) is not None


def _refusal(scope: Scope, problem: ProblemError) -> ASGIApp:
    """Returns the error response in the format of the request's API: Binance's or /v1."""
    return refusal(in_words_of_binance(problem)) if _is_for_binance(scope) else problem_response(problem)


async def _lose(_: Message) -> None:
    pass


async def _delay(send: Send, seconds: float, message: Message) -> None:
    if message["type"] == "http.response.start":
        await asyncio.sleep(seconds)
    await send(message)
