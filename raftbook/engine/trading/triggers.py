# Compiled with mypyc.
"""Triggers stop orders, and activates the exits of order lists.

A stop watches the last trade price. When a command is finished, the lists whose entry orders are done join a queue.
The triggered (elected) stops join after them: first the stop whose stop price was passed furthest, with ties broken by
arrival. Each queued order is then matched completely, in turn, as if it had just arrived. The stops and exits that its
trades trigger join the back of the queue.
"""

from collections import deque
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING

from raftbook.engine.book.order import Order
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
    from raftbook.engine.book.order import OrderList
    from raftbook.engine.book.order_book import Ladder, OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.book.trail import Trail
    from raftbook.engine.state.event_writer import EventWriter


def await_trigger(stop: Order, book: OrderBook) -> None:
    """Queue a stop at its stop price, after the stops that are already there. O(log stop prices)."""
    book.last_arrival += 1
    stop.arrival = book.last_arrival
    book.stops_of(stop).add_at(max(0, stop.stop_price), stop)
    if book.new_stops is not None:
        book.new_stops[stop.order_id] = stop


def start(orders: list[Order], book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Start a list's orders: first queue its stops, then match its open order. Inactive exits are skipped."""
    for order in orders:
        if order.status == UNTRIGGERED:
            await_trigger(order, book)
    for order in orders:
        if order.status != OPEN:
            continue
        if order.post_only and book.phase == TRADING and book.opposite_of(order.side).reaches(order.price):
            end_order(order, CANCELED, Reason.POST_ONLY_WOULD_TRADE, book, registry, writer)
        else:
            arrive(order, book, registry, writer)


def run_due_orders(book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Run the exits that are due and the stops whose condition holds, until there are no more.

    O(1) if there are none, else O(log stops) for each, and what it costs as an arriving order.
    """
    if not (book.has_stops or book.due_lists) or book.phase not in (TRADING, AUCTION):
        return
    if registry.level5 is not None:
        registry.level5.run_due_orders(book)
        return
    queue = DueOrders(book, registry, writer)
    queue.take_due()
    while queue.waiting:
        queue.run(queue.waiting.popleft())
        queue.take_due()


def first_reached(stops: Ladder, last_price: int) -> Order | None:
    best = stops.best
    return best.head if best is not None and best.rank <= last_price * stops.sign else None


class DueOrders:
    """The queue of the triggered stops and due lists that the current command must run."""

    __slots__ = ("_registry", "_writer", "book", "waiting")

    def __init__(self, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
        self.book = book
        self._registry = registry
        self._writer = writer
        self.waiting: deque[Order | OrderList] = deque()

    def run(self, due: Order | OrderList) -> None:
        book, registry, writer = self.book, self._registry, self._writer
        writer.note_long_work()
        if not isinstance(due, Order):
            exits = [*due.orders]
            for order in exits:
                book.withdraw(order)
                order.status = UNTRIGGERED if row_of(order.order_type).is_stop else OPEN
                writer.order_event(ORDER_ACTIVATED, book, order, None, NONE)
            start(exits, book, registry, writer)
        elif due.status == UNTRIGGERED:  # Skip a stop that its OCO partner has canceled.
            due.status = OPEN
            writer.order_event(ORDER_TRIGGERED, book, due, None, NONE)
            cancel_partner(due, book, registry, writer)
            arrive(due, book, registry, writer)

    def take_due(self) -> None:
        book = self.book
        while book.due_lists and self.takes_another():
            self.waiting.append(book.due_lists.popitem(last=False)[1])
        if book.last_trade != NONE:
            self._take_elected(book.last_trade)
        if book.new_stops is not None:
            book.new_stops.clear()

    def takes_another(self) -> bool:
        """Whether the queue has room for one more due stop or list. Only the queue of level5.py can be full."""
        self._writer.note_long_work()
        return True

    def take_from(self, trail: Trail, stop: Order) -> None:
        trail.remove(stop)

    def _take_elected(self, last_price: int) -> None:
        """Queue the stops that `last_price` triggers. A trailing stop whose stop price is reached starts to trail."""
        book, writer = self.book, self._writer
        elected: list[tuple[tuple[int, int], Order]] = []
        starting: list[Order] = []
        for stop in self._take_reached(book.stops_above, last_price) + self._take_reached(book.stops_below, last_price):
            if stop.tail is not None and stop.tail.trailing_percent != NONE:
                starting.append(stop)
            else:
                elected.append((_sort_key(stop, stop.stop_price, last_price), stop))
        if starting:
            for stop in sorted(starting, key=attrgetter("arrival")):
                stop.set_trailing_since(writer.time)
                book.trail_of(stop).add(stop, last_price, book.standing.last_id)
                writer.order_event(ORDER_RESTATED, book, stop, Reason.TRAILING, NONE)
                writer.note_long_work()
        for trail in (book.buy_trail, book.sell_trail):
            if book.new_stops is not None:
                break
            trail.follow(last_price)
            while (reached := trail.reached(last_price)) is not None and self.takes_another():
                elected.append((_sort_key(reached, trail.trigger_price(reached), last_price), reached))
                self.take_from(trail, reached)
        if len(elected) > 1:
            elected.sort(key=itemgetter(0))
        for _, stop in elected:
            self.waiting.append(stop)

    def _take_reached(self, stops: Ladder, last_price: int) -> list[Order]:
        reached: list[Order] = []
        if self.book.new_stops is not None:  # After a bust, older stops are paused until the next trade.
            for new in self.book.new_stops.values():
                level = new.level
                if level is not None and self.book.stops_of(new) is stops and level.rank <= last_price * stops.sign:
                    stops.remove(new)
                    reached.append(new)
            return reached
        while (stop := first_reached(stops, last_price)) is not None and self.takes_another():
            stops.remove(stop)
            reached.append(stop)
        return reached


def _sort_key(stop: Order, price: int, last_price: int) -> tuple[int, int]:
    """A triggered stop's sort key: first the one whose price was passed furthest, then the earliest."""
    return -abs(last_price - price), stop.arrival
