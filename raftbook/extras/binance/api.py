"""Routes the requests of this API to its HTTP and WebSocket handlers."""

from collections.abc import Iterable
from functools import partial

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from raftbook.extras.binance import streams, ws_api
from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.calls import Request
from raftbook.extras.binance.common.errors import BinanceError
from raftbook.extras.binance.common.rate_limits import NodeLimits, RateLimits
from raftbook.extras.binance.http_api import HttpApi, refusal
from raftbook.extras.binance.websocket import options_of
from raftbook.serving.extras import BINANCE_PATHS
from raftbook.serving.server.conversation import Upgrade, is_handshake
from raftbook.serving.server.entrance import Interface
from raftbook.serving.service.on_node import NodeExchangeService


def binance_api(
    service: NodeExchangeService, limits: RateLimits | None = None, more_requests: Iterable[Request] = ()
) -> Interface:
    """Builds the Binance API for the node's HTTP server. A sandbox passes its own `limits` and extra endpoints."""
    backend = Backend(service, limits or NodeLimits(service.clock))
    http_api, market_streams = HttpApi(backend, more_requests), streams.Streams(backend)

    def answer_handshake(scope: Scope) -> Response:
        try:
            options = options_of(scope)
        except BinanceError as error:
            return refusal(error)
        if scope["path"] == ws_api.PATH:
            return Upgrade(partial(ws_api.ApiSession, backend, scope, options))
        return Upgrade(partial(streams.StreamSession, market_streams, backend, scope, options))

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if is_handshake(scope) and (scope["path"] == ws_api.PATH or f"{scope['path']}/".startswith(streams.PATHS)):
            await answer_handshake(scope)(scope, receive, send)
        else:
            await http_api(scope, receive, send)

    return Interface(BINANCE_PATHS, serve, [*http_api.routes.values()], refusal)
