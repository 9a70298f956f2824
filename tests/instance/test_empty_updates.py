"""A node merges the tape's updates without entries for a crowd, but holds back none that an instance waits for."""

import asyncio

import pytest

from raftbook.serving.service.feeds import empty_updates
from raftbook.serving.service.feeds.empty_updates import LONGEST_HOLD_S
from raftbook.vocabulary.commands import CancelAfter, Tick
from raftbook.vocabulary.types import SECOND_NS
from tests.support.keyed_venue import ADMIN, ALICE, BOB, READER

SOON_S = 0.01


class Reader:
    """Subscribes as an instance of 0.11.0 does, and keeps the updates."""

    def __init__(self, client, connection):
        self.client, self.connection, self.updates = client, connection, []

    async def read(self):
        while True:
            if (message := await self.connection.receive()).get("type") == "update":
                self.updates.append(message)

    @property
    def index(self):
        return self.updates[-1]["sequence"]


@pytest.fixture
def reader(venue, stack, monkeypatch):
    monkeypatch.setattr(empty_updates, "HOLD_PER_READER_S", LONGEST_HOLD_S)  # So two readers are a crowd.

    async def subscribe(key, *, has_books=True):
        client = await venue.client(next(iter(venue.nodes)), key)
        one = Reader(client, await client._connection.streams().open())
        await one.connection.send({"op": "subscribe", "channel": "tape", "books": "live"})
        if has_books:
            await one.connection.send({"op": "watch_checkpoints"})
        stack.push_async_callback(one.connection.close)
        stack.callback(asyncio.create_task(one.read()).cancel)
        await asyncio.sleep(SOON_S)
        return one

    return subscribe


async def execute(venue, command):
    venue.leader.execute(command)
    await asyncio.sleep(SOON_S)
    return venue.leader.state.index


async def guard(venue, account="carol"):
    return await execute(venue, CancelAfter(account, 60))


async def hold(venue):
    """Makes an entry that the node holds back, early in a second, and returns its log index."""
    await asyncio.sleep(LONGEST_HOLD_S)
    venue.leader.pass_time(SECOND_NS - venue.leader.log_time_now % SECOND_NS)
    await execute(venue, Tick())
    return await guard(venue)


async def test_empty_updates_are_merged_for_several_readers_but_not_for_a_single_reader(venue, reader):
    alice = await reader(ALICE)
    for _ in range(3):
        assert await guard(venue) == alice.index
    crowd = alice, await reader(BOB), await reader(READER)
    before = [len(one.updates) for one in crowd]
    for _ in range(50):
        await guard(venue)
    await asyncio.sleep(LONGEST_HOLD_S)
    for one, count in zip(crowd, before, strict=True):
        assert (one.index, len(one.updates) - count <= 5) == (venue.leader.state.index, True)
        assert [each["first_sequence"] - 1 for each in one.updates[1:]] == [
            each["sequence"] for each in one.updates[:-1]
        ]


async def test_market_data_sealed_blocks_and_linearizable_reads_are_never_held_back(venue, reader):
    alice, _ = await reader(ALICE), await reader(BOB)
    assert await hold(venue) > alice.index
    venue.enter("carol buy 1 ACME @ 99 id=c")
    assert await guard(venue) - 1 <= alice.index
    assert await guard(venue) > alice.index
    venue.leader.pass_time(SECOND_NS)
    assert await guard(venue) == alice.index
    assert await guard(venue) > alice.index
    assert await execute(venue, Tick()) == alice.index


async def test_a_tape_reader_gets_an_update_immediately_after_its_own_command_or_read(venue, reader):
    alice, bob = await reader(ALICE), await reader(BOB)
    await hold(venue)
    assert await guard(venue, "alice") == alice.index > bob.index
    for read in (alice.client.cluster, lambda: alice.client.book("ACME")):
        assert await guard(venue) > alice.index
        await read()
        await asyncio.sleep(SOON_S)
        assert alice.client.log_index == alice.index > bob.index


async def test_no_update_is_delayed_for_a_tape_reader_that_has_no_books_yet_or_an_admin_key(venue, reader):
    alice, starting, admin = await reader(ALICE), await reader(BOB, has_books=False), await reader(ADMIN)
    assert await hold(venue) == starting.index == admin.index > alice.index


async def test_a_read_at_an_instance_is_not_blocked_by_tape_updates_that_the_node_is_delaying(venue, reader):
    instance, bob = await venue.instance(), await reader(BOB)
    index = await hold(venue)
    assert instance.auditor.tape_reader.feed.index < index
    await instance.client.book("ACME", at_least=index)
    reading = asyncio.create_task(instance.client.book("ACME", at_least=index + 1))
    await asyncio.sleep(SOON_S)
    await guard(venue)
    assert (reading.done(), bob.index < index) == (True, True)
