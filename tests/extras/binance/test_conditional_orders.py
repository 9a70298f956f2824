"""Take-profits, trailing stops, stops that buy, selling for an amount, pegs, and fees from what is received."""

from tests.extras.binance.scenes import deposit, fields, listen, trade_at
from tests.extras.binance.signing import done, refused

RESULT = {"newOrderRespType": "RESULT"}


async def test_take_profit_trailing_and_buy_stops_follow_their_trigger_rules(alice, bob, service):
    trade_at(service, "10")
    events = await listen(service, "bob")
    profit = await bob.place("SELL", 1, "12", type="TAKE_PROFIT_LIMIT", timeInForce="GTC", stopPrice="11", **RESULT)
    at_once = await bob.place("SELL", 1, type="STOP_LOSS", trailingDelta="150.0", **RESULT)
    later = await bob.place("SELL", 1, type="TAKE_PROFIT", stopPrice="11", trailingDelta=1000, **RESULT)
    buying = await alice.place("BUY", 1, type="TAKE_PROFIT", stopPrice="9", **RESULT)
    names = "type price stopPrice trailingDelta trailingTime"
    assert fields([profit, at_once, later, buying], names) == [
        ("TAKE_PROFIT_LIMIT", "12.00", "11.00", None, None),
        ("STOP_LOSS", "0.00", "0.00", 150, at_once["transactTime"]),
        ("TAKE_PROFIT", "0.00", "11.00", 1000, -1),
        ("TAKE_PROFIT", "0.00", "9.00", None, None),
    ]
    assert fields(events.new(), "o d") == [("TAKE_PROFIT_LIMIT", None), ("STOP_LOSS", 150), ("TAKE_PROFIT", 1000)]

    trade_at(service, "11")
    waiting = await bob.get("openOrders")
    assert [order["isWorking"] for order in waiting] == [True, False, False]
    assert waiting[2]["trailingTime"] == waiting[0]["workingTime"]
    await alice.place("BUY", 2, "10.50")
    trade_at(service, "10.83")  # 1.5 % below 11
    assert fields(events.new(), "i X D") == [(at_once["orderId"], "FILLED", at_once["trailingTime"])]
    canceled = await bob.cancel(orderId=later["orderId"])
    assert fields([canceled], "status trailingDelta trailingTime") == [("CANCELED", 1000, waiting[2]["trailingTime"])]


async def test_a_market_sell_can_specify_a_quote_amount(alice, bob, service):
    await alice.place("BUY", 5, "10")
    events = await listen(service, "bob")
    sold = [await bob.place("SELL", None, type="MARKET", quoteOrderQty=amount) for amount in ("35", "100")]
    assert fields(sold, "status executedQty origQuoteOrderQty") == [
        ("FILLED", "3", "35.00"),
        ("EXPIRED", "2", "100.00"),
    ]
    assert [*map(" ".join, fields(events.new(), "x X Q"))] == [
        "NEW NEW 35.00",
        "TRADE FILLED 35.00",
        "NEW NEW 100.00",
        "TRADE PARTIALLY_FILLED 100.00",
        "EXPIRED EXPIRED 100.00",
    ]


async def test_a_peg_takes_its_price_from_the_book(alice, service):
    for price in ("9", "8"):
        await alice.place("BUY", 1, price)
    events = await listen(service, "alice")
    second = await alice.place("BUY", 1, pegPriceType="PRIMARY_PEG", pegOffsetType="PRICE_LEVEL", pegOffsetValue=1)
    terms = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT_MAKER", "quantity": 1, "pegPriceType": "PRIMARY_PEG"}
    replacing = {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrderId": second["orderId"], **RESULT}
    replaced = done(await alice.ask("POST", "order/cancelReplace", **terms, price="9.50", **replacing))
    told = [second, replaced["cancelResponse"], replaced["newOrderResponse"]]
    expected = [("0.00", "PRIMARY_PEG", "8.00", "PRICE_LEVEL", 1)] * 2 + [("9.50", "PRIMARY_PEG", "9.00", None, None)]
    assert fields(told, "price pegPriceType peggedPrice pegOffsetType pegOffsetValue") == expected
    assert fields(events.new(), "p gP gp gOT gOV") == expected
    assert {order["origQuoteOrderQty"] for order in told} == {"0.00"}


async def test_invalid_parameter_combinations_are_refused_by_both_order_and_test_order(alice):
    limit = {"type": "LIMIT", "timeInForce": "GTC", "pegPriceType": "PRIMARY_PEG"}
    stop, offset = {"type": "STOP_LOSS", "stopPrice": "9"}, {"pegOffsetType": "PRICE_LEVEL", "pegOffsetValue": 1}
    selling = {"type": "MARKET", "side": "SELL", "quantity": None}
    for terms, code, words in (
        ({"type": "TAKE_PROFIT"}, -1102, "'stopPrice'"),
        ({**stop, "trailingDelta": 0}, -1013, "TRAILING_DELTA"),
        ({**stop, "trailingDelta": 10000}, -1013, "TRAILING_DELTA"),
        ({**stop, "trailingDelta": "1.5"}, -1102, "'trailingDelta'"),
        ({**limit, **stop, "type": "STOP_LOSS_LIMIT", "price": "9"}, -1106, "'pegPriceType'"),
        ({"type": "MARKET", "pegPriceType": "MARKET_PEG"}, -2010, "may not use pegged price"),
        ({"type": "LIMIT_MAKER", "pegPriceType": "MARKET_PEG"}, -2010, "price peg cannot be used"),
        ({**limit, "timeInForce": "IOC"}, -1014, "combination"),
        ({**limit, "pegPriceType": "MID"}, -1210, "pegPriceType"),
        ({**limit, **offset, "pegOffsetType": "TICKS"}, -1211, "pegOffsetType"),
        ({**limit, **offset, "pegOffsetValue": 101}, -1130, "'pegOffsetValue'"),
        ({**limit, "pegOffsetValue": 1}, -1128, "Combination"),
        ({**limit, **offset, "pegPriceType": None, "price": "9"}, -1102, "'pegPriceType'"),
        (limit, -2010, "too low for this pegged order"),
        ({**selling, "quoteOrderQty": "1.001"}, -1111, "'quoteOrderQty'"),
        ({**selling, "quoteOrderQty": "10"}, -2010, "Order book liquidity"),
    ):
        for path in ("order", "order/test"):
            answer = refused(await alice.ask("POST", path, **{"symbol": "SPOT", "side": "BUY", "quantity": 1} | terms))
            assert (answer[1], words in answer[2]) == (code, True), (terms, answer)


async def test_a_commission_names_its_asset_and_an_opo_sells_the_quantity_net_of_fees(alice, bob, node, service):
    await node.post("/v1/assets", json={"asset": "GOLD", "decimals": 4})
    gold = {"symbol": "GOLD", "price_decimals": 0, "quantity_decimals": 2, "base_asset": "GOLD", "quote_asset": "USD"}
    fees = {"maker_fee": "0.1", "taker_fee": "0.1", "fee_asset": "received", "fee_account": "venue"}
    done(await node.post("/v1/instruments", json=gold | fees))
    deposit(service, "bob", "GOLD", 1)
    await bob.place("SELL", 1, "1000", symbol="GOLD")
    events, of_venue = await listen(service, "alice"), await listen(service, "venue")
    working = {"workingType": "LIMIT", "workingSide": "BUY", "workingPrice": "1000", "workingQuantity": 1}
    pending = {"pendingType": "LIMIT_MAKER", "pendingSide": "SELL", "pendingPrice": "1100"}
    answer = await alice.ask("POST", "orderList/opo", symbol="GOLD", workingTimeInForce="GTC", **working, **pending)
    entry, exit_order = done(answer)["orderReports"]
    assert (exit_order["status"], exit_order["origQty"]) == ("NEW", "0.99")
    told = [*entry["fills"], *await alice.get("myTrades", symbol="GOLD"), *await bob.get("myTrades", symbol="GOLD")]
    assert fields(told, "commission commissionAsset") == [("0.0010", "GOLD"), ("0.0010", "GOLD"), ("1.00", "USD")]
    assert fields([event for event in events.new() if event.get("x") == "TRADE"], "n N") == [("0.0010", "GOLD")]
    (balances,) = of_venue.new(with_balances=True)
    assert fields(balances["B"], "a f") == [("USD", "1.00"), ("GOLD", "0.0010")]
