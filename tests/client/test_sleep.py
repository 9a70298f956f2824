"""After the machine has slept, a live book is stale until a node has confirmed it."""

import asyncio

import pytest

from tests.client.commands import new
from tests.support.silent_links import silenced
from tests.support.suspend import suspend_for_an_hour


async def test_after_system_sleep_a_book_on_a_silent_connection_is_stale_until_caught_up(client, nodes, monkeypatch):
    async with client.local_book("ACME") as book, asyncio.timeout(5):
        with silenced(client, nodes.first):
            await client.submit(new("a1"))
            suspend_for_an_hour(monkeypatch)
            await asyncio.sleep(0.6)
            assert book.stale_since is not None
        await book.wait_until(lambda book: book.stale_since is None)
        assert (len(book.bids), book.resumptions) == (1, 0)


@pytest.mark.parametrize("lost_before_s", [0, 0.1], ids=["on waking", "before the sleep"])
async def test_after_system_sleep_a_disconnected_book_is_stale_immediately(client, nodes, monkeypatch, lost_before_s):
    async with client.at(nodes.first).local_book("ACME") as book:
        nodes.kill_first()
        await asyncio.sleep(lost_before_s)
        suspend_for_an_hour(monkeypatch)
        await asyncio.sleep(0.6)
        assert book.stale_since is not None
