"""Nodes that are killed, paused or restarted while clients trade."""

import asyncio
import json

import pytest

from raftbook.extras.local_cluster.interfaces import HttpInterface
from tests.support.waiting import until
from tests.system.clients import PATIENT_WAIT_S, Clients, new_order
from tests.system.raftbook_command import raftbook
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system


@pytest.mark.quick
async def test_trading_survives_killing_or_pausing_a_follower_the_leader_or_all_nodes(make_cluster):
    cluster = make_cluster()
    leader = await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            follower = cluster.others(leader)[0]
            cluster.kill(follower)
            await clients.progress()
            cluster.start(follower)
            await cluster.wait_for_role(follower, "follower", "leader")
            await clients.progress()

            leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            cluster.kill(leader)
            await clients.progress()
            await cluster.wait_for_leader_among(*cluster.others(leader))
            cluster.start(leader)
            await cluster.wait_for_role(leader, "follower", "leader")
            await clients.progress()

            leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            cluster.pause(leader)
            await cluster.wait_for_leader_among(*cluster.others(leader))
            await clients.progress()
            cluster.resume(leader)
            await cluster.wait_for_role(leader, "follower")
            await clients.progress()

            cluster.kill(*cluster.node_ids)
            cluster.start()
            await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            await clients.progress()
        await check_against_logs(cluster, clients)


class PatientInterface(HttpInterface):
    """A slow machine does not leave it in doubt."""

    async def send(self, node_id, records, wait_s=PATIENT_WAIT_S):
        return await super().send(node_id, records, wait_s)


async def test_a_rolling_restart_leaves_no_order_with_an_unknown_outcome(make_cluster):
    """No client is left in doubt by it: each attempt is answered for good, or was refused before anything was taken.

    tests/cluster/replication/test_hand_over.py shows in virtual time that nobody waits long for an answer.
    """
    cluster = make_cluster()
    await cluster.start_and_elect()
    async with Clients(cluster, interface=PatientInterface) as clients:
        async with clients.trading():
            await clients.progress()
            for node_id in cluster.node_ids:
                assert await cluster.terminate(node_id) == {node_id: 0}
                await clients.progress()
                cluster.start(node_id)
                await cluster.wait_for_role(node_id, "follower", "leader")
                await clients.progress()
        in_doubt = [
            attempt for record in clients.records for attempt in record.attempts if attempt.outcome == "unknown"
        ]
        assert in_doubt == []
        await check_against_logs(cluster, clients)


async def test_an_operator_transfers_leadership_while_clients_trade(make_cluster, tmp_path):
    cluster = make_cluster()
    asked, successor = cluster.others(await cluster.start_and_elect())
    await cluster.wait_for_role(successor, "follower")
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            command = ("cluster", "transfer-leader", successor, "--url", cluster.url(asked))
            result = await asyncio.to_thread(raftbook, *command, folder=tmp_path)
            assert result.returncode == 0, result.stderr
            assert json.loads(result.stdout) == {"leader": successor}
            await cluster.wait_for_role(successor, "leader")
            await clients.progress()
        await check_against_logs(cluster, clients)


async def test_orders_whose_node_dies_before_it_answers_are_executed_once(make_cluster):
    """The node is killed with orders on their way: some reached the leader, some nobody. The client asks elsewhere."""
    cluster = make_cluster()
    leader = await cluster.start_and_elect()
    first, second = cluster.others(leader)
    orders = [new_order("alice", f"a{number}", "buy", "99.50") for number in range(40)]
    async with Clients(cluster) as clients:
        entering = [asyncio.create_task(clients.enter(first, order)) for order in orders]
        await until(
            lambda: any(record.is_settled for record in clients.records), "a first answer", deadline_s=DEADLINE_S
        )
        cluster.kill(first)
        for order, told in zip(orders, await asyncio.gather(*entering), strict=True):
            again = await clients.enter(second, order)
            assert again.outcome == "definite"
            assert again.report["status"] == "accepted"
            if told.outcome == "definite":
                assert (again.report["duplicate"], again.report["order"]) == (True, told.report["order"])
        cluster.start(first)
        logs = await check_against_logs(cluster, clients)
    for log in logs:
        assert log.state.exchange.depth("ACME") == ([(9950, 40)], [])
