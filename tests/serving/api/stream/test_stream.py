"""/v1/stream: subscribing, and what a subscriber hears. Over real WebSockets, in front of the real state machine."""

import asyncio

import pytest

from raftbook.formats.json import command_from_fields
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.server.formats import slices
from raftbook.serving.service.feeds import delivery
from tests.support.feed_watchers import BookWatcher
from tests.support.memory_node import FOUNDED_AT, MemoryNode
from tests.support.sample_orders import ACME, order, sell
from tests.support.server import serve
from tests.support.stream_client import open_stream
from tests.support.stream_market import open_stream_market

SUBSCRIPTION = {"channel": "book", "symbol": "ACME"}


async def test_a_book_subscription_sends_a_snapshot_and_then_an_update_for_every_event(market, client):
    await market.enter(sell("s1", price="101.00", quantity="5"), sell("s2", price="101.50", quantity="1"))
    snapshot = await client.ask("subscribe", **SUBSCRIPTION)
    assert snapshot == {
        "channel": "book",
        "type": "snapshot",
        "symbol": "ACME",
        "sequence": 3,
        "log_index": FOUNDED_AT + 2,
        "timestamp": snapshot["timestamp"],
        "status": "trading",
        "bids": [],
        "asks": [["101.00", "5"], ["101.50", "1"]],
    }
    # It is accepted and trades twice: three events of one entry, so the book changes once, with the last of them.
    await market.enter(order("b1", price="101.50", quantity="7"))
    bare, second, told = [await client.hear() for _ in range(3)]
    assert [bare, second] == [
        {"channel": "book", "type": "update", "symbol": "ACME", "sequence": sequence} for sequence in (4, 5)
    ]
    assert told == {
        "channel": "book",
        "type": "update",
        "symbol": "ACME",
        "sequence": 6,
        "log_index": FOUNDED_AT + 3,
        "timestamp": told["timestamp"],
        "bids": [["101.50", "1"]],
        "asks": [["101.00", "0"], ["101.50", "0"]],
        "last_price": "101.50",
    }


async def test_the_l3_channel_sends_orders_and_trades(market, client):
    await market.enter(sell("s1", price="101.00", quantity="5"))
    snapshot = await client.ask("subscribe", channel="l3", symbol="ACME")
    assert snapshot["asks"] == [{"order_id": 1, "price": "101.00", "quantity": "5"}]
    await market.enter(order("b1", price="101.00", quantity="2"))
    _, told = await client.hear_until(lambda message: "orders" in message)
    assert told["orders"] == [
        {"order_id": 1, "side": "sell", "price": "101.00", "quantity": "3", "to_back": False},
    ]
    [trade] = told["trades"]
    assert (trade["price"], trade["quantity"], trade["maker_order_id"], trade["taker_side"]) == (
        "101.00",
        "2",
        1,
        "buy",
    )


async def test_trade_messages_have_the_previous_trade_id_and_no_accounts(market, client):
    await market.enter(sell("s1", quantity="9"), order("b1", quantity="1"))
    snapshot = await client.ask("subscribe", channel="trades", symbol="ACME")
    assert [trade["trade_id"] for trade in snapshot["trades"]] == [1]
    await market.enter(order("b2", quantity="2"), order("b3", quantity="3"))
    trades = [await client.hear() for _ in range(2)]
    assert [(trade["trade_id"], trade["previous_trade_id"], trade["quantity"]) for trade in trades] == [
        (2, 1, "2"),
        (3, 2, "3"),
    ]
    for trade in (*trades, *snapshot["trades"]):
        assert not [name for name in trade if "account" in name or "client" in name]


async def test_the_orders_channel_sends_own_events_without_the_counterparty(market, client):
    await market.enter(sell("s1", quantity="5"), order("b0", price="1.00"))
    snapshot = await client.ask("subscribe", channel="orders", account="bob")
    assert [o["client_order_id"] for o in snapshot["orders"]] == ["s1"]
    [report] = await market.enter(order("b1", quantity="2"))
    update = await client.hear()
    assert (update["type"], update["sequence"]) == ("update", report["log_index"])
    [trade] = update["events"]
    assert (trade["event"], trade["maker_account"], trade["maker_client_order_id"]) == ("trade", "bob", "s1")
    assert "taker_account" not in trade
    assert "taker_client_order_id" not in trade


async def test_the_orders_channel_can_be_filtered_by_symbol(market, client):
    assert (await market.http.post("/v1/instruments", json={**ACME, "symbol": "OTHER"})).status_code == 200
    await client.ask("subscribe", channel="orders", account="bob", symbol="OTHER")
    await market.enter(sell("s1"), sell("s2", symbol="OTHER"))
    update = await client.hear()
    assert [event["client_order_id"] for event in update["events"]] == ["s2"]


async def test_book_messages_include_the_indication_during_an_auction(market, client):
    await client.ask("subscribe", **SUBSCRIPTION)
    await market.http.patch("/v1/instruments/ACME", json={"status": "auction"})
    assert (await client.hear())["status"] == "auction"
    await market.enter(sell("s1", price="99.00", quantity="5"), order("b1", price="101.00", quantity="4"))
    told = (await client.hear_until(lambda message: "indication" in message))[-1]
    assert told["indication"]["quantity"] == "4"
    async with open_stream(market.url) as late:
        snapshot = await late.ask("subscribe", **SUBSCRIPTION)
    assert (snapshot["status"], snapshot["indication"]) == ("auction", told["indication"])
    assert (snapshot["bids"], snapshot["asks"]) == ([["101.00", "4"]], [["99.00", "5"]])


async def test_updates_within_an_interval_are_merged(market, client):
    await asyncio.sleep(1)  # The loop's time is now greater than the interval.
    watcher = BookWatcher()
    watcher.take(await client.ask("subscribe", **SUBSCRIPTION, interval_ms=200))
    for number in range(6):
        await market.enter(order(f"b{number}", price=f"{90 + number}.00"))
    while watcher.sequence < 7:
        watcher.take(await client.hear())
    assert watcher.updates < 6
    assert len(watcher.sides[0]) == 6


async def test_merged_updates_are_built_during_their_interval_instead_of_all_at_its_end(market, client):
    await client.ask("subscribe", **SUBSCRIPTION, interval_ms=10_000)
    await market.enter(order("first"))
    sequence = (await client.hear())["sequence"]
    for number in range(3):
        await market.enter(order(f"b{number}"))
    assert [held.is_made for held in market.service.feed.updates_after("ACME", sequence)] == [True] * 3


async def test_resuming_continues_after_the_given_sequence(market, client):
    for number in range(5):
        await market.enter(order(f"b{number}"))
    assert (await client.ask("subscribe", **SUBSCRIPTION, from_sequence=3))["sequence"] == 4
    assert [(await client.hear())["sequence"] for _ in range(2)] == [5, 6]
    # Who has seen everything hears nothing until there is something.
    await client.say("subscribe", **SUBSCRIPTION, from_sequence=6)
    await market.enter(order("b9"))
    assert (await client.hear())["sequence"] == 7


async def test_resuming_from_a_sequence_that_is_too_old_returns_a_snapshot():
    async with open_stream_market(feed_events_kept=3) as market, open_stream(market.url) as client:
        for number in range(6):
            await market.enter(order(f"b{number}"))
        message = await client.ask("subscribe", **SUBSCRIPTION, from_sequence=2)
        assert (message["type"], message["sequence"]) == ("snapshot", 7)
        message = await client.ask("subscribe", channel="orders", account="alice", from_sequence=2)
        assert (message["type"], len(message["orders"])) == ("snapshot", 6)


async def test_resuming_from_a_future_sequence_waits_for_the_node_to_catch_up(market, client):
    await client.say("subscribe", **SUBSCRIPTION, from_sequence=3)
    await client.say("ping")
    assert (await client.hear())["type"] == "pong"
    for number in range(3):
        await market.enter(order(f"b{number}"))
    assert (await client.hear())["sequence"] == 4


async def test_resuming_a_symbol_that_the_node_does_not_know_yet_waits_for_its_listing(market, client):
    await client.say("subscribe", channel="book", symbol="OTHER", from_sequence=1)
    assert (await client.ask("ping"))["type"] == "pong"
    await market.http.post("/v1/instruments", json={**ACME, "symbol": "OTHER"})
    await market.enter(order(symbol="OTHER"))
    assert (await client.hear())["sequence"] == 2


async def test_resuming_an_account_from_a_future_sequence_repeats_no_earlier_event(market, client):
    await client.say("subscribe", channel="orders", account="alice", from_sequence=market.service.feed.index + 2)
    assert (await client.ask("ping"))["type"] == "pong"
    for command in (sell(price="200"), order("seen"), order("new")):
        await market.enter(command)
    assert [event["client_order_id"] for event in (await client.hear())["events"]] == ["new"]


async def test_a_late_error_has_the_encoding_of_its_request(client):
    await client.say("subscribe", **SUBSCRIPTION, from_sequence=9, encoding="cbor")
    await client.ask("ping", request_id=1)
    assert ((await client.hear())["code"], client.encodings) == ("sequence_ahead", ["json", "cbor"])


async def test_resuming_from_a_future_sequence_times_out_with_an_error(market, client):
    error = await client.ask("subscribe", **SUBSCRIPTION, from_sequence=9, request_id=5)
    assert (error["type"], error["code"], error["request_id"]) == ("error", "sequence_ahead", 5)
    unknown = await client.ask("subscribe", channel="book", symbol="ACNE", from_sequence=9)
    assert (unknown["code"], unknown["near"]) == ("unknown_symbol", ["ACME"])
    assert (await client.ask("subscribe", **SUBSCRIPTION))["type"] == "snapshot"


async def test_subscribers_get_a_new_snapshot_when_the_node_restores_a_snapshot(market, client):
    await client.ask("subscribe", **SUBSCRIPTION)
    commands = (command_from_fields("new", order("b1")), command_from_fields("new", order("b2", price="99.00")))
    with market.service.by_snapshot():
        market.service.execute(*commands)
    message = await client.hear()
    assert (message["type"], message["sequence"]) == ("snapshot", 3)
    assert message["bids"] == [["100.25", "5"], ["99.00", "5"]]
    await market.enter(order("b3"))
    assert (await client.hear())["sequence"] == 4


async def test_the_tape_is_refused_as_not_enabled_below_its_feature_level():
    async with serve(NodeApp(MemoryNode(is_upgraded=False))) as url, open_stream(url) as client:
        assert (await client.ask("subscribe", channel="tape"))["code"] == "feature_not_enabled"


async def test_subscribing_again_replaces_the_earlier_subscription(market, client):
    await client.ask("subscribe", **SUBSCRIPTION)
    await client.ask("subscribe", **SUBSCRIPTION, encoding="cbor")
    await market.enter(order("b1"))
    await client.hear()
    assert (await client.ask("ping"))["type"] == "pong"
    assert client.encodings == ["json", "cbor", "cbor", "json"]


async def test_each_subscriber_gets_the_same_update_in_its_own_encoding(market, client):
    async with open_stream(market.url) as other:
        await client.ask("subscribe", **SUBSCRIPTION)
        await other.ask("subscribe", **SUBSCRIPTION, encoding="cbor")
        await market.enter(order("b1"))
        assert await client.hear() == await other.hear()
        assert (client.encodings, other.encodings) == (["json"] * 2, ["cbor"] * 2)


async def test_the_answer_to_unsubscribe_has_the_last_sequence(market, client):
    await client.ask("subscribe", **SUBSCRIPTION)
    await market.enter(order("b1"))
    await client.hear()
    answer = await client.ask("unsubscribe", **SUBSCRIPTION, request_id="u")
    assert answer == {**SUBSCRIPTION, "type": "unsubscribed", "sequence": 2, "request_id": "u"}
    await market.enter(order("b2"))
    assert (await client.ask("ping"))["type"] == "pong"
    assert (await client.ask("unsubscribe", **SUBSCRIPTION))["code"] == "not_subscribed"


async def test_subscriptions_over_the_connection_limit_are_refused():
    async with open_stream_market(max_subscriptions_per_connection=2) as market, open_stream(market.url) as client:
        for channel in ("book", "l3"):
            assert (await client.ask("subscribe", channel=channel, symbol="ACME"))["type"] == "snapshot"
        assert (await client.ask("subscribe", channel="trades", symbol="ACME"))["code"] == "too_many_subscriptions"
        assert (await client.ask("subscribe", channel="l3", symbol="ACME"))["type"] == "snapshot"


async def test_cancel_on_disconnect_is_refused_for_more_accounts_than_the_connection_limit():
    async with open_stream_market(max_subscriptions_per_connection=2) as market, open_stream(market.url) as client:
        for account in ("alice", "bob", "alice"):
            assert (await client.ask("cancel_on_disconnect", account=account))["account"] == account
        assert (await client.ask("cancel_on_disconnect", account="carol"))["code"] == "too_many_subscriptions"


@pytest.mark.parametrize("leaves", [False, True])
async def test_a_subscriber_that_resumes_far_behind_gets_all_updates_over_several_messages(market, monkeypatch, leaves):
    steps, step_after = [], delivery.Group.step_after
    monkeypatch.setattr(delivery.Group, "step_after", lambda *of: steps.append(of) or step_after(*of))
    monkeypatch.setattr(delivery, "STEP_EVENTS", 1)
    monkeypatch.setattr(slices, "SMALL_READING", slices.TINY_READING)
    for first in range(0, 50, 10):
        await market.enter(*(order(f"f{number}", time_in_force="ioc") for number in range(first, first + 10)))
    async with open_stream(market.url) as client:
        await client.say("subscribe", **SUBSCRIPTION, from_sequence=10)
        if leaves:
            await client.say("unsubscribe", **SUBSCRIPTION)
            while (await client.hear())["type"] != "unsubscribed":
                pass
            await client.say("subscribe", **SUBSCRIPTION, from_sequence=10)
        await market.enter(order("late"))
        last = 10
        while last < market.service.feed.sequence("ACME"):
            update = await client.hear()
            assert update.get("first_sequence", update["sequence"]) == last + 1
            last = update["sequence"]
    assert len(steps) > 2
