"""Declares every endpoint of the Binance API, with its HTTP route, its /ws-api method name and its parameters."""

from typing import Final

from raftbook.extras.binance.common.calls import (
    AMOUNT,
    END_TIME,
    FLAG,
    NUMBER,
    REQUIRED,
    START_TIME,
    TEXT,
    TEXTS,
    WHOLE_FORM,
    Parameter,
    Request,
    exact_number,
    matching,
    up_to,
    whole_number,
    word_of,
)
from raftbook.extras.binance.common.errors import (
    ILLEGAL_ID,
    INVALID_PEG,
    INVALID_PEG_OFFSET,
    INVALID_PREVENTION,
    INVALID_RESTRICTIONS,
    INVALID_SIDE,
    INVALID_TIME_IN_FORCE,
    INVALID_TYPE,
    INVALID_VALUE,
)
from raftbook.extras.binance.common.shapes import PEG_OFFSET_TYPE, PEGS, PREVENTIONS, SIDES
from raftbook.extras.binance.handlers import (
    account,
    klines,
    list_reads,
    lists,
    market,
    new_lists,
    new_orders,
    order_changes,
    order_reads,
    orders,
    tickers,
)
from raftbook.vocabulary.types import CLIENT_ORDER_ID_PATTERN, Role, TimeInForce

_KLINES: Final = {
    "symbol": REQUIRED,
    "interval": REQUIRED,
    "startTime": START_TIME,
    "endTime": END_TIME,
    "limit": up_to(1_000, 500),
    "timeZone": klines.TIME_ZONE,
}
_TRADES: Final = {"symbol": REQUIRED, "limit": up_to(1_000, 500)}
_PAGE: Final = {**_TRADES, "startTime": START_TIME, "endTime": END_TIME}
_SYMBOL: Final = {"symbol": REQUIRED, "symbolStatus": market.SYMBOL_STATUS}
_SYMBOLS: Final = {**_SYMBOL, "symbol": TEXT, "symbols": TEXTS}
_TICKERS: Final = {**_SYMBOLS, "type": matching("FULL|MINI")}

_MOST_PEG_OFFSET: Final = 100


def _read_delta(text: str) -> int:
    """Parses a whole number, also in the form 150.0, since Binance declares some of these parameters as decimals."""
    whole, _, fraction = text.partition(".")
    if fraction.strip("0"):
        raise ValueError(text)
    return whole_number(whole)


def _read_peg_offset(text: str) -> int:
    if (offset := whole_number(text)) > _MOST_PEG_OFFSET:
        raise ValueError(text)
    return offset


_KNOWN_NAME: Final = matching(CLIENT_ORDER_ID_PATTERN.pattern)
_CLIENT_ORDER_ID: Final = matching(r"[A-Za-z0-9._:/\-]{1,36}")._replace(fault=ILLEGAL_ID, form="^[a-zA-Z0-9-_]{1,36}$")
_RESTRICTIONS: Final = Parameter(word_of(order_changes.RESTRICTIONS), fault=INVALID_RESTRICTIONS)
_ORDER: Final = {
    "symbol": REQUIRED,
    "side": Parameter(word_of({word: side for side, word in SIDES.items()}), is_required=True, fault=INVALID_SIDE),
    "type": Parameter(word_of(new_orders.KINDS), is_required=True, fault=INVALID_TYPE),
    "timeInForce": Parameter(
        word_of({word: TimeInForce[word] for word in ("GTC", "IOC", "FOK")}), fault=INVALID_TIME_IN_FORCE
    ),
    "quantity": AMOUNT,
    "quoteOrderQty": AMOUNT,
    "price": AMOUNT,
    "stopPrice": AMOUNT,
    "icebergQty": AMOUNT,
    "newClientOrderId": _CLIENT_ORDER_ID,
    "newOrderRespType": matching("ACK|RESULT|FULL"),
    "selfTradePreventionMode": Parameter(
        word_of({word: mode for mode, word in PREVENTIONS.items()}), fault=INVALID_PREVENTION
    ),
    "strategyId": Parameter(exact_number, form=WHOLE_FORM),
    "strategyType": Parameter(exact_number, form=WHOLE_FORM),
    "trailingDelta": Parameter(_read_delta),
    "pegPriceType": Parameter(word_of({word: peg for peg, word in PEGS.items()}), fault=INVALID_PEG),
    "pegOffsetType": matching(PEG_OFFSET_TYPE)._replace(fault=INVALID_PEG_OFFSET),
    "pegOffsetValue": Parameter(_read_peg_offset, fault=INVALID_VALUE),
}
_NAMED_ORDER: Final = {"symbol": REQUIRED, "orderId": NUMBER, "origClientOrderId": _KNOWN_NAME}


def _new_list(path: str, name: str, form: new_lists.Form) -> Request:
    parameters = {name: _ORDER[name] for name in ("symbol", "newOrderRespType", "selfTradePreventionMode")}
    parameters |= {own: _ORDER[name] for names in form.orders for name, own in names.items()}
    handle = lists.placing(form)
    return Request(f"POST /api/v3/{path}", name, handle, Role.TRADE, **parameters, listClientOrderId=_CLIENT_ORDER_ID)


REQUESTS: Final = (
    Request("GET /api/v3/ping", "ping", market.ping),
    Request("GET /api/v3/time", "time", market.time),
    Request("GET /sapi/v1/system/status", "", market.system_status),
    Request(
        "GET /api/v3/exchangeInfo",
        "exchangeInfo",
        market.exchange_info,
        **_SYMBOLS,
        permissions=TEXTS,
        showPermissionSets=FLAG,
    ),
    Request("GET /sapi/v1/asset/assetDetail", "", market.asset_details, Role.READ, asset=TEXT),
    Request("GET /api/v3/executionRules", "executionRules", market.execution_rules, **_SYMBOLS),
    Request("GET /api/v3/referencePrice", "referencePrice", market.reference_price, symbol=REQUIRED),
    Request(
        "GET /api/v3/referencePrice/calculation", "referencePrice.calculation", market.reference_calculation, **_SYMBOL
    ),
    Request("GET /api/v3/depth", "depth", market.depth, **_SYMBOL, limit=up_to(5_000, 100)),
    Request("GET /api/v3/trades", "trades.recent", market.trades, **_TRADES),
    Request("GET /api/v3/historicalTrades", "trades.historical", market.trades, **_TRADES, fromId=NUMBER),
    Request(
        "GET /api/v3/historicalBlockTrades",
        "blockTrades.historical",
        market.block_trades,
        **_TRADES,
        fromId=NUMBER._replace(is_required=True),
    ),
    Request("GET /api/v3/aggTrades", "trades.aggregate", market.aggregate_trades, **_PAGE, fromId=NUMBER),
    Request("GET /api/v3/klines", "klines", klines.klines, **_KLINES),
    Request("GET /api/v3/uiKlines", "uiKlines", klines.klines, **_KLINES),
    Request("GET /api/v3/avgPrice", "avgPrice", tickers.average, symbol=REQUIRED),
    Request("GET /api/v3/ticker/24hr", "ticker.24hr", tickers.last_day, **_TICKERS),
    Request("GET /api/v3/ticker", "ticker", tickers.rolling, **_TICKERS, windowSize=tickers.WINDOW_SIZE),
    Request(
        "GET /api/v3/ticker/tradingDay", "ticker.tradingDay", tickers.trading_day, **_TICKERS, timeZone=klines.TIME_ZONE
    ),
    Request("GET /api/v3/ticker/price", "ticker.price", market.prices, **_SYMBOLS),
    Request("GET /api/v3/ticker/bookTicker", "ticker.book", market.book_tickers, **_SYMBOLS),
    Request("POST /api/v3/order", "order.place", orders.place, Role.TRADE, **_ORDER),
    Request("POST /api/v3/order/test", "order.test", orders.test, Role.TRADE, **_ORDER, computeCommissionRates=FLAG),
    Request(
        "DELETE /api/v3/order",
        "order.cancel",
        order_changes.cancel,
        Role.TRADE,
        **_NAMED_ORDER,
        newClientOrderId=_CLIENT_ORDER_ID,
        cancelRestrictions=_RESTRICTIONS,
    ),
    Request("DELETE /api/v3/openOrders", "openOrders.cancelAll", order_changes.cancel_all, Role.TRADE, symbol=REQUIRED),
    Request(
        "POST /api/v3/order/cancelReplace",
        "order.cancelReplace",
        order_changes.cancel_replace,
        Role.TRADE,
        **_ORDER,
        cancelReplaceMode=matching("STOP_ON_FAILURE|ALLOW_FAILURE")._replace(is_required=True),
        cancelOrderId=NUMBER,
        cancelOrigClientOrderId=_KNOWN_NAME,
        cancelNewClientOrderId=_CLIENT_ORDER_ID,
        cancelRestrictions=_RESTRICTIONS,
        orderRateLimitExceededMode=matching("DO_NOTHING|CANCEL_ONLY"),
    ),
    Request(
        "PUT /api/v3/order/amend/keepPriority",
        "order.amend.keepPriority",
        order_changes.amend,
        Role.TRADE,
        **_NAMED_ORDER,
        newQty=AMOUNT._replace(is_required=True),
        newClientOrderId=_KNOWN_NAME,
    ),
    _new_list("order/oco", "orderList.place", new_lists.OLD_OCO),
    _new_list("orderList/oco", "orderList.place.oco", new_lists.OCO),
    _new_list("orderList/oto", "orderList.place.oto", new_lists.OTO),
    _new_list("orderList/otoco", "orderList.place.otoco", new_lists.OTOCO),
    _new_list("orderList/opo", "orderList.place.opo", new_lists.OPO),
    _new_list("orderList/opoco", "orderList.place.opoco", new_lists.OPOCO),
    Request(
        "DELETE /api/v3/orderList",
        "orderList.cancel",
        lists.cancel,
        Role.TRADE,
        symbol=REQUIRED,
        orderListId=NUMBER,
        listClientOrderId=_KNOWN_NAME,
        newClientOrderId=_CLIENT_ORDER_ID,
    ),
    Request("GET /api/v3/order", "order.status", order_reads.order, Role.READ, **_NAMED_ORDER),
    Request("GET /api/v3/openOrders", "openOrders.status", order_reads.open_orders, Role.READ, symbol=TEXT),
    Request("GET /api/v3/allOrders", "allOrders", order_reads.all_orders, Role.READ, **_PAGE, orderId=NUMBER),
    Request("GET /api/v3/myTrades", "myTrades", account.trades, Role.READ, **_PAGE, orderId=NUMBER, fromId=NUMBER),
    Request(
        "GET /api/v3/order/amendments",
        "order.amendments",
        order_reads.amendments,
        Role.READ,
        **_TRADES,
        orderId=NUMBER._replace(is_required=True),
        fromExecutionId=NUMBER,
    ),
    Request(
        "GET /api/v3/myPreventedMatches",
        "myPreventedMatches",
        order_reads.prevented_matches,
        Role.READ,
        **_TRADES,
        preventedMatchId=NUMBER,
        orderId=NUMBER,
        fromPreventedMatchId=NUMBER,
    ),
    Request(
        "GET /api/v3/myAllocations",
        "myAllocations",
        account.allocations,
        Role.READ,
        **_PAGE,
        orderId=NUMBER,
        fromAllocationId=NUMBER,
    ),
    Request("GET /api/v3/myFilters", "myFilters", account.filters, Role.READ, symbol=REQUIRED),
    Request("GET /api/v3/account", "account.status", account.account, Role.READ, omitZeroBalances=FLAG),
    Request("GET /api/v3/account/commission", "account.commission", account.commission, Role.READ, symbol=REQUIRED),
    Request("GET /sapi/v1/asset/tradeFee", "", account.trade_fees, Role.READ, symbol=TEXT),
    Request("GET /api/v3/rateLimit/order", "account.rateLimits.orders", account.order_counts, Role.READ),
    Request(
        "GET /api/v3/orderList",
        "orderList.status",
        list_reads.order_list,
        Role.READ,
        orderListId=NUMBER,
        origClientOrderId=_KNOWN_NAME,
    ),
    Request("GET /api/v3/openOrderList", "openOrderLists.status", list_reads.open_lists, Role.READ),
    Request(
        "GET /api/v3/allOrderList",
        "allOrderLists",
        list_reads.all_lists,
        Role.READ,
        fromId=NUMBER,
        startTime=START_TIME,
        endTime=END_TIME,
        limit=up_to(1_000, 500),
    ),
)
