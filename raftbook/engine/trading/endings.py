# Compiled with mypyc.
"""Ends or lowers orders before they are filled, and applies that, or a trade, to the other orders of a list.

At most one order of a list is in the book or being matched. So ending or lowering the others never changes a book that
the caller is iterating over.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.listing import OrderLeg
from raftbook.vocabulary.codes import BUY, CANCELED, LIMIT, NONE, ORDER_CANCELED, ORDER_RESTATED
from raftbook.vocabulary.types import STOPS_LEVEL, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order import Order, OrderList
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.event_writer import EventWriter

_SELF_TRADE: Final = Reason.SELF_TRADE
_BY_ITSELF: Final = (
    Reason.EXPIRED,
    Reason.IOC,
    Reason.NO_LIQUIDITY,
    Reason.MARKET_PROTECTION,
    Reason.VOLATILITY,
    Reason.SELF_TRADE,
    Reason.OUT_OF_RANGE,
    Reason.REPLACED_TO_ZERO,
)
"""If an entry order ends for one of these reasons, its exits start for what it has filled."""
_SPARING_THE_STOP: Final = (Reason.SELF_TRADE, Reason.POST_ONLY_WOULD_TRADE)
"""If the limit order of a pair ends for one of these reasons, the stop stays."""


def end_order(
    order: Order,
    status: i64,
    reason: Reason,
    book: OrderBook,
    registry: OrderRegistry,
    writer: EventWriter,
    prevented_by_order_id: i64 = NONE,
) -> None:
    """End a live order. The others of its list end with it, unless they still have something to protect."""
    book.withdraw(order)
    registry.close(order, status)
    writer.order_event(ORDER_CANCELED, book, order, reason, prevented_by_order_id)
    order_list = order.order_list
    if order_list is None:
        return
    if order_list.orders and not order_list.is_legacy:
        if order.order_id != order_list.entry_id:
            if order.order_type == LIMIT and reason in _SPARING_THE_STOP:
                order_list.hold()
                return
        elif reason in _BY_ITSELF and (share := _share_of_exits(order_list, order, order.filled_quantity)) > 0:
            _lower_others(order, order_list, share, reason, book, writer, prevented_by_order_id)
            book.due_lists[order_list.list_id] = order_list
            return
    _end_others(order, status, reason, book, registry, writer, prevented_by_order_id)


def decrement(
    order: Order, quantity: i64, other_id: i64, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> None:
    """Lower an order by `quantity` in place of a trade with the own order `other_id`. Its list follows."""
    order_list = order.order_list
    leaves: int = 0
    if order_list is not None and not order_list.is_legacy:
        if order.order_id != order_list.entry_id:
            leaves = order.leaves_quantity - quantity
        elif len(order_list.orders) > 1:
            leaves = _share_of_exits(order_list, order, order.quantity - quantity)
    _lower(order, quantity, _SELF_TRADE, book, writer, other_id)
    if order_list is not None and leaves > 0:
        _lower_others(order, order_list, leaves, _SELF_TRADE, book, writer, other_id)
    else:
        _end_others(order, CANCELED, _SELF_TRADE, book, registry, writer, other_id)


def _share_of_exits(order_list: OrderList, entry: Order, part: int) -> int:
    """The quantity of the exits for this part of the entry order's quantity. Call it before the list's hold changes."""
    listing, exits = order_list.listing, order_list.others(entry)
    lot: int = listing.lot_size
    share: int = exits[0].quantity
    if share == listing.quantity_of_exits(entry.side, entry.quantity, entry.fees):
        share = listing.quantity_of_exits(entry.side, part, entry.fees)
    else:
        quantity: int = entry.quantity
        share = share * part // quantity // lot * lot
    # Nobody can refuse this change, so it must not raise the hold. Rounded fees can raise it by a unit.
    side = exits[0].side
    held: int = order_list.held_quote if side == BUY else order_list.held_base
    while listing.is_spot and share > 0:
        legs = {order.order_id: _leg(order, share) for order in exits}
        if entry.is_live:
            legs[entry.order_id] = _leg(entry, part - entry.filled_quantity)
        if entry.side == side or order_list.needed(side, legs) <= held:
            break
        share -= lot
    return share


def _leg(order: Order, leaves: int) -> OrderLeg:
    leg = order.leg()
    leg.leaves = leaves
    return leg


def _lower(order: Order, quantity: i64, reason: Reason, book: OrderBook, writer: EventWriter, other_id: i64) -> None:
    """Lower a live order by `quantity`, which is less than its leaves. It keeps its place."""
    order.keep_entered_terms()
    if writer.level.number >= STOPS_LEVEL:
        order.note_lowered()
    if order.level is None:
        order.leaves_quantity -= quantity
    else:
        order.level.reduce(order, quantity)
    order.resize(order.quantity - quantity, order.display_quantity)
    writer.order_event(ORDER_RESTATED, book, order, reason, other_id)


def _lower_others(
    order: Order,
    order_list: OrderList,
    leaves: i64,
    reason: Reason,
    book: OrderBook,
    writer: EventWriter,
    other_id: i64,
) -> None:
    """Lower the other orders of the list to these leaves."""
    for other in order_list.others(order):
        if other.leaves_quantity > leaves:
            _lower(other, other.leaves_quantity - leaves, reason, book, writer, other_id)
    order_list.hold()


def _end_others(
    order: Order,
    status: i64,
    reason: Reason,
    book: OrderBook,
    registry: OrderRegistry,
    writer: EventWriter,
    prevented_by_order_id: i64 = NONE,
) -> None:
    """End the other orders of this order's list, if it has one."""
    order_list = order.order_list
    if order_list is not None:
        for other in order_list.others(order):
            book.withdraw(other)
            registry.close(other, status)
            writer.order_event(ORDER_CANCELED, book, other, reason, prevented_by_order_id)
        order_list.hold()


def cancel_partner(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Cancel the other order of an OCO pair, if there is one. Call it when `order` has traded or was triggered."""
    if order.order_list is not None and order.order_id != order.order_list.entry_id:
        _end_others(order, CANCELED, Reason.OCO, book, registry, writer)


def tell_lists(maker: Order, taker: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Update both orders' lists after a trade: lower or cancel a pair's stop, queue exits, adjust held funds."""
    for order in (maker, taker):
        order_list = order.order_list
        if order_list is not None:
            if order_list.is_legacy or order.leaves_quantity == 0:
                cancel_partner(order, book, registry, writer)
            elif order_list.partner(order) is not None:
                order_list.has_traded = True
                _lower_others(order, order_list, order.leaves_quantity, Reason.OCO, book, writer, NONE)
            if order.leaves_quantity == 0 and len(order_list.orders) > 1:
                book.due_lists[order_list.list_id] = order_list
            order_list.hold()
