"""A client stays with the cluster whose id it has seen first."""

import asyncio

import pytest

from raftbook.errors import OutcomeUnknownError, ProblemError
from tests.client.commands import new

OLD_ID, NEW_ID = "0" * 32, "1" * 32


@pytest.fixture(autouse=True)
def _with_id(nodes):
    for view in nodes.views:
        view.cluster_id = OLD_ID


def recover(view):
    view.cluster_id, view.earlier_cluster_ids = NEW_ID, (OLD_ID,)


@pytest.mark.wide
@pytest.mark.parametrize("other_id", [NEW_ID, None])
async def test_the_client_skips_a_node_with_another_cluster_id(client, nodes, other_id):
    await client.book("ACME")
    nodes.views[0].cluster_id = other_id
    taken = nodes.service.taken
    with pytest.raises(ProblemError, match="nothing was done") as caught:
        await client.at(nodes.first).submit(new("a1"))
    assert caught.value.code == ("not_caught_up" if other_id is None else "wrong_cluster")
    assert nodes.service.taken == taken
    assert (await client.submit(new("a1")))["status"] == "accepted"
    assert client.url == nodes.second


@pytest.mark.parametrize(("earlier_ids", "words"), [((OLD_ID,), "and was recovered"), ((), "check the address")])
async def test_the_error_names_both_cluster_ids_if_no_node_matches(client, nodes, earlier_ids, words):
    await client.book("ACME")
    for view in nodes.views:
        view.cluster_id, view.earlier_cluster_ids = NEW_ID, earlier_ids
    with pytest.raises(ProblemError, match=f"{NEW_ID}.*{OLD_ID}") as caught:
        await client.book("ACME")
    assert (caught.value.status, words in caught.value.detail) == (421, True)
    assert caught.value.members == {"cluster_id": NEW_ID, "is_successor": bool(earlier_ids)}


@pytest.mark.parametrize("over_websocket", [False, True])
async def test_an_order_in_doubt_is_not_sent_to_another_cluster(client, nodes, over_websocket):
    async with client.session() as session:
        taken = nodes.service.taken + 1
        nodes.service.stall()
        answering = asyncio.create_task((session if over_websocket else client).submit(new("a1"), wait_s=60))
        await nodes.service.has_taken(taken)
        recover(nodes.views[1])
        nodes.kill_first()
        with pytest.raises(OutcomeUnknownError, match="recovered or restored"):
            await answering
        assert nodes.service.taken == taken
        nodes.service.resume()


async def test_a_local_book_does_not_continue_in_another_cluster(client, nodes):
    async with client.local_book("ACME") as book:
        recover(nodes.views[1])
        nodes.kill_first()
        with pytest.raises(ProblemError, match="recovered or restored"):
            await book.wait_until(lambda _: False)


async def test_a_feed_takes_a_new_snapshot_after_failover_from_a_node_without_a_cluster_id(client, nodes):
    nodes.views[0].cluster_id = None
    async with client.feed("book", "ACME") as feed:
        await anext(feed)
        recover(nodes.views[1])
        nodes.kill_first()
        await client.submit(new("a1"))
        assert (await anext(feed))["type"] == "snapshot"
