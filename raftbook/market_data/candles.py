"""Candles: the trades of an interval of log time in one line. Pure.

Candles of a minute, an hour and a day are kept. Those of the other intervals are made of them. An interval without a
trade has no candle.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import date
from functools import reduce
from itertools import groupby
from typing import Final, NamedTuple

from raftbook.vocabulary.types import DAY_NS

MINUTE_NS: Final = 60 * 1_000_000_000
HOUR_NS: Final = 60 * MINUTE_NS
KEPT: Final = (MINUTE_NS, HOUR_NS, DAY_NS)


class Interval(NamedTuple):
    """An interval begins at a multiple of its length after `offset`. Its candles are made of those of `part`."""

    length: int
    part: int
    offset: int = 0

    def start_of(self, time: int) -> int:
        return time - (time - self.offset) % self.length

    def end_of(self, time: int) -> int:
        """When the interval ends that `time` is in."""
        return self.start_of(self.start_of(time) + self.length)


class _Months(Interval):
    """Calendar months. `length` is that of the longest."""

    def start_of(self, time: int) -> int:
        day = date.fromordinal(_EPOCH + time // DAY_NS)
        return (day.replace(day=1).toordinal() - _EPOCH) * DAY_NS


_EPOCH: Final = date(1970, 1, 1).toordinal()

CANDLE_INTERVALS: Final = {
    "1m": Interval(MINUTE_NS, MINUTE_NS),
    "3m": Interval(3 * MINUTE_NS, MINUTE_NS),
    "5m": Interval(5 * MINUTE_NS, MINUTE_NS),
    "15m": Interval(15 * MINUTE_NS, MINUTE_NS),
    "30m": Interval(30 * MINUTE_NS, MINUTE_NS),
    "1h": Interval(HOUR_NS, HOUR_NS),
    "2h": Interval(2 * HOUR_NS, HOUR_NS),
    "4h": Interval(4 * HOUR_NS, HOUR_NS),
    "6h": Interval(6 * HOUR_NS, HOUR_NS),
    "8h": Interval(8 * HOUR_NS, HOUR_NS),
    "12h": Interval(12 * HOUR_NS, HOUR_NS),
    "1d": Interval(DAY_NS, DAY_NS),
    "3d": Interval(3 * DAY_NS, DAY_NS),
    "1w": Interval(7 * DAY_NS, DAY_NS, 4 * DAY_NS),  # From Monday on. The epoch began on a Thursday.
    "1M": _Months(31 * DAY_NS, DAY_NS),
}
"""By name, the shortest first."""


class Candle(NamedTuple):
    """`notional` is the sum of price times quantity, so notional / volume is the volume-weighted average price.

    `taker_buy_volume` is the part of the volume that takers bought. In an auction there is no taker.
    """

    start: int
    open: int
    high: int
    low: int
    close: int
    volume: int
    notional: int
    trade_count: int
    taker_buy_volume: int


def joined(first: Candle, second: Candle) -> Candle:
    """One candle, from the start of the first. The trades of the second came later."""
    return Candle(
        first.start,
        first.open,
        max(first.high, second.high),
        min(first.low, second.low),
        second.close,
        first.volume + second.volume,
        first.notional + second.notional,
        first.trade_count + second.trade_count,
        first.taker_buy_volume + second.taker_buy_volume,
    )


def in_intervals(candles: Iterable[Candle], interval: Interval, *, newest_first: bool = False) -> Iterator[Candle]:
    """The candles of `interval`, made of shorter ones. Both are sorted by time."""
    for start, found in groupby(candles, lambda candle: interval.start_of(candle.start)):
        parts = [*found]
        whole = reduce(joined, reversed(parts) if newest_first else parts)
        yield whole if whole.start == start else Candle(start, *whole[1:])


def of_length(minutes: Iterable[Candle], length: int) -> Iterator[Candle]:
    """The candles of one of the lengths KEPT."""
    return iter(minutes) if length == MINUTE_NS else in_intervals(minutes, Interval(length, MINUTE_NS))
