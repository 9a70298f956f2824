"""The value types of market data. They hold only what the market may see, so no hidden quantity."""

from collections.abc import Sequence
from operator import attrgetter
from typing import NamedTuple

from raftbook.vocabulary.events import AuctionEvent, Indication, Trade, TradeBroken
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side, TradingStatus


class RestingOrder(NamedTuple):
    """An order in the book, with its displayed quantity: an iceberg's peak, or else the whole remainder."""

    order_id: int
    price: int
    quantity: int


class OrderChange(NamedTuple):
    """An order that was added, changed or removed. `quantity` is its displayed quantity now, or 0 if it was removed.

    With `to_back`, it joins the back of the queue at `price`, and leaves its old place if it had one. Otherwise it
    keeps its place at `price`, unless it was removed.
    """

    order_id: int
    side: Side
    price: int
    quantity: int
    to_back: bool


class PriceLevel(NamedTuple):
    """The orders at one price: their total displayed quantity, and their number."""

    price: int
    quantity: int
    order_count: int


class LevelChange(NamedTuple):
    """The new state of a price level. Its quantity and order count are 0 if it was removed."""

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
    """The number and the quantity of the orders without a price in an auction. They rank before all priced orders.

    They are in no price level, and the market does not see them one by one.
    """

    buy_count: int
    buy_quantity: int
    sell_count: int
    sell_quantity: int


NO_UNPRICED_INTEREST = UnpricedInterest(0, 0, 0, 0)


class MarketUpdate(NamedTuple):
    """The changes of one symbol's market in the events `first_sequence` to `sequence`.

    `orders` and `levels` are net changes. They leave out orders that were filled on arrival, and levels that ended as
    they began. Applied in this order, they turn the old book into the new one. The fields from `levels` on are empty or
    None if nothing changed. `log_index` and `timestamp` are the last entry's.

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
    """The instrument, if the symbol is new, or if its assets, fees or limits changed."""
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
        """The last price after an update that `sets_last_price`. None if all trades were busted."""
        if self.broken_trades and (not self.trades or self.broken_trades[-1].sequence > self.trades[-1].sequence):
            return self.broken_trades[-1].last_price
        return self.trades[-1].price


def in_sequence(trades: Sequence[Trade], broken: Sequence[TradeBroken]) -> Sequence[Trade | TradeBroken]:
    """Merges one symbol's trades and busts, sorted by sequence."""
    return sorted([*trades, *broken], key=attrgetter("sequence")) if broken else trades
