"""`raftbook balances`, `positions`, `money`, `deposit`, `withdraw`, `transfer` and `asset …`."""

from __future__ import annotations

from functools import partial
from typing import Final

import typer

from cli.common import options
from cli.common.access import Access, talk
from cli.common.diagnosis import of_account
from cli.common.submission import submits
from cli.display.output import print_result, wants_table
from cli.display.render import ASSETS, BALANCES
from cli.display.spreadsheet import BALANCE_COLUMNS, MONEY_COLUMNS, POSITION_COLUMNS, print_rows
from cli.display.tables import FittingTable
from cli.display.venue import MONEY, POSITIONS
from raftbook.vocabulary.commands import AddAsset, Deposit, Transfer, Withdraw

app = typer.Typer()
asset_app = typer.Typer(help="Add an asset, or list all assets.", no_args_is_help=True)

TRANSFER: Final = {
    "amount": "How much, such as 100.25.",
    "to_account": "The receiving account.",
    "reference": "Your transfer id. If the outcome is unknown, repeat the command with the same id: it counts once. "
    "Default: a random one.",
}


@app.command()
@options.grouped
def balances(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only balances of this account."),
    asset: str | None = options.text("--asset", "ASSET", "Only balances in this asset."),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists each account's balance of each asset, and how much of it is free."""
    found = talk(
        access,
        lambda client: of_account(
            client, account, client.balances(account=options.or_unset(account), asset=asset, **read._asdict())
        ),
    )
    table = partial(FittingTable, "balances", BALANCES)
    print_result(found, output, table, partial(print_rows, BALANCE_COLUMNS))


@app.command()
@options.grouped
def positions(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only positions of this account."),
    symbol: options.SymbolFilter = None,
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists the positions in contracts, with their value and profit at the last trade's price."""
    found = talk(
        access,
        lambda client: of_account(
            client, account, client.positions(account=options.or_unset(account), symbol=symbol, **read._asdict())
        ),
    )
    if not found and output is None and wants_table(output):
        print("No positions. This command lists only contracts.")
        print("See `raftbook balances` for assets, and `raftbook fills` for trades.")
        return
    print_result(found, output, partial(FittingTable, "positions", POSITIONS), partial(print_rows, POSITION_COLUMNS))


@app.command()
@options.grouped
def money(*, read: options.Read, access: Access, output: options.OutputOrCsv = None) -> None:
    """Shows the totals of each asset: net deposits, account balances, collateral and fees earned."""
    found = talk(access, lambda client: client.money(**read._asdict()))
    print_result(found, output, partial(FittingTable, "money", MONEY), partial(print_rows, MONEY_COLUMNS))


submits(
    app, "deposit amount asset", Deposit, "Adds money that came from outside to the balance of an account.", **TRANSFER
)
submits(
    app,
    "withdraw amount asset",
    Withdraw,
    "Takes money out of an account. Money reserved for open orders cannot be withdrawn.",
    **TRANSFER,
)
submits(
    app,
    "transfer amount asset",
    Transfer,
    "Moves money from one account to another. Money reserved for open orders cannot be moved.",
    **TRANSFER,
)
submits(
    asset_app,
    "add asset",
    AddAsset,
    "Adds an asset, which accounts can then have: a currency, a coin or a share.",
    decimals="The number of decimals in amounts. To change it for an unused asset, add the asset again.",
)


@asset_app.command("list")
@options.grouped
def list_(*, read: options.Read, access: Access, output: options.Output = None) -> None:
    """Lists the assets, with their decimals and the largest total supply that each allows."""
    found = talk(access, lambda client: client.assets(**read._asdict()))
    print_result(found, output, partial(FittingTable, "assets", ASSETS))
