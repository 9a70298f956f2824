"""An instance reads the tape at a feed address, and falls back to its other addresses."""

import asyncio
from contextlib import aclosing

import pytest
from structlog.testing import capture_logs

from raftbook.client.policy.nodes import unreachable
from raftbook.errors import UnreachableError
from raftbook.instance import tape_reader
from raftbook.instance.venue import Venue
from tests.client.commands import new
from tests.support.instance.lies import FORGERIES, assert_sound, forge_checkpoints, forge_tapes, log_time_passes  # noqa: F401 (a fixture)
from tests.support.instance.nodes import FAULTS


@pytest.fixture(autouse=True)
def returns_soon(monkeypatch):
    monkeypatch.setattr(tape_reader, "RETURN_S", 2)


@pytest.mark.wide
async def test_an_instance_prefers_feed_urls_and_fails_back_to_them_without_an_audit_gap(venue):
    for_orders, *for_feeds = venue.listeners
    instance = await venue.instance(feed_urls=for_feeds)
    sources = []
    for _ in for_feeds:
        sources.append(instance.source)
        venue.listeners[instance.source].cut(refuse=True)
        await venue.trade(1)
    assert (sorted(sources), instance.source) == (for_feeds, for_orders)

    venue.listeners[sources[1]].heal()
    await venue.trade(1)

    status = await assert_sound(instance, venue)
    assert (status["node_url"], status["unchecked"], status["found_fills"]) == (sources[1], [], 3)


@pytest.mark.wide
async def test_an_instance_starts_while_its_feed_address_is_down(venue):
    *_, for_feeds = venue.listeners
    venue.listeners[for_feeds].cut(refuse=True)
    with capture_logs() as logs:
        await assert_sound(await venue.instance(feed_urls=for_feeds), venue)
        await asyncio.sleep(5 * tape_reader.RETURN_S)
    told = [(line["log_level"], line["problem"]) for line in logs if "feed address" in line["event"]]
    assert told == [("warning", f"no node answers at {for_feeds} (refused)")]


@pytest.mark.wide
async def test_each_move_to_the_voters_and_each_return_is_logged_once(venue):
    *_, for_feeds = venue.listeners
    with capture_logs() as logs:
        await venue.instance(feed_urls=for_feeds)
        for _ in range(2):
            venue.listeners[for_feeds].cut(refuse=True)
            await asyncio.sleep(3 * tape_reader.RETURN_S)
            venue.listeners[for_feeds].heal()
            await asyncio.sleep(3 * tape_reader.RETURN_S)
    assert [line["log_level"] for line in logs if "feed address" in line["event"]] == ["warning", "info"] * 2


def test_an_error_loses_the_advice_to_start_a_node_but_keeps_each_whole_reason():
    error = unreachable({"a": "not trusted (unknown CA); give a CA (ca_file)", "b": "refused"})
    text = "no node answers at a (not trusted (unknown CA); give a CA (ca_file)), b (refused)"
    assert (tape_reader.problem_text(error), Venue(None, None).problem(error).detail) == (text, f"venue: {text}")


@pytest.mark.wide
async def test_an_instance_does_not_return_to_a_feed_address_that_sent_false_data(venue):
    *_, liar = venue.listeners
    instance = await venue.instance(feed_urls=liar)
    assert instance.source == liar
    forge_tapes(venue.nodes[liar], lambda _: b"nonsense")
    await venue.trade(1)
    await asyncio.sleep(5)
    assert (await assert_sound(instance, venue))["node_url"] != liar


async def test_a_client_with_feed_urls_never_bypasses_its_instance_even_after_the_instance_stops(venue):
    instance = await venue.instance()
    early, late = [await venue.client(instance.url, feed_urls=venue.listeners) for _ in range(2)]
    async with early.local_book("ACME") as book:
        assert book.url == instance.url
    await instance.stop()
    for client in (early, late):
        with pytest.raises(UnreachableError):
            await anext(client.feed("book", "ACME"))


def stream_urls(client):
    return [stream.url for stream in client._connection.http.streams if stream.is_open]


async def test_a_plain_client_reads_its_account_at_the_node_of_its_orders(venue):
    for_orders, _, for_feeds = venue.listeners
    async with (await venue.client(for_orders, feed_urls=for_feeds)).own_orders("alice") as feed:
        await anext(feed)
        assert feed.url == for_orders


@pytest.mark.wide
async def test_the_feeds_of_an_account_leave_and_return_with_the_tape(venue):
    *_, for_feeds = venue.listeners
    instance = await venue.instance(feed_urls=for_feeds)
    async with instance.client.own_orders("alice") as feed:
        await anext(feed)
        assert stream_urls(instance.auditor._client) == [for_feeds] * 2
        venue.listeners[for_feeds].cut(refuse=True)
        await venue.trade(1)
        assert [url == for_feeds for url in stream_urls(instance.auditor._client)] == [False] * 2
        venue.listeners[for_feeds].heal()
        await asyncio.sleep(4)
        await venue.trade(1)
        assert stream_urls(instance.auditor._client) == [for_feeds] * 2
        assert [(await anext(feed))["type"] for _ in range(2)] == ["update"] * 2


@pytest.mark.wide
async def test_a_lost_connection_to_a_working_feed_address_does_not_move_the_tape_to_the_voters(venue):
    *_, for_feeds = venue.listeners
    instance = await venue.instance(feed_urls=for_feeds)
    await asyncio.sleep(3)
    for stream in instance.auditor._client._connection.http.streams:
        stream.abort()
    await asyncio.sleep(0.7)
    assert instance.source == for_feeds


@pytest.mark.wide
@pytest.mark.parametrize("fault", ["killed", "hangs", "cut off", "lags", "lags and sends no checkpoints"])
async def test_a_failed_observer_costs_no_bot_its_quotes(venue, monkeypatch, fault):
    monkeypatch.setattr(tape_reader, "RETURN_S", 600)
    *_, for_feeds = venue.listeners
    instance, observer = await venue.instance(feed_urls=for_feeds), venue.nodes[for_feeds]
    await instance.client.submit(new("quote", price="90"))

    async def quote():
        async with aclosing(instance.client.watch(account="alice", cancel_after_s=20)) as views:
            async for view in views:
                seen[:] = [view]

    seen = []
    bot = asyncio.create_task(quote())
    await asyncio.sleep(4.5)  # The guard is about to be renewed.
    if fault.startswith("lags"):
        observer._misses_entries = True
        forge_checkpoints(
            monkeypatch, observer, FORGERIES["none"] if "checkpoints" in fault else lambda notes: notes[-1]
        )
    else:
        FAULTS[fault](venue, for_feeds)
    await instance.client.submit(new("later", price="91"))
    await venue.trade(25)
    urls = stream_urls(instance.auditor._client)
    venue.listeners[for_feeds].heal()
    bot.cancel()
    await asyncio.wait([bot])
    assert [order.client_order_id for order in venue.leader.state.exchange.orders()] == ["quote", "later"]
    assert (seen[-1].is_stale, len(seen[-1].orders), for_feeds in urls) == (False, 2, False)
