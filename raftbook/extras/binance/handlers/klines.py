"""Serves candles (klines). Like Binance, it returns one for every interval since the first trade, even if empty."""

import re
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from raftbook.extras.binance.common.calls import TIMEOUT_S, Call, Parameter
from raftbook.extras.binance.common.errors import INVALID_INTERVAL, BinanceError
from raftbook.extras.binance.common.market_shapes import flat_candle, kline_of
from raftbook.market_data.candles import ALL_INTERVALS, HOUR_NS, MINUTE_NS, Candle, Interval, interval_in
from raftbook.records.history.lookups import Candles, FindCandles
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.reads import Reads

_ZONE: Final = re.compile(r"([-+ ]?)([0-9]{1,2})(?::([0-5][0-9]))?", re.ASCII)
"""Matches a UTC offset. The sign may be a space, because a "+" that was not percent-encoded arrives as one."""


def read_zone(text: str) -> int:
    """Parses a time zone such as +08:00, and returns its offset from UTC in ns."""
    found = _ZONE.fullmatch(text)
    if found is None:
        raise ValueError(text)
    zone_ns = (int(found[2]) * HOUR_NS + int(found[3] or 0) * MINUTE_NS) * (-1 if found[1] == "-" else 1)
    if not -12 * HOUR_NS <= zone_ns <= 14 * HOUR_NS:
        raise ValueError(text)
    return zone_ns


TIME_ZONE: Final = Parameter(read_zone, 0)


class Chart(NamedTuple):
    """Identifies a series of candles: a symbol, an interval `name` such as "1m", and a UTC offset."""

    symbol: str
    name: str
    zone_ns: int

    @property
    def interval(self) -> Interval:
        return interval_in(self.name, self.zone_ns)

    async def traded(self, reads: Reads, first: int, last: int, limit: int) -> list[Candle]:
        """Returns up to `limit` candles that have trades and start between `first` and `last`, oldest first.

        If the interval at `first` has no trades, the last earlier candle is prepended, to supply the previous close.
        """

        async def find(limit: int, to_time: int, from_time: int | None = None) -> list[Candle]:
            question = FindCandles(self.symbol, self.name, limit, to_time, from_time, self.zone_ns)
            return (await reads.history.ask(question, Candles, timeout_s=TIMEOUT_S)).candles

        candles = await find(limit, last + 1, first)
        return candles if candles and candles[0].start == first else await find(1, first) + candles


async def klines(call: Call) -> Items:
    """Returns `limit` candles: the earliest from `startTime` on or, without `startTime`, the latest."""
    instrument, values = call.instrument(), call.values
    if values["interval"] not in ALL_INTERVALS:
        raise BinanceError(INVALID_INTERVAL)
    chart = Chart(instrument.symbol, values["interval"], values["timeZone"])
    interval, limit, from_time, now = chart.interval, values["limit"], values["startTime"], call.reads.log_time_now
    last = now if values["endTime"] is None else min(now, values["endTime"])
    if from_time is None:
        first = interval.start_of(last)
        for _ in range(limit - 1):  # Months differ in length.
            first = interval.start_of(first - 1)
    else:
        first = interval.end_of(from_time - 1)
    candles = await chart.traded(call.reads, first, last, limit)
    found = [*islice(every_candle(candles, interval, first, last), limit)]
    return Items(found, lambda candle: kline_of(candle, interval, instrument))


def every_candle(candles: Iterable[Candle], interval: Interval, first: int, last: int) -> Iterator[Candle]:
    """Yields every candle that begins from `first` to `last`. Gaps get flat candles at the previous close."""
    coming = iter(candles)
    candle = next(coming, None)
    price = None
    while candle is not None and candle.start < first:
        price, candle = candle.close, next(coming, None)
    start = first
    if price is None:
        if candle is None:
            return
        start = candle.start
    while start <= last:
        if candle is None or candle.start > start:
            assert price is not None
            yield flat_candle(start, price)
        else:
            yield candle
            price, candle = candle.close, next(coming, None)
        start = interval.end_of(start)
