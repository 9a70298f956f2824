"""Builds the /v1 API of a shard gateway. It is a separate module so that nodes need not import the gateway code."""

import time

from starlette.types import Scope

from raftbook.extras.shards.endpoints import ShardHandlers
from raftbook.extras.shards.service import ShardService
from raftbook.queries.attention import process_needs
from raftbook.security.signing import LOG_TIME_HEADER
from raftbook.security.tls import NodeTls
from raftbook.serving.api.http.endpoint import routes_of
from raftbook.serving.api.http.metrics import MetricsHandlers, certificate_expiry, stream_connections
from raftbook.serving.api.routes import Metrics, api_with
from raftbook.serving.api.stream.session import Stream
from raftbook.serving.server.entrance import Interface
from raftbook.serving.server.middleware import AnswerHeaders


def api_of_gateway(service: ShardService, tls: NodeTls | None, *sources: Metrics) -> Interface:
    async def own_needs() -> list[dict[str, str]]:
        own, ca = (None, None) if tls is None else (tls.expires_at, tls.ca_expires_at)
        return [*process_needs("gateway", own, ca, service.jobs.failing(), time.time_ns())]

    stream = Stream(service)
    metrics = MetricsHandlers(
        *sources, lambda: [stream_connections(stream.connections), certificate_expiry(tls)], needs=own_needs
    )

    def tell_log_time(_: Scope) -> list[tuple[bytes, bytes]]:
        """Returns a header with the time of the shard whose clock is furthest ahead. Clients base deadlines on it."""
        log_time = max(upstream.client.log_time_now for upstream in service.shards.upstreams.values())
        return [(LOG_TIME_HEADER.lower().encode(), b"%d" % log_time)]

    routes = [*ShardHandlers(service.shards, service.limits, own_needs).routes(), *routes_of(metrics), stream.route]
    return api_with(routes, lambda app: AnswerHeaders(app, tell_log_time))
