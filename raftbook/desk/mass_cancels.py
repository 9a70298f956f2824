"""Cancels very many orders in parts.

The engine applies a `cancel_all` in one step. For 40,000 orders this takes half a second, in which the node's loop
stands still. So most orders are canceled one by one first, in many entries of the log. Then the `cancel_all` cancels
the rest, and the orders that came meanwhile. A `clear_book` goes the same way.
"""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from raftbook.desk.service import Service
from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order import Order
from raftbook.errors import RaftbookError
from raftbook.vocabulary.commands import CancelAll, CancelOrder, ClearBook
from raftbook.vocabulary.events import BookCleared, MassCanceled, OrderEvent, Rejection
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.types import VENUE_LEVEL

AT_ONCE: Final = 250
"""How many orders the `cancel_all` itself cancels. There may be a few more."""
PART: Final = 2_000
"""How many cancels are entered at a time. A node executes them in slices of some milliseconds."""
PATIENCE_S: Final = 2.0
"""After this time the `cancel_all` is entered, however many orders are left."""


def with_canceled(report: Report, canceled: tuple[OrderEvent, ...]) -> Report:
    """The report of a `cancel_all` or `clear_book`, with the orders that were canceled before it."""
    execution = report.execution
    if execution is None or not canceled:
        return report
    *others, last = execution.events
    if isinstance(last, MassCanceled | BookCleared):
        last = replace(last, canceled_count=last.canceled_count + len(canceled))
        return Report(report.origin, report.sequence, execution.replaced(events=(*canceled, *others, last)))
    assert isinstance(last, Rejection), "otherwise it was refused"
    detail = f"{len(canceled)} orders were canceled before that; send it again to cancel the rest"
    return Report(report.origin, report.sequence, execution.replaced(events=(replace(last, detail=detail),)))


def is_large(service: Service, command: CancelAll) -> bool:
    """Whether `cancel_before` has something to do."""
    return bool(_orders_before(service.state.exchange, command))


async def cancel_before(service: Service, command: CancelAll | ClearBook, wait_s: float) -> tuple[OrderEvent, ...]:
    """Before `command` is entered, cancels most of its orders one by one if there are many. Returns the events.

    Takes at most `wait_s` or PATIENCE_S, whichever is longer. The client waits `wait_s` for the report.
    """
    orders = _orders_before(service.state.exchange, command)
    if not orders:
        return ()
    clock = asyncio.get_running_loop().time
    until = clock() + max(PATIENCE_S, wait_s)
    events: list[OrderEvent] = []
    for first in range(0, len(orders), PART):
        part = orders[first : first + PART]
        cancels = [CancelOrder(order.account.name, order.order_id, None, command.not_after) for order in part]
        try:
            reports = await service.submit(cancels, wait_s=max(0.0, until - clock()))
        except RaftbookError:
            break  # The node accepts no more now. The `cancel_all` is still tried, and its answer explains a failure.
        for report in reports:
            if report.execution is not None and report.execution.accepted:
                events += [event for event in report.execution.events if isinstance(event, OrderEvent)]
        if reports[-1].execution is None:
            break
    return tuple(events)


def _orders_before(exchange: Exchange, command: CancelAll | ClearBook) -> list[Order]:
    """The orders to cancel before the command. O(the open orders of its account or instrument).

    One cancel ends a whole list. So only one order of a list is named, or the cancels of the others would be refused.
    """
    named: dict[int, Order] = {}
    for order in _cancelable(exchange, command)[:-AT_ONCE]:
        named.setdefault(order.order_id if order.order_list is None else order.order_list.list_id, order)
    return list(named.values())


def _cancelable(exchange: Exchange, command: CancelAll | ClearBook) -> list[Order]:
    books = exchange.books
    if isinstance(command, ClearBook):
        book = books.get(command.symbol)
        # Below its level the command will be refused, so nothing may be canceled for it.
        return (
            [] if book is None or book.refuses_cancels or exchange.feature_level < VENUE_LEVEL else book.live_orders()
        )
    symbol, side = command.symbol, command.side
    return [
        order
        for order in exchange.registry.open_orders(command.account)
        if (symbol is None or order.symbol == symbol)
        and (side is None or order.side == side)
        and not books[order.symbol].refuses_cancels
    ]
