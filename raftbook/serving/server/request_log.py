"""Gives every HTTP request an id, counts it, and logs it if the log level asks for it."""

import asyncio
import itertools
import logging
import re
import secrets
import time
from collections.abc import Awaitable, Callable
from typing import Final

import structlog
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.serving.server.conversation import is_handshake
from raftbook.serving.server.figures import RequestCounts

KEY_ID: Final = "raftbook.key_id"
"""The scope key under which an interface stores the id of the caller's API key."""
SLOW_S: Final = 10.0
"""Requests that take longer are logged at level info."""

_HEADER: Final = b"x-request-id"
_REQUEST_ID: Final = re.compile(rb"[A-Za-z0-9._:\-]{1,64}")
_NOT_ANSWERED: Final = 499
"""The status that is logged if the client disconnected before the answer, as in nginx."""

_log = structlog.get_logger(__name__)
_is_wanted = logging.getLogger(__name__).isEnabledFor


class RequestLog:
    """ASGI middleware that counts and logs requests. It uses a valid `X-Request-Id`, or else generates an id.

    At level debug, every request is logged, and log lines written while it is handled carry its id. At level info, only
    slow requests and server errors are logged.
    """

    def __init__(self, app: ASGIApp, counts: RequestCounts, *, clock: Callable[[], float] = time.perf_counter) -> None:
        self._app = app
        self._counts = counts
        self._clock = clock
        self._prefix = secrets.token_hex(6)
        """The random prefix of all request ids that this process generates."""
        self._numbers = itertools.count(1)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if is_handshake(scope):  # Skip a WebSocket handshake, which the server logs itself.
            await self._app(scope, receive, send)
            return
        began_at = self._clock()
        request_id = _given_id(scope) or f"{self._prefix}-{next(self._numbers)}"
        status = _NOT_ANSWERED

        def send_with_id(message: Message) -> Awaitable[None]:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
                # Add the header by hand. Starlette's classes for headers would take longer than the rest of this.
                message["headers"] = [*message.get("headers", ()), (_HEADER, request_id.encode())]
            return send(message)

        try:
            if _is_wanted(logging.DEBUG):
                with structlog.contextvars.bound_contextvars(request_id=request_id):
                    await self._app(scope, receive, send_with_id)
            else:
                await self._app(scope, receive, send_with_id)
        except asyncio.CancelledError:  # The client of a GET or HEAD has disconnected.
            self._note(scope, request_id, status, self._clock() - began_at)
            raise
        self._note(scope, request_id, status, self._clock() - began_at)

    def _note(self, scope: Scope, request_id: str, status: int, took_s: float) -> None:
        route = scope.get("route")
        path, methods = (route.path, route.methods or ()) if isinstance(route, Route) else ("none", ())
        method = scope["method"] if scope["method"] in methods else "other"
        self._counts.answered(method, path, status, took_s)
        is_remarkable = status >= 500 or took_s >= SLOW_S
        if is_remarkable or _is_wanted(logging.DEBUG):
            address, port = scope.get("client") or (None, 0)
            _log.log(
                logging.INFO if is_remarkable else logging.DEBUG,
                "request",
                request_id=request_id,
                method=scope["method"][:16],
                path=scope["path"][:200],
                status=status,
                took_ms=round(1e3 * took_s, 3),
                client=f"{address}:{port}" if port else address,  # The port of a client behind a proxy is unknown.
                key_id=scope.get(KEY_ID),
            )


def _given_id(scope: Scope) -> str | None:
    for name, value in scope["headers"]:
        if name == _HEADER and _REQUEST_ID.fullmatch(value) is not None:
            return str(value, "ascii")
    return None
