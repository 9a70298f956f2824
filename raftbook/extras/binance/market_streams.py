"""The market streams that follow the order book: trades, depth and best prices.

`Delivery` (service/feeds/delivery.py) polls each stream, and encodes an event once for all subscribers. Trade and diff
depth streams begin with the next event. The other streams begin with the current state.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final

from raftbook.extras.binance.common.market_shapes import (
    aggregate_to_json,
    trade_to_json,
)
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.formats.json import Json
from raftbook.formats.json.views import levels_to_json
from raftbook.market_data.aggregates import aggregates_of
from raftbook.queries.markets import depth_of
from raftbook.queries.venue import instruments_of
from raftbook.records.feed import Feed
from raftbook.records.feed.channels import Snapshot
from raftbook.records.feed.symbol_feed import FeedUpdate
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side

NOTHING: Final = -1
"""The stream position of a new subscriber, who has received nothing yet."""

_TRADE: Final = {"t": "id", "p": "price", "q": "qty", "T": "time", "m": "isBuyerMaker", "M": "isBestMatch"}
"""Maps each field of a `trade` event to its name in the answer to `GET /api/v3/trades`."""


class Stream(ABC):
    """A market stream. A position is a number that marks how far a subscriber has read; subclasses define it."""

    interval_s = 0.0
    is_combined = False
    """Whether each event comes with the name of the stream."""

    def __init__(self, reads: Reads, name: str, symbol: str = "") -> None:
        self.symbol = symbol
        self._reads = reads
        self._name = name

    @property
    def key(self) -> tuple[str, ...]:
        return (self._name, "combined" if self.is_combined else "raw")

    @abstractmethod
    def head(self, feed: Feed) -> int:
        """Returns the position of the latest event."""

    @abstractmethod
    def _events_after(self, feed: Feed, position: int) -> Sequence[object]: ...

    def messages_after(self, feed: Feed, position: int) -> Sequence[object]:
        return self._named(self._events_after(feed, position))

    def _named(self, events: Sequence[object]) -> Sequence[object]:
        return [{"stream": self._name, "data": event} for event in events] if self.is_combined else events

    def size(self, _: Feed) -> int:
        return 0

    def snapshot(self, _: Feed) -> Snapshot:
        raise AssertionError("a stream has messages after every position")

    def _event(self, kind: str) -> Json:
        return {"e": kind, "E": self._reads.log_time_now // MILLISECOND_NS, "s": self.symbol}


# --- Changes ----------------------------------------------------------------------------------------------------------


class Changes(Stream):
    """A stream of trades or depth updates. A subscriber's position is a sequence number of the symbol."""

    def head(self, feed: Feed) -> int:
        return feed.sequence(self.symbol)

    @abstractmethod
    def _events_in(self, feed: Feed, position: int, updates: Sequence[FeedUpdate]) -> Sequence[object]:
        """Returns the events for these updates. `updates` is empty if the node no longer buffers all of them."""

    def _events_after(self, feed: Feed, position: int) -> Sequence[object]:
        return self._events_in(feed, position, feed.updates_after(self.symbol, position) or ())

    def messages_of_updates(self, feed: Feed, position: int, updates: Sequence[FeedUpdate], /) -> Sequence[object]:
        return self._named(self._events_in(feed, position, updates))


class Trades(Changes):
    def _events_in(self, feed: Feed, _position: int, updates: Sequence[FeedUpdate]) -> Sequence[object]:
        """Returns the trade events. Trades that the node no longer buffers are skipped."""
        trades = [trade for held in updates for trade in held.update.trades]
        return self._events_of(trades, instruments_of(feed)[self.symbol])

    def _events_of(self, trades: list[Trade], instrument: Instrument) -> list[Json]:
        shown = (trade_to_json(trade, instrument) for trade in trades)
        return [self._event("trade") | {name: one[long_name] for name, long_name in _TRADE.items()} for one in shown]


class AggregateTrades(Trades):
    def _events_of(self, trades: list[Trade], instrument: Instrument) -> list[Json]:
        return [self._event("aggTrade") | aggregate_to_json(one, instrument) for one in aggregates_of(trades)]


class BlockTrades(Changes):
    """A stream without events, since all trades are made in the book."""

    def _events_in(self, _feed: Feed, _position: int, _updates: Sequence[FeedUpdate]) -> Sequence[object]:
        return []


class BookUpdates(Changes):
    """The diff depth stream. Events that change no price level join the next update, so update ids have no gaps."""

    def __init__(self, reads: Reads, name: str, symbol: str) -> None:
        super().__init__(reads, name, symbol)
        self._seen = self._head = reads.feed.sequence(symbol)

    def head(self, feed: Feed) -> int:
        sequence = feed.sequence(self.symbol)
        if sequence > self._seen:
            updates = feed.updates_after(self.symbol, self._seen)
            if updates is None or any(held.update.levels for held in updates):
                self._head = sequence
            self._seen = sequence
        return self._head

    def _events_in(self, feed: Feed, position: int, updates: Sequence[FeedUpdate]) -> Sequence[object]:
        last = min(self._head, updates[-1].touched.last_sequence) if updates else self._head
        if not updates:
            # The updates are no longer buffered. Leave a gap in the update ids, so that clients reload the book.
            position = last - 1
        instrument = instruments_of(feed)[self.symbol]
        quantities = {(side, price): quantity for held in updates for side, price, quantity, _ in held.update.levels}
        event = {**self._event("depthUpdate"), "U": position + 1, "u": last}
        for name, side in (("b", Side.BUY), ("a", Side.SELL)):
            levels = [(price, quantity) for (of_side, price), quantity in quantities.items() if of_side == side]
            event[name] = levels_to_json(levels, instrument)
        return [event]


# --- The present state ------------------------------------------------------------------------------------------------


class PartialBook(Stream):
    """Sends the best price levels whenever they change. A position is the sequence number of such a change."""

    def __init__(self, reads: Reads, name: str, symbol: str, levels: int = 1) -> None:
        super().__init__(reads, name, symbol)
        self._levels = levels
        self._seen = self._head = 0
        self._depth: tuple[list[tuple[int, int]], list[tuple[int, int]]] = [], []

    def head(self, feed: Feed) -> int:
        sequence = feed.sequence(self.symbol)
        if sequence != self._seen:
            depth = depth_of(feed, self.symbol, self._levels)
            if depth != self._depth or not self._seen:
                self._depth, self._head = depth, sequence
            self._seen = sequence
        return self._head

    def _events_after(self, feed: Feed, _: int) -> Sequence[object]:
        return [self._state(*self._depth, instruments_of(feed)[self.symbol])]

    def _state(self, bids: list[tuple[int, int]], asks: list[tuple[int, int]], instrument: Instrument) -> Json:
        return {
            "lastUpdateId": self._head,
            "bids": levels_to_json(bids, instrument),
            "asks": levels_to_json(asks, instrument),
        }


class BookTicker(PartialBook):
    def _state(self, bids: list[tuple[int, int]], asks: list[tuple[int, int]], instrument: Instrument) -> Json:
        best = [levels[0] if levels else (0, 0) for levels in (bids, asks)]
        (bid, bid_quantity), (ask, ask_quantity) = levels_to_json(best, instrument)
        return {"u": self._head, "s": self.symbol, "b": bid, "B": bid_quantity, "a": ask, "A": ask_quantity}
