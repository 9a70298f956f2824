"""Triggers: stop orders, from the moment they wait to the moment they run.

A stop watches the last trade price. When a command is finished, the stops whose condition holds are elected: the one
that the price has passed furthest first, then by arrival. The elected stops run in turn, each to its end, as if they
had just arrived. What their trades elect joins the queue behind them.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from raftbook.engine.trading.matching import arrive
from raftbook.vocabulary.codes import AUCTION, NONE, OPEN, ORDER_TRIGGERED, TRADING

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.event_writer import Journal
    from raftbook.engine.state.order import Order
    from raftbook.engine.state.order_book import Ladder, OrderBook
    from raftbook.engine.state.registry import OrderRegistry


def await_trigger(stop: Order, book: OrderBook) -> None:
    """Let a stop wait for its price, behind those that wait for the same. O(log stop prices)."""
    book.last_arrival += 1
    stop.arrival = book.last_arrival
    book.stops_of(stop.trigger).add_at(stop.stop_price, stop)


def run_elected_stops(book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Elect the stops whose condition holds and run them, until no condition holds.

    O(1) if there are none, else O(log stop prices) per elected stop and what it costs as an arriving order.
    """
    if book.buy_stops.best is None and book.sell_stops.best is None:
        return
    if book.phase not in (TRADING, AUCTION):
        return
    queue = deque(_take_elected(book))
    while queue:
        stop = queue.popleft()
        stop.status = OPEN
        journal.order_event(ORDER_TRIGGERED, book, stop, None, NONE)
        arrive(stop, book, registry, journal)
        queue += _take_elected(book)


def _take_elected(book: OrderBook) -> list[Order]:
    """The stops whose condition holds, in the order in which they run; they wait no more."""
    last_price = book.last_trade
    if last_price == NONE:
        return []
    buys, sells = _take_reached(book.buy_stops, last_price), _take_reached(book.sell_stops, last_price)
    if buys and sells:
        # Only the first trade, or the end of a halt, can elect both at once: apart from that only one side is ahead.
        return sorted(buys + sells, key=lambda stop: (-_distance(stop, last_price), stop.arrival))
    return buys or sells


def _distance(stop: Order, last_price: int) -> int:
    """How far the last trade has passed the stop price."""
    distance = last_price - stop.stop_price
    return distance if distance >= 0 else -distance


def _take_reached(stops: Ladder, last_price: i64) -> list[Order]:
    """Those of one side: the lowest rank is the stop price that the last trade has passed furthest."""
    reached: list[Order] = []
    last_rank = last_price * stops.sign
    while stops.best is not None and stops.best.rank <= last_rank:
        stop = stops.best.head
        assert stop is not None, "an empty level stayed among the stops"
        stops.remove(stop)
        reached.append(stop)
    return reached
