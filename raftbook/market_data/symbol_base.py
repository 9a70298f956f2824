"""The state of a symbol's book at one moment, from which a fold can start.

It takes only 64 bytes for each resting order. A fold is made from it when somebody needs one. So a node without
subscribers keeps events, and from time to time a new base, and folds nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple

from librt.strings import BytesWriter, write_i64_le

from raftbook.engine.state.order import PriceLevel
from raftbook.engine.state.order_book import OrderBook
from raftbook.market_data.order_fold import KnownOrder
from raftbook.market_data.symbol_fold import SymbolFold
from raftbook.market_data.symbol_market import SymbolMarket
from raftbook.vocabulary.codes import or_none
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import NO_INDICATION, Indication
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.turns import let_others_run
from raftbook.vocabulary.types import Side, TradingStatus

_ORDER: Final = Struct("<8q")
_BYTES_A_TURN: Final = 1 << 16
"""Other threads may run after this many bytes of orders."""


class SymbolBase(NamedTuple):
    """`orders` are those in the book, the longest waiting of each price first, and those that wait without a price.

    `sequence`, `log_index` and `timestamp` are those of the symbol's last event before it.
    """

    instrument: Instrument
    status: TradingStatus = TradingStatus.TRADING
    sequence: int = 0
    log_index: int = 0
    timestamp: int = 0
    last_price: int | None = None
    indication: Indication = NO_INDICATION
    last_trade_id: int | None = None
    orders: bytes = b""


def base_of(book: OrderBook, log_index: int, timestamp: int) -> SymbolBase:
    """O(resting orders)."""
    orders = BytesWriter()
    for side in (book.bids, book.asks):
        for level in (*side.levels.values(), side.unpriced):
            _write_orders(orders, level)
    return SymbolBase(
        book.instrument,
        book.status,
        book.sequence,
        log_index,
        timestamp,
        book.last_price,
        book.indication,
        decode_trade(book.trades[-1]).trade_id if book.trades else None,
        orders.getvalue(),
    )


def order_count_of(base: SymbolBase) -> int:
    return len(base.orders) // _ORDER.size


def fold_from(base: SymbolBase) -> SymbolFold:
    """A fold that has all events up to the base. O(orders)."""
    last_event = (base.sequence, base.log_index, base.timestamp)
    fold = SymbolFold(SymbolMarket(base.instrument, base.status, *last_event, base.last_price, base.indication))
    fold.restore(_read_orders(base.orders))
    return fold


def _write_orders(out: BytesWriter, level: PriceLevel) -> None:
    order = level.head
    while order is not None:
        if len(out) % _BYTES_A_TURN == 0:
            let_others_run()
        write_i64_le(out, order.order_id)
        write_i64_le(out, order.side)
        write_i64_le(out, order.price)
        write_i64_le(out, order.quantity)
        write_i64_le(out, order.leaves_quantity)
        write_i64_le(out, order.display_quantity)
        write_i64_le(out, order.expire_time)
        write_i64_le(out, order.leaves_quantity - order.hidden_quantity)
        order = order.next


def _read_orders(raw: bytes) -> Iterator[KnownOrder]:
    for order_id, side, price, quantity, leaves, display, expire_time, visible in _ORDER.iter_unpack(raw):
        yield KnownOrder(
            order_id, Side(side), or_none(price), quantity, leaves, or_none(display), or_none(expire_time), visible
        )
