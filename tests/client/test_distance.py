"""The order of a client's commands, and large batches, with 150 ms between the nodes. The client uses a follower."""

import asyncio
from contextlib import AsyncExitStack

import pytest
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.cluster.config.member_settings import MAX_ENTRY_COMMANDS
from raftbook.errors import ProblemError
from raftbook.formats.json import command_from_fields
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.batcher import PART
from raftbook.vocabulary.commands import Tick
from tests.client.commands import new, numbered
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener, serve, url_of

ROUND_TRIP_S = 0.15
BATCH = numbered(PART + 1)
CANCEL_ALL = {"op": "cancel_all", "account": "alice"}


@pytest.fixture
async def leader():
    listeners = [free_listener() for _ in range(3)]
    leader = MemoryNode(make_config(*(url_of(one).removeprefix("http://") for one in listeners)))
    leader.execute(command_from_fields("add_instrument", ACME))
    leader.cluster_nodes.delay_s = ROUND_TRIP_S / 2
    async with AsyncExitStack() as stack:
        for node, listener in zip(leader.cluster_nodes.values(), listeners, strict=True):
            await stack.enter_async_context(serve(NodeApp(node), listener))
        yield leader


@pytest.fixture
def follower(leader):
    return leader.cluster_nodes["n2"]


@pytest.fixture
async def client(leader):
    async with RaftbookClient(leader.config.url("n2")) as client:
        yield client


async def test_a_follower_forwards_a_whole_batch_to_the_leader_immediately(leader, client):
    await client.submit_once(BATCH)
    await asyncio.sleep(0.75 * ROUND_TRIP_S)
    leader.disconnect("n2")
    await asyncio.sleep(2 * ROUND_TRIP_S)
    assert len(leader.state.exchange.orders()) == len(BATCH)


@pytest.mark.wide
async def test_a_bulk_batch_executes_in_order_with_the_other_commands_of_the_same_client(leader, follower, client):
    crowd = [Tick()] * (leader.config.limits.max_in_flight_entries + 1) * MAX_ENTRY_COMMANDS
    await follower.submissions.submit(crowd, wait_s=0)
    await client.submit_once([new("old"), CANCEL_ALL])
    assert (await client.submit_once(BATCH))[0]["origin"].endswith("-batch")
    assert (await client.cancel("alice", client_order_id=f"a{PART}"))["status"] == "accepted"
    assert [one.client_order_id for one in leader.state.exchange.orders()] == [f"a{n}" for n in range(PART)]


@pytest.mark.sweep
@pytest.mark.parametrize("way", ["submit", "submit_once", "session", "pipeline"])
async def test_a_cancel_does_not_overtake_an_order_pending_at_another_node(leader, follower, client, way):
    leader.disconnect("n2")
    await client.submit_once([new("a1")])
    follower.draining = True
    asyncio.get_running_loop().call_later(3, follower.connect)

    if way == "submit":
        await client.submit(CANCEL_ALL)
    elif way == "submit_once":
        await client.submit_once([CANCEL_ALL])
    elif way == "session":
        async with client.session() as session:
            await session.submit(CANCEL_ALL)
    else:
        client._connection.nodes.move_on(client.url)
        assert [report async for report in client.pipeline([CANCEL_ALL])]

    await asyncio.sleep(4)
    assert leader.state.exchange.order_by_client_id("alice", "a1").status.label == "canceled"


async def test_a_lost_order_blocks_later_commands_for_ten_seconds_and_logs_a_warning(leader, follower, client, caplog):
    leader.disconnect("n2")
    await client.submit_once([new("lost", valid_for_s=3600)])
    follower.draining = True
    clock = asyncio.get_running_loop().time
    began_at = clock()

    for sending in (client.submit_many([new("held")]), client.submit_once([new("held")], busy_timeout_s=1)):
        with pytest.raises(ProblemError, match="nothing was sent"):
            await sending
    await client.at(leader.config.url("n1")).submit(new("urgent"))
    await client.submit(new("later"))

    assert 10 < clock() - began_at < 11
    assert caplog.text.count("can still run") == 1
    assert [one.client_order_id for one in leader.state.exchange.orders()] == ["urgent", "later"]


@pytest.mark.wide
async def test_a_lost_order_keeps_blocking_later_commands_while_the_cluster_has_no_quorum(leader, follower, client):
    for node in leader.cluster_nodes.values():
        node.lose_majority()
    await client.submit_once([new("a1", valid_for_s=3600)])
    follower.draining = True
    with pytest.raises(ProblemError, match="nothing was sent"):
        await client.submit_once([CANCEL_ALL], busy_timeout_s=40)


async def test_a_command_does_not_expire_while_it_waits_behind_a_lost_order(leader, follower, client):
    leader.disconnect("n2")
    await client.submit_once([new("lost", valid_for_s=60)])
    follower.draining = True
    asyncio.get_running_loop().call_later(1, leader.pass_time, 70 * 10**9)
    assert (await client.submit(new("held")))["status"] == "accepted"


async def test_a_lost_order_blocks_no_later_command_if_ordering_is_turned_off(leader, follower):
    async with RaftbookClient(leader.config.url("n2"), keep_order=False) as client:
        leader.disconnect("n2")
        await client.submit_once([new("lost", valid_for_s=60)])
        follower.draining = True
        assert (await client.submit(new("a1")))["status"] == "accepted"


@pytest.mark.wide
@pytest.mark.parametrize("node_id", ["n1", "n2"])
async def test_node_shutdown_waits_for_queued_commands_to_execute(leader, follower, node_id):
    count = 2 * leader.config.limits.max_in_flight_entries * MAX_ENTRY_COMMANDS + 1
    reports = await follower.submissions.submit([Tick()] * count, wait_s=0, batch_of="me")
    await asyncio.sleep(ROUND_TRIP_S)
    node = leader.cluster_nodes[node_id]
    await node.submissions.settle(timeout_s=1.5 * ROUND_TRIP_S)
    assert node.state.exchange.watermarks[reports[0].origin] == count


async def test_a_node_that_stops_with_pending_commands_logs_their_count(leader, follower, client):
    leader.disconnect("n2")
    await client.submit_once(numbered(2))
    with capture_logs() as lines:
        await follower.submissions.settle(timeout_s=1)
    assert [line["commands"] for line in lines if line["event"] == "node stops with pending commands"] == [2]
