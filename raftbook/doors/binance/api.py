"""Tells the requests of this API from those of /v1, and puts the same middleware around them."""

from __future__ import annotations

from typing import Final

from starlette.applications import Starlette
from starlette.types import ASGIApp, Receive, Scope, Send
from starlette.websockets import WebSocket

from raftbook.doors.binance import streams, ws_api
from raftbook.doors.binance.backend import Backend
from raftbook.doors.binance.http_api import HttpApi, refusal
from raftbook.node.service import NodeService
from raftbook.server.middleware import Checked, ForwardedClients
from raftbook.server.origins import OnlyOwnPages
from raftbook.server.request_log import RequestLog

_PATHS: Final = ("/api/", "/sapi/", "/fapi/", "/dapi/", "/ws-api/", *streams.PATHS)
"""A path is for this API if it begins with one of these after a slash is added to its end."""


def with_binance(gateway: Starlette, service: NodeService) -> ASGIApp:
    """`gateway`, and beside it this API, with the limits and counts of the gateway."""
    shared = gateway.state
    backend = Backend(service, shared.access, shared.slices, shared.stream.delivery)
    http_api = HttpApi(backend)
    shared.requests.expect(http_api.routes.values())
    requests, market_streams = ws_api.WsApi(backend), streams.Streams(backend)

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket" and scope["path"] == ws_api.PATH:
            await requests.serve(WebSocket(scope, receive, send))
        elif scope["type"] == "websocket" and f"{scope['path']}/".startswith(streams.PATHS):
            await market_streams.serve(WebSocket(scope, receive, send))
        else:
            await http_api(scope, receive, send)

    guarded = OnlyOwnPages(Checked(serve, shared.access.count, refusal), shared.origins, refusal)
    api = ForwardedClients(RequestLog(guarded, shared.requests), service.config.security.trusted_proxies)

    async def either(scope: Scope, receive: Receive, send: Send) -> None:
        is_for_binance = scope["type"] != "lifespan" and f"{scope['path']}/".startswith(_PATHS)
        await (api if is_for_binance else gateway)(scope, receive, send)

    return either
