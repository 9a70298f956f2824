"""The same requests over a WebSocket."""

import asyncio
import hmac
import json
import tracemalloc

import pytest
from msgspec import Raw
from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed, InvalidStatus

from raftbook.cluster.config.member_settings import MAX_ENTRY_COMMANDS
from raftbook.extras.binance.ws_requests import texts_of
from raftbook.security.hmac_secrets import secret_of
from raftbook.vocabulary.commands import CancelAll, RevokeKey, Tick
from tests.extras.binance.conftest import open_market
from tests.extras.binance.signing import Trader, done
from tests.extras.binance.ws_client import open_ws
from tests.support.binance import get
from tests.support.keyed_venue import ALICE, ALICES_READER, BOB
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import serve, with_binance


@pytest.fixture
async def url(node, service):
    async with serve(with_binance(service)) as url:
        yield url.replace("http", "ws")


async def ask(connection, message):
    await connection.send(message if isinstance(message, str) else json.dumps(message))
    return json.loads(await connection.recv())


async def test_public_requests_are_answered_as_over_http(node, url):
    async with connect(f"{url}/ws-api/v3") as connection:
        pong = await ask(connection, {"id": "a-1", "method": "ping"})
        assert pong == {"id": "a-1", "status": 200, "result": {}, "rateLimits": []}
        request = {"id": 7, "method": "depth", "params": {"symbol": "SPOT", "limit": 5, "apiKey": "of no use here"}}
        book = await ask(connection, request)
        assert (book["id"], book["result"]) == (7, await get(node, "depth", symbol="SPOT"))
        chosen = await ask(connection, {"method": "ticker.price", "params": {"symbols": ["SPOT"], "symbol": None}})
        assert (chosen["id"], chosen["result"]) == (None, [{"symbol": "SPOT", "price": "0.00"}])


async def test_an_invalid_request_gets_an_error_and_the_connection_stays_open(url):
    async with connect(f"{url}/ws-api/v3") as connection:
        for message, status, code in (
            ({"method": "nothing"}, 404, -1020),
            ({"method": ""}, 404, -1020),
            ({"method": "depth"}, 400, -1102),
            ({"method": "depth", "params": ["SPOT"]}, 400, -1102),
            ("{", 400, -1102),
        ):
            answer = await ask(connection, message)
            assert (answer["id"], answer["status"], answer["error"]["code"]) == (None, status, code)
        for _ in range(15):
            await connection.send("{")
        with pytest.raises(ConnectionClosed):
            [_ async for _ in connection]
        assert connection.close_code == 1008


async def test_all_websocket_method_names_are_recognized(node, service, url):
    """Their answers are those of HTTP, which the other tests are about."""
    names = "time exchangeInfo trades.recent trades.historical trades.aggregate klines uiKlines avgPrice ticker.24hr"
    names += " ticker.book order.place order.test order.status order.cancel order.cancelReplace openOrders.status"
    names += " order.amend.keepPriority openOrders.cancelAll allOrders myTrades account.status account.commission"
    names += " account.rateLimits.orders openOrderLists.status allOrderLists"
    async with open_ws(url, service, "alice") as client:
        for name in names.split():
            answer = await client.ask(name)
            assert answer["status"] == 200 or answer["error"]["code"] in (-1102, -2014), (name, answer)


async def test_rate_limits_can_be_left_out(node, service, url):
    async with open_ws(url, service, "alice") as client:
        assert "rateLimits" in await client.ask("ping")
        assert "rateLimits" not in await client.ask("v3/ping", returnRateLimits=False)
        assert "rateLimits" not in await client.ask("nothing", returnRateLimits=False)
        assert (await client.ask("ping", returnRateLimits="no"))["error"]["code"] == -1102
    async with open_ws(url, service, "alice", "?returnRateLimits=false") as client:
        assert "rateLimits" not in await client.ask("ping")
        assert "rateLimits" in await client.ask("ping", returnRateLimits=True)


async def test_each_message_counts_toward_the_rate_limit():
    service = MemoryNode(make_config(address_requests_per_s=3))
    async with serve(with_binance(service)) as url:
        async with connect(f"{url.replace('http', 'ws')}/ws-api/v3") as connection:
            answers = [await ask(connection, {"id": number, "method": "ping"}) for number in range(3)]
        assert [answer["status"] for answer in answers] == [200, 200, 429]
        used = [[(one["count"], one["limit"]) for one in answer["rateLimits"]] for answer in answers]
        assert used == [[(2, 3), (1, 180)], [(3, 3), (2, 180)], [(3, 3), (3, 180)]], "the handshake counts too"
        times = answers[-1]["error"]["data"]
        assert times["serverTime"] == service.log_time_now // 10**6
        assert 334 <= times["retryAfter"] - times["serverTime"] <= 335


async def test_a_waiting_order_does_not_keep_its_raw_message_in_memory(node, service, url):
    count, padding = 50, " " * 60_000
    async with open_ws(url, service, "alice") as client:
        request = {"method": "order.place", "params": client.signed(**ORDER, quantity="1")}
        service.stall()
        before = service.taken
        tracemalloc.start()
        try:
            for number in range(count):
                await client.connection.send(json.dumps({"id": number, **request}) + padding)
            await service.has_taken(before + count)
            assert tracemalloc.get_traced_memory()[0] < count * len(padding) / 4
        finally:
            tracemalloc.stop()
        service.resume()


async def test_a_handshake_for_another_path_is_refused(url):
    with pytest.raises(InvalidStatus) as refused:
        async with connect(f"{url}/ws-api/v2"):
            pass
    assert refused.value.response.status_code == 404
    assert json.loads(refused.value.response.body)["code"] == -1020


# --- Keys -------------------------------------------------------------------------------------------------------------

ORDER = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "price": "9.50"}


@pytest.fixture
async def alice(keyed_service):
    """A client with alice's key."""
    async with (
        serve(with_binance(keyed_service)) as url,
        open_ws(url, keyed_service, ALICE) as client,
    ):
        yield client


async def test_an_order_does_not_overtake_an_earlier_batch_sent_with_the_same_key(alice, keyed_service):
    keyed_service.stall()
    await keyed_service.submissions.submit(
        [Tick()] * 9 * MAX_ENTRY_COMMANDS + [CancelAll("alice")], wait_s=0, batch_of=ALICE.key_id
    )
    await alice.say("order.place", **alice.signed(**ORDER, quantity="1"))
    await alice.done("ping")
    keyed_service.resume()
    assert (await alice.hear())["status"] == 200
    await keyed_service.submissions.settle(timeout_s=1)
    assert len(keyed_service.state.exchange.orders(account="alice")) == 1


async def test_the_signature_covers_the_sorted_parameters_exactly_as_written(alice):
    """Numbers are not written anew, and `false` has small letters."""
    signed = alice.signed(**ORDER, quantity=1.0, newClientOrderId="a/b", returnRateLimits=False)
    order = await alice.done("order.place", **signed)
    assert (order["clientOrderId"], order["origQty"]) == ("a/b", "1")
    refused = await alice.ask("order.place", **{**signed, "quantity": 2.0})
    assert refused["error"] == {"code": -1022, "msg": "Signature for this request is not valid."}


async def test_an_order_id_may_be_a_string(alice):
    order = await alice.done("order.place", **alice.signed(**ORDER, quantity="1"))
    canceled = await alice.done("order.cancel", **alice.signed(symbol="SPOT", orderId=str(order["orderId"])))
    assert canceled["status"] == "CANCELED"


async def test_after_a_logon_requests_need_neither_key_nor_signature(alice, keyed_service):
    status = await alice.done("session.status")
    assert (status["apiKey"], status["authorizedSince"], status["userDataStream"]) == (None, None, False)
    assert (await alice.ask("userDataStream.subscribe"))["error"]["code"] == -2014
    now = keyed_service.log_time_now // 10**6
    logged_on = await alice.done("session.logon", **alice.signed())
    assert logged_on == {**status, "apiKey": ALICE.key_id, "authorizedSince": now, "serverTime": now}
    assert await alice.done("userDataStream.subscribe") == {"subscriptionId": 0}
    order = await alice.done("order.place", **ORDER, quantity="1", timestamp=now)
    new, _ = await alice.events(2)
    assert (new["i"], (await alice.done("session.status"))["userDataStream"]) == (order["orderId"], True)

    late = await alice.ask("order.place", **ORDER, quantity="1", timestamp=now - 6000)
    assert late["error"]["code"] == -1021
    other_key = await alice.ask("order.place", **ORDER, quantity="1", timestamp=now, apiKey=BOB.key_id)
    assert other_key["error"]["msg"].startswith("Mandatory parameter 'signature' was not sent")

    assert (await alice.done("session.logout"))["apiKey"] is None
    assert [event["e"] for event in await alice.events(1)] == ["eventStreamTerminated"]
    assert (await alice.ask("order.place", **ORDER, quantity="1", timestamp=now))["error"]["code"] == -2014


async def test_a_client_can_log_on_with_an_hmac_secret_too(alice, keyed_service, monkeypatch):
    secret = secret_of(b"m" * 32, keyed_service.state.exchange.api_keys.records[ALICE.key_id]).encode()
    monkeypatch.setattr(
        "tests.extras.binance.ws_client.ed25519", lambda _, signed: hmac.digest(secret, signed.encode(), "sha256").hex()
    )
    assert (await alice.done("session.logon", **alice.signed()))["apiKey"] == ALICE.key_id


async def test_a_logon_ends_when_its_key_is_revoked(alice, keyed_service):
    await alice.done("session.logon", **alice.signed())
    keyed_service.execute(RevokeKey(ALICE.key_id))
    refused = await alice.ask("order.place", **ORDER, quantity="1", timestamp=keyed_service.log_time_now // 10**6)
    assert (refused["status"], refused["error"]["code"]) == (401, -2015)


async def test_a_read_only_key_can_subscribe_but_not_trade(alice):
    alice.key = ALICES_READER
    await alice.done("session.logon", **alice.signed())
    await alice.done("userDataStream.subscribe")
    assert (await alice.ask("order.place", **ORDER, quantity="1"))["error"]["code"] == -2015


async def test_pipelined_requests_are_executed_in_order(alice, keyed_service):
    """A client need not wait for an answer before it cancels."""
    await alice.done("session.logon", **alice.signed())
    for number in range(20):
        await alice.say("order.place", **ORDER, quantity="1", newClientOrderId=str(number))
        await alice.say("order.cancel", symbol="SPOT", origClientOrderId=str(number))
    answers = [await alice.hear() for _ in range(40)]
    assert {answer["status"] for answer in answers} == {200}
    assert keyed_service.state.exchange.orders("alice") == []


# --- The short way of orders ------------------------------------------------------------------------------------------


async def test_waiting_orders_and_cancels_create_no_asyncio_tasks(alice, keyed_service):
    await alice.done("ping")
    keyed_service.stall()
    tasks, before = asyncio.all_tasks(), keyed_service.taken
    for number in range(10):
        await alice.say("order.place", **alice.signed(**ORDER, quantity="1", newClientOrderId=str(number)))
        await alice.say("v3/order.cancel", **alice.signed(symbol="SPOT", origClientOrderId=str(number)))
    await keyed_service.has_taken(before + 20)
    assert asyncio.all_tasks() <= tasks
    keyed_service.resume()
    assert [(await alice.hear())["result"]["status"] for _ in range(20)] == ["NEW", "CANCELED"] * 10


async def test_orders_and_other_requests_run_in_the_order_in_which_they_were_sent(alice, keyed_service):
    """All messages come in one iteration of the loop, so none has begun when the next is read."""
    await alice.say("order.place", **alice.signed(**ORDER, quantity="1", newClientOrderId="first"))
    await alice.say("session.logon", **alice.signed())
    await alice.say("order.place", **ORDER, quantity="1", newClientOrderId="second")
    await alice.say("openOrders.cancelAll", symbol="SPOT")
    await alice.say("order.place", **ORDER, quantity="1", newClientOrderId="third")
    answers = {answer["id"]: answer["result"] for answer in [await alice.hear() for _ in range(5)]}
    assert [order["origClientOrderId"] for order in answers[4]] == ["first", "second"]
    assert [order.client_order_id for order in keyed_service.state.exchange.orders("alice")] == ["third"]


async def test_revoking_a_key_in_the_same_loop_iteration_refuses_only_that_keys_order(
    alice, keyed_service, monkeypatch
):
    def revoke_first(_service: MemoryNode) -> bool:
        monkeypatch.undo()
        keyed_service.execute(RevokeKey(ALICE.key_id))
        return True

    monkeypatch.setattr(MemoryNode, "has_joined", property(revoke_first))
    await alice.say("order.place", **alice.signed(**ORDER, quantity="1"))
    alice.key = BOB
    await alice.say("order.place", **alice.signed(**ORDER | {"side": "SELL"}, quantity="1"))
    refused, placed = await alice.hear(), await alice.hear()
    assert (refused["id"], refused["error"]["code"], placed["result"]["status"]) == (1, -2015, "NEW")
    assert [order.account for order in keyed_service.state.exchange.orders()] == ["bob"]


async def test_order_answers_match_those_over_http(node, url, service, bob):
    await bob.place("SELL", 1, "9.50")
    async with open_ws(url, service, "alice") as client:
        order = {**ORDER, "quantity": "3", "newClientOrderId": "a1"}
        placed = await client.done("order.place", **client.signed(**order))
        assert (placed["status"], [fill["qty"] for fill in placed["fills"]]) == ("PARTIALLY_FILLED", ["1"])
        assert await client.done("order.place", **client.signed(**order)) == placed, "a copy is not entered again"
        assert done(await Trader(node, service, "alice").ask("POST", "order", **order)) == placed
        refused = await client.ask("order.cancel", **client.signed(symbol="SPOT", origClientOrderId="none"))
        assert (refused["status"], refused["error"]) == (400, {"code": -2011, "msg": "Unknown order sent."})


async def test_orders_and_other_requests_share_a_connections_limit_of_outstanding_requests():
    service = MemoryNode(make_config(max_outstanding_per_connection=2))
    async with open_market(service), serve(with_binance(service)) as url, open_ws(url, service, "alice") as client:
        service.stall()
        await client.say("order.place", **client.signed(**ORDER, quantity="1"))
        await client.say("openOrders.cancelAll", **client.signed(symbol="SPOT"))
        assert (await client.ask("order.place", **client.signed(**ORDER, quantity="2")))["error"]["code"] == -1003
        service.resume()
        assert [(await client.hear())["status"] for _ in range(2)] == [200, 200]
        await client.done("order.place", **client.signed(**ORDER, quantity="3"))


@pytest.mark.parametrize("written", ["7", "-7", "0", "-0", "1.50", "1e2", "true", "[1]", "9" * 30, "9" * 5000], ids=len)
def test_a_non_string_parameter_keeps_its_original_text(written):
    assert texts_of(Raw(f'{{"a": "\\u0041", "b": {written}}}'.encode())) == {"a": "A", "b": written}


@pytest.mark.parametrize("is_joining", [False, True])
@pytest.mark.parametrize("iterations", range(4))
async def test_a_cancel_never_overtakes_its_order_under_any_scheduling(alice, keyed_service, is_joining, iterations):
    if is_joining:
        keyed_service.joined.clear()
    for number in range(12):
        name = f"a{number}"
        order = ("order.place", alice.signed(**ORDER, quantity="1", newClientOrderId=name))
        cancel = ("order.cancel", alice.signed(symbol="SPOT", origClientOrderId=name))
        for place, (method, parameters) in enumerate((order, cancel)):
            if number >> place & 1:
                await alice.say("ping")
            await alice.say(method, **parameters)
            for _ in range(iterations):
                await asyncio.sleep(0)
    keyed_service.joined.set()
    assert {(await alice.hear())["status"] for _ in range(12 * 3)} == {200}
    assert keyed_service.state.exchange.orders("alice") == []


async def test_cancel_replace_places_its_new_order_even_if_the_client_disconnects(url, service, node):
    async with open_ws(url, service, "alice") as client:
        await client.done("order.place", **client.signed(**ORDER, quantity="1", newClientOrderId="old"))
        service.stall()
        taken = service.taken
        names = {"cancelOrigClientOrderId": "old", "newClientOrderId": "new", "cancelReplaceMode": "STOP_ON_FAILURE"}
        await client.say("order.cancelReplace", **client.signed(**ORDER, quantity="2", **names))
        await service.has_taken(taken + 1)
    await asyncio.sleep(0.1)
    service.resume()
    await asyncio.sleep(0.1)
    assert [order.client_order_id for order in service.state.exchange.orders("alice")] == ["new"]
