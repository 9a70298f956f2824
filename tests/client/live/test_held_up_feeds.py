"""A book is stale while its updates are held up, and until it has caught up."""

import asyncio

import pytest

from raftbook.client import RaftbookClient
from raftbook.serving.service.exchange_service import CommandChannel
from raftbook.serving.service.feeds.delivery import Delivery
from raftbook.serving.service.on_node import NodeChannel
from tests.client.commands import new, numbered
from tests.support.client.feeds import said, scripted, snapshot
from tests.support.sample_orders import ACME
from tests.support.silent_links import silenced
from tests.support.slow_link import slow_link
from tests.support.virtual_loop import virtual_loop


@pytest.fixture
async def link(nodes):
    async with slow_link(nodes.first, 1_500) as link, asyncio.timeout(300):
        yield link


@pytest.fixture
async def far(link):
    async with RaftbookClient(link.url) as client:
        yield client.at(link.url)


async def fill_beta(client, count):
    await client.submit_many([new(f"b{number}", symbol="BETA") for number in range(count)])


@pytest.mark.wide
@pytest.mark.parametrize("ahead", ["one snapshot", "many updates"])
async def test_a_book_delayed_by_another_feed_on_its_connection_is_stale_until_caught_up(client, far, ahead):
    await client.add_instrument({**ACME, "symbol": "BETA"})
    async with far.local_book("ACME") as book, far.feed("l3", "BETA") as neighbour:
        if ahead == "one snapshot":
            await fill_beta(client, 600)
            reading = asyncio.create_task(anext(neighbour))
        else:
            await (reading := asyncio.create_task(anext(neighbour)))
            await fill_beta(client, 250)
        await asyncio.sleep(0.1)
        await client.submit(new("a1"))
        await asyncio.wait_for(book.wait_until(lambda book: book.stale_since), 4.9)
        assert (book.bids, book.problem) == ([], f"the messages of {book.url} are late")
        await asyncio.sleep(7)
        assert not book.bids, "the delay outlasts the keepalive"
        await client.submit(new("a2", price="101"))
        await book.wait_until(lambda book: book.stale_since is None)
        assert (len(book.bids), book.resumptions, book.problem, reading.done()) == (2, 0, None, True)


async def test_books_that_load_slowly_still_share_a_connection(client, far):
    await client.submit_many(numbered(200))
    async with far.local_book("ACME", level=3) as deep:
        assert deep.stale_since is not None
        async with far.local_book("ACME"):
            assert len(far._connection.http.streams) == 1
        await deep.wait_until(lambda book: book.stale_since is None)


@pytest.mark.wide
@pytest.mark.parametrize(("is_old", "node_needs_s"), [(False, 2.5), (False, 8), (True, 0.5)])
async def test_a_reconnected_book_stays_stale_until_it_has_the_missed_updates(
    client, link, far, monkeypatch, is_old, node_needs_s
):
    catch_up = Delivery._catch_up

    async def after_other_reads(delivery, subscription):
        await asyncio.sleep(node_needs_s)
        await catch_up(delivery, subscription)

    monkeypatch.setattr(Delivery, "_catch_up", after_other_reads)
    if is_old:
        monkeypatch.setattr(NodeChannel, "after_catch_up", CommandChannel.after_catch_up)
    link.bytes_per_s = 50_000
    async with far.local_book("ACME") as book:
        link.listener.cut(refuse=True)
        await client.submit_many(numbered(600))
        await book.wait_until(lambda book: book.stale_since)
        link.listener.heal()
        await book.wait_until(lambda book: book.stale_since is None)
        assert (book.sequence, book.resumptions) == (601, 1)


async def test_a_node_throttles_updates_only_after_repeated_slow_deliveries(client, monkeypatch):
    deliver_to, clock = Delivery._deliver_to, asyncio.get_running_loop().time

    def slowly(*arguments):
        virtual_loop().stand_still(0.1)
        deliver_to(*arguments)

    async def delay_after_a_slow_delivery(name):
        with monkeypatch.context() as patch:
            patch.setattr(Delivery, "_deliver_to", slowly)
            await client.submit(new(f"{name}1"))
            await anext(feed)
        began_at = clock()
        await client.submit(new(f"{name}2"))
        await anext(feed)
        return clock() - began_at

    async with client.feed("book", "ACME") as feed:
        await anext(feed)
        assert await delay_after_a_slow_delivery("a") < 0.05
        assert await delay_after_a_slow_delivery("b") > 0.1


async def test_a_book_that_waits_for_a_snapshot_after_a_gap_becomes_stale():
    async with (
        scripted([snapshot(5), said("update", 7)], []) as (url, _),
        RaftbookClient(url) as client,
        client.at(url).local_book("ACME") as book,
    ):
        await asyncio.sleep(4.5)
        assert book.stale_since is not None


async def test_a_blocked_event_loop_does_not_cause_a_false_ping_timeout(far):
    async with far.local_book("ACME") as book:
        changed = asyncio.create_task(book.changed())
        for _ in range(10):
            virtual_loop().stand_still(6)
            await asyncio.sleep(0.001)  # The pings leave, and their answers need longer than this.
            virtual_loop().stand_still(6)
            await asyncio.sleep(0.2)
        assert (changed.done(), book.resumptions) == (False, 0)
        changed.cancel()


async def test_a_program_that_blocks_its_loop_during_the_handshake_gets_its_connection(far):
    opening = asyncio.create_task(far._connection.streams().connect(far.url))
    await asyncio.sleep(0.01)
    assert not opening.done()
    virtual_loop().stand_still(6)
    assert (await opening).is_open


async def test_two_seconds_of_node_silence_do_not_make_a_book_stale(client, nodes):
    async with client.local_book("ACME") as book:
        changed = asyncio.create_task(book.changed())
        for _ in range(5):
            with silenced(client, nodes.first):
                await asyncio.sleep(2.1)
            await asyncio.sleep(0.1)
        assert not changed.done()
        changed.cancel()
