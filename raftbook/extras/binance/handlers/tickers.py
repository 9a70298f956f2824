"""Handlers of the requests for tickers and the average price. The ticker streams use the same `Source` functions.

Every time window starts on a whole minute, since it is computed from candles.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from raftbook.extras.binance.common.calls import TIMEOUT_S, Call, Parameter
from raftbook.extras.binance.common.errors import MALFORMED, TOO_MANY_SYMBOLS, BinanceError
from raftbook.extras.binance.common.market_shapes import change_to_json, flat_candle, window_to_json
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.handlers.market import Write, best_prices, named_symbols
from raftbook.formats.json import Json, decimal_text
from raftbook.formats.json.numbers import average_price
from raftbook.market_data.candles import CANDLE_INTERVALS, HOUR_NS, MINUTE_NS, Candle, interval_in
from raftbook.queries.markets import has_dropped_trades, last_price_of, recent_trades
from raftbook.queries.venue import instruments_of
from raftbook.records.history.lookups import FindWindows, Windows
from raftbook.serving.server.formats.long_lists import Parts, Rows
from raftbook.serving.service.archived_trades import latest_trades
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import DAY_NS

AVERAGE_MINUTES: Final = 5
MOST_SYMBOLS: Final = 100

_MINUTE: Final = CANDLE_INTERVALS["1m"]
_WINDOW: Final = re.compile(r"([1-9][0-9]?)([mhd])", re.ASCII)
_UNITS: Final = {"m": (MINUTE_NS, 59), "h": (HOUR_NS, 23), "d": (DAY_NS, 7)}
"""Maps a unit of `windowSize` to (its length in ns, the largest count allowed)."""

Source = Callable[[Reads, Sequence[Instrument], int], Awaitable[Write]]
"""Loads ticker data for a given time, and returns a function that formats one instrument's ticker."""


def read_window(text: str) -> int:
    """Parses a window size such as 4h, and returns its length in ns."""
    found = _WINDOW.fullmatch(text)
    if found is None or int(found[1]) > _UNITS[found[2]][1]:
        raise ValueError(text)
    return int(found[1]) * _UNITS[found[2]][0]


WINDOW_SIZE: Final = Parameter(read_window, DAY_NS)


# --- Sources ----------------------------------------------------------------------------------------------------------


class _Window(NamedTuple):
    """A time window's trades, summed up as one `candle`. `price_before` is the last price before the window, or 0."""

    candle: Candle
    price_before: int


async def _windows(reads: Reads, instruments: Sequence[Instrument], *times: int) -> Callable[[Instrument], _Window]:
    """Loads each instrument's trade summary for the window `times` (start, optional end). Returns a lookup function."""
    question = FindWindows(tuple(instrument.symbol for instrument in instruments), *times)
    windows = (await reads.history.ask(question, Windows, timeout_s=TIMEOUT_S)).windows

    def window_of(instrument: Instrument) -> _Window:
        candle, before = windows[instrument.symbol]
        last_price = last_price_of(reads.state, instrument.symbol) or 0
        return _Window(candle or flat_candle(question.from_time, last_price), 0 if before is None else before.close)

    return window_of


@dataclass(frozen=True)
class LastDay:
    """Loads the 24-hour tickers. The window ends with the current minute."""

    is_full: bool = True

    async def __call__(self, reads: Reads, instruments: Sequence[Instrument], now: int) -> Write:
        window_of = await _windows(reads, instruments, _MINUTE.end_of(now) - DAY_NS)

        def write(instrument: Instrument) -> Json:
            candle, price_before = window_of(instrument)
            document = window_to_json(candle, now, instrument)
            if self.is_full:
                document |= change_to_json(candle, instrument)
                document["prevClosePrice"] = decimal_text(price_before, instrument.price_decimals)
                document["lastQty"] = decimal_text(candle.last_quantity, instrument.quantity_decimals)
                document |= best_prices(reads, instrument)
            return document

        return write


@dataclass(frozen=True)
class Rolling:
    """Loads rolling tickers. The window starts `length` ns ago, rounded down to a minute, and ends now."""

    length: int
    is_full: bool = True

    async def __call__(self, reads: Reads, instruments: Sequence[Instrument], now: int) -> Write:
        window_of = await _windows(reads, instruments, _MINUTE.start_of(now - self.length))
        return _ticker_writer(window_of, now, is_full=self.is_full)


@dataclass(frozen=True)
class _TradingDay:
    zone_ns: int
    is_full: bool

    async def __call__(self, reads: Reads, instruments: Sequence[Instrument], now: int) -> Write:
        day = interval_in("1d", self.zone_ns)
        window_of = await _windows(reads, instruments, day.start_of(now), day.end_of(now))
        return _ticker_writer(window_of, day.end_of(now) - 1, is_full=self.is_full)


def _ticker_writer(window_of: Callable[[Instrument], _Window], close_time: int, *, is_full: bool) -> Write:
    def write(instrument: Instrument) -> Json:
        candle = window_of(instrument).candle
        return window_to_json(candle, close_time, instrument) | (change_to_json(candle, instrument) if is_full else {})

    return write


async def averages(reads: Reads, instruments: Sequence[Instrument], now: int) -> Write:
    """Loads the average price of the last `AVERAGE_MINUTES`, or the last price if nobody traded in that time."""
    window_of = await _windows(reads, instruments, _MINUTE.end_of(now) - AVERAGE_MINUTES * MINUTE_NS)
    archived = {
        one.symbol: (await latest_trades(reads.history, one.symbol, 1, TIMEOUT_S))[0]
        for one in instruments
        if has_dropped_trades(reads.state, one.symbol)
    }

    def write(instrument: Instrument) -> Json:
        candle, prices = window_of(instrument).candle, instrument.price_decimals
        if candle.volume:
            price = average_price(candle.notional, candle.volume, prices)
        else:
            price = decimal_text(candle.close, prices)
        latest = archived.get(instrument.symbol) or recent_trades(reads.state, instrument.symbol, limit=1)
        closed_at = latest[0].timestamp // MILLISECOND_NS if latest else 0
        return {"mins": AVERAGE_MINUTES, "price": price, "closeTime": closed_at}

    return write


# --- Handlers ---------------------------------------------------------------------------------------------------------


async def last_day(call: Call) -> Json | Parts:
    return await _answer(call, LastDay(_is_full(call)))


async def rolling(call: Call) -> Json | Parts:
    _check_symbols(call)
    return await _answer(call, Rolling(call.values["windowSize"], _is_full(call)))


async def trading_day(call: Call) -> Json | Parts:
    _check_symbols(call)
    return await _answer(call, _TradingDay(call.values["timeZone"], _is_full(call)))


async def average(call: Call) -> Json | Parts:
    return await _answer(call, averages)


async def _answer(call: Call, source: Source) -> Json | Parts:
    symbols, now = await named_symbols(call), call.reads.log_time_now
    if call.values["symbol"] is not None:
        return (await source(call.reads, [call.instrument()], now))(call.instrument())

    async def prepare(part: Sequence[str]) -> Rows:
        instruments = [instruments_of(call.reads.state)[symbol] for symbol in part]
        write = await source(call.reads, instruments, now)
        return lambda: [*map(write, instruments)]

    return Parts(symbols, prepare)


def _is_full(call: Call) -> bool:
    return bool(call.values["type"] != "MINI")


def _check_symbols(call: Call) -> None:
    symbols = call.values["symbols"]
    if symbols is None and call.values["symbol"] is None:
        raise BinanceError(MALFORMED, "symbol")
    if symbols is not None and len(symbols) > MOST_SYMBOLS:
        raise BinanceError(TOO_MANY_SYMBOLS._replace(msg=TOO_MANY_SYMBOLS.msg.format(MOST_SYMBOLS, len(symbols))))
