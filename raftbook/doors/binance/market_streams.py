"""The market streams: the events of each one, and when they come.

A stream is a channel of desk/feeds/delivery.py, so its events are encoded once for all who read it. Streams of
changes (trades, book updates) begin with the next event. The others begin with the present state.
"""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from raftbook.desk.caller import Caller, Rules
from raftbook.desk.reads import Reads
from raftbook.doors.binance.common.backend import Backend
from raftbook.doors.binance.common.calls import Call, is_listed
from raftbook.doors.binance.common.market_shapes import aggregate_trade_to_json, candle_to_json
from raftbook.doors.binance.common.shapes import MILLISECOND_NS
from raftbook.doors.binance.handlers.market import day_tickers, every_candle, klines
from raftbook.engine.state.event_writer import TRADES_KEPT
from raftbook.feed import Feed
from raftbook.feed.channels import Snapshot
from raftbook.history.items import trade_id_of
from raftbook.json_format import Json
from raftbook.json_format.views import levels_to_json
from raftbook.market_data.candles import CANDLE_INTERVALS, Candle, joined
from raftbook.market_data.minutes import candle_of
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side

NOTHING: Final = -1
"""The position of a new reader, who is told the present state."""

_DEPTH: Final = re.compile(r"depth(5|10|20)?(?:@(100|1000)ms)?", re.ASCII)
_ALL_MINI_TICKERS: Final = re.compile(r"!miniTicker@arr(@[0-9]{1,5}ms)?", re.ASCII)
"""python-binance adds an interval, which Binance does not document. They come each second anyway."""
_AT_ONCE: Final = 64
"""How many tickers are written in one turn of the loop."""


def stream_of(reads: Reads, name: str) -> Stream | None:
    """The stream with this name, or None if there is none."""
    if _ALL_MINI_TICKERS.fullmatch(name):
        return AllMiniTickers(reads, name)
    small_symbol, _, kind = name.partition("@")
    symbol = small_symbol.upper()
    instrument = reads.state.exchange.instruments.get(symbol)
    if instrument is None or not is_listed(instrument) or small_symbol != symbol.lower():
        return None
    if kind in _KINDS:
        return _KINDS[kind](reads, name, symbol)
    depth = _DEPTH.fullmatch(kind)
    if depth is None:
        return None
    levels, interval_ms = depth.groups()
    stream = PartialBook(reads, name, symbol, int(levels)) if levels else BookUpdates(reads, name, symbol)
    stream.interval_s = int(interval_ms or 1000) / 1000
    return stream


class Stream(ABC):
    """A reader has been told everything up to its position. What positions count depends on the stream."""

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
        """The position at which there was something to tell last."""

    @abstractmethod
    def _events_after(self, feed: Feed, position: int) -> Sequence[object]: ...

    def messages_after(self, feed: Feed, position: int) -> Sequence[object]:
        events = self._events_after(feed, position)
        return [{"stream": self._name, "data": event} for event in events] if self.is_combined else events

    def snapshot(self, _: Feed) -> Snapshot:
        raise AssertionError("a stream has messages after every position")

    def _event(self, kind: str) -> Json:
        return {"e": kind, "E": self._reads.log_time_now // MILLISECOND_NS, "s": self.symbol}


# --- Changes ----------------------------------------------------------------------------------------------------------


class Changes(Stream):
    """A position is a sequence of the symbol."""


class Trades(Changes):
    def head(self, feed: Feed) -> int:
        return feed.sequence(self.symbol)

    def _events_after(self, feed: Feed, position: int) -> Sequence[object]:
        """Trades that the feed has forgotten are missing."""
        trades = [trade for held in feed.updates_after(self.symbol, position) or () for trade in held.update.trades]
        return [self._trade_to_json(trade, feed.exchange.instruments[self.symbol]) for trade in trades]

    def _trade_to_json(self, trade: Trade, instrument: Instrument) -> Json:
        fields = aggregate_trade_to_json(trade, instrument)
        return {**self._event("trade"), "t": trade.trade_id, **{name: fields[name] for name in "pqTmM"}}


class AggregateTrades(Trades):
    def _trade_to_json(self, trade: Trade, instrument: Instrument) -> Json:
        return {**self._event("aggTrade"), **aggregate_trade_to_json(trade, instrument)}


class BookUpdates(Changes):
    """Levels that changed, as they are now. The head moves only if one did, so an event begins where the last ended."""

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

    def _events_after(self, feed: Feed, position: int) -> Sequence[object]:
        updates = feed.updates_after(self.symbol, position)
        if updates is None:
            # The feed has forgotten some. An event behind a gap tells clients to load the book again.
            updates, position = [], self._head - 1
        instrument = feed.exchange.instruments[self.symbol]
        quantities = {(side, price): quantity for held in updates for side, price, quantity, _ in held.update.levels}
        event = {**self._event("depthUpdate"), "U": position + 1, "u": self._head}
        for name, side in (("b", Side.BUY), ("a", Side.SELL)):
            levels = [(price, quantity) for (of_side, price), quantity in quantities.items() if of_side == side]
            event[name] = levels_to_json(levels, instrument)
        return [event]


# --- The present state ------------------------------------------------------------------------------------------------


class PartialBook(Stream):
    """The best levels, whenever they have changed. A position is the sequence at which they did."""

    def __init__(self, reads: Reads, name: str, symbol: str, levels: int = 1) -> None:
        super().__init__(reads, name, symbol)
        self._levels = levels
        self._seen = self._head = 0
        self._depth: tuple[list[tuple[int, int]], list[tuple[int, int]]] = [], []

    def head(self, feed: Feed) -> int:
        sequence = feed.sequence(self.symbol)
        if sequence != self._seen:
            depth = feed.exchange.depth(self.symbol, self._levels)
            if depth != self._depth or not self._seen:
                self._depth, self._head = depth, sequence
            self._seen = sequence
        return self._head

    def _events_after(self, feed: Feed, _: int) -> Sequence[object]:
        return [self._state(*self._depth, feed.exchange.instruments[self.symbol])]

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


# --- Each second ------------------------------------------------------------------------------------------------------


class Timed(Stream):
    """Events that are made each second; see `refresh`. A position is the number of events before it."""

    KEPT = 1
    """How many of the latest events are kept for readers who have not been told yet."""

    _latest: Sequence[object] = ()
    _count = 0

    def head(self, _: Feed) -> int:
        return self._count

    def _events_after(self, _: Feed, position: int) -> Sequence[object]:
        return self._latest[-1 if position == NOTHING else position - self._count :]

    def tell(self, events: list[object]) -> None:
        self._latest = [*self._latest, *events][-self.KEPT :]
        self._count += len(events)


_MINI_TICKER: Final = {
    "c": "lastPrice",
    "o": "openPrice",
    "h": "highPrice",
    "l": "lowPrice",
    "v": "volume",
    "q": "quoteVolume",
}
_TICKER: Final = _MINI_TICKER | {
    "p": "priceChange",
    "P": "priceChangePercent",
    "w": "weightedAvgPrice",
    "x": "prevClosePrice",
    "Q": "lastQty",
    "b": "bidPrice",
    "B": "bidQty",
    "a": "askPrice",
    "A": "askQty",
    "O": "openTime",
    "C": "closeTime",
    "F": "firstId",
    "L": "lastId",
    "n": "count",
}
"""Fields of the events, and what they are called in `GET ticker/24hr`."""


class Ticker(Timed):
    KIND = "24hrTicker"
    FIELDS = _TICKER

    def take(self, tickers: dict[str, Json]) -> None:
        """`tickers` are those of `GET ticker/24hr` by symbol."""
        if self.symbol in tickers:
            self.tell([self._ticker_to_json(tickers[self.symbol])])

    def _ticker_to_json(self, ticker: Json) -> Json:
        fields = {name: ticker[long_name] for name, long_name in self.FIELDS.items()}
        return {"e": self.KIND, "E": ticker["closeTime"], "s": ticker["symbol"], **fields}


class MiniTicker(Ticker):
    KIND = "24hrMiniTicker"
    FIELDS = _MINI_TICKER


class AllMiniTickers(MiniTicker):
    """Those that have changed, in an array. New readers get all."""

    _all: Mapping[str, Json] = {}

    def take(self, tickers: dict[str, Json]) -> None:
        before, self._all = self._all, {symbol: self._ticker_to_json(one) for symbol, one in tickers.items()}
        changed = [one for symbol, one in self._all.items() if one != before.get(symbol, {}) | {"E": one["E"]}]
        if changed:
            self.tell([changed])

    def _events_after(self, feed: Feed, position: int) -> Sequence[object]:
        if position == NOTHING:
            return [[*self._all.values()]] if self._all else []
        return super()._events_after(feed, position)


class Klines(Timed):
    """The present candle, if somebody has traded, and every candle once more when its interval has ended.

    The history is asked at the beginning. Then the trades that the book keeps are added.
    """

    KEPT = 32
    SETTLED_NS: Final = 2_000_000_000
    """So long after an interval, all its trades are known, unless a later entry shows it before."""

    def __init__(self, reads: Reads, name: str, symbol: str) -> None:
        super().__init__(reads, name, symbol)
        self._interval_name = name.rpartition("_")[2]
        self._interval = CANDLE_INTERVALS[self._interval_name]
        self._start = self._interval.start_of(reads.log_time_now)
        """Of the first candle that has not been told as closed."""
        self._candles: list[Candle] = []
        """From there on, or else the last one before."""
        self._last_id = 0
        """Of the last trade in them."""

    async def refresh(self, backend: Backend) -> None:
        exchange, now = self._reads.state.exchange, self._reads.log_time_now
        trades = exchange.books[self.symbol].trades[-TRADES_KEPT:] if self.symbol in exchange.books else []
        settled = max(exchange.time, now - self.SETTLED_NS)
        place = bisect_right(trades, self._last_id, key=trade_id_of)
        if place == len(trades) and (not trades or self._interval.end_of(self._start) > settled):
            return
        if place:
            for trade in map(decode_trade, trades[place:]):
                self._add(trade)
        else:
            wanted = {"symbol": self.symbol, "interval": self._interval_name, "limit": self.KEPT}
            self._candles = [
                *(await klines(_call(backend, wanted | {"startTime": self._start, "endTime": None}))).values
            ]
        self._last_id = trade_id_of(trades[-1])
        events: list[object] = []
        for candle in islice(every_candle(self._candles, self._interval, self._start, now), self.KEPT):
            is_closed = self._interval.end_of(candle.start) <= settled
            events.append(self._candle_to_json(candle, trades, is_closed=is_closed))
            if is_closed:
                self._start = self._interval.end_of(candle.start)
        self._candles = [one for one in self._candles if one.start >= self._start] or self._candles[-1:]
        self.tell(events)

    def _add(self, trade: Trade) -> None:
        candle = candle_of(trade, self._interval.start_of(trade.timestamp))
        if self._candles and self._candles[-1].start == candle.start:
            self._candles[-1] = joined(self._candles[-1], candle)
        else:
            self._candles.append(candle)

    def _candle_to_json(self, candle: Candle, trades: list[bytes], *, is_closed: bool) -> Json:
        first_id = last_id = -1
        if candle.trade_count:
            first = bisect_left(trades, candle.start, key=_time_of)
            last = bisect_left(trades, self._interval.end_of(candle.start), key=_time_of) - 1
            first_id, last_id = (trade_id_of(trades[place]) for place in (min(first, last), last))
        instrument = self._reads.state.exchange.instruments[self.symbol]
        fields = dict(zip("tohlcvTqnVQB", candle_to_json(candle, self._interval, instrument), strict=True))
        fields |= {"s": self.symbol, "i": self._interval_name, "f": first_id, "L": last_id, "x": is_closed}
        return {**self._event("kline"), "k": fields}


async def refresh(streams: Collection[Timed], backend: Backend) -> None:
    """Ask the history for what has happened. Raises NotReadyError if it does not know yet."""
    tickers = [stream for stream in streams if isinstance(stream, Ticker)]
    if tickers:
        known = backend.reads.state.exchange.instruments
        symbols = {stream.symbol for stream in tickers}
        listed = [one.symbol for one in known.values() if is_listed(one) and ("" in symbols or one.symbol in symbols)]
        found = await day_tickers(_call(backend, {"symbol": None, "symbols": listed, "type": None}))
        assert isinstance(found, Items)
        by_symbol: dict[str, Any] = {}
        for instrument in found.values:
            by_symbol[instrument.symbol] = found.write(instrument)
            if len(by_symbol) % _AT_ONCE == 0:
                await backend.desk.slices.turn()
        for ticker in tickers:
            ticker.take(by_symbol)
    for stream in streams:
        if isinstance(stream, Klines):
            await stream.refresh(backend)


def _call(backend: Backend, values: dict[str, object]) -> Call:
    """A request of the node itself."""
    return Call(backend.desk, Caller(Rules(), ""), values, backend.order_counts)


def _time_of(trade: bytes) -> int:
    return decode_trade(trade).timestamp


_KINDS: Final[Mapping[str, Callable[..., Stream]]] = {
    "trade": Trades,
    "aggTrade": AggregateTrades,
    "bookTicker": BookTicker,
    "ticker": Ticker,
    "miniTicker": MiniTicker,
    **{f"kline_{interval}": Klines for interval in CANDLE_INTERVALS},
}
