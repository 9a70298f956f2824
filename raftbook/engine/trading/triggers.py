"""Orders that wait for their turn: stops, and the exits of lists.

A stop watches the last trade price. When a command is finished, the lists whose entries are filled join a queue. So do
the stops whose condition holds: the one that the price has passed furthest first, then by arrival. They run in turn,
each to its end, as if they had just arrived. What their trades make due joins the queue behind them.

A command runs them until they have 1,000 events. The others wait again, and their book is *behind*: its stops and
exits then run at the start of the next entries. Until they are done, no other order trades there (matching.py).
"""

from __future__ import annotations

from collections import deque
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, final

from raftbook.engine.state.order import Order
from raftbook.engine.trading.endings import cancel_partner, end_if_ending, end_order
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
from raftbook.vocabulary.types import MAX_INTEGER, Reason, row_of

if TYPE_CHECKING:
    from mypy_extensions import i64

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
    """Run the exits that are due and the stops whose condition holds, until there are no more, or no room for more.

    O(1) if there are none, else O(log stops) for each, and what it costs as an arriving order.
    """
    if not (book.has_stops or book.due_lists) or book.phase not in (TRADING, AUCTION) or book.place in journal.behind:
        return
    queue = _Queue(book, journal)
    queue.take_due()
    while queue.waiting and queue.has_room:
        due = queue.waiting.popleft()
        if not isinstance(due, Order):
            if not end_if_ending(due.orders[0], book, registry, journal):
                _activate(due, book, registry, journal)
        # If it is not untriggered, the other order of its pair came first.
        elif due.status == UNTRIGGERED and not end_if_ending(due, book, registry, journal):
            due.status = OPEN
            journal.order_event(ORDER_TRIGGERED, book, due, None, NONE)
            cancel_partner(due, book, registry, journal)
            arrive(due, book, registry, journal)
        queue.take_due()
    if queue.waiting or (queue.places == 0 and _has_due(book)):
        queue.put_back()
        journal.behind[book.place] = book


def run_books_behind(registry: OrderRegistry, journal: Journal) -> None:
    """At the start of an entry."""
    for place in sorted(journal.behind):
        if journal.room > 0:
            run_due_orders(journal.behind.pop(place), registry, journal)


def _has_due(book: OrderBook) -> bool:
    if book.due_lists or book.last_trade == NONE:
        return len(book.due_lists) > 0
    return (
        _first_reached(book.stops_above, book.last_trade) is not None
        or _first_reached(book.stops_below, book.last_trade) is not None
        or book.buy_trail.reached(book.last_trade) is not None
        or book.sell_trail.reached(book.last_trade) is not None
    )


def _first_reached(stops: Ladder, last_price: int) -> Order | None:
    best = stops.best
    return best.head if best is not None and best.rank <= last_price * stops.sign else None


def _activate(order_list: OrderList, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    exits = [*order_list.orders]
    for order in exits:
        book.withdraw(order)
        order.status = UNTRIGGERED if row_of(order.order_type).is_stop else OPEN
        journal.order_event(ORDER_ACTIVATED, book, order, None, NONE)
    start(exits, book, registry, journal)


@final
class _Queue:
    """The stops and lists whose turn comes in this command. It has as many `places` as it has room for events."""

    __slots__ = ("_began_at", "_best_prices", "_book", "_journal", "_room", "places", "waiting")

    def __init__(self, book: OrderBook, journal: Journal) -> None:
        self._book = book
        self._journal = journal
        self._began_at = journal.event_count
        self._room: i64 = MAX_INTEGER if journal.is_call else journal.most_events
        self.places = self._room
        self.waiting: deque[Order | OrderList] = deque()
        self._best_prices: dict[int, int] = {}
        """Of the stops that trailed, by order id."""

    @property
    def has_room(self) -> bool:
        return self._journal.event_count - self._began_at < self._room

    def take_due(self) -> None:
        book = self._book
        while book.due_lists and self.places > 0:
            self.places -= 1
            self.waiting.append(book.due_lists.popitem(last=False)[1])
        if book.last_trade != NONE:
            self._take_elected(book.last_trade)

    def _take_elected(self, last_price: int) -> None:
        """Look at the last trade. The trailing stops whose stop price it has reached start to trail."""
        book, journal = self._book, self._journal
        elected: list[tuple[tuple[int, int], Order]] = []
        starting: list[Order] = []
        for stop in self._take_reached(book.stops_above, last_price) + self._take_reached(book.stops_below, last_price):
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
            while self.places > 0 and (reached := trail.reached(last_price)) is not None:
                self.places -= 1
                elected.append((_turn(reached, trail.trigger_price(reached), last_price), reached))
                self._best_prices[reached.order_id] = trail.best_price(reached)
                trail.remove(reached)
        if len(elected) > 1:
            elected.sort(key=itemgetter(0))
        for _, stop in elected:
            self.waiting.append(stop)

    def _take_reached(self, stops: Ladder, last_price: int) -> list[Order]:
        reached: list[Order] = []
        while self.places > 0 and (stop := _first_reached(stops, last_price)) is not None:
            self.places -= 1
            stops.remove(stop)
            reached.append(stop)
        return reached

    def put_back(self) -> None:
        """Those that have not had their turn wait again, as they did before."""
        book = self._book
        while self.waiting:
            due = self.waiting.pop()
            if not isinstance(due, Order):
                book.due_lists[due.list_id] = due
                book.due_lists.move_to_end(due.list_id, last=False)
            elif due.status == UNTRIGGERED and due.is_trailing:
                book.trail_of(due).add(due, self._best_prices[due.order_id])
            elif due.status == UNTRIGGERED:
                book.stops_of(due).put_back(due.stop_price, due)


def _turn(stop: Order, price: int, last_price: int) -> tuple[int, int]:
    """The lowest comes first: the stop whose price the last trade has passed furthest, then the earliest."""
    return -abs(last_price - price), stop.arrival
