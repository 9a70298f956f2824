"""`raftbook book`, `trades`, `instruments` and `instrument …`."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any, Final

import typer

from cli.common import options
from cli.common.access import Access, talk
from cli.common.submission import submit_and_report, submits
from cli.display.errors import WrongUsageError, option_of
from cli.display.output import OutputFormat, print_result, wants_table
from cli.display.render import INSTRUMENTS, TRADES, ladder
from cli.display.spreadsheet import TRADE_COLUMNS, print_book, print_rows
from cli.display.tables import FittingTable
from raftbook.vocabulary.commands import AddInstrument, SetFees, SetStatus, Uncross
from raftbook.vocabulary.types import TradingStatus

app = typer.Typer()
instrument_app = typer.Typer(help="Add an instrument, or change its fees or its trading status.", no_args_is_help=True)

DEFAULT_DEPTH: Final = 10
Limits = Annotated[
    Any,
    options.fields_of_command(
        AddInstrument,
        without=("symbol", "price_decimals", "quantity_decimals", "tick_size", "lot_size"),
        max_open_orders="How many open orders an account may have.",
        self_trade_prevention="The mode of orders that do not set one. Default: none.",
    ),
]
Fees = Annotated[
    Any,
    options.fields_of_command(
        SetFees,
        "symbol",
        maker_fee="The fee of an order in the book. If it is negative, the order gets it.",
        taker_fee="The fee of an order that trades with one in the book.",
        account="Only for this account; without fees, it pays the usual ones again.",
    ),
]


@app.command()
@options.grouped
def book(
    *,
    symbol: options.Symbol,
    depth: int = options.number("--depth", "Number of price levels on each side.", default=DEFAULT_DEPTH),
    watch: bool = options.flag("--watch", "Follow the book live until Ctrl-C. With -o json: one line per change."),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Shows the order book of an instrument."""
    if watch:
        if read != options.Read():
            raise WrongUsageError("--watch always shows the latest book; leave out --consistency and --at-least")
        if output is OutputFormat.CSV:
            raise WrongUsageError("--watch has no csv output; use -o json or -o table")
        from cli.display import live_book

        follow = live_book.watch_book if wants_table(output) else live_book.print_book
        talk(access, lambda client: follow(client, symbol, depth))
        return
    found = talk(access, lambda client: client.book(symbol, depth=depth, **read._asdict()))
    print_result(found, output, ladder, print_book)


@app.command()
@options.grouped
def trades(
    *,
    symbol: options.Symbol,
    from_trade_id: int | None = options.number(
        "--from-trade-id", "List trades from this id on. Default: the latest trades."
    ),
    limit: int | None = options.number("--limit", "List at most this many trades, up to 1000. Default: 100."),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists the latest trades of an instrument, or those from --from-trade-id on."""
    found = talk(
        access, lambda client: client.trades(symbol, from_trade_id=from_trade_id, limit=limit, **read._asdict())
    )
    table = partial(FittingTable, f"trades of {symbol}", TRADES)
    print_result(found, output, table, partial(print_rows, TRADE_COLUMNS))


@app.command()
@options.grouped
def instruments(*, read: options.Read, access: Access, output: options.Output = None) -> None:
    """Lists the instruments with their trading status."""
    found = talk(access, lambda client: client.instruments(**read._asdict()))
    print_result(found, output, partial(FittingTable, "instruments", INSTRUMENTS))


@instrument_app.command()
@options.grouped
def add(
    *,
    spec: AddInstrument = typer.Argument(
        parser=options.instrument_spec,
        metavar="SPEC",
        help="ACME,price_decimals=2,quantity_decimals=0,tick_size=0.01,lot_size=1,…",
    ),
    limits: Limits,
    access: Access,
    output: options.Output = None,
) -> None:
    """Adds an instrument on all nodes. Limits can be part of SPEC or given as options."""
    from raftbook.json_format import command_to_json

    fields = command_to_json(spec)
    for name, value in limits.items():
        if value is not None and name in fields:
            raise WrongUsageError(f"{name} is given twice; leave out {option_of(name)}")
    submit_and_report(AddInstrument, {**limits, **fields}, access=access, output=output)


@instrument_app.command()
@options.grouped
def fees(*, new: Fees, access: Access, output: options.Output = None) -> None:
    """Changes the fees of an instrument whose orders are backed by money. Open orders keep their fees."""
    given = [fee for fee in (new["maker_fee"], new["taker_fee"]) if fee is not None]
    if len(given) == 1 or (not given and new["account"] is None):
        raise WrongUsageError("give both --maker and --taker, such as --maker 0.05 --taker 0.1")
    submit_and_report(SetFees, new, access=access, output=output)


@instrument_app.command()
@options.grouped
def status(
    *,
    symbol: options.Symbol,
    new_status: str = options.choice_argument(
        "STATUS",
        [status.label for status in TradingStatus],
        "trading; auction: orders collect until the uncross; halted: only cancels; closed: nothing.",
    ),
    access: Access,
    output: options.Output = None,
) -> None:
    """Changes the trading status of an instrument. Changing it from auction to trading ends the auction."""
    submit_and_report(SetStatus, {"symbol": symbol, "status": new_status}, access=access, output=output)


submits(
    instrument_app,
    "uncross symbol",
    Uncross,
    "Ends an auction: all orders that match trade at one price.",
    status="The trading status after the auction. Default: trading.",
)
