"""Corrections, dividends and questions as tables and sentences. Pure."""

from collections.abc import Sequence
from typing import Final

lazy from rich.console import Group
lazy from rich.text import Text

from cli.display.tables import Column, FittingTable, Json
from cli.display.venue import moment

_WORDS: Final = {
    "trade": "trade {trade_id} busted: {symbol} {quantity} @ {price}",
    "settlement": "{symbol} settled at {price} instead of {former_price}",
    "dividend": "dividend {reference}: {amount} {paid_asset} for each {asset}, from {from_account}",
    "payment": "payment {reference}: {amount} {asset} from {from_account} to {to_account}",
    "refund": "{question} is refunded",
}


def adjustment_words(adjustment: Json) -> str:
    kind = adjustment["adjustment_type"]
    if kind == "question":
        return f"{adjustment['question']} is {_won_by(adjustment) or 'void'}"
    return _WORDS[kind].format_map(adjustment) if kind in _WORDS else str(kind)  # Later releases may add types.


def _won_by(result: Json) -> str | None:
    if "winner" not in result:
        return None
    texts = {one["answer"]: one.get("text") for one in result.get("answers", ())}
    return f"won by {' and '.join(texts.get(name) or name for name in result.get('winners', [result['winner']]))}"


def settled_at(contract: Json) -> str:
    """Formats a contract's result: its price, `refunded`, or the price with `(void)`."""
    word, price = contract.get("settled_as"), str(contract.get("settlement_price", ""))
    return f"{price} (void)" if word == "void" else word or price


ADJUSTMENTS: Final = (
    Column("id", "adjustment_id", right=True),
    Column("time (UTC)", lambda row: moment(row["made_at"]), rank=2),
    Column("what", adjustment_words, wrapped=True),
    Column("reason", "explanation", rank=1, rare=True, wrapped=True),
)
_AMOUNTS: Final = (Column("account", "account"), Column("amount", "amount", right=True), Column("asset", "asset"))
_ORDERS: Final = (
    *(Column(name, name) for name in ("account", "symbol", "side")),
    Column("open", "leaves_quantity", right=True),
    Column("price", "price", right=True),
    Column("order id", "order_id", right=True, rank=1),
)
_ANSWERS: Final = (
    Column("symbol", "symbol"),
    Column("answer", "text", rare=True, wrapped=True),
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
    """Describes an event of a correction or a dividend. Returns None for any other event."""
    kind = event.get("event")
    if kind == "adjustment_made":
        words = adjustment_words(event)
        return f"{words} (duplicate: it counts once)" if event.get("duplicate") else words
    if kind == "trade_broken":
        last = f"the last price is {event['last_price']}" if event.get("last_price") else "there is no last price"
        return "trade {trade_id} no longer stands: {symbol} {quantity} @ {price}; ".format_map(event) + last
    if kind == "fill_corrected":
        fill = "{client_order_id} of {account}, {side} {quantity} {symbol} @ {price}".format_map(event)
        return f'fill of trade {event["trade_id"]} busted: {fill}: "{event["explanation"]}"'
    if kind == "money_moved":
        about = event.get("symbol") or event.get("reference")
        if event["cause"] == "dividend":
            about = f"{about} on {event['dividend_asset']}"
        return f"{money_words(event)} ({event['cause'].replace('_', ' ')}, {about})"
    return None


def subject_lines(tried: Json) -> list[str]:
    """Returns the lines that describe what a dry run would do."""
    lines = [f"{one['symbol']} would be settled at {one['price']}." for one in tried["results"]]
    if "refund" in tried and tried["outcome"] == "possible":
        lines.append(f"{tried['refund']} would be refunded: its trading ends, and all stakes, gains and fees go back.")
    if "trade" in tried:
        words = "The trade to bust: {buyer} bought {quantity} {symbol} at {price} from {seller}."
        lines.append(words.format_map(tried["trade"]))
    for asset, amount in tried.get("debts", {}).items():
        lines.append(f"Accounts would owe {amount} {asset}, with what their orders hold. The venue risks this amount.")
    if "warning" in tried:
        lines.append(f"Warning: {tried['warning']}.")
    return lines


def dry_run_view(tried: Json) -> Group:
    is_duplicate = tried["outcome"] == "duplicate"
    first = "It was done before, and would change nothing." if is_duplicate else "A dry run: nothing has changed."
    titles = {
        "amounts": "each account would get",
        "shortfalls": "these accounts would owe" if "debts" in tried else "these accounts lack",
    }
    tables = [FittingTable(title, _AMOUNTS, tried[name]) for name, title in titles.items() if tried[name]]
    if tried.get("debtor_orders"):
        tables.append(FittingTable("their orders stay", _ORDERS, tried["debtor_orders"]))
    return Group(*map(Text, [first, *subject_lines(tried)]), *tables)


def questions_view(questions: Sequence[Json]) -> Group:
    parts: list[Text | FittingTable] = []
    for one in questions:
        result = _won_by(one) or one["status"]
        lines = [f"{one['question']}, {result}: {one['title']}"]
        times = {"Deadline": one.get("end_time"), "Edited": one.get("edited_at")}
        lines += [f"{label}: {moment(time)} UTC" for label, time in times.items() if time]
        lines += [f"Rules: {one['rules']}"] if "rules" in one else []
        columns = _ANSWERS[:-1] if one["status"] == "refunded" else _ANSWERS
        parts += [*map(Text, lines), FittingTable(None, columns, one["answers"])]
    return Group(*(parts or [Text("There are no questions; `raftbook question add` adds one.")]))
