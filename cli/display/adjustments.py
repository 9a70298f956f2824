"""Corrections, dividends and questions as tables and sentences. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cli.display.tables import Column, FittingTable, Json
from cli.display.venue import moment

if TYPE_CHECKING:
    from rich.console import Group

_WORDS: Final = {
    "trade": "trade {trade_id} taken back: {symbol} {quantity} @ {price}",
    "settlement": "{symbol} settled at {price} instead of {former_price}",
    "question": "{question} is won by {winner}",
    "dividend": "dividend {reference}: {amount} {paid_asset} for each {asset}, from {from_account}",
}


def adjustment_words(adjustment: Json) -> str:
    kind = adjustment["adjustment_type"]
    if kind == "question" and "winner" not in adjustment:
        return f"{adjustment['question']} is void"
    return _WORDS[kind].format_map(adjustment)


ADJUSTMENTS: Final = (
    Column("id", "adjustment_id", right=True),
    Column("time (UTC)", lambda row: moment(row["made_at"]), rank=2),
    Column("what", adjustment_words, wrapped=True),
    Column("reason", "explanation", rank=1, rare=True, wrapped=True),
)
_AMOUNTS: Final = (Column("account", "account"), Column("amount", "amount", right=True), Column("asset", "asset"))
_ANSWERS: Final = (
    Column("symbol", "symbol"),
    Column("status", "status", rank=1),
    Column("bid", "bid", right=True, rank=2),
    Column("ask", "ask", right=True, rank=2),
    Column("last price", "last_price", right=True),
    Column("settled at", "settlement_price", right=True, rare=True),
)


def money_words(event: Json) -> str:
    """`alice gets 5.00 USD`, or `bob pays 5.00 USD`."""
    verb = "pays" if event["amount"].startswith("-") else "gets"
    return f"{event['account']} {verb} {event['amount'].removeprefix('-')} {event['asset']}"


def event_words(event: Json) -> str | None:
    """None for an event that is not part of a correction or a dividend."""
    kind = event.get("event")
    if kind == "adjustment_made":
        words = adjustment_words(event)
        return f"{words} (duplicate: it counts once)" if event.get("duplicate") else words
    if kind == "fill_corrected":
        fill = "{client_order_id} of {account}, {side} {quantity} {symbol} @ {price}".format_map(event)
        return f'fill of trade {event["trade_id"]} taken back: {fill}: "{event["explanation"]}"'
    if kind == "money_moved":
        about = event.get("symbol") or f"{event['reference']} on {event['dividend_asset']}"
        return f"{money_words(event)} ({event['cause'].replace('_', ' ')}, {about})"
    return None


def subject_lines(tried: Json) -> list[str]:
    """What a dry run is about."""
    lines = [f"{one['symbol']} would be settled at {one['price']}." for one in tried["results"]]
    if "trade" in tried:
        words = "The trade to take back: {buyer} bought {quantity} {symbol} at {price} from {seller}."
        lines.append(words.format_map(tried["trade"]))
    return lines


def dry_run_view(tried: Json) -> Group:
    from rich.console import Group
    from rich.text import Text

    is_duplicate = tried["outcome"] == "duplicate"
    first = "It was done before, and would change nothing." if is_duplicate else "A dry run: nothing has changed."
    titles = {"amounts": "each account would get", "shortfalls": "these accounts lack"}
    tables = [FittingTable(title, _AMOUNTS, tried[name]) for name, title in titles.items() if tried[name]]
    return Group(*map(Text, [first, *subject_lines(tried)]), *tables)


def questions_view(questions: Sequence[Json]) -> Group:
    from rich.console import Group
    from rich.text import Text

    parts: list[Text | FittingTable] = []
    for one in questions:
        result = f"won by {one['winner']}" if "winner" in one else one["status"]
        parts += [Text(f"{one['question']}, {result}: {one['title']}"), FittingTable(None, _ANSWERS, one["answers"])]
    return Group(*(parts or [Text("There are no questions; `raftbook question add` adds one.")]))
