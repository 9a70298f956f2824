"""The output of `submit`, `cancel` and `replace` on a terminal: a report in a few sentences. Pure."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from decimal import Decimal
from typing import Final

lazy from rich.console import RenderableType
lazy from rich.text import Text

from cli.display.render import event_line, reason_words, report_view
from cli.display.tables import STYLES, Json, utc_time

_STATES: Final = {
    "open": "is in the book",
    "untriggered": "waits for its trigger",
    "inactive": "waits for its entry",
    "filled": "is filled",
    "canceled": "was canceled",
    "expired": "has expired",
    "rejected": "was refused",
}
_TERMS: Final = {
    "stop_price": "stop price {}",
    "trailing_percent": "trails by {} %",
    "display_quantity": "displays {} at a time",
    "expire_time": "expires at {:.19} UTC",
}
_TOLD_BY_STATE: Final = ("order_accepted", "order_replaced", "order_canceled", "order_activated", "order_triggered")
"""Events that get no line if they concern the report's own orders, since the summary of each order covers them."""


def order_summary(report: Json) -> RenderableType:
    if report["status"] not in ("accepted", "rejected") or "omitted" in report:
        return report_view(report)  # The full view also says where to find a pending report, or omitted events.
    text = Text("\n".join(_lines(report)))
    for word, meaning in (("bought", "buy"), ("sold", "sell"), ("canceled", "canceled"), ("refused", "rejected")):
        text.highlight_regex(rf"\b{word}\b", STYLES[meaning])
    return text


def _lines(report: Json) -> Iterator[str]:
    events = report["events"]
    if report.get("duplicate"):
        yield "duplicate: this order was sent before, and counts only once"
    if report["status"] == "rejected":
        yield f"refused: {reason_words(report)}"
        orders: Sequence[Json] = []
    else:
        orders = [report["order"]] if report.get("order") else report.get("orders", [])
    for order in orders:
        yield from _order_lines(order, events)
    own = {order["order_id"] for order in orders}
    for event in events:
        kind = event["event"]
        if kind == "trade":
            maker, taker = event["maker_order_id"], event["taker_order_id"]
            if own.isdisjoint((maker, taker)):
                traded = f"{event['quantity']} {event['symbol']} at {event['price']}"
                yield f"also traded: {traded} (orders {maker} and {taker})"
        elif kind.endswith("_rejected") or (kind in _TOLD_BY_STATE and event["order_id"] in own):
            continue
        elif kind in ("order_canceled", "order_triggered", "order_activated"):
            part = "the rest of " if Decimal(event["filled_quantity"]) else ""
            yield f"also {kind.removeprefix('order_')}: {part}{_name(event)} (order {event['order_id']})"
            yield from _reasons([event])
        elif kind == "order_restated":
            # An iceberg refresh or a move of a trailing stop does not change the quantity.
            if event["reason"] not in ("iceberg_refresh", "trailing"):
                yield f"order {event['order_id']} was changed to a quantity of {event['quantity']}"
                yield from _reasons([event])
        else:
            yield f"also: {event_line(event)}"


def _order_lines(order: Json, events: Sequence[Json]) -> Iterator[str]:
    """Yields a headline, and then the order's remainder, terms and fees."""
    number, status, filled = order["order_id"], order["status"], Decimal(order["filled_quantity"])
    own = [event for event in events if event.get("order_id") == number]
    fills = [(one, role) for one in events for role in ("maker", "taker") if one.get(f"{role}_order_id") == number]
    filled_now = sum(Decimal(trade["quantity"]) for trade, _ in fills)
    is_replaced = any(event["event"] == "order_replaced" for event in own)
    is_new_trade = bool(fills) and filled_now == filled and not is_replaced

    prices = {trade["price"] for trade, _ in fills}
    price = prices.pop() if len(prices) == 1 and filled_now == filled else f"an average of {order.get('average_price')}"
    traded = f"{'bought' if order['side'] == 'buy' else 'sold'} {filled:f} {order['symbol']} at {price}"
    if is_new_trade:
        yield f"{order['account']} {traded} (order {number}, {'filled' if status == 'filled' else 'partly filled'})"
    else:
        yield f"{'replaced: ' if is_replaced else ''}{_name(order)} {_STATES[status]} (order {number})"
        if filled:
            yield f"  in all, it has {traded}" + (f", {filled_now:f} of them just now" if fills else "")
    if filled and (rest := Decimal(order["quantity"]) - filled) > 0:
        limit = f" at {order['price']}" if status == "open" and "price" in order else ""
        yield f"  the remainder of {rest:f} {_STATES[status]}{limit}"
    # The order was sized by an amount of money, and the book ran out before that amount was traded.
    elif filled and status == "canceled":
        yield "  the remainder of its amount was canceled"
    yield from _reasons([event for event in own if event["event"] == "order_canceled"])
    if Decimal(order["leaves_quantity"]):
        for name in filter(order.get, _TERMS):
            yield "  " + _TERMS[name].format(utc_time(order[name]) if name == "expire_time" else order[name])
    yield from _fees(fills)


def _name(order: Json) -> str:
    """`bob's order to sell 10 ACME at 100.00`."""
    kind, limit = ("order", f" at {order['price']}") if "price" in order else ("market order", "")
    return f"{order['account']}'s {kind} to {order['side']} {order['quantity']} {order['symbol']}{limit}"


def _reasons(events: Sequence[Json]) -> list[str]:
    return [f"  reason: {reason_words(event)}" for event in events if event.get("reason") not in (None, "requested")]


def _fees(fills: Sequence[tuple[Json, str]]) -> list[str]:
    """Returns one line per asset with the order's total fees. `fills` has (trade, "maker" or "taker") pairs."""
    fees: defaultdict[str, Decimal] = defaultdict(Decimal)
    for trade, role in fills:
        fees[trade.get(f"{role}_fee_asset", "")] += Decimal(trade.get(f"{role}_fee", 0))
    return [f"  fee: {fee:f} {asset}".rstrip() for asset, fee in fees.items() if fee]
