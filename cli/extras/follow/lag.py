"""Reports how far the copy is behind the cluster, in messages and as Prometheus metrics."""

import math
import time
from typing import Final

from prometheus_client import CollectorRegistry, Gauge, start_http_server

from cli.display.errors import tell
from raftbook.cluster.config.cluster import parse_address
from raftbook.errors import AddressInUseError

_BEHIND_S: Final = 5.0
_TELL_S: Final = 10.0


class Lag:
    """Tracks the copy's lag. With `tells_progress`, prints it every 10 s; with `tells_end`, reports catching up."""

    def __init__(self, *, tells_progress: bool, tells_end: bool) -> None:
        self._tells_progress, self._tells_end = tells_progress, tells_end
        self._complete_at = math.nan
        """The copy has everything that happened up to this monotonic time."""
        self._told_at = time.monotonic()
        self._was_behind = True
        self._registry = registry = CollectorRegistry()
        lag = Gauge("raftbook_follower_lag_seconds", "How far the copy is behind the cluster.", registry=registry)
        lag.set_function(lambda: time.monotonic() - self._complete_at)
        self._index = Gauge("raftbook_follower_log_index", "The copy has the log up to here.", registry=registry)

    def serve(self, address: str) -> None:
        """Serves GET /metrics at `address`, in a thread. The reported lag keeps growing while the copier is stalled."""
        host, port = parse_address(address)
        try:
            start_http_server(port, host, self._registry)
        except OSError as error:
            raise AddressInUseError(f"cannot listen on {address}: {error.strerror}; give another --metrics") from error

    def copied(self, log_index: int, cluster_index: int, behind_s: float) -> None:
        now = time.monotonic()
        self._complete_at = now - behind_s
        self._index.set(log_index)
        if behind_s > _BEHIND_S:
            self._was_behind = True
            if self._tells_progress and now - self._told_at >= _TELL_S:
                self._told_at = now
                tell(
                    f"the copy is {behind_s:,.0f} s behind, at log index {log_index:,} of {cluster_index:,}", "warning"
                )
        elif self._was_behind and log_index >= cluster_index:
            self._was_behind = False
            if self._tells_end:
                tell(f"the copy is up to date, at log index {log_index:,}; it follows the cluster")
