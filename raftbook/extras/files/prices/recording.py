"""Reads a price file into a temporary binary file (the spool), and summarises its content."""

import re
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from decimal import Decimal
from pathlib import Path
from typing import NamedTuple

from raftbook.errors import InvalidCommandError, PriceFileError
from raftbook.extras.files.orders.columns import NOT_ENOUGH, Named, named_columns
from raftbook.extras.files.orders.market_data import has_sides, refuse_by_names
from raftbook.extras.files.prices.batches import FaultError, unknown_form
from raftbook.extras.files.prices.columns import FIELDS
from raftbook.extras.files.prices.sources import sources_of
from raftbook.extras.files.prices.spool import read_points, write_spool
from raftbook.extras.files.prices.symbols import assets_of, plain_symbol, symbol_in_name
from raftbook.extras.files.prices.table import Table


class Recording(NamedTuple):
    """A price series from a file. It runs from the first price through every high and low to the last price."""

    symbol: str | None
    """The symbol, from a column or else from the file's name. In upper case, without separators."""
    assets: tuple[str, str] | None
    """(base asset, quote asset), if they can be derived from the symbol."""
    first_price: Decimal
    decimals: int
    """The most decimals that a price needs."""
    spool: Path
    currencies: frozenset[str] = frozenset()
    """The currency signs and codes found in the prices and their column names."""
    notes: tuple[str, ...] = ()
    """Messages for the user about skipped or repaired data. Each begins with the file's name."""

    def points(self) -> Iterator[tuple[float, float]]:
        """Yields (seconds since the start, price), with strictly increasing times."""
        return (point[:2] for point in self.path())

    def path(self) -> Iterator[tuple[float, float, bool]]:
        """Yields (seconds since the start, price, is_gap). `is_gap` marks a jump without trades, as at an open."""
        return read_points(self.spool)


def read_recording(path: Path, spool: Path, columns: Sequence[str] = ()) -> Recording:
    """Reads and checks the whole file, and writes its prices to the temporary file `spool`. Raises PriceFileError.

    A candle gives its open, its extremes and its close, spread over its length. Trades give the first, lowest, highest
    and last of each second. `columns` are the `--column` options, such as price=Bid.
    """
    try:
        table = _spooled(path, spool, columns)
    except InvalidCommandError as error:
        raise PriceFileError(str(error)) from error
    except FaultError as error:
        advice = _tried(error.advice, path, spool, columns)
        raise PriceFileError(f"{path}{', ' if error.place else ''}{error.place}: {error}{advice}") from error
    except OSError as error:
        raise PriceFileError(f"{error.filename or path}: {(error.strerror or str(error)).lower()}") from error
    inner = symbol_in_name(table.source.name)
    symbol = table.symbol or symbol_in_name(path.name) or (inner if inner and assets_of(inner) else None)
    with closing(read_points(spool)) as points:
        _, first_price, _ = next(points)
    return Recording(
        plain_symbol(symbol) if symbol else None,
        assets_of(symbol) if symbol else None,
        Decimal(f"{Decimal(repr(first_price)).normalize():f}"),
        table.prices.decimals,
        spool,
        frozenset(table.prices.currencies),
        tuple(f"{path}: {note}" for note in table.notes),
    )


def _tried(advice: str, path: Path, spool: Path, columns: Sequence[str]) -> str:
    """Retries with the `--column` options in `advice`. Returns the advice if it works, or the remaining error."""
    sentences = ""
    while (more := re.search("`(--column .*?)`", advice)) and more[1] not in columns:
        sentences, columns = f"{sentences}; {advice}", [*columns, more[1]]
        try:
            _spooled(path, spool, columns)
        except FaultError as error:
            if not (advice := error.advice):
                return f"; {NOT_ENOUGH}: {error.place}{': ' * bool(error.place)}{error}"
        except InvalidCommandError, OSError:
            break
        else:
            return sentences
    return ""


def _spooled(path: Path, spool: Path, columns: Sequence[str]) -> Table:
    """Writes the prices to `spool`, and returns the table. On an error, retries with a second time column, if any."""
    named = named_columns(columns, lambda name: name.lower() * (name.lower() in FIELDS), ", ".join(FIELDS))
    table = _table_of(path, named)
    try:
        write_spool(table, spool)
    except FaultError:
        if table.columns.spare_time is not None:
            with suppress(FaultError):
                spare = Table(table.source, named, takes_spare_time=True)
                write_spool(spare, spool)
                return spare
        raise
    return table


def is_price_file(path: Path) -> bool:
    """Whether the first rows look like prices. A side column suggests orders, unless other names show market data."""
    try:
        names = _table_of(path).columns.names
    except FaultError, OSError, ValueError:
        return False
    try:
        refuse_by_names(names)
    except InvalidCommandError:
        return True
    return not has_sides(names)


def _table_of(path: Path, named: Named = ()) -> Table:
    sources = sources_of(path)
    if len(sources) == 1:
        return Table(sources[0], named)
    tables = []
    for sheet in sources:
        with suppress(FaultError):
            tables.append(Table(sheet, named))
    tables = [table for table in tables if not (table.columns.names and table.columns.notes)] or tables
    if len(tables) > 1:
        names = ", ".join(repr(table.source.name) for table in tables)
        raise FaultError(f"the sheets {names} all have prices; hide all but one")
    if not tables:
        raise unknown_form()
    return tables[0]
