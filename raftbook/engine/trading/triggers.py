"""Orders that wait for their turn: stops, and the exits of lists.

A stop watches the last trade price. When a command is finished, the lists whose entries are filled join a queue. So do
the stops whose condition holds: the one that the price has passed furthest first, then by arrival. They run in turn,
each to its end, as if they had just arrived. What their trades make due joins the queue behind them.
"""

from __future__ import annotations

from collections import deque
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING

from raftbook.engine.state.order import Order
from raftbook.engine.trading.endings import cancel_partner, end_order
from raftbook.engine.trading.matching import arrive
from raftbook.vocabulary.codes import (
    AUCTION,
    CANCELED,
    NONE,
    OPEN,
    ORDER_ACTIVATED,
    ORDER_RESTATED,
    ORDER_TRIGGERED,
    TRADING,
    UNTRIGGERED,
)
from raftbook.vocabulary.types import Reason, row_of

if TYPE_CHECKING:
    from raftbook.engine.state.event_writer import Journal
    from raftbook.engine.state.order import OrderList
    from raftbook.engine.state.order_book import Ladder, OrderBook
    from raftbook.engine.state.registry import OrderRegistry


def await_trigger(stop: Order, book: OrderBook) -> None:
    """Let a stop wait for its price, behind those that wait for the same. O(log stop prices)."""
    book.last_arrival += 1
    stop.arrival = book.last_arrival
    book.stops_of(stop).add_at(max(0, stop.stop_price), stop)


def start(orders: list[Order], book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Of the orders of a list, the stops begin to wait, and then the other one arrives. Inactive ones do neither."""
    for order in orders:
        if order.status == UNTRIGGERED:
            await_trigger(order, book)
    for order in orders:
        if order.status != OPEN:
            continue
        if order.post_only and book.phase == TRADING and book.opposite_of(order.side).reaches(order.price):
            end_order(order, CANCELED, Reason.POST_ONLY_WOULD_TRADE, book, registry, journal)
        else:
            arrive(order, book, registry, journal)


def run_due_orders(book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Run the exits that are due and the stops whose condition holds, until there are no more.

    O(1) if there are none, else O(log stops) for each, and what it costs as an arriving order.
    """
    if not (book.has_stops or book.due_lists) or book.phase not in (TRADING, AUCTION):
        return
    queue = deque(_take_due(book, journal))
    while queue:
        due = queue.popleft()
        if not isinstance(due, Order):
            _activate(due, book, registry, journal)
        elif due.status == UNTRIGGERED:  # Else the other order of its pair came first.
            due.status = OPEN
            journal.order_event(ORDER_TRIGGERED, book, due, None, NONE)
            cancel_partner(due, book, registry, journal)
            arrive(due, book, registry, journal)
        queue += _take_due(book, journal)


def _activate(order_list: OrderList, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    exits = [*order_list.orders]
    for order in exits:
        book.withdraw(order)
        order.status = UNTRIGGERED if row_of(order.order_type).is_stop else OPEN
        journal.order_event(ORDER_ACTIVATED, book, order, None, NONE)
    start(exits, book, registry, journal)


def _take_due(book: OrderBook, journal: Journal) -> list[Order | OrderList]:
    """What is due, in the order in which it runs. It waits no more."""
    due: list[Order | OrderList] = []
    if book.due_lists:
        due += book.due_lists.values()
        book.due_lists.clear()
    if book.last_trade != NONE:
        due += _take_elected(book, journal)
    return due


def _take_elected(book: OrderBook, journal: Journal) -> list[Order]:
    """Look at the last trade. The trailing stops whose stop price it has reached start to trail."""
    last_price: int = book.last_trade
    elected: list[tuple[tuple[int, int], Order]] = []
    starting: list[Order] = []
    for stop in _take_reached(book.stops_above, last_price) + _take_reached(book.stops_below, last_price):
        if stop.tail is not None and stop.tail.trailing_percent != NONE:
            starting.append(stop)
        else:
            elected.append((_turn(stop, stop.stop_price, last_price), stop))
    if starting:
        for stop in sorted(starting, key=attrgetter("arrival")):
            stop.set_trailing_since(journal.time)
            book.trail_of(stop).add(stop, last_price)
            journal.order_event(ORDER_RESTATED, book, stop, Reason.TRAILING, NONE)
    for trail in (book.buy_trail, book.sell_trail):
        trail.follow(last_price)
        while (reached := trail.reached(last_price)) is not None:
            elected.append((_turn(reached, trail.trigger_price(reached), last_price), reached))
            trail.remove(reached)
    if len(elected) > 1:
        elected.sort(key=itemgetter(0))
    return [stop for _, stop in elected]


def _turn(stop: Order, price: int, last_price: int) -> tuple[int, int]:
    """The lowest comes first: the stop whose price the last trade has passed furthest, then the earliest."""
    return -abs(last_price - price), stop.arrival


def _take_reached(stops: Ladder, last_price: int) -> list[Order]:
    reached: list[Order] = []
    last_rank = last_price * stops.sign
    while stops.best is not None and stops.best.rank <= last_rank:
        stop = stops.best.head
        assert stop is not None, "an empty level stayed among the stops"
        stops.remove(stop)
        reached.append(stop)
    return reached
