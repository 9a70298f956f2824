"""The market streams whose events are made each second: tickers, prices and candles."""

from bisect import bisect_right
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

from raftbook.extras.binance.common.market_shapes import kline_of
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.handlers.klines import Chart, every_candle
from raftbook.extras.binance.handlers.market import Write, live_pairs, reference_of
from raftbook.extras.binance.handlers.tickers import LastDay, Rolling, Source, averages, read_window
from raftbook.extras.binance.market_streams import NOTHING, Stream
from raftbook.formats.json import Json
from raftbook.market_data.candles import Candle, joined
from raftbook.market_data.minutes import candle_of
from raftbook.queries.markets import adjustment_count, kept_trades, trades_known_until
from raftbook.queries.venue import instruments_of
from raftbook.records.feed import Feed
from raftbook.records.history.items import trade_id_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument

_AT_ONCE: Final = 64
"""How many tickers are written in one loop iteration."""


class Timed(Stream):
    """A stream that is refreshed every second. A subscriber's position is the count of events published so far."""

    KEPT = 1
    """How many of the latest events are kept for subscribers that lag behind."""

    _latest: Sequence[object] = ()
    _count = 0

    def head(self, _: Feed) -> int:
        return self._count

    def _events_after(self, _: Feed, position: int) -> Sequence[object]:
        return self._latest[-1 if position == NOTHING else position - self._count :]

    def tell(self, events: list[object]) -> None:
        self._latest = [*self._latest, *events][-self.KEPT :]
        self._count += len(events)


# --- Summaries --------------------------------------------------------------------------------------------------------


class Summary(NamedTuple):
    """Defines a ticker or price stream. `source` loads the data, and `event(data, symbol, time_ms)` formats it."""

    source: Source
    event: Callable[[Json, str, int], Json]


_MINI_TICKER: Final = {
    "c": "lastPrice",
    "o": "openPrice",
    "h": "highPrice",
    "l": "lowPrice",
    "v": "volume",
    "q": "quoteVolume",
}
_ROLLING_TICKER: Final = _MINI_TICKER | {
    "p": "priceChange",
    "P": "priceChangePercent",
    "w": "weightedAvgPrice",
    "O": "openTime",
    "C": "closeTime",
    "F": "firstId",
    "L": "lastId",
    "n": "count",
}
_TICKER: Final = _ROLLING_TICKER | {
    "x": "prevClosePrice",
    "Q": "lastQty",
    "b": "bidPrice",
    "B": "bidQty",
    "a": "askPrice",
    "A": "askQty",
}
"""Maps each field of a ticker event to its name in the ticker endpoints' answers."""
_TIMES: Final = dict.fromkeys("EOC")
"""The time fields of a ticker event. They are ignored when checking whether a ticker has changed."""


def _ticker(source: Source, kind: str, fields: Mapping[str, str]) -> Summary:
    def event(ticker: Json, symbol: str, time: int) -> Json:
        return {"e": kind, "E": time, "s": symbol, **{name: ticker[long_name] for name, long_name in fields.items()}}

    return Summary(source, event)


def _average(average: Json, symbol: str, time: int) -> Json:
    fields = {"i": f"{average['mins']}m", "w": average["price"], "T": average["closeTime"]}
    return {"e": "avgPrice", "E": time, "s": symbol, **fields}


async def _references(reads: Reads, _: Sequence[Instrument], now: int) -> Write:
    return lambda instrument: reference_of(reads, instrument, now)


def _reference(reference: Json, symbol: str, time: int) -> Json:
    return {"e": "referencePrice", "s": symbol, "r": reference["referencePrice"], "t": time}


SUMMARIES: Final[Mapping[str, Summary]] = {
    "referencePrice": Summary(_references, _reference),  # First, as it works without the history database.
    "avgPrice": Summary(averages, _average),
    "ticker": _ticker(LastDay(), "24hrTicker", _TICKER),
    "miniTicker": _ticker(LastDay(), "24hrMiniTicker", _MINI_TICKER),
    **{
        f"ticker_{window}": _ticker(Rolling(read_window(window)), f"{window}Ticker", _ROLLING_TICKER)
        for window in ("1h", "4h", "1d")
    },
}


class Summaries(Timed):
    """A ticker or price stream for one symbol."""

    def __init__(self, summary: Summary, reads: Reads, name: str, symbol: str = "") -> None:
        super().__init__(reads, name, symbol)
        self.summary = summary

    def symbols(self) -> Collection[str]:
        return [self.symbol]

    def take(self, answers: Mapping[str, Json], time: int) -> None:
        """Publishes the next event. `answers` maps each symbol to its freshly loaded data."""
        if self.symbol in answers:
            self.tell([self.summary.event(answers[self.symbol], self.symbol, time)])


class AllSummaries(Summaries):
    """The all-market ticker stream. Each event is an array of the changed tickers; a new subscriber gets them all."""

    _all: Mapping[str, Json] = {}
    _live: Sequence[str] = ()
    _wanted: Collection[str] = ()
    _traded: Sequence[str] = ()

    def symbols(self) -> Collection[str]:
        """Returns the symbols that are listed now, were listed at the last call, or traded in the ticker's window."""
        before, self._live = self._live, live_pairs(self._reads.state)
        self._wanted = dict.fromkeys((*self._live, *before, *self._traded))
        return self._wanted

    def take(self, answers: Mapping[str, Json], time: int) -> None:
        before = self._all
        self._all = {symbol: self.summary.event(answers[symbol], symbol, time) for symbol in self._wanted}
        self._traded = [symbol for symbol in self._wanted if answers[symbol]["count"]]
        changed = [one for symbol, one in self._all.items() if one | _TIMES != before.get(symbol, {}) | _TIMES]
        if changed:
            self.tell([changed])

    def _events_after(self, feed: Feed, position: int) -> Sequence[object]:
        if position == NOTHING:
            return [[*self._all.values()]] if self._all else []
        return super()._events_after(feed, position)


async def _summarize(source: Source, streams: Sequence[Summaries], service: NodeExchangeService) -> None:
    """Refreshes streams that share `source`, with one query for all of them."""
    known, now = instruments_of(service.reads.state), service.reads.log_time_now
    symbols = dict.fromkeys(symbol for stream in streams for symbol in stream.symbols())
    wanted = [known[symbol] for symbol in symbols]
    write = await source(service.reads, wanted, now)
    answers: dict[str, Json] = {}
    for instrument in wanted:
        answers[instrument.symbol] = write(instrument)
        if len(answers) % _AT_ONCE == 0:
            await service.slices.yield_now()
    for stream in streams:
        stream.take(answers, now // MILLISECOND_NS)


# --- Candles ----------------------------------------------------------------------------------------------------------


class Klines(Timed):
    """The candle stream. Sends the current candle after new trades, and each candle again when it closes.

    It loads the candles from the history database at first, and then adds the recent trades that the book keeps.
    """

    KEPT = 32
    SETTLED_NS: Final = 2_000_000_000
    """A candle is closed this long after its end, or sooner if a log entry with a later timestamp arrives."""

    def __init__(self, interval: str, zone_ns: int, reads: Reads, name: str, symbol: str) -> None:
        super().__init__(reads, name, symbol)
        self._chart = Chart(symbol, interval, zone_ns)
        self._interval = self._chart.interval
        self._start = self._interval.start_of(reads.log_time_now)
        """The start of the first candle that has not been sent as closed."""
        self._candles: list[Candle] = []
        """The candles with trades from `_start` on. One earlier candle comes first, to supply the previous close."""
        self._last_id = 0
        """The id of the last trade in `_candles`, or 0 if they must be loaded from the history database."""
        self._adjustment_count = adjustment_count(reads.state)

    async def refresh(self) -> None:
        state, now = self._reads.state, self._reads.log_time_now
        if self._adjustment_count != adjustment_count(state):  # A bust may have changed the current candle.
            self._adjustment_count, self._last_id = adjustment_count(state), 0
        trades, is_all = kept_trades(state, self.symbol)
        settled = trades_known_until(state, self.symbol, now - self.SETTLED_NS)
        place = bisect_right(trades, self._last_id, key=trade_id_of)
        has_news = place < len(trades) if trades else not self._candles  # An archived book keeps no trades.
        if (is_all and not trades) or (not has_news and self._interval.end_of(self._start) > settled):
            return
        if place:
            for trade in map(decode_trade, trades[place:]):
                self._add(trade)
            self._last_id = max(self._last_id, trade_id_of(trades[-1]))
        else:
            self._candles = await self._chart.traded(self._reads, self._start, now, self.KEPT)
            # The database may have newer trades than `trades`, so take the highest id of both. If it returned KEPT
            # candles, there may be more, so set `_last_id` to 0 to load again.
            last_id = max([0, *map(trade_id_of, trades[-1:]), *(candle.last_trade_id for candle in self._candles)])
            self._last_id = last_id if len(self._candles) < self.KEPT else 0
        events: list[object] = []
        for candle in islice(every_candle(self._candles, self._interval, self._start, now), self.KEPT):
            is_closed = self._interval.end_of(candle.start) <= settled
            events.append(self._candle_to_json(candle, is_closed=is_closed))
            if not is_closed:
                break
            self._start = self._interval.end_of(candle.start)
        del self._candles[: max(0, sum(candle.start < self._start for candle in self._candles) - 1)]
        self.tell(events)

    def _add(self, trade: Trade) -> None:
        candle = candle_of(trade, self._interval.start_of(trade.timestamp))
        if self._candles and self._candles[-1].start == candle.start:
            self._candles[-1] = joined(self._candles[-1], candle)
        else:
            self._candles.append(candle)

    def _candle_to_json(self, candle: Candle, *, is_closed: bool) -> Json:
        instrument = instruments_of(self._reads.state)[self.symbol]
        fields: Json = dict(zip("tohlcvTqnVQB", kline_of(candle, self._interval, instrument), strict=True))
        fields |= {"f": candle.first_trade_id or -1, "L": candle.last_trade_id or -1}
        fields |= {"s": self.symbol, "i": self._chart.name, "x": is_closed}
        return {**self._event("kline"), "k": fields}


async def refresh(streams: Collection[Timed], service: NodeExchangeService) -> None:
    """Computes the next ticker and candle events. Raises NotReadyError while the history database is catching up."""
    summaries = [stream for stream in streams if isinstance(stream, Summaries)]
    for source in dict.fromkeys(summary.source for summary in SUMMARIES.values()):
        if sharing := [stream for stream in summaries if stream.summary.source == source]:
            await _summarize(source, sharing, service)
    for stream in streams:
        if isinstance(stream, Klines):
            await stream.refresh()
