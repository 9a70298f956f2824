"""The manual lists exactly those requests and streams of Binance's spot exchange that a node does not serve."""

import re
from pathlib import Path

from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.extras.binance.streams import stream_of
from raftbook.extras.binance.ws_api import OWN_REQUESTS

MANUAL = Path(__file__).parents[3] / "docs/reference/binance.md"

# As Binance documented them in July 2026.
OVER_HTTP = {
    "GET": """ping time exchangeInfo executionRules depth trades historicalTrades historicalBlockTrades aggTrades klines
        uiKlines avgPrice ticker/24hr ticker/tradingDay ticker/price ticker/bookTicker ticker referencePrice
        referencePrice/calculation account order openOrders allOrders orderList allOrderList openOrderList myTrades
        rateLimit/order myPreventedMatches myAllocations account/commission order/amendments myFilters""",
    "POST": """order order/test order/cancelReplace order/oco orderList/oco orderList/oto orderList/otoco orderList/opo
        orderList/opoco sor/order sor/order/test""",
    "DELETE": "order openOrders orderList",
    "PUT": "order/amend/keepPriority",
}
OVER_WEBSOCKET = """ping time exchangeInfo executionRules depth trades.recent trades.historical blockTrades.historical
    trades.aggregate klines uiKlines avgPrice ticker.24hr ticker.tradingDay ticker.price ticker.book ticker
    referencePrice referencePrice.calculation order.place order.test order.cancel openOrders.cancelAll
    order.cancelReplace order.amend.keepPriority orderList.place orderList.place.oco orderList.place.oto
    orderList.place.otoco orderList.place.opo orderList.place.opoco orderList.cancel sor.order.place sor.order.test
    account.status order.status openOrders.status allOrders orderList.status allOrderLists openOrderLists.status
    myTrades account.rateLimits.orders myPreventedMatches myAllocations account.commission order.amendments myFilters
    session.logon session.status session.logout session.subscriptions userDataStream.subscribe
    userDataStream.unsubscribe userDataStream.subscribe.signature"""
INTERVALS = "1s 1m 3m 5m 15m 30m 1h 2h 4h 6h 8h 12h 1d 3d 1w 1M"
OF_SYMBOLS = "referencePrice aggTrade trade blockTrade miniTicker ticker bookTicker avgPrice"
STREAMS = {
    *(f"spot@{kind}" for kind in OF_SYMBOLS.split()),
    *(f"spot@kline_{interval}{zone}" for interval in INTERVALS.split() for zone in ("", "@+08:00")),
    *(name for window in ("1h", "4h", "1d") for name in (f"spot@ticker_{window}", f"!ticker_{window}@arr")),
    *(f"spot@depth{levels}{speed}" for levels in ("", 5, 10, 20) for speed in ("", "@100ms")),
    "!miniTicker@arr",
    "!ticker@arr",  # Binance has retired these two, but clients still have them.
    "!bookTicker",
}


async def test_the_manual_lists_exactly_the_unsupported_requests_and_streams(service, node):
    paths = {f"{method} /api/v3/{path}" for method, paths in OVER_HTTP.items() for path in paths.split()}
    names = {*OVER_WEBSOCKET.split()}
    assert (len(paths), len(names)) == (48, 55)
    missing = paths - {f"{request.method} {request.path}" for request in REQUESTS}
    missing |= names - {request.name for request in REQUESTS} - OWN_REQUESTS.keys()
    missing |= {name for name in STREAMS if stream_of(service, name) is None}
    section = MANUAL.read_text().partition("\n## What is missing\n")[2].partition("\n## ")[0]
    assert f"serves {len(paths - missing)} of Binance's {len(paths)} requests" in section
    rows = [line for line in section.splitlines() if line.startswith("|")]
    assert {name for row in rows for name in re.findall("`([^`]+)`", row)} == missing
