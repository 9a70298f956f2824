"""A node that is cut off from the majority: what its answers and its subscribers say of it."""

import asyncio

import pytest

from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.feeds import staleness
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import order
from tests.support.server import serve
from tests.support.stream_client import open_stream

SINCE = 1_800_000_000_000_000_000
STALE = {"type": "stale", "since": SINCE}
BOOK = {"channel": "book", "symbol": "ACME"}


@pytest.mark.parametrize(
    ("path", "is_marked"),
    [
        ("/v1/book/ACME", True),
        ("/v1/trades/ACME", True),
        ("/v1/candles/ACME", True),
        ("/v1/tickers", True),
        ("/v1/orders?account=alice", True),
        ("/v1/instruments", True),
        ("/v1/balances", True),
        ("/v1/cluster", False),
        ("/v1/node", False),
        ("/healthz", False),
    ],
)
async def test_market_reads_from_a_stale_node_have_the_stale_since_header(market, path, is_marked):
    assert "Raftbook-Stale-Since" not in (await market.http.get(path)).headers
    market.service.stale_since = SINCE
    answer = await market.http.get(path)
    assert answer.headers.get("Raftbook-Stale-Since") == (str(SINCE) if is_marked else None)


async def test_subscribers_get_a_stale_notice_and_are_then_sent_to_another_node(market, client):
    await client.ask("subscribe", **BOOK)
    await client.ask("subscribe", channel="orders", account="alice")
    market.service.stale_since = SINCE
    messages, code, reason = await client.closing()
    assert (messages, code) == ([STALE], 4009)
    assert "resume at another node" in reason


async def test_a_connection_without_subscriptions_stays_open_at_a_stale_node(market, client):
    for op in ("subscribe", "unsubscribe"):
        await client.ask(op, **BOOK)
    async with open_stream(market.url) as subscriber:
        await subscriber.ask("subscribe", **BOOK)
        market.service.stale_since = SINCE
        await subscriber.closing()
    await asyncio.sleep(2 * staleness.SPREAD_S)
    assert await client.hear() == STALE
    answer = await client.ask("new", **order("a1"), request_id=1)
    assert answer["report"]["status"] == "accepted"


async def test_outstanding_answers_are_sent_before_a_stale_node_closes_the_stream(market, client):
    await client.ask("subscribe", **BOOK)
    await asyncio.sleep(2 * staleness.ANSWERS_S)
    market.service.stall()
    await client.say("new", **order("a1"), request_id=1)
    await market.service.has_taken(2)
    market.service.stale_since = SINCE
    assert await client.hear() == STALE
    await asyncio.sleep(2 * staleness.SPREAD_S)
    market.service.resume()
    messages, code, _ = await client.closing()
    assert [message["request_id"] for message in messages if "request_id" in message] == [1]
    assert code == 4009


async def test_a_stale_node_waits_only_a_limited_time_for_outstanding_answers(market, client):
    await client.ask("subscribe", **BOOK)
    market.service.stall()
    await client.say("new", **order("a1"), wait_s=3 * staleness.ANSWERS_S)
    market.service.stale_since = SINCE
    await asyncio.sleep(2 * staleness.ANSWERS_S)
    market.service.resume()
    assert (await client.closing())[:2] == ([STALE], 4009)


async def test_subscribing_at_a_stale_node_gives_a_stale_notice_a_snapshot_and_then_a_disconnect(market):
    await asyncio.sleep(staleness.LONGEST_STAY_S)
    market.service.stale_since = SINCE
    async with open_stream(market.url) as client:
        assert await client.ask("subscribe", **BOOK) == STALE
        assert (await client.hear())["type"] == "snapshot"
        assert (await client.ask("subscribe", channel="trades", symbol="ACME"))["type"] == "snapshot", "told once"
        await asyncio.sleep(staleness.SHORTEST_STAY_S - 1)
        assert await client.ask("ping") == {"type": "pong"}
        assert (await client.closing())[1] == 4009


async def test_a_remaining_subscriber_is_notified_when_the_node_is_fresh_again(market):
    market.service.stale_since = SINCE
    async with open_stream(market.url) as client:
        await client.ask("subscribe", **BOOK)
        await client.hear()
        market.service.stale_since = None
        assert await client.hear() == {"type": "fresh"}
        await market.enter(order("a1"))
        assert (await client.hear())["sequence"] == 2


async def test_a_node_without_a_leader_serves_its_tape_with_a_stale_notice():
    service = MemoryNode(make_config("127.0.0.1:1", "127.0.0.1:2"))
    service.lose_majority()
    async with serve(NodeApp(service)) as url, open_stream(url) as client:
        assert (await client.ask("subscribe", channel="tape"))["type"] == "stale"
        assert (await client.hear())["type"] == "snapshot"
