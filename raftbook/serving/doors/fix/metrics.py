"""What a node tells Prometheus about FIX."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from raftbook.engine.sessions.table import Sessions
from raftbook.serving.desk.reads import Reads
from raftbook.serving.doors.fix.protocol.logon import Purpose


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
    words = "How full the room is for FIX reports that are not sent yet. It is 1 while a session has lost some."
    yield GaugeMetricFamily("raftbook_fix_waiting_reports_ratio", words, value=_fullness(sessions))


def _fullness(sessions: Sessions) -> float:
    found = sessions.by_id.values()
    if any(session.outbox.has_lost_waiting for session in found):
        return 1.0
    if not sessions.has_rooms:
        return max((session.outbox.waiting_count / sessions.share for session in found), default=0.0)
    unsent = sum(session.outbox.owed_count for session in found if session.connected_at is not None)
    waiting = sum(session.outbox.owed_count for session in found if session.connected_at is None)
    return max(unsent / sessions.room.most_unsent, waiting / sessions.room.most_waiting)
