"""Opens the client's feeds, live books and sessions, which use WebSockets."""

from collections.abc import Mapping
from typing import Literal

from msgspec import UNSET

from raftbook.basics.references import id_text
from raftbook.client.connection import Connected
from raftbook.client.live.feed import RECONNECT_TIMEOUT_S, Feed
from raftbook.client.live.local_book import LiveBook
from raftbook.client.sending.session import MAX_OUTSTANDING, Session
from raftbook.client.values.arguments import account_field, given, texts
from raftbook.client.values.own_ids import AccountLike, IdLike
from raftbook.client.values.plain_values import plain
from raftbook.formats.json.market import AT_ONCE_MS


class Streaming(Connected):
    """The methods of RaftbookClient that open a stream."""

    def feed(
        self,
        channel: Literal["book", "l3", "trades"],
        symbol: str,
        *,
        from_sequence: int | None = None,
        interval_ms: int | None = None,
        reconnect_timeout_s: float = RECONNECT_TIMEOUT_S,
    ) -> Feed:
        """Returns the messages of a channel: "book" (price levels), "l3" (single orders) or "trades".

        `from_sequence` continues after that sequence, which may come from another node. `interval_ms`, from 1 to
        10,000, combines the updates of that time. If the connection is lost, the client connects to any node again, for
        up to `reconnect_timeout_s`.
        """
        subscription = {**texts(channel=channel, symbol=symbol), **_every(interval_ms)}
        streams = self._connection.feed_streams(self._connection.nodes.feed_urls)
        return Feed(streams, subscription, from_sequence=from_sequence, reconnect_timeout_s=reconnect_timeout_s)

    def own_orders(
        self,
        account: AccountLike = UNSET,
        *,
        symbol: str | None = None,
        from_sequence: int | None = None,
        reconnect_timeout_s: float = RECONNECT_TIMEOUT_S,
    ) -> Feed:
        """Returns the messages about an account's orders: first all open orders, then each change.

        There is one message for each log entry that concerns the account. `from_sequence` is a log index.
        """
        subscription = {"channel": "orders", **account_field(account), **given(symbol=symbol)}
        return self._own_feed(subscription, reconnect_timeout_s, from_sequence)

    def _own_feed(self, subscription: Mapping[str, object], timeout_s: float, from_sequence: int | None = None) -> Feed:
        streams = self._connection.feed_streams(self._connection.nodes.account_feed_urls)
        feed = Feed(streams, subscription, from_sequence=from_sequence, reconnect_timeout_s=timeout_s)
        if "account" not in subscription:
            feed._find_account = self._connection.needed_account  # noqa: SLF001 (not for users)
        return feed

    def own_balances(
        self,
        account: AccountLike = UNSET,
        *,
        interval_ms: int | None = None,
        reconnect_timeout_s: float = RECONNECT_TIMEOUT_S,
    ) -> Feed:
        """Returns the balances of an account whenever they change. Each message has all of them."""
        subscription = {"channel": "balances", **account_field(account), **_every(interval_ms)}
        return self._own_feed(subscription, reconnect_timeout_s)

    def own_positions(
        self,
        account: AccountLike = UNSET,
        *,
        interval_ms: int | None = None,
        reconnect_timeout_s: float = RECONNECT_TIMEOUT_S,
    ) -> Feed:
        """Returns the positions of an account whenever they or their values change. Each message has all of them."""
        subscription = {"channel": "positions", **account_field(account), **_every(interval_ms)}
        return self._own_feed(subscription, reconnect_timeout_s)

    def local_book(self, symbol: str, *, level: Literal[2, 3] = 2, interval_ms: int | None = None) -> LiveBook:
        """Returns an order book that keeps itself up to date inside `async with`. Level 3 includes every order."""
        interval_ms = AT_ONCE_MS if interval_ms is None else interval_ms
        feed = self.feed("book" if level == 2 else "l3", symbol, interval_ms=interval_ms)
        feed._is_endless = True  # noqa: SLF001 (not for users)
        return LiveBook(symbol, feed)

    def session(
        self, *, max_outstanding: int = MAX_OUTSTANDING, cancel_on_disconnect: IdLike | bool | None = None
    ) -> Session:
        """Returns a session for order entry over one WebSocket. Use it in an `async with` block.

        Up to `max_outstanding` commands may wait for an answer at once. `cancel_on_disconnect` is an account: whenever
        the connection ends, all orders of this account are canceled. True means the client's account; without one,
        entering the block raises TypeError. To keep your quotes through restarts of nodes, use `watch` instead.
        """
        return self._connection.session(
            max_outstanding=max_outstanding, cancel_on_disconnect=id_text(cancel_on_disconnect)
        )


def _every(interval_ms: int | None) -> dict[str, int]:
    return {} if interval_ms is None else {"interval_ms": plain(interval_ms)}
