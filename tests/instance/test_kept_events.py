"""An instance keeps a bounded number of events for its subscribers, however the venue packs them into entries."""

import asyncio

import pytest

from raftbook.instance import tape_reader

pytestmark = pytest.mark.quick


async def quote(venue, entries, orders):
    for _ in range(entries):
        venue.enter(*(f"bob buy 1 ACME @ 9 id=o{venue.leader.state.index}-{number}" for number in range(orders)))
        await asyncio.sleep(0.1)


@pytest.mark.parametrize(("entries", "orders", "reach"), [(13, 1, 11), (3, 40, 80)], ids=["lone orders", "bursts"])
async def test_a_feed_resumes_within_the_event_buffer_and_otherwise_gets_a_snapshot(
    venue, monkeypatch, entries, orders, reach
):
    monkeypatch.setattr(tape_reader, "EVENTS_KEPT", 100)
    instance = await venue.instance()
    await quote(venue, entries, orders)
    kept = instance.auditor.tape_reader.feed
    for behind, kind in ((reach, "update"), (reach + 1, "snapshot")):
        async with instance.client.feed("book", "ACME", from_sequence=kept.sequence("ACME") - behind) as feed:
            assert (await anext(feed))["type"] == kind
    assert kept.past().tapes == []


@pytest.mark.interpreted
async def test_encoded_messages_are_not_cached_and_a_later_subscriber_gets_identical_messages(venue, monkeypatch):
    instance = await venue.instance()
    kept = instance.auditor.tape_reader.feed
    first = kept.sequence("ACME")

    def cached():
        return [held.is_made or bool(held.encoded) for held in kept.updates_after("ACME", first)]

    async with instance.client.feed("l3", "ACME") as feed:
        await anext(feed)
        await quote(venue, 6, 2)
        live = [await anext(feed) for _ in range(6)]
    assert cached() == [False] * 5 + [True]

    monkeypatch.setattr("raftbook.serving.service.feeds.delivery.STEP_EVENTS", 2)
    monkeypatch.setattr("raftbook.records.feed.feed.EVENTS_A_STEP", 2)
    await asyncio.sleep(1)
    async with instance.client.feed("l3", "ACME", from_sequence=first) as feed:
        assert [await anext(feed) for _ in range(6)] == live
    assert sum(cached()) <= 2, "also in a quiet market"
