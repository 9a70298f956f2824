"""`raftbook ranking`."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import typer

from cli.common import options
from cli.common.access import Access, talk
from cli.display.errors import WrongUsageError, tell
from cli.display.output import print_result
from cli.display.spreadsheet import RANKING_COLUMNS, print_rows
from cli.display.tables import ASK_STYLE, BID_STYLE, Cell, Column, FittingTable, Json
lazy from cli.extras.roster import with_people
lazy from raftbook.client import RaftbookClient
lazy from raftbook.client.values.documents import Ranking

app = typer.Typer()


def _profit(row: Json) -> Cell:
    profit = row["profit"]
    if profit is None or not profit.strip("0."):
        return profit or "unknown"
    return (profit, ASK_STYLE) if profit.startswith("-") else (f"+{profit}", BID_STYLE)


STANDINGS: Final = (
    Column("rank", "rank", right=True),
    Column("account", "account"),
    Column("name", "name", wrapped=True, rare=True),
    Column("value", "value", right=True),
    Column("profit", _profit, right=True),
    Column("without", "without", rare=True),
)


@app.command()
@options.grouped
def ranking(
    *,
    asset: str | None = options.text(
        "--in", "ASSET", "The currency of the values, such as USD. Default: the markets' common quote asset."
    ),
    settled: bool | None = typer.Option(
        None,
        "--settled/--at-market",
        help="--settled values unsettled contracts at cost; --at-market at their market price.",
    ),
    without: list[str] | None = options.text("--without", "ACCOUNT", "Leave out this account, such as a maker."),
    since: int | None = options.text(
        "--since", "TIME", "Leave out accounts first funded before this date or time.", parser=options.bound
    ),
    price: list[str] | None = options.text(
        "--price", "MARKET=PRICE", "Value an instrument at this price instead of its last trade, such as ACME=50."
    ),
    roster: str | None = options.text(
        "--roster", "FILE", "Show people's names from this roster file. Pseudonyms need the admin key that imported it."
    ),
    sheet: str | None = options.text("--sheet", "NAME", options.ROSTER_SHEET),
    named: list[str] | None = options.text("--column", "FIELD=COLUMN", options.ROSTER_COLUMN),
    encoding: str | None = options.text("--encoding", "NAME", options.ROSTER_ENCODING),
    read: options.Read,
    access: Access,
    output: options.OutputOrCsv = None,
) -> None:
    """Shows the value and the profit of each account, the best first.

    It needs an admin key, unless the nodes have `enabled = true` under `[ranking]`. That section also sets defaults for
    the options.
    """
    if roster is None and (sheet is not None or named or encoding is not None):
        raise WrongUsageError("--sheet, --column and --encoding describe the roster; add --roster FILE")
    prices = dict(one.partition("=")[::2] for one in price or ())
    if len(prices) < len(price or ()) or not all(prices.values()):
        raise WrongUsageError("--price takes MARKET=PRICE, once for each market, as in --price ACME=50")

    async def run(client: RaftbookClient) -> Ranking:
        return await client.ranking(
            asset, settled=settled, without=without or None, since=since, prices=prices, **read._asdict()
        )

    people: Mapping[str, Any] = {}
    if roster is None:
        ranked = talk(access, run)
    else:
        ranked, people = with_people(run, access, roster, sheet, named or [], encoding)
    found: dict[str, Any] = dict(ranked)
    columns: Sequence[str] = RANKING_COLUMNS
    if roster is not None:
        columns = (*columns, "name", "detail")
        for row in found["accounts"]:
            person = people.get(row["account"])
            row |= {"name": person and person.name, "detail": person and person.detail}
        if found["accounts"] and not any(row["name"] for row in found["accounts"]):
            tell(f"nobody of {roster} is in the ranking; for pseudonyms, use the admin key that imported it")
    if since and not found["accounts"]:
        tell("the ranking is empty, since every account got money before --since; give an earlier time")
    rows = (
        {**row, "asset": found["asset"], "without": ", ".join(row["unpriced"]) or None} for row in found["accounts"]
    )
    title = f"Ranking by {found['ranked_by']}, in {found['asset']}" + ", settled only" * ("settled" in found)
    print_result(found, output, lambda _: FittingTable(title, STANDINGS, rows), lambda _: print_rows(columns, rows))
    for warning in found["warnings"]:
        tell(warning)
