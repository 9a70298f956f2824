"""Nodes that join, get a vote and are removed, by the commands of an operator, whatever else goes on."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from tests.support.waiting import until
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.chaos.chaos import Chaos
    from tests.system.chaos.chaos_cluster import ChaosCluster
    from tests.system.chaos.schedule import Schedule


async def change_voters(cluster: ChaosCluster, chaos: Chaos, counts: Sequence[int], schedule: Schedule) -> None:
    """Returns when the cluster has had each of these numbers of voters.

    The changes are spread over the schedule. If that has any faults, the leader is also killed after each change. It is
    the first one to be removed.
    """
    last_fault_s = max((fault.at_s for fault in schedule.faults), default=0.0)
    for number, count in enumerate(counts):
        await chaos.wait_until(last_fault_s * number / len(counts))
        while (present := len(cluster.node_ids)) != count:
            async with chaos.disks_and_votes:
                await (_add(cluster) if present < count else _remove(cluster, chaos, spared=schedule.witness))
        chaos.tell(f"{count} nodes vote")
        if schedule.faults:
            await chaos.kill_leader()


async def _add(cluster: ChaosCluster) -> None:
    node_id = cluster.add_member()
    await _operate(cluster, "promote", node_id)

    def votes(statuses):
        status = statuses[node_id]
        return (status is not None and status["role"] != "observer") or None

    await cluster.wait_until(votes, deadline_s=DEADLINE_S, awaited=f"the vote of {node_id}")


async def _remove(cluster: ChaosCluster, chaos: Chaos, *, spared: str | None) -> None:
    others = cluster.others(spared)
    node_id = chaos.leader if chaos.leader in others else others[-1]
    cluster.lives[node_id].was_removed = True
    await _operate(cluster, "remove-node", node_id)
    await until(
        lambda: node_id not in cluster.node_ids, f"the end of {node_id}, which was removed", deadline_s=DEADLINE_S
    )


async def _operate(cluster: ChaosCluster, command: str, node_id: str) -> None:
    """`raftbook cluster COMMAND ID`, again and again until it is done."""
    deadline = time.monotonic() + DEADLINE_S
    while True:
        urls = ",".join(cluster.urls.values())
        ended = await asyncio.to_thread(raftbook, "cluster", command, node_id, "--url", urls, folder=cluster.folder)
        if ended.returncode == 0:
            return
        assert time.monotonic() < deadline, f"{command} {node_id} fails: {ended.stderr}"
