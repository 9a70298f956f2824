"""Candles: the open, high, low, close and volume of the trades in an interval of log time. Pure.

Candles of a minute, an hour and a day are stored. Longer candles are built from these, and one-second candles from the
trades. An interval without a trade has no candle.
"""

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
    """A candle length. Intervals begin at multiples of `length` after `offset`.

    Their candles are built from candles of the length `part`.
    """

    length: int
    part: int
    offset: int = 0

    def start_of(self, time: int) -> int:
        return time - (time - self.offset) % self.length

    def end_of(self, time: int) -> int:
        """Returns the end of the interval that contains `time`."""
        return self.start_of(self.start_of(time) + self.length)


class _Months(Interval):
    """An interval of one calendar month. `length` is 31 days."""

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
    "1w": Interval(7 * DAY_NS, DAY_NS, 4 * DAY_NS),  # Weeks begin on Monday. The epoch was a Thursday.
    "1M": _Months(31 * DAY_NS, DAY_NS),
}
"""The intervals by name, shortest first."""
ALL_INTERVALS: Final = {"1s": Interval(SECOND_NS, SECOND_NS), **CANDLE_INTERVALS}


def interval_in(name: str, zone_ns: int) -> Interval:
    """Returns one of ALL_INTERVALS for a time zone that is `zone_ns` ahead of UTC, in whole minutes."""
    interval = ALL_INTERVALS[name]
    return interval._replace(offset=interval.offset - zone_ns)


def kept_parts(first: int, before: int, lengths: tuple[int, ...] = KEPT) -> Iterator[tuple[int, int, int]]:
    """Covers the whole minutes from `first` until `before` with the fewest stored candles.

    Yields (candle length, start, end) for each run of candles.
    """
    length, shorter = lengths[-1], lengths[:-1]
    begin, end = first + -first % length, before - before % length
    if begin < end:
        yield from kept_parts(first, begin, shorter) if first < begin else ()
        yield length, begin, end
        yield from kept_parts(end, before, shorter) if end < before else ()
    elif shorter:
        yield from kept_parts(first, before, shorter)


class Candle(NamedTuple):
    """The trades of one interval, summed up.

    `notional` is the sum of price times quantity, so notional / volume is the volume-weighted average price.
    `taker_buy_volume` is the part of the volume that takers bought. In an auction there is no taker.

    The *details* are the fields from `taker_buy_notional` on. Earlier releases did not store them, so
    `taker_buy_notional` covers only `detailed_count` of the trades. The ids and `last_quantity` are 0 if they are not
    known.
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
        """Returns the notional of the trades in which a taker bought, or None if it is not known."""
        if self.detailed_count == self.trade_count:
            return self.taker_buy_notional
        if self.taker_buy_volume in (0, self.volume) or self.high == self.low:
            # This share is exact if takers only bought or only sold, or if all trades had one price.
            return self.notional * self.taker_buy_volume // self.volume
        return None


DETAILS: Final = tuple(Candle._field_defaults)


def without_details(candle: Candle) -> Candle:
    return Candle(*candle[: -len(DETAILS)])


def with_details(candle: Candle, part: Candle) -> Candle:
    """Fills in the fields of `candle` that earlier releases did not store (DETAILS), using the candle `part`.

    Some trades of `candle` are not yet covered by those fields. `part` must sum up the latest of these trades.
    """
    count = candle.detailed_count + part.trade_count
    return candle._replace(
        taker_buy_notional=candle.taker_buy_notional + part.taker_buy_notional,
        first_trade_id=part.first_trade_id if count == candle.trade_count else 0,
        last_trade_id=candle.last_trade_id or part.last_trade_id,
        last_quantity=candle.last_quantity or part.last_quantity,
        detailed_count=count,
    )


def joined(first: Candle, second: Candle) -> Candle:
    """Joins two candles into one that starts with the first. The second must hold the later trades."""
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
    """Joins shorter candles into those of `interval`. The input and the result are sorted by time."""
    for start, found in groupby(candles, lambda candle: interval.start_of(candle.start)):
        parts = [*found]
        whole = reduce(joined, reversed(parts) if newest_first else parts)
        yield whole if whole.start == start else Candle(start, *whole[1:])


def of_length(minutes: Iterable[Candle], length: int) -> Iterator[Candle]:
    """Joins candles into longer ones of `length`.

    The input candles and the result must each cover a minute, an hour or a day.
    """
    return iter(minutes) if length == MINUTE_NS else in_intervals(minutes, Interval(length, MINUTE_NS))
