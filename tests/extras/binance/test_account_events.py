"""What an account hears of its orders and balances."""

import asyncio
import gc
import random
import socket
from decimal import Decimal
from itertools import islice, pairwise

import pytest
from websockets.exceptions import ConnectionClosed

from raftbook.extras.binance.account_events import AccountEvents
from raftbook.extras.binance.common.shapes import known_order_to_json, order_status
from raftbook.extras.binance.websocket import MessageSession
from raftbook.extras.binance.ws_api import PATH
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.serving.server.formats.slices import Slices
from raftbook.serving.service.order_pasts import KnownOrder, known_orders
from raftbook.vocabulary.commands import AddAsset, Deposit, RevokeKey, Transfer, Withdraw
from raftbook.vocabulary.types import Number, OrderStatus
from tests.extras.binance.ws_client import WsClient, open_ws
from tests.support.keyed_venue import ALICES_READER
from tests.support.memory_node import START_TIME, MemoryNode, make_config
from tests.support.server import free_listener, serve, with_binance
from tests.support.stream_client import open_deaf_stream
from tests.tiers import seeds

ACCOUNTS = ("alice", "bob", "carol")


@pytest.mark.parametrize("seed", seeds(4, quick=1))
async def test_execution_reports_agree_with_the_final_state_of_each_order(seed):
    """Whatever happens, and however many entries are told at once."""
    service, dice = MemoryNode(), random.Random(seed)
    flow = OrderFlow(seed, ("ACME", "BETA"), ACCOUNTS, exotic_share=0.4, clock=lambda: START_TIME)
    for command in (
        AddAsset("COIN", 0),
        AddAsset("USD", 2),
        *(instrument._replace(base_asset="COIN", quote_asset="USD") for instrument in flow.instruments()),
        *(Deposit(account, asset, Number(10**9, 0), asset) for account in ACCOUNTS for asset in ("COIN", "USD")),
    ):
        service.execute(command)

    def play(count):
        for _ in range(count):
            service.execute(next(flow))

    service.execute(*islice(flow, 400))
    exchange = service.state.exchange
    before = {order.order_id: order for order in exchange.orders("alice")}
    assert before
    events = AccountEvents("alice", 0, pytest.fail)
    await events.begin(service, Slices(), "")
    position, reports = service.feed.index, {}
    for _ in range(200):
        play(dice.randrange(12))
        for message in events.messages_after(service.feed, position):
            if message["event"]["e"] == "executionReport":
                reports.setdefault(message["event"]["i"], []).append(message["event"])
        position = service.feed.index
    kinds = {report["x"] for of_order in reports.values() for report in of_order}
    assert kinds == {"NEW", "TRADE", "REPLACED", "CANCELED", "EXPIRED", "TRADE_PREVENTION"}
    ended = 0
    pasts = dict(zip(reports, await known_orders(service, [*map(exchange.order, reports)]), strict=True))
    for order_id, of_order in reports.items():
        order, last = exchange.order(order_id), of_order[-1]
        assert last["z"] == str(order.filled_quantity)
        assert last["Z"] == f"{order.notional / 100:.2f}"
        asked = known_order_to_json(pasts[order_id], exchange.instruments[order.symbol])
        told = (last["q"], last["O"], last["X"], last.get("A"), last.get("v"), last.get("eR"))
        names = ("origQty", "time", "status", "preventedQuantity", "preventedMatchId", "expiryReason")
        assert told == tuple(map(asked.get, names))
        assert last.get("W", asked["workingTime"]) == asked["workingTime"]
        assert (of_order[0]["x"] == "NEW") == (order_id not in before)
        filled = before[order_id].filled_quantity if order_id in before else 0
        assert int(last["z"]) == filled + sum(int(report["l"]) for report in of_order)
        for earlier, later in pairwise(of_order):
            assert int(later["z"]) == int(earlier["z"]) + int(later["l"])
            assert earlier["X"] in ("NEW", "PARTIALLY_FILLED")
            assert earlier["O"] == later["O"] <= later["T"]
        if order.status is OrderStatus.FILLED or order.status in (OrderStatus.OPEN, OrderStatus.UNTRIGGERED):
            assert last["X"] == order_status(KnownOrder(order))
        else:
            assert last["x"] in ("CANCELED", "EXPIRED", "TRADE_PREVENTION")
        ended += last["X"] not in ("NEW", "PARTIALLY_FILLED")
    assert ended > 20


# --- Over the WebSocket -----------------------------------------------------------------------------------------------

LIMIT = {"symbol": "SPOT", "type": "LIMIT", "timeInForce": "GTC"}


@pytest.fixture
async def url(node, service):
    async with serve(with_binance(service)) as url:
        yield url


@pytest.fixture
async def listener(url, service):
    """A client that hears of alice's orders, from now on."""
    async with open_ws(url, service, "alice") as client:
        assert await client.done("userDataStream.subscribe.signature", **client.signed()) == {"subscriptionId": 0}
        yield client


async def test_an_order_that_trades_at_once_sends_new_trade_and_balance_events_in_that_order(listener, bob, service):
    await bob.place("SELL", 2, "9.50")
    order = await listener.done(
        "order.place", **listener.signed(**LIMIT, side="BUY", quantity=3, price="10.00", newClientOrderId="b1")
    )
    new, trade, balances = await listener.events(3)
    accepted = {
        "e": "executionReport",
        "E": order["transactTime"],
        "s": "SPOT",
        "c": "b1",
        "S": "BUY",
        "o": "LIMIT",
        "f": "GTC",
        "q": "3",
        "p": "10.00",
        "P": "0.00",
        "F": "0",
        "g": -1,
        "C": "",
        "x": "NEW",
        "X": "NEW",
        "r": "NONE",
        "i": order["orderId"],
        "l": "0",
        "z": "0",
        "L": "0.00",
        "n": "0",
        "N": None,
        "T": order["transactTime"],
        "t": -1,
        "I": new["I"],
        "w": True,
        "m": False,
        "M": False,
        "O": order["transactTime"],
        "Z": "0.00",
        "Y": "0.00",
        "Q": "0.00",
        "W": order["transactTime"],
        "V": "NONE",
    }
    assert new == accepted
    traded = {"x": "TRADE", "X": "PARTIALLY_FILLED", "l": "2", "z": "2", "L": "9.50", "n": "0.01", "N": "USD"}
    traded |= {"t": order["fills"][0]["tradeId"], "I": new["I"] + 1, "Z": "19.00", "Y": "19.00"}
    assert trade == {**accepted, **traded}
    time = order["transactTime"]
    held = [{"a": "COIN", "f": "2", "l": "0"}, {"a": "USD", "f": "970.98", "l": "10.01"}]
    assert balances == {"e": "outboundAccountPosition", "E": time, "u": time, "B": held}


async def test_the_maker_gets_an_execution_report_for_the_trade(listener, bob):
    resting = await listener.done("order.place", **listener.signed(**LIMIT, side="BUY", quantity="1", price="10"))
    await listener.events(2)
    await bob.place("SELL", 1, "10.00")
    trade, balances = await listener.events(2)
    assert (trade["i"], trade["x"], trade["X"], trade["m"], trade["w"]) == (
        resting["orderId"],
        "TRADE",
        "FILLED",
        True,
        False,
    )
    assert (trade["O"], trade["N"]) == (resting["transactTime"], "USD")
    assert balances["B"][0] == {"a": "COIN", "f": "1", "l": "0"}


async def test_the_balance_event_lists_every_balance_that_a_log_entry_changed(listener, bob, node):
    order = {"op": "new", "symbol": "SPOT", "account": "alice", "side": "buy", "price": "90", "quantity": "10"}
    deposit = {"op": "deposit", "account": "alice", "asset": "EUR", "amount": "5", "reference": "w2"}
    await node.post("/v1/commands", json=[{"op": "add_asset", "asset": "EUR", "decimals": 0}, order, deposit])
    new, deposited, balances = await listener.events(3)
    assert new["x"] == "NEW"
    assert deposited == {"e": "balanceUpdate", "E": new["E"], "a": "EUR", "d": "5", "T": new["E"]}
    assert {one["a"]: one["f"] for one in balances["B"]} == {"COIN": "0", "USD": "99.10", "EUR": "5"}

    listener.key = "venue"
    await listener.done("userDataStream.subscribe.signature", **listener.signed())
    await bob.place("SELL", 10, "90")
    told = [await listener.hear() for _ in range(3)]
    (fees,) = [message["event"]["B"] for message in told if message["subscriptionId"] == 1]
    assert fees == [{"a": "USD", "f": "1.35", "l": "0.00"}]


async def test_a_dividend_is_sent_as_a_balance_update(listener, node):
    dividend = {"asset": "USD", "amount": "0.01", "paid_asset": "COIN", "from_account": "bob", "reference": "q1"}
    assert (await node.post("/v1/dividends", json=dividend)).status_code == 200
    paid, balances = await listener.events(2)
    assert (paid["e"], paid["a"], paid["d"]) == ("balanceUpdate", "COIN", "10")
    assert balances["B"] == [{"a": "COIN", "f": "10", "l": "0"}]


async def test_a_debt_is_sent_as_a_negative_free_balance(listener, node):
    payment = {"asset": "COIN", "amount": "3", "from_account": "alice", "to_account": "bob", "reference": "p"}
    assert (await node.post("/v1/payments", json={**payment, "explanation": "typo", "allow_debt": True})).is_success
    paid, balances = await listener.events(2)
    assert (paid["d"], balances["B"]) == ("-3", [{"a": "COIN", "f": "-3", "l": "0"}])


async def test_the_cancel_event_of_an_order_older_than_the_subscription_has_its_creation_time(alice, url, service):
    resting = await alice.place("BUY", 1, "5.00")
    async with open_ws(url, service, "alice") as client:
        await client.done("userDataStream.subscribe.signature", **client.signed())
        await client.done("order.cancel", **client.signed(symbol="SPOT", orderId=str(resting["orderId"])))
        canceled, balances = await client.events(2)
    assert (canceled["x"], canceled["X"], canceled["w"]) == ("CANCELED", "CANCELED", False)
    assert canceled["C"] == canceled["c"] == resting["clientOrderId"]
    assert canceled["O"] == resting["transactTime"] < canceled["T"]
    assert balances["B"][1] == {"a": "USD", "f": "1000.00", "l": "0.00"}


async def test_the_unfilled_rest_of_an_ioc_order_is_reported_as_expired(listener):
    terms = {**LIMIT, "timeInForce": "IOC", "side": "BUY", "quantity": "1", "price": "5"}
    await listener.done("order.place", **listener.signed(**terms))
    new, expired = await listener.events(2)
    assert (new["x"], new["X"]) == ("NEW", "NEW")
    assert (expired["x"], expired["X"], expired["C"]) == ("EXPIRED", "EXPIRED", "")


async def test_a_self_trade_prevention_report_has_the_prevented_match(listener):
    await listener.done("order.place", **listener.signed(**LIMIT, side="BUY", quantity="3", price="5"))
    await listener.events(2)
    terms = {**LIMIT, "side": "SELL", "quantity": "1", "price": "5", "selfTradePreventionMode": "EXPIRE_MAKER"}
    service = listener.service
    service.execute(Deposit("alice", "COIN", Number(1, 0), "w2"))
    assert (await listener.events(2))[1]["B"] == [{"a": "COIN", "f": "1", "l": "0"}]
    await listener.done("order.place", **listener.signed(**terms))
    new, expired = await listener.events(2)
    assert (new["x"], expired["x"], expired["X"]) == ("NEW", "TRADE_PREVENTION", "EXPIRED_IN_MATCH")
    match = {"v": 1, "A": "3", "B": "3", "u": -1, "U": 2, "Cs": "SPOT", "pl": "1", "pL": "5.00", "pY": "5.00"}
    assert match.items() <= expired.items()


async def test_a_withdrawal_or_transfer_sends_one_balance_update(listener, service):
    withdrawal = Withdraw("alice", "USD", Number(5, 0), "out")
    service.execute(withdrawal, withdrawal, Transfer("bob", "COIN", Number(2, 0), "gift", "alice"))
    left, came, balances = await listener.events(3)
    assert (left["a"], Decimal(left["d"]), came["a"], came["d"]) == ("USD", -5, "COIN", "2")
    assert balances["e"] == "outboundAccountPosition"


async def test_triggering_a_stop_or_refilling_an_iceberg_sends_no_report(listener, bob):
    iceberg = {**LIMIT, "side": "BUY", "quantity": "3", "price": "9", "icebergQty": "1"}
    await listener.done("order.place", **listener.signed(**iceberg))
    stop = {**LIMIT, "type": "STOP_LOSS_LIMIT", "side": "BUY", "quantity": "1", "price": "10", "stopPrice": "9"}
    await listener.done("order.place", **listener.signed(**stop))
    await bob.place("SELL", 1, "10.00")
    await bob.place("SELL", 3, "9")
    reports = []
    while len(reports) < 6:
        reports += [event for event in await listener.events(1) if event["e"] == "executionReport"]
    told = [(report["o"], report["x"]) for report in reports]
    assert told == [
        ("LIMIT", "NEW"),
        ("STOP_LOSS_LIMIT", "NEW"),
        *[("LIMIT", "TRADE")] * 3,
        ("STOP_LOSS_LIMIT", "TRADE"),
    ]
    assert ("W" in reports[1], reports[-1]["W"]) == (False, reports[-1]["T"])


async def test_the_answer_to_a_subscription_comes_before_any_event(alice, url, service):
    await alice.place("BUY", 1, "5.00")  # The node asks its history about this order first.
    async with open_ws(url, service, "alice") as client:
        subscription = await client.say("userDataStream.subscribe.signature", **client.signed())
        await client.say("order.place", **client.signed(**LIMIT, side="BUY", quantity="1", price="6"))
        messages = [await client.hear() for _ in range(4)]
        kinds = [message["event"]["e"] if "event" in message else message["id"] for message in messages]
    assert kinds.index(subscription) < kinds.index("executionReport") < kinds.index("outboundAccountPosition")


async def test_subscribing_twice_to_an_account_does_not_duplicate_events(listener, service):
    assert await listener.done("userDataStream.subscribe.signature", **listener.signed()) == {"subscriptionId": 0}
    listener.key = "bob"
    assert await listener.done("userDataStream.subscribe.signature", **listener.signed()) == {"subscriptionId": 1}
    assert await listener.done("session.subscriptions") == [{"subscriptionId": 0}, {"subscriptionId": 1}]
    assert await listener.done("userDataStream.unsubscribe", subscriptionId=1) == {}
    terminated = await listener.hear()
    assert (terminated["subscriptionId"], terminated["event"]["e"]) == (1, "eventStreamTerminated")
    service.execute(Deposit("alice", "USD", Number(1, 0), "w2"))
    service.execute(Deposit("bob", "USD", Number(1, 0), "w2"))
    service.execute(Deposit("alice", "USD", Number(1, 0), "w3"))
    assert [event["B"][0]["f"] for event in (await listener.events(4))[1::2]] == ["1002.00", "1002.00"]


async def test_a_client_that_has_missed_events_is_disconnected(listener, service):
    """It then asks for its orders."""
    with service.by_snapshot():
        service.execute(Deposit("alice", "USD", Number(1, 0), "w2"))
    with pytest.raises(ConnectionClosed):
        await listener.hear()
    assert listener.connection.close_code == 4008


async def test_a_client_that_reads_too_slowly_must_connect_again():
    service = MemoryNode(make_config(subscriber_backlog_bytes=4096))
    app, listener = with_binance(service), free_listener()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    figures = app.exchange_service.delivery.figures
    async with serve(app, listener) as url, open_deaf_stream(url, PATH) as deaf:
        client = WsClient(deaf.connection, service, "alice")
        await client.say("userDataStream.subscribe.signature", **client.signed())
        service.execute(AddAsset("USD", 2))
        async with asyncio.timeout(10):
            while not figures.dropped:
                service.execute(Deposit("alice", "USD", Number(1, 0), str(service.taken)))
                await asyncio.sleep(0)
        deaf.connection.transport.resume_reading()
        _, code, _ = await deaf.closing()
        assert code == 4008


async def test_a_node_cut_off_from_the_majority_disconnects_its_subscribers(listener, service):
    service.stale_since = START_TIME
    with pytest.raises(ConnectionClosed):
        await listener.hear()
    assert listener.connection.close_code == 4009


async def test_revoking_a_key_ends_the_event_stream_with_a_termination_event(keyed_service):
    async with (
        serve(with_binance(keyed_service)) as url,
        open_ws(url, keyed_service, ALICES_READER) as client,
    ):
        await client.done("userDataStream.subscribe.signature", **client.signed())
        keyed_service.execute(Deposit("alice", "USD", Number(1, 0), "w2"))
        assert [event["e"] for event in await client.events(2)] == ["balanceUpdate", "outboundAccountPosition"]
        keyed_service.execute(RevokeKey(ALICES_READER.key_id))
        assert [event["e"] for event in await client.events(1)] == ["eventStreamTerminated"]
        keyed_service.execute(Deposit("alice", "USD", Number(1, 0), "w3"))
        refused = await client.ask("userDataStream.subscribe.signature", **client.signed())
        assert (refused["status"], refused["error"]["code"]) == (401, -2015)
        assert not client.heard


async def test_a_closed_connection_leaks_no_objects(url, service):
    """Nor any cycle, which a node's garbage collector would not find."""

    def left() -> int:
        return sum(isinstance(found, AccountEvents | MessageSession) for found in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        before = left()
        async with open_ws(url, service, "alice") as client:
            await client.done("session.logon", **client.signed())
            await client.done("userDataStream.subscribe")
            service.execute(Deposit("alice", "USD", Number(1, 0), "w2"))
            await client.events(1)
            assert left() == before + 2
            await client.say("userDataStream.subscribe.signature", **{**client.signed(), "apiKey": "bob"})
        async with asyncio.timeout(5):
            while left() > before:  # noqa: ASYNC110 (nobody tells)
                await asyncio.sleep(0.01)
    finally:
        gc.enable()
