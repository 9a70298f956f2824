"""The middleware chain that every request passes before it reaches its door.

request ──▶ find client address ──▶ log and count ──▶ choose door ──▶ check origin ──▶ admit ──▶ door
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import NamedTuple

from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from raftbook.errors import ProblemError
from raftbook.serving.server.figures import RequestCounts
from raftbook.serving.server.middleware import Checked, ForwardedClients
from raftbook.serving.server.origins import AllowedOrigins, OnlyOwnPages
from raftbook.serving.server.request_log import RequestLog


class Door(NamedTuple):
    """One API of the server.

    It gets a request if the request's path, plus a trailing slash, starts with one of `paths`.
    """

    paths: tuple[str, ...]
    app: ASGIApp
    routes: Sequence[Route]
    """The door's routes. Metrics and logs use them to label requests."""
    refusal: Callable[[ProblemError], ASGIApp]
    """Builds the response to a refused request, in the door's own format."""
    around: Callable[[ASGIApp], ASGIApp] = lambda app: app
    """Wraps the door in its own middleware, which also sees refused requests."""


class Entrance:
    """The ASGI application of a process. The last door gets the requests that match no other door.

    `admit` raises ProblemError to refuse a request.
    """

    def __init__(
        self,
        doors: Sequence[Door],
        admit: Callable[[Scope], None],
        origins: AllowedOrigins,
        counts: RequestCounts,
        trusted_proxies: Iterable[str],
    ) -> None:
        self.doors = doors
        self._ways = [
            (door.paths, door.around(OnlyOwnPages(Checked(door.app, admit, door.refusal), origins, door.refusal)))
            for door in doors
        ]
        counts.expect(route for door in doors for route in door.routes)
        self._app = ForwardedClients(RequestLog(self._dispatch, counts), trusted_proxies)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        return self._app(scope, receive, send)

    def _dispatch(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        path = f"{scope['path']}/"
        for paths, app in self._ways:
            if path.startswith(paths):
                return app(scope, receive, send)
        return self._ways[-1][1](scope, receive, send)
