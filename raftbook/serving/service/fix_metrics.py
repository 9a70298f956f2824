"""A node's Prometheus metrics about FIX."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from raftbook.queries.sessions import fullness_of_pools, session_counts
from raftbook.serving.service.reads import Reads


@dataclass
class FixFigures:
    """The counters of the FIX acceptor. They stay 0 at a node without FIX, which must not load `extras/fix/`."""

    connections: Counter[str] = field(default_factory=Counter)
    refused_logons: int = 0


def fix_metrics(figures: FixFigures, reads: Reads) -> Iterator[Metric]:
    """Yields the metrics of FIX sessions and connections. O(sessions)."""
    words = "Trading and drop copy sessions in the cluster, with or without a connection."
    yield GaugeMetricFamily("raftbook_fix_sessions", words, value=session_counts(reads.state).total)
    words = "FIX clients that are logged on at this node."
    connections = GaugeMetricFamily("raftbook_fix_connections", words, labels=("session_type",))
    for purpose in ("trading", "drop_copy", "market_data"):
        connections.add_metric((purpose,), figures.connections[purpose])
    yield connections
    words = "FIX Logons that this node has refused. Its log has the reasons."
    yield CounterMetricFamily("raftbook_fix_refused_logons", words, value=figures.refused_logons)
    words = "How full the pool is for FIX reports that are not sent yet. It is 1 while a session has lost some."
    yield GaugeMetricFamily("raftbook_fix_waiting_reports_ratio", words, value=fullness_of_pools(reads.state))
