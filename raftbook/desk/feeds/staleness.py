"""What a node that is cut off from the majority tells its clients: its prices may be out of date.

Answers about markets and orders have the header `Raftbook-Stale-Since`. Subscribers to the stream get the message
`stale`, and their connections are closed, so that they continue at another node. A client that connects to a stale node
gets the message first and is then served, since perhaps no node is fresh. After a while its connection is closed too,
since another node may be fresh by then.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from typing import Final

from starlette.types import Scope

from raftbook.desk.feeds.outlet import StreamConnection

STALE_HEADER: Final = "Raftbook-Stale-Since"
_MARKET_PATHS: Final = (
    "/v1/accounts/",
    "/v1/assets",
    "/v1/balances",
    "/v1/book/",
    "/v1/candles",
    "/v1/fills",
    "/v1/instruments",
    "/v1/orders",
    "/v1/tickers",
    "/v1/trades",
    "/v1/transfers",
)
"""Answers about the node itself and its cluster are never out of date."""

STALE: Final = 4009
"""The code with which a stale node closes the connections of subscribers."""
REVIEW_S: Final = 0.25
SPREAD_S: Final = 1.0
"""Connections close over this time, so that not all subscribers move to the next node at once."""
SHORTEST_STAY_S: Final = 12.0
LONGEST_STAY_S: Final = 20.0
"""How long a new subscriber may stay at a stale node. The Python client gives up after several connections
in a row that lasted less than 10 s."""
ANSWERS_S: Final = 10.0
"""How much longer a connection may stay open to get answers that are still due."""


def is_market_read(scope: Scope) -> bool:
    path: str = scope["path"]
    return scope["type"] == "http" and scope["method"] != "POST" and path.startswith(_MARKET_PATHS)


class StaleNotices:
    """Tells the subscribers of a node when its prices go stale, and when they are fresh again.

    With `is_silent` it only closes their connections, since clients of another API do not know these messages.
    """

    def __init__(self, stale_since: Callable[[], int | None], *, is_silent: bool = False) -> None:
        self._stale_since = stale_since
        self._is_silent = is_silent
        self._told: int | None = None
        """The time since which the node is stale, as all subscribers know it."""
        self._ends_at: dict[StreamConnection, float] = {}
        """When each connection with subscriptions ends, if the node is still stale then."""
        self._timer: asyncio.TimerHandle | None = None

    def subscribing(self, connection: StreamConnection) -> None:
        """Call this before the first message of a subscription."""
        if connection in self._ends_at:
            return
        self._review()
        if self._told is not None:
            self._say(connection, _stale(self._told))
        stay_s = random.uniform(SHORTEST_STAY_S, LONGEST_STAY_S)  # noqa: S311 (no secret)
        self._ends_at[connection] = asyncio.get_running_loop().time() + stay_s
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(REVIEW_S, self._on_timer)

    def closed(self, connection: StreamConnection) -> None:
        self._ends_at.pop(connection, None)

    def _on_timer(self) -> None:
        self._timer = None
        self._review()
        if self._ends_at:
            self._timer = asyncio.get_running_loop().call_later(REVIEW_S, self._on_timer)

    def _review(self) -> None:
        now = asyncio.get_running_loop().time()
        since, told = self._stale_since(), self._told
        self._told = since
        if since is None:
            if told is not None:
                for connection in self._ends_at:
                    self._say(connection, {"type": "fresh"})
            return
        if told is None:
            for connection in self._ends_at:
                self._say(connection, _stale(since))
                self._ends_at[connection] = now + random.uniform(0, SPREAD_S)  # noqa: S311 (no secret)
        for connection, ends_at in list(self._ends_at.items()):
            if now < ends_at or not connection.subscriptions:
                continue
            is_busy = connection.socket.is_busy
            if is_busy is None or not is_busy() or now >= ends_at + ANSWERS_S:
                del self._ends_at[connection]
                connection.socket.end(STALE, "this node is cut off from the majority; resume at another node")

    def _say(self, connection: StreamConnection, message: dict[str, object]) -> None:
        if not self._is_silent:
            connection.say(message)


def _stale(since: int) -> dict[str, object]:
    return {"type": "stale", "since": since}
