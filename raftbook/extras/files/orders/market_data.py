"""Recognises files of market data: candles, trades and quotes.

Users mistake them for order files. No `--column` advice is given, since it would turn past trades into orders.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import plain_name
from raftbook.extras.files.orders.rows import DELIMITERS
from raftbook.formats.json.typed.spellings import field_named

TIME_NAMES: Final = (
    "localtimestamp",  # Tardis sorts its rows by this one.
    *("opentime", "timestamp", "unix", "unixtime", "unixtimestamp", "epoch", "datetime", "transacttime", "tradetime"),
    *("time", "date", "timeopen", "starttime", "closetime", "snappedat", "ts", "t"),
)
"""Names of columns with the time of a price, in order of preference."""
PRICE_NAMES: Final = ("price", "tradeprice", "lastprice", "last", "close", "closeprice", "closelast", "mid", "midprice")
_UNIT: Final = re.compile(r"\(.*\)|\[.*\]|[ _](utc|gmt|[mun]?s|usdt?|eur)$", re.IGNORECASE)
_SANDBOX: Final = "to trade against its prices, run `raftbook sandbox --prices FILE`"
TRADES_OR_ORDERS: Final = f"this file holds a list of trades or one of orders; {_SANDBOX}"

_KINDS_BY_NAMES: Final = {
    "candles": "open+high+low+close openprice+highprice+lowprice o+h+l+c",
    "quotes or an order book": "bid+ask bids+asks bidprice+askprice bestbidprice bidpx00 issnapshot asks0price",
    "a list of trades": "tradeid execid fee fees commission realizedpnl fillprice takerorderid isbuyermaker aggtradeid "
    "trdmatchid tickdirection takerside takerormaker localtimestamp tsevent",
    "the description of an exchange": "servertime+symbols",
}
"""The column names that identify each kind of data. Names joined by a plus must all be present."""
_KINDS_BY_BEGINNING: Final = {
    b"ARROW1\0": "a Feather file",
    b"PAR1\x15": "a Parquet file",
    b"\x89HDF": "an HDF5 file",
    b"DBN\x01": "a DBN file",
    b"DBN\x02": "a DBN file",
    b"DBN\x03": "a DBN file",
}
_PLAYED: Final = ("candles", "a list of trades", "prices", "a Feather file", "a Parquet file")
"""The kinds of data that `raftbook sandbox --prices` can replay. Matched as prefixes of a kind's name."""
_BETWEEN_CELLS: Final = re.compile(f"[{DELIMITERS}]")
_NUMBER: Final = re.compile(r"-?[0-9]+(\.[0-9]*)?([eE][+-]?[0-9]+)?")
_EPOCH_TIME: Final = re.compile(r"1[0-9]{9}([0-9]{3}){0,3}(\.[0-9]+)?")
_TIME: Final = re.compile(rf"{_EPOCH_TIME.pattern}|[0-9]{{4}}-[0-9]{{2}}-[0-9]{{2}}.*")
_FEWEST_NUMBERS: Final = 3
_CANDLE_PRICES: Final = 4


def column_name(name: str) -> str:
    """Normalizes a column name, and drops its unit: `Time (UTC)` and `time_ms` give `time`."""
    return plain_name(_UNIT.sub("", name))


def has_sides(names: Iterable[str]) -> bool:
    """Whether a column is named as a side or an op. Every table of orders has one."""
    return any(field_named(name) in ("side", "op") for name in names)


def may_be_trades(names: Iterable[str]) -> bool:
    """Whether these column names could belong to a list of trades as well as to a list of orders."""
    return {*map(plain_name, names)} >= {"timestamp", "id", "price"}


def advice_on_prices(names: Iterable[str]) -> str:
    """Returns a hint about the sandbox to append to a refusal, if these columns have a time and a price. Else ""."""
    columns = set(map(column_name, names))
    return "" if columns.isdisjoint(TIME_NAMES) or columns.isdisjoint(PRICE_NAMES) else f"; {_SANDBOX}"


def refuse_binary(beginning: bytes) -> None:
    """Raises InvalidCommandError for the binary formats in which market data comes."""
    for mark, kind in _KINDS_BY_BEGINNING.items():
        if beginning.startswith(mark):
            advice = f"; {_SANDBOX}" if kind in _PLAYED else ""
            raise InvalidCommandError(
                f"this is {kind}, a format of market data such as candles and trades; raftbook reads orders from "
                f"tables, JSON and FIX logs{advice}"
            )


def refuse_by_names(names: Iterable[str], *, may_have_sides: bool = False) -> None:
    """Raises InvalidCommandError if columns or JSON fields with these names hold market data."""
    written = {plain_name(name): name for name in names}
    for kind, signs in _KINDS_BY_NAMES.items():
        for sign in signs.split():
            if all(name in written for name in sign.split("+")):
                raise _refusal(kind, "it has " + ", ".join(repr(written[name]) for name in sign.split("+")))
    if advice_on_prices(written.values()) and not (may_have_sides or has_sides(written.values())):
        raise _refusal("prices", "it has a time and a price, but no side such as buy or sell")
    if may_be_trades(written) and not may_have_sides:
        raise InvalidCommandError(f"{TRADES_OR_ORDERS}; to replay orders, give them to `raftbook match` as a table")


def refuse_by_cells(cells: Sequence[str], *, may_have_sides: bool = False, has_names: bool = False) -> None:
    """Raises InvalidCommandError if a row looks like market data. The row may be a header or hold values.

    If the table `has_names` for its columns, a row of numbers alone proves nothing.
    """
    refuse_by_names(cells, may_have_sides=may_have_sides)
    numbers = [cell for cell in cells if _NUMBER.fullmatch(cell)]
    has_time = any(map(_EPOCH_TIME.fullmatch, numbers))
    if len(numbers) < _FEWEST_NUMBERS and cells[1:] and set(cells[1:]) <= set(numbers) and _TIME.fullmatch(cells[0]):
        raise _refusal("prices", "its rows have a time and a number")
    has_only_numbers = len(numbers) >= len(cells) - 1 and not (may_have_sides or has_names)
    if len(numbers) < _FEWEST_NUMBERS or not (has_time or has_only_numbers):
        return
    prices = [float(cell) for cell in cells[1 : 1 + _CANDLE_PRICES] if _NUMBER.fullmatch(cell)]
    if len(prices) == _CANDLE_PRICES and (prices[1], prices[2]) == (max(prices), min(prices)):
        raise _refusal("candles", "its rows have a time, open, high, low and close")
    if may_have_sides:
        raise InvalidCommandError(
            f"no row has known column names, so {TRADES_OR_ORDERS}; orders need names such as side,quantity,price"
        )
    if has_time:
        raise _refusal("a list of trades or other market data", "its rows have a time and numbers")
    raise _refusal("market data", "its rows have only numbers")


def refuse_by_line(line: bytes, *, may_have_sides: bool = False, has_names: bool = False) -> None:
    """Raises InvalidCommandError if a line of text, or the first row of a JSON array, looks like market data."""
    row = line.decode(errors="replace").partition("]")[0]
    cells = [cell.strip(' "[\n') for cell in _BETWEEN_CELLS.split(row)]
    refuse_by_cells(cells, may_have_sides=may_have_sides, has_names=has_names)


def _refusal(kind: str, evidence: str) -> InvalidCommandError:
    advice = f"; {_SANDBOX}" if kind.startswith(_PLAYED) else ""
    return InvalidCommandError(
        f"this file holds {kind}, not orders ({evidence}); such data describes a market and cannot be entered{advice}"
    )
