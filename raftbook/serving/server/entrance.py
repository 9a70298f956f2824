"""The middleware chain that every request passes before it reaches its interface.

request ──▶ find client address ──▶ log and count ──▶ choose interface ──▶ check origin ──▶ admit ──▶ interface
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import NamedTuple

from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from raftbook.errors import ProblemError
from raftbook.serving.server.figures import RequestCounts
from raftbook.serving.server.middleware import Checked, ForwardedClients
from raftbook.serving.server.origins import AllowedOrigins, OnlyOwnPages
from raftbook.serving.server.request_log import RequestLog


class Interface(NamedTuple):
    """One API of the server.

    It gets a request if the request's path, plus a trailing slash, starts with one of `paths`.
    """

    paths: tuple[str, ...]
    app: ASGIApp
    routes: Sequence[Route]
    """The interface's routes. Metrics and logs use them to label requests."""
    refusal: Callable[[ProblemError], ASGIApp]
    """Builds the response to a refused request, in the interface's own format."""
    around: Callable[[ASGIApp], ASGIApp] = lambda app: app
    """Wraps the interface in its own middleware, which also sees refused requests."""


class Entrance:
    """The ASGI application of a process. The last interface gets the requests that match no other interface.

    `admit` raises ProblemError to refuse a request.
    """

    def __init__(
        self,
        interfaces: Sequence[Interface],
        admit: Callable[[Scope], None],
        origins: AllowedOrigins,
        counts: RequestCounts,
        trusted_proxies: Iterable[str],
    ) -> None:
        self.interfaces = interfaces
        self._ways = [
            (
                interface.paths,
                interface.around(
                    OnlyOwnPages(Checked(interface.app, admit, interface.refusal), origins, interface.refusal)
                ),
            )
            for interface in interfaces
        ]
        counts.expect(route for interface in interfaces for route in interface.routes)
        self._app = ForwardedClients(RequestLog(self._dispatch, counts), trusted_proxies)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        return self._app(scope, receive, send)

    def _dispatch(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        path = f"{scope['path']}/"
        for paths, app in self._ways:
            if path.startswith(paths):
                return app(scope, receive, send)
        return self._ways[-1][1](scope, receive, send)
