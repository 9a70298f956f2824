"""Ends many orders: those of an account, a session or an instrument, and those that expire.

A command ends as many as it has room for. The others *are ending* from then on (state/registry.py): they never trade
again, and get their events at the start of the next entries.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.engine.state.registry import MergedGroups
from raftbook.engine.trading.endings import end_order
from raftbook.vocabulary.codes import CANCELED, EXPIRED
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from raftbook.engine.state.order import OrderGroup
    from raftbook.engine.state.state import State


def cancel_groups(state: State, groups: list[OrderGroup], reason: Reason) -> int:
    """Cancel their orders by order id, each with its list. Returns how many have ended, or are left to end.

    O(groups), and O(log groups) for each order that ends now.
    """
    registry, journal = state.registry, state.journal
    before: int = journal.event_count + registry.ending_count
    merged = MergedGroups(groups)
    while journal.room > 0 and (order := merged.first()) is not None:
        end_order(order, CANCELED, reason, state.books[order.symbol], registry, journal)
    for group in groups:
        if group.count > 0:
            registry.end_later(group, reason)
            journal.note_long_work()
    return journal.event_count + registry.ending_count - before


def expire_orders(state: State, time: int) -> None:
    """End those whose expiry is at most this time, by expiry and order id."""
    registry, journal = state.registry, state.journal
    for order in registry.expiries.due(time, max(0, journal.room)):
        if order.is_live and journal.room > 0:  # It may have ended with another order of its list.
            end_order(order, EXPIRED, Reason.EXPIRED, state.books[order.symbol], registry, journal)
    registry.expire_until(time)


def cancel_left_over(state: State) -> None:
    """Cancel, by order id, the orders for which earlier commands had no room."""
    registry, journal = state.registry, state.journal
    while journal.room > 0 and (order := registry.ending_groups.first()) is not None:
        assert order.group is not None
        assert order.group.reason is not None
        end_order(order, CANCELED, order.group.reason, state.books[order.symbol], registry, journal)
