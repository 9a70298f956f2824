"""Snapshots that take long to write: the writer yields to other tasks, and nothing that happens then is missing."""

import asyncio

import pytest

from raftbook.serving.server.formats import slices
from raftbook.serving.service.feeds import delivery as stream_delivery
from tests.support.feed_watchers import Level3Watcher
from tests.support.large_reads import read_by_children
from tests.support.sample_orders import order
from tests.support.stream_client import open_deaf_stream, open_stream

DEEP_BOOK = {"channel": "l3", "symbol": "ACME"}
ORDER_COUNT = 1_757
"""Their snapshot has more than 64 KiB, so its frame is sent in pieces."""


@pytest.fixture(params=["by the loop", "by a child"])
async def deep_market(market, monkeypatch, request):
    """A few orders of a snapshot take a whole slice."""
    monkeypatch.setattr(slices, "SLICE_BYTES", 200)
    if request.param == "by a child":
        read_by_children(monkeypatch, slices.SMALL_READING)
    for first in range(0, ORDER_COUNT, 500):
        numbers = range(first, min(first + 500, ORDER_COUNT))
        await market.enter(*(order(f"d{number}", price=f"{50 + number % 40}.00") for number in numbers))
    return market


@pytest.mark.parametrize("encoding", ["json", "cbor"])
@pytest.mark.campaign
async def test_orders_are_answered_during_a_snapshot_and_the_book_stays_complete(deep_market, client, encoding):
    await client.say("subscribe", **DEEP_BOOK, encoding=encoding)
    for number in range(3):
        await client.say("new", **order(f"n{number}", price="95.00"), request_id=number)
    watcher, answered_before = Level3Watcher(), 0
    while watcher.sequence is None or watcher.sequence < deep_market.service.feed.sequence("ACME"):
        message = await client.hear()
        if "channel" in message:
            watcher.take(message)
        else:
            answered_before += watcher.sequence is None
    assert answered_before > 0
    book = (await deep_market.http.get("/v1/book/ACME?level=3")).json()
    assert watcher.sides == (book["bids"], book["asks"])
    assert len(book["bids"]) == ORDER_COUNT + 3


@pytest.mark.wide
async def test_waiting_subscribers_share_one_snapshot(deep_market, client, monkeypatch):
    taken = []
    snapshot = stream_delivery.Group.snapshot
    monkeypatch.setattr(stream_delivery.Group, "snapshot", lambda *of: taken.append(of) or snapshot(*of))
    async with open_stream(deep_market.url) as other, open_stream(deep_market.url) as leaving:
        for each in (client, leaving, other):
            await each.say("subscribe", **DEEP_BOOK)
        assert (await leaving.ask("unsubscribe", **DEEP_BOOK))["type"] == "unsubscribed"
        snapshots = [await each.hear() for each in (client, other)]
        assert snapshots[0] == snapshots[1]
        assert len(snapshots[0]["bids"]) == ORDER_COUNT
        assert len(taken) == 1
        assert (await leaving.ask("ping")) == {"type": "pong"}


@pytest.mark.wide
async def test_a_snapshot_is_abandoned_when_its_last_subscriber_unsubscribes(deep_market, client):
    await client.say("subscribe", **DEEP_BOOK)
    assert (await client.ask("unsubscribe", **DEEP_BOOK))["sequence"] == 0, "nothing was told"
    assert (await client.ask("subscribe", channel="book", symbol="ACME"))["channel"] == "book"
    assert (await client.ask("subscribe", **DEEP_BOOK))["type"] == "snapshot"


@pytest.mark.wide
@pytest.mark.parametrize("is_cached", [False, True])
async def test_a_subscriber_that_does_not_read_delays_but_does_not_block_other_large_snapshots(
    deep_market, client, monkeypatch, is_cached
):
    for name, value in (("SNAPSHOT_SLICE_BYTES", 1), ("STEP_TAPE_BYTES", 0), ("SNAPSHOT_BYTES_PER_S", 10_000)):
        monkeypatch.setattr(stream_delivery, name, value)
    if is_cached:
        await client.ask("subscribe", **DEEP_BOOK)
        await asyncio.sleep(1)
    async with open_deaf_stream(deep_market.url) as deaf, open_stream(deep_market.url) as later:
        for each in (deaf, later):
            await each.say("subscribe", **DEEP_BOOK)
        await asyncio.sleep(1)
        assert await later.ask("ping") == {"type": "pong"}
        await deep_market.enter(order("meanwhile", price="95.00"))
        assert len((await later.hear())["bids"]) == ORDER_COUNT + 1, "the first snapshot is too old by now"
