"""The server's metrics for Prometheus."""

from collections import Counter
from collections.abc import Iterable, Iterator
from http.client import INTERNAL_SERVER_ERROR
from typing import NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric, SummaryMetricFamily
from starlette.routing import Route


class ServerFigures(NamedTuple):
    """The server's metrics: what it currently holds for clients, and what it has refused since it started."""

    connections: int = 0
    held_body_bytes: int = 0
    refused_bodies: int = 0
    connections_used: float = 0.0
    """The used fraction of the total connection limit or of a per-address limit, whichever is highest."""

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
        """Counts a request. Pass only known methods and routes, or clients could make the table grow without limit."""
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
