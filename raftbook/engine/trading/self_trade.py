"""Self-trade prevention: what happens instead of a trade between two orders of one account.

The taker's mode decides. Nothing prints; every event names the order that prevented it. The modes are those of CME
and Binance (`cancel_newest` is their "expire taker", `cancel_oldest` their "expire maker") and Coinbase's
`decrement_and_cancel`.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Final

from raftbook.engine.trading.endings import end_order, end_others
from raftbook.vocabulary.codes import (
    BUY,
    CANCEL_BOTH,
    CANCEL_NEWEST,
    CANCEL_OLDEST,
    CANCELED,
    DECREMENT_AND_CANCEL,
    NONE,
    OPEN,
    ORDER_RESTATED,
)
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.event_writer import Journal
    from raftbook.engine.state.order import Order
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.registry import OrderRegistry

_SELF_TRADE: Final = Reason.SELF_TRADE


def prevent_self_trade(taker: Order, maker: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """The best maker is the taker's own: one of the two, or both, are canceled or reduced, the maker first. O(1)."""
    mode = taker.self_trade_prevention
    cancels_maker = mode in (CANCEL_OLDEST, CANCEL_BOTH)
    cancels_taker = mode in (CANCEL_NEWEST, CANCEL_BOTH)
    decrement: i64 = 0
    if mode == DECREMENT_AND_CANCEL:
        decrement = min(taker.leaves_quantity, maker.leaves_quantity)
        cancels_maker = maker.leaves_quantity == decrement
        cancels_taker = taker.leaves_quantity == decrement
    if cancels_maker:
        end_order(maker, CANCELED, _SELF_TRADE, book, registry, journal, taker.order_id)
    elif decrement > 0:
        assert maker.level is not None
        maker.keep_entered_terms()
        maker.level.reduce(maker, decrement)
        maker.quantity -= decrement
        maker.renew_text()
        journal.order_event(ORDER_RESTATED, book, maker, _SELF_TRADE, taker.order_id)
        end_others(maker, CANCELED, _SELF_TRADE, book, registry, journal, taker.order_id)
    if cancels_taker:
        end_order(taker, CANCELED, _SELF_TRADE, book, registry, journal, maker.order_id)
    elif decrement > 0:
        taker.keep_entered_terms()
        taker.leaves_quantity -= decrement
        taker.quantity -= decrement
        taker.renew_text()
        journal.order_event(ORDER_RESTATED, book, taker, _SELF_TRADE, maker.order_id)
        end_others(taker, CANCELED, _SELF_TRADE, book, registry, journal, maker.order_id)


def prevent_self_trades_in_auction(order: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """The order is about to join an auction. It meets the orders of its account that it crosses, by their ids.

    So no uncross finds two orders of one account that can trade. O(1) if it crosses no order at all. Otherwise it looks
    at all orders that the account has on the other side, and is canceled if these are too many.
    """
    others = book.opposite_of(order.side)
    if others.unpriced.head is None and (
        others.best is None if order.price == NONE else not others.reaches(order.price)
    ):
        return
    groups = [group for group in registry.groups_of(order.account.name, order.symbol) if group.side != order.side]
    count = sum([group.count for group in groups])
    if count > registry.most_matches:
        end_order(order, CANCELED, Reason.TOO_MANY_MATCHES, book, registry, journal)
        return
    registry.looks += count
    crossed = [own for group in groups for own in group if own.level is not None and _cross(order, own)]
    for own in sorted(crossed, key=attrgetter("order_id")):
        if own.status == OPEN and not registry.is_ending(own):
            prevent_self_trade(order, own, book, registry, journal)
            if order.status != OPEN:
                return


def _cross(order: Order, other: Order) -> bool:
    if NONE in (order.price, other.price):
        return True
    return order.price >= other.price if order.side == BUY else other.price >= order.price
