"""Tells clients that the cluster's nodes have changed, so that they need not poll."""

import asyncio
from functools import lru_cache
from typing import Final
from zlib import crc32

from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.node import Node

INTERVAL_S: Final = 1.0


class MembersWatch:
    """Sends `members` to all connections when the API addresses change. HTTP answers have `version` in a header."""

    def __init__(self, node_service: Node, *, may_change: bool) -> None:
        self._may_change = may_change
        self._node_service = node_service
        self._outlets: set[Outlet] = set()
        self._timer: asyncio.TimerHandle | None = None

    def version(self) -> str:
        return _version_of(self._node_service.cluster.nodes.api_addresses)

    def add(self, outlet: Outlet) -> None:
        self._outlets.add(outlet)
        if self._timer is None and self._may_change:
            self._review(self.version())

    def remove(self, outlet: Outlet) -> None:
        self._outlets.discard(outlet)
        if self._timer is not None and not self._outlets:
            self._timer.cancel()
            self._timer = None

    def _review(self, told: str) -> None:
        version = self.version()
        self._timer = asyncio.get_running_loop().call_later(INTERVAL_S, self._review, version)
        if version != told:
            for outlet in list(self._outlets):
                outlet.say({"type": "members", "version": version})


@lru_cache(16)
def _version_of(api_addresses: tuple[str, ...]) -> str:
    return f"{crc32(' '.join(sorted(api_addresses)).encode()):08x}"
