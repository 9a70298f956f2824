"""What a request passes before the doors of a sandbox: it waits for a reset, meets its fault, and opens its account."""

from __future__ import annotations

import asyncio
import time
import weakref
from functools import partial
from typing import Final

import msgspec
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.errors import ProblemError, RaftbookError
from raftbook.sandbox.faults import Fault, Visitor
from raftbook.sandbox.link import Link
from raftbook.sandbox.nodes import steering
from raftbook.sandbox.nodes.accounts import KEY_HEADER, OpeningConversation, accounts_of_request, open_accounts
from raftbook.sandbox.nodes.service import SandboxService, clock_ahead_ns
from raftbook.serving.doors.binance import door as binance
from raftbook.serving.doors.binance.common.errors import BinanceError, fault_of
from raftbook.serving.doors.binance.http_api import refusal
from raftbook.serving.server.conversation import GOING_AWAY, Begin, Conversation, Socket, is_handshake
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import problem_of, problem_response

_RESETS_HEADER: Final = b"raftbook-sandbox"
_RETRY_AFTER_S: Final = 1.0
_RECONNECT_S: Final = 10.0
"""For this long after a reset has closed WebSockets, subscribers get a snapshot and cannot resume."""
_REFUSALS: Final = {
    "unavailable": (503, "not_caught_up", "the sandbox is unavailable on request; nothing was taken"),
    "lost_answer": (504, "outcome_unknown", "the sandbox has lost this answer on request"),
    "rate_limit": (429, "rate_limited", "the sandbox has a rate limit on request; nothing was taken"),
    "ban": (418, "rate_limited", "the sandbox bans this address on request; nothing was taken"),
}
"""The status, code and detail that the program gets."""
_MOST_TOLD_BYTES: Final = 300


class Layer:
    """The application of the server. It outlives the services, of which each reset makes a new one."""

    def __init__(self, director: Link) -> None:
        self.has_faults = False
        """If true, the director is asked whether a request meets a fault."""
        self._director = director
        self._is_open = asyncio.Event()
        self._requests: set[asyncio.Task[object]] = set()
        self._sockets: weakref.WeakKeyDictionary[Socket, str] = weakref.WeakKeyDictionary()
        """The path of each."""
        self._app: ASGIApp
        self._service: SandboxService
        self._resets = 0
        self._resumes_at = 0.0

    def open(self, app: ASGIApp, service: SandboxService, resets: int) -> None:
        self._app, self._service, self._resets = app, service, resets
        self._is_open.set()

    def close(self) -> None:
        """Ends all that is under way. New requests wait."""
        self._is_open.clear()
        if self._sockets:
            self._resumes_at = time.monotonic() + _RECONNECT_S
        self.disconnect("")
        for request in self._requests:
            request.cancel()

    def disconnect(self, path: str) -> None:
        """Ends the WebSockets whose path ends with `path`."""
        for socket, own_path in [*self._sockets.items()]:
            if own_path.endswith(path):
                socket.end(GOING_AWAY, "the sandbox closes this connection on request")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._is_open.wait()
        send = partial(self._send, scope, send)
        if f"{scope['path']}/".startswith(f"{steering.PATH}/"):
            await self._app(scope, receive, send)
            return
        request, ahead_ns = asyncio.current_task(), list[int]()
        assert request is not None
        self._requests.add(request)
        clock_ahead_ns.set(ahead_ns)
        try:
            await self._serve(scope, receive, send, ahead_ns)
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
        fault = await self._fault_of(scope)
        kind, seconds = (None, None) if fault is None else (fault.kind, fault.seconds)
        if kind in ("rate_limit", "ban"):
            raise ProblemError(*_REFUSALS[kind], retry_after_s=_RETRY_AFTER_S if seconds is None else seconds)
        if kind == "unavailable" or (kind == "lost_answer" and is_handshake(scope)):
            raise ProblemError(*_REFUSALS[kind])
        await open_accounts(self._service, accounts_of_request(scope))
        if kind == "lost_answer":
            await self._app(scope, receive, _lose)
            raise ProblemError(*_REFUSALS[kind])
        if kind == "clock":
            ahead_ns.append(round((seconds or 0) * 1e9))
        await self._app(scope, receive, partial(_delay, send, seconds or 0) if kind == "delay" else send)

    async def _fault_of(self, scope: Scope) -> Fault | None:
        """The trading page reads all the time, and would use up every fault."""
        is_read = scope["method"] in ("GET", "HEAD", "OPTIONS")
        if not self.has_faults or (is_read and _is_of_browser(scope)):
            return None
        is_signed = header_of(scope, KEY_HEADER) is not None
        fault = await self._director.call("take_fault", Visitor(scope["path"], is_read, is_signed))
        return None if fault is None else msgspec.convert(fault, Fault)

    async def _send(self, scope: Scope, send: Send, message: Message) -> None:
        if message["type"] == "http.response.start":
            scope["status"] = message["status"]
            message["headers"] = [*message["headers"], (_RESETS_HEADER, b"%d" % self._resets)]
            if "begin" in message:
                message["begin"] = partial(self._begin, message["begin"], scope["path"])
        elif scope["status"] >= 400 and not _is_of_browser(scope):
            told = message.get("body", b"")[:_MOST_TOLD_BYTES].decode(errors="replace")
            key = header_of(scope, KEY_HEADER)
            sender = f" by {key}" if key else ""
            self._service.refusals.append(f"{scope['method']} {scope['path']}{sender}: {scope['status']} {told}")
        await send(message)

    def _begin(self, begin: Begin, path: str, socket: Socket) -> Conversation:
        self._sockets[socket] = path
        return OpeningConversation(self._service, begin, socket, may_resume=time.monotonic() > self._resumes_at)


def _is_of_browser(scope: Scope) -> bool:
    return (header_of(scope, b"sec-fetch-site") or header_of(scope, b"origin")) is not None


def _refusal(scope: Scope, problem: ProblemError) -> ASGIApp:
    """In the words of the request's door."""
    if f"{scope['path']}/".startswith(binance.PATHS):
        return refusal(BinanceError(fault_of(problem)._replace(status=problem.status)))
    return problem_response(problem)


async def _lose(_: Message) -> None:
    pass


async def _delay(send: Send, seconds: float, message: Message) -> None:
    if message["type"] == "http.response.start":
        await asyncio.sleep(seconds)
    await send(message)
