"""One symbol's part of the feed: its changes in the latest entries.

Most nodes have no subscriber for most symbols. So the engine's records are kept raw, and an update is built only when
it is first read. An update depends only on its own entry, so all nodes build the same updates.
"""

from collections import deque
from typing import Final, NamedTuple, Protocol

from raftbook.errors import SequenceGapError
from raftbook.market_data import MarketUpdate
from raftbook.records.feed.netting import update_of
from raftbook.vocabulary.codes import ENDED
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade, TradeBroken
from raftbook.vocabulary.execution import Touched

EVENTS_A_STEP: Final = 4_096
"""One call of `make_updates_after` stops once the updates that it has built cover this many events."""


class SymbolStart(NamedTuple):
    """The starting state of a SymbolFeed: the arguments of its constructor."""

    before: Touched | None
    log_time: tuple[int, int]
    last_trade: bytes | None


class Entry(Protocol):
    """The part of a FeedEntry that an update needs."""

    def broken_trades(self, symbol: str) -> list[TradeBroken]: ...


class FeedUpdate:
    """The changes of one symbol in one entry.

    `encoded` is a cache in which the sender keeps the encoded messages of this update.
    """

    __slots__ = ("_before", "_entry", "_log_time", "_trade_before", "_update", "encoded", "touched")

    def __init__(
        self,
        touched: Touched,
        entry: Entry,
        log_time: tuple[int, int],
        before: Touched | None,
        trade_before: bytes | None,
    ) -> None:
        self.touched = touched
        self.encoded: dict[object, object] = {}
        self._log_time = log_time
        self._entry = entry
        self._before = before
        self._trade_before = trade_before
        self._update: MarketUpdate | None = None

    @property
    def update(self) -> MarketUpdate:
        """The MarketUpdate, built on first use in O(changes + trades)."""
        return self._update or self.make()

    @property
    def is_made(self) -> bool:
        return self._update is not None

    @property
    def changes_status(self) -> bool:
        return self._before is None or self._before.phase != self.touched.phase

    @property
    def start(self) -> SymbolStart:
        """The state of the symbol's feed just before this update."""
        return SymbolStart(self._before, self._log_time, self._trade_before)

    def make(self) -> MarketUpdate:
        self._update = update_of(self.touched, self._before, *self._log_time)
        if broken := self.broken_trades:
            self._update = self._update._replace(broken_trades=tuple(broken))
        return self._update

    def drop_cache(self) -> None:
        self._update, self.encoded = None, {}

    @property
    def broken_trades(self) -> list[TradeBroken]:
        return self._entry.broken_trades(self.touched.symbol)

    @property
    def previous_trade(self) -> Trade | None:
        return None if self._trade_before is None else decode_trade(self._trade_before)

    @property
    def previous_trade_id(self) -> int | None:
        """The id of the symbol's last trade before this entry."""
        return None if self._trade_before is None else decode_trade(self._trade_before).trade_id


class SymbolFeed:
    """The recent updates of one symbol.

    `sequence` is the sequence of the symbol's latest event, and `log_time` is that event's (log index, timestamp).
    Until the first event after a snapshot, `log_time` is that of the snapshot.
    """

    __slots__ = ("_huge_until", "_last_trade", "_latest", "_updates", "ended_index", "log_time", "sequence")

    def __init__(self, latest: Touched | None, log_time: tuple[int, int], last_trade: bytes | None) -> None:
        """`latest` is the symbol's current state, or None if the symbol has had no event yet."""
        self.sequence = 0 if latest is None else latest.last_sequence
        self.log_time = log_time
        self.ended_index = 0
        """The log index at which this feed saw the instrument end, or 0."""
        self._latest = latest
        self._huge_until = 0
        """The last sequence of the latest update that is too large to be sent."""
        self._last_trade = last_trade
        self._updates: deque[FeedUpdate] = deque()

    @property
    def start(self) -> SymbolStart:
        """The state of this feed before its oldest kept update."""
        return self._updates[0].start if self._updates else SymbolStart(self._latest, self.log_time, self._last_trade)

    @property
    def has_run_out(self) -> bool:
        """Whether the instrument has ended, and all its updates are forgotten."""
        return not self._updates and self._latest is not None and self._latest.phase == ENDED

    def take(self, touched: Touched, entry: Entry, log_time: tuple[int, int], most_events: int) -> None:
        """Add the symbol's next entry. O(1). Raises SequenceGapError, and changes nothing, if events are missing."""
        if touched.first_sequence != self.sequence + 1:
            raise SequenceGapError(
                f"{touched.symbol}: expected event {self.sequence + 1}, got {touched.first_sequence}; start "
                "again from a snapshot"
            )
        self._updates.append(FeedUpdate(touched, entry, log_time, self._latest, self._last_trade))
        if touched.phase == ENDED and self._updates[-1].changes_status:
            self.ended_index = log_time[0]
        self._latest = touched
        if touched.last_sequence - self.sequence > most_events:
            self._huge_until = touched.last_sequence
        if touched.trades:
            self._last_trade = touched.trades[-1]
        self.sequence = touched.last_sequence
        self.log_time = log_time

    def forget_oldest(self) -> None:
        """Drop the oldest update. O(1)."""
        self._updates.popleft()

    def updates_after(self, sequence: int) -> list[FeedUpdate] | None:
        """The updates with the events after `sequence`. The first update may have earlier events too.

        None if some of them were dropped, or are too large to be sent (see feed.py). O(updates returned).
        """
        found: list[FeedUpdate] = []
        if sequence >= self.sequence:
            return found
        if sequence < self._huge_until or not self._updates or self._updates[0].touched.first_sequence > sequence + 1:
            return None
        for held in reversed(self._updates):
            if held.touched.last_sequence <= sequence:
                break
            found.append(held)
        found.reverse()
        return found

    def make_updates_after(self, sequence: int) -> bool:
        """Build a limited number of the updates after `sequence`. Returns whether all of them are now built.

        A subscriber may resume far back in a symbol that nobody was reading. Building all its updates at once would
        block the event loop.
        """
        left = EVENTS_A_STEP
        for held in self.updates_after(sequence) or ():
            if not held.is_made:
                if left <= 0:
                    return False
                update = held.make()
                left -= update.sequence - update.first_sequence + 1
        return True
