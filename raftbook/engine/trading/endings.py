# Compiled with mypyc.
"""Ends orders before they are filled, and applies an order's end or trade to the other orders of its list.

At most one order of a list is in the book or being matched. So ending the others never removes an order from a book
that the caller is iterating over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.vocabulary.codes import CANCELED, NONE, ORDER_CANCELED
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.event_writer import EventWriter
    from raftbook.engine.state.order import Order
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.registry import OrderRegistry


def end_order(
    order: Order,
    status: i64,
    reason: Reason,
    book: OrderBook,
    registry: OrderRegistry,
    writer: EventWriter,
    prevented_by_order_id: i64 = NONE,
) -> None:
    """End a live order, and the others of its list with it."""
    book.withdraw(order)
    registry.close(order, status)
    writer.order_event(ORDER_CANCELED, book, order, reason, prevented_by_order_id)
    if order.order_list is not None:
        end_others(order, status, reason, book, registry, writer, prevented_by_order_id)


def end_others(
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
        end_others(order, CANCELED, Reason.OCO, book, registry, writer)


def tell_lists(maker: Order, taker: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Update both orders' lists after a trade: cancel OCO partners, queue a filled entry's exits, adjust held funds."""
    for order in (maker, taker):
        order_list = order.order_list
        if order_list is not None:
            cancel_partner(order, book, registry, writer)
            if order.leaves_quantity == 0 and len(order_list.orders) > 1:
                book.due_lists[order_list.list_id] = order_list
            order_list.hold()
