"""Nodes that come back with too little, or with nothing, and get the rest from their peers."""

import pytest

from raftbook.cluster.config.cluster import LimitsConfig
from tests.support.prepared_processes import EVERY_LOG_IS_LARGE
from tests.support.processes.catching_up import WITNESS, start_with_a_leader_that_compacts, wait_for_base_index
from tests.system.clients import Clients
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

COMPACTING = LimitsConfig(snapshot_entries=30, log_retain_entries=10)


async def test_a_node_restarted_with_an_empty_disk_catches_up_by_snapshot_and_votes_again(make_cluster):
    cluster = make_cluster(node_limits={"n2": COMPACTING, "n3": COMPACTING})
    leader, emptied = await start_with_a_leader_that_compacts(cluster)
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            cluster.kill(emptied)
            cluster.wipe(emptied)
            await wait_for_base_index(cluster, leader, 1)
            cluster.node_limits[emptied] = LimitsConfig()
            cluster.start(emptied)
            await wait_for_base_index(cluster, emptied, 1)
            await cluster.wait_for_role(emptied, "follower")
            await clients.progress()

            cluster.kill(leader)
            await cluster.wait_for_leader_among(WITNESS, emptied)
            await clients.progress()
            cluster.start(leader)
        logs = await check_against_logs(cluster, clients)
    assert [log.node_id for log in logs if log.is_whole] == [WITNESS]


async def test_all_nodes_recover_from_a_kill_during_compaction(make_cluster):
    cluster = make_cluster(node_limits={"n2": COMPACTING, "n3": COMPACTING})
    await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            for round_number in range(1, 3):
                await wait_for_base_index(cluster, "n2", 30 * round_number)
                cluster.kill(*cluster.node_ids)
                cluster.start(WITNESS)  # If it came late, it would get a snapshot.
                await cluster.wait_until(lambda found: found[WITNESS], deadline_s=DEADLINE_S, awaited="the witness")
                cluster.start(*cluster.others(WITNESS))
                await cluster.wait_for_leader(deadline_s=DEADLINE_S)
                await clients.progress()
        logs = await check_against_logs(cluster, clients)
    assert WITNESS in [log.node_id for log in logs if log.is_whole]


async def test_all_nodes_stop_under_load_and_restart_from_their_shutdown_snapshots(make_cluster):
    cluster = make_cluster()
    for node_id in cluster.node_ids:
        cluster.node_environments[node_id] = {EVERY_LOG_IS_LARGE: "1"}
    leader = await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            for stopping in ([leader], cluster.node_ids):
                assert await cluster.terminate(*stopping, timeout_s=DEADLINE_S) == dict.fromkeys(stopping, 0)
                assert any(cluster.data_folder(leader).glob("snapshot-*[0-9]"))
                cluster.start(*stopping)
                for node_id in stopping:  # A node handles SIGTERM only once it has started.
                    await cluster.wait_for_ready(node_id, deadline_s=DEADLINE_S)
                await clients.progress()
        logs = await check_against_logs(cluster, clients)
    assert all(log.is_whole for log in logs)
