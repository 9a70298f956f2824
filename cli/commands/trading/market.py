"""`raftbook book`, `trades` and `instruments`."""

import sys
from functools import partial
from typing import Final

import typer

from cli.common import options
from cli.common.access import Access, read_table, talk
from cli.display.errors import WrongUsageError, tell
from cli.display.output import OutputFormat, print_result, wants_table
from cli.display.render import INSTRUMENTS, TRADES, ladder
from cli.display.spreadsheet import INSTRUMENT_COLUMNS, TRADE_COLUMNS, print_book, print_rows
from cli.display.tables import FittingTable
lazy from cli.display import live_book

app = typer.Typer()

DEFAULT_DEPTH: Final = 10


@app.command()
@options.grouped
def book(
    *,
    symbol: options.Symbol,
    depth: int | None = options.number_or_all(
        "--depth", f"Price levels on each side, or `all`. Default: {DEFAULT_DEPTH}."
    ),
    watch: bool = options.flag("--watch", "Follow the book live until Ctrl-C. With -o json: one line per change."),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Shows the order book of an instrument.

    Example: `raftbook book ACME --watch`
    """
    if watch:
        if read != options.Read():
            raise WrongUsageError("--watch always shows the latest book; leave out --consistency and --at-least")
        if output is OutputFormat.CSV:
            raise WrongUsageError("--watch has no csv output; use -o json or -o table")
        follow = live_book.watch_book if wants_table(output) else live_book.print_book
        most = sys.maxsize if str(depth) == "all" else depth or DEFAULT_DEPTH
        talk(access, lambda client: follow(client, symbol, most))
        return
    found = talk(access, lambda client: client.book(symbol, depth=depth or DEFAULT_DEPTH + 1, **read._asdict()))
    if depth is None and max(len(found["bids"]), len(found["asks"])) > DEFAULT_DEPTH:
        del found["bids"][DEFAULT_DEPTH:], found["asks"][DEFAULT_DEPTH:]
        tell(f"warning: the book has more than these {DEFAULT_DEPTH} levels; add --depth all, or a number")
    print_result(found, output, ladder, print_book)


@app.command()
@options.grouped
def trades(
    *,
    symbol: options.Symbol,
    from_trade_id: int | None = options.number(
        "--from-trade-id", "List trades from this id on. Default: the latest trades."
    ),
    limit: int | None = options.limit(1_000),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists the latest trades of an instrument, or those from --from-trade-id on."""
    found = read_table(
        access, lambda client: client.trades(symbol, from_trade_id=from_trade_id, limit=limit, **read._asdict())
    )
    table = partial(FittingTable, f"trades of {symbol}", TRADES)
    print_result(found, output, table, partial(print_rows, TRADE_COLUMNS))


@app.command()
@options.grouped
def instruments(
    *,
    everything: bool = options.flag("--all", "Also list ended instruments in which nobody has a position."),
    symbol: str | None = typer.Option(
        None, "--symbol", metavar="SYMBOL", help="Only this instrument, even if it has ended."
    ),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists the instruments with their trading status, and the next step of their schedules."""
    found = talk(access, lambda client: client.instruments(include_ended=everything, symbol=symbol, **read._asdict()))
    table = partial(FittingTable, "instruments", INSTRUMENTS)
    print_result(found, output, table, partial(print_rows, INSTRUMENT_COLUMNS))
