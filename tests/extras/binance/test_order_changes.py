"""Requests that take several steps: cancels with restrictions, cancelReplace, and amendments."""

from raftbook.vocabulary.commands import CancelOrder, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce
from tests.extras.binance.scenes import deposit
from tests.extras.binance.signing import done, refused
from tests.extras.binance.ws_client import open_ws
from tests.support.binance import MISSING
from tests.support.money import SPOT
from tests.support.server import serve, with_binance

NEW = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 2, "price": "9"}
RESTRICTED = (400, -2011, "Order was not canceled due to cancel restrictions.")
DUPLICATE = {"code": -2010, "msg": "Duplicate order sent."}


async def replace(trader, **changes):
    response = await trader.ask(
        "POST", "order/cancelReplace", **{**NEW, "cancelReplaceMode": "STOP_ON_FAILURE", **changes}
    )
    return response.status_code, response.json()


async def open_names(trader):
    return [order["clientOrderId"] for order in await trader.get("openOrders")]


def before_each(service, kind, action):
    """`action` runs when the node is about to take a command of this kind."""
    take = service.submissions.take

    def taking(commands, *more):
        if isinstance(commands[0], kind):
            action()
        return take(commands, *more)

    service.submissions.take = taking


async def test_an_order_can_be_canceled_and_replaced_in_one_request(alice):
    first = await alice.place("BUY", 1, "9", newClientOrderId="first")
    status, document = await replace(alice, cancelOrderId=first["orderId"], cancelNewClientOrderId="c1")
    assert (status, document["cancelResult"], document["newOrderResult"]) == (200, "SUCCESS", "SUCCESS")
    canceled, second = document["cancelResponse"], document["newOrderResponse"]
    assert (canceled["origClientOrderId"], canceled["clientOrderId"]) == ("first", "c1")
    assert (second["status"], second["origQty"], second["fills"]) == ("NEW", "2", [])

    unknown = {"code": -2011, "msg": "Unknown order sent."}
    status, document = await replace(alice, cancelOrigClientOrderId="first")
    assert (status, document["code"], document["msg"]) == (400, -2022, "Order cancel-replace failed.")
    assert document["data"] == {
        "cancelResult": "FAILURE",
        "newOrderResult": "NOT_ATTEMPTED",
        "cancelResponse": unknown,
        "newOrderResponse": None,
    }
    status, document = await replace(alice, cancelOrigClientOrderId="first", cancelReplaceMode="ALLOW_FAILURE")
    assert (status, document["code"], document["msg"]) == (409, -2021, "Order cancel-replace partially failed.")
    assert (document["data"]["cancelResponse"], document["data"]["newOrderResult"]) == (unknown, "SUCCESS")
    status, document = await replace(
        alice, cancelOrigClientOrderId="first", cancelReplaceMode="ALLOW_FAILURE", quantity=500
    )
    assert (status, document["code"], document["data"]["newOrderResult"]) == (400, -2022, "FAILURE")
    status, document = await replace(alice, cancelOrderId=second["orderId"], quantity=500)
    assert (status, document["code"], document["data"]["cancelResult"]) == (409, -2021, "SUCCESS")
    assert document["data"]["newOrderResponse"]["code"] == -2010
    assert (await replace(alice))[1]["msg"] == MISSING.format("cancelOrderId")
    assert [one["origQty"] for one in await alice.get("openOrders")] == ["2"], "what is malformed cancels nothing"


async def test_reducing_an_order_keeps_its_queue_priority(alice, bob):
    first = await alice.place("BUY", 5, "9", newClientOrderId="first")
    await alice.place("BUY", 5, "9")
    amended = done(await alice.ask("PUT", "order/amend/keepPriority", symbol="SPOT", orderId=1, newQty=3))
    order = amended["amendedOrder"]
    assert (order["orderId"], order["qty"], order["clientOrderId"]) == (first["orderId"], "3", "first")
    assert order["workingTime"] == first["workingTime"] <= amended["transactTime"]
    for quantity, msg in (
        ("3", "The requested action would change no state; rejecting."),
        ("4", "Order amend (quantity increase) is not supported."),
    ):
        request = {"symbol": "SPOT", "origClientOrderId": "first", "newQty": quantity}
        assert refused(await alice.ask("PUT", "order/amend/keepPriority", **request)) == (400, -2038, msg)
    await bob.place("SELL", 3, "9")
    assert (await alice.get("order", symbol="SPOT", orderId=1))["status"] == "FILLED"


async def test_cancel_replace_with_an_invalid_new_order_cancels_nothing(alice):
    for name in "ab":
        await alice.place("BUY", 1, "9", newClientOrderId=name)
    for changes, code in (({"price": "9.001"}, -1013), ({"icebergQty": 2}, -1014), ({"newClientOrderId": "b"}, -2010)):
        status, document = await replace(alice, cancelOrderId=1, **changes)
        assert (status, document["code"]) == (400, code)
    assert await open_names(alice) == ["a", "b"]


async def test_cancel_replace_can_reuse_the_client_id_of_an_ended_order(alice, bob):
    await alice.place("BUY", 2, "9", newClientOrderId="a")
    for order_id, (old, new) in enumerate(("aa", "aa", "ab", "ba"), 2):
        status, document = await replace(alice, cancelOrigClientOrderId=old, newClientOrderId=new)
        assert (status, document["newOrderResponse"]["orderId"]) == (200, order_id)
        assert await open_names(alice) == [new]
    await alice.place("BUY", 2, "10", newClientOrderId="c")
    await bob.place("SELL", 2, "10")
    same = {"cancelOrigClientOrderId": "c", "newClientOrderId": "c", "price": "10"}
    status, document = await replace(alice, **same, cancelReplaceMode="ALLOW_FAILURE")
    assert (status, document["data"]["newOrderResponse"]) == (400, DUPLICATE), "the filled order is not a new one"


async def test_cancel_replace_reports_a_failure_only_if_the_outcome_is_known(alice, service):
    for _ in range(3):
        await alice.place("BUY", 1, "9")
    service.busy_answers = 1
    status, document = await replace(alice, cancelOrderId=1, cancelReplaceMode="ALLOW_FAILURE")
    assert (status, document["code"], len(await open_names(alice))) == (429, -1003, 3)
    before_each(service, NewOrder, lambda: setattr(service, "busy_answers", 1))
    status, document = await replace(alice, cancelOrderId=1)
    assert (status, document["data"]["newOrderResponse"]["code"]) == (409, -1003)
    del service.submissions.take
    before_each(service, NewOrder, service.stall)
    status, document = await replace(alice, cancelOrderId=2)
    assert (status, document["code"]) == (503, -1007)
    taken = service.taken
    status, document = await replace(alice, cancelOrderId=3, cancelReplaceMode="ALLOW_FAILURE")
    assert (status, document["code"], service.taken) == (503, -1007, taken + 1)


async def test_a_cancel_can_be_restricted_to_an_order_status(alice, bob, service):
    async def cancel(order_id, restriction):
        return await alice.ask("DELETE", "order", symbol="SPOT", orderId=order_id, cancelRestrictions=restriction)

    for _ in range(3):
        await alice.place("BUY", 2, "9")
    await bob.place("SELL", 1, "9")
    assert refused(await cancel(1, "ONLY_NEW")) == refused(await cancel(2, "ONLY_PARTIALLY_FILLED")) == RESTRICTED
    assert refused(await cancel(1, "NEW")) == (400, -1145, "Invalid cancelRestrictions")
    status, document = await replace(alice, cancelOrderId=1, cancelRestrictions="ONLY_NEW")
    assert (status, document["data"]["cancelResponse"]["msg"]) == (400, RESTRICTED[2])
    assert done(await cancel(1, "ONLY_PARTIALLY_FILLED"))["status"] == "CANCELED"
    assert done(await cancel(2, "ONLY_NEW"))["status"] == "CANCELED"
    assert refused(await cancel(2, "ONLY_NEW")) == (400, -2011, "Unknown order sent.")

    sell = NewOrder("SPOT", "bob", "late", Side.SELL, OrderType.MARKET, TimeInForce.IOC, None, Number(1, 0))
    before_each(service, CancelOrder, lambda: service.execute(sell))
    status, document = await replace(alice, cancelOrderId=3, cancelRestrictions="ONLY_NEW")
    told = document["data"]
    assert (status, told["cancelResponse"]["executedQty"], told["newOrderResult"]) == (409, "1", "NOT_ATTEMPTED")


async def test_a_restricted_cancel_waits_for_earlier_orders_on_its_connection(bob, service):
    await bob.place("SELL", 1, "9")
    async with serve(with_binance(service)) as url, open_ws(url, service, "alice") as client:
        await client.say("order.place", **client.signed(**NEW, newClientOrderId="a"))
        named = {"symbol": "SPOT", "origClientOrderId": "a", "cancelRestrictions": "ONLY_NEW"}
        answer = await client.ask("order.cancel", **client.signed(**named))
    assert answer["error"]["msg"] == RESTRICTED[2]


async def test_the_amendments_of_an_order_can_be_queried(alice, bob):
    async def amend(quantity, name):
        request = {"symbol": "SPOT", "orderId": 1, "newQty": quantity, "newClientOrderId": name}
        return await alice.ask("PUT", "order/amend/keepPriority", **request)

    await alice.place("BUY", 5, "9", newClientOrderId="a")
    assert await alice.get("order/amendments", symbol="SPOT", orderId=1) == []
    assert refused(await amend(4, "b"))[:2] == (400, -2038)
    first, second = done(await amend(4, "a")), done(await amend(2, None))
    assert (await alice.get("order", symbol="SPOT", orderId=1))["updateTime"] == second["transactTime"]
    assert (await alice.get("account"))["updateTime"] == second["transactTime"]
    await alice.cancel(orderId=1)
    names = {"symbol": "SPOT", "orderId": 1, "origClientOrderId": "a", "newClientOrderId": "a"}
    expected = [
        {**names, "executionId": told["executionId"], "origQty": old, "newQty": new, "time": told["transactTime"]}
        for told, old, new in ((first, "5", "4"), (second, "4", "2"))
    ]
    for asked, found in (
        ({}, expected),
        ({"limit": 1}, expected[:1]),
        ({"fromExecutionId": second["executionId"]}, expected[1:]),
    ):
        assert await alice.get("order/amendments", symbol="SPOT", orderId=1, **asked) == found
    assert refused(await bob.ask("GET", "order/amendments", symbol="SPOT", orderId=1))[1] == -2013


async def test_orig_qty_is_unchanged_when_self_trade_prevention_decrements_an_order(bob, alice, node):
    await bob.place("SELL", 9, "10")
    await node.post(
        "/v1/commands", json=[{"op": "set_credit", "account": "bob", "asset": "USD", "credit_limit": "500"}]
    )
    taker = await bob.place("BUY", 2, "11", selfTradePreventionMode="DECREMENT")
    match = {"preventedMatchId": 2, "makerOrderId": 1, "price": "10.00"}
    match |= {"takerPreventedQuantity": "2", "makerPreventedQuantity": "2"}
    assert (taker["status"], taker["origQty"], taker["preventedQuantity"]) == ("EXPIRED_IN_MATCH", "2", "2")
    assert taker["preventedMatches"] == [match]
    (maker,) = await bob.get("openOrders")
    assert (maker["origQty"], maker["preventedQuantity"], maker["updateTime"]) == ("9", "2", taker["transactTime"])
    amended = done(await bob.ask("PUT", "order/amend/keepPriority", symbol="SPOT", orderId=1, newQty=8))["amendedOrder"]
    assert (amended["qty"], amended["preventedQty"]) == ("8", "2")
    assert bob.service.state.exchange.order(1).leaves_quantity == 6
    (amendment,) = await bob.get("order/amendments", symbol="SPOT", orderId=1)
    assert (amendment["origQty"], amendment["newQty"]) == ("9", "8")

    await bob.place("BUY", 1, "11", selfTradePreventionMode="EXPIRE_TAKER")
    await node.patch("/v1/orders/1", json={"account": "bob", "price": "10.50"})
    canceled = await bob.cancel(orderId=1)
    assert (canceled["origQty"], canceled["preventedQuantity"]) == ("8", "2")
    remembered, closed = await bob.get("order", symbol="SPOT", orderId=1), bob.service.state.exchange.registry.closed
    closed._forget(closed.find("bob", maker["clientOrderId"].encode()))
    assert await bob.get("order", symbol="SPOT", orderId=1) == remembered
    first, second = await bob.get("myPreventedMatches", symbol="SPOT", orderId=1)
    match |= {"symbol": "SPOT", "makerSymbol": "SPOT", "takerOrderId": 2, "tradeGroupId": -1}
    assert first == {**match, "selfTradePreventionMode": "DECREMENT", "transactTime": taker["transactTime"]}
    assert (second["price"], second["takerOrderId"], "makerPreventedQuantity" in second) == ("10.00", 3, False)
    for asked in ({"preventedMatchId": 3}, {"orderId": 3}, {"orderId": 1, "fromPreventedMatchId": 3}):
        assert await bob.get("myPreventedMatches", symbol="SPOT", **asked) == [second]
        assert await alice.get("myPreventedMatches", symbol="SPOT", **asked) == []
    assert refused(await bob.ask("GET", "myPreventedMatches", symbol="SPOT"))[1] == -1128


async def test_orig_qty_is_unchanged_when_a_decremented_and_partly_filled_order_expires_in_a_match(bob, alice, service):
    deposit(service, "bob", "USD", 100)
    await bob.place("SELL", 9, "10")
    await bob.place("BUY", 2, "10", selfTradePreventionMode="DECREMENT")
    traded_at = (await alice.place("BUY", 3, "10"))["transactTime"]
    assert (await bob.get("order", symbol="SPOT", orderId=1))["updateTime"] == traded_at
    await bob.place("BUY", 1, "10", selfTradePreventionMode="EXPIRE_MAKER")
    order = await bob.get("order", symbol="SPOT", orderId=1)
    assert (order["origQty"], order["executedQty"], order["preventedQuantity"]) == ("9", "3", "6")


async def test_an_order_canceled_by_its_oco_partner_is_not_reported_as_a_prevented_match(bob, node):
    pair = [
        {"side": "sell", "price": "10", "quantity": "2"},
        {"side": "sell", "order_type": "stop", "stop_price": "5", "quantity": "2"},
    ]
    credit = {"op": "set_credit", "account": "bob", "asset": "USD", "credit_limit": "500"}
    await node.post(
        "/v1/commands",
        json=[credit, {"op": "new_list", "list_type": "oco", "symbol": "SPOT", "account": "bob", "orders": pair}],
    )
    (match,) = (await bob.place("BUY", 3, "10", selfTradePreventionMode="EXPIRE_BOTH"))["preventedMatches"]
    assert (match["makerOrderId"], match["makerPreventedQuantity"], match["takerPreventedQuantity"]) == (1, "2", "3")


async def test_a_cancel_with_the_wrong_symbol_for_an_in_flight_order_returns_the_real_symbol(alice, node, service):
    await node.post("/v1/commands", json=[{"op": "add_instrument", **SPOT, "symbol": "OTHER", "price_decimals": 0}])
    order = NewOrder("SPOT", "alice", "a", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(9, 0), Number(1, 0))
    before_each(service, CancelOrder, lambda: service.execute(order))
    canceled = done(await alice.ask("DELETE", "order", symbol="OTHER", origClientOrderId="a"))
    assert (canceled["symbol"], canceled["price"], canceled["status"]) == ("SPOT", "9.00", "CANCELED")


async def test_an_amendment_waits_for_earlier_orders_on_its_connection(node, service):
    async with serve(with_binance(service)) as url, open_ws(url, service, "alice") as client:
        service.stall()
        taken = service.taken
        await client.say("order.place", **client.signed(**NEW, newClientOrderId="a"))
        await client.say("order.amend.keepPriority", **client.signed(symbol="SPOT", origClientOrderId="a", newQty=1))
        await service.has_taken(taken + 1)
        service.resume()
        answers = {answer["id"]: answer for answer in [await client.hear() for _ in range(2)]}
    assert answers[2]["result"]["amendedOrder"]["qty"] == "1"


async def test_amending_an_order_to_at_most_its_prevented_quantity_cancels_it(bob, service):
    deposit(service, "bob", "USD", 100)
    for quantity in (2, 1):
        order_id = (await bob.place("SELL", 5, "10"))["orderId"]
        await bob.place("BUY", 2, "10", selfTradePreventionMode="DECREMENT")
        named = {"symbol": "SPOT", "orderId": order_id}
        assert refused(await bob.ask("PUT", "order/amend/keepPriority", **named, newQty=5))[1] == -2038
        order = done(await bob.ask("PUT", "order/amend/keepPriority", **named, newQty=quantity))["amendedOrder"]
        assert (order["status"], order["qty"], order["preventedQty"]) == ("CANCELED", "5", "2")
        assert await bob.get("openOrders") == []
