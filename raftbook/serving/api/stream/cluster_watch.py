"""Pushes the cluster's status to connections, so that they need not poll. A message is encoded once for many."""

import asyncio
from functools import cache
from typing import Final

from raftbook.serving.api.http.cluster import cluster_document
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.node import Node

INTERVAL_S: Final = 0.8
"""The interval between messages. It is below one second, after which a web page starts to poll."""
WATCHERS_PER_ITERATION: Final = 100
"""The number of watchers written to per loop iteration, so that orders need not wait for all the writes."""


class ClusterWatch:
    """Sends the cluster's status periodically while there are watchers. The outlet closes slow connections."""

    def __init__(self, node_service: Node) -> None:
        self._node_service = node_service
        self._watchers: dict[Outlet, tuple[Caller, Encoding]] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, outlet: Outlet, caller: Caller, encoding: Encoding) -> None:
        self._watchers[outlet] = caller, encoding
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(INTERVAL_S, self._tell)

    def remove(self, outlet: Outlet) -> None:
        self._watchers.pop(outlet, None)
        if self._timer is not None and not self._watchers:
            self._timer.cancel()
            self._timer = None

    def _tell(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(INTERVAL_S, self._tell)
        self._tell_some(list(self._watchers.items()))

    def _tell_some(self, untold: list[tuple[Outlet, tuple[Caller, Encoding]]]) -> None:
        frame = cache(self._frame)
        for outlet, (caller, encoding) in untold[:WATCHERS_PER_ITERATION]:
            outlet.queue(frame(encoding, sees_all=caller.sees_all))
            outlet.flush()
        if rest := untold[WATCHERS_PER_ITERATION:]:
            asyncio.get_running_loop().call_soon(self._tell_some, rest)

    def _frame(self, encoding: Encoding, *, sees_all: bool) -> bytes:
        node_service = self._node_service
        place = {"log_index": node_service.state.index, "log_time": node_service.log_time_now}
        return encoding.frame(
            {"type": "cluster", **place, "cluster": cluster_document(node_service, sees_all=sees_all)}
        )
