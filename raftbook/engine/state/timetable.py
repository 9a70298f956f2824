# Compiled with mypyc.
"""What the exchange has to do without a command: the next step of each instrument, and paying settled contracts."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple, final

from sortedcontainers import SortedList

if TYPE_CHECKING:
    from raftbook.engine.state.order_book import OrderBook

# The kinds of steps, in the order in which they run at the same time.
PHASE: Final = 1
BATCH: Final = 2
CALM: Final = 3
"""The end of a volatility auction."""
END: Final = 4


class ScheduleStep(NamedTuple):
    """Steps run in the order of these fields. `place` counts the instruments that were added before this one."""

    time: int
    place: int
    kind: int
    symbol: str


@final
class Timetable:
    """`steps` has the next step of each instrument that has one, and `first` is the earliest.

    `unpaid` has the settled contracts whose holders are not all paid, in their turn. Until `is_used`, there is nothing.
    """

    __slots__ = ("_sorted", "first", "is_used", "steps", "unpaid")

    def __init__(self) -> None:
        self.steps: dict[str, ScheduleStep] = {}
        self._sorted = SortedList()
        self.first: ScheduleStep | None = None
        self.unpaid: deque[OrderBook] = deque()
        self.is_used = False

    def set_step(self, symbol: str, step: ScheduleStep | None) -> None:
        """O(log instruments)."""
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
