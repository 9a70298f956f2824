"""Binance's request weights, as documented in July 2026. Requests are named as on /ws-api."""

from collections.abc import Mapping
from typing import Final

FREE_IF_DONE: Final = frozenset(
    [
        "order.place",
        "order.cancel",
        "order.cancelReplace",
        "openOrders.cancelAll",
        "orderList.place",
        "orderList.place.oco",
        "orderList.place.oto",
        "orderList.place.otoco",
        "orderList.place.opo",
        "orderList.place.opoco",
        "orderList.cancel",
    ]
)
"""The requests whose weight is 0 if they succeed, and 1 if they fail."""
CONNECTION_WEIGHT: Final = 2
"""The weight of a new connection to /ws-api."""

_NAMES: Final = {
    1: "ping time",
    2: """klines uiKlines avgPrice referencePrice referencePrice.calculation session.logon session.status
        session.logout session.subscriptions userDataStream.subscribe userDataStream.subscribe.signature
        userDataStream.unsubscribe""",
    4: "trades.aggregate order.amend.keepPriority order.status orderList.status order.amendments",
    6: "openOrderLists.status",
    20: "exchangeInfo account.status allOrders allOrderLists myAllocations account.commission",
    25: "trades.recent trades.historical blockTrades.historical",
    40: "account.rateLimits.orders myFilters",
}
_FIXED: Final = {name: weight for weight, names in _NAMES.items() for name in names.split()}


def weight_of(name: str, given: Mapping[str, str]) -> int | None:
    """Returns a request's weight, or None if the spot API lacks it. `given` are its unvalidated parameters."""
    if name in FREE_IF_DONE:
        return 1
    symbols = 1 if "symbol" in given else given["symbols"].count(",") + 1 if "symbols" in given else None
    match name:
        case "depth":
            limit = given.get("limit", "")
            levels = int(limit[:9]) if limit.isascii() and limit.isdigit() else 100
            return 5 if levels <= 100 else 25 if levels <= 500 else 50 if levels <= 1_000 else 250
        case "executionRules":
            return 40 if symbols is None else min(40, 2 * symbols)
        case "ticker.24hr":
            return 80 if symbols is None or symbols > 100 else 40 if symbols > 20 else 2
        case "ticker" | "ticker.tradingDay":
            return min(200, 4 * (symbols or 1))
        case "ticker.price" | "ticker.book":
            return 2 if "symbol" in given else 4
        case "order.test":
            return 20 if given.get("computeCommissionRates") == "true" else 1
        case "openOrders.status":
            return 6 if "symbol" in given else 80
        case "myTrades":
            return 5 if "orderId" in given else 20
        case "myPreventedMatches":
            return 20 if "orderId" in given else 2
    return _FIXED.get(name)
