"""Entering and canceling orders."""

import pytest
from msgspec.structs import replace

from raftbook.errors import NoQuorumError, NotHeldError, NotReadyError, StorageFullError
from raftbook.extras.binance.common.errors import fault_of
from tests.extras.binance.signing import done, refused
from tests.support.binance import MISSING

NOT_REQUIRED = "Parameter '{}' sent when not required."
COMBINATION = "Unsupported order combination."
ILLEGAL_ID = "Illegal characters found in parameter 'newClientOrderId'; legal range is '^[a-zA-Z0-9._:/-]{1,36}$'."
NO_SUCH_MODE = "This symbol does not allow the specified self-trade prevention mode."
MARKET = {"type": "MARKET", "timeInForce": None, "price": None}


async def test_an_order_that_trades_has_its_fills_with_the_commission(alice, bob):
    await bob.place("SELL", 2, "10.00")
    await bob.place("SELL", 5, "10.50")
    order = await alice.place("BUY", 3, "11", newClientOrderId="a/1")
    time = order["transactTime"]
    assert 0 <= alice.service.log_time_now // 10**6 - time < 5
    assert order == {
        "symbol": "SPOT",
        "orderId": 3,
        "orderListId": -1,
        "clientOrderId": "a/1",
        "transactTime": time,
        "price": "11.00",
        "origQty": "3",
        "executedQty": "3",
        "origQuoteOrderQty": "0.00",
        "cummulativeQuoteQty": "30.50",
        "status": "FILLED",
        "timeInForce": "GTC",
        "type": "LIMIT",
        "side": "BUY",
        "workingTime": time,
        "selfTradePreventionMode": "NONE",
        "fills": [
            {"price": "10.00", "qty": "2", "commission": "0.02", "commissionAsset": "USD", "tradeId": 1},
            {"price": "10.50", "qty": "1", "commission": "0.01", "commissionAsset": "USD", "tradeId": 2},
        ],
    }


async def test_the_response_type_selects_the_fields_of_the_answer(alice, bob):
    short = ["symbol", "orderId", "orderListId", "clientOrderId", "transactTime"]
    assert [*await alice.place("BUY", 1, "9", newOrderRespType="ACK")] == short
    assert [*await alice.place("BUY", 1, "9", type="LIMIT_MAKER")] == short
    assert [*await bob.place("SELL", 1, type="STOP_LOSS", stopPrice="1")] == short
    result = await alice.place("BUY", 1, "9", newOrderRespType="RESULT")
    assert "fills" not in result
    full = await alice.place("BUY", 1, "9", type="LIMIT_MAKER", newOrderRespType="FULL")
    assert (full["fills"], full["type"], full["status"]) == ([], "LIMIT_MAKER", "NEW")
    assert result.keys() == full.keys() - {"fills"}


async def test_a_market_buy_can_specify_a_quote_amount(alice, bob):
    await bob.place("SELL", 5, "10.00")
    order = await alice.place("BUY", None, type="MARKET", quoteOrderQty="35")
    assert (order["status"], order["executedQty"], order["cummulativeQuoteQty"]) == ("FILLED", "3", "30.00")
    assert order["origQuoteOrderQty"] == "35.00"
    thin = await alice.place("BUY", None, type="MARKET", quoteOrderQty="500.5")
    for told in (thin, await alice.get("order", symbol="SPOT", orderId=thin["orderId"])):
        assert (told["status"], told["expiryReason"]) == ("EXPIRED", "INSUFFICIENT_LIQUIDITY")
        assert (told["origQuoteOrderQty"], told["cummulativeQuoteQty"]) == ("500.50", "20.00")


async def test_all_answers_about_an_order_echo_its_original_parameters(alice, bob):
    terms = {"stopPrice": "11.00", "icebergQty": "1", "strategyId": 2**63 - 1, "strategyType": 1000000}
    placed = await alice.place("BUY", 3, "11", type="STOP_LOSS_LIMIT", newOrderRespType="RESULT", **terms)
    waiting = await alice.get("order", symbol="SPOT", orderId=1)
    assert (placed["workingTime"], waiting["workingTime"], waiting["isWorking"]) == (-1, -1, False)
    await bob.place("SELL", 1, "11")
    triggered_at = (await alice.place("BUY", 1, "11"))["transactTime"]
    canceled, ended = await alice.cancel(orderId=1), await alice.get("order", symbol="SPOT", orderId=1)
    assert (ended["workingTime"], ended["isWorking"]) == (triggered_at, True)
    for told in (placed, waiting, canceled, ended):
        assert terms.items() <= told.items()


async def test_strict_mode_refuses_a_duplicate_order_instead_of_returning_the_original(alice, bob):
    config = alice.service.config
    alice.service.config = replace(config, binance=replace(config.binance, strict=True))
    terms = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "9"}
    duplicate = (400, -2010, "Duplicate order sent.")
    named = alice.signed(**terms, newClientOrderId="grid")
    first = done(await alice.send("POST", "order", named))
    assert refused(await alice.ask("POST", "order", **terms, newClientOrderId="grid")) == duplicate
    await bob.place("SELL", 1, "9")
    assert refused(await alice.send("POST", "order", named)) == duplicate
    second = await alice.place("BUY", 1, "9", newClientOrderId="grid")
    assert (second["status"], second["orderId"] > first["orderId"]) == ("NEW", True)
    unnamed = alice.signed(**terms)
    for _ in range(2):
        done(await alice.send("POST", "order", unnamed))
    assert len(await alice.get("openOrders")) == 3
    stop = await bob.ask("POST", "order", symbol="SPOT", side="SELL", type="STOP_LOSS", quantity=1, stopPrice="9.50")
    assert refused(stop) == (400, -2010, "Order would trigger immediately.")
    await bob.place("SELL", 1, type="STOP_LOSS", stopPrice="8.50")


async def test_each_binance_order_type_maps_to_the_right_engine_order(alice, bob):
    await bob.place("SELL", 1, "10.00")
    await alice.place("BUY", 1, "10.00")
    sent = {
        "iceberg": {"quantity": 6, "price": "8", "icebergQty": 2, "selfTradePreventionMode": "EXPIRE_BOTH"},
        "maker": {"quantity": 1, "price": "8", "type": "LIMIT_MAKER", "strategyId": 7, "strategyType": 1000000},
        "stop": {"quantity": 1, "price": "12", "type": "STOP_LOSS_LIMIT", "stopPrice": "11.50", "timeInForce": "IOC"},
    }
    for name, terms in sent.items():
        await alice.place("BUY", newClientOrderId=name, **terms)
    await bob.place("SELL", 1, type="STOP_LOSS", stopPrice="9.50", newClientOrderId="sell-stop")
    exchange = alice.service.state.exchange

    def known(name, account="alice"):
        found = exchange.order_by_client_id(account, name)
        labels = (found.order_type.label, found.time_in_force.label, found.self_trade_prevention.label)
        return *labels, found.post_only, found.price, found.stop_price, found.display_quantity

    assert known("iceberg") == ("limit", "gtc", "cancel_both", False, 800, None, 2)
    assert known("maker") == ("limit", "gtc", "none", True, 800, None, None)
    assert known("stop") == ("stop_limit", "ioc", "none", False, 1200, 1150, None)
    assert known("sell-stop", "bob") == ("stop", "gtc", "none", False, None, 950, None)


async def test_each_self_trade_prevention_mode_maps_to_the_engines_mode(alice):
    for mode, label in (
        ("NONE", "none"),
        ("EXPIRE_TAKER", "cancel_newest"),
        ("EXPIRE_MAKER", "cancel_oldest"),
        ("EXPIRE_BOTH", "cancel_both"),
        ("DECREMENT", "decrement_and_cancel"),
    ):
        placed = await alice.place("BUY", 1, "9", selfTradePreventionMode=mode)
        known = alice.service.state.exchange.order(placed["orderId"])
        assert (placed["selfTradePreventionMode"], known.self_trade_prevention.label) == (mode, label)


async def test_a_stop_whose_condition_is_already_met_is_refused(alice, bob):
    await alice.place("BUY", 2, "10.00")
    await bob.place("SELL", 1, "10.00")
    stop = await bob.ask("POST", "order", symbol="SPOT", side="SELL", quantity=1, type="STOP_LOSS", stopPrice="11.00")
    assert refused(stop) == (400, -2010, "Order would trigger immediately.")


async def test_day_and_gtd_orders_are_shown_as_gtc(alice, node):
    terms = {"symbol": "SPOT", "account": "alice", "side": "buy", "quantity": "1", "price": "9"}
    for number, terms_of_time in enumerate(({"time_in_force": "day"}, {"time_in_force": "gtd", "expire_time": 2**62})):
        entered = await node.post("/v1/orders", json=terms | terms_of_time | {"client_order_id": f"n{number}"})
        assert entered.status_code == 200, entered.text
    assert [order["timeInForce"] for order in await alice.get("openOrders")] == ["GTC", "GTC"]


async def test_an_order_ended_by_its_owner_has_status_canceled_and_otherwise_status_expired(alice, bob, node):
    async def status_after(method, path, **request):
        order_id = (await alice.place("BUY", 3, "9"))["orderId"]
        await bob.place("SELL", 1, "9")
        response = await node.request(method, f"/v1/{path.format(order_id)}", **request)
        assert response.status_code == 200, response.text
        return (await alice.get("order", symbol="SPOT", orderId=order_id))["status"]

    assert await status_after("DELETE", "orders/{}", params={"account": "alice"}) == "CANCELED"
    assert await status_after("DELETE", "orders", params={"account": "alice"}) == "CANCELED"
    assert await status_after("PATCH", "orders/{}", json={"account": "alice", "quantity": "1"}) == "CANCELED"
    assert await status_after("PATCH", "accounts/alice", json={"status": "blocked"}) == "EXPIRED"


async def test_the_status_shows_why_an_order_ended(alice, bob):
    await bob.place("SELL", 1, "10.00")
    partly = await alice.place("BUY", 3, "10.00", timeInForce="IOC")
    assert (partly["status"], partly["executedQty"], len(partly["fills"])) == ("EXPIRED", "1", 1)
    assert (await alice.place("BUY", 3, "10.00", timeInForce="FOK"))["status"] == "EXPIRED"
    assert (await alice.place("BUY", 3, type="MARKET"))["status"] == "EXPIRED"
    await alice.place("BUY", 1, "10.00")
    own = await alice.place("SELL", 1, "10.00", selfTradePreventionMode="EXPIRE_TAKER")
    assert own["status"] == "EXPIRED_IN_MATCH"


@pytest.mark.parametrize(
    ("changes", "status", "code", "msg"),
    [
        ({"symbol": "NONE"}, 400, -1121, "Invalid symbol."),
        ({"price": None}, 400, -1102, MISSING.format("price")),
        ({"timeInForce": None}, 400, -1102, MISSING.format("timeInForce")),
        ({"timeInForce": "DAY"}, 400, -1115, "Invalid timeInForce."),
        ({"quantity": "-1"}, 400, -1102, MISSING.format("quantity")),
        ({"side": "buy"}, 400, -1117, "Invalid side."),
        ({"type": "STOP"}, 400, -1116, "Invalid orderType."),
        ({"newClientOrderId": "a b"}, 400, -1100, ILLEGAL_ID),
        ({"price": "9.000000001"}, 400, -1111, "Parameter 'price' has too much precision."),
        ({"selfTradePreventionMode": "TRANSFER"}, 400, -1013, NO_SUCH_MODE),
        ({"newClientOrderId": "a" * 37}, 400, -1100, ILLEGAL_ID),
        ({"stopPrice": "9"}, 400, -1106, NOT_REQUIRED.format("stopPrice")),
        ({**MARKET, "price": "9"}, 400, -1106, NOT_REQUIRED.format("price")),
        ({"quoteOrderQty": "9"}, 400, -1106, NOT_REQUIRED.format("quoteOrderQty")),
        ({**MARKET, "quoteOrderQty": "9"}, 400, -1106, NOT_REQUIRED.format("quantity")),
        ({**MARKET, "quantity": None}, 400, -1102, MISSING.format("quantity")),
        ({"trailingDelta": "100"}, 400, -1106, NOT_REQUIRED.format("trailingDelta")),
        ({"account": "bob"}, 400, -1104, "Not all sent parameters were read."),
        ({"icebergQty": "1", "timeInForce": "IOC"}, 400, -1014, COMBINATION),
        ({"price": "9.001"}, 400, -1013, "Filter failure: PRICE_FILTER"),
        ({"quantity": "1.5"}, 400, -1013, "Filter failure: LOT_SIZE"),
        ({"quantity": "1000"}, 400, -2010, "Account has insufficient balance for requested action."),
        (
            {"price": "10", "type": "LIMIT_MAKER", "timeInForce": None},
            400,
            -2010,
            "Order would immediately match and take.",
        ),
        ({"newClientOrderId": "taken"}, 400, -2010, "Duplicate order sent."),
    ],
)
async def test_rejected_orders_get_the_error_codes_and_messages_of_binance(alice, bob, changes, status, code, msg):
    await bob.place("SELL", 1, "10.00")
    await alice.place("BUY", 1, "9.50", newClientOrderId="taken")
    terms = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "9"}
    assert refused(await alice.ask("POST", "order", **terms | changes)) == (status, code, msg)
    taken = alice.service.taken
    tested = await alice.ask("POST", "order/test", **terms | changes)
    assert done(tested) == {} if code == -2010 else refused(tested) == (status, code, msg)
    assert alice.service.taken == taken


async def test_a_stale_node_answers_an_unknown_symbol_with_a_retryable_error(alice):
    alice.service.stale_since = 1
    answer = await alice.ask("POST", "order", symbol="NEW", side="BUY", type="MARKET", quantity=1)
    assert refused(answer)[:2] == (503, -1001)


@pytest.mark.parametrize(
    ("changes", "rule"),
    [
        ({"quantity": 3}, "LOT_SIZE"),
        ({"quantity": 501}, "LOT_SIZE"),
        ({"quantity": 4}, "MIN_NOTIONAL"),
        ({"quantity": 460}, "NOTIONAL"),
        ({"price": "10.60"}, "PERCENT_PRICE"),
        ({"quantity": 400, "icebergQty": 1}, "ICEBERG_PARTS"),
        ({}, "MAX_NUM_ORDERS"),
    ],
)
async def test_exceeding_an_instrument_limit_gives_the_matching_filter_failure(alice, bob, node, changes, rule):
    limits = {"min_quantity": "4", "max_quantity": "500", "min_notional": "40", "max_notional": "4500"}
    limits |= {"price_band": "5", "max_open_orders": 1, "base_asset": "COIN", "quote_asset": "USD"}
    name = {"symbol": "LIMITED", "price_decimals": 2, "quantity_decimals": 0}
    created = await node.post("/v1/instruments", json=name | limits)
    assert created.status_code == 200, created.text
    await bob.place("SELL", 5, "10.00", symbol="LIMITED")
    await alice.place("BUY", 5, "10.00", symbol="LIMITED")
    await alice.place("BUY", 5, "9.90", symbol="LIMITED")
    terms = {"symbol": "LIMITED", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 5, "price": "9.90"}
    for path in ("order", "order/test"):
        assert refused(await alice.ask("POST", path, **terms | changes)) == (400, -1013, f"Filter failure: {rule}")


async def test_exceeding_an_account_limit_gives_the_matching_binance_error(alice, bob, node):
    await node.post("/v1/commands", json=[{"op": "set_account_limits", "max_open_orders": 2, "allowance": 2}])
    terms = {"symbol": "SPOT", "side": "SELL", "type": "LIMIT", "timeInForce": "GTC", "quantity": 4, "price": "10"}
    peaks = await bob.ask("POST", "order", **terms, icebergQty=1)
    assert refused(peaks) == (400, -1013, "Filter failure: MAX_NUM_ICEBERG_ORDERS")
    await bob.place("SELL", 3, "900", icebergQty=1)
    await bob.place("SELL", 1, "901")
    assert refused(await bob.ask("POST", "order", **terms)) == (400, -1013, "Filter failure: MAX_NUM_ORDERS")

    for _ in range(300):  # Alice cannot pay for them. Each search looks at an order or two, and 100 looks use 1.
        search = await alice.ask("POST", "order", symbol="SPOT", side="BUY", type="MARKET", quantity=4)
        if search.status_code == 429:
            break
    assert (refused(search)[:2], search.headers["Retry-After"]) == ((429, -1015), "1")


async def test_a_closed_market_rejects_orders(alice, node):
    for status in ("halted", "auction", "closed"):
        await node.patch("/v1/instruments/SPOT", json={"status": status})
        response = await alice.ask("POST", "order", symbol="SPOT", side="BUY", type="MARKET", quantity=1)
        assert refused(response) == (400, -2010, "Market is closed.")


async def test_an_unknown_outcome_is_reported_as_error_1007(alice):
    alice.service.stall()
    response = await alice.ask("POST", "order", symbol="SPOT", side="BUY", type="MARKET", quantity=1)
    status, code, msg = refused(response)
    assert (status, code) == (503, -1007)
    assert msg.endswith("Unknown error, please check your request or try again later.")
    covered_by_a_snapshot = NotHeldError.of_report("n1.1", 5)
    assert fault_of(covered_by_a_snapshot)[:3] == (status, code, msg)


async def test_a_busy_or_unavailable_node_answers_with_a_retryable_error(alice):
    market = {"symbol": "SPOT", "side": "BUY", "type": "MARKET", "quantity": 1}
    alice.service.busy_answers = 1
    assert refused(await alice.ask("POST", "order", **market)) == (429, -1003, "Too many requests queued.")
    alice.service.draining = True
    unavailable = (503, -1001, "Internal error; unable to process your request. Please try again.")
    assert refused(await alice.ask("POST", "order", **market)) == unavailable
    for error in (NoQuorumError("no majority"), StorageFullError("no room"), NotReadyError("it has just started")):
        assert fault_of(error)[:3] == unavailable


async def test_an_order_is_canceled_by_either_id_or_by_both_if_they_match(alice):
    first = await alice.place("BUY", 2, "9", newClientOrderId="first")
    canceled = await alice.cancel(orderId=first["orderId"])
    assert canceled == {
        "symbol": "SPOT",
        "origClientOrderId": "first",
        "orderId": first["orderId"],
        "orderListId": -1,
        "clientOrderId": "first",
        "transactTime": canceled["transactTime"],
        "price": "9.00",
        "origQty": "2",
        "executedQty": "0",
        "origQuoteOrderQty": "0.00",
        "cummulativeQuoteQty": "0.00",
        "status": "CANCELED",
        "timeInForce": "GTC",
        "type": "LIMIT",
        "side": "BUY",
        "selfTradePreventionMode": "NONE",
    }
    await alice.place("BUY", 2, "9", newClientOrderId="second")
    assert (await alice.cancel(origClientOrderId="second", newClientOrderId="c1"))["status"] == "CANCELED"
    third = await alice.place("BUY", 2, "9", newClientOrderId="third")
    unfit = await alice.ask("DELETE", "order", symbol="SPOT", orderId=third["orderId"], origClientOrderId="second")
    assert refused(unfit) == (400, -2011, "Unknown order sent.")
    assert (await alice.cancel(orderId=third["orderId"], origClientOrderId="third"))["status"] == "CANCELED"
    await alice.place("BUY", 2, "9", newClientOrderId="fourth")
    in_body = alice.signed(symbol="SPOT", origClientOrderId="fourth")
    assert done(await alice.send("DELETE", "order", body=in_body))["status"] == "CANCELED"


async def test_canceling_a_closed_unknown_or_foreign_order_is_refused(alice, bob, node):
    bobs = await bob.place("SELL", 1, "10.00")
    filled = await alice.place("BUY", 1, "10.00")
    resting = await bob.place("SELL", 1, "10.00")
    for order_id in (bobs["orderId"], filled["orderId"], resting["orderId"], 99, 0):
        response = await alice.ask("DELETE", "order", symbol="SPOT", orderId=order_id)
        assert refused(response) == (400, -2011, "Unknown order sent.")
    for names, missing in (({}, "orderId"), ({"origClientOrderId": "a" * 65}, "origClientOrderId")):
        response = await alice.ask("DELETE", "order", symbol="SPOT", **names)
        assert refused(response) == (400, -1102, MISSING.format(missing))


async def test_a_duplicate_is_answered_with_the_current_state_of_the_order(alice, bob):
    terms = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 2, "price": "10"}
    terms["newClientOrderId"] = "once"
    first = done(await alice.ask("POST", "order", **terms))
    await bob.place("SELL", 2, "10")
    copy = done(await alice.ask("POST", "order", **terms))
    assert (copy["orderId"], copy["status"], copy["executedQty"]) == (first["orderId"], "FILLED", "2")
    assert copy["fills"] == [
        {"price": "10.00", "qty": "2", "commission": "0.01", "commissionAsset": "USD", "tradeId": 1}
    ]
    own = await alice.place("BUY", 1, "9", newClientOrderId="own")
    await alice.place("SELL", 1, "9", selfTradePreventionMode="EXPIRE_MAKER")
    copy = await alice.place("BUY", 1, "9", newClientOrderId="own")
    assert (copy["orderId"], copy["status"], copy["fills"]) == (own["orderId"], "EXPIRED_IN_MATCH", [])


@pytest.mark.parametrize("answer", ["FULL", "ACK"])
async def test_the_id_of_an_ended_order_is_refused_once_its_window_has_passed(alice, bob, service, answer):
    terms = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "10"}
    terms |= {"newClientOrderId": "grid", "newOrderRespType": answer}
    first = done(await alice.ask("POST", "order", **terms))
    service.pass_time(6 * 10**9)
    assert done(await alice.ask("POST", "order", **terms))["orderId"] == first["orderId"]  # It is still open.
    await bob.place("SELL", 2, "10")
    assert refused(await alice.ask("POST", "order", **terms)) == (400, -2010, "Duplicate order sent.")
    copy = done(await alice.ask("POST", "order", **terms, recvWindow=10_000))
    assert (copy["orderId"], copy.keys()) == (first["orderId"], first.keys())
    assert len(await alice.get("myTrades", symbol="SPOT")) == 1


async def test_all_orders_of_an_instrument_are_canceled_at_once(alice, bob):
    placed = [await alice.place("BUY", 1, price) for price in ("9", "8")]
    await bob.place("SELL", 1, "20")
    canceled = done(await alice.ask("DELETE", "openOrders", symbol="SPOT"))
    assert [(one["orderId"], one["status"]) for one in canceled] == [(one["orderId"], "CANCELED") for one in placed]
    assert refused(await alice.ask("DELETE", "openOrders", symbol="SPOT")) == (400, -2011, "Unknown order sent.")
    assert len(await bob.get("openOrders")) == 1


async def test_order_answers_have_the_ten_second_order_count_header(alice):
    for count in ("1", "2"):
        response = await alice.ask("POST", "order", symbol="SPOT", side="BUY", type="MARKET", quantity=1)
        assert response.headers["X-MBX-ORDER-COUNT-10S"] == count
    assert "X-MBX-ORDER-COUNT-10S" not in (await alice.ask("GET", "openOrders")).headers


async def test_a_test_order_can_return_its_commission_rates(alice):
    terms = {"symbol": "SPOT", "side": "BUY", "type": "MARKET", "quantity": 1}
    commission = done(await alice.ask("POST", "order/test", **terms, computeCommissionRates="true"))
    assert commission["standardCommissionForOrder"]["taker"] == "0.001000"
    assert alice.service.state.exchange.orders("alice") == []


async def test_strict_mode_applies_the_minimum_notional_to_orders_without_a_price(alice, bob, node):
    name = {"symbol": "LIMITED", "price_decimals": 2, "quantity_decimals": 0, "min_notional": "40"}
    await node.post("/v1/instruments", json=name | {"base_asset": "COIN", "quote_asset": "USD"})
    await bob.place("SELL", 9, "10.00", symbol="LIMITED")
    buy = {"symbol": "LIMITED", "side": "BUY", "type": "MARKET"}
    done(await alice.ask("POST", "order", **buy, quantity=1))
    config = alice.service.config
    alice.service.config = replace(config, binance=replace(config.binance, strict=True))
    for terms in ({"quantity": 3}, {"quoteOrderQty": "39.99"}, {"type": "TAKE_PROFIT", "stopPrice": 9, "quantity": 4}):
        assert refused(await alice.ask("POST", "order", **buy | terms)) == (400, -1013, "Filter failure: MIN_NOTIONAL")
    assert done(await alice.ask("POST", "order", **buy, quantity=4))["status"] == "FILLED"
    assert '"applyMinToMarket":true' in (await node.get("/api/v3/exchangeInfo")).text


async def test_an_ordinary_node_has_no_sandbox_endpoints_and_gives_no_play_money(alice, node):
    for method, path in (
        ("GET", ""),
        ("POST", "/price"),
        ("POST", "/reset"),
        ("POST", "/faults"),
        ("DELETE", "/faults"),
    ):
        response = await node.request(method, f"/sandbox{path}")
        assert (response.status_code, response.json()["code"]) == (404, "no_such_endpoint")
        assert "raftbook-sandbox" not in response.headers
    assert (await node.get("/v1/balances?account=newcomer")).json() == []
