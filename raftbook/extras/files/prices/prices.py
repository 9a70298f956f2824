"""Parses prices, with a decimal point or comma, and removes floating-point noise."""

import re
from array import array
from collections.abc import Sequence
from decimal import Decimal
from itertools import chain
from math import isfinite
from typing import Any, Final

from raftbook.extras.files.orders.lookalikes import lookalike_in
from raftbook.extras.files.orders.rows import ERROR_TEXT
from raftbook.extras.files.prices.batches import Batch, shown, text_of
from raftbook.extras.files.prices.columns import Columns
from raftbook.formats.json.typed.typed_numbers import doubt_about, is_number, read_number, shown_mark, split_units
from raftbook.formats.json.typed.units import is_currency

_TRUE_DIGITS: Final = 12
"""The significant digits that are kept. Further ones are float noise."""
_LEAST: Final = 1e-18
_MOST: Final = 1e18
_MISSING: Final = re.compile(r"|null|nan|none|n/?a|<na>|\\n|[-\u2013\u2014.]+", re.IGNORECASE)


def exact(price: float) -> Decimal:
    """Removes float noise: 0.0014134200000001 gives 0.00141342. A 32-bit float, as Yahoo's, gets its shortest form."""
    text = f"{price:.{_TRUE_DIGITS}g}"
    if float(text) != price and array("f", [price])[0] == price:
        forms = (f"{price:.{digits}g}" for digits in range(1, _TRUE_DIGITS))
        text = next(form for form in forms if array("f", [float(form)])[0] == price)
    return Decimal(f"{Decimal(text):f}")


class PriceReader:
    """Parses the prices of one file. `decimals` is the most decimal places that any of them needs."""

    def __init__(self, columns: Columns, scale: int) -> None:
        self.scale = scale
        self.decimals = 0
        self.currencies = {unit for name in columns.units if is_currency(unit := name.partition("/")[0])}
        self._places = columns.prices
        self._is_of_metatrader = "<DATE>" in columns.names
        """MetaTrader writes a decimal point in every country, even between tabs."""
        self._mark = ""
        """The decimal mark, "." or ",". Empty until a cell reveals it."""

    def column(self, batch: Batch, place: int, name: str) -> list[float]:
        """Parses a price column. A missing or non-positive price becomes 0. Raises FaultError for other cells."""
        cells = [row[place] for row in batch.rows]
        if not self._mark:
            self._mark = self._find_mark(batch, cells)
        prices = _plain_prices(cells) if self._mark != "," else None
        if prices is None:
            prices = []
            try:
                for cell in cells:
                    prices.append(self._price(cell, name))
            except ValueError as error:
                raise batch.fault(len(prices), f"{error}{lookalike_in(str(error))}") from error
        if self.scale != 1:
            prices = [price / self.scale for price in prices]
        cleaned = {}
        for price in set(prices):
            if round(price, self.decimals) != price:
                number = exact(price)
                self.decimals = max(self.decimals, len(f"{number:f}".partition(".")[2]))
                cleaned[price] = float(number)
        return list(map(cleaned.get, prices, prices, strict=False)) if cleaned else prices

    def _find_mark(self, batch: Batch, cells: list[Any]) -> str:
        """Returns the decimal mark, or "" if no cell has one. Looks at the prices first, then at other columns."""
        marked = [cell for cell in cells if isinstance(cell, str) and ("." in cell or "," in cell)]
        if not marked:
            return ""
        prices = (row[place] for row in batch.rows for place in self._places)
        for cell in chain(prices, chain.from_iterable(batch.rows)):
            if isinstance(cell, str) and (mark := shown_mark(text_of(cell).rstrip("KMB%"))):
                return mark
        doubtful = next((cell for cell in marked if doubt_about(text_of(cell))), None)
        has_points = batch.delimiter in ("", ",") or self._is_of_metatrader
        if doubtful is None or (has_points and "," not in "".join(marked)):
            return "."
        raise batch.fault(cells.index(doubtful), f"the price {doubt_about(text_of(doubtful))}")

    def _price(self, cell: object, name: str) -> float:
        if self._mark != "," and (prices := _plain_prices([cell])):
            return prices[0]
        text = text_of(cell)
        if _MISSING.fullmatch(text) or (ERROR_TEXT.fullmatch(text) and text.strip("#")):
            return 0
        if isinstance(cell, str):
            if shown_mark(text) not in ("", self._mark):
                raise ValueError(f"the {name} is {shown(cell)}, but other numbers have {self._mark!r} before decimals")
            if not all(map(is_currency, units := [unit.partition("/")[0] for unit in split_units(text)[0]])):
                raise ValueError(f"the {name} is {shown(cell)}; expected a number without a unit, or with a currency")
            self.currencies.update(units)
            text = read_number(text, mark=self._mark) if is_number(text) else ""
        if prices := _plain_prices([text]):
            return prices[0]
        if is_number(text) and float(text) <= 0:
            return 0
        raise ValueError(f"the {name} is {shown(cell)}; expected a number above zero")


def _plain_prices(cells: Sequence[Any]) -> list[float] | None:
    """The fast path: returns the prices if `float` reads every cell as a valid price, else None."""
    try:
        prices = list(map(float, cells))
    except ValueError, TypeError, OverflowError:
        return None
    is_valid = min(prices) >= _LEAST and max(prices) <= _MOST and isfinite(sum(prices))
    return prices if is_valid and bool not in set(map(type, cells)) else None
