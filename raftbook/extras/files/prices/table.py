"""A table of candles or trades, read as checked columns of numbers."""

import re
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import accumulate, chain
from math import inf
from operator import sub
from typing import Any, Final

from raftbook.extras.files.orders.columns import SKIP, Named, left_out, place_named, places_named
from raftbook.extras.files.orders.lookalikes import lookalike_in
from raftbook.extras.files.orders.rows import MOST_ROWS_BEFORE_NAMES
from raftbook.extras.files.prices.batches import Batch, FaultError, shown, text_of
from raftbook.extras.files.prices.blemishes import Blemish, Blemishes
from raftbook.extras.files.prices.candles import OUT_OF_ORDER, Candles
from raftbook.extras.files.prices.columns import CANDLE, ONLY, find_columns
from raftbook.extras.files.prices.fixed_point import scale_of
from raftbook.extras.files.prices.left_out import check_left_out, several_markets
from raftbook.extras.files.prices.prices import PriceReader
from raftbook.extras.files.prices.sources import Source
from raftbook.extras.files.prices.symbols import plain_symbol
from raftbook.extras.files.prices.times import EXPECTED_TIME, ROUNDED, TimeReader, joined, looks_like_time, plain_times

_JITTER_S: Final = 1
"""Trades may be out of order by less than this, since exchanges timestamp them on several machines."""
_ROUNDED_S: Final = 10_000
"""Times that are all multiples of this were rounded: a spreadsheet keeps six digits of a long number."""
_TAIL_ROWS: Final = 64
_CUT_RATIO: Final = 5
"""A last price this many times below the previous one suggests that the file was cut off in mid-number."""
_LABEL: Final = re.compile(r"[^0-9]*|(total|sum|average|highest|lowest|source)\b.*|[^0-9]+:.*", re.IGNORECASE)
"""Matches a label such as `Total` in the time column, below the last price."""
_DIVIDEND: Final = re.compile(r"[0-9.,:/ ]+(dividend|stock split)s?", re.IGNORECASE)
"""Matches the rows of dividends and splits that Yahoo's page has between the candles."""


class Table:
    """A table of prices. Its methods can raise FaultError. Attributes except `columns` are complete after `read`."""

    def __init__(self, source: Source, named: Named = (), *, takes_spare_time: bool = False) -> None:
        """Reads only the first rows, to find the columns."""
        self.source = source
        with closing(source.batches()) as batches:
            head = _head(batches)
        column, _, self._only = dict(named).get(ONLY, "").partition(":")
        named = [one for one in named if one[0] != ONLY]
        self.columns, self._first = find_columns(head, named)
        self._guessed_from = None if named or self.columns.names else head
        """The first rows if the file has no header and the columns were guessed from the values, else None."""
        head = head.part(self._first)
        if takes_spare_time and self.columns.spare_time is not None:
            self.columns = self.columns._replace(time=(self.columns.spare_time,))
        names = self.columns.names or [""] * max(map(len, head.rows), default=0)
        self._only_at = place_named(names, ONLY, column) if column else None
        used = {*self.columns.time, *self.columns.prices, self.columns.symbol, self._only_at}
        used.update(places_named(names, [one for one in named if one[0] == SKIP]))
        self._left_out = {at: name or at + 1 for at, name in enumerate(names) if at not in used}
        self.notes: list[str] = []
        """Messages for the user about skipped or repaired data."""
        self.symbol = ""
        self.prices = PriceReader(self.columns, scale_of(head, self.columns, named))
        self.direction = 0
        """1 if the oldest row is first, -1 if the newest is, and 0 while all have the same time."""
        self.candle_s = 0.0
        """The length of a candle: the shortest time between two. 0 for trades."""
        self._is_candles = len(self.columns.prices) == len(CANDLE)
        self._times = TimeReader(
            lambda: (cell for batch in self._batches(Blemishes()) for cell in self._time_cells(batch)),
            takes_serials=self.columns.takes_serials,
        )
        self._blemishes = Blemishes()
        self._candles = Candles(self._blemishes, self._times.repeated_hour)
        self._last_time: list[float] = []
        self._reached: list[float] = []
        """The time of the last trade, after correcting slight disorder. Empty before the first trade."""
        self._last_price: list[float] = []
        self._tail: tuple[Batch, list[float], list[float]] = Batch([], []), [], []

    def read(self) -> Iterator[list[list[float]]]:
        """Yields the columns of each batch, in file order: [times in seconds, prices] or [times, O, H, L, C]."""
        count, is_round, last = 0, True, None
        seen: set[float] = set()
        for whole in self._batches(self._blemishes):
            times = self._read_times(whole)
            self._learn_steps(times)
            batch, columns = self._with_prices(whole, times)
            if not batch.rows:
                continue
            self._check_symbols(batch)
            self._check_left_out(batch, columns[0], columns[-1])
            self._check_end(batch, columns[-1])
            if self._is_candles:
                columns = self._candles.sound(batch, columns, self.direction, partial(self._time_at, batch))
            else:
                columns[0] = self._without_jitter(batch, columns[0])
            if is_round := is_round and not any(time % _ROUNDED_S for time in columns[0]):
                seen.update(columns[0])
            yield columns
            count, last = count + len(columns[0]), batch
        self._check_damage(count)
        if last is None and self._only_at is not None:
            raise FaultError(f"no row has {self._only!r} in column {self._only_at + 1}; write {ONLY}=COLUMN:VALUE")
        if last is None:
            raise FaultError("the file has column names, but no prices")
        if is_round and len(seen) < count and plain_times(self._time_cells(last)):
            raise last.fault(-1, f"the time {shown(self._time_cells(last)[-1])} is too round, so {ROUNDED}")
        if self._is_candles and count == 1:
            self.candle_s = self._length_of_only_candle(last)
        self.notes = [*self.columns.notes, *self._blemishes.notes(), *left_out(list(self._left_out.values()))]
        if self.prices.scale != 1:
            self.notes.append(f"the prices are divided by {self.prices.scale:,}, as Databento's layout requires")
        if self._times.has_serials:
            self.notes.append("times such as 45292 are read as the dates of a spreadsheet, which counts days")

    def _check_damage(self, count: int) -> None:
        """Raises FaultError if too many rows are damaged. Adds advice if misread columns may be the cause."""
        try:
            self._blemishes.check(count, self.candle_s)
        except FaultError as error:
            if self._guessed_from and self._is_candles:
                find_columns(self._guessed_from, by_shape=False)  # May raise an error that suggests another order.
            if str(error).startswith("the open is"):
                error.advising("to play the candles without their opens, add `--column open=`")
            raise

    def _batches(self, blemishes: Blemishes) -> Iterator[Batch]:
        """Yields the data rows in batches. Raises FaultError if a row has too few or too many cells."""
        least = most = 0
        with closing(self.source.batches()) as batches:
            for whole in chain([_head(batches).part(self._first)], batches):
                batch = self._without_gaps(whole, blemishes)
                if not batch.rows:
                    continue
                if not most:
                    most = len(self.columns.names or batch.rows[0])
                    used = (*self.columns.time, *self.columns.prices, self.columns.symbol or 0, self._only_at or 0)
                    least = max(min(_filled_width(batch.rows[0]), most), max(used) + 1)
                    if batch.delimiter == " ":  # With spaces as delimiters, a missing cell shifts all others.
                        least = max(least, most)
                if not all(least <= width <= most for width in set(map(len, batch.rows))):
                    _check_widths(batch, least, most)
                if (at := self._only_at) is not None:
                    batch = batch.only(
                        [index for index, row in enumerate(batch.rows) if text_of(row[at]) == self._only]
                    )
                if batch.rows:
                    yield batch

    def _without_gaps(self, batch: Batch, blemishes: Blemishes) -> Batch:
        """Drops empty rows, comments, repeated header rows, dividends, totals and remarks."""
        names, place = list(self.columns.names), self.columns.time[0]
        try:  # The usual case: every time begins with a digit.
            times = [row[place] for row in batch.rows]
            if min(times) >= "0" and max(times) < ":" and not any(_is_dividend(row) for row in batch.rows):
                return batch
        except IndexError, TypeError, ValueError:
            pass
        kept = []
        for index, row in enumerate(batch.rows):
            if _is_gap(row, names):
                continue
            time = text_of(row[place if place < len(row) else 0])
            if _is_dividend(row):
                blemishes.add(Blemish.DIVIDEND, batch, index, "the row has no prices")
            elif not time[:1].isdigit() and _is_remark(time, row):
                blemishes.add(Blemish.NO_TIME, batch, index, f"the time is {shown(time)}; {EXPECTED_TIME}")
            else:
                kept.append(index)
        return batch.only(kept)

    def _time_cells(self, batch: Batch) -> list[Any]:
        place, *others = self.columns.time
        if others:
            return [joined(text_of(row[place]), text_of(row[others[0]])) for row in batch.rows]
        return [row[place] for row in batch.rows]

    def _time_at(self, batch: Batch, index: int) -> str:
        return shown(self._time_cells(batch.only([index]))[0])

    def _read_times(self, batch: Batch) -> list[float]:
        cells = self._time_cells(batch)
        times = plain_times(cells)
        if times is None:
            times = []
            try:
                for cell in cells:
                    times.append(self._times.seconds(cell))
            except ValueError as error:
                raise batch.fault(len(times), f"{error}{lookalike_in(str(error))}") from error
        return times

    def _learn_steps(self, own: list[float]) -> None:
        """Learns the rows' direction and the candle length from the times, including those of rows without prices."""
        times = self._last_time + own
        self._last_time = times[-1:]
        if self.direction and not self._is_candles:
            return
        steps = list(filter(None, map(sub, times[1:], times, strict=False)))
        if not self.direction:
            rising = sum(1 if step > 0 else -1 for step in steps) or times[-1] - times[0]
            self.direction = (rising > 0) - (rising < 0)
        if self._is_candles and steps:
            self.candle_s = min(*map(abs, steps), self.candle_s or inf)

    def _with_prices(self, batch: Batch, times: list[float]) -> tuple[Batch, list[list[float]]]:
        """Drops the rows with a missing price. Returns the remaining rows, and their columns of times and prices."""
        places = self.columns.prices
        names = [dict(zip(places, CANDLE, strict=True))[at] for at in places] if self._is_candles else ["price"]
        prices = [self.prices.column(batch, *column) for column in zip(places, names, strict=True)]
        if all(map(all, prices)):
            return batch, [times, *prices]
        kept = []
        for index, values in enumerate(zip(*prices, strict=True)):
            if all(values):
                kept.append(index)
                continue
            at = values.index(0)
            cell = shown(batch.rows[index][places[at]])
            kind = Blemish.NO_TRADES if cell.lower() == "'nan'" and not any(values) else Blemish.NO_PRICE
            self._blemishes.add(kind, batch, index, f"the {names[at]} is {cell}; expected a number above zero")
        return batch.only(kept), [[column[index] for index in kept] for column in (times, *prices)]

    def _without_jitter(self, batch: Batch, own: list[float]) -> list[float]:
        """Gives an out-of-order trade the previous trade's time. Raises FaultError if it is 1 s or more off."""
        times, before = self._reached + own, len(self._reached)
        is_falling = self.direction < 0
        if times != sorted(times, reverse=is_falling):
            reached = list(accumulate(times, min if is_falling else max))
            for index, (time, limit) in enumerate(zip(times, reached, strict=True), -before):
                if abs(time - limit) >= _JITTER_S:
                    why = self._times.repeated_hour(time) or OUT_OF_ORDER
                    raise batch.fault(index, f"the time {self._time_at(batch, index)} {why}")
            times = reached
        self._reached = times[-1:]
        return times[before:]

    def _check_symbols(self, batch: Batch) -> None:
        if self.columns.symbol is None:
            return
        cells = [str(row[self.columns.symbol] or "") for row in batch.rows]
        for cell in dict.fromkeys(cells):
            if symbol := plain_symbol(cell):
                self.symbol = self.symbol or cell
                if symbol != plain_symbol(self.symbol):
                    sentence = f"the symbol is {shown(cell)}, but earlier rows have {shown(self.symbol)}"
                    fault = batch.fault(cells.index(cell), sentence)
                    raise several_markets(fault, self.columns.symbol, text_of(self.symbol))

    def _check_left_out(self, batch: Batch, times: list[float], prices: list[float]) -> None:
        """Raises FaultError if an unused column shows that the file mixes markets, or holds the time of day."""
        # Include the previous batch's last rows, in case the market changes exactly between two batches.
        tail, old_times, old_prices = self._tail
        batch = batch._replace(numbers=[*tail.numbers, *batch.numbers], rows=[*tail.rows, *batch.rows])
        times, prices = old_times + times, old_prices + prices
        check_left_out(batch, self.columns, list(self._left_out), times, prices)
        self._tail = batch.part(-_TAIL_ROWS), times[-_TAIL_ROWS:], prices[-_TAIL_ROWS:]

    def _check_end(self, batch: Batch, prices: list[float]) -> None:
        """Raises FaultError if the last price looks cut off by an incomplete download."""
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
    """Joins the first batches into one that is long enough to hold the header and some data rows."""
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


def _is_dividend(row: Sequence[Any]) -> bool:
    return len(row) > 1 and isinstance(row[1], str) and " " in row[1] and bool(_DIVIDEND.fullmatch(row[1].strip()))


def _is_remark(time: str, row: Sequence[Any]) -> bool:
    return bool(_LABEL.fullmatch(time)) or (_filled_width(row) == 1 and not looks_like_time(time))


def _filled_width(row: Sequence[Any]) -> int:
    return next((width for width in range(len(row), 0, -1) if text_of(row[width - 1])), 0)


def _check_widths(batch: Batch, least: int, most: int) -> None:
    for index, row in enumerate(batch.rows):
        if len(row) < least or _filled_width(row) > most:
            cells = "1 cell" if len(row) == 1 else f"{len(row)} cells"
            advice = "put quotes around each cell with a blank" if batch.delimiter == " " else "fetch the file again"
            raise batch.fault(index, f"the row has {cells} instead of {max(least, most)}; correct it, or {advice}")
