"""`raftbook balances`, `positions`, `money`, `asset …`, and the commands for payments and holds."""

import re
from functools import partial
from typing import Annotated, Any, Final

import typer

from cli.common import options
from cli.common.access import Access, own_words_for_gaps, read_table, talk
from cli.common.diagnosis import of_account, warn_of_account
from cli.common.submission import submit_and_report, submits, with_plain_numbers
from cli.display.errors import WrongUsageError, tell, tell_gap
from cli.display.output import print_result, wants_table
from cli.display.render import ASSETS, BALANCES, payment_lines
from cli.display.spreadsheet import BALANCE_COLUMNS, HOLD_COLUMNS, MONEY_COLUMNS, POSITION_COLUMNS, print_rows
from cli.display.tables import FittingTable, utc_time
from cli.display.venue import HOLDS, MONEY, POSITIONS
from raftbook.vocabulary.commands import AddAsset, Capture, Deposit, Hold, Release, Transfer, TransferList, Withdraw
lazy from raftbook.client import Payment, RaftbookClient

app = typer.Typer()
asset_app = typer.Typer(help="Add an asset, or list all assets.", no_args_is_help=True)

TRANSFER: Final = {
    "amount": "How much, such as 100.25.",
    "to_account": "The receiving account.",
    "reference": "Your transfer id. If the outcome is unknown, repeat the command with the same id: it counts once. "
    "Default: a random one.",
}
_OF_HOLD: Final = "The reference of the hold."
_LEGS: Final = (
    '"deposit 1 SWORD", "withdraw 3 ORE", "transfer 10 GOLD to bob", "capture deal-7", "capture 30 of deal-7", '
    '"capture 30 of deal-7 keep-rest", "release deal-7" or "extend deal-7 until 2027-11-30T16:00:00Z"'
)
_FORMS_OF_LEGS: Final = (
    r"(?P<op>deposit|withdraw|transfer) (?P<amount>\S+) (?P<asset>\S+)(?: to (?P<to_account>\S+))?",
    r"(?P<op>capture) (?P<amount>\S+) of (?P<hold>\S+)(?P<keep_rest> keep-rest)?",
    r"(?P<op>capture|release) (?P<hold>\S+)",
    r"(?P<op>extend) (?P<hold>\S+) until (?P<expire_time>.+)",
)


@app.command()
@options.grouped
def balances(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only balances of this account."),
    asset: str | None = options.text("--asset", "ASSET", "Only balances in this asset."),
    before: int | None = options.text(
        "--before",
        "TIME",
        "The balances just before this time, such as 2026-11-30T16:00:00Z or 2026-12-01 (UTC).",
        parser=options.bound,
    ),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists each account's balance of each asset, and how much of it is free."""
    found = talk(
        access,
        lambda client: of_account(
            client,
            account,
            client.balances(
                account=options.or_unset(account), asset=asset, before=options.or_unset(before), **read._asdict()
            ),
        ),
    )
    count = None if before is None else 3  # The history does not tell what was held.
    title = "balances" if before is None else f"balances before {utc_time(before).removesuffix('.000000')} UTC"
    table = partial(FittingTable, title, BALANCES[:count])
    print_result(found, output, table, partial(print_rows, BALANCE_COLUMNS[:count]))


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
    "Takes money out of an account. Money reserved for orders or holds cannot be withdrawn.",
    **TRANSFER,
)
submits(
    app,
    "transfer amount asset",
    Transfer,
    "Moves money from one account to another. Money reserved for orders or holds cannot be moved.",
    **TRANSFER,
)
submits(
    app,
    "hold amount asset",
    Hold,
    "Sets money aside until it is captured or released. It stays in the account's balance.",
    **TRANSFER
    | {
        "to_account": "The account that a capture pays. Default: none, so a capture withdraws the money.",
        "expire_time": "When the venue releases the hold, such as 2027-11-30T16:00:00Z. Default: never.",
    },
)
submits(
    app,
    "capture amount",
    Capture,
    "Makes the payment that a hold has announced.",
    reference=_OF_HOLD,
    amount="Pay only so much, and free the rest. Default: all that is held.",
)
submits(app, "release", Release, "Ends a hold, and frees its money.", reference=_OF_HOLD)


@app.command()
@options.grouped
def transfer_list(
    *,
    legs: list[str] = typer.Argument(metavar="LEG...", help=f"1 to 100 legs, each in quotes: {_LEGS}."),
    fields: Annotated[Any, options.fields_of_command(TransferList, without=("legs",), reference=TRANSFER["reference"])],
    access: Access,
    output: options.Output = None,
) -> None:
    """Runs deposits, withdrawals, transfers and changes of open holds in their order, all or none.

    A leg is for the list's account, unless it begins with another, as in "bob transfer 1 SWORD to ann".
    """
    read = [with_plain_numbers(_leg(leg), access) for leg in legs]
    submit_and_report(TransferList, {**fields, "legs": read}, access=access, output=output)


def _leg(text: str) -> dict[str, object]:
    for form in _FORMS_OF_LEGS:
        if found := re.fullmatch(rf"(?:(?P<account>\S+) )?{form}", " ".join(text.split())):
            leg: dict[str, object] = {name: value for name, value in found.groupdict().items() if value is not None}
            return leg | {"keep_rest": True} if "keep_rest" in leg else leg
    raise WrongUsageError(f"{text!r} is not a leg; write each in quotes, as {_LEGS}")


@app.command()
@options.grouped
def holds(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only holds of this account."),
    to_account: str | None = options.text("--to", "ACCOUNT", "Only open holds that will pay this account."),
    reference: str | None = options.text("--reference", "REFERENCE", "Only this hold of the account, even if ended."),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists the open holds. `raftbook history export --what holds` writes the ended ones to a file."""
    names: dict[str, Any] = {"account": options.or_unset(account), "reference": options.or_unset(reference)}
    names |= {"to_account": options.or_unset(to_account), **read._asdict()}
    found = read_table(access, lambda client: of_account(client, account or to_account, client.holds(**names)))
    print_result(found, output, partial(FittingTable, "holds", HOLDS), partial(print_rows, HOLD_COLUMNS))


@app.command()
@options.grouped
def payment(
    *,
    reference: str = typer.Argument(metavar="REFERENCE", help="The reference of the payment, the list or the hold."),
    account: str | None = options.text("--account", "ACCOUNT", "The account that asks."),
    owner: str | None = options.text("--owner", "ACCOUNT", "The reference's owner, if that is another account."),
    from_time: int | None = options.text("--from", "TIME", "A time before the first try.", parser=options.bound),
    read: options.Read,
    access: Access,
    output: options.Output = None,
) -> None:
    """Shows what became of a payment or a hold: accepted, refused, open, captured, released, expired, or not found."""
    names: dict[str, Any] = {"account": options.or_unset(account), "owner": options.or_unset(owner), **read._asdict()}

    async def look_up(client: RaftbookClient) -> Payment:
        found = await client.payment(reference=reference, from_time=from_time, **names)
        if found["status"] in ("not_found", "unknown"):
            for name in dict.fromkeys((account, owner)):
                await warn_of_account(client, name)
        return found

    with own_words_for_gaps():
        found = talk(access, look_up)
    tell_gap(found.get("complete_from", 0))
    print_result(dict(found), output, payment_lines)
    if found["status"] == "unknown" and from_time is None:
        tell("it may be in the part that the history lacks; if it was first sent later, say when with --from TIME")
    if found["status"] in ("not_found", "unknown") and owner is None:
        tell("a reference belongs to the payer; for a payment that another account made, add --owner ACCOUNT")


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
