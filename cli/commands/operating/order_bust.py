"""`raftbook correct trade --order-id`: one bust for each trade of an order, after a dry run of them all."""

from collections.abc import Sequence
from decimal import Decimal

import typer
lazy from rich.text import Text

from cli.common.access import Access, talk
from cli.common.confirmation import ask_first
from cli.display.adjustments import event_words, money_words
from cli.display.errors import ExitCode, tell
from cli.display.output import OutputFormat, print_result
from cli.display.tables import Json
from raftbook.errors import ProblemError
lazy from raftbook.client import RaftbookClient


def bust_order(
    order_id: int, fields: Json, access: Access, output: OutputFormat | None, *, dry_run: bool, yes: bool
) -> None:
    """Busts all trades of an order. Exits with 1 if a bust is refused, and sends none if the dry run fails."""
    given = {name: value for name, value in fields.items() if value is not None}
    trade_ids = talk(access, lambda client: _trades_of(client, order_id))
    commands = [{"op": "correct_trade", "trade_id": trade_id, **given} for trade_id in trade_ids]
    reports: Sequence[Json] = talk(access, lambda client: client.dry_run_many(commands))
    _exit_if_refused(trade_ids, reports, "would be refused, so none was sent")
    if dry_run:
        print_result(reports, output, lambda tried: Text(f"A dry run: nothing has changed.\n{_summary(tried)}"))
        return

    async def consequence(_: RaftbookClient) -> str:
        return f"This would happen:\n{_summary(reports)}\nIt cannot be undone."

    ask_first(consequence, access, yes=yes)
    reports = talk(access, lambda client: client.submit_many(commands))
    print_result(reports, output, lambda done: Text(_summary(done)))
    _exit_if_refused(trade_ids, reports, "were refused; run the same command again for them")


async def _trades_of(client: RaftbookClient, order_id: int) -> list[int]:
    """Returns the order's trade ids, newest first.

    Busting in that order takes positions back through earlier states.
    """
    order = await client.order(order_id=order_id, consistency="linearizable")
    fills = await client.fills(account=order["account"], order_id=order_id, limit="all", at_least=client.log_index)
    if sum(Decimal(fill["quantity"]) for fill in fills) < Decimal(order["filled_quantity"]):
        raise ProblemError(
            404,
            "unknown_trade",
            f"this node's history lacks trades of order {order_id}; give the --url of another node",
        )
    if not fills:
        raise ProblemError(404, "unknown_trade", f"order {order_id} has no trades; `raftbook fills` shows order ids")
    return sorted({fill["trade_id"] for fill in fills}, reverse=True)


def _summary(reports: Sequence[Json]) -> str:
    """Describes the busted trades, each account's net amount, and the warnings."""
    lines: list[str | None] = []
    totals: dict[tuple[str, str], Decimal] = {}
    for event in (event for report in reports for event in report["events"]):
        if event["event"] == "adjustment_made":
            lines.append(event_words(event))
        elif event["event"] == "money_moved":
            key = event["account"], event["asset"]
            totals[key] = totals.get(key, 0) + Decimal(event["amount"])
    for (account, asset), amount in sorted(totals.items()):
        lines.append(money_words({"account": account, "asset": asset, "amount": f"{amount:f}"}))
    lines += dict.fromkeys(report.get("warning") for report in reports)
    return "\n".join(filter(None, lines))


def _exit_if_refused(trade_ids: list[int], reports: Sequence[Json], words: str) -> None:
    refused = [(one, report) for one, report in zip(trade_ids, reports, strict=True) if report["status"] != "accepted"]
    if refused:
        trade_id, report = refused[0]
        detail = (report.get("detail") or report["reason"]).replace("set allow_debt", "add --allow-debt")
        tell(f"{len(refused):,} of {len(reports):,} busts {words}; trade {trade_id}: {detail}")
        raise typer.Exit(ExitCode.FAILED)
