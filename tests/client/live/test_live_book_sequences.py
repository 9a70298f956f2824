"""A log entry with many events comes as many messages, and only the last one has the prices."""

import pytest

from raftbook.client import RaftbookClient
from tests.support.sample_orders import order
from tests.support.slow_link import slow_link


@pytest.mark.parametrize("level", [2, 3])
async def test_a_live_book_that_has_reached_the_sequence_of_an_order_shows_that_order(client, nodes, level):
    async with (
        slow_link(nodes.first, 10_000) as link,
        RaftbookClient(link.url) as far,
        far.at(link.url).local_book("ACME", level=level) as book,
    ):
        first, *_ = await client.submit_many([{"op": "new", **order(f"o{number}")} for number in range(30)])
        await book.wait_until(lambda book: book.sequence >= first["events"][0]["sequence"])
        assert (book.bids, book.resumptions) == ([("100.25", "150")], 0)
