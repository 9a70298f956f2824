# Compiled with mypyc.
"""Ends many orders: those of an account, a session or an instrument, and those that expire."""

from typing import TYPE_CHECKING, Final

from raftbook.engine.book.registry import MergedGroups
from raftbook.engine.trading.endings import end_order
from raftbook.engine.trading.triggers import run_due_orders
from raftbook.vocabulary.codes import CANCELED, EXPIRED
from raftbook.vocabulary.types import STOPS_LEVEL, Reason

if TYPE_CHECKING:
    from raftbook.engine.book.account import OrderGroup
    from raftbook.engine.state.state import State

_AT_A_TIME: Final = 10_000
"""The number of expired orders looked up at once. A longer look-up would delay the heartbeats."""


def cancel_groups(state: State, groups: list[OrderGroup], reason: Reason) -> int:
    """Cancel the groups' orders in order-id order, each with the other orders of its list.

    Returns the number of canceled orders. O(log groups) per order.
    """
    registry, writer = state.registry, state.writer
    if registry.level5 is not None:
        return registry.level5.cancel_groups(groups, reason)
    before, merged = writer.event_count, MergedGroups(groups)
    while (order := merged.first()) is not None:
        end_order(order, CANCELED, reason, state.live_books[order.symbol], registry, writer)
        writer.note_long_work()
    return writer.event_count - before


def start_due_exits(state: State) -> None:
    """Start the exits of the entry orders that have expired in this entry."""
    if state.feature_level >= STOPS_LEVEL:
        for book in sorted([book for book in state.writer.touched if book.due_lists], key=lambda book: book.place):
            run_due_orders(book, state.registry, state.writer)


def expire_orders(state: State, time: int) -> None:
    """End the orders that expire at or before `time`, in the order of expiry and then order id."""
    registry, writer = state.registry, state.writer
    if registry.level5 is not None:
        registry.level5.expire_orders(time)
        return
    while due := registry.expiries.due(time, _AT_A_TIME):
        for order in due:
            if order.is_live:  # Skip an order that has ended with another order of its list.
                end_order(order, EXPIRED, Reason.EXPIRED, state.live_books[order.symbol], registry, writer)
                writer.note_long_work()
