"""ASGI middleware that every request passes. The middleware for web pages is in origins.py."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.errors import ProblemError
from raftbook.security.client_addresses import TrustedProxies
from raftbook.server.formats.problems import problem_response, unexpected


@dataclass
class AnswerHeaders:
    """Adds `headers` to every answer. Calls `headers` when the answer is sent."""

    app: ASGIApp
    headers: Callable[[Scope], Mapping[str, str]]

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                # Starlette's classes for headers would take longer than the rest of this.
                added = [(name.lower().encode(), value.encode()) for name, value in self.headers(scope).items()]
                message["headers"] = [*message.get("headers", ()), *added]
            await send(message)

        await self.app(scope, receive, send_with_headers)


@dataclass
class Checked:
    """Calls `check` before the application. If it raises a ProblemError, that is the answer.

    `refuse` makes the answer.
    """

    app: ASGIApp
    check: Callable[[Scope], None]
    refuse: Callable[[ProblemError], ASGIApp] = problem_response

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        answer: ASGIApp = self.app
        try:
            self.check(scope)
        except ProblemError as problem:
            answer = self.refuse(problem)
        await answer(scope, receive, send)


class ForwardedClients:
    """Replaces the address of a trusted proxy with that of its client, for limits and logs.

    It ignores X-Forwarded-Proto, because with that a request could claim that it came over TLS.
    """

    def __init__(self, app: ASGIApp, trusted_proxies: Iterable[str]) -> None:
        """`trusted_proxies` are IP addresses and networks."""
        self._app = app
        self._proxies = TrustedProxies(trusted_proxies)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        client = scope.get("client")
        if self._proxies and client is not None:
            forwarded_for = ",".join(Headers(scope=scope).getlist("x-forwarded-for"))
            address = self._proxies.client_of(client[0], forwarded_for)
            if address != client[0]:
                scope["client"] = (address, 0)  # Proxies do not send the port.
        await self._app(scope, receive, send)


@dataclass
class UnexpectedErrors:
    """Logs an unexpected exception, and answers with a 500 problem that has no details of it."""

    app: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = False

        async def send_and_note(message: Message) -> None:
            nonlocal started
            started = started or message["type"] == "http.response.start"
            await send(message)

        try:
            await self.app(scope, receive, send_and_note)
        except Exception as error:
            problem = unexpected(error, method=scope["method"], path=scope["path"])
            if started:
                raise
            await problem_response(problem)(scope, receive, send)
