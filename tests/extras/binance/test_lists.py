"""Order lists: how they are placed, run, told, changed and found."""

import asyncio
from itertools import islice

import pytest
from msgspec.structs import replace

from raftbook.errors import NotReadyError
from raftbook.extras.binance.common.list_shapes import list_to_json
from raftbook.extras.binance.common.shapes import known_order_to_json
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.records.history.lookups import FindEnds
from raftbook.serving.service.list_pasts import known_lists
from raftbook.serving.service.order_pasts import known_orders
from raftbook.vocabulary.commands import RaiseLevel
from tests.extras.binance.conftest import open_market
from tests.extras.binance.scenes import deposit, fields, listen, trade_at
from tests.extras.binance.signing import Trader, done, refused
from tests.extras.binance.ws_client import open_ws
from tests.support.memory_node import START_TIME, MemoryNode
from tests.support.server import serve, with_binance
from tests.tiers import seeds

PAIR = {"symbol": "SPOT", "side": "SELL", "quantity": 2}
OCO = {**PAIR, "aboveType": "LIMIT_MAKER", "abovePrice": "11", "belowType": "STOP_LOSS", "belowStopPrice": "9"}
WORKING = {"symbol": "SPOT", "workingType": "LIMIT", "workingSide": "BUY", "workingPrice": "10", "workingQuantity": 2}
WORKING |= {"workingTimeInForce": "GTC", "pendingSide": "SELL"}
OPO = {**WORKING, "pendingType": "LIMIT_MAKER", "pendingPrice": "11"}
OTO = {**OPO, "pendingQuantity": 2}
OPOCO = {**WORKING, "pendingAboveType": "LIMIT_MAKER", "pendingAbovePrice": "11"}
OPOCO |= {"pendingBelowType": "STOP_LOSS", "pendingBelowStopPrice": "9"}
OTOCO = {**OPOCO, "pendingQuantity": 2}
STOP_LIMIT_BELOW = {"belowType": "STOP_LOSS_LIMIT", "belowPrice": "10", "belowTimeInForce": "GTC"}
TERMS = {"oco": OCO, "oto": OTO, "otoco": OTOCO, "opo": OPO, "opoco": OPOCO}
DUPLICATE = (400, -2010, "Duplicate order sent.")
UNKNOWN = (400, -2011, "Unknown order sent.")


async def ask(trader, kind, **changes):
    return await trader.ask("POST", f"orderList/{kind}", **TERMS[kind] | changes)


async def place(trader, kind, **changes):
    return done(await ask(trader, kind, **changes))


async def no_answer(*_, **__):
    raise NotReadyError("the history is in trouble")


def story(listener):
    """What each new event says, as one text."""
    rows = fields(listener.new(), "e g l i x X eR")
    return [" ".join(map(str, filter(None, row[1:3] if row[0] == "listStatus" else row[3:]))) for row in rows]


async def test_a_bracket_order_is_reported_correctly_from_placement_to_completion(alice, bob, service):
    events = await listen(service, "alice")
    placed = await place(alice, "otoco", listClientOrderId="b", pendingAboveClientOrderId="t", workingStrategyId=7)
    reports, time = placed.pop("orderReports"), placed["transactionTime"]
    assert placed == {
        "orderListId": 1,
        "contingencyType": "OTO",
        "listStatusType": "EXEC_STARTED",
        "listOrderStatus": "EXECUTING",
        "listClientOrderId": "b",
        "transactionTime": time,
        "symbol": "SPOT",
        "orders": [
            {"symbol": "SPOT", "orderId": number, "clientOrderId": name}
            for number, name in enumerate(("b-1", "b-2", "t"), 1)
        ],
    }
    assert fields(reports, "orderListId type status workingTime strategyId fills") == [
        (1, "LIMIT", "NEW", time, 7, []),
        (1, "STOP_LOSS", "PENDING_NEW", -1, None, []),
        (1, "LIMIT_MAKER", "PENDING_NEW", -1, None, []),
    ]
    assert await alice.get("openOrderList") == await alice.get("allOrderList") == [placed]
    assert fields(await alice.get("openOrders"), "status isWorking")[1:] == [("PENDING_NEW", False)] * 2
    started, *accepted = events.new()
    assert started == {
        "e": "listStatus",
        "E": time,
        "s": "SPOT",
        "g": 1,
        "c": "OTO",
        "l": "EXEC_STARTED",
        "L": "EXECUTING",
        "r": "NONE",
        "C": "b",
        "T": time,
        "O": [{"s": "SPOT", "i": order["orderId"], "c": order["clientOrderId"]} for order in placed["orders"]],
    }
    assert fields(accepted, "g x X w") == [(1, "NEW", "NEW", True), *[(1, "NEW", "PENDING_NEW", False)] * 2]

    service.pass_time(10**9)
    filled_at = (await bob.place("SELL", 2, "10"))["transactTime"]
    assert story(events) == ["1 TRADE FILLED", "2 NEW NEW", "3 NEW NEW"]
    assert fields(await alice.get("openOrders"), "workingTime updateTime") == [(-1, filled_at), (filled_at, filled_at)]
    assert await alice.get("orderList", orderListId=1) == placed

    late = await listen(service, "alice")
    await bob.place("BUY", 1, "11")
    assert story(events) == ["3 TRADE PARTIALLY_FILLED", "2 EXPIRED EXPIRED OCO_TRIGGER"]
    assert await alice.get("orderList", origClientOrderId="b") == placed
    deposit(service, "bob", "USD", 10)
    ended_at = (await bob.place("BUY", 1, "11"))["transactTime"]
    assert story(events) == ["3 TRADE FILLED", "1 ALL_DONE"]
    assert late.new()[-1] == started | {"l": "ALL_DONE", "L": "ALL_DONE", "E": ended_at, "T": ended_at}
    ended = placed | {"listStatusType": "ALL_DONE", "listOrderStatus": "ALL_DONE", "transactionTime": ended_at}
    assert await alice.get("orderList", origClientOrderId="b") == ended
    assert await alice.get("openOrderList") == []
    assert fields(await alice.get("allOrders", symbol="SPOT"), "status expiryReason")[1] == ("EXPIRED", "OCO_TRIGGER")
    assert [trade["orderListId"] for trade in await alice.get("myTrades", symbol="SPOT")] == [1] * 3
    assert [trade["orderListId"] for trade in await bob.get("myTrades", symbol="SPOT")] == [-1] * 3
    for trader, names in ((bob, {"orderListId": 1}), (alice, {"orderListId": 2}), (alice, {"origClientOrderId": "t"})):
        assert refused(await trader.ask("GET", "orderList", **names))[1] == -2013


async def test_each_list_type_creates_its_orders_and_every_kind_of_cancel_returns_the_list(alice, bob, service):
    deposit(service, "bob", "USD", 1000)
    old = {"price": "11", "stopPrice": "9", "stopLimitPrice": "8", "stopLimitTimeInForce": "IOC", "limitIcebergQty": 1}
    buying = {"side": "BUY", "aboveType": "STOP_LOSS", "abovePrice": None, "aboveStopPrice": "12"}
    buying |= {"belowType": "TAKE_PROFIT", "belowTrailingDelta": 50}
    placed = [
        done(await bob.ask("POST", "order/oco", **PAIR, **old, stopClientOrderId="s", stopStrategyId=1)),
        await place(bob, "oco", **buying, listClientOrderId="buying"),
        await place(bob, "oto", pendingType="MARKET", pendingPrice=None, pendingQuantity=1),
        await place(bob, "opoco", workingQuantity=3),
    ]
    assert fields(placed[0]["orderReports"], "workingTime") == [(-1,), (placed[0]["transactionTime"],)]
    assert [fields(one["orderReports"], "type side price stopPrice origQty") for one in placed] == [
        [("STOP_LOSS_LIMIT", "SELL", "8.00", "9.00", "2"), ("LIMIT_MAKER", "SELL", "11.00", None, "2")],
        [("STOP_LOSS", "BUY", "0.00", "12.00", "2"), ("TAKE_PROFIT", "BUY", "0.00", "9.00", "2")],
        [("LIMIT", "BUY", "10.00", None, "2"), ("MARKET", "SELL", "0.00", None, "1")],
        [
            ("LIMIT", "BUY", "10.00", None, "3"),
            ("STOP_LOSS", "SELL", "0.00", "9.00", "3"),
            ("LIMIT_MAKER", "SELL", "11.00", None, "3"),
        ],
    ]
    names = "clientOrderId timeInForce strategyId icebergQty"
    assert fields(placed[0]["orderReports"], names)[0] == ("s", "IOC", 1, None)
    assert (placed[0]["orderReports"][1]["icebergQty"], placed[1]["orderReports"][1]["trailingDelta"]) == ("1", 50)

    for trader, ids in ((alice, {"orderListId": 3}), (bob, {"orderListId": 1, "listClientOrderId": "buying"})):
        assert refused(await trader.ask("DELETE", "orderList", symbol="SPOT", **ids)) == UNKNOWN
    new = {"symbol": "SPOT", "side": "SELL", "type": "LIMIT_MAKER", "quantity": 1, "price": "20"}
    new |= {"cancelReplaceMode": "STOP_ON_FAILURE", "newClientOrderId": "s"}
    canceled = [
        done(await bob.ask("POST", "order/cancelReplace", **new, cancelOrderId=2))["cancelResponse"],
        done(await bob.ask("DELETE", "orderList", symbol="SPOT", listClientOrderId="buying", newClientOrderId="c")),
        await bob.cancel(orderId=6),
        *done(await bob.ask("DELETE", "openOrders", symbol="SPOT")),
    ]
    assert fields([canceled.pop()], "clientOrderId orderListId") == [("s", -1)]
    for before, after in zip(placed, canceled, strict=True):
        assert (after["listStatusType"], after["orders"]) == ("ALL_DONE", before["orders"])
        expected = [("CANCELED", order["clientOrderId"]) for order in before["orders"]]
        assert fields(after["orderReports"], "status origClientOrderId") == expected
    assert canceled[1]["orderReports"][0]["clientOrderId"] == "c"
    assert refused(await bob.ask("DELETE", "orderList", symbol="SPOT", orderListId=1)) == UNKNOWN


async def test_an_invalid_list_gets_the_error_codes_and_parameter_names_of_binance(alice):
    stop_above = {"aboveType": "STOP_LOSS", "abovePrice": None, "aboveStopPrice": "11"}
    limit_below = {"belowType": "LIMIT_MAKER", "belowPrice": "9", "belowStopPrice": None}
    for kind, changes, code, words in (
        ("oco", {"aboveType": "LIMIT"}, -1158, "not supported in OCO"),
        ("oco", limit_below, -1168, "contingent"),
        ("oco", {"side": "BUY"}, -1165, "buy OCO must be below"),
        ("oco", stop_above | limit_below, -1166, "sell OCO must be above"),
        ("oco", stop_above, -1197, "stop loss"),
        ("oco", {"belowType": "TAKE_PROFIT"}, -1199, "take profit"),
        ("oco", {"belowStopPrice": None}, -1102, "'belowStopPrice'"),
        ("oco", {"quantity": None}, -1102, "'quantity'"),
        ("oco", {"belowPrice": "9"}, -1106, "'belowPrice'"),
        ("oco", {"abovePrice": "11.000000001"}, -1111, "'abovePrice'"),
        ("oco", {"abovePrice": "11.001"}, -1013, "PRICE_FILTER"),
        ("oco", {"abovePegPriceType": "PRIMARY_PEG"}, -2010, "too low for this pegged order"),
        ("oco", {"aboveClientOrderId": "a b"}, -1100, "'aboveClientOrderId'"),
        ("oco", {}, -2010, "insufficient balance"),
        ("oto", {"workingType": "MARKET"}, -1116, "orderType"),
        ("oto", {"pendingQuantity": None}, -1102, "'pendingQuantity'"),
        ("oto", {"pendingPegPriceType": "PRIMARY_PEG"}, -1106, "'pendingPegPriceType'"),
        ("oto", {"pendingSide": "BUY", "pendingType": "MARKET", "pendingPrice": None}, -1106, "needs a price"),
        ("otoco", {"pendingBelowType": None}, -1102, "'pendingBelowType'"),
        ("opo", {"workingSide": "SELL"}, -1222, "must be a bid"),
        ("opo", {"pendingSide": "BUY"}, -1223, "must be asks"),
        ("opoco", {"pendingQuantity": 2}, -1104, "Not all"),
    ):
        answer = refused(await ask(alice, kind, **changes))
        assert (answer[1], words in answer[2]) == (code, True), (changes, answer)
    assert await alice.get("allOrderList") == []


async def test_orders_ended_by_their_list_are_expired_and_have_no_prevented_match(alice, bob, service):
    events = await listen(service, "alice")
    placed = await place(alice, "oto", workingTimeInForce="IOC")
    assert placed["listStatusType"] == "ALL_DONE"
    reasons = [("UNFILLED_IOC_QUANTITY_EXPIRED",), ("OTO_PHASE_ONE_EXPIRED",)]
    assert fields(placed["orderReports"], "expiryReason") == reasons
    events.new()

    await place(alice, "otoco", pendingAbovePrice="9.50")
    await alice.place("BUY", 1, "9.50")
    events.new()
    await bob.place("SELL", 2, "10")
    assert story(events)[3:] == ["5 EXPIRED EXPIRED REJECTED", "4 EXPIRED EXPIRED OCO_TRIGGER", "3 ALL_DONE"]

    await place(alice, "oco")
    await alice.place("BUY", 1, "11", selfTradePreventionMode="DECREMENT")
    told = ["9 TRADE_PREVENTION NEW", "8 EXPIRED EXPIRED OCO_TRIGGER", "10 TRADE_PREVENTION EXPIRED_IN_MATCH"]
    assert story(events)[4:] == told
    asked = fields(await alice.get("allOrders", symbol="SPOT"), "status expiryReason preventedMatchId isWorking")
    assert [asked[number - 1] for number in (2, 4, 5, 7)] == [
        ("EXPIRED", "OTO_PHASE_ONE_EXPIRED", None, False),
        ("EXPIRED", "OCO_TRIGGER", None, False),
        ("EXPIRED", "REJECTED", None, True),
        ("EXPIRED", "OCO_TRIGGER", None, False),
    ]
    rest = done(await alice.ask("DELETE", "orderList", symbol="SPOT", orderListId=8))
    assert (len(rest["orders"]), fields(rest["orderReports"], "origQty preventedQuantity")) == (2, [("2", "1")])


async def test_amending_an_oco_order_changes_both_and_an_opo_is_amendable_only_after_its_entry_fills(alice, bob):
    async def amend(order_id, quantity):
        return await alice.ask("PUT", "order/amend/keepPriority", symbol="SPOT", orderId=order_id, newQty=quantity)

    placed = await place(alice, "opoco", workingQuantity=3)
    for order_id in (1, 2):
        assert refused(await amend(order_id, 1))[1:] == (-2038, "Order amend (pending OPO order) is not supported.")
    await bob.place("SELL", 3, "10")
    names = ("orderListId", "contingencyType", "listOrderStatus", "listClientOrderId", "symbol", "orders")
    assert done(await amend(3, 2))["listStatus"] == {name: placed[name] for name in names}
    for order_id in (2, 3):
        amendments = await alice.get("order/amendments", symbol="SPOT", orderId=order_id)
        assert fields(amendments, "origQty newQty") == [("3", "2")]
    pending = (await place(alice, "oto"))["orders"][1]
    assert fields([done(await amend(pending["orderId"], 1))["amendedOrder"]], "qty status") == [("1", "PENDING_NEW")]


async def test_a_resent_list_is_placed_only_once(alice, bob):
    signed = alice.signed(**OTO)
    first = done(await alice.send("POST", "orderList/oto", signed))
    assert done(await alice.send("POST", "orderList/oto", signed)) == first
    for names in ({"listClientOrderId": "once"}, {"pendingClientOrderId": "exit"}):
        placed = await place(alice, "oto", **names, newOrderRespType="ACK")
        assert [*placed["orderReports"][0]] == ["symbol", "orderId", "orderListId", "clientOrderId", "transactTime"]
        alice.service.pass_time(10**9)
        assert await place(alice, "oto", **names, newOrderRespType="ACK") == placed
        assert refused(await ask(alice, "oto", **names, pendingPrice="12")) == DUPLICATE
    other_ids = {"workingClientOrderId": "x", "pendingClientOrderId": "y"}
    assert refused(await ask(alice, "oto", listClientOrderId="once", **other_ids)) == DUPLICATE
    await bob.place("SELL", 4, "10")
    entry, exit_order = (await place(alice, "oto", listClientOrderId="once"))["orderReports"]
    assert (entry["status"], len(entry["fills"]), exit_order["status"]) == ("FILLED", 1, "NEW")
    alice.service.stall()
    assert refused(await ask(alice, "oto"))[:2] == (503, -1007)


async def test_a_duplicate_gets_outcome_unknown_if_the_history_is_unavailable(alice, service):
    single = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "9"}
    requests = [("order", alice.signed(**single)), ("orderList/oto", alice.signed(**OTO))]
    service.history.ask = no_answer
    for path, signed in requests:
        done(await alice.send("POST", path, signed))
        assert refused(await alice.send("POST", path, signed))[:2] == (503, -1007)


async def test_strict_mode_refuses_duplicate_lists_and_inconsistent_prices(bob, service):
    service.config = replace(service.config, binance=replace(service.config.binance, strict=True))
    deposit(service, "bob", "USD", 100)
    trade_at(service, "10")
    wrong = (400, -2010, "The relationship of the prices for the orders is not correct.")
    profit = {"aboveType": "TAKE_PROFIT_LIMIT", "aboveTimeInForce": "GTC", "aboveStopPrice": "9.50"}
    for changes in ({"abovePrice": "10"}, {"belowStopPrice": "10"}, profit):
        assert refused(await ask(bob, "oco", **changes)) == wrong
    assert refused(await ask(bob, "otoco", pendingAbovePrice="8")) == wrong
    far = await place(bob, "otoco", workingPrice="5", pendingAbovePrice="6", pendingBelowStopPrice="4")
    await bob.cancel(orderId=far["orderListId"])
    named = bob.signed(**OCO, listClientOrderId="grid")
    first = done(await bob.send("POST", "orderList/oco", named))
    service.pass_time(10**6)
    assert refused(await ask(bob, "oco", listClientOrderId="grid")) == DUPLICATE
    trade_at(service, "9")
    assert refused(await bob.send("POST", "orderList/oco", named)) == DUPLICATE
    second = await place(bob, "oco", listClientOrderId="grid", belowStopPrice="8")
    assert second["orderListId"] > first["orderListId"]
    assert (await bob.get("orderList", origClientOrderId="grid"))["orderListId"] == second["orderListId"]
    unnamed = bob.signed(**OCO | {"belowStopPrice": "8"})
    assert len({done(await bob.send("POST", "orderList/oco", unnamed))["orderListId"] for _ in range(2)}) == 2


async def test_a_pair_with_a_reached_stop_is_refused_from_level_9_on_and_its_copy_is_not():
    service = MemoryNode(is_upgraded=False)
    async with open_market(service, level=8) as node:
        bob = Trader(node, service, "bob")
        trade_at(service, "10")
        named = bob.signed(**OCO | STOP_LIMIT_BELOW | {"belowStopPrice": "10"}, listClientOrderId="old")
        first = done(await bob.send("POST", "orderList/oco", named))
        service.execute(RaiseLevel(9))
        assert done(await bob.send("POST", "orderList/oco", named))["orders"] == first["orders"]
        profit = {"aboveType": "TAKE_PROFIT_LIMIT", "aboveTimeInForce": "GTC", "aboveStopPrice": "9.50"}
        for changes in ({"belowStopPrice": "10"}, profit):
            assert refused(await ask(bob, "oco", **changes))[:2] == (400, -2010)
        await place(bob, "oco", belowStopPrice="10", belowTrailingDelta=100)


async def test_order_lists_can_be_queried_by_id_and_by_the_time_of_their_last_status_change(alice, service):
    async def found(**conditions):
        return [one["orderListId"] for one in await alice.get("allOrderList", **conditions)]

    times = []
    for _ in range(3):
        times.append((await place(alice, "oto"))["transactionTime"])
        service.pass_time(10**9)
    ended_at = (await alice.cancel(orderId=1))["transactionTime"]
    assert (await found(limit=2), await found(fromId=2, limit=1)) == ([3, 5], [3])
    assert (await found(startTime=times[0], limit=2), await found(startTime=times[2])) == ([3, 5], [1, 5])
    assert (await found(endTime=times[2]), await found(endTime=ended_at, limit=1)) == ([3, 5], [1])
    assert refused(await alice.ask("GET", "allOrderList", fromId=1, startTime=1))[1] == -1128

    service.history.ask = no_answer
    assert fields(await alice.get("openOrderList"), "orderListId transactionTime") == [(3, 0), (5, 0)]
    assert len(done(await alice.ask("DELETE", "orderList", symbol="SPOT", orderListId=3))["orderReports"]) == 2


async def test_a_search_by_time_skips_earlier_lists_and_live_ones_on_every_page(alice, bob, monkeypatch):
    monkeypatch.setattr("raftbook.serving.service.list_pasts._AT_ONCE", 1)
    await place(alice, "oto", workingTimeInForce="IOC")
    await place(alice, "oto")
    since = (await bob.place("SELL", 2, "10"))["transactTime"]
    wanted = (await place(alice, "oto", workingTimeInForce="IOC"))["orderListId"]
    assert fields(await alice.get("allOrderList", startTime=since, limit=1), "orderListId") == [(wanted,)]


async def test_a_search_by_time_skips_a_list_whose_last_order_ended_later(alice, bob, service, monkeypatch):
    monkeypatch.setattr("raftbook.serving.service.list_pasts._AT_ONCE", 1)
    await place(alice, "oto", workingTimeInForce="IOC")
    await place(alice, "oto")
    filled_at = (await bob.place("SELL", 2, "10"))["transactTime"]
    service.pass_time(10**9)
    await alice.cancel(orderId=4)
    assert fields(await alice.get("allOrderList", endTime=filled_at + 500, limit=1), "orderListId") == [(1,)]


async def test_a_list_is_not_returned_in_part_if_the_history_lacks_one_of_its_orders(alice, service, monkeypatch):
    await place(alice, "oto", listClientOrderId="b")
    await alice.cancel(orderId=1)
    closed = service.state.exchange.registry.closed
    closed._forget(closed.find("alice", b"b-2"))
    ask = service.history.ask

    def without_ends(question, kind, **waiting):
        return ask(replace(question, account="nobody") if isinstance(question, FindEnds) else question, kind, **waiting)

    monkeypatch.setattr(service.history, "ask", without_ends)
    assert await known_lists(service, "alice", [1]) == []


async def test_an_order_list_evicted_from_memory_is_still_returned_from_the_history(alice, bob, service):
    async def answers():
        asked = [("orderList", {"orderListId": 1}), ("openOrderList", {}), ("allOrderList", {})]
        asked += [("allOrderList", {"startTime": 0}), ("myTrades", {"symbol": "SPOT"})]
        asked += [("order", {"symbol": "SPOT", "orderId": number}) for number in (1, 2, 3)]
        return [await alice.get(path, **parameters) for path, parameters in asked]

    def forget(*names):
        closed = service.state.exchange.registry.closed
        for name in names:
            closed._forget(closed.find("alice", name))

    placed = await place(alice, "otoco", listClientOrderId="b")
    await bob.place("SELL", 2, "10")
    before = await answers()
    forget(b"b-1")
    assert await answers() == before
    listener = await listen(service, "alice")
    canceled = done(await alice.ask("DELETE", "orderList", symbol="SPOT", listClientOrderId="b"))
    assert (canceled["orders"], len(listener.new()[-1]["O"])) == (placed["orders"], 3)

    before = await answers()
    forget(b"b-2", b"b-3")
    assert await answers() == before
    assert refused(await bob.ask("GET", "orderList", orderListId=1))[1] == -2013
    service.history.ask = no_answer
    assert refused(await alice.ask("GET", "orderList", orderListId=1))[:2] == (503, -1001)


async def test_canceling_a_list_succeeds_even_if_one_of_its_orders_ends_just_before(alice, bob, service):
    await place(bob, "oco", aboveType="TAKE_PROFIT", abovePrice=None, aboveStopPrice="11", **STOP_LIMIT_BELOW)
    service.stall()
    taken, both = service.taken, {"symbol": "SPOT", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": "9"}
    tasks = []
    for request in (
        alice.ask("POST", "order", **both, side="BUY"),
        bob.ask("POST", "order", **both, side="SELL"),
        bob.ask("DELETE", "orderList", symbol="SPOT", orderListId=1),
    ):
        tasks.append(asyncio.create_task(request))
        await service.has_taken(taken + len(tasks))
    service.resume()
    *_, canceled = await asyncio.gather(*tasks)
    assert fields(done(canceled)["orderReports"], "orderId status") == [(1, "CANCELED")]


@pytest.mark.parametrize("seed", seeds(8, quick=1))
async def test_events_agree_with_the_final_state_of_lists_and_their_orders(service, seed):
    flow = OrderFlow(seed, (), ("alice", "bob"), exotic_share=0.6, clock=lambda: START_TIME, backed=("COIN", "GOLD"))

    def play(count):
        for _ in range(count):
            service.execute(*islice(flow, 12), *(flow.linked() for _ in range(8)))

    service.execute(*islice(flow, 100))
    play(5)
    listener, reports, statuses = await listen(service, "alice"), {}, {}
    for _ in range(20):
        play(1)
        for event in listener.new():
            if event["e"] == "listStatus":
                assert statuses.get(event["g"], {}).get("l") != "ALL_DONE"
                statuses[event["g"]] = event
            else:
                reports[event["i"]] = event
    exchange = service.state.exchange
    for known in await known_orders(service, [*map(exchange.order, reports)]):
        asked = known_order_to_json(known, exchange.instruments[known.order.symbol])
        names = "orderListId status price origQty executedQty expiryReason preventedQuantity time"
        assert fields([reports[asked["orderId"]]], "g X p q z eR A O") == fields([asked], names)
    lists = [*map(list_to_json, await known_lists(service, "alice", statuses))]
    names = "orderListId listStatusType listClientOrderId transactionTime"
    assert fields(statuses.values(), "g l C T") == fields(lists, names)
    assert sum(status["l"] == "ALL_DONE" for status in statuses.values()) > 3


async def test_lists_work_over_the_websocket_api_in_the_order_of_their_requests(node, service):
    async with serve(with_binance(service)) as url, open_ws(url, service, "bob", "?timeUnit=MICROSECOND") as client:
        await client.say("orderList.place.oco", **client.signed(**OCO, listClientOrderId="w"))
        canceled = await client.done("orderList.cancel", **client.signed(symbol="SPOT", listClientOrderId="w"))
        assert canceled["transactionTime"] == canceled["orderReports"][0]["transactTime"] > 10**15
        await client.done("orderList.place", **client.signed(**PAIR, price="11", trailingDelta=100))
        canceled = await client.done("order.cancel", **client.signed(symbol="SPOT", orderId=4))
        del canceled["orderReports"]
        assert await client.done("orderList.status", **client.signed(orderListId=3)) == canceled


async def test_the_ids_of_an_ended_list_are_refused_once_its_window_has_passed(alice, service):
    placed = await place(alice, "otoco", listClientOrderId="grid")
    done(await alice.ask("DELETE", "orderList", symbol="SPOT", listClientOrderId="grid"))
    assert (await place(alice, "otoco", listClientOrderId="grid"))["orderListId"] == placed["orderListId"]
    service.pass_time(6 * 10**9)
    assert refused(await ask(alice, "otoco", listClientOrderId="grid")) == DUPLICATE
