"""The spool: a temporary file that holds a price series, so that memory use stays bounded.

It has a header, and then records of floats in file order: a time and a price, or a time and a candle. The candles'
length is known only at the end of the input. So candles are expanded to single prices when the spool is read.
"""

import struct
from array import array
from bisect import bisect_left
from collections.abc import Generator, Iterable
from itertools import chain
from math import floor, inf
from pathlib import Path
from typing import IO, Final

from raftbook.extras.files.prices.table import Table

_HEADER: Final = struct.Struct("=??d")
"""The spool's header: (newest record is first, candles have opens, candle length in seconds or 0 for trades)."""
_TRADE: Final = struct.Struct("=2d")
_CANDLE: Final = struct.Struct("=5d")
_BLOCK_RECORDS: Final = 1024
_POINTS_A_SECOND: Final = 4
_STEP_S: Final = 1e-6
"""The time put between points that have the same time in the file."""
_CLOSE_S: Final = 1e-3
"""A candle closes this long before the next one opens."""


def write_spool(table: Table, spool: Path) -> None:
    with spool.open("wb") as file:
        _write(table, file)


def _write(table: Table, spool: IO[bytes]) -> None:
    spool.write(bytes(_HEADER.size))
    times: list[float] = []
    prices: list[float] = []
    for columns in table.read():
        if len(columns) > 2:
            spool.write(_records(columns))
            continue
        times, prices = _reduced(times + columns[0], prices + columns[1], is_newest_first=table.direction < 0)
        # The next batch may continue the last second.
        spool.write(_records([times[:-_POINTS_A_SECOND], prices[:-_POINTS_A_SECOND]]))
        times, prices = times[-_POINTS_A_SECOND:], prices[-_POINTS_A_SECOND:]
    spool.write(_records([times, prices]))
    spool.seek(0)
    spool.write(_HEADER.pack(table.direction < 0, table.columns.has_open, table.candle_s))


def _records(columns: list[list[float]]) -> bytes:
    return array("d", chain.from_iterable(zip(*columns, strict=True))).tobytes()


def _reduced(times: list[float], prices: list[float], *, is_newest_first: bool) -> tuple[list[float], list[float]]:
    """Keeps only the first, lowest, highest and last trade of each second."""
    if is_newest_first:
        times, prices = _reduced(times[::-1], prices[::-1], is_newest_first=False)
        return times[::-1], prices[::-1]
    kept: list[int] = []
    start = 0
    while start < len(times):
        end = bisect_left(times, floor(times[start]) + 1, start)
        second = prices[start:end]
        kept += sorted({start, start + second.index(min(second)), start + second.index(max(second)), end - 1})
        start = end
    return [times[index] for index in kept], [prices[index] for index in kept]


def read_points(spool: Path) -> Generator[tuple[float, float, bool]]:
    """Yields (seconds since the start, price, whether the price jumped there without trades), oldest first."""
    with spool.open("rb") as file:
        is_newest_first, has_open, candle_s = _HEADER.unpack(file.read(_HEADER.size))
        record = _CANDLE if candle_s else _TRADE
        count = (spool.stat().st_size - _HEADER.size) // record.size

        def block(start: int) -> Iterable[tuple[float, ...]]:
            size = min(_BLOCK_RECORDS, count - start)
            file.seek(_HEADER.size + record.size * (count - start - size if is_newest_first else start))
            records = list(record.iter_unpack(file.read(size * record.size)))
            return reversed(records) if is_newest_first else records

        origin, latest, close = next(iter(block(0)))[0], -inf, -inf
        for time, *prices in chain.from_iterable(map(block, range(0, count, _BLOCK_RECORDS))):
            is_gap = has_open or (candle_s > 0 and not prices[2] <= close <= prices[1])
            close = prices[-1]
            for offset, price in _spread(prices, candle_s, has_open):
                latest = max(round(time - origin + offset, 6), round(latest + _STEP_S, 6))
                yield latest, price, is_gap and not offset


def _spread(prices: list[float], candle_s: float, has_open: bool) -> Iterable[tuple[float, float]]:
    """Returns a candle's points as (offset, price). A rising candle has its low first, a falling one its high."""
    if not candle_s:
        return ((0, prices[0]),)
    first, high, low, last = prices
    one, other = (low, high) if last >= (first if has_open else (high + low) / 2) else (high, low)
    if not has_open:
        return (0, one), (candle_s / 3, other), (candle_s * 2 / 3, last)
    return (0, first), (candle_s / 3, one), (candle_s * 2 / 3, other), (candle_s - min(_CLOSE_S, candle_s / 4), last)
