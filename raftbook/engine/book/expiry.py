# Compiled with mypyc.
"""An index of live orders by their expiry in log time."""

from heapq import merge
from itertools import islice
from operator import attrgetter
from typing import TYPE_CHECKING, Final, final

from sortedcontainers import SortedDict

from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.vocabulary.codes import NONE

if TYPE_CHECKING:
    from raftbook.engine.book.order import Order

_sort_key: Final = attrgetter("expire_time", "order_id")


@final
class Expiries:
    """The live orders that expire, sorted by expiry time (ns) and then by order id.

    New orders arrive with rising ids. So orders with the same expiry, such as all `day` orders, stay sorted in a plain
    dictionary, where adding and removing is O(1). If a replace changes an order's expiry, appending the order there
    would break the sorting. So it goes into a separate sorted dictionary.
    """

    __slots__ = ("_by_time", "_moved")

    def __init__(self) -> None:
        self._by_time = SortedDict()
        """Time -> order id -> order."""
        self._moved = SortedDict()
        """(time, order id) -> order."""

    @property
    def next_time(self) -> int | None:
        """The earliest expiry of a live order, None where none expires. O(1)."""
        time: int | None = self._by_time.peekitem(0)[0] if self._by_time else None
        if not self._moved:
            return time
        moved: int = self._moved.peekitem(0)[0][0]
        return moved if time is None else min(time, moved)

    def add(self, order: Order) -> None:
        """Add a new order. Its id must be higher than all ids added before."""
        group: SteadyDict[int, Order] | None = self._by_time.get(order.expire_time)
        if group is None:
            group = self._by_time[order.expire_time] = SteadyDict()
        group.add(order.order_id, order)

    def move(self, order: Order, expire_time: int) -> None:
        """Give the order another expiry."""
        self.discard(order)
        order.expire_time = expire_time
        self._moved[_sort_key(order)] = order

    def discard(self, order: Order) -> None:
        group: SteadyDict[int, Order] | None = self._by_time.get(order.expire_time)
        if group is None or order.order_id not in group:
            del self._moved[_sort_key(order)]
            return
        group.pop(order.order_id)
        if not group:
            del self._by_time[order.expire_time]

    def due(self, time: int, most: int) -> list[Order]:
        """Returns up to `most` orders that expire at or before `time`, earliest first. O(most)."""
        orders: list[Order] = []
        for moment, group in self._by_time.items():
            if moment > time or len(orders) >= most:
                break
            orders += islice(group.values(), most - len(orders))
        moved = [self._moved[key] for key in islice(self._moved.irange(maximum=(time + 1,)), most)]
        return list(islice(merge(orders, moved, key=_sort_key), most)) if moved else orders

    def __contains__(self, order: Order) -> bool:
        if order.expire_time == NONE:
            return False
        return order.order_id in self._by_time.get(order.expire_time, ()) or _sort_key(order) in self._moved

    def __len__(self) -> int:
        """The number of orders with an expiry. O(distinct expiry times)."""
        return sum(len(group) for group in self._by_time.values()) + len(self._moved)
