"""A node that stops waits for the commands that it holds, but not for ever."""

import asyncio

import pytest

from raftbook.cluster.config.member_settings import MAX_ENTRY_COMMANDS
from raftbook.cluster.node.submissions import MAX_SETTLE_S
from raftbook.vocabulary.commands import Tick
from tests.support.memory_node import MemoryNode, make_config
from tests.support.virtual_loop import VirtualLoop


def seconds_of_settling(prepare) -> float:
    """`prepare` gets the node that stops and a peer. No disk writes until it says so."""

    async def run():
        node = MemoryNode(make_config("127.0.0.1:8101", "127.0.0.1:8102", max_in_flight_entries=1))
        node.stall()
        await prepare(node, node.cluster_nodes["n2"])
        began_at = asyncio.get_running_loop().time()
        await node.submissions.settle(timeout_s=3)
        return asyncio.get_running_loop().time() - began_at

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return round(runner.run(run()))


@pytest.mark.parametrize("has_own", [False, True])
def test_shutdown_also_waits_for_pending_commands_from_peers(has_own):
    async def prepare(node, peer):
        if has_own:
            await node.submissions.submit([Tick()], wait_s=0.1)
            asyncio.get_running_loop().call_later(1, node.write_once)
        await peer.submissions.submit([Tick()], wait_s=0.1)
        asyncio.get_running_loop().call_later(2, node.resume)

    assert seconds_of_settling(prepare) == 2


def test_shutdown_stops_waiting_at_its_time_limit_even_if_a_slow_disk_still_makes_progress():
    async def prepare(node, _):
        await node.submissions.submit([Tick()] * 12 * MAX_ENTRY_COMMANDS, wait_s=0)
        for seconds in range(1, 20):
            asyncio.get_running_loop().call_later(seconds, node.write_once)

    assert seconds_of_settling(prepare) == MAX_SETTLE_S


def test_shutdown_does_not_wait_for_commands_that_a_peer_keeps_adding():
    async def keep_adding(node, peer):
        for _ in range(20):
            await peer.submissions.submit([Tick()], wait_s=1)
            node.write_once()

    async def prepare(node, peer):
        await node.submissions.submit([Tick()], wait_s=0.1)
        tasks.append(asyncio.create_task(keep_adding(node, peer)))

    tasks = []
    assert seconds_of_settling(prepare) == 1
