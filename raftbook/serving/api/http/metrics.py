"""GET /metrics: Prometheus metrics of a node or a gateway, its process, its HTTP server and its stream."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from copy import copy
from math import inf
from typing import Final, get_args

from prometheus_client import ProcessCollector, exposition
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from starlette.requests import Request
from starlette.responses import Response

from raftbook.formats.json.documents import ClusterReason, MarketReason
from raftbook.security.tls import NodeTls
from raftbook.serving.api.http.endpoint import Endpoint
from raftbook.serving.api.reading.query import Query
from raftbook.serving.server.formats.slices import PART
from raftbook.serving.service.feeds.delivery import FeedFigures
from raftbook.serving.service.http_callers import caller_of

TEXT: Final = "text/plain"
OF_ALL_ACCOUNTS: Final = ("raftbook_deposited",)
"""Metrics that only a key for all accounts may read."""


class MetricsHandlers:
    """Serves the metrics of all `sources` and of the process, and counts the operator's alerts (`needs`) by reason."""

    def __init__(
        self, *sources: Callable[[], Iterable[Metric]], needs: Callable[[], Awaitable[list[dict[str, str]]]]
    ) -> None:
        self._needs = needs
        self._sources = (*sources, ProcessCollector(registry=None).collect)

    @Endpoint("GET", "/metrics", (str,), "Cluster", media_types=(TEXT,))
    async def metrics(self, request: Request, _: Query) -> Response:
        """Figures for Prometheus, in its text format. `raftbook_deposited` needs a key for all accounts."""
        needs = _need_counts(await self._needs())
        hidden = () if caller_of(request.scope).sees_all else OF_ALL_ACCOUNTS
        shown = [*(one for source in self._sources for one in source() if one.name not in hidden), needs]
        text = b"".join([await _text_of(metric) for metric in shown])
        return Response(text, media_type=f"{TEXT}; version=0.0.4; charset=utf-8")


async def _text_of(metric: Metric) -> bytes:
    """Writes a metric. It yields to the loop between the parts of a long one, which has a line for each asset."""
    part, texts = copy(metric), []
    for first in range(0, len(metric.samples) or 1, PART):
        if first:
            await asyncio.sleep(0)
        part.samples = metric.samples[first : first + PART]
        text = exposition.generate_latest(_Metrics([part]))
        texts.append(text.split(b"\n", 2)[2] if first else text)  # Only the first part keeps HELP and TYPE.
    return b"".join(texts)


class _Metrics(Collector):
    def __init__(self, metrics: Iterable[Metric]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterable[Metric]:
        return self._metrics


def _need_counts(needs: list[dict[str, str]]) -> Metric:
    words = "Entries of `/v1/needs` by `reason`: those of the cluster, of the markets and of this node."
    metric, counts = (
        GaugeMetricFamily("raftbook_needs", words, labels=("reason",)),
        Counter(one["reason"] for one in needs),
    )
    for reason in (*get_args(ClusterReason), *get_args(MarketReason)):
        metric.add_metric((reason,), counts[reason])
    return metric


def certificate_expiry(tls: NodeTls | None) -> Metric:
    words = "When the `own` certificate in use and that of the `ca` expire, in Unix time. Infinite without TLS."
    metric = GaugeMetricFamily("raftbook_certificate_expiry_timestamp_seconds", words, labels=("certificate",))
    metric.add_metric(("own",), inf if tls is None else tls.expires_at.timestamp())
    metric.add_metric(("ca",), inf if tls is None else tls.ca_expires_at.timestamp())
    return metric


def stream_connections(count: int) -> Metric:
    return GaugeMetricFamily("raftbook_feed_connections", "Open connections to the stream.", value=count)


def feed_metrics(figures: FeedFigures) -> Iterator[Metric]:
    yield GaugeMetricFamily("raftbook_feed_subscribers", "Active subscriptions to feeds.", value=figures.subscriptions)
    for name, documentation, value in (
        ("dropped_subscribers", "Connections closed because the client read too slowly.", figures.dropped),
        ("messages_sent", "Feed messages sent to subscribers.", figures.messages_sent),
        ("sent_bytes", "Feed bytes sent to subscribers.", figures.bytes_sent),
    ):
        yield CounterMetricFamily(f"raftbook_feed_{name}", documentation, value=value)
