"""A client between two nodes, either of which may be cut off from the majority."""

import asyncio
from unittest.mock import patch

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.client.live.feed_streams import FeedStreams
from raftbook.client.transport import search
from raftbook.errors import ProblemError, UnreachableError
from raftbook.serving.service.feeds import staleness
from tests.client.commands import new
from tests.support.silent_links import silenced
from tests.support.virtual_loop import virtual_loop

SINCE = 1_800_000_000_000_000_000


@pytest.fixture
async def book(client):
    async with client.local_book("ACME") as book, asyncio.timeout(5 * staleness.LONGEST_STAY_S):
        yield book


async def test_a_book_fails_over_from_a_partitioned_node_without_going_stale(client, nodes, book):
    assert book.url == nodes.first
    nodes.views[0].stale_since = SINCE
    while book.url != nodes.second:
        assert book.stale_since is None
        await asyncio.sleep(0.01)
    await client.submit(new("a1"))
    await book.wait_until(lambda book: book.top.bid is not None)
    assert (book.sequence, book.stale_since) == (2, None)


async def test_a_new_local_book_skips_a_node_that_is_cut_off_from_the_majority(client, nodes):
    nodes.views[0].stale_since = SINCE
    async with client.local_book("ACME") as book:
        assert (book.url, book.stale_since) == (nodes.second, None)


@pytest.mark.parametrize("is_new", [False, True])
@pytest.mark.parametrize("status", [200, 404])
async def test_a_book_leaves_a_stale_node_if_proxies_answer_readyz_themselves(nodes, monkeypatch, is_new, status):
    async with RaftbookClient(*nodes.urls) as client:
        fetch = client._connection.http._fetch

        async def proxy(url, request):
            return httpx2.Response(status, json={}) if request.url.path == "/readyz" else await fetch(url, request)

        monkeypatch.setattr(client._connection.http, "_fetch", proxy)
        nodes.views[0].stale_since = SINCE if is_new else None
        async with client.local_book("ACME") as book, asyncio.timeout(staleness.SHORTEST_STAY_S):
            nodes.views[0].stale_since = SINCE
            while book.url != nodes.second:
                assert book.stale_since is None
                await asyncio.sleep(0.01)


@pytest.mark.wide
async def test_if_all_nodes_are_partitioned_a_book_keeps_its_prices_and_is_marked_stale(client, nodes, book):
    await client.submit(new("a1"))
    await book.wait_until(lambda book: book.top.bid is not None)
    told = []
    for view in nodes.views:
        view.stale_since = SINCE
    await book.wait_until(lambda book: book.stale_since is not None)
    told.append((book.stale_since, book.top.bid.price))

    # It is sent on now and then, and each time it stays where it comes to.
    resumptions = book.resumptions
    await asyncio.sleep(2 * staleness.LONGEST_STAY_S)
    assert resumptions < book.resumptions <= resumptions + 4
    told.append((book.stale_since, book.top.bid.price))
    assert told == [(SINCE, "100.25")] * 2

    # One node is back, and it is found, whichever it is.
    nodes.views[1].stale_since = None
    await book.wait_until(lambda book: book.stale_since is None)
    assert book.url == nodes.second


async def test_a_local_book_goes_stale_when_its_only_node_dies_and_recovers_on_reconnect(client, nodes, book):
    only = client.at(nodes.first)
    async with only.local_book("ACME") as alone:
        assert alone.stale_since is None
        nodes.kill_first()
        await alone.wait_until(lambda book: book.stale_since is not None)
        assert alone.url is None
        nodes.link.heal()
        await alone.wait_until(lambda book: book.stale_since is None)
        assert alone.url == nodes.first


async def test_the_changes_iterator_yields_when_the_book_goes_stale_or_becomes_current_again(client, nodes):
    async with client.at(nodes.first).local_book("ACME") as book:
        changes = book.changes()
        await anext(changes)
        for fault, is_stale in ((nodes.kill_first, True), (nodes.link.heal, False)):
            fault()
            await book.wait_until(lambda book, is_stale=is_stale: (book.stale_since is not None) == is_stale)
            await asyncio.wait_for(anext(changes), 0.1)


@pytest.mark.wide
async def test_an_idle_book_does_not_go_stale_when_the_program_blocks(book):
    changed = asyncio.create_task(book.changed())
    for step in range(10):
        await asyncio.sleep(3 + step / 10)
        virtual_loop().stand_still(4)
    assert (changed.done(), book.resumptions) == (False, 0)
    changed.cancel()


@pytest.mark.parametrize("quiet_s", [0.1, 0.6, 1.1])
async def test_a_silent_node_makes_the_book_stale_and_keeps_its_connection(client, nodes, book, quiet_s):
    await asyncio.sleep(quiet_s)
    with silenced(client, nodes.first):
        await client.at(nodes.second).submit(new("a1"))
        await asyncio.wait_for(book.changed(), 4.5)
        assert book.stale_since is not None
        assert book.problem == f"{nodes.first} does not answer"
    await book.wait_until(lambda book: book.stale_since is None)
    assert (book.top.bid.price, book.resumptions, book.problem) == ("100.25", 0, None)


async def test_a_busy_event_loop_still_detects_a_stale_book_within_seven_seconds(client, nodes):
    async with client.at(nodes.first).local_book("ACME") as book:
        nodes.link.hang()
        for _ in range(7):
            virtual_loop().stand_still(0.89)
            await asyncio.sleep(0.1)
        stale_since = book.stale_since
        nodes.link.heal()
    assert stale_since is not None


async def test_a_local_book_fails_over_from_a_node_that_stays_silent(client, nodes, book):
    with silenced(client, nodes.first):
        await asyncio.sleep(12)
        assert (book.url, book.stale_since) == (nodes.second, None)


@pytest.mark.parametrize("quiet_s", [0.1, 0.6, 1.1])
@pytest.mark.parametrize("as_feed_url", [False, True])
async def test_a_book_fails_over_from_a_hung_node_after_2_to_5_seconds(nodes, quiet_s, as_feed_url):
    options = {"feed_urls": nodes.first} if as_feed_url else {}
    urls = nodes.urls[::-1] if as_feed_url else nodes.urls
    async with RaftbookClient(*urls, **options) as client, client.local_book("ACME") as book:
        await asyncio.sleep(quiet_s)
        nodes.link.hang()
        await client.at(nodes.second).submit(new("a1"))
        await asyncio.sleep(2)
        assert book.url == nodes.first
        await asyncio.sleep(2.5)
        assert (book.url, book.stale_since, len(book.bids)) == (nodes.second, None, 1)
        nodes.link.heal()


async def test_a_book_stays_at_a_hung_node_while_no_other_is_ready(nodes, book):
    nodes.views[1].ready = False
    nodes.link.hang()
    await asyncio.sleep(6)
    assert (book.url, book.problem) == (nodes.first, f"{nodes.first} does not answer")
    nodes.link.heal()
    await book.wait_until(lambda book: book.stale_since is None)
    assert book.resumptions == 0


async def test_a_disconnect_does_not_restart_the_staleness_timer_of_a_book(client, nodes):
    async with client.at(nodes.first).local_book("ACME") as book:
        with silenced(client, nodes.first):
            await asyncio.sleep(0.9)
            nodes.kill_first()
        await asyncio.sleep(2.8)
        assert book.stale_since is not None


@pytest.mark.wide
async def test_a_local_book_catches_up_after_a_long_node_outage(client, nodes):
    async with client.at(nodes.first).local_book("ACME") as book:
        nodes.kill_first()
        await client.at(nodes.second).submit(new("a1"))
        await asyncio.sleep(150)
        nodes.link.heal()
        await asyncio.sleep(2)
        assert (book.top.bid.price, book.stale_since) == ("100.25", None)


async def test_reads_are_answered_by_a_node_that_is_in_contact_with_the_majority(client, nodes):
    await client.cluster()
    nodes.views[0].stale_since = SINCE
    await client.book("ACME")
    assert (client.url, client.stale_since) == (nodes.second, None)


async def test_if_all_nodes_are_stale_the_client_does_not_try_them_all_on_every_read(client, nodes, monkeypatch):
    await client.cluster()
    for view in nodes.views:
        view.stale_since = SINCE
    asked = []
    request = client._connection.http.request

    async def noted(url, *arguments, **options):
        asked.append(url)
        return await request(url, *arguments, **options)

    monkeypatch.setattr(client._connection.http, "request", noted)
    for _ in range(3):
        await client.book("ACME")
        assert client.stale_since == SINCE
    # The fourth request asks which nodes there are, since the client has tried to leave its node.
    assert asked == [nodes.first, nodes.second, nodes.first, nodes.first, nodes.first]

    await asyncio.sleep(search.LOOK_AGAIN_S)
    nodes.views[1].stale_since = None
    await client.book("ACME")
    assert (client.url, client.stale_since) == (nodes.second, None)


async def test_a_client_pinned_to_a_stale_node_gets_its_book_marked_stale(nodes):
    nodes.views[0].stale_since = SINCE
    async with RaftbookClient(nodes.second) as client:
        only = client.at(nodes.first)
        assert (await only.book("ACME"))["book"] == "ACME"
        assert only.stale_since == SINCE
        async with only.local_book("ACME") as book:
            assert book.stale_since == SINCE


async def test_a_feed_connection_sends_no_websocket_protocol_pings(client, book):
    (stream,) = client._connection.http.streams
    with patch.object(stream._websocket.protocol, "send_ping") as send_ping:
        await asyncio.sleep(20)
    assert (send_ping.call_count, book.resumptions, book.stale_since) == (0, 0, None)


@pytest.mark.parametrize("status", [None, 503], ids=["refused", "busy"])
async def test_feeds_retry_at_the_same_time_and_back_off_longer_if_the_node_is_busy(client, nodes, status):
    times = []

    async def fail(*_, **__):
        times.append(asyncio.get_running_loop().time())
        raise UnreachableError("refused") if status is None else ProblemError(status, "busy", "try again")

    async with client.local_book("ACME") as book, client.local_book("ACME", level=3):
        with patch.object(FeedStreams, "open", fail):
            nodes.kill_first()
            await asyncio.sleep(20)
        assert times[-1] - times[-2] < 0.01
        pause_s = 1 if status is None else 2 * client._connection.feed_pools.get().share
        assert 1 <= pause_s <= 2
        assert times[-1] - times[-3] == pytest.approx(pause_s, abs=0.001)
        await asyncio.wait_for(book.wait_until(lambda book: book.stale_since is None), pause_s + 1.1)


@pytest.mark.parametrize("fault", ["silence", "reset"])
@pytest.mark.parametrize("cut_off_s", [1.5, 2.2, 2.9])
async def test_the_patience_of_a_node_and_of_its_client_do_not_add_up(client, nodes, book, cut_off_s, fault):
    clock, began_at = asyncio.get_running_loop().time, asyncio.get_running_loop().time()
    nodes.views[1].stale_since = SINCE
    while clock() < began_at + cut_off_s:
        nodes.views[0].unconfirmed_s = clock() - began_at
        await asyncio.sleep(0.05)
    assert book.stale_since is None
    with silenced(client, nodes.first):
        if fault == "reset":
            client._connection.streams().http.dialler.connect = lambda *_: asyncio.Future()
            next(iter(client._connection.http.streams)).abort()
        while book.stale_since is None:  # noqa: ASYNC110 (no event)
            await asyncio.sleep(0.01)
    assert clock() - began_at < 5


async def test_a_book_stays_current_while_its_node_is_about_to_turn_stale(nodes, book):
    nodes.views[0].unconfirmed_s, told = 2.9, []
    book._feed.notify_staleness(lambda: told.append(book.stale_since))
    await asyncio.sleep(10)
    assert told == []
