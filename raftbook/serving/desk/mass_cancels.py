"""Makes the answer to a mass cancel name its orders, without holding the node's loop.

A `cancel_all` has events for at most 1,000 orders. It only counts the others, which end in later entries. Below feature
level 5 it ends all in one long step. So most orders are canceled one by one first, and the `cancel_all` cancels the
rest, and the orders that came meanwhile. A `clear_book` goes the same way.

A report with still more than MOST_NAMED events would take too long to write. Such a command is entered at once.
"""

from __future__ import annotations

import asyncio
from itertools import chain
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order import Order, OrderGroup
from raftbook.errors import RaftbookError
from raftbook.serving.desk.service import Service
from raftbook.vocabulary.commands import CancelAll, CancelOrder, ClearBook
from raftbook.vocabulary.events import BookCleared, MassCanceled, OrderEvent, Rejection
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.types import VENUE_LEVEL, WORK_LEVEL

AT_ONCE: Final = 250
"""How many orders the `cancel_all` itself cancels. There may be a few more."""
PART: Final = 2_000
"""How many cancels are entered at a time. A node executes them in slices of some milliseconds."""
MOST_NAMED: Final = 10_000
"""From feature level 5 on, no more orders than these are canceled one by one."""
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
    """The orders to cancel before the command. O(groups of orders), and O(log n) for each that is named.

    One cancel ends a whole list. So only one order of a list is named, or the cancels of the others would be refused.
    """
    groups = _cancelable(exchange, command)
    count = sum(group.count for group in groups)
    if count <= AT_ONCE or (count > MOST_NAMED and exchange.feature_level >= WORK_LEVEL):
        return []
    named: dict[int, Order] = {}
    for order in sorted(chain.from_iterable(groups), key=attrgetter("order_id"))[:-AT_ONCE]:
        named.setdefault(order.order_id if order.order_list is None else order.order_list.list_id, order)
    return list(named.values())


def _cancelable(exchange: Exchange, command: CancelAll | ClearBook) -> list[OrderGroup]:
    if isinstance(command, CancelAll):
        account, side = command.account, command.side
    elif exchange.feature_level < VENUE_LEVEL:
        return []  # The command will be refused, so nothing may be canceled for it.
    else:
        account, side = None, None
    return [
        group
        for group in exchange.registry.groups_of(account, command.symbol)
        if side in (None, group.side) and not exchange.books[group.in_book.symbol].refuses_cancels
    ]
