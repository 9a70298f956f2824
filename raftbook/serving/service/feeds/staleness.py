"""Warns subscribers when their node is *stale*: cut off from the majority, so that its prices may be out of date.

The node notifies its subscribers and closes their connections, so that they continue at another node. A client that
connects to a stale node is warned but still served, since perhaps no node is fresh. After a while its connection is
closed too, since another node may be fresh by then.
"""

import asyncio
import random
from collections.abc import Callable, Sized
from dataclasses import dataclass
from typing import Final

from raftbook.serving.service.feeds.outlet import Outlet

STALE: Final = 4009
"""The code with which a stale node closes the connections of subscribers."""
REVIEW_S: Final = 0.25
SPREAD_S: Final = 1.0
"""The closing of connections is spread over this time, so that not all subscribers move to the next node at once."""
SHORTEST_STAY_S: Final = 12.0
LONGEST_STAY_S: Final = 20.0
"""The upper bound of the random time for which a new subscriber may stay at a stale node.

This and SHORTEST_STAY_S exceed 10 s, because the Python client's feed gives up after several connections in a row that
last less than 10 s.
"""
ANSWERS_S: Final = 10.0
"""The extra time for which a connection may stay open to receive outstanding answers."""


@dataclass(slots=True)
class _Subscriber:
    subscriptions: Sized
    tell: Callable[[int | None], None]
    ends_at: float
    """The time at which the subscriber's connection is closed, if the node is still stale."""


class StaleNotices:
    """Tells the subscribers of a node when its prices go stale, and when they are fresh again."""

    def __init__(self, stale_since: Callable[[], int | None]) -> None:
        self.may_go_stale = True
        self._stale_since = stale_since
        self._told: int | None = None
        """The value of `stale_since` at the last check. None means that subscribers consider the node fresh."""
        self._subscribers: dict[Outlet, _Subscriber] = {}
        self._timer: asyncio.TimerHandle | None = None

    def subscribing(self, outlet: Outlet, subscriptions: Sized, tell: Callable[[int | None], None]) -> None:
        """Registers a subscriber, before its first message. `tell` gets `stale_since` when it is set or cleared."""
        if outlet in self._subscribers or not self.may_go_stale:
            return
        self._review()
        if self._told is not None:
            tell(self._told)
        stay_s = random.uniform(SHORTEST_STAY_S, LONGEST_STAY_S)  # noqa: S311 (no secret)
        self._subscribers[outlet] = _Subscriber(subscriptions, tell, asyncio.get_running_loop().time() + stay_s)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(REVIEW_S, self._on_timer)

    def closed(self, outlet: Outlet) -> None:
        self._subscribers.pop(outlet, None)

    def _on_timer(self) -> None:
        self._timer = None
        self._review()
        if self._subscribers:
            self._timer = asyncio.get_running_loop().call_later(REVIEW_S, self._on_timer)

    def _review(self) -> None:
        now = asyncio.get_running_loop().time()
        since, told = self._stale_since(), self._told
        self._told = since
        if (since is None) != (told is None):
            for subscriber in self._subscribers.values():
                subscriber.tell(since)
                subscriber.ends_at = now + random.uniform(0, SPREAD_S)  # noqa: S311 (no secret)
        if since is None:
            return
        for outlet, subscriber in list(self._subscribers.items()):
            if now < subscriber.ends_at or not subscriber.subscriptions:
                continue
            if not outlet.socket.is_busy or now >= subscriber.ends_at + ANSWERS_S:
                del self._subscribers[outlet]
                outlet.socket.end(STALE, "this node is cut off from the majority; resume at another node")
