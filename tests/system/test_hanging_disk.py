"""A disk hangs in a sync that the node's loop does itself, so the whole node stands still.

How long each step may take is tested in virtual time, in tests/cluster/member/test_lone_writes.py.
"""

import asyncio
import itertools
import tempfile
from pathlib import Path

import pytest

from raftbook.cluster.offline import StoredNode
from tests.system.chaos.capabilities import probe
from tests.system.chaos.injected_faults import InjectedFaults, build_library
from tests.system.clients import Clients, new_order
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S, SystemCluster

pytestmark = pytest.mark.system


@pytest.fixture
def cluster():
    """In memory, where syncs are fast on any machine."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder, SystemCluster(Path(folder)) as cluster:
        yield cluster


async def test_the_cluster_keeps_trading_while_a_follower_or_the_leader_hangs_in_fsync(cluster, tmp_path):
    if (reason := probe().lacking_compiler) is not None:
        pytest.skip(f"a disk cannot be made to hang: {reason}")
    library, faults = build_library(tmp_path), {}
    for node_id in cluster.node_ids:
        faults[node_id] = InjectedFaults(library, tmp_path / node_id, cluster.data_folder(node_id))
        cluster.node_environments[node_id] = faults[node_id].environment
    await cluster.start_and_elect()
    numbers = itertools.count()

    async with Clients(cluster) as clients:

        async def enter(node_id: str) -> None:
            attempt = await clients.enter(node_id, new_order("alice", f"a{next(numbers)}", "buy", "100"))
            assert attempt.report["status"] == "accepted"

        for hangs_leader in (False, True):
            leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            hanging = leader if hangs_leader else cluster.others(leader)[0]
            others = cluster.others(hanging)
            faults[hanging].hang_syncs_of(cluster.process_id(hanging))
            async with asyncio.timeout(2 * DEADLINE_S):
                while not faults[hanging].is_hanging:
                    await enter(others[0])
            await cluster.wait_for_leader_among(*others)
            for node_id in others:
                await enter(node_id)
            async with cluster.http_client() as http:
                assert (await cluster.statuses(http))[hanging] is None
            with StoredNode.open(cluster.data_folder(hanging)) as stored:
                assert stored.problems == []
            faults[hanging].heal_disk()
            await cluster.wait_for_rest()
            await enter(hanging)

        await check_against_logs(cluster, clients)
