"""`raftbook fills`, `raftbook sent-by`, `raftbook settlements`, `raftbook transfers` and `raftbook history …`."""

import sys
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from cli.common import options
from cli.common.access import Access, own_words_for_gaps, read_table, talk
from cli.common.diagnosis import of_account, warn_of_account
from cli.common.submission import submits
from cli.display.acts import SENT_BY
from cli.display.errors import WrongUsageError, tell, tell_gap
from cli.display.output import OutputFormat, print_result, progress_bar, wants_table
from cli.display.render import FILLS, SETTLEMENTS
from cli.display.spreadsheet import (
    COLUMNS,
    FILL_COLUMNS,
    SETTLEMENT_COLUMNS,
    STANDARD_OUTPUT,
    TRANSFER_COLUMNS,
    Format,
    exporter_for,
    format_of,
    print_rows,
)
from cli.display.tables import FittingTable, Json, table_of_account
from cli.display.venue import TRANSFERS
from raftbook.basics.garbage_collector import rare_looks
from raftbook.vocabulary.commands import WaiveReferences
lazy from cli.extras.follow.copier import Copier
lazy from cli.extras.follow.database import Database
lazy from cli.extras.follow.drivers import driver_for
lazy from cli.extras.follow.lag import Lag
lazy from raftbook.client.values.tables import Table

app = typer.Typer()
history_app = typer.Typer(
    help="Copy what happened to a file or a database: trades, fills, orders, transfers, holds, ledgers, settlements.",
    no_args_is_help=True,
)


Since = Annotated[
    int | None,
    options.text(
        "--from",
        "TIME",
        "From this time on, such as 2026-11-30T16:00:00Z or 2026-11-30 (UTC).",
        parser=options.bound,
        default=...,
    ),
]
Until = Annotated[
    int | None,
    options.text(
        "--to", "TIME", "Before this time. A date means the start of that day.", parser=options.bound, default=...
    ),
]
OfAccount = Annotated[str | None, options.text("--account", "ACCOUNT", "Only this account.", default=...)]
TABLE_ROWS: Final = 100
_LIMIT: Final = f"List the latest this many, up to 10000, or `all`. Default: all, or {TABLE_ROWS} in a table."


def _rows_for(limit: int | None, output: OutputFormat | None) -> int | None:
    return TABLE_ROWS if limit is None and wants_table(output) else limit


def _tell_latest(found: Table[Any], limit: int | None) -> None:
    if found.is_cut and limit is None:
        tell(f"the table has only {len(found)} rows; add --limit all for all of them")


@app.command()
@options.grouped
def fills(
    *,
    account: OfAccount = None,
    symbol: options.SymbolFilter = None,
    order_id: int | None = options.number("--order-id", "Only fills of the order with this id."),
    from_time: Since = None,
    to_time: Until = None,
    limit: int | None = options.number_or_all("--limit", _LIMIT),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists what the orders of an account traded: price, fee, maker or taker. The newest comes first.

    `raftbook history export` writes them to a file.
    """
    found = read_table(
        access,
        lambda client: of_account(
            client,
            account,
            client.fills(
                account=options.or_unset(account),
                symbol=symbol,
                order_id=order_id,
                from_time=from_time,
                to_time=to_time,
                limit=_rows_for(limit, output),
                **read._asdict(),
            ),
        ),
    )
    _tell_empty_period(from_time, to_time)
    _tell_latest(found, limit)
    print_result(found, output, table_of_account("fills", FILLS, account), partial(print_rows, FILL_COLUMNS))


@app.command("sent-by")
@options.grouped
def sent_by(
    *,
    order_id: int | None = options.number("--order-id", "The order, also that of a fill."),
    reference: str | None = options.text("--reference", "REFERENCE", "The reference of a payment or a hold."),
    account: str | None = options.text("--account", "ACCOUNT", "The account that asks."),
    owner: str | None = options.text("--owner", "ACCOUNT", "The reference's owner, if that is another account."),
    read: options.Read,
    access: Access,
    output: options.Output = None,
) -> None:
    """Shows which API keys placed, changed and canceled an order of your account, or sent its payment."""
    names: dict[str, Any] = {"account": account, "reference": reference, "owner": owner}
    given = {name: value for name, value in names.items() if value is not None} | read._asdict()
    found = talk(access, lambda client: client.sent_by(order_id=order_id, **given))
    print_result(found, output, partial(FittingTable, None, SENT_BY))


@app.command()
@options.grouped
def settlements(
    *,
    account: OfAccount = None,
    symbol: options.SymbolFilter = None,
    from_time: Since = None,
    to_time: Until = None,
    limit: int | None = options.number_or_all("--limit", _LIMIT),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists what accounts got when contracts were settled, and their profit. The newest comes first.

    `raftbook history export --what settlements` writes them to a file.
    """
    found = read_table(
        access,
        lambda client: of_account(
            client,
            account,
            client.settlements(
                account=options.or_unset(account),
                symbol=symbol,
                from_time=from_time,
                to_time=to_time,
                limit=_rows_for(limit, output),
                **read._asdict(),
            ),
        ),
    )
    _tell_empty_period(from_time, to_time)
    _tell_latest(found, limit)
    table = table_of_account("settlements", SETTLEMENTS, account)
    print_result(found, output, table, partial(print_rows, SETTLEMENT_COLUMNS))


@app.command()
@options.grouped
def transfers(
    *,
    account: OfAccount = None,
    reference: str | None = options.text("--reference", "REFERENCE", "Only the account's payment with this reference."),
    owner: str | None = options.text("--owner", "ACCOUNT", "The reference's owner, if that is another account."),
    from_time: Since = None,
    to_time: Until = None,
    limit: int | None = options.number_or_all("--limit", _LIMIT),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists deposits, withdrawals and transfers, or looks one up by its reference. The newest comes first."""
    names: dict[str, Any] = {"account": options.or_unset(account), "reference": options.or_unset(reference)}
    names["owner"] = options.or_unset(owner)
    period: dict[str, Any] = {"from_time": from_time, "to_time": to_time, "limit": _rows_for(limit, output)}
    found = read_table(
        access, lambda client: of_account(client, account, client.transfers(**names, **period, **read._asdict()))
    )
    _tell_empty_period(from_time, to_time)
    _tell_latest(found, limit)
    print_result(found, output, partial(FittingTable, "transfers", TRANSFERS), partial(print_rows, TRANSFER_COLUMNS))


async def _risk_of_waiver(_fields: Json, _client: object) -> str:
    return (
        "Payments then go on, though all nodes lack some references of the last 30 days. If an app repeats one of "
        "those payments, it pays AGAIN. Do this only if no backup has them."
    )


submits(
    history_app,
    "waive-references",
    WaiveReferences,
    "Lets payments go on after all nodes have lost some references. A repeat of a lost payment pays again.",
    None,
    _risk_of_waiver,
)


@history_app.command()
@options.grouped
def export(
    *,
    file: Path = typer.Argument(metavar="FILE", help="The file, or - for standard output.", default=STANDARD_OUTPUT),
    what: str = options.choice(
        "--what",
        list(COLUMNS),
        "What to export. `orders` and `holds` have only ended ones. `ledger` has each change of a balance.",
        default="fills",
    ),
    file_format: str | None = options.choice(
        "--format",
        [member.value for member in Format],
        "The file format. Default: from the extension, else csv. Parquet needs `pip install pyarrow`.",
    ),
    account: OfAccount = None,
    symbol: options.SymbolFilter = None,
    asset: str | None = options.text("--asset", "ASSET", "With --what ledger: only this asset."),
    from_time: Since = None,
    to_time: Until = None,
    access: Access,
    output: options.Output = None,
) -> None:
    """Writes the trading history to a file for pandas, a spreadsheet or a database, oldest first."""
    if what in ("transfers", "holds") and symbol is not None:
        raise WrongUsageError(f"{what} have no symbol; leave out --symbol")
    if what == "ledger" and symbol is not None:
        raise WrongUsageError("a ledger has all instruments; leave out --symbol, or use --asset")
    if what != "ledger" and asset is not None:
        raise WrongUsageError("--asset works only with --what ledger; add that, or leave out --asset")
    if what == "trades" and account is not None:
        raise WrongUsageError(
            "--what trades has the trades of all accounts, so it takes no --account; use --what fills for those of one"
        )

    chosen = format_of(file, Format(file_format) if file_format else None)
    # Write to /dev/stdout as a stream. It may point to a file that the shell appends to, and the export must not
    # replace that file.
    with suppress(OSError):
        if chosen is not Format.PARQUET and file.samefile("/dev/stdout"):
            file = STANDARD_OUTPUT
    is_unknown_account, without_balance = False, 0
    with (
        exporter_for(file, chosen, what, may_replace=lambda: not is_unknown_account) as write,
        progress_bar(f"exporting {what}", None) as advance,
        own_words_for_gaps(),
        rare_looks(),
    ):

        async def write_all(client: Any) -> tuple[int, int]:
            nonlocal is_unknown_account, without_balance
            rows = complete_from = 0
            pages = _pages(client, what, account, symbol=symbol, asset=asset, from_time=from_time, to_time=to_time)
            async for page in pages:
                rows += len(page)
                # Pages may come from different nodes, whose histories may have different gaps.
                complete_from = max(complete_from, page.complete_from or 0)
                if what == "ledger":
                    without_balance += sum(row["balance"] is None for row in page)
                write(page)
                advance(len(page))
            if not rows:
                is_unknown_account = await warn_of_account(client, account)
            return rows, complete_from

        rows, complete_from = talk(access, write_all)
    tell_gap(complete_from)
    _tell_empty_period(from_time, to_time)
    if without_balance:
        tell(
            f"warning: the balance is missing in {without_balance:,} of {rows:,} lines, since the history of this node "
            "cannot prove it; another node may know more"
        )
    if file != STANDARD_OUTPUT:
        found = {"file": str(file), "rows": rows, "complete_from": complete_from}
        if what == "ledger":
            found["rows_without_balance"] = without_balance
        print_result(found, output, lambda _: f"{rows:,} {'movements' if what == 'ledger' else what} are in {file}")


@history_app.command()
@options.grouped
def follow(
    *,
    target: str = typer.Argument(metavar="TARGET", help="The database: a postgresql:// URL, or a .sqlite or .db file."),
    once: bool = options.flag("--once", "Exit after copying everything that was committed at the start."),
    schema: str | None = options.text("--schema", "NAME", "The schema in PostgreSQL. Default: usually `public`."),
    accept_gaps: bool = options.flag("--accept-gaps", "Skip rows that no node has, instead of stopping."),
    metrics: str | None = options.text("--metrics", "HOST:PORT", "Serve Prometheus lag metrics at this address."),
    access: Access,
    output: options.Output = None,
) -> None:
    """Copies the trading history into PostgreSQL or SQLite, and keeps it up to date. Each row arrives exactly once.

    It makes the tables trades, fills, orders, transfers, holds, settlements, ledger and balances. You can stop it at
    any moment; it goes on where it was.
    """
    lag, trades = Lag(tells_progress=not sys.stderr.isatty(), tells_end=not once), 0
    with closing(driver_for(target, schema)) as driver, progress_bar("trades copied", None) as advance:

        def count(more: int) -> None:
            nonlocal trades
            trades += more
            advance(more)

        if metrics is not None:
            lag.serve(metrics)
        position = talk(
            access,
            lambda client: Copier(client, Database(driver), lag, count, is_once=once, accepts_gaps=accept_gaps).run(),
        )
    found: dict[str, object] = {
        "new_trades": trades,
        "log_index": position.log_index - 1,
        "has_gaps": bool(position.has_gaps),
    }
    found |= {} if position.accounts == "*" else {"accounts": position.accounts.split(",")}
    gaps = ", except for the gaps in raftbook_gaps" if position.has_gaps else ""
    print_result(
        found, output, lambda _: f"{driver.name} has the history up to log index {position.log_index - 1:,}{gaps}"
    )


async def _pages(client: Any, what: str, account: str | None, **conditions: object) -> AsyncIterator[Any]:
    """Yields the pages to export.

    A fee account's transfers include the fees that it collected, so that its fills and transfers add up to its balance.
    """
    is_of_fees = what == "transfers" and account is not None and account in await client.fee_accounts()
    async for page in client.history("ledger" if is_of_fees else what, account=options.or_unset(account), **conditions):
        if is_of_fees:
            page[:] = _as_transfers(page)
        yield page


def _as_transfers(lines: Iterable[Json]) -> Iterator[Json]:
    """Converts ledger lines into rows of transfers and of collected fees.

    The row of a fee names the account that collected it, but not the payer. The payer can be found by the trade id.
    """
    for line in lines:
        account, other, is_paid = line["account"], line.get("other_account"), line["amount"].startswith("-")
        # A transfer from an account to itself has two ledger lines. Skip the second, which is the credit.
        is_second = other == account and not is_paid
        if (
            "order_id" in line
            or line["cause"] in ("settlement", "settlement_correction", "dividend", "payment", "refund")
            or is_second
        ):
            continue
        payer, payee = (account, other) if is_paid or line["cause"] == "deposit" else (other, account)
        row = {
            "event": "trade" if "trade_id" in line else "transferred",
            "log_index": line["log_index"],
            "timestamp": line["timestamp"],
            "op": line["cause"],
            "account": payer,
            "asset": line["asset"],
            "amount": line["amount"].removeprefix("-"),
            "reference": line.get("reference") or f"trade-{line['trade_id']}",
        }
        yield row if payee is None else {**row, "to_account": payee}


def _tell_empty_period(from_time: int | None, to_time: int | None) -> None:
    if from_time is not None and to_time is not None and from_time >= to_time:
        tell("warning: the period is empty, since --to is not later than --from; for one day, give the next as --to")
