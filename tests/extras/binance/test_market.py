"""Public requests about instruments, books and trades."""

from raftbook.formats.json import command_from_json, dumps
from tests.support.binance import ASSETS, enter, get, sweep, trade
from tests.support.sample_orders import ACME, order, sell

TRAILING_DELTA = {
    "filterType": "TRAILING_DELTA",
    "minTrailingAboveDelta": 1,
    "maxTrailingAboveDelta": 9999,
    "minTrailingBelowDelta": 1,
    "maxTrailingBelowDelta": 9999,
}


async def test_exchange_info_lists_the_instruments(node):
    assert await get(node, "ping") == {}
    assert await get(node, "../../sapi/v1/system/status") == {"status": 0, "msg": "normal"}
    before = (await get(node, "time"))["serverTime"]
    document = await get(node, "exchangeInfo")
    assert before <= document.pop("serverTime") < before + 60_000
    (spot,) = document.pop("symbols")
    assert document == {"timezone": "UTC", "rateLimits": [], "exchangeFilters": []}
    assert spot == {
        "symbol": "SPOT",
        "status": "TRADING",
        "baseAsset": "COIN",
        "baseAssetPrecision": 8,
        "quoteAsset": "USD",
        "quotePrecision": 8,
        "quoteAssetPrecision": 8,
        "baseCommissionPrecision": 8,
        "quoteCommissionPrecision": 8,
        "orderTypes": [
            "LIMIT",
            "LIMIT_MAKER",
            "MARKET",
            "STOP_LOSS",
            "STOP_LOSS_LIMIT",
            "TAKE_PROFIT",
            "TAKE_PROFIT_LIMIT",
        ],
        "icebergAllowed": True,
        "ocoAllowed": True,
        "otoAllowed": True,
        "opoAllowed": True,
        "quoteOrderQtyMarketAllowed": True,
        "allowTrailingStop": True,
        "cancelReplaceAllowed": True,
        "amendAllowed": True,
        "pegInstructionsAllowed": True,
        "isSpotTradingAllowed": True,
        "isMarginTradingAllowed": False,
        "filters": [
            {"filterType": "PRICE_FILTER", "minPrice": "0.01", "maxPrice": "9000000000.00", "tickSize": "0.01"},
            {"filterType": "LOT_SIZE", "minQty": "1", "maxQty": "9000000000", "stepSize": "1"},
            {"filterType": "MIN_NOTIONAL", "minNotional": "0.00", "applyToMarket": False, "avgPriceMins": 0},
            {"filterType": "ICEBERG_PARTS", "limit": 100},
            {
                "filterType": "NOTIONAL",
                "minNotional": "0.00",
                "applyMinToMarket": False,
                "maxNotional": "9000000000.00",
                "applyMaxToMarket": False,
                "avgPriceMins": 0,
            },
            TRAILING_DELTA,
        ],
        "permissions": [],
        "permissionSets": [["SPOT"]],
        "defaultSelfTradePreventionMode": "NONE",
        "allowedSelfTradePreventionModes": ["NONE", "EXPIRE_TAKER", "EXPIRE_MAKER", "EXPIRE_BOTH", "DECREMENT"],
    }


async def test_exchange_info_shows_limits_as_filters_and_only_instruments_with_assets(node):
    limited = {"symbol": "COIN-2", "price_decimals": 2, "tick_size": "0.05", "lot_size": "2", "min_quantity": "4"}
    limited |= {"max_quantity": "100", "min_notional": "10", "max_notional": "5000", "price_band": "5"}
    limited |= {
        "max_open_orders": 7,
        "max_position": "90",
        "base_asset": "COIN",
        "quote_asset": "USD",
        "self_trade_prevention": "cancel_both",
        "self_trades": "forbidden",
    }
    bare = {"price_decimals": 0, "quantity_decimals": 0, "tick_size": "1", "lot_size": "1"}
    for instrument in (limited, {"symbol": "BARE"}, {"symbol": "Small", **ASSETS}):
        response = await node.post("/v1/instruments", json=bare | instrument)
        assert response.status_code == 200, response.text
    symbols = (await get(node, "exchangeInfo"))["symbols"]
    assert [one["symbol"] for one in symbols] == ["SPOT", "COIN-2"]
    assert symbols[1]["defaultSelfTradePreventionMode"] == "EXPIRE_BOTH"
    assert "NONE" not in symbols[1]["allowedSelfTradePreventionModes"]
    assert symbols[1]["filters"] == [
        {"filterType": "PRICE_FILTER", "minPrice": "0.05", "maxPrice": "9000000000.00", "tickSize": "0.05"},
        {"filterType": "LOT_SIZE", "minQty": "4", "maxQty": "100", "stepSize": "2"},
        {"filterType": "MIN_NOTIONAL", "minNotional": "10.00", "applyToMarket": False, "avgPriceMins": 0},
        {"filterType": "ICEBERG_PARTS", "limit": 100},
        {
            "filterType": "NOTIONAL",
            "minNotional": "10.00",
            "applyMinToMarket": False,
            "maxNotional": "5000.00",
            "applyMaxToMarket": False,
            "avgPriceMins": 0,
        },
        {"filterType": "PERCENT_PRICE", "multiplierUp": "1.0500", "multiplierDown": "0.9500", "avgPriceMins": 0},
        {
            "filterType": "PERCENT_PRICE_BY_SIDE",
            "bidMultiplierUp": "1.0500",
            "bidMultiplierDown": "0.9500",
            "askMultiplierUp": "1.0500",
            "askMultiplierDown": "0.9500",
            "avgPriceMins": 0,
        },
        {"filterType": "MAX_NUM_ORDERS", "maxNumOrders": 7},
        {"filterType": "MAX_POSITION", "maxPosition": "90"},
        TRAILING_DELTA,
    ]


async def test_exchange_info_filters_by_symbol_status_and_permission(node):
    second = {"symbol": "B", "price_decimals": 0, "quantity_decimals": 0, "tick_size": "1", "lot_size": "1"}
    await node.post("/v1/instruments", json=second | ASSETS)

    async def listed(**parameters):
        return [one["symbol"] for one in (await get(node, "exchangeInfo", **parameters))["symbols"]]

    assert await listed(symbol="B") == ["B"]
    assert await listed(symbols='["B","SPOT"]') == ["B", "SPOT"]
    assert await listed(permissions="SPOT") == await listed(permissions='["MARGIN","SPOT"]') == ["SPOT", "B"]
    assert await listed(permissions="MARGIN") == []
    for status, name in (("halted", "CANCEL_ONLY"), ("auction", "HALT"), ("closed", "BREAK")):
        response = await node.patch("/v1/instruments/B", json={"status": status})
        assert response.status_code == 200, response.text
        assert await listed(symbolStatus=name) == ["B"]
    assert await listed(symbolStatus="TRADING") == ["SPOT"]
    (spot,) = (await get(node, "exchangeInfo", symbol="SPOT", showPermissionSets="false"))["symbols"]
    assert spot["permissionSets"] == []


async def test_the_last_update_id_of_the_book_is_the_instruments_sequence(node):
    at = {"symbol": "SPOT"}
    await enter(
        node,
        order("a1", price="9.50", quantity="2", **at),
        order("a2", price="9.40", quantity="3", **at),
        sell("b1", price="10.50", quantity="4", **at),
    )
    sequence = (await node.get("/v1/tickers")).json()["tickers"][0]["sequence"]
    bids, asks = [["9.50", "2"], ["9.40", "3"]], [["10.50", "4"]]
    assert await get(node, "depth", symbol="SPOT") == {"lastUpdateId": sequence, "bids": bids, "asks": asks}
    assert (await get(node, "depth", symbol="SPOT", limit=1))["bids"] == bids[:1]
    best = {"symbol": "SPOT", "bidPrice": "9.50", "bidQty": "2", "askPrice": "10.50", "askQty": "4"}
    assert await get(node, "ticker/bookTicker", symbol="SPOT") == best
    assert await get(node, "ticker/bookTicker") == [best]
    assert await get(node, "ticker/price", symbols='["SPOT"]') == [{"symbol": "SPOT", "price": "0.00"}]


async def test_trade_queries_return_the_latest_or_start_at_an_id_or_time(node):
    reports = [await trade(node, number, f"{10 + number}.00") for number in range(4)]
    expected = [
        {
            "id": number + 1,
            "price": f"{10 + number}.00",
            "qty": "1",
            "quoteQty": f"{10 + number}.00",
            "time": report["events"][-1]["timestamp"] // 10**6,
            "isBuyerMaker": False,
            "isBestMatch": True,
        }
        for number, report in enumerate(reports)
    ]
    assert await get(node, "trades", symbol="SPOT") == expected
    assert await get(node, "historicalTrades", symbol="SPOT", limit=2) == expected[-2:]
    assert await get(node, "historicalTrades", symbol="SPOT", fromId=2, limit=2) == expected[1:3]
    aggregates = await get(node, "aggTrades", symbol="SPOT")
    assert aggregates[0] == {
        "a": 1,
        "p": "10.00",
        "q": "1",
        "f": 1,
        "l": 1,
        "T": expected[0]["time"],
        "m": False,
        "M": True,
    }
    third = expected[2]["time"]
    since = [one for one in aggregates if one["T"] >= third]
    assert await get(node, "aggTrades", symbol="SPOT", startTime=third) == since
    assert await get(node, "aggTrades", symbol="SPOT", startTime=third * 1000) == since, "also in microseconds"
    until = [one for one in aggregates if one["T"] <= third]
    assert await get(node, "aggTrades", symbol="SPOT", endTime=third, limit=2) == until[-2:]


async def test_aggregates_and_tickers_include_trades_that_the_book_no_longer_keeps(node, monkeypatch):
    monkeypatch.setattr("raftbook.queries.markets.TRADES_KEPT", 5)
    for number in range(3):
        await sweep(node, number)

    async def ask(**parameters):
        found = await get(node, "aggTrades", symbol="SPOT", **parameters)
        return [(one["a"], one["f"], one["l"], one["q"]) for one in found]

    expected = [one for at in (1, 4, 7) for one in ((at, at, at + 1, "2"), (at + 2, at + 2, at + 2, "1"))]
    for limit in (2, 4, 9):
        assert await ask(limit=limit) == expected[-limit:]
    paged, from_id = [], 0
    while page := await ask(fromId=from_id, limit=1):
        paged += page
        from_id = page[-1][0] + 1
    assert paged == expected
    ticker = await get(node, "ticker/24hr", symbol="SPOT")
    assert (ticker["firstId"], ticker["lastId"], ticker["count"]) == (1, 9, 9)


async def test_the_ticker_covers_the_last_24_hours(node, service):
    hour_ns = 3600 * 10**9
    await trade(node, 1, "8.00")
    service.pass_time(25 * hour_ns)
    for number, price in enumerate(("10.00", "12.00", "9.00"), 2):
        last = await trade(node, number, price, "2" if number == 3 else "1")
    await enter(node, order("a9", symbol="SPOT", price="8.50", quantity="1"))
    now = service.log_time_now // 10**6
    full = await get(node, "ticker/24hr", symbol="SPOT")
    assert full == {
        "symbol": "SPOT",
        "priceChange": "-1.00",
        "priceChangePercent": "-10.000",
        "weightedAvgPrice": "10.75",
        "prevClosePrice": "8.00",
        "lastPrice": "9.00",
        "lastQty": "1",
        "bidPrice": "8.50",
        "bidQty": "1",
        "askPrice": "0.00",
        "askQty": "0",
        "openPrice": "10.00",
        "highPrice": "12.00",
        "lowPrice": "9.00",
        "volume": "4",
        "quoteVolume": "43.00",
        "openTime": now - now % 60_000 + 60_000 - 24 * 3600 * 1000,
        "closeTime": now,
        "firstId": 2,
        "lastId": last["events"][-1]["trade_id"],
        "count": 3,
    }
    (mini,) = await get(node, "ticker/24hr", type="MINI")
    assert mini.items() <= full.items()
    assert "priceChange" not in mini


async def test_a_ticker_request_succeeds_even_if_an_instrument_is_added_meanwhile(node, service, monkeypatch):
    ask, added = service.history.ask, command_from_json(dumps({"op": "add_instrument", **ACME, **ASSETS}))

    async def ask_while_one_is_added(*question, **options):
        service.execute(added)
        return await ask(*question, **options)

    monkeypatch.setattr(service.history, "ask", ask_while_one_is_added)
    assert [ticker["symbol"] for ticker in await get(node, "ticker/24hr")] == ["SPOT"]


async def test_a_market_without_trades_has_a_ticker_too(node, service):
    empty = await get(node, "ticker/24hr", symbol="SPOT")
    assert (empty["lastPrice"], empty["count"], empty["firstId"], empty["lastId"]) == ("0.00", 0, -1, -1)
    await trade(node, 1, "8.00")
    service.pass_time(25 * 3600 * 10**9)
    await node.post("/v1/orders", json=order("a2", symbol="SPOT", price="7.00"))
    quiet = await get(node, "ticker/24hr", symbol="SPOT")
    assert (quiet["openPrice"], quiet["lastPrice"], quiet["prevClosePrice"]) == ("8.00",) * 3
    assert (quiet["count"], quiet["volume"], quiet["weightedAvgPrice"]) == (0, "0", "0.00")
    assert (quiet["firstId"], quiet["lastId"], quiet["lastQty"]) == (-1, -1, "0")
