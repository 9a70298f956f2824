"""Candles: the trades of an interval of log time in one line. Pure.

Candles of a minute, an hour and a day are kept. Longer ones are made of them, and those of a second of the trades.
An interval without a trade has no candle.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import date
from functools import reduce
from itertools import groupby
from typing import Final, NamedTuple

from raftbook.vocabulary.types import DAY_NS

SECOND_NS: Final = 1_000_000_000
MINUTE_NS: Final = 60 * SECOND_NS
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
        day = date.fromordinal(_EPOCH + (time - self.offset) // DAY_NS)
        return (day.replace(day=1).toordinal() - _EPOCH) * DAY_NS + self.offset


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
ALL_INTERVALS: Final = {"1s": Interval(SECOND_NS, SECOND_NS), **CANDLE_INTERVALS}


def interval_in(name: str, zone_ns: int) -> Interval:
    """One of ALL_INTERVALS in a time zone, which is a whole number of minutes ahead of UTC."""
    interval = ALL_INTERVALS[name]
    return interval._replace(offset=interval.offset - zone_ns)


def kept_parts(first: int, before: int, lengths: tuple[int, ...] = KEPT) -> Iterator[tuple[int, int, int]]:
    """Covers these whole minutes with the fewest kept candles. Gives the length, start and end of each run of them."""
    length, shorter = lengths[-1], lengths[:-1]
    begin, end = first + -first % length, before - before % length
    if begin < end:
        yield from kept_parts(first, begin, shorter) if first < begin else ()
        yield length, begin, end
        yield from kept_parts(end, before, shorter) if end < before else ()
    elif shorter:
        yield from kept_parts(first, before, shorter)


class Candle(NamedTuple):
    """`notional` is the sum of price times quantity, so notional / volume is the volume-weighted average price.

    `taker_buy_volume` is the part of the volume that takers bought. In an auction there is no taker.

    Earlier releases did not keep the details, which are the fields from `taker_buy_notional` on. So that sum covers
    only `detailed_count` of the trades. The ids and `last_quantity` are 0 if they are not known.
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
    taker_buy_notional: int = 0
    first_trade_id: int = 0
    last_trade_id: int = 0
    last_quantity: int = 0
    detailed_count: int = 0

    def bought_notional(self) -> int | None:
        """What takers paid for all that they bought. None if that is not known."""
        if self.detailed_count == self.trade_count:
            return self.taker_buy_notional
        if self.taker_buy_volume in (0, self.volume) or self.high == self.low:
            return self.notional * self.taker_buy_volume // self.volume  # This is exact here.
        return None


DETAILS: Final = tuple(Candle._field_defaults)


def without_details(candle: Candle) -> Candle:
    return Candle(*candle[: -len(DETAILS)])


def with_details(candle: Candle, part: Candle) -> Candle:
    """`part` has the latest of the trades whose details `candle` lacks."""
    count = candle.detailed_count + part.trade_count
    return candle._replace(
        taker_buy_notional=candle.taker_buy_notional + part.taker_buy_notional,
        first_trade_id=part.first_trade_id if count == candle.trade_count else 0,
        last_trade_id=candle.last_trade_id or part.last_trade_id,
        last_quantity=candle.last_quantity or part.last_quantity,
        detailed_count=count,
    )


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
        first.taker_buy_notional + second.taker_buy_notional,
        first.first_trade_id,
        second.last_trade_id,
        second.last_quantity,
        first.detailed_count + second.detailed_count,
    )


def in_intervals(candles: Iterable[Candle], interval: Interval, *, newest_first: bool = False) -> Iterator[Candle]:
    """The candles of `interval`, made of shorter ones. Both are sorted by time."""
    for start, found in groupby(candles, lambda candle: interval.start_of(candle.start)):
        parts = [*found]
        whole = reduce(joined, reversed(parts) if newest_first else parts)
        yield whole if whole.start == start else Candle(start, *whole[1:])


def of_length(minutes: Iterable[Candle], length: int) -> Iterator[Candle]:
    """The candles of one of the lengths KEPT. Those of a shorter such length may stand in for `minutes`."""
    return iter(minutes) if length == MINUTE_NS else in_intervals(minutes, Interval(length, MINUTE_NS))
