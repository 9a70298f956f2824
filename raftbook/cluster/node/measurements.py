# Compiled with mypyc.
"""A node's Prometheus metrics. The hot path only updates plain counters; the rest is computed at each scrape.

Names and units: https://prometheus.io/docs/practices/naming/. Only the event loop uses them, so there are no locks.
"""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from raftbook.cluster.node.status import NodeStatus

_Floats = tuple[float, ...]
"""The type for constant tuples of floats, which mypyc compiles wrongly without it."""

SYNC_SECONDS: Final[_Floats] = (1e-4, 2.5e-4, 5e-4, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
ANSWER_SECONDS: Final[_Floats] = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
SUBMISSIONS: Final = (1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048)


class Histogram:
    """Counts values in buckets. `bounds` are their inclusive upper limits, ascending; a last bucket takes the rest."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        self.total = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        """Count `value` the given number of `times`. O(log bounds)."""
        self.counts[bisect_left(self.bounds, value)] += times
        self.total += value * times

    def family(self, name: str, documentation: str) -> HistogramMetricFamily:
        bounds = [str(float(bound)) for bound in self.bounds] + ["+Inf"]
        buckets = list(zip(bounds, accumulate(self.counts), strict=True))
        return HistogramMetricFamily(name, documentation, buckets=buckets, sum_value=self.total)


class NodeFigures(NamedTuple):
    """The values that are read from the node at each scrape."""

    status: NodeStatus
    in_flight: int
    snapshot_s: float
    differing_peers: int
    history_used_ratio: float
    submissions_executed: int
    leader_changes: int
    clocks_ahead_s: dict[str, float]
    """The seconds by which each node's clock is ahead of the agreed clock."""
    deposited: dict[str, float]
    """Each asset's deposits minus its withdrawals."""
    instruments: Mapping[str, int]
    """The number of instruments in each trading status."""
    unpaid_positions: int


class Measurements:
    def __init__(self) -> None:
        self.sync_s = Histogram(SYNC_SECONDS)
        self.entry_submissions = Histogram(SUBMISSIONS)
        self.submit_to_report_s = Histogram(ANSWER_SECONDS)

    def collect(self, figures: NodeFigures) -> Iterator[Metric]:
        status = figures.status
        info = GaugeMetricFamily(
            "raftbook_node_info", "The cluster and the id of this node.", labels=("cluster", "node")
        )
        info.add_metric((status.cluster, status.node_id), 1)
        yield info
        for name, documentation, value in (
            ("has_leader", "1 while the node knows of a leader.", status.leader is not None),
            ("is_leader", "1 while the node is the leader.", status.leader == status.node_id),
            ("ready", "1 while the node takes requests, is caught up and knows of a leader.", status.ready),
            ("draining", "1 while the node is shutting down, or is removed.", status.draining),
            ("storage_full", "1 while the disk is too full to take new commands.", status.storage_full),
            ("history_failing", "1 while the history cannot run or write.", status.history_fault is not None),
            ("history_used_ratio", "The used share of `max_bytes`. At 1, old trades go.", figures.history_used_ratio),
            ("connected_peers", "Peers to which the node has a connection.", len(status.connected_peers)),
            ("differing_peers", "Peers whose state differs at the same log index.", figures.differing_peers),
            ("term", "Raft's term.", status.term),
            ("commit_index", "The last entry that is stored on a majority of the nodes.", status.commit_index),
            ("applied_index", "The last entry that the node has executed.", status.applied_index),
            ("digest_index", "The log index of the digest that peers compare.", status.applied_index),
            ("last_index", "The last entry in the node's log.", status.last_index),
            ("durable_index", "The last entry on the node's disk.", status.durable_index),
            ("proposals_pending", "Entries that the leader proposed and are not committed yet.", figures.in_flight),
            ("intake_submissions", "Submissions that wait for their place in the log.", status.intake_items),
            ("disk_free_bytes", "Free space on the disk that holds the node's files.", status.storage_free_bytes),
            ("longest_stall_seconds", "The longest pause of the event loop so far.", status.longest_stall_ms / 1e3),
            ("log_time_ahead_seconds", "How far a wrong clock took log time ahead.", status.log_time_ahead_s),
            ("snapshot_seconds", "How long it took to write the last snapshot.", figures.snapshot_s),
            ("log_base_index", "The last entry that a snapshot has replaced in the log.", status.base_index),
            ("unpaid_positions", "Positions in settled contracts that are not paid yet.", figures.unpaid_positions),
        ):
            yield GaugeMetricFamily(f"raftbook_{name}", documentation, value=float(value))
        words = "How far each node's clock is ahead of the majority; negative if it is behind."
        yield _gauges("raftbook_clock_ahead_seconds", words, "clock_of", figures.clocks_ahead_s)
        words = "What all accounts have of an asset: its deposits minus its withdrawals."
        yield _gauges("raftbook_deposited", words, "asset", figures.deposited)
        yield _gauges("raftbook_instruments", "Instruments by their trading status.", "status", figures.instruments)
        for name, documentation, count in (
            ("leader_changes", "How often the leader changed.", figures.leader_changes),
            ("submissions_executed", "Submissions in the log since the cluster began.", figures.submissions_executed),
        ):
            yield CounterMetricFamily(f"raftbook_{name}", documentation, value=count)
        yield self.sync_s.family("raftbook_log_sync_seconds", "Time to write a batch of the log and sync it to disk.")
        yield self.entry_submissions.family("raftbook_entry_submissions", "Submissions in each log entry.")
        yield self.submit_to_report_s.family(
            "raftbook_submit_to_report_seconds",
            "Time from taking a submission to its report, if the client waited for it.",
        )


def _gauges(name: str, documentation: str, label: str, values: Mapping[str, float]) -> Metric:
    family = GaugeMetricFamily(name, documentation, labels=(label,))
    for key, value in values.items():
        family.add_metric((key,), value)
    return family
