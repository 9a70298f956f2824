"""With `[binance] exchange_info`, as in a sandbox, a node refuses and answers as Binance's documents say.

A request is written as `METHOD path name=value ...`. The symbol is BTCUSDT unless it is named, and its price is 60,000.
"""

import json
import re
from contextlib import AsyncExitStack
from decimal import Decimal

import httpx2
import pytest
from msgspec.structs import replace
from websockets.asyncio.client import connect

from raftbook.cluster.config.binance_rules import Rules, parse_rules
from raftbook.cluster.config.cluster import BinanceConfig
from raftbook.cluster.config.cluster_file import dumps, parse_config
from raftbook.errors import ConfigError
from raftbook.extras.binance.common.calls import number
from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.extras.sandbox.market.markets import (
    assets_for,
    for_prices,
    instrument_of,
    pairs_of,
    usual_rules,
    values_of,
)
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import Deposit, NewOrder, RaiseLevel
from raftbook.vocabulary.types import NEWEST_LEVEL, OrderType, Side, TimeInForce
from tests.extras.binance.signing import Trader, done
from tests.extras.binance.ws_client import open_ws
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import serve

USUAL = Rules(tuple(usual_rules()))
SIGNED = {(request.method, request.path) for request in REQUESTS if request.role is not None}
DAY_MS = 86_400_000

BUY = "POST order side=BUY type=LIMIT timeInForce=GTC quantity=0.01 price=59000"
SELL = f"{BUY} side=SELL price=61000"
MARKET = "POST order side=BUY type=MARKET"
STOP = "POST order side=SELL type=STOP_LOSS quantity=0.01"
STOP_LIMIT = f"{SELL} type=STOP_LOSS_LIMIT stopPrice=58000 price=57000"
ICEBERG = f"{BUY} icebergQty=0.005"
REPLACE = BUY.replace("order", "order/cancelReplace cancelReplaceMode=STOP_ON_FAILURE cancelOrigClientOrderId=mine")
AMEND = "PUT order/amend/keepPriority origClientOrderId=mine"
MINE = f"{BUY} newClientOrderId=mine"
OLD_OCO = "POST order/oco side=SELL quantity=0.01 price=61000 stopPrice=58000"
OCO = (
    "POST orderList/oco side=SELL quantity=0.01 aboveType=LIMIT_MAKER abovePrice=61000 "
    "belowType=STOP_LOSS_LIMIT belowStopPrice=58000 belowPrice=57000 belowTimeInForce=GTC"
)
_ENTRY = "workingSide=BUY workingType=LIMIT_MAKER workingPrice=59000 workingQuantity=0.01 pendingSide=SELL"
OPO = f"POST orderList/opo {_ENTRY} pendingType=LIMIT_MAKER pendingPrice=61000"
OTO = f"{OPO.replace('opo', 'oto')} pendingQuantity=0.01"
OPOCO = (
    f"POST orderList/opoco {_ENTRY} pendingAboveType=LIMIT_MAKER pendingAbovePrice=61000 "
    "pendingBelowType=STOP_LOSS pendingBelowStopPrice=58000"
)
OTOCO = f"{OPOCO.replace('opoco', 'otoco')} pendingQuantity=0.01"


class Market:
    """A node with the instruments of these rules. Unless it `has_rules`, it is an ordinary strict node."""

    def __init__(self, rules: Rules, *, has_rules: bool) -> None:
        binance = BinanceConfig(enabled=True, strict=True, exchange_info=rules.to_text() if has_rules else None)
        self.service = MemoryNode(replace(make_config(), binance=binance))
        instruments = [*map(instrument_of, rules.symbols)]
        assets = assets_for(instruments, values_of(pairs_of(instruments), {}))
        self.service.execute(RaiseLevel(NEWEST_LEVEL))
        self.service.execute(*assets, *instruments)
        for account in ("bot", "other"):
            amounts = {one.asset: "1000" if one.asset in ("BTC", "ETH") else "100000000" for one in assets}
            self.service.execute(*(Deposit(account, name, number(amount), name) for name, amount in amounts.items()))
        self.enter("BTCUSDT", BUY="60000", SELL="60000", account_of_sell="bot", quantity="0.001")
        self.enter("BTCUSDT", BUY="59990", SELL="60010")
        self.app = NodeApp(self.service)
        self.client = httpx2.AsyncClient(transport=httpx2.ASGITransport(self.app), base_url="http://localhost")
        self.bot = Trader(self.client, self.service, "bot")

    def enter(self, symbol: str, account_of_sell: str = "other", quantity: str = "50", **prices: str) -> None:
        for side, price in prices.items():
            account, name = account_of_sell if side == "SELL" else "other", f"o{self.service.taken}"
            terms = OrderType.LIMIT, TimeInForce.GTC, number(price), number(quantity)
            self.service.execute(NewOrder(symbol, account, name, Side[side], *terms))

    async def ask(self, request: str) -> httpx2.Response:
        """A later value of a parameter replaces an earlier one, and `-` leaves it out."""
        method, path, *pairs = request.split()
        given = {"symbol": "BTCUSDT"} | dict(pair.split("=") for pair in pairs)
        given = {name: value for name, value in given.items() if value != "-"}
        if (method, f"/api/v3/{path}") in SIGNED:
            return await self.bot.ask(method, path, **given)
        return await self.client.get(f"/api/v3/{path}", params=given)

    async def outcome(self, request: str) -> str:
        answer = await self.ask(request)
        return "accepted" if answer.is_success else "{code} {msg}".format(**answer.json())


@pytest.fixture
async def market_with():
    async with AsyncExitStack() as stack:

        async def make(rules: Rules = USUAL, *, has_rules: bool = True) -> Market:
            market = Market(rules, has_rules=has_rules)
            await stack.enter_async_context(market.client)
            return market

        yield make


def changed(*filters: dict, exchange: tuple[dict, ...] = (), **fields: object) -> Rules:
    """The usual rules. In BTCUSDT, `filters` replace those of their types."""
    document = json.loads(USUAL.to_text())
    first = document["symbols"][0]
    first |= {"filters": [*{one["filterType"]: one for one in (*first["filters"], *filters)}.values()], **fields}
    return parse_rules(json.dumps({**document, "exchangeFilters": exchange}))


def failure(filter_type: str) -> str:
    return f"-1013 Filter failure: {filter_type}"


def illegal(name: str, form: str = r"^([0-9]{1,20})(\.[0-9]{1,20})?$") -> str:
    return f"-1100 Illegal characters found in parameter '{name}'; legal range is '{form}'."


def either(first: str, second: str) -> str:
    return f"-1102 Param '{first}' or '{second}' must be sent, but both were empty/null!"


def too_precise(name: str) -> str:
    return f"-1111 Parameter '{name}' has too much precision."


COMBINATION = "-1128 Combination of optional parameters invalid."
TOO_LONG = "-1127 More than 24 hours between startTime and endTime."
RESERVED = "-1134 strategyType was less than 1000000."
WHOLE = "^[0-9]{1,20}$"

ONLY_BINANCE_REFUSES = {
    f"{BUY} quantity=1e-2": illegal("quantity"),
    f"{OCO} belowPrice=5.7e4": illegal("belowPrice"),
    f"{BUY} newClientOrderId=a.b": illegal("newClientOrderId", "^[a-zA-Z0-9-_]{1,36}$"),
    f"{OTO} listClientOrderId=a:b": illegal("listClientOrderId", "^[a-zA-Z0-9-_]{1,36}$"),
    f"{BUY} recvWindow=5000.0001": too_precise("recvWindow"),
    f"{BUY} strategyType=999999": RESERVED,
    f"{OTOCO} pendingAboveStrategyType=5": RESERVED,
    f"{BUY} strategyId=9223372036854775808": "-1108 Parameter 'strategyId' overflowed.",
    f"{STOP} type=TAKE_PROFIT stopPrice=1000000.01": failure("PRICE_FILTER"),
    f"{BUY} price=11999.99": failure("PERCENT_PRICE_BY_SIDE"),
    f"{STOP_LIMIT} price=11999.99": failure("PERCENT_PRICE_BY_SIDE"),
    f"{OCO} belowPrice=11000": failure("PERCENT_PRICE_BY_SIDE"),
    f"{OTO} pendingPrice=300000.01": failure("PERCENT_PRICE_BY_SIDE"),
    f"{OPO} pendingPrice=300000.01": failure("PERCENT_PRICE_BY_SIDE"),
    f"{MARKET.replace('order', 'order/test')} quantity=100.00001": failure("MARKET_LOT_SIZE"),
    f"{MARKET.replace('order', 'order/test')} quoteOrderQty=6000001": failure("MARKET_LOT_SIZE"),
    f"{STOP} stopPrice=58000 quantity=101": failure("MARKET_LOT_SIZE"),
    f"{OTOCO} pendingQuantity=0.00009 pendingBelowStopPrice=50000": failure("NOTIONAL"),
    f"{STOP} trailingDelta=9": failure("TRAILING_DELTA"),
    f"{OCO} belowTrailingDelta=2001": failure("TRAILING_DELTA"),
    f"GET allOrders startTime=1 endTime={DAY_MS + 2}": TOO_LONG,
    f"GET myTrades startTime=1 endTime={DAY_MS + 2}": TOO_LONG,
    f"GET myAllocations startTime=1 endTime={DAY_MS + 2}": TOO_LONG,
    f"GET allOrderList symbol=- startTime=1 endTime={DAY_MS + 2}": TOO_LONG,
    "GET myTrades fromId=1 startTime=1": COMBINATION,
    "GET myTrades orderId=1 endTime=1": COMBINATION,
    "GET myAllocations fromAllocationId=1 startTime=1": COMBINATION,
    "GET myPreventedMatches orderId=1 limit=5": COMBINATION,
    "GET aggTrades fromId=1 startTime=1": COMBINATION,
    "GET exchangeInfo permissions=SPOT": COMBINATION,
    "GET exchangeInfo symbolStatus=TRADING": COMBINATION,
    'GET ticker/price symbol=- symbols=["BTCUSDT","BTCUSDT"]': "-1151 Symbol is present multiple times in the list.",
}
ALL_REFUSE = {
    f"{BUY} price=-1": illegal("price"),
    f"{BUY} price=59,000": illegal("price"),
    "GET order orderId=1.0": illegal("orderId", WHOLE),
    "GET myTrades startTime=1700000000000.5": illegal("startTime", WHOLE),
    "GET depth limit=ten": illegal("limit", WHOLE),
    "GET order": either("origClientOrderId", "orderId"),
    "DELETE order": either("origClientOrderId", "orderId"),
    "DELETE orderList": either("listClientOrderId", "orderListId"),
    f"{REPLACE} cancelOrigClientOrderId=-": either("cancelOrigClientOrderId", "cancelOrderId"),
    MARKET: either("quantity", "quoteOrderQty"),
    STOP: either("stopPrice", "trailingDelta"),
    f"{BUY} symbol=": "-1102 Mandatory parameter 'symbol' was not sent, was empty/null, or malformed.",
    f"{BUY} recvWindow=60001": "-1102 'recvWindow' contains unexpected value. Cannot be greater than 60000.",
    f"{BUY} icebergQty=": "-1105 Parameter 'icebergQty' was empty.",
    f"{BUY} quantity=92233720369": "-1108 Parameter 'quantity' overflowed.",
    f"{BUY} quantity=0.0016665277893508875": too_precise("quantity"),
    f"{OTO} pendingPrice=61000.000000001": too_precise("pendingPrice"),
    f"{AMEND} newQty=0.000000001": too_precise("newQty"),
    f"{BUY} newClientOrderId=": "-1118 New client order ID was empty.",
    "GET order origClientOrderId=": "-1119 Original client order ID was empty.",
    f"{OLD_OCO} stopLimitPrice=57000": f"{COMBINATION} Recommendation: 'stopLimitTimeInForce' should also be sent.",
    "GET ticker/24hr type=SMALL": "-1139 Invalid ticker type.",
    f"{OCO} belowIcebergQty=0.005 belowTimeInForce=IOC": (
        "-1160 Parameter 'belowIcebergQty' is not supported if aboveTimeInForce/belowTimeInForce is not GTC."
    ),
    f"{ICEBERG} timeInForce=IOC": "-1014 Unsupported order combination.",
    f"{BUY} quantity=0.000": "-1013 Invalid quantity.",
    f"{BUY} price=0": "-1013 Invalid price.",
    f"{BUY} price=59000.001": failure("PRICE_FILTER"),
    f"{OLD_OCO} stopPrice=58000.001": failure("PRICE_FILTER"),
    f"{SELL} price=300000.01": failure("PERCENT_PRICE_BY_SIDE"),
    f"{BUY} quantity=0.00169492": failure("LOT_SIZE"),
    f"{BUY} quantity=9000.00001": failure("LOT_SIZE"),
    f"{BUY} icebergQty=0.005001": failure("LOT_SIZE"),
    f"{BUY} quantity=0.01001 icebergQty=0.0001": failure("ICEBERG_PARTS"),
    f"{BUY} quantity=0.00008": failure("NOTIONAL"),
    f"{BUY} quantity=153": failure("NOTIONAL"),
    f"{BUY} quantity=0.00008 price=- pegPriceType=PRIMARY_PEG": failure("NOTIONAL"),
    f"{MARKET} quantity=0.00008": failure("NOTIONAL"),
    f"{MARKET} quoteOrderQty=4.99": failure("NOTIONAL"),
    f"{REPLACE} quantity=0.00008": failure("NOTIONAL"),
    f"{AMEND} newQty=0.00008": failure("NOTIONAL"),
    f"{AMEND} newQty=0.005001": failure("LOT_SIZE"),
    f"{BUY} icebergQty=0.02": "-2010 IcebergQty exceeds QTY.",
    "GET order orderId=5 origClientOrderId=other": "-2039 Client order ID is not correct for this order ID.",
}
ALL_ACCEPT = (
    *(OLD_OCO, OTO, OPOCO, OPO, f"{BUY} quantity=0.0100000000 recvWindow=5000.001 strategyType=1000000"),
    *(f"{BUY} price=12000", f"{SELL} price=300000", f"{BUY} price=50000 quantity=0.0001", f"{BUY} icebergQty=0.0001"),
    *(f"{STOP} trailingDelta=10", f"{STOP} trailingDelta=2000", f"{BUY} price=- pegPriceType=PRIMARY_PEG"),
    *(f"{MARKET.replace('order', 'order/test')} quantity=100", f"{MARKET} quoteOrderQty=5", f"{AMEND} newQty=0.005"),
    *(f"GET myTrades startTime=1 endTime={DAY_MS + 1}", "GET myTrades orderId=1 fromId=1", REPLACE),
)


async def outcomes(market: Market, requests) -> dict[str, str]:
    done(await market.ask(MINE))
    return {request: await market.outcome(request) for request in requests}


async def test_the_default_markets_refuse_what_binance_refuses(market_with):
    expected = ONLY_BINANCE_REFUSES | ALL_REFUSE | dict.fromkeys(ALL_ACCEPT, "accepted")
    assert await outcomes(await market_with(), expected) == expected


async def test_a_strict_node_without_sandbox_rules_accepts_orders_that_binance_refuses(market_with):
    expected = dict.fromkeys((*ONLY_BINANCE_REFUSES, *ALL_ACCEPT), "accepted")
    assert await outcomes(await market_with(has_rules=False), expected) == expected


def unsupported(words: str) -> str:
    return f"-2010 {words} orders are not supported for this symbol."


def counting(filter_type: str, name: str, limit: int) -> Rules:
    one = {"filterType": filter_type, name: limit}
    return changed(exchange=(one,)) if filter_type.startswith("EXCHANGE") else changed(one)


IN_ETH = "symbol=ETHUSDT"
BY_SIDE = {"bidMultiplierUp": "1.2", "bidMultiplierDown": "0.5", "askMultiplierUp": "2", "askMultiplierDown": "0.8"}
TRAILING = {"minTrailingAboveDelta": 100, "maxTrailingAboveDelta": 200, "minTrailingBelowDelta": 10}
TEST = "POST order/test side=BUY type=MARKET"

OF_A_FILE = [
    # The rules, requests that they allow, one that they refuse afterwards, and how.
    (
        changed({"filterType": "PRICE_FILTER", "minPrice": "58500", "maxPrice": "0", "tickSize": "0.01"}),
        [BUY],
        STOP_LIMIT,
        failure("PRICE_FILTER"),
    ),
    (
        changed({"filterType": "PERCENT_PRICE_BY_SIDE", **BY_SIDE}),
        [f"{BUY} price=30000", f"{SELL} price=120000", f"{BUY} price=72000"],
        f"{SELL} price=47000",
        failure("PERCENT_PRICE_BY_SIDE"),
    ),
    (
        changed({"filterType": "PERCENT_PRICE", "multiplierUp": "1.3", "multiplierDown": "0.7"}),
        [f"{BUY} price=42000"],
        f"{SELL} price=78000.01",
        failure("PERCENT_PRICE"),
    ),
    (
        changed({"filterType": "MIN_NOTIONAL", "minNotional": "100", "applyToMarket": False}),
        [f"{MARKET} quantity=0.001"],
        f"{BUY} quantity=0.001",
        failure("MIN_NOTIONAL"),
    ),
    (
        changed({"filterType": "NOTIONAL", "minNotional": "5", "applyMinToMarket": False, "maxNotional": "9000000"}),
        [f"{MARKET} quantity=0.00001"],
        f"{BUY} quantity=0.00001",
        failure("NOTIONAL"),
    ),
    (
        changed({"filterType": "NOTIONAL", "maxNotional": "4000000", "applyMaxToMarket": True}),
        [f"{TEST} quantity=66"],
        f"{TEST} quantity=67",
        failure("NOTIONAL"),
    ),
    (
        changed({"filterType": "MARKET_LOT_SIZE", "minQty": "0", "maxQty": "0", "stepSize": "0.1"}),
        [BUY, f"{MARKET} quantity=0.2"],
        f"{MARKET} quantity=0.25",
        failure("MARKET_LOT_SIZE"),
    ),
    (counting("ICEBERG_PARTS", "limit", 2), [ICEBERG], f"{BUY} icebergQty=0.00499", failure("ICEBERG_PARTS")),
    (
        changed({"filterType": "TRAILING_DELTA", **TRAILING}),
        [f"{STOP} trailingDelta=10", f"{STOP} side=BUY type=TAKE_PROFIT trailingDelta=10"],
        f"{STOP} type=TAKE_PROFIT trailingDelta=10",
        failure("TRAILING_DELTA"),
    ),
    (
        changed({"filterType": "MAX_POSITION", "maxPosition": "1000.019"}),
        [BUY, SELL, BUY, SELL],
        f"{MARKET} quoteOrderQty=6",
        failure("MAX_POSITION"),
    ),
    (counting("MAX_NUM_ORDERS", "maxNumOrders", 3), [MINE, OCO], REPLACE, failure("MAX_NUM_ORDERS")),
    (counting("MAX_NUM_ORDERS", "maxNumOrders", 3), [BUY, f"{BUY} {IN_ETH}"], OTOCO, failure("MAX_NUM_ORDERS")),
    (USUAL, [STOP_LIMIT, OCO, OTOCO, STOP_LIMIT, OPOCO, BUY], OCO, failure("MAX_NUM_ALGO_ORDERS")),
    (
        counting("MAX_NUM_ICEBERG_ORDERS", "maxNumIcebergOrders", 1),
        [ICEBERG, BUY],
        ICEBERG,
        failure("MAX_NUM_ICEBERG_ORDERS"),
    ),
    (counting("MAX_NUM_ORDER_LISTS", "maxNumOrderLists", 2), [OTOCO, OCO, BUY], OTO, failure("MAX_NUM_ORDER_LISTS")),
    (
        counting("MAX_NUM_ORDER_AMENDS", "maxNumOrderAmends", 2),
        [MINE, f"{AMEND} newQty=0.009", f"{AMEND} newQty=0.008"],
        f"{AMEND} newQty=0.007",
        "-2038 Filter failure: MAX_NUM_ORDER_AMENDS",
    ),
    *(
        (counting(filter_type, name, 1), [f"{request} {IN_ETH}"], request, failure(filter_type))
        for filter_type, name, request in (
            ("EXCHANGE_MAX_NUM_ORDERS", "maxNumOrders", BUY),
            ("EXCHANGE_MAX_NUM_ALGO_ORDERS", "maxNumAlgoOrders", STOP_LIMIT),
            ("EXCHANGE_MAX_NUM_ICEBERG_ORDERS", "maxNumIcebergOrders", ICEBERG),
            ("EXCHANGE_MAX_NUM_ORDER_LISTS", "maxNumOrderLists", OTO),
        )
    ),
    (changed(baseAssetPrecision=6), [BUY], f"{BUY} quantity=0.0100001", too_precise("quantity")),
    (changed(quoteAssetPrecision=2), [BUY], f"{MARKET} quoteOrderQty=10.001", too_precise("quoteOrderQty")),
    (changed(orderTypes=["LIMIT", "LIMIT_MAKER"]), [BUY, OTO], OCO, unsupported("Stop loss limit")),
    (changed(icebergAllowed=False), [BUY], ICEBERG, unsupported("Iceberg")),
    (changed(allowTrailingStop=False), [STOP_LIMIT], f"{STOP} trailingDelta=100", unsupported("Trailing stop")),
    (changed(pegInstructionsAllowed=False), [BUY], f"{BUY} pegPriceType=PRIMARY_PEG", unsupported("Pegged")),
    (changed(ocoAllowed=False), [OTO], OTOCO, unsupported("OCO").removesuffix(".")),
    (changed(otoAllowed=False), [OCO, OPO], OTO, unsupported("OTO")),
    (changed(opoAllowed=False), [OTO], OPO, unsupported("OPO")),
    (
        changed(quoteOrderQtyMarketAllowed=False),
        [f"{MARKET} quantity=0.01"],
        f"{MARKET} quoteOrderQty=10",
        "-2010 Quote order qty market orders are not support for this symbol.",
    ),
    (
        changed(cancelReplaceAllowed=False),
        [MINE],
        REPLACE,
        "-2010 Order cancel-replace is not supported for this symbol.",
    ),
    (
        changed(amendAllowed=False),
        [MINE],
        f"{AMEND} newQty=0.005",
        "-2038 Order amend is not supported for this symbol.",
    ),
    (
        changed(allowedSelfTradePreventionModes=["EXPIRE_MAKER"]),
        [BUY, f"{BUY} selfTradePreventionMode=EXPIRE_MAKER"],
        f"{BUY} selfTradePreventionMode=NONE",
        "-1013 This symbol does not allow the specified self-trade prevention mode.",
    ),
]


@pytest.mark.parametrize(("rules", "allowed", "refused", "told"), OF_A_FILE, ids=[row[-1] for row in OF_A_FILE])
async def test_each_rule_in_an_exchange_info_file_is_enforced(market_with, rules, allowed, refused, told):
    market = await market_with(rules)
    assert [await market.outcome(request) for request in (*allowed, refused)] == [*["accepted"] * len(allowed), told]


async def test_exchange_info_lists_the_rules_from_the_file(market_with):
    lots = {"filterType": "MARKET_LOT_SIZE", "minQty": "0.00000000", "maxQty": "83.50000000", "stepSize": "0.00000000"}
    band = {"filterType": "PERCENT_PRICE_BY_SIDE", **BY_SIDE, "avgPriceMins": 5}
    of_all = {"filterType": "EXCHANGE_MAX_NUM_ORDERS", "maxNumOrders": 7}
    modes = {"allowedSelfTradePreventionModes": ["EXPIRE_MAKER", "TRANSFER"]}
    market = await market_with(changed(lots, band, exchange=(of_all,), icebergAllowed=False, **modes))
    info, own = done(await market.ask("GET exchangeInfo")), done(await market.ask("GET myFilters"))
    (symbol,) = info["symbols"]
    assert (info["exchangeFilters"], own["exchangeFilters"]) == ([of_all], [of_all])
    assert own["symbolFilters"] == symbol["filters"]
    assert [one["filterType"] for one in symbol["filters"]] == [one.filter_type for one in USUAL.symbols[0].filters]
    assert (symbol["filters"][1]["stepSize"], symbol["filters"][3], symbol["filters"][5]) == ("0.00001000", lots, band)
    assert (symbol["icebergAllowed"], symbol["ocoAllowed"]) == (False, True)
    assert symbol["allowedSelfTradePreventionModes"] == ["EXPIRE_MAKER"]


def without_eight_decimals(value: object, name: str = "") -> set[str]:
    """The names of the fields whose text is a number with another count of decimals."""
    if isinstance(value, dict | list):
        parts = value.items() if isinstance(value, dict) else ((name, one) for one in value)
        return {found for own_name, one in parts for found in without_eight_decimals(one, own_name)}
    is_number = isinstance(value, str) and re.fullmatch(r"-?[0-9.]+", value)
    return {name} if is_number and len(value.partition(".")[2]) != 8 else set()


async def test_all_answers_have_eight_decimals(market_with):
    market = await market_with()
    requests = [MINE, f"{AMEND} newQty=0.005", f"{BUY} price=60010 newClientOrderId=12", OCO, OTO, REPLACE]
    requests += [f"{REPLACE} cancelReplaceMode=ALLOW_FAILURE", f"{BUY} pegPriceType=PRIMARY_PEG icebergQty=0.005"]
    requests += [
        f"GET {path}" for path in ("depth", "trades", "aggTrades", "avgPrice", "ticker/24hr", "referencePrice")
    ]
    requests += [f"GET {path}" for path in ("allOrders", "myTrades", "account/commission", "account symbol=-")]
    requests += ["GET ticker/bookTicker", "GET order/amendments orderId=5", "GET exchangeInfo", "DELETE openOrders"]
    answers = [await market.ask(request) for request in requests]
    assert [answer.status_code for answer in answers if not answer.is_success] == [409]
    others = without_eight_decimals([answer.json() for answer in answers])
    assert others == {"clientOrderId", "priceChangePercent", *BY_SIDE}
    candle = done(await market.ask("GET klines interval=1m"))[0]
    assert (candle[1], candle[-1], without_eight_decimals(candle[:-1])) == ("60000.00000000", "0", set())


async def test_a_balance_is_cut_to_eight_decimals(market_with):
    market = await market_with()
    market.enter("ETHBTC", BUY="0.05001")
    order = done(await market.ask(f"{MARKET} symbol=ETHBTC side=SELL quantity=0.0129"))
    assert order["cummulativeQuoteQty"] == "0.00064512"  # It is 0.000645129.
    balances = done(await market.ask("GET account symbol=-"))["balances"]
    assert {one["asset"]: one["free"] for one in balances}["BTC"] == "999.99964448"  # It is 999.999644484.


async def test_a_tick_size_finer_than_eight_decimals_is_not_truncated(market_with):
    market = await market_with(Rules((*USUAL.symbols, for_prices("TINYUSDT", "TINY", "USDT", Decimal("1e-6"), 10))))
    order = done(await market.ask(f"{BUY} symbol=TINYUSDT price=0.0000010001 quantity=1000000"))
    assert order["price"] == "0.0000010001"


async def test_events_have_eight_decimals_and_a_cancel_has_its_own_id(market_with):
    market = await market_with()
    names = "/".join(f"btcusdt@{name}" for name in ("trade", "aggTrade", "bookTicker", "depth", "depth5", "kline_1m"))
    names += "/btcusdt@ticker/btcusdt@avgPrice"
    order = {"symbol": "BTCUSDT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "0.01"}
    async with serve(market.app) as url, open_ws(url, market.service, "bot") as client:
        async with connect(f"{url.replace('http', 'ws')}/stream?streams={names}&timeUnit=MICROSECOND") as streams:
            await client.done("userDataStream.subscribe.signature", **client.signed())
            placed = await client.done("order.place", **client.signed(**order, price="60010"))
            assert placed["price"] == "60010.00000000"
            heard = {}
            while len(heard) < len(names.split("/")):
                message = json.loads(await streams.recv())
                heard[message["stream"]] = message["data"]
        assert {name: others for name, data in heard.items() if (others := without_eight_decimals(data))} == {
            "btcusdt@ticker": {"P"},
            "btcusdt@kline_1m": {"B"},
        }
        new, trade, balances = await client.events(3)
        assert (without_eight_decimals(new), without_eight_decimals([trade, balances])) == ({"n"}, set())

        await client.done("order.place", **client.signed(**order, price="59000", newClientOrderId="12"))
        answer = await client.done("order.cancel", **client.signed(symbol="BTCUSDT", origClientOrderId="12"))
        event = (await client.events(4))[2]
        assert (event["x"], event["C"], answer["origClientOrderId"]) == ("CANCELED", "12", "12")
        assert event["c"] == answer["clientOrderId"] != "12"


async def test_a_list_cancel_gets_one_generated_client_id_and_an_order_cancel_may_set_its_own(market_with):
    market = await market_with()
    for request in (f"{OCO} listClientOrderId=pair", MINE):
        done(await market.ask(request))
    reports = done(await market.ask("DELETE orderList listClientOrderId=pair"))["orderReports"]
    (name,) = {one["clientOrderId"] for one in reports}
    assert name not in [one["origClientOrderId"] for one in reports]
    assert done(await market.ask("DELETE order origClientOrderId=mine newClientOrderId=c1"))["clientOrderId"] == "c1"


@pytest.mark.parametrize("has_rules", [True, False])
async def test_account_subscriptions_follow_binances_rules_only_in_a_sandbox(market_with, has_rules):
    market = await market_with(has_rules=has_rules)
    async with serve(market.app) as url, open_ws(url, market.service, "bot") as client:
        hmac, ed25519 = (client.signed() | {"signature": text} for text in ("ab" * 32, "A" * 86 + "=="))
        for method, parameters, code in (
            ("userDataStream.subscribe", hmac, -1002),
            ("session.logon", hmac, -2015),
            ("session.logon", ed25519, None),
            ("userDataStream.subscribe", {}, None),
            ("userDataStream.subscribe.signature", hmac, -2035),
            ("userDataStream.unsubscribe", {"subscriptionId": 1}, -2036),
            ("userDataStream.unsubscribe", {"subscriptionId": 0}, None),
        ):
            answer = await client.ask(method, **parameters)
            assert answer.get("error", {}).get("code") == (code if has_rules else None), method


def test_the_rules_survive_a_round_trip_through_a_configuration_file():
    text = dumps(replace(make_config(), binance=BinanceConfig(exchange_info=USUAL.to_text())))
    assert parse_rules(parse_config(text, file="own", environ={}).binance.exchange_info) == USUAL
    with pytest.raises(ConfigError, match="exchange_info: PRICE_FILTER has the number NaN"):
        parse_config(text.replace("0.01", "NaN"), file="own", environ={})


async def test_pipelined_orders_count_together_toward_the_order_limit(market_with):
    market = await market_with()
    stop = {"symbol": "BTCUSDT", "side": "SELL", "type": "STOP_LOSS", "quantity": "0.01", "stopPrice": "58000"}
    async with serve(market.app) as url, open_ws(url, market.service, "bot") as client:
        for _ in range(6):
            await client.say("order.place", **client.signed(**stop))
        answers = [await client.hear() for _ in range(6)]
    assert [(one["id"], one["status"]) for one in answers] == [*enumerate([200] * 5 + [400], 1)]
