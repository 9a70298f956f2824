"""`raftbook submit`, `cancel`, `cancel-all`, `cancel-after`, `replace` and `orders`."""

from functools import partial
from typing import Annotated, Any, Final

import typer

from cli.common import options
from cli.common.access import Access, talk
from cli.common.diagnosis import of_account
from cli.common.linked_orders import Links, list_of
from cli.common.order_words import BOTH_FORMS, with_words
from cli.common.submission import WAIT_S, submit_and_report, submits
from cli.display.errors import WrongUsageError, option_of
from cli.display.output import OutputFormat, print_result
from cli.display.render import ORDERS
from cli.display.spreadsheet import print_orders
from cli.display.tables import FittingTable
from raftbook.vocabulary.commands import CancelAfter, CancelAll, CancelOrder, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.types import OrderStatus, Side
lazy from cli.common.decimals import NodeDecimals
lazy from cli.common.dry_run import dry_run_order
lazy from cli.extras.files.bulk_submission import submit_file
lazy from cli.extras.files.dry_run import dry_run_file
lazy from cli.extras.files.order_file import FileOptions

app = typer.Typer()

WITH_FILE: Final = (
    *("words", "file", "batch", "resume", "from_line", "sheet", "named", "op", "allow_doubtful", "dry_run", "output"),
    *("account", "asset", *Access._fields),
)
"""Parameters of `submit` that go with --file."""
CHANGES: Final = ("price", "quantity", "stop_price", "display_quantity", "expire_time")
"""What `replace` can change."""
ORDER_NAME: Final = {
    "client_order_id": "The id that the client gave the order.",
    "order_id": "The order id that the exchange assigned.",
    "symbol": "The order's instrument. Needed if several shards have an order with this id.",
    "account": "The order's account. Default: your API key's only account, otherwise `default`.",
}
OWN_ACCOUNT: Final = "The account. It may be left out if your API key has only one account."

Order = Annotated[
    Any,
    options.fields_of_command(
        NewOrder,
        account=f"{ORDER_NAME['account']} For a table of payments: the account of all rows, such as the payer.",
        client_order_id="Your id for the order or linked group. If a submission fails, repeat it with the same id.",
        order_type="The order type (default: limit). limit and stop_limit need --price; stop and stop_limit need "
        "--stop-price or --trailing-percent.",
        time_in_force="Time in force. Default: ioc for market orders, gtd with --expire-time, otherwise gtc.",
        post_only="Refuse the order if it would trade at once.",
        self_trade_prevention="What to do instead of trading with your own order. Default: the instrument's mode.",
    ),
]
Replacement = Annotated[Any, options.fields_of_command(ReplaceOrder, **ORDER_NAME)]


@app.command()
@options.grouped
def submit(
    *,
    context: typer.Context,
    words: list[str] | None = typer.Argument(None, metavar="ORDER", help="The order, such as buy 10 ACME @ 100."),
    order: Order,
    links: Links,
    wait: str = options.choice(
        "--wait",
        ["committed", "pending"],
        "When to return: with the result (committed), or once the node has the order (pending).",
        default="committed",
    ),
    timeout_s: float = options.duration("--timeout", "How many seconds to wait for the result.", default=WAIT_S),
    dry_run: bool = options.flag("--dry-run", "Submit nothing. Estimate what would happen with the book as it is."),
    file: str | None = options.text(
        "--file", "FILE", "Submit the orders or payments in this JSON, CSV, Excel or FIX file. - is standard input."
    ),
    batch: str | None = options.text(
        "--batch",
        "NAME",
        "With --file: a name for this run. Submit the same file under a new name to enter its orders again.",
    ),
    resume: bool = options.flag(
        "--resume", "With --file: continue an earlier run, and skip the orders that it entered."
    ),
    from_line: int = options.number("--from-line", "With --file: skip the lines before this one.", default=1),
    sheet: str | None = options.text("--sheet", "NAME", "With --file: the sheet of the workbook to read."),
    named: list[str] | None = options.text("--column", "FIELD=COLUMN", "Maps a field to a column, as in price=Bid."),
    op: str | None = options.choice(
        "--op", ["deposit", "withdraw", "transfer"], "With --file: all rows of the table are such payments."
    ),
    asset: str | None = options.text("--asset", "ASSET", "With --file: the asset of all payments."),
    allow_doubtful: bool = options.flag(
        "--allow-doubtful", "With --file: also send doubtful rows, such as those with an empty account or an old date."
    ),
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Submits one order, or all orders of a file with --file.

    Example: `raftbook submit buy 10 ACME @ 100 --account alice`

    For one order, it prints the report. The exit code is 1 if the order was refused and 3 if the outcome is unknown.
    In that case submit the order again with the same client order id: it is executed only once.

    --take-profit, --stop-loss and --or-stop link other orders to it. All are entered together, or none.

    For a file, it prints one report per order, in the order of the file, and progress on standard error.
    """
    if dry_run and output is OutputFormat.CSV:
        raise WrongUsageError("--dry-run has no csv output; use -o json or -o table")
    if words and file is not None:
        raise WrongUsageError("give either an order or --file, but not both")
    if words:
        order = with_words(order, words)
    if file is not None:
        _check_options_with_file(context)
        given = FileOptions(batch, resume, from_line, sheet, named or (), allow_doubtful, op, order["account"], asset)
        if dry_run:
            dry_run_file(file, given, access=access, output=output)
        else:
            submit_file(file, given, access=access, output=output)
        return
    if batch is not None or resume or from_line > 1 or sheet is not None or named or op or asset or allow_doubtful:
        raise WrongUsageError(
            "--column, --op, --asset, --batch, --resume, --from-line, --sheet and --allow-doubtful need --file; add a "
            "file, or leave them out"
        )
    has_amount = order["spend"] is not None or order["proceeds"] is not None
    for name in ("symbol", "side") if has_amount else ("symbol", "side", "quantity"):
        if order[name] is None:
            raise WrongUsageError(f"--{name} is missing; {BOTH_FORMS}, or give a --file of orders")
    linked = list_of(order, links, NodeDecimals(access))
    if dry_run:
        dry_run_order(linked or {"op": "new", **order}, access=access, output=output)
    else:
        wait_s = timeout_s if wait == "committed" else 0.0
        kind, is_new = NewList if linked else NewOrder, order["client_order_id"] is None
        submit_and_report(kind, linked or order, access=access, output=output, wait_s=wait_s, has_new_id=is_new)


def _check_options_with_file(context: typer.Context) -> None:
    """Refuses options that have no effect with --file, since the file supplies all fields of its orders."""
    for parameter in context.command.params:
        source = context.get_parameter_source(parameter.name or "")
        is_given = source is not None and source.name == "COMMANDLINE"
        if is_given and parameter.name not in WITH_FILE:
            raise WrongUsageError(f"{parameter.opts[0]} has no effect with --file; leave it out")


submits(
    app,
    "cancel",
    CancelOrder,
    "Cancels one order, given by --client-order-id or --order-id, and any orders linked to it.",
    **ORDER_NAME,
)
submits(
    app,
    "cancel-all",
    CancelAll,
    "Cancels all open orders of an account, including stop, take-profit and stop-loss orders.",
    account=OWN_ACCOUNT,
    symbol="Only this instrument.",
    side="Only this side.",
)
submits(
    app,
    "cancel-after timeout_s",
    CancelAfter,
    """Cancels all orders of an account after some seconds, unless you repeat the command in time.

    A trading program that repeats it leaves no orders behind when it fails.
    """,
    account=OWN_ACCOUNT,
    timeout_s="Seconds until the cancel, up to 86400; 0 stops the timer.",
)


@app.command()
@options.grouped
def replace(*, order: Replacement, access: Access, output: options.OutputOrCsv = None) -> None:
    """Changes an open order.

    The order keeps its place in the queue only if the sole change is a lower quantity.
    """
    if all(order[name] is None for name in CHANGES):
        raise WrongUsageError(f"nothing to change; give one or more of {', '.join(map(option_of, CHANGES))}")
    submit_and_report(ReplaceOrder, order, access=access, output=output)


@app.command()
@options.grouped
def orders(
    *,
    account: str | None = options.text("--account", "ACCOUNT", "Only orders of this account."),
    symbol: options.SymbolFilter = None,
    side: str | None = options.choice("--side", [side.label for side in Side], "Only this side.", field="side"),
    status: str = options.choice(
        "--status",
        [*(status.label for status in OrderStatus), "all"],
        "Only orders with this status. open includes untriggered stops, and inactive take-profit and stop-loss orders.",
        default="open",
    ),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Lists open orders, or orders with another --status."""
    found = talk(
        access,
        lambda client: of_account(
            client,
            account,
            client.orders(account=options.or_unset(account), symbol=symbol, side=side, status=status, **read._asdict()),
        ),
    )
    title = f"orders: {len(found):,}" if status == "all" else f"{status} orders: {len(found):,}"
    print_result(found, output, partial(FittingTable, title, ORDERS), print_orders)
