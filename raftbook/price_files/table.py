"""A table of candles or trades, read as checked columns of numbers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import accumulate, chain
from operator import sub
from typing import Any, Final

from raftbook.order_files.rows import MOST_ROWS_BEFORE_NAMES
from raftbook.price_files.batches import Batch, FaultError, shown, text_of
from raftbook.price_files.columns import CANDLE, find_columns
from raftbook.price_files.prices import PriceReader
from raftbook.price_files.sources import Source
from raftbook.price_files.symbols import plain_symbol
from raftbook.price_files.times import ROUNDED, TimeReader, plain_times

_JITTER_S: Final = 1
"""Exchanges stamp trades on several machines. A trade that is less out of order keeps its place in the file."""
_ROUNDED_S: Final = 10_000
"""A spreadsheet keeps six digits of a long number."""
_CUT_RATIO: Final = 5
"""A price that has lost a digit before its decimal mark is at least this many times too small."""


class Table:
    """All methods raise FaultError. The attributes other than `columns` are complete after `read`."""

    def __init__(self, source: Source) -> None:
        """Reads only the first rows."""
        self.source = source
        with closing(source.batches()) as batches:
            head = _head(batches)
        self.columns, self._first = find_columns(head)
        self.symbol = ""
        """As its column writes it."""
        self.prices = PriceReader(self.columns.prices)
        self.direction = 0
        """1 if the oldest row is first, -1 if the newest is, and 0 while all have the same time."""
        self.candle_s = 0.0
        """The length of a candle: the shortest time between two. 0 for trades."""
        self._is_candles = len(self.columns.prices) == len(CANDLE)
        self._times = TimeReader(lambda: (cell for batch in self._batches() for cell in self._time_cells(batch)))
        self._last_time: list[float] = []
        self._last_price: list[float] = []

    def read(self) -> Iterator[list[list[float]]]:
        """For each batch the times in seconds, and then each column of prices. Rows keep the order of the file."""
        count, is_round, last = 0, True, None
        seen: set[float] = set()
        for batch in self._batches():
            times = self._read_times(batch)
            if is_round := is_round and not any(time % _ROUNDED_S for time in times):
                seen.update(times)
            names = CANDLE if self._is_candles else ("price",)
            prices = [self.prices.column(batch, *column) for column in zip(self.columns.prices, names, strict=True)]
            self._check_symbols(batch)
            self._check_end(batch, prices[-1])
            if self._is_candles:
                _check_candles(batch, prices)
            yield [self._in_order(batch, times), *prices]
            count, last = count + len(times), batch
        if last is None:
            raise FaultError("the file has column names, but no prices")
        if is_round and len(seen) < count and plain_times(self._time_cells(last)):
            raise last.fault(-1, f"the time {shown(self._time_cells(last)[-1])} is too round, so {ROUNDED}")
        if self._is_candles and count == 1:
            self.candle_s = self._length_of_only_candle(last)

    def _batches(self) -> Iterator[Batch]:
        """The rows with values. Each is as wide as the first."""
        least = most = 0
        with closing(self.source.batches()) as batches:
            for whole in chain([_head(batches).part(self._first)], batches):
                batch = self._without_gaps(whole)
                if not batch.rows:
                    continue
                if not most:
                    most = len(self.columns.names or batch.rows[0])
                    used = (*self.columns.time, *self.columns.prices, self.columns.symbol or 0)
                    least = max(min(_filled_width(batch.rows[0]), most), max(used) + 1)
                if not all(least <= width <= most for width in set(map(len, batch.rows))):
                    _check_widths(batch, least, most)
                yield batch

    def _without_gaps(self, batch: Batch) -> Batch:
        """Leaves out empty rows, comments, and the column names where files were joined."""
        names, place = list(self.columns.names), self.columns.time[0]
        try:  # The usual case: every time begins with a digit.
            times = [row[place] for row in batch.rows]
            if min(times) >= "0" and max(times) < ":":
                return batch
        except (IndexError, TypeError, ValueError):
            pass
        kept = [index for index, row in enumerate(batch.rows) if not _is_gap(row, names)]
        return batch._replace(numbers=[batch.numbers[at] for at in kept], rows=[batch.rows[at] for at in kept])

    def _time_cells(self, batch: Batch) -> list[Any]:
        place, *others = self.columns.time
        if others:
            return [f"{text_of(row[place]).removesuffix(' 00:00:00')} {text_of(row[others[0]])}" for row in batch.rows]
        return [row[place] for row in batch.rows]

    def _read_times(self, batch: Batch) -> list[float]:
        cells = self._time_cells(batch)
        times = plain_times(cells)
        if times is None:
            times = []
            try:
                for cell in cells:
                    times.append(self._times.seconds(cell))
            except ValueError as error:
                raise batch.fault(len(times), str(error)) from error
        return times

    def _in_order(self, batch: Batch, own: list[float]) -> list[float]:
        """The times without jitter."""
        times, before = self._last_time + own, len(self._last_time)
        if not self.direction:
            steps = list(map(sub, times[1:], times))
            rising = sum(step > 0 for step in steps) - sum(step < 0 for step in steps) or times[-1] - times[0]
            self.direction = (rising > 0) - (rising < 0)
        is_falling = self.direction < 0
        if times != sorted(times, reverse=is_falling):
            reached = list(accumulate(times, min if is_falling else max))
            for index, (time, limit) in enumerate(zip(times, reached, strict=True)):
                if time != limit and (self._is_candles or abs(time - limit) >= _JITTER_S):
                    cell = shown(self._time_cells(batch)[index - before])
                    raise batch.fault(index - before, f"the time {cell} is out of order; sort the rows by time")
            times = reached
        if self._is_candles and (gaps := list(map(abs, map(sub, times[1:], times)))):
            if 0 in gaps:
                index = gaps.index(0) + 1 - before
                raise batch.fault(
                    index,
                    f"two candles have the time {shown(self._time_cells(batch)[index])}; delete one, or use the file "
                    "as it was downloaded if a spreadsheet has rounded the times",
                )
            self.candle_s = min(*gaps, self.candle_s or gaps[0])
        self._last_time = times[-1:]
        return times[before:]

    def _check_symbols(self, batch: Batch) -> None:
        if self.columns.symbol is None:
            return
        cells = [str(row[self.columns.symbol] or "") for row in batch.rows]
        for cell in dict.fromkeys(cells):
            if symbol := plain_symbol(cell):
                self.symbol = self.symbol or cell
                if symbol != plain_symbol(self.symbol):
                    raise batch.fault(
                        cells.index(cell),
                        f"the symbol is {shown(cell)}, but earlier rows have {shown(self.symbol)}; use a file for "
                        "each symbol",
                    )

    def _check_end(self, batch: Batch, prices: list[float]) -> None:
        """A download may break off in the last cell of a line."""
        *before, price = self._last_price + prices[-2:]
        self._last_price = [price]
        ends_with_price = self.columns.prices[-1] == len(batch.rows[-1]) - 1
        if batch.may_be_cut and ends_with_price and before and price * _CUT_RATIO < before[-1]:
            raise batch.fault(
                -1, f"the file seems to break off at {shown(batch.rows[-1][-1])}; if the price is right, end the line"
            )

    def _length_of_only_candle(self, batch: Batch) -> float:
        place = self.columns.close_time
        end = None if place is None else plain_times(batch.rows[0][place : place + 1] or [""])
        if not end or round(end[0] - self._last_time[0]) <= 0:
            raise FaultError("the file has only one candle, which does not tell its length; add a second one")
        return round(end[0] - self._last_time[0])


def _head(batches: Iterator[Batch]) -> Batch:
    """The first batches as one, so that it has the column names and a row below them."""
    head = Batch([], [])
    for batch in batches:
        head = batch._replace(numbers=[*head.numbers, *batch.numbers], rows=[*head.rows, *batch.rows])
        if len(head.rows) >= 2 * MOST_ROWS_BEFORE_NAMES:
            return head
    if not any(map(_filled_width, head.rows)):
        raise FaultError("the file is empty; it has no prices")
    return head


def _is_gap(row: Sequence[Any], names: list[str]) -> bool:
    first = text_of(row[0]) if row else ""
    if first[:1].isdigit():
        return False
    is_comment = first.startswith("#") and (first[1:2] in " #" or _filled_width(row) == 1) and bool(first.strip("#"))
    is_names = bool(names) and first.lstrip("\ufeff") == names[0] and list(map(text_of, row[1:])) == names[1:]
    return is_comment or is_names or not _filled_width(row)


def _filled_width(row: Sequence[Any]) -> int:
    return next((width for width in range(len(row), 0, -1) if text_of(row[width - 1])), 0)


def _check_widths(batch: Batch, least: int, most: int) -> None:
    for index, row in enumerate(batch.rows):
        if len(row) < least or _filled_width(row) > most:
            cells = "1 cell" if len(row) == 1 else f"{len(row)} cells"
            raise batch.fault(index, f"the row has {cells} instead of {most}; correct it, or fetch the file again")


def _check_candles(batch: Batch, prices: list[list[float]]) -> None:
    for index, (first, high, low, last) in enumerate(zip(*prices, strict=True)):
        if high < low:
            raise batch.fault(index, f"the high {high} is below the low {low}")
        if not (low <= first <= high and low <= last <= high):
            name, price = ("close", last) if low <= first <= high else ("open", first)
            raise batch.fault(index, f"the {name} {price} is not between the low {low} and the high {high}")
