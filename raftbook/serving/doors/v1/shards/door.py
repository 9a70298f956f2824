"""The routes of /v1 at a shard gateway. They have their own module, since a node needs none of their imports."""

from __future__ import annotations

from starlette.types import Scope

from raftbook.security.signing import LOG_TIME_HEADER
from raftbook.serving.doors.v1.door import Metrics, door_with
from raftbook.serving.doors.v1.http.endpoint import routes_of
from raftbook.serving.doors.v1.http.metrics import MetricsHandlers, stream_connections
from raftbook.serving.doors.v1.shards.endpoints import ShardHandlers
from raftbook.serving.doors.v1.stream.session import Stream
from raftbook.serving.server.entrance import Door
from raftbook.serving.server.middleware import AnswerHeaders
from raftbook.serving.sharding.desk import ShardDesk


def door_of_gateway(desk: ShardDesk, *sources: Metrics) -> Door:
    stream = Stream(desk)
    metrics = MetricsHandlers(*sources, lambda: [stream_connections(stream.connections)])

    def tell_log_time(_: Scope) -> list[tuple[bytes, bytes]]:
        """The latest of all shards, so that no shard takes a command for late that was sent in time."""
        log_time = max(upstream.client.log_time_now for upstream in desk.shards.upstreams.values())
        return [(LOG_TIME_HEADER.lower().encode(), b"%d" % log_time)]

    routes = [*ShardHandlers(desk.shards, desk.limits).routes(), *routes_of(metrics), stream.route]
    return door_with(routes, lambda app: AnswerHeaders(app, tell_log_time))
