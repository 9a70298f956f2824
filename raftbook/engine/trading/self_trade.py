# Compiled with mypyc.
"""Self-trade prevention: what happens instead of a trade between two orders of one account.

The taker's mode decides. No trade happens, and each event names the other order. The modes are those of CME
and Binance (`cancel_newest` is their "expire taker", `cancel_oldest` their "expire maker") and Coinbase's
`decrement_and_cancel`.
"""

from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, Final

from raftbook.engine.book.order import Order
from raftbook.engine.trading.endings import decrement, end_order
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
    CANCEL_BOTH,
    CANCEL_NEWEST,
    CANCEL_OLDEST,
    CANCELED,
    DECREMENT_AND_CANCEL,
    NONE,
    OPEN,
    SELL,
)
from raftbook.vocabulary.types import MAX_INTEGER, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import OrdersInBook
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.event_writer import EventWriter

_SELF_TRADE: Final = Reason.SELF_TRADE
_SPARE_PLACES: Final = 16


def prevent_self_trade(
    taker: Order, maker: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> None:
    """Cancel or reduce one or both of two matching orders of one account, by the taker's mode. Maker first. O(1)."""
    mode = taker.self_trade_prevention
    cancels_maker = mode in (CANCEL_OLDEST, CANCEL_BOTH)
    cancels_taker = mode in (CANCEL_NEWEST, CANCEL_BOTH)
    both: i64 = 0
    if mode == DECREMENT_AND_CANCEL:
        both = min(taker.leaves_quantity, maker.leaves_quantity)
        cancels_maker = maker.leaves_quantity == both
        cancels_taker = taker.leaves_quantity == both
    if cancels_maker:
        end_order(maker, CANCELED, _SELF_TRADE, book, registry, writer, taker.order_id)
    elif both > 0:
        decrement(maker, both, taker.order_id, book, registry, writer)
    if cancels_taker:
        end_order(taker, CANCELED, _SELF_TRADE, book, registry, writer, maker.order_id)
    elif both > 0:
        decrement(taker, both, maker.order_id, book, registry, writer)


def before_resting(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Prevent self-trades for an order that is about to rest in a book that forbids self-trades.

    In an auction, this may cancel the order.
    """
    assert order.group is not None, "a live order has a group"
    if book.phase != AUCTION:
        order.group.in_book.by_price = None  # Drop the cached heaps, which would lack this order.
    elif registry.level5 is not None:
        registry.level5.prevent_self_trades_in_auction(order, book)
    else:
        _prevent_self_trades_in_auction(order, order.group.in_book, book, registry, writer)


def _prevent_self_trades_in_auction(
    order: Order, in_book: OrdersInBook, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> None:
    """Apply self-trade prevention to each order of the same account that this one crosses, best price first.

    So an uncross never matches two orders of one account. O(log own orders) for each, amortized.
    """
    others = _heap_of(in_book, SELL if order.side == BUY else BUY)
    while others and order.status == OPEN:
        own = registry.orders.get(others[0][1])
        if not isinstance(own, Order) or not _is_in_book(own) or _sort_key(own) != others[0]:
            heappop(others)
        elif cross(order, own):
            prevent_self_trade(order, own, book, registry, writer)
            writer.note_long_work()
        else:
            break
    if order.status == OPEN:
        heappush(_heap_of(in_book, order.side), _sort_key(order))


def _heap_of(in_book: OrdersInBook, side: int) -> list[tuple[int, int]]:
    """The cached heap of the sort keys of the account's orders on this side. Keys may be stale, so check them."""
    if in_book.by_price is None:
        in_book.by_price = {}
    heap = in_book.by_price.get(side)
    if heap is None or len(heap) > 2 * in_book.count + _SPARE_PLACES:
        heap = [_sort_key(own) for group in in_book.groups if group.side == side for own in group if _is_in_book(own)]
        heapify(heap)
        in_book.by_price[side] = heap
    return heap


def _is_in_book(order: Order) -> bool:
    return order.status == OPEN and order.level is not None


def _sort_key(order: Order) -> tuple[int, int]:
    """The order's sort key: market orders first, then the best price, then the lowest order id."""
    price: int = order.price
    if price == NONE:
        return -MAX_INTEGER - 1, order.order_id
    return -price if order.side == BUY else price, order.order_id


def cross(order: Order, other: Order) -> bool:
    if NONE in (order.price, other.price):
        return True
    return order.price >= other.price if order.side == BUY else other.price >= order.price
