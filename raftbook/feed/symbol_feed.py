"""One symbol's part of the feed: its latest events, and the updates that are made from them.

To fold an event into an update costs several times as much as to match the order, and most nodes have no subscriber for
most symbols. So events are kept as they are, and are folded when somebody asks for the updates:

    base ── batch ── batch ── … ── base ── batch ── batch ── … ── batch
    └──────── a stretch ─────────┘ └────────── the newest one ──────────┘

A *base* is the state of the book, copied from the exchange. A *batch* is what one entry did to the symbol. A *stretch*
is a base and the batches after it. It is folded as a whole, batch by batch. So all nodes have the same updates, even if
they fold at different times. When the newest stretch is folded, the symbol is *followed*: each new batch is folded as
it comes, until the next base.

The constants below limit how many events wait, and for how long folding them blocks the event loop.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Final

from raftbook.errors import SequenceGapError
from raftbook.market_data.symbol_base import fold_from, order_count_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raftbook.feed.feed import FeedEntry
    from raftbook.market_data import MarketUpdate, SymbolMarket
    from raftbook.market_data.symbol_base import SymbolBase
    from raftbook.market_data.symbol_fold import SymbolEvent, SymbolFold
    from raftbook.vocabulary.execution import Touched

WAITING_EVENTS: Final = 2_048
"""After this many events, a symbol gets a new base. If more orders rest in its book, their number counts instead: a
base costs O(resting orders), so it never costs more than the events before it. MOST_RESTING_ORDERS limits both."""

MOST_RESTING_ORDERS: Final = 4_096
"""A symbol with more resting orders is always followed. A base of its book would block the event loop for too long."""

MOST_FOLDED: Final = 4_096
"""`fold_after` stops when it has folded this many orders and events. This takes about 40 ms."""

FORGOTTEN_BATCHES: Final = 32
"""A symbol gets a new base if this many batches wait that no subscriber needs any more. If more orders rest in its
book, their number counts instead."""


@dataclass(slots=True, eq=False)
class FeedUpdate:
    """What one entry changed for one symbol. `previous_trade_id` is the id of the symbol's last trade before it.

    `encoded` is for the sender, which keeps the encoded messages of this update there.
    """

    update: MarketUpdate
    previous_trade_id: int | None
    encoded: dict[object, object] = field(default_factory=dict)


class _Stretch:
    """A base and the batches after it. `fold` replaces both with `updates`.

    The first `forgotten` batches are kept only because the others cannot be folded without them. `begins_after` is the
    sequence of the base. `last_trade_id` is the symbol's last trade before the first batch, or before the next one if
    the stretch is folded.
    """

    __slots__ = ("base", "batches", "begins_after", "counts", "forgotten", "last_trade_id", "symbol", "updates")

    def __init__(self, base: SymbolBase) -> None:
        self.symbol = base.instrument.symbol
        self.base: SymbolBase | None = base
        self.begins_after = base.sequence
        self.last_trade_id = base.last_trade_id
        self.batches: list[FeedEntry] = []
        self.counts: list[int] = []
        """The number of events in each batch."""
        self.forgotten = 0
        self.updates: deque[FeedUpdate] | None = None

    @property
    def holds_anything(self) -> bool:
        return bool(self.updates) if self.updates is not None else self.forgotten < len(self.batches)

    def fold(self) -> SymbolFold:
        """Make updates of the batches. Returns the fold, which can take more batches. O(orders of the base, events)."""
        assert self.base is not None, "a stretch is folded once"
        fold = fold_from(self.base)
        self.updates = deque()
        if self.forgotten:
            forgotten = self.batches[: self.forgotten]
            self.fold_batch(fold, [event for batch in forgotten for event in batch.events_of(self.symbol)])
            self.updates.clear()
        for batch in islice(self.batches, self.forgotten, None):
            self.fold_batch(fold, batch.events_of(self.symbol))
        self.base = None
        self.batches, self.counts = [], []
        return fold

    def fold_batch(self, fold: SymbolFold, events: Iterable[SymbolEvent]) -> None:
        for event in events:
            fold.fold(event)
        update = fold.take_update()
        assert update is not None, "a batch has events"
        assert self.updates is not None, "the stretch is being folded"
        self.updates.append(FeedUpdate(update, self.last_trade_id))
        if update.trades:
            self.last_trade_id = update.trades[-1].trade_id


class SymbolFeed:
    """`take` adds a batch, and `forget_oldest` removes the oldest. `sequence` is that of the latest event.

    `unsettled` counts the events since the last base. The next base is due when `unsettled` reaches `due`, or when
    `wasted` reaches `forgotten_due`.
    """

    def __init__(self, base: SymbolBase, due: int) -> None:
        self.symbol = base.instrument.symbol
        self.sequence = base.sequence
        self._stretches: deque[_Stretch] = deque([_Stretch(base)])
        # The fold of the newest stretch, while the symbol is followed.
        self._fold: SymbolFold | None = None
        self._held_after = base.sequence
        self.last_log_time: tuple[int, int] | None = None
        """(log index, timestamp) of the latest event; None if none came since the start."""
        self.unsettled = 0
        self.due = due
        self.forgotten_due = FORGOTTEN_BATCHES

    @property
    def is_followed(self) -> bool:
        return self._fold is not None

    @property
    def market(self) -> SymbolMarket:
        """The current market. The symbol is followed from now on. O(orders of the base, events that wait)."""
        fold = self._fold or self._follow()
        return fold.market

    def take(self, entry: FeedEntry, touched: Touched) -> None:
        """Add the next batch. O(1) if the symbol is not followed.

        Else O(events), and O(log levels) for each level that comes or goes. Raises SequenceGapError if it is not the
        next; nothing has changed then.
        """
        if touched.first_sequence != self.sequence + 1:
            raise SequenceGapError(
                f"{self.symbol}: expected event {self.sequence + 1}, got {touched.first_sequence}; start "
                "again from a snapshot"
            )
        newest = self._stretches[-1]
        if self._fold is None:
            newest.batches.append(entry)
            newest.counts.append(touched.last_sequence - self.sequence)
        else:
            newest.fold_batch(self._fold, entry.events_of(touched.symbol))
        self.last_log_time = (entry.index, entry.timestamp)
        self.unsettled += touched.last_sequence - self.sequence
        self.sequence = touched.last_sequence

    def forget_oldest(self) -> None:
        """No subscriber needs the oldest batch any more. O(1)."""
        oldest = self._stretches[0]
        if oldest.updates is not None:
            self._held_after = oldest.updates.popleft().update.sequence
        else:
            self._held_after += oldest.counts[oldest.forgotten]
            oldest.forgotten += 1
        if not oldest.holds_anything and len(self._stretches) > 1:
            self._stretches.popleft()

    @property
    def wasted(self) -> int:
        """How many batches after the newest base no subscriber needs any more; 0 if these are not the most of them."""
        newest = self._stretches[-1]
        told = len(newest.batches) - newest.forgotten
        return newest.forgotten if self._fold is None and newest.forgotten > told else 0

    def updates_after(self, sequence: int) -> list[FeedUpdate] | None:
        """The updates with the events after `sequence`. The first update may have earlier events too.

        None if some of them are forgotten. O(updates returned), and O(orders of its base, events) for each stretch that
        is not folded yet. To fold them in small steps, call `fold_after` first until it returns True.
        """
        found: list[FeedUpdate] = []
        if sequence >= self.sequence:
            return found
        if sequence < self._held_after:
            return None
        for stretch in reversed(self._stretches):
            for held in reversed(self._updates_of(stretch)):
                if held.update.sequence <= sequence:
                    break
                found.append(held)
            if stretch.begins_after <= sequence:
                break
        found.reverse()
        return found

    def fold_after(self, sequence: int, most: int = MOST_FOLDED) -> bool:
        """Fold some of the stretches that `updates_after` needs. Returns whether all of them are folded.

        It stops after the stretch with which it has folded `most` orders and events. O(stretches, what it folds).
        """
        if sequence < self._held_after:
            return True
        end = self.sequence
        for stretch in reversed(self._stretches):
            if end <= sequence:
                break
            if stretch.base is not None:
                if most <= 0:
                    return False
                most -= order_count_of(stretch.base) + end - stretch.begins_after
                self._updates_of(stretch)
            end = stretch.begins_after
        return True

    def follow(self) -> None:
        """From now on, fold each batch as it comes, until the next base. O(orders of the base, events that wait)."""
        self.unsettled = 0
        if self._fold is None:
            self._follow()

    def begin_again(self, base: SymbolBase) -> None:
        """Begin a stretch with this base, the current state of the book. The next batches wait. O(1)."""
        assert base.sequence == self.sequence, f"a base at {base.sequence} after event {self.sequence}"
        self._fold = None
        if not self._stretches[-1].holds_anything:
            self._stretches.pop()
        self._stretches.append(_Stretch(base))
        self.unsettled = 0

    def _updates_of(self, stretch: _Stretch) -> deque[FeedUpdate]:
        if stretch.updates is None:
            if stretch is self._stretches[-1]:
                self._follow()
            else:
                stretch.fold()
        assert stretch.updates is not None
        return stretch.updates

    def _follow(self) -> SymbolFold:
        self._fold = self._stretches[-1].fold()
        return self._fold
