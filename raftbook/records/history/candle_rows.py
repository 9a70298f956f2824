"""Converts candles to and from database rows. SQLite's integers have 64 bits, so larger sums are text. Pure."""

from collections.abc import Sequence
from typing import Final

from raftbook.market_data.candles import Candle
from raftbook.vocabulary.types import MAX_INTEGER

CANDLE_COLUMNS: Final = ", ".join(Candle._fields)
CANDLE_MARKS: Final = ", ".join("?" * len(Candle._fields))


def candle_from(row: Sequence[int | str]) -> Candle:
    return Candle(*map(int, row))


def candle_row(candle: Candle) -> Sequence[int | str]:
    return candle if max(candle) <= MAX_INTEGER else [one if one <= MAX_INTEGER else str(one) for one in candle]
