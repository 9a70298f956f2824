"""Recognises the layouts that write a price as a whole number of small units."""

import re
from typing import Final

from raftbook.extras.files.orders.columns import Named, options, plain_name
from raftbook.extras.files.prices.batches import Batch, text_of
from raftbook.extras.files.prices.columns import CANDLE, Columns

_LEAN_ROW: Final = re.compile(r"[0-9]{8} [0-9]{2}:00(,[0-9]+){5}")
_FEWEST_DIGITS: Final = 5
_FEWEST_OF_DATABENTO: Final = 7
"""Fewer digits than this mean an ordinary price whose ".00" a spreadsheet removed, and not Databento's units."""


def scale_of(head: Batch, columns: Columns, named: Named) -> int:
    """Returns the number by which to divide the file's prices. Raises FaultError if the scale is unclear."""
    place = columns.prices[0]
    cells = [text for row in head.rows if place < len(row) and (text := text_of(row[place]))[:1].isdigit()]
    digits = max(map(len, cells), default=0) if all(map(str.isdecimal, cells)) else 0
    names = set(map(plain_name, columns.names))
    is_named = bool(dict(named).keys() & {"price", *CANDLE})
    # Other sources have a ts_event column too. Without Databento's other columns, require at least 10 digits.
    is_databento = not names.isdisjoint(("rtype", "publisherid")) or (digits > 9 and not is_named)
    if "tsevent" in names and digits >= _FEWEST_OF_DATABENTO and is_databento:
        return 10**9
    if digits < _FEWEST_DIGITS or is_named:
        return 1
    is_lean = not names and _LEAN_ROW.fullmatch(",".join(map(text_of, head.rows[0])))
    if is_lean or names >= {"orderid", "size", "price", "direction"}:
        fields = dict(zip(columns.prices, CANDLE if columns.prices[1:] else ("price",), strict=True))
        how = options(columns.names or [""] * len(head.rows[0]), fields)
        cause = f"this is the layout of {'LEAN' if is_lean else 'LOBSTER'}, which writes prices in units of 1/10,000"
        raise head.fault(0, f"{cause}; divide them by 10,000").advising(f"if {cells[0]} is the true price, add {how}")
    return 1
