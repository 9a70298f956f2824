"""Cancels very many orders in parts.

The engine applies a `cancel_all` in one step. For 40,000 orders this takes half a second, in which the node's loop
stands still. So most orders are canceled one by one first, in many entries of the log. Then the `cancel_all` cancels
the rest, and the orders that came meanwhile.
"""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from raftbook.desk.service import Service
from raftbook.engine.exchange import Exchange
from raftbook.errors import RaftbookError
from raftbook.vocabulary.commands import CancelAll, CancelOrder
from raftbook.vocabulary.events import MassCanceled, OrderEvent, Rejection
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.types import TradingStatus

AT_ONCE: Final = 250
"""How many orders the `cancel_all` itself cancels. There may be a few more."""
PART: Final = 2_000
"""How many cancels are entered at a time. A node executes them in slices of some milliseconds."""
PATIENCE_S: Final = 2.0
"""After this time the `cancel_all` is entered, however many orders are left."""


def with_canceled(report: Report, canceled: tuple[OrderEvent, ...]) -> Report:
    """The report of a `cancel_all`, with the orders that were canceled before it."""
    execution = report.execution
    if execution is None or not canceled:
        return report
    *others, last = execution.events
    if isinstance(last, MassCanceled):
        last = replace(last, canceled_count=last.canceled_count + len(canceled))
        return Report(report.origin, report.sequence, execution.replaced(events=(*canceled, *others, last)))
    assert isinstance(last, Rejection), "a cancel_all ends in one of the two"
    detail = f"{len(canceled)} orders were canceled before that; send it again to cancel the rest"
    return Report(report.origin, report.sequence, execution.replaced(events=(replace(last, detail=detail),)))


def is_large(service: Service, command: CancelAll) -> bool:
    """Whether `cancel_before` has something to do."""
    return bool(_order_ids(service.state.exchange, command))


async def cancel_before(service: Service, command: CancelAll, wait_s: float) -> tuple[OrderEvent, ...]:
    """Before `command` is entered, cancels most of its orders one by one if there are many. Returns the events.

    Takes at most `wait_s` or PATIENCE_S, whichever is longer. The client waits `wait_s` for the report.
    """
    order_ids = _order_ids(service.state.exchange, command)
    if not order_ids:
        return ()
    clock = asyncio.get_running_loop().time
    until = clock() + max(PATIENCE_S, wait_s)
    events: list[OrderEvent] = []
    for first in range(0, len(order_ids), PART):
        part = order_ids[first : first + PART]
        cancels = [CancelOrder(command.account, order_id, None, command.not_after) for order_id in part]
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


def _order_ids(exchange: Exchange, command: CancelAll) -> list[int]:
    """The ids of the orders to cancel before the command. O(the account's open orders).

    One cancel ends a whole list. So only one order of a list is named, or the cancels of the others would be refused.
    """
    books, symbol, side = exchange.books, command.symbol, command.side
    orders = [
        order
        for order in exchange.registry.open_orders(command.account)
        if (symbol is None or order.symbol == symbol)
        and (side is None or order.side == side)
        and books[order.symbol].status is not TradingStatus.CLOSED
    ]
    named: dict[int, int] = {}
    for order in orders[:-AT_ONCE]:
        named.setdefault(order.order_id if order.order_list is None else order.order_list.list_id, order.order_id)
    return list(named.values())
