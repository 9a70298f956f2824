"""An instance reads the tape at a feed address, and falls back to its other addresses."""

from __future__ import annotations

import asyncio

import pytest
from structlog.testing import capture_logs

from raftbook.errors import UnreachableError
from raftbook.instance import tape_reader
from tests.instance.test_lies import assert_sound, forge_tapes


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
    assert [line["log_level"] for line in logs if "feed address" in line["event"]] == ["warning"]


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
