"""Recognises files that tell what a market did: candles, trades and quotes.

People take them for order files. Advice on columns would turn past trades into new orders, so they get none.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.order_files.rows import DELIMITERS, plain_name

_KINDS_BY_NAMES: Final = {
    "candles": "open+high+low+close openprice+highprice+lowprice o+h+l+c",
    "quotes or an order book": "bid+ask bids+asks bidprice+askprice bestbidprice bidpx00 issnapshot asks0price",
    "a list of trades": "tradeid execid fee fees commission realizedpnl fillprice takerorderid isbuyermaker aggtradeid "
    "trdmatchid tickdirection takerside takerormaker localtimestamp tsevent timestamp+id+price",
    "the description of an exchange": "servertime+symbols",
}
"""One of these names, or all that a plus joins, show the kind."""
_KINDS_BY_BEGINNING: Final = {
    b"ARROW1\0": "a Feather file",
    b"PAR1\x15": "a Parquet file",
    b"\x89HDF": "an HDF5 file",
    b"DBN\x01": "a DBN file",
    b"DBN\x02": "a DBN file",
    b"DBN\x03": "a DBN file",
    b"\x28\xb5\x2f\xfd": "a Zstandard file",
}
_BETWEEN_CELLS: Final = re.compile(f"[{DELIMITERS}]")
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]*)?([eE][+-]?[0-9]+)?")
_EPOCH_TIME: Final = re.compile(r"1[0-9]{9}([0-9]{3}){0,3}(\.[0-9]+)?")
_FEWEST_NUMBERS: Final = 3
_CANDLE_PRICES: Final = 4


def refuse_binary(beginning: bytes) -> None:
    """Raises InvalidCommandError for the binary formats in which market data comes."""
    for mark, kind in _KINDS_BY_BEGINNING.items():
        if beginning.startswith(mark):
            raise InvalidCommandError(
                f"this is {kind}, a format of market data such as candles and trades; raftbook reads orders from "
                "tables, JSON and FIX logs"
            )


def refuse_by_names(names: Iterable[str]) -> None:
    """Raises InvalidCommandError if columns or JSON fields with these names hold market data."""
    written = {plain_name(name): name for name in names}
    for kind, signs in _KINDS_BY_NAMES.items():
        for sign in signs.split():
            if all(name in written for name in sign.split("+")):
                raise _refusal(kind, "it has " + ", ".join(repr(written[name]) for name in sign.split("+")))


def refuse_by_cells(cells: Sequence[str]) -> None:
    """The same for a row that names no columns of orders: it may name others, or hold values."""
    refuse_by_names(cells)
    numbers = [cell for cell in cells if _NUMBER.fullmatch(cell)]
    has_time = any(map(_EPOCH_TIME.fullmatch, numbers))
    if len(numbers) < _FEWEST_NUMBERS or not (has_time or len(numbers) >= len(cells) - 1):
        return
    prices = [float(cell) for cell in cells[1 : 1 + _CANDLE_PRICES] if _NUMBER.fullmatch(cell)]
    if len(prices) == _CANDLE_PRICES and (prices[1], prices[2]) == (max(prices), min(prices)):
        raise _refusal("candles", "its rows have a time, open, high, low and close")
    if has_time:
        raise _refusal("a list of trades or other market data", "its rows have a time and numbers")
    raise _refusal("market data", "its rows have only numbers")


def refuse_by_line(line: bytes) -> None:
    """The same for a line of text, or for the first row in a JSON array of arrays."""
    row = line.decode(errors="replace").partition("]")[0]
    refuse_by_cells([cell.strip(' "[\n') for cell in _BETWEEN_CELLS.split(row)])


def _refusal(kind: str, evidence: str) -> InvalidCommandError:
    return InvalidCommandError(
        f"this file holds {kind}, not orders ({evidence}); such data describes a market and cannot be entered"
    )
