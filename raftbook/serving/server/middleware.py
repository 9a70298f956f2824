"""ASGI middleware that every request passes through. The middleware for web pages is in origins.py.

Each class returns the next application's awaitable instead of awaiting it, which saves a coroutine per request.
"""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.errors import ProblemError
from raftbook.security.client_addresses import TrustedProxies
from raftbook.serving.server.formats.headers import list_header_of
from raftbook.serving.server.formats.problems import problem_response


@dataclass
class AnswerHeaders:
    """Adds the result of `headers` to every response, at the time of sending. Header names must be in lower case."""

    app: ASGIApp
    headers: Callable[[Scope], list[tuple[bytes, bytes]]]

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        def send_with_headers(message: Message) -> Awaitable[None]:
            if message["type"] == "http.response.start":
                message["headers"] = [*message.get("headers", ()), *self.headers(scope)]
            return send(message)

        return self.app(scope, receive, send_with_headers)


@dataclass
class Checked:
    """Calls `check` before the application. If `check` raises a ProblemError, `refuse` builds the response from it."""

    app: ASGIApp
    check: Callable[[Scope], None]
    refuse: Callable[[ProblemError], ASGIApp] = problem_response

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        answer: ASGIApp = self.app
        try:
            self.check(scope)
        except ProblemError as problem:
            answer = self.refuse(problem)
        return answer(scope, receive, send)


class ForwardedClients:
    """Replaces the address of a trusted proxy with that of its client, for limits and logs.

    It ignores X-Forwarded-Proto, because that header would let a request falsely claim to have come over TLS.
    """

    def __init__(self, app: ASGIApp, trusted_proxies: Iterable[str]) -> None:
        """`trusted_proxies` are IP addresses and networks."""
        self._app = app
        self._proxies = TrustedProxies(trusted_proxies)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        client = scope.get("client")
        if self._proxies and client is not None:
            forwarded_for = list_header_of(scope, b"x-forwarded-for")
            address = self._proxies.client_of(client[0], forwarded_for)
            if address != client[0]:
                scope["client"] = (address, 0)  # Proxies do not send the port.
        return self._app(scope, receive, send)
