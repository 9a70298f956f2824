"""What a node tells Prometheus about FIX."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from raftbook.desk.reads import Reads
from raftbook.doors.fix.protocol.logon import Purpose


@dataclass
class FixFigures:
    """The door counts these. They stay 0 at a node without one."""

    connections: Counter[Purpose] = field(default_factory=Counter)
    refused_logons: int = 0


def fix_metrics(figures: FixFigures, reads: Reads) -> Iterator[Metric]:
    """O(sessions)."""
    sessions = reads.state.exchange.sessions
    words = "Trading and drop copy sessions in the cluster, with or without a connection."
    yield GaugeMetricFamily("raftbook_fix_sessions", words, value=len(sessions.by_id))
    words = "FIX clients that are logged on at this node."
    connections = GaugeMetricFamily("raftbook_fix_connections", words, labels=("session_type",))
    for purpose in Purpose:
        connections.add_metric((purpose.name.lower(),), figures.connections[purpose])
    yield connections
    words = "FIX Logons that this node has refused. Its log has the reasons."
    yield CounterMetricFamily("raftbook_fix_refused_logons", words, value=figures.refused_logons)
    waiting = max((session.outbox.waiting_count for session in sessions.by_id.values()), default=0)
    words = "The most reports that wait for the Logon of one session, as a share of what it can keep."
    yield GaugeMetricFamily("raftbook_fix_waiting_reports_ratio", words, value=waiting / max(1, sessions.most_reports))
