"""What market data is made of: values as the market may see them, without hidden quantity."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from raftbook.vocabulary.events import AuctionEvent, Indication, Trade, TradeBroken
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side, TradingStatus


class RestingOrder(NamedTuple):
    """An order in the book, and what the book shows of it: an iceberg's tip, or all that is left of it."""

    order_id: int
    price: int
    quantity: int


class OrderChange(NamedTuple):
    """One order that came, changed or went. `quantity` is what the book shows of it now, 0 if it is gone.

    With `to_back`, it joins the back of the queue at `price`, and leaves its old place if it had one. Otherwise it
    keeps its place at `price`, or leaves it if it is gone.
    """

    order_id: int
    side: Side
    price: int
    quantity: int
    to_back: bool


class PriceLevel(NamedTuple):
    """All orders at one price: the sum of what they show, and how many they are."""

    price: int
    quantity: int
    order_count: int


class LevelChange(NamedTuple):
    """A price level as it is now, whatever it was before; quantity and order count 0 when it is gone."""

    side: Side
    price: int
    quantity: int
    order_count: int


class TopOfBook(NamedTuple):
    """The best level of both sides (the best bid and offer), None where a side is empty."""

    bid: PriceLevel | None
    ask: PriceLevel | None


EMPTY_TOP = TopOfBook(None, None)


class UnpricedInterest(NamedTuple):
    """Orders without a price that gather in an auction, ahead of every price: how many, and how much they would trade.

    They are in no price level, and the market does not see them one by one.
    """

    buy_count: int
    buy_quantity: int
    sell_count: int
    sell_quantity: int


NO_UNPRICED_INTEREST = UnpricedInterest(0, 0, 0, 0)


class MarketUpdate(NamedTuple):
    """All that a batch of events changed about one symbol: the events `first_sequence` to `sequence`, without gaps.

    `orders` and `levels` are net changes, without orders that came and were filled at once, and without levels that are
    as they were before. Applied in this order, they turn the old book into the new one. The fields from `levels` on are
    empty or None if nothing changed. `log_index` and `timestamp` are the last entry's.

    A node leaves `top`, `unpriced` and `uncrossed` empty, since no channel has them.
    """

    symbol: str
    first_sequence: int
    sequence: int
    log_index: int
    timestamp: int
    orders: tuple[OrderChange, ...] = ()
    levels: tuple[LevelChange, ...] = ()
    trades: tuple[Trade, ...] = ()
    top: TopOfBook | None = None
    instrument: Instrument | None = None
    """Where the symbol is new, or its assets, fees or limits changed."""
    status: TradingStatus | None = None
    indication: Indication | None = None
    unpriced: UnpricedInterest | None = None
    settlement_price: int | None = None
    broken_trades: tuple[TradeBroken, ...] = ()
    uncrossed: AuctionEvent | None = None

    @property
    def sets_last_price(self) -> bool:
        return bool(self.trades or self.broken_trades)

    @property
    def last_price(self) -> int | None:
        """The last price after an update that `sets_last_price`. None if no trade stands."""
        if self.broken_trades and (not self.trades or self.broken_trades[-1].sequence > self.trades[-1].sequence):
            return self.broken_trades[-1].last_price
        return self.trades[-1].price


def in_sequence(trades: Sequence[Trade], broken: Sequence[TradeBroken]) -> Sequence[Trade | TradeBroken]:
    """These events of one symbol, as they happened."""
    return sorted([*trades, *broken], key=attrgetter("sequence")) if broken else trades
