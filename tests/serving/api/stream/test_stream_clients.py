"""/v1/stream: clients that are slow or silent, and what those leave behind that are gone. Over real WebSockets."""

import asyncio
import gc
import itertools
import json
from contextlib import AsyncExitStack

import httpx2
import pytest
from websockets.exceptions import ConnectionClosed
from websockets.frames import Frame, Opcode
from websockets.server import ServerProtocol

from raftbook.serving.server import websocket_protocol
from raftbook.serving.server.connection import WRITES_PER_ITERATION
from raftbook.serving.server.websocket_protocol import NodeWebSocketProtocol
from raftbook.serving.service.feeds import delivery
from tests.support.feed_watchers import BookWatcher
from tests.support.sample_orders import order
from tests.support.stream_client import open_deaf_stream, open_stream
from tests.support.stream_market import open_stream_market
from tests.support.waiting import until

SUBSCRIPTION = {"channel": "book", "symbol": "ACME"}


async def test_a_subscriber_that_does_not_read_is_closed_and_the_others_do_not_notice():
    async with (
        open_stream_market(subscriber_backlog_bytes=65_536) as market,
        open_stream(market.url) as good,
        open_deaf_stream(market.url) as deaf,
    ):
        watcher = BookWatcher()
        watcher.take(await good.ask("subscribe", **SUBSCRIPTION))
        for channel in ("l3", "trades", "book"):
            await deaf.say("subscribe", channel=channel, symbol="ACME")
        numbers = itertools.count()
        while not market.figures.dropped:
            await market.enter(*(order(f"b{next(numbers)}", price="1.00") for _ in range(200)))
            while watcher.sequence < market.service.feed.sequence("ACME"):
                watcher.take(await good.hear())
        assert market.figures.dropped == 1
        assert market.figures.subscriptions == 1
        await market.enter(order("last"))
        watcher.take(await good.hear())
        assert watcher.snapshots == 1
        deaf.connection.transport.resume_reading()
        _messages, code, reason = await deaf.closing()
        assert code == 4008
        assert "subscriber_backlog_bytes" in reason


@pytest.mark.wide
async def test_a_snapshot_may_exceed_the_subscriber_backlog_limit():
    async with open_stream_market(subscriber_backlog_bytes=4096) as market, open_deaf_stream(market.url) as client:
        await market.enter(*(order(f"b{number}") for number in range(2_000)))
        await client.say("subscribe", channel="l3", symbol="ACME")
        [protocol] = websockets_of_the_node()
        async with asyncio.timeout(10):
            while not protocol.buffered_bytes:  # noqa: ASYNC110 (nobody tells)
                await asyncio.sleep(0.002)
        assert protocol.buffered_bytes > 2 * 4096
        await market.enter(order("next"))
        client.connection.transport.resume_reading()
        snapshot = await client.hear()
        assert len(snapshot["bids"]) == 2_000
        assert (await client.hear())["type"] == "update"


@pytest.mark.wide
@pytest.mark.parametrize(("pings", "stays"), [(3, True), (4, False)])
async def test_a_connection_is_closed_if_too_many_pongs_queue_up_during_a_snapshot(monkeypatch, pings, stays):
    monkeypatch.setattr(websocket_protocol, "LATE_PONG_BYTES", 4096)
    monkeypatch.setattr(websocket_protocol, "MAX_LATE_PONGS", 3)
    async with open_stream_market() as market, open_deaf_stream(market.url) as client:
        await market.enter(*(order(f"b{number}") for number in range(2_000)))
        await client.say("subscribe", channel="l3", symbol="ACME")
        [protocol] = websockets_of_the_node()
        await until(lambda: protocol.buffered_bytes)
        protocol.data_received(Frame(Opcode.PING, b"").serialize(mask=True) * pings)
        assert protocol.is_open == stays


async def test_only_a_few_connections_write_long_messages_in_one_iteration():
    async with open_stream_market() as market, AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(open_stream(market.url)) for _ in range(3 * WRITES_PER_ITERATION)]
        protocols = websockets_of_the_node()
        for protocol in protocols:
            protocol.write_pieces([b"\x81\x02{", b"}"])
        for iterations_left in (2, 1, 0):
            await asyncio.sleep(0)
            assert sum(bool(protocol._backlog) for protocol in protocols) == iterations_left * WRITES_PER_ITERATION
        assert [await client.hear() for client in clients] == [{}] * len(clients)


async def test_sending_an_update_to_many_subscribers_yields_to_the_event_loop_between_writes(monkeypatch):
    monkeypatch.setattr(delivery, "SLICE_WRITES", 2)
    async with open_stream_market() as market, AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(open_stream(market.url)) for _ in range(5)]
        for client in clients:
            await client.ask("subscribe", **SUBSCRIPTION)
        story, write = [], NodeWebSocketProtocol.write_frames

        def noted(protocol, frames):
            story.append("w")
            protocol.loop.call_soon(story.append, " ")
            write(protocol, frames)

        monkeypatch.setattr(NodeWebSocketProtocol, "write_frames", noted)
        await market.enter(order("first"))
        assert [(await client.hear())["type"] for client in clients] == ["update"] * 5
        assert "".join(story).split() == ["ww", "ww", "w"]


async def test_the_server_closes_a_connection_that_does_not_answer_pings():
    async with open_stream_market() as market, open_stream(market.url, ping_interval=None) as client:
        [protocol] = websockets_of_the_node()

        async def look(_pause_s) -> None:
            protocol.close_if_overdue()  # As the server does every so often.
            await asyncio.sleep(1)

        deadline_s = websocket_protocol.PING_INTERVAL_S + websocket_protocol.PONG_TIMEOUT_S + 5
        heard_at = protocol._heard_at  # The client says nothing but its answers to pings.
        await until(lambda: protocol._heard_at > heard_at, "a pong", deadline_s=deadline_s, pause=look)
        assert (await client.ask("ping"))["type"] == "pong"
        client.connection.transport.pause_reading()
        await until(lambda: not protocol.is_open, "the server to close", deadline_s=deadline_s, pause=look)
        client.connection.transport.abort()


def websockets_of_the_node() -> list[NodeWebSocketProtocol]:
    return [found for found in gc.get_objects() if type(found) is NodeWebSocketProtocol and found.is_open]


async def test_a_closed_connection_leaks_no_objects_or_subscriptions(market):
    """Nor any cycle, which a node's garbage collector would not find."""

    async def connections_left() -> int:
        async with asyncio.timeout(10):
            await market.streams_closed()
            for _ in range(5):
                await asyncio.sleep(0.002)
        return sum(type(found) in (NodeWebSocketProtocol, ServerProtocol) for found in gc.get_objects())

    async def come_and_go() -> None:
        async with open_stream(market.url) as client:
            await client.ask("subscribe", **SUBSCRIPTION)
            await client.say("subscribe", channel="orders", account="bob", from_sequence=10**6)
            await client.ask("new", **order())
        headers = {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Version": "13"}
        async with httpx2.AsyncClient(base_url=market.url, headers=headers, trust_env=False) as http:
            assert (await http.get("/v1/stream", headers={"Sec-WebSocket-Key": "dGVzdA=="})).status_code == 400

    await come_and_go()
    gc.collect()
    gc.disable()
    try:
        before = await connections_left()
        for _ in range(5):
            await come_and_go()
        assert await connections_left() == before
    finally:
        gc.enable()
    assert market.figures.subscriptions == 0


async def test_an_aborted_connection_leaks_no_subscriptions(market):
    async with open_stream(market.url) as client:
        await client.ask("subscribe", **SUBSCRIPTION)
        client.connection.transport.abort()
        with pytest.raises(ConnectionClosed):
            await client.hear()
    async with asyncio.timeout(10):
        await market.streams_closed()
    assert market.figures.subscriptions == 0
    assert json.loads((await market.http.get("/v1/book/ACME")).text)["bids"] == []


@pytest.mark.campaign
async def test_a_subscriber_that_is_far_behind_gets_the_tape_only_as_fast_as_it_reads(monkeypatch):
    monkeypatch.setattr(delivery, "STEP_TAPE_BYTES", 1_000)
    async with open_stream_market() as market, open_deaf_stream(market.url) as client:
        first = market.service.feed.index
        for entry in range(40):
            await market.enter(*(order(f"b{entry}-{number}") for number in range(200)))
        await client.say("subscribe", channel="tape", from_sequence=first)
        await asyncio.sleep(1)
        assert 0 < market.figures.messages_sent < 40
        client.connection.transport.resume_reading()
        updates = [await client.hear() for _ in range(40)]
        assert [update["first_sequence"] for update in updates] == [
            first + 1,
            *(one["sequence"] + 1 for one in updates[:-1]),
        ]
        assert updates[-1]["sequence"] == market.service.feed.index
