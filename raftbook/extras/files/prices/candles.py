"""Checks candles in file order, and skips or repairs the irregular ones."""

from collections.abc import Callable, Sequence
from itertools import islice
from math import inf
from typing import Final

from raftbook.extras.files.prices.batches import Batch
from raftbook.extras.files.prices.blemishes import Blemish, Blemishes

OUT_OF_ORDER: Final = "is out of order; sort the rows by time"
_NEAR: Final = 1.05
"""Two prices within this factor may be the same price from different sources. Beyond it, the data is wrong."""
_REMEMBERED: Final = 1024
"""A repeated candle is recognised if the original is among this many before it."""


class Candles:
    def __init__(self, blemishes: Blemishes, repeated_hour: Callable[[float], str]) -> None:
        self._blemishes, self._repeated_hour = blemishes, repeated_hour
        self._recent: dict[float, Sequence[float]] = {}
        """Maps the time of each recent candle to its prices before any repair."""

    def sound(
        self, batch: Batch, columns: list[list[float]], direction: int, time_at: Callable[[int], str]
    ) -> list[list[float]]:
        """Returns the columns of times and prices without the skipped candles. `time_at` formats a row's time.

        Raises FaultError if the rows are not sorted, or come from several markets.
        """
        recent, direction = self._recent, direction or 1
        latest = next(reversed(recent), -direction * inf)
        kept = []
        for index, candle in enumerate(zip(*columns, strict=True)):
            time, first, high, low, last = candle
            prices = candle[1:]
            if (time - latest) * direction <= 0:
                if prices != recent.get(time) and (why := self._repeated_hour(time)):
                    raise batch.fault(index, f"the time {time_at(index)} {why}")
                self._skip_repeat(batch, index, time_at(index), prices, recent.get(time))
                continue
            if not (low <= first <= high and low <= last <= high):
                if not self._may_widen(batch, index, prices):
                    continue
                candle = (time, first, max(prices), min(prices), last)  # noqa: PLW2901 (it is mended)
            recent[time], latest = prices, time
            kept.append(candle)
        self._recent = dict(islice(recent.items(), max(len(recent) - _REMEMBERED, 0), None))
        return list(map(list, zip(*kept, strict=True))) or [[] for _ in columns]

    def _skip_repeat(
        self, batch: Batch, index: int, time: str, prices: Sequence[float], earlier: Sequence[float] | None
    ) -> None:
        if earlier is None:
            raise batch.fault(index, f"the time {time} {OUT_OF_ORDER}")
        sentence = (
            f"two candles have the time {time}; use a file for each symbol, and use it as it was downloaded if a "
            "spreadsheet has rounded the times"
        )
        if max(prices[0], earlier[0]) > _NEAR * min(prices[0], earlier[0]):
            raise batch.fault(index, sentence)
        self._blemishes.add(Blemish.COPY if prices == earlier else Blemish.SAME_TIME, batch, index, sentence)

    def _may_widen(self, batch: Batch, index: int, prices: Sequence[float]) -> bool:
        first, high, low, last = prices
        name, price = ("close", last) if low <= first <= high or first == last else ("open", first)
        sentence = f"the {name} {price} is not between the low {low} and the high {high}"
        if high < low:
            sentence = f"the high {high} is below the low {low}"
        is_near = low <= high and max(prices) <= _NEAR * high and low <= _NEAR * min(prices)
        self._blemishes.add(Blemish.WIDENED if is_near else Blemish.IMPOSSIBLE, batch, index, sentence)
        return is_near
