# Compiled with mypyc.
"""The work that is due without a command: each instrument's next scheduled step, and payouts of settled contracts."""

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple, final

from sortedcontainers import SortedList

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook

# The kinds of steps. An instrument's steps that are due at the same time run in this order.
PHASE: Final = 1
BATCH: Final = 2
CALM: Final = 3
"""The end of a volatility auction."""
END: Final = 4


class ScheduleStep(NamedTuple):
    """An instrument's next scheduled action. Steps run sorted by these fields. `place` is its `OrderBook.place`."""

    time: int
    place: int
    kind: int
    symbol: str


@final
class Timetable:
    """`steps` has the next step of each instrument that has one, and `first` is the earliest.

    `unpaid` queues the settled contracts whose holders are not all paid. While `is_used` is False, both are empty.
    """

    __slots__ = ("_sorted", "first", "is_used", "steps", "unpaid")

    def __init__(self) -> None:
        self.steps: dict[str, ScheduleStep] = {}
        self._sorted = SortedList()
        self.first: ScheduleStep | None = None
        self.unpaid: deque[OrderBook] = deque()
        self.is_used = False

    def set_step(self, symbol: str, step: ScheduleStep | None) -> None:
        """Replace the instrument's next step, or remove it with None. O(log instruments)."""
        before = self.steps.get(symbol)
        if before == step:
            return
        if before is not None:
            self._sorted.remove(before)
            del self.steps[symbol]
        if step is not None:
            self._sorted.add(step)
            self.steps[symbol] = step
        self.first = self._sorted[0] if self.steps else None

    def add_unpaid(self, book: OrderBook) -> None:
        self.unpaid.append(book)
        self.is_used = True
