"""Assets, balances, fees and controls of accounts, over HTTP and over the stream."""

import asyncio

import msgspec
import pytest

from raftbook.formats.json import record_to_json
from raftbook.serving.api.http.accounts import SLICE_ACCOUNTS, balances_of_all
from raftbook.vocabulary.commands import Deposit, Transfer
from raftbook.vocabulary.types import Number
from tests.support.keyed_venue import ADMIN, ALICE, ALICES_READER, BOB, BOTH, READER, assert_refused, stream_of
from tests.support.money import SPOT, balances_of, fund
from tests.support.sample_orders import order, sell
from tests.support.stream_client import open_stream

BUY = order(symbol="SPOT", price="100.00", quantity="5")
SELL = sell(symbol="SPOT", price="100.00", quantity="5")


async def test_every_command_about_money_has_a_route(http):
    for path, body in (
        ("/v1/cluster/level", {"level": 3}),
        ("/v1/assets", {"asset": "COIN", "decimals": 0}),
        ("/v1/assets", {"asset": "USD", "decimals": 2}),
        ("/v1/instruments", SPOT),
        ("/v1/deposits", {"account": "alice", "asset": "USD", "amount": "1000", "reference": "w1"}),
        ("/v1/withdrawals", {"account": "alice", "asset": "USD", "amount": "100", "reference": "w2"}),
        (
            "/v1/transfers",
            {"account": "alice", "to_account": "bob", "asset": "USD", "amount": "1.50", "reference": "t1"},
        ),
        ("/v1/accounts/alice/credit", {"asset": "USD", "credit_limit": "10"}),
        ("/v1/instruments/SPOT/fees", {"maker_fee": "-0.05", "taker_fee": "0.2"}),
        ("/v1/instruments/SPOT/fees", {"taker_fee": "0.1", "account": "alice"}),
        ("/v1/accounts/alice/cancel-after", {"timeout_s": 60}),
    ):
        response = await http.post(path, json=body)
        assert response.status_code == 200, (path, response.text)

    assert (await http.get("/v1/assets")).json() == [
        {"asset": "COIN", "decimals": 0},
        {"asset": "USD", "decimals": 2},
    ]
    whole = {"account": "alice", "asset": "USD", "balance": "898.50", "held": "0.00", "credit_limit": "10.00"}
    assert (await http.get("/v1/balances", params={"account": "alice"})).json() == [{**whole, "free": "908.50"}]
    account = (await http.get("/v1/accounts/alice")).json()
    assert account.pop("cancel_at") > 0
    assert account == {
        "account": "alice",
        "status": "active",
        "fees": [{"symbol": "SPOT", "maker_fee": "0.0000", "taker_fee": "0.1000", "own": True}],
    }
    assert (await http.get("/v1/accounts/nobody")).json()["fees"] == [
        {"symbol": "SPOT", "maker_fee": "-0.0500", "taker_fee": "0.2000"}
    ]
    blocked = await http.patch("/v1/accounts/alice", json={"status": "blocked"})
    assert blocked.status_code == 200
    assert (await http.get("/v1/accounts/alice")).json()["status"] == "blocked"


async def test_an_order_holds_its_cost_and_a_trade_settles_it(service, http):
    fund(service)
    refused = await http.post("/v1/orders", json={**BUY, "quantity": "10"})
    assert (refused.status_code, refused.json()["code"]) == (409, "insufficient_funds")

    await http.post("/v1/orders", json={**BUY, "client_order_id": "a2"})
    held = balances_of((await http.get("/v1/balances")).json())
    assert held == {("alice", "USD"): ("1000.00", "500.50"), ("bob", "COIN"): ("10", "0")}

    report = (await http.post("/v1/orders", json=SELL)).json()
    (trade,) = [event for event in report["events"] if event["event"] == "trade"]
    assert (trade["maker_fee"], trade["taker_fee"]) == ("0.25", "0.50")
    assert balances_of((await http.get("/v1/balances", params={"asset": "USD"})).json()) == {
        ("alice", "USD"): ("499.75", "0.00"),
        ("bob", "USD"): ("499.50", "0.00"),
        ("venue", "USD"): ("0.75", "0.00"),
    }


async def test_a_market_order_can_specify_an_amount_to_spend(service, http):
    fund(service)
    await http.post("/v1/orders", json=SELL)
    spending = {"symbol": "SPOT", "account": "alice", "side": "buy", "spend": "350"}
    report = (await http.post("/v1/orders", json=spending)).json()
    assert (report["order"]["filled_quantity"], report["order"]["status"]) == ("3", "filled")


@pytest.mark.wide
async def test_a_listing_of_all_balances_is_consistent_while_money_moves(service):
    """While they are read, money moves between accounts, and once the node takes in a snapshot."""
    fund(service)
    accounts = [f"a{number}" for number in range(5 * SLICE_ACCOUNTS)]
    usd = Number(10, 0)
    for account in accounts:
        service.execute(Deposit(account, "USD", usd, "d"))
    yields, expected = 0, {}

    async def on_yield():
        nonlocal yields
        yields += 1
        expected[service.state.index] = [*map(record_to_json, service.state.exchange.balances(None, "USD"))]
        service.execute(Transfer(accounts[yields], "USD", usd, f"t{yields}", accounts[-yields]))
        service.execute(Transfer(accounts[-yields - 9], "USD", usd, f"t{yields}", f"new{yields}"))
        if yields == 3:
            service.restore_from_itself()

    index, texts = await balances_of_all(lambda: service.feed, "USD", on_yield)

    assert index > [*expected][4]
    assert list(map(msgspec.json.decode, texts)) == expected[index]


async def test_an_unknown_asset_gets_404_with_suggestions(service, http):
    fund(service)
    response = await http.get("/v1/balances", params={"asset": "USDT"})
    assert (response.status_code, response.json()["code"], response.json()["near"]) == (404, "unknown_asset", ["USD"])


class TestKeyPermissions:
    @pytest.fixture(autouse=True)
    async def money(self, venue):
        fund(venue.service)

    async def test_a_key_lists_only_the_balances_of_its_accounts(self, venue):
        async def listed(key, query=""):
            async with venue.client(key) as client:
                return [found["account"] for found in (await client.get(f"/v1/balances{query}")).json()]

        assert await listed(ALICE) == await listed(ALICES_READER) == await listed(BOTH, "?account=alice") == ["alice"]
        assert await listed(BOTH) == await listed(ADMIN) == ["alice", "bob"]
        assert await listed(READER) == []

    async def test_access_to_another_accounts_money_is_forbidden(self, alice):
        assert_refused(await alice.get("/v1/balances?account=bob"), 403, "forbidden")
        assert_refused(await alice.get("/v1/accounts/bob"), 403, "forbidden")
        assert_refused(await alice.post("/v1/accounts/bob/cancel-after", json={"timeout_s": 1}), 403, "forbidden")

    async def test_only_an_administrator_moves_money(self, alice, admin):
        transfer = {"account": "alice", "to_account": "bob", "asset": "USD", "amount": "1", "reference": "t1"}
        assert_refused(await alice.post("/v1/transfers", json=transfer), 403, "forbidden")
        assert_refused(await alice.patch("/v1/accounts/alice", json={"status": "active"}), 403, "forbidden")
        assert (await alice.post("/v1/accounts/alice/cancel-after", json={"timeout_s": 60})).status_code == 200
        assert (await admin.post("/v1/transfers", json=transfer)).status_code == 200

    async def test_the_fee_of_the_other_account_in_a_trade_is_hidden(self, alice, bob, venue):
        await bob.post("/v1/orders", json=SELL)
        report = (await alice.post("/v1/orders", json=BUY)).json()
        for trade in (
            next(event for event in report["events"] if event["event"] == "trade"),
            (await alice.get("/v1/trades/SPOT")).json()[0],
        ):
            assert trade["taker_fee"] == "0.50"
            assert "maker_fee" not in trade
        async with stream_of(venue, BOB) as stream:
            before = venue.service.state.index - 1
            update = await stream.ask("subscribe", channel="orders", account="bob", from_sequence=before)
            (trade,) = [event for event in update["events"] if event["event"] == "trade"]
            assert trade["maker_fee"] == "0.25"
            assert "taker_fee" not in trade

    async def test_a_stream_cannot_subscribe_to_another_accounts_balances(self, venue):
        async with stream_of(venue, ALICE) as stream:
            assert (await stream.ask("subscribe", channel="balances", account="bob"))["code"] == "forbidden"
            assert (await stream.ask("cancel_on_disconnect", account="bob"))["code"] == "forbidden"
            assert (await stream.ask("subscribe", channel="balances", account="alice"))["type"] == "snapshot"


class TestBalancesChannel:
    @pytest.fixture(autouse=True)
    async def money(self, market):
        fund(market.service)

    async def test_full_balances_are_sent_on_every_change(self, market, client):
        first = await client.ask("subscribe", channel="balances", account="alice")
        assert first == {
            "channel": "balances",
            "type": "snapshot",
            "account": "alice",
            "sequence": market.service.state.index,
            "timestamp": first["timestamp"],
            "balances": (await market.http.get("/v1/balances?account=alice")).json(),
        }
        await market.enter(order())  # It needs no money, so nothing is told.
        await market.enter(BUY | {"client_order_id": "a2"})
        second = await client.hear()
        assert second["sequence"] == market.service.state.index
        assert balances_of(second["balances"]) == {("alice", "USD"): ("1000.00", "500.50")}

    @pytest.mark.parametrize("account", ["alice", "bob", "venue"])
    async def test_a_trade_updates_the_balances_of_buyer_seller_and_venue(self, market, client, account):
        await market.enter(SELL)
        await client.ask("subscribe", channel="balances", account=account)
        await market.enter(BUY)
        told = await client.hear()
        assert told["balances"] == (await market.http.get(f"/v1/balances?account={account}")).json()
        assert told["balances"]

    async def test_a_transfer_updates_the_balances_of_the_receiver(self, market, client):
        await client.ask("subscribe", channel="balances", account="carol")
        transfer = {"account": "alice", "to_account": "carol", "asset": "USD", "amount": "5", "reference": "t1"}
        await market.http.post("/v1/transfers", json=transfer)
        assert balances_of((await client.hear())["balances"]) == {("carol", "USD"): ("5.00", "0.00")}

    async def test_after_a_reconnect_balances_are_sent_only_if_they_changed(self, market, client):
        seen = (await client.ask("subscribe", channel="balances", account="alice"))["sequence"]
        async with open_stream(market.url) as other:
            await other.say("subscribe", channel="balances", account="alice", from_sequence=seen)
            assert (await other.ask("ping"))["type"] == "pong"
            await market.enter(BUY)
            assert (await other.hear())["sequence"] > seen
        async with open_stream(market.url) as other:
            again = await other.ask("subscribe", channel="balances", account="alice", from_sequence=seen)
            assert balances_of(again["balances"]) == {("alice", "USD"): ("1000.00", "500.50")}


async def test_orders_are_canceled_when_the_connection_ends(market):
    async with open_stream(market.url) as client:
        answer = await client.ask("cancel_on_disconnect", account="alice", request_id=7)
        assert answer == {"type": "cancel_on_disconnect", "account": "alice", "request_id": 7}
        await client.ask("new", **order("a1"))
        await client.say("new", **order("a2"))  # Its answer is not waited for, but it is canceled as well.
        await market.enter(sell(price="200.00"))
        assert len(market.service.state.exchange.orders()) == 3
    async with asyncio.timeout(10):
        while len(orders := market.service.state.exchange.orders()) > 1:  # noqa: ASYNC110 (no event tells it)
            await asyncio.sleep(0.005)
    assert [left.account for left in orders] == ["bob"]
