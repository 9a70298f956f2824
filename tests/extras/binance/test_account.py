"""What an account has: its orders, trades and money."""

import asyncio

import pytest

from raftbook.errors import NotReadyError
from tests.extras.binance.signing import done, refused

SECOND_NS = 10**9
MARGINS_MS = {"startTime": 0, "endTime": 500}
"""An order ends a moment after it was placed."""
UNKNOWN_ORDER = (400, -2013, "Order does not exist.")


async def test_an_order_query_returns_its_status_and_times(alice, bob):
    placed = await alice.place("BUY", 5, "9.00", newClientOrderId="a/1", icebergQty=2)
    expected = {
        "symbol": "SPOT",
        "orderId": 1,
        "orderListId": -1,
        "clientOrderId": "a/1",
        "price": "9.00",
        "origQty": "5",
        "executedQty": "0",
        "cummulativeQuoteQty": "0.00",
        "status": "NEW",
        "timeInForce": "GTC",
        "type": "LIMIT",
        "side": "BUY",
        "stopPrice": "0.00",
        "icebergQty": "2",
        "time": placed["transactTime"],
        "updateTime": placed["transactTime"],
        "isWorking": True,
        "workingTime": placed["transactTime"],
        "origQuoteOrderQty": "0.00",
        "selfTradePreventionMode": "NONE",
    }
    assert await alice.get("order", symbol="SPOT", orderId=1) == expected
    assert await alice.get("openOrders") == await alice.get("openOrders", symbol="SPOT") == [expected]
    sold = await bob.place("SELL", 2, "9.00")
    partly = expected | {"executedQty": "2", "cummulativeQuoteQty": "18.00", "status": "PARTIALLY_FILLED"}
    partly["updateTime"] = sold["transactTime"]
    assert await alice.get("order", symbol="SPOT", origClientOrderId="a/1") == partly
    canceled = await alice.cancel(orderId=1)
    ended = partly | {"status": "CANCELED", "updateTime": canceled["transactTime"]}
    assert await alice.get("order", symbol="SPOT", orderId=1, origClientOrderId="a/1") == ended
    assert await alice.get("allOrders", symbol="SPOT") == [ended]
    assert await alice.get("openOrders") == []


async def test_an_untriggered_stop_has_is_working_false(bob):
    await bob.place("SELL", 1, type="STOP_LOSS", stopPrice="8")
    (order,) = await bob.get("openOrders")
    assert (order["status"], order["isWorking"], order["stopPrice"], order["price"]) == ("NEW", False, "8.00", "0.00")


async def test_a_stop_limit_order_is_working_since_the_trade_that_triggered_it(alice, bob):
    await bob.place("SELL", 1, "9", type="STOP_LOSS_LIMIT", stopPrice="8")
    await alice.place("BUY", 1, "8")
    time = (await bob.place("SELL", 1, "8"))["transactTime"]
    (order,) = await bob.get("openOrders")
    assert (order["isWorking"], order["workingTime"], order["updateTime"]) == (True, time, time)


async def test_an_account_does_not_see_orders_of_others(alice, bob):
    await alice.place("BUY", 1, "9", newClientOrderId="a1")
    await alice.place("BUY", 1, "9", newClientOrderId="a2")
    for trader, names in (
        (bob, {"orderId": 1}),
        (bob, {"origClientOrderId": "a1"}),
        (alice, {"orderId": 1, "origClientOrderId": "a2"}),
        (alice, {"orderId": 3}),
    ):
        assert refused(await trader.ask("GET", "order", symbol="SPOT", **names)) == UNKNOWN_ORDER
    assert await bob.get("openOrders") == await bob.get("allOrders", symbol="SPOT") == []


async def test_an_order_evicted_from_memory_is_still_returned_from_the_history(alice):
    await alice.place("BUY", 1, "9", newClientOrderId="old")
    await alice.cancel(orderId=1)
    before = await alice.get("order", symbol="SPOT", orderId=1)
    closed = alice.service.state.exchange.registry.closed
    closed._forget(closed.find("alice", b"old"))
    assert await alice.get("order", symbol="SPOT", orderId=1) == before


@pytest.fixture
async def placed_at(alice):
    """Five orders, a second apart. All but the third have ended."""
    placed = []
    for number in range(5):
        placed.append(await alice.place("BUY", 1, "9"))
        if number != 2:
            await alice.cancel(orderId=placed[-1]["orderId"])
        alice.service.pass_time(SECOND_NS)
    return [order["transactTime"] for order in placed]


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        ({}, [1, 2, 3, 4, 5]),
        ({"limit": 2}, [4, 5]),
        ({"orderId": 2, "limit": 3}, [2, 3, 4]),
        ({"startTime": 1}, [2, 3, 4, 5]),
        ({"startTime": 1, "limit": 2}, [2, 3]),
        ({"startTime": 1, "endTime": 2}, [2, 3]),
        ({"endTime": 3, "limit": 2}, [3, 4]),
        ({"orderId": 9}, []),
        ({"orderId": 2, "endTime": 2}, [2, 3]),
    ],
)
async def test_the_all_orders_endpoint_lists_the_latest_orders_or_starts_at_an_id_or_time(
    alice, placed_at, asked, expected
):
    parameters = {
        name: placed_at[value] + MARGINS_MS[name] if name in MARGINS_MS else value for name, value in asked.items()
    }
    orders = await alice.get("allOrders", symbol="SPOT", **parameters)
    assert [order["orderId"] for order in orders] == expected
    assert [order["time"] for order in orders] == [placed_at[order_id - 1] for order_id in expected]
    assert {order["orderId"] for order in orders if order["status"] == "NEW"} == {3} & {*expected}


async def test_each_side_of_a_trade_sees_only_the_commission_that_it_paid(alice, bob):
    await alice.place("BUY", 3, "10.00")
    sold = await bob.place("SELL", 2, "10.00")
    trade = {
        "symbol": "SPOT",
        "id": 1,
        "orderId": 1,
        "orderListId": -1,
        "price": "10.00",
        "qty": "2",
        "commission": "0.01",
        "commissionAsset": "USD",
        "quoteQty": "20.00",
        "time": sold["transactTime"],
        "isBuyer": True,
        "isMaker": True,
        "isBestMatch": True,
    }
    assert await alice.get("myTrades", symbol="SPOT") == [trade]
    other_side = {"orderId": 2, "commission": "0.02", "isBuyer": False, "isMaker": False}
    assert await bob.get("myTrades", symbol="SPOT") == [trade | other_side]


async def test_the_my_trades_endpoint_lists_the_latest_trades_or_starts_at_an_id_or_time(alice, bob):
    await alice.place("BUY", 3, "10")
    await alice.place("BUY", 2, "10")
    times = []
    for _ in range(5):
        times.append((await bob.place("SELL", 1, "10"))["transactTime"])
        alice.service.pass_time(SECOND_NS)

    async def found(**parameters):
        return [trade["id"] for trade in await alice.get("myTrades", symbol="SPOT", **parameters)]

    assert await found() == [1, 2, 3, 4, 5]
    assert await found(limit=2) == [4, 5]
    assert await found(fromId=2, limit=2) == [2, 3]
    assert await found(orderId=2) == [4, 5]
    assert await found(startTime=times[1], endTime=times[3]) == [2, 3, 4]
    assert await found(endTime=times[3], limit=2) == [3, 4]


async def test_balances_show_the_amount_locked_by_open_orders(alice):
    await alice.place("BUY", 10, "10")
    account = await alice.get("account")
    account.pop("updateTime")
    assert isinstance(account.pop("uid"), int)
    assert account == {
        "makerCommission": 5,
        "takerCommission": 10,
        "buyerCommission": 0,
        "sellerCommission": 0,
        "commissionRates": {"maker": "0.000500", "taker": "0.001000", "buyer": "0.000000", "seller": "0.000000"},
        "canTrade": True,
        "canWithdraw": True,
        "canDeposit": True,
        "brokered": False,
        "requireSelfTradePrevention": False,
        "preventSor": False,
        "accountType": "SPOT",
        "balances": [
            {"asset": "COIN", "free": "0", "locked": "0"},
            {"asset": "USD", "free": "899.90", "locked": "100.10"},
        ],
        "permissions": ["SPOT"],
    }
    assert [one["asset"] for one in (await alice.get("account", omitZeroBalances="true"))["balances"]] == ["USD"]


async def test_each_account_sees_its_own_fees(alice, bob, node):
    await node.post("/v1/instruments/SPOT/fees", json={"account": "bob", "maker_fee": "-0.01", "taker_fee": "0.02"})
    fees = [done(await trader.send("GET", "../../sapi/v1/asset/tradeFee", trader.signed())) for trader in (alice, bob)]
    assert fees[0] == [{"symbol": "SPOT", "makerCommission": "0.000500", "takerCommission": "0.001000"}]
    assert fees[1] == [{"symbol": "SPOT", "makerCommission": "-0.000100", "takerCommission": "0.000200"}]
    commission = await bob.get("account/commission", symbol="SPOT")
    assert commission["standardCommission"]["taker"] == "0.000200"


async def test_a_new_account_has_no_order_lists(alice):
    assert await alice.get("openOrderList") == await alice.get("allOrderList") == []


async def test_all_orders_filters_by_the_time_of_the_last_change(alice, bob):
    for quantity in (1, 2, 3):
        await alice.place("BUY", quantity, "9")
    since = (await bob.place("SELL", 2, "9"))["transactTime"]

    async def found(**times):
        return [order["orderId"] for order in await alice.get("allOrders", symbol="SPOT", **times)]

    assert (await found(startTime=since), await found(endTime=since - 1)) == ([1, 2], [3])
    assert await found(startTime=0, limit=1) == [3]


async def test_the_update_time_of_an_account_is_that_of_its_own_last_change(alice, bob, node):
    async def is_at(answer):
        at_once = (await alice.get("account"))["updateTime"]
        await bob.place("SELL", 1, "20")
        return at_once == (await alice.get("account"))["updateTime"] == answer["transactTime"]

    assert (await alice.get("account"))["updateTime"] > 0
    assert await is_at(await alice.place("BUY", 2, "9"))
    assert await is_at(await bob.place("SELL", 1, "9"))
    older, _ = [await alice.place("BUY", 2, "8") for _ in range(2)]
    amending = alice.ask("PUT", "order/amend/keepPriority", symbol="SPOT", orderId=older["orderId"], newQty=1)
    assert await is_at(done(await amending))
    assert await is_at(await alice.cancel(orderId=1))
    for price in ("10", "7"):
        await alice.place("BUY", 2, price)
    assert await is_at(await bob.place("SELL", 1, "10"))
    report = (await node.post("/v1/trades/1/correction", json={"explanation": "A typo"})).json()
    assert await is_at({"transactTime": report["timestamp"] // 10**6})


@pytest.mark.parametrize("fault", [None, "the disk is full"])
async def test_orders_and_balances_are_served_while_the_history_is_unavailable(alice, service, fault):
    async def no_answer(*_, timeout_s):
        assert fault is None, "a history with a fault is not waited for"
        await asyncio.sleep(timeout_s)
        raise NotReadyError("it does not answer")

    await alice.place("BUY", 5, "9", newClientOrderId="a")
    before = await alice.get("order", symbol="SPOT", orderId=1)
    service.history.ask, service.history.fault = no_answer, fault
    without_times = before | {"time": 0, "updateTime": 0, "workingTime": 0}
    assert await alice.get("openOrders") == [await alice.get("order", symbol="SPOT", orderId=1)] == [without_times]
    assert done(await alice.ask("PUT", "order/amend/keepPriority", symbol="SPOT", orderId=1, newQty=3))
    canceled = await alice.cancel(orderId=1)
    assert (await alice.get("order", symbol="SPOT", origClientOrderId="a"))["status"] == "CANCELED"
    assert (await alice.get("account"))["updateTime"] == canceled["transactTime"]


async def test_my_filters_returns_the_instruments_filters_and_my_allocations_is_empty(alice, node):
    (instrument,) = (await node.get("/api/v3/exchangeInfo")).json()["symbols"]
    filters = {"exchangeFilters": [], "symbolFilters": instrument["filters"], "assetFilters": []}
    assert await alice.get("myFilters", symbol="SPOT") == filters
    assert await alice.get("myAllocations", symbol="SPOT") == []
