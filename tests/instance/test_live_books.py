"""A live book at an instance says when it is stale, and outlasts the faults of the venue."""

import asyncio
from contextlib import aclosing

import pytest

from raftbook.client.live.feed_streams import FeedStreams
from raftbook.serving.service.feeds.delivery import Delivery
from tests.support.silent_links import silenced
from tests.support.slow_link import slow_link
from tests.support.suspend import suspend_for_an_hour


@pytest.fixture
async def instance(venue):
    return await venue.instance()


@pytest.fixture
async def book(instance):
    async with instance.client.local_book("ACME") as book:
        yield book


@pytest.mark.wide
@pytest.mark.parametrize("silent", ["node", "instance"])
async def test_a_silent_node_makes_the_book_stale_without_a_reconnect(instance, book, silent):
    source = instance.source
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(book.changed(), 6)
    with silenced(instance.auditor._client, source) if silent == "node" else silenced(instance.client, instance.url):
        await asyncio.sleep(4.5)
        assert book.stale_since is not None
    await asyncio.sleep(3)
    assert (book.stale_since, book.resumptions, instance.source) == (None, 0, source)


@pytest.mark.wide
async def test_the_instance_leaves_a_node_that_stays_silent(instance, book):
    source = instance.source
    with silenced(instance.auditor._client, source):
        await asyncio.sleep(12)
        assert instance.source not in (source, None)
        assert book.stale_since is None


@pytest.mark.wide
async def test_the_book_goes_stale_as_soon_as_the_nodes_report_staleness(venue, book, monkeypatch):
    monkeypatch.setattr(type(venue.leader), "stale_since", property(lambda _: 1))
    await asyncio.sleep(0.6)
    assert book.stale_since is not None


@pytest.mark.wide
async def test_a_live_book_catches_up_after_a_long_outage_of_all_nodes(venue, book):
    for listener in venue.listeners.values():
        listener.cut(refuse=True)
    venue.enter("bob buy 1 ACME @ 99 id=meanwhile")
    await asyncio.sleep(70)
    assert book.stale_since is not None
    for listener in venue.listeners.values():
        listener.heal()
    await asyncio.sleep(5)
    assert (len(book.bids), book.stale_since) == (1, None)


@pytest.mark.wide
@pytest.mark.parametrize("cut", ["node", "instance"])
async def test_a_reconnected_book_stays_stale_until_it_has_the_missed_updates(venue, instance, monkeypatch, cut):
    catch_up = Delivery._catch_up

    async def after_other_reads(delivery, subscription):
        await asyncio.sleep(2.5)
        await catch_up(delivery, subscription)

    monkeypatch.setattr(Delivery, "_catch_up", after_other_reads)
    async with (
        slow_link(instance.url, 100_000) as link,
        await venue.client(link.url) as client,
        client.local_book("ACME") as book,
    ):
        listeners = venue.listeners.values() if cut == "node" else [link.listener]
        for listener in listeners:
            listener.cut(refuse=True)
        for number in range(600):
            venue.enter(f"bob buy 1 ACME @ 99 id=b{number}")
        await book.wait_until(lambda book: book.stale_since)
        for listener in listeners:
            listener.heal()
        await asyncio.wait_for(book.wait_until(lambda book: book.stale_since is None), 20)
        assert book.bids[0].quantity == "600"


async def test_books_are_stale_after_system_sleep_until_they_are_verified_again(instance, monkeypatch):
    assert instance.auditor.stale_since is None
    suspend_for_an_hour(monkeypatch)
    assert instance.auditor.stale_since is not None
    await asyncio.sleep(4)
    assert instance.auditor.stale_since is None


async def current(views):
    async with asyncio.timeout(20):
        while (view := await anext(views)).is_stale:
            pass
    return view


@pytest.mark.wide
async def test_account_views_are_stale_if_the_private_feed_is_silent_even_while_the_tape_arrives(venue):
    for_orders, _, for_feeds = venue.listeners
    instance = await venue.instance(feed_urls=for_feeds)
    instance.auditor._client._connection.nodes.account_feed_urls = ()  # As after a failure of that address.
    async with aclosing(instance.client.watch(account="alice", wait_s=0.1)) as views:
        await current(views)
        with silenced(instance.auditor._client, for_orders):
            venue.enter("alice buy 1 ACME @ 99 id=unseen")
            await asyncio.sleep(4.1)
            assert (await anext(views)).is_stale
            assert instance.auditor.stale_since is None
        assert len((await current(views)).orders) == 1


@pytest.mark.wide
async def test_views_stay_stale_after_a_reconnect_until_the_forwarded_feed_has_caught_up(venue, instance, monkeypatch):
    open_stream = FeedStreams.open

    async def slow_at_the_venue(streams, *arguments, **options):
        await asyncio.sleep(0 if streams.nodes.is_instance else 2.5)
        return await open_stream(streams, *arguments, **options)

    async with (
        slow_link(instance.url, 100_000) as link,
        await venue.client(link.url) as client,
        aclosing(client.watch(account="alice", wait_s=0.1)) as views,
    ):
        await current(views)
        link.listener.cut(refuse=True)
        await asyncio.sleep(4)
        venue.enter("alice buy 1 ACME @ 99 id=unseen")
        monkeypatch.setattr(FeedStreams, "open", slow_at_the_venue)
        link.listener.heal()
        assert len((await current(views)).orders) == 1
