"""Finds the columns with the time and the prices: by their names, or by the shape of the first row."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from raftbook.order_files.market_data import PRICE_NAMES, TIME_NAMES, column_name
from raftbook.order_files.rows import MOST_ROWS_BEFORE_NAMES
from raftbook.price_files.batches import Batch, text_of, unknown_form
from raftbook.price_files.times import looks_like_time

CANDLE: Final = ("open", "high", "low", "close")
_SYMBOL_NAMES: Final = ("symbol", "pair", "ticker", "instrument", "productid")
_OF_ORDERS: Final = frozenset({"op", "action", "ordertype", "timeinforce", "tif", "clientorderid", "issnapshot"})
"""With one of these columns, the prices are those of orders."""
_TIME_OF_DAY: Final = re.compile(r"[0-9]{1,2}:[0-9]{2}.*|[0-9]{6}")
_NUMBER: Final = re.compile(r"[^\w]*[0-9][0-9.,' \u00a0\u202f]*([eE][+-]?[0-9]+)?[^\w]*")
_BOOLEANS: Final = frozenset({"true", "false", "wahr", "falsch", "vrai", "faux", "verdadero", "falso"})


class Columns(NamedTuple):
    """Places in a row. `time` has two if the date stands apart. `prices` has one, or those of CANDLE."""

    time: tuple[int, ...]
    prices: tuple[int, ...]
    close_time: int | None = None
    symbol: int | None = None
    names: Sequence[str] = ()
    """As the file writes them, if it does."""


def find_columns(head: Batch) -> tuple[Columns, int]:
    """The columns, and the index of the first row with values. Titles may come first. Raises FaultError."""
    rows = [(index, list(map(text_of, row))) for index, row in enumerate(head.rows[: 2 * MOST_ROWS_BEFORE_NAMES])]
    rows = [(index, cells) for index, cells in rows if any(cells)]
    may_lack_names = True
    for at, (index, cells) in enumerate(rows):
        below = [row for _, row in rows[at + 1 : at + 4]] + [[""]] * 3
        # If the first row is damaged, the second one shows the shape, and the message can name the cell.
        is_values = cells[0][:1].isdigit() or looks_like_time(cells[0])
        if may_lack_names and is_values and (columns := _by_shape(cells) or _by_shape(below[0])):
            return columns, index
        if (cells[0], below[0][0]) == ("Price", "Ticker") and below[1][0] in ("Date", "Datetime"):
            # yfinance writes three rows of names.
            cells[0], last = "Date", rows[at + 2][0]
        else:
            last = index
        try:
            columns = _by_names(cells, below[0])
        except ValueError as error:
            raise head.fault(index, str(error)) from error
        if columns:
            return columns, last + 1
        # Below unknown names, or below a damaged row, the shape tells nothing.
        may_lack_names &= cells[0].startswith("#") or not (any(cells[1:]) or is_values)
    raise unknown_form()


def _by_names(cells: list[str], first_row: list[str]) -> Columns | None:
    names = list(map(column_name, cells))
    if _OF_ORDERS.intersection(names):
        return None

    def place(*wanted: str) -> int | None:
        name = next((name for name in wanted if name in names), None)
        if name is not None and names.count(name) > 1:
            raise ValueError(f"two columns have the name {cells[names.index(name)]!r}; delete one of them")
        return None if name is None else names.index(name)

    def first(at: int) -> str:
        return first_row[at] if at < len(first_row) else ""

    time, date, of_day = place(*TIME_NAMES), place("date"), place("time")
    if time is None and not names[0] and looks_like_time(first(0)):
        time = 0  # pandas writes its index without a name.
    if time is None:
        return None
    is_apart = date is not None and time == of_day and _TIME_OF_DAY.fullmatch(first(time))
    times = (date, time) if date is not None and is_apart else (time,)
    candle = [place(name, f"{name}price", f"price{name}", name[0]) for name in CANDLE]
    if candle[-1] is None:
        candle[-1] = place(*PRICE_NAMES)
    prices = tuple(at for at in candle if at is not None)
    if len(prices) < len(CANDLE):
        if candle[1] is not None or candle[2] is not None:
            raise ValueError(f"the column {CANDLE[candle.index(None)]!r} is missing; candles need {', '.join(CANDLE)}")
        price = place(*PRICE_NAMES)
        if price is None:
            return None
        prices = (price,)
    return Columns(times, prices, place("closetime"), place(*_SYMBOL_NAMES), cells)


def _by_shape(cells: list[str]) -> Columns | None:
    width = max((place for place, cell in enumerate(cells) if cell), default=0) + 1
    numbers = next((place for place, cell in enumerate(cells[1:width]) if not _NUMBER.fullmatch(cell)), width - 1)
    """How many follow the first cell."""
    after = cells[numbers + 1].casefold() if numbers + 1 < width else ""
    if numbers in (4, 5) and after in _BOOLEANS:  # Binance's trades and aggTrades begin with an id.
        return Columns((numbers,), (1,))
    if not looks_like_time(cells[0]):
        return None
    if width == 7 and cells[3].casefold() in ("buy", "sell") and _NUMBER.fullmatch(cells[4]):  # freqtrade's trades.
        return Columns((0,), (4,))
    if numbers >= len(CANDLE):  # Binance's klines have 12 columns, Kraken's 7 and freqtrade's 6.
        return Columns((0,), (1, 2, 3, 4), 6 if width == 12 else None)
    # Kraken's trades have a quantity, and newer ones a side.
    if (width in (2, 3) and numbers == width - 1) or (numbers == 2 and after in ("b", "s")):
        return Columns((0,), (1,))
    return None
