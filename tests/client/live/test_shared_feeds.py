"""Feeds that share a connection, and feeds with addresses of their own."""

import asyncio
import gc
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

import raftbook
from raftbook.client import RaftbookClient
from raftbook.client.live import shared_connection
from raftbook.errors import ConfigError, ProblemError
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.feeds import staleness
from tests.client.commands import new, numbered
from tests.client.two_nodes import NodeView, two_nodes
from tests.support.client.feeds import said, scripted, sequences, snapshot, taken
from tests.support.sample_orders import ACME, sell
from tests.support.server import free_listener, serve, url_of
from tests.support.silent_links import silenced

SINCE = 1_800_000_000_000_000_000


@asynccontextmanager
async def live_books(client, count):
    """Lists `count` symbols, and opens their books all at once."""
    symbols = [f"S{number}" for number in range(count)]
    await client.submit_many([{"op": "add_instrument", **ACME, "symbol": symbol} for symbol in symbols])
    async with AsyncExitStack() as stack, asyncio.timeout(200):
        yield await asyncio.gather(*(stack.enter_async_context(client.local_book(one)) for one in symbols))


async def check_each_follows_its_symbol(url, books):
    async with RaftbookClient(url) as trader:
        for quantity, book in enumerate(books, 1):
            await trader.buy(book.symbol, quantity, price="100.25", account="alice")
            await book.wait_until(lambda book: book.bids)
    assert [int(book.top.bid.quantity) for book in books] == list(range(1, len(books) + 1))


async def trade(url, count):
    async with RaftbookClient(url) as trader:
        for number in range(count):
            await trader.submit_many([new(f"a{number}"), {"op": "new", **sell(f"b{number}", quantity="5")}])


def noted_dials(client, monkeypatch):
    """Returns a list that gets the time of each attempt to connect, for HTTP or a WebSocket."""
    times, connect = [], client._connection.http.dialler.connect

    async def noted(*arguments, **options):
        times.append(asyncio.get_running_loop().time())
        return await connect(*arguments, **options)

    monkeypatch.setattr(client._connection.http.dialler, "connect", noted)
    return times


@pytest.mark.wide
async def test_twenty_books_share_a_connection_which_closes_with_the_last(client, nodes):
    async with live_books(client, 20) as books:
        assert len(client._connection.http.streams) == 1
        await books[0].__aexit__()
        await check_each_follows_its_symbol(nodes.second, books[1:])
        assert {book.resumptions for book in books} == {0}
    assert not client._connection.http.streams


def test_the_feeds_of_a_blocking_client_share_a_connection_but_not_with_orders(served):
    with raftbook.connect(served.first) as client, client.local_book("ACME"), client.own_orders("alice") as orders:
        assert next(orders)["channel"] == "orders"
        assert len(client._original._connection.http.streams) == 1
        with client.session():
            assert len(client._original._connection.http.streams) == 2


def test_dropping_an_in_memory_exchange_with_an_open_feed_logs_no_feed_error(caplog):
    next(raftbook.in_memory("spot").own_orders("alice"))
    gc.collect()
    assert "feeds of" not in caplog.text


async def test_the_client_opens_another_connection_when_it_reaches_the_subscription_limit():
    async with (
        two_nodes(max_subscriptions_per_connection=3) as nodes,
        RaftbookClient(nodes.first) as client,
        live_books(client, 8) as books,
    ):
        assert len(client._connection.http.streams) == 3
        assert {(book.url, book.resumptions) for book in books} == {(nodes.first, 0)}
        await check_each_follows_its_symbol(nodes.second, books)


@pytest.mark.wide
async def test_twenty_books_fail_over_together(client, nodes, monkeypatch):
    async with live_books(client, 20) as books:
        dials = noted_dials(client, monkeypatch)
        nodes.kill_first()
        await check_each_follows_its_symbol(nodes.second, books)
        assert {(book.url, book.resumptions, book.stale_since) for book in books} == {(nodes.second, 1, None)}
        assert len(dials) == 2, "one asks for the nodes, and one is the WebSocket"


async def test_a_full_depth_book_read_opens_its_own_connection_instead_of_sharing_the_feed_connection(
    client, monkeypatch
):
    async with live_books(client, 1):
        answer, dials = await client.get("/v1/cluster"), noted_dials(client, monkeypatch)
        await client._whole_book("ACME", 2, "", answer)
        assert (len(dials), len(client._connection.http.streams)) == (1, 1)


@pytest.mark.wide
async def test_clients_do_not_reconnect_at_the_same_moment(nodes, monkeypatch):
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(RaftbookClient(nodes.first)) for _ in range(20)]
        for client in clients:
            await stack.enter_async_context(client.local_book("ACME"))
        dials = [noted_dials(client, monkeypatch) for client in clients]
        nodes.kill_first()
        await asyncio.sleep(1)
    assert 0.05 < max(dials)[0] - min(dials)[0] < 0.3


async def test_two_feeds_of_one_channel_do_not_disturb_each_other(client):
    await client.submit_many(numbered(3))
    first, second = client.feed("book", "ACME"), client.feed("book", "ACME", from_sequence=2)
    assert sequences(await taken(first, 1) + await taken(second, 2)) == [4, 3, 4]
    await second.aclose()
    await client.submit(new("late"))
    assert sequences(await taken(first, 1)) == [5]


async def test_a_new_feed_gets_no_messages_of_an_earlier_subscription(client, nodes):
    async with client.local_book("ACME"):
        old, following = client.feed("l3", "ACME"), client.feed("l3", "ACME", from_sequence=1)
        await taken(old, 1)
        with silenced(client, nodes.first):
            await trade(nodes.second, 1)
            await old.resubscribe()
            await old.aclose()
            reading = asyncio.create_task(taken(following, 4))
            await asyncio.sleep(0.1)
        assert len(client._connection.http.streams) == 1
        await client.submit(new("late"))
        assert [(one["type"], one["sequence"]) for one in await reading] == [("update", n) for n in (2, 3, 4, 5)]


@pytest.mark.parametrize(("symbol", "interval_ms"), [("ACNE", None), ("acme", None), ("", None), ("ACME", 0)])
async def test_a_refused_subscription_does_not_affect_other_feeds(client, nodes, symbol, interval_ms):
    async with live_books(client, 1) as books:
        with pytest.raises(ProblemError) as caught:
            await taken(client.feed("book", symbol, interval_ms=interval_ms), 1)
        assert "request_id" not in caught.value.members
        await check_each_follows_its_symbol(nodes.second, books)
        assert books[0].resumptions == 0


@pytest.mark.wide
@pytest.mark.parametrize("channel", ["trades", "orders"])
@pytest.mark.parametrize("is_alone", [False, True])
async def test_a_slow_feed_loses_no_message_and_delays_no_other_feed(client, nodes, monkeypatch, channel, is_alone):
    monkeypatch.setattr(shared_connection, "MAX_UNREAD_BYTES", 1_000)
    async with live_books(client, 0 if is_alone else 1) as books:
        slow = client.own_orders("alice") if channel == "orders" else client.feed(channel, "ACME")
        await taken(slow, 1)
        await trade(nodes.second, 30)
        await check_each_follows_its_symbol(nodes.second, books)
        assert len(slow._subscription._unread) < 10
        messages = await taken(slow, 30)
        trades = messages if channel == "trades" else [message["events"][-1] for message in messages]
        assert [one["trade_id"] for one in trades] == list(range(1, 31))
        assert slow.url == nodes.first
        assert not any(book.resumptions for book in books)


@pytest.mark.wide
async def test_a_slow_feed_gets_a_snapshot_if_the_node_no_longer_has_its_updates(monkeypatch):
    monkeypatch.setattr(shared_connection, "MAX_UNREAD_BYTES", 0)
    async with two_nodes(feed_events_kept=10) as nodes, RaftbookClient(nodes.first) as client:
        await client.add_instrument(ACME)
        await taken(slow := client.own_orders("alice"), 1)
        await trade(nodes.second, 30)
        assert [message["type"] for message in await taken(slow, 3)] == ["update", "update", "snapshot"]


@pytest.mark.wide
async def test_canceling_a_feed_read_at_any_moment_loses_no_message(nodes):
    for iterations in range(1_000):
        async with RaftbookClient(nodes.first) as client:
            async with client.feed("book", "ACME") as feed, client.feed("l3", "ACME") as other:
                canceled, going_on = asyncio.create_task(anext(feed)), asyncio.create_task(taken(other, 1))
                for _ in range(iterations):
                    await asyncio.sleep(0)
                was_waiting = canceled.cancel()
                assert sequences(await going_on) == [1]
                if not was_waiting:
                    return
                assert sequences(await taken(feed, 1)) == [1]
            assert not client._connection.http.streams
    pytest.fail("the snapshot never came before the cancellation")


async def test_a_feed_that_is_polled_with_a_short_timeout_fails_over(client, nodes):
    await taken(feed := client.feed("trades", "ACME"), 1)
    client._connection.feed_pools.get().jitter_s = 0.3
    nodes.kill_first()
    for _ in range(5):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(feed), 0.1)
    assert feed.url == nodes.second


async def test_a_book_opened_on_a_shared_connection_to_a_stale_node_starts_stale(client, nodes):
    nodes.views[0].stale_since = SINCE
    async with client.at(nodes.first).local_book("ACME"), client.at(nodes.first).local_book("ACME", level=3) as late:
        assert (late.stale_since, len(client._connection.http.streams)) == (SINCE, 1)


async def test_a_stale_notice_for_one_symbol_does_not_mark_other_feeds_stale():
    notice = {"type": "stale", "since": SINCE, "symbol": "BETA"}
    later = [notice, snapshot(1) | {"symbol": "BETA"}, said("update", 6)]
    async with scripted([snapshot(5)], later) as (url, _), RaftbookClient(url) as client:
        acme, beta = (client.at(url).feed("book", symbol) for symbol in ("ACME", "BETA"))
        for feed in (acme, beta, acme):
            await taken(feed, 1)
        assert (acme.stale_since, beta.stale_since) == (None, SINCE)


async def test_a_silent_node_makes_every_book_stale_until_it_answers(client, nodes):
    async with live_books(client, 3) as books:
        with silenced(client, nodes.first):
            await asyncio.sleep(4.5)
            assert all(book.stale_since for book in books)
        await asyncio.sleep(3)
        assert {(book.stale_since, book.resumptions) for book in books} == {(None, 0)}


# ---------------------------------------------------------------- feed addresses


@pytest.fixture
async def observers(nodes):
    """Maps two more addresses of the cluster to their listeners and views."""
    async with AsyncExitStack() as stack:
        pairs = [(free_listener(), NodeView(nodes.service)) for _ in range(2)]
        for listener, view in pairs:
            await stack.enter_async_context(serve(NodeApp(view), listener))
        yield {url_of(listener): (listener, view) for listener, view in pairs}


@pytest.fixture
async def watcher(nodes, observers):
    async with RaftbookClient(nodes.first, feed_urls=",".join(observers)) as client:
        yield client


async def test_the_client_uses_feed_urls_for_market_data_and_node_urls_for_private_feeds(watcher, nodes):
    feeds = [watcher.feed("trades", "ACME"), watcher.own_orders("alice"), watcher.at(nodes.second).feed("l3", "ACME")]
    for feed in feeds:
        await taken(feed, 1)
    assert [feed.url for feed in feeds] == [watcher.feed_urls[0], nodes.first, nodes.second]
    assert watcher.urls == nodes.urls


async def test_clients_pick_their_feed_address_at_random(nodes):
    assert {RaftbookClient(nodes.first, feed_urls=nodes.urls).feed_urls[0] for _ in range(40)} == set(nodes.urls)
    assert RaftbookClient(nodes.first, feed_urls=[]).feed_urls == ()
    with pytest.raises(ConfigError, match="not the URL of a node"):
        RaftbookClient(nodes.first, feed_urls="observer")


@pytest.mark.wide
async def test_live_books_fall_back_to_the_nodes_when_all_feed_servers_are_down(watcher, nodes, observers):
    one, other = watcher.feed_urls
    async with live_books(watcher, 3) as books:
        for failing, expected in ((one, other), (other, nodes.first)):
            observers[failing][0].cut(refuse=True)
            await asyncio.sleep(1)
            assert {book.url for book in books} == {expected}
        observers[other][0].heal()
        async with watcher.local_book("ACME") as late:
            assert late.url == nodes.first, "it joins the others"
        nodes.kill_first()
        await check_each_follows_its_symbol(nodes.second, books)
        assert {book.url for book in books} == {other}


@pytest.mark.sweep
@pytest.mark.parametrize("fresh", range(4))
async def test_a_stale_local_book_fails_over_to_the_only_server_that_is_current(watcher, nodes, observers, fresh):
    views = [*(observers[url][1] for url in watcher.feed_urls), *nodes.views]
    async with watcher.local_book("ACME") as book, asyncio.timeout(8 * staleness.LONGEST_STAY_S):
        for view in views:
            view.stale_since = SINCE
        await asyncio.sleep(5)
        assert book.stale_since == SINCE
        views[fresh].stale_since = None
        await book.wait_until(lambda book: book.stale_since is None)
        assert book.url == [*watcher.feed_urls, *nodes.urls][fresh]


@pytest.mark.parametrize("code", ["unknown_symbol", "sequence_ahead"])
async def test_a_local_book_falls_back_to_a_node_if_its_feed_server_lags_behind(nodes, code):
    async with (
        scripted([{"type": "error", "code": code}]) as (url, subscriptions),
        RaftbookClient(nodes.first, feed_urls=url) as client,
        client.local_book("ACME") as book,
    ):
        assert (len(subscriptions), book.url) == (1, nodes.first)


async def test_subscribing_to_a_symbol_unknown_to_all_feed_servers_raises_an_error(watcher):
    with pytest.raises(ProblemError, match="ACNE"):
        await taken(watcher.feed("book", "ACNE"), 1)


async def test_a_feed_address_that_fails_gets_one_warning(watcher, observers, caplog):
    observers[watcher.feed_urls[0]][0].cut(refuse=True)
    for _ in range(2):
        async with watcher.local_book("ACME"):
            assert caplog.text.count(f"the feed address {watcher.feed_urls[0]} failed") == 1
