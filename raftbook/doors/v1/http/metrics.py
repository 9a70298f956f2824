"""GET /metrics: figures for Prometheus about a node or a gateway, its process, its HTTP interface and its stream."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from http.client import INTERNAL_SERVER_ERROR
from typing import Final, NamedTuple

from prometheus_client import ProcessCollector, exposition
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric, SummaryMetricFamily
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from raftbook.desk.caller import caller_of
from raftbook.doors.v1.http.endpoint import Endpoint
from raftbook.doors.v1.reading.query import Query
from raftbook.doors.v1.stream.node_session import Stream

TEXT: Final = "text/plain"
OF_ALL_ACCOUNTS: Final = ("raftbook_deposited",)
"""Metrics that only a key for all accounts may read."""


class ServerFigures(NamedTuple):
    """Figures of the server: what it holds for clients now, and what it has refused since its start."""

    connections: int = 0
    held_body_bytes: int = 0
    refused_bodies: int = 0

    def collect(self) -> Iterator[Metric]:
        yield GaugeMetricFamily("raftbook_open_connections", "Clients connected.", value=self.connections)
        yield GaugeMetricFamily(
            "raftbook_held_body_bytes",
            "Bytes of request bodies without an answer yet, and of incomplete WebSocket messages.",
            value=self.held_body_bytes,
        )
        yield CounterMetricFamily(
            "raftbook_refused_bodies",
            "Requests and WebSocket connections refused because clients had too many bytes in progress.",
            value=self.refused_bodies,
        )


class RequestCounts:
    """Counts requests by method, route (such as /v1/book/{symbol}) and status, and adds up their time."""

    def __init__(self) -> None:
        self._counts: Counter[tuple[str, str, int]] = Counter()
        self._seconds: Counter[str] = Counter()
        self._of_route: Counter[str] = Counter()

    def expect(self, routes: Iterable[Route]) -> None:
        """Starts the counters of internal errors at 0.

        Prometheus sees no increase in a counter that begins at 1, so an alert would miss the first error.
        """
        for route in routes:
            for method in (route.methods or set()) - {"HEAD"}:
                self._counts[method, route.path, INTERNAL_SERVER_ERROR] += 0

    def answered(self, method: str, route: str, status: int, took_s: float) -> None:
        """Counts a request. `method` and `route` must exist, or clients could make the table grow."""
        self._counts[method, route, status] += 1
        self._of_route[route] += 1
        self._seconds[route] += took_s  # type: ignore[assignment]  # A Counter can add floats.

    def collect(self) -> Iterator[Metric]:
        requests = CounterMetricFamily(
            "raftbook_http_requests", "Requests answered.", labels=("method", "route", "status")
        )
        for (method, route, status), count in self._counts.items():
            requests.add_metric((method, route, str(status)), count)
        yield requests
        durations = SummaryMetricFamily(
            "raftbook_http_request_seconds", "Time until the answer was sent.", labels=("route",)
        )
        for route, count in self._of_route.items():
            durations.add_metric((route,), count, self._seconds[route])
        yield durations


class MetricsHandlers:
    """Reports the metrics of all `sources` and of the process."""

    def __init__(self, *sources: Callable[[], Iterable[Metric]]) -> None:
        self._sources = (*sources, ProcessCollector(registry=None).collect)

    @Endpoint("GET", "/metrics", (str,), "Cluster", media_types=(TEXT,))
    async def metrics(self, request: Request, _: Query) -> Response:
        """Figures for Prometheus, in its text format. `raftbook_deposited` needs a key for all accounts."""
        hidden = () if caller_of(request.scope).sees_all else OF_ALL_ACCOUNTS
        shown = _Metrics(metric for source in self._sources for metric in source() if metric.name not in hidden)
        return Response(exposition.generate_latest(shown), media_type=f"{TEXT}; version=0.0.4; charset=utf-8")


class _Metrics(Collector):
    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics


def stream_connections(count: int) -> Metric:
    return GaugeMetricFamily("raftbook_feed_connections", "Open connections to the stream.", value=count)


def stream_metrics(stream: Stream) -> Iterator[Metric]:
    figures = stream.delivery.figures
    yield stream_connections(stream.connections)
    yield GaugeMetricFamily("raftbook_feed_subscribers", "Active subscriptions to feeds.", value=figures.subscriptions)
    for name, documentation, value in (
        ("dropped_subscribers", "Connections closed because the client read too slowly.", figures.dropped),
        ("messages_sent", "Feed messages sent to subscribers.", figures.messages_sent),
        ("sent_bytes", "Feed bytes sent to subscribers.", figures.bytes_sent),
    ):
        yield CounterMetricFamily(f"raftbook_feed_{name}", documentation, value=value)
