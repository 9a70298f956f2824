# Compiled with mypyc.
"""The trailing stops of one side of a book. A new best price moves them all without visiting each one.

A stop's *best price* is the most favourable trade price since it began to trail. Stops with the same best price form a
group. A better trade merges the groups that it passes into the largest of them. So a trade that moves nothing costs
O(1), and any other costs O(log groups) for each merged group.

Prices are negated for buys. So on both sides the best price is the highest, and a stop is triggered when the last trade
falls to its trigger price, here called its limit.
"""

from heapq import heapify, heappop, heappush
from typing import TYPE_CHECKING, final

from sortedcontainers import SortedDict, SortedList

from raftbook.engine.book.price_level import PriceLevel
from raftbook.engine.book.recorder import ChangeRecorder
from raftbook.vocabulary.codes import NONE, SELL
from raftbook.vocabulary.types import HUNDRED_PERCENT

if TYPE_CHECKING:
    from raftbook.engine.book.order import Order


def _percent(stop: Order) -> int:
    assert stop.tail is not None, "a stop that trails has a percentage"
    return stop.tail.trailing_percent


@final
class _Group:
    """The trailing stops that share a `best` price.

    `nearest` is a heap of (percentage, arrival), whose top is triggered first. It may contain removed stops, but never
    at the top.
    """

    __slots__ = ("best", "limit", "nearest", "stops")

    def __init__(self, best: int) -> None:
        self.best = best
        self.limit = 0
        """The signed trigger price of the stop that is triggered first."""
        self.stops: dict[int, Order] = {}
        """The stops by their arrival number."""
        self.nearest: list[tuple[int, int]] = []


@final
class Trail:
    """One side's trailing stops. All are also in `queue`, which holds their funds as for any waiting order."""

    __slots__ = (
        "_by_best",
        "_first_ids",
        "_group_of",
        "_highest_limit",
        "_limits",
        "_lowest_best",
        "_sign",
        "_tick_size",
        "queue",
    )

    def __init__(self, side: int, tick_size: int) -> None:
        self.queue = PriceLevel(NONE, 1, ChangeRecorder())
        self._sign = 1 if side == SELL else -1
        self._tick_size = tick_size
        self._group_of: dict[int, _Group] = {}
        """Each stop's group, by order id."""
        self._first_ids: dict[int, int] = {}
        self._by_best = SortedDict()
        self._limits = SortedList()
        """(limit, best) of each group."""
        self._lowest_best = 0
        self._highest_limit = 0

    def best_price(self, stop: Order) -> int:
        return self._group_of[stop.order_id].best * self._sign

    def trigger_price(self, stop: Order) -> int:
        """The price at which the stop is triggered now. It may lie outside the range of valid prices."""
        return self._limit(self._group_of[stop.order_id].best, _percent(stop)) * self._sign

    def first_trade_id(self, stop: Order) -> int:
        """The id of the trade at which the stop began to trail. 0 if it began before feature level 7."""
        return self._first_ids[stop.order_id]

    def stops_at(self, best_price: int) -> list[Order]:
        group: _Group | None = self._by_best.get(best_price * self._sign)
        return [] if group is None else list(group.stops.values())

    def add(self, stop: Order, best_price: int, first_trade_id: int = 0) -> None:
        """Let a stop trail from `best_price`. O(log stops)."""
        self._first_ids[stop.order_id] = first_trade_id
        best = best_price * self._sign
        group: _Group | None = self._by_best.get(best)
        if group is None:
            group = _Group(best)
        else:
            self._take_out(group)
        self._join(group, stop)
        self._put_in(group)
        self.queue.append(stop)

    def remove(self, stop: Order) -> None:
        """Remove a stop, and release its funds. O(log stops), amortized."""
        self.queue.remove(stop)
        del self._first_ids[stop.order_id]
        group = self._group_of.pop(stop.order_id)
        self._take_out(group)
        del group.stops[stop.arrival]
        if len(group.nearest) > 2 * len(group.stops):
            group.nearest = [(_percent(other), arrival) for arrival, other in group.stops.items()]
            heapify(group.nearest)
        while group.nearest and group.nearest[0][1] not in group.stops:
            heappop(group.nearest)
        self._put_in(group)

    def follow(self, last_price: int) -> None:
        """Set the best price to `last_price` for every stop whose best price is less favourable."""
        last = last_price * self._sign
        if not self._group_of or last <= self._lowest_best:
            return
        passed: list[_Group] = [self._by_best[best] for best in self._by_best.irange(maximum=last)]
        merged = max(passed, key=lambda group: len(group.stops))
        for group in passed:
            self._take_out(group)
            if group is not merged:
                for stop in group.stops.values():
                    self._join(merged, stop)
        merged.best = last
        self._put_in(merged)

    def reached(self, last_price: int) -> Order | None:
        """Returns a stop that a trade at `last_price` triggers, or None. O(1) if there is none."""
        if not self._group_of or last_price * self._sign > self._highest_limit:
            return None
        group: _Group = self._by_best[self._limits[-1][1]]
        return group.stops[group.nearest[0][1]]

    def _limit(self, best: int, percent: int) -> int:
        if best == 0:  # At a contract's floor, any percentage is 0, so trail by one tick.
            return -self._tick_size
        return best * (HUNDRED_PERCENT - self._sign * percent) // (HUNDRED_PERCENT * self._tick_size) * self._tick_size

    def _join(self, group: _Group, stop: Order) -> None:
        arrival: int = stop.arrival
        group.stops[arrival] = stop
        heappush(group.nearest, (_percent(stop), arrival))
        self._group_of[stop.order_id] = group

    def _take_out(self, group: _Group) -> None:
        """Remove a group from the sorted indexes. Call it before the group changes, and `_put_in` afterwards."""
        del self._by_best[group.best]
        self._limits.remove((group.limit, group.best))

    def _put_in(self, group: _Group) -> None:
        if group.stops:
            group.limit = self._limit(group.best, group.nearest[0][0])
            self._by_best[group.best] = group
            self._limits.add((group.limit, group.best))
        if self._limits:
            self._lowest_best = self._by_best.peekitem(0)[0]
            self._highest_limit = self._limits[-1][0]
