"""The middleware chain that every request passes before it reaches its door.

request ──▶ whose address? ──▶ log and count ──▶ which door? ──▶ from a foreign web page? ──▶ admitted? ──▶ door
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
    """An API. It gets the requests whose path, with a slash added to its end, begins with one of `paths`."""

    paths: tuple[str, ...]
    app: ASGIApp
    routes: Sequence[Route]
    """The door's routes, by which metrics and logs label requests."""
    refusal: Callable[[ProblemError], ASGIApp]
    """Builds the response to a refused request, in the door's own format."""
    around: Callable[[ASGIApp], ASGIApp] = lambda app: app
    """Adds the door's own middleware, which also sees the requests that are not let in."""


class Entrance:
    """The ASGI application of a process. The last door gets the requests that are for no other one.

    `admit` raises ProblemError if a request may not come in.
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
