"""Nodes that join, get a vote and are removed, by the commands of an operator, whatever else goes on."""

import asyncio
import itertools
from typing import TYPE_CHECKING, Final

from tests.system.chaos.schedule import LEADER, REMOVALS, WRONG_CLOCKS_S, Fault, FaultKind
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.chaos.chaos import Chaos
    from tests.system.chaos.chaos_cluster import ChaosCluster
    from tests.system.chaos.schedule import Schedule

ABSENCE_S: Final = 0.5
"""How long a node stays away after its removal."""
WRONG_CLOCK_S: Final = 1.5


async def change_voters(cluster: ChaosCluster, chaos: Chaos, counts: Sequence[int], schedule: Schedule) -> None:
    """Returns when the cluster has had each of these numbers of voters.

    The changes are spread over the schedule. If that has any faults, the leader is also killed after each change. It is
    the first one to be removed: frozen, cut off, killed or awake, in turn. A change begins with a wrong clock.
    """
    last_fault_s = max((fault.at_s for fault in schedule.faults), default=0.0)
    absences = itertools.islice(itertools.cycle((*REMOVALS, None)), schedule.seed // 2, None)
    for number, count in enumerate(counts):
        await chaos.wait_until(last_fault_s * number / len(counts))
        async with asyncio.TaskGroup() as tasks:
            ahead_s = WRONG_CLOCKS_S[(schedule.seed // 2 + number) % len(WRONG_CLOCKS_S)]
            clock = Fault(0.0, FaultKind.WRONG_CLOCK, (LEADER,), WRONG_CLOCK_S, ahead_s)
            if len(cluster.node_ids) > 2:  # With fewer voters, a wrong clock takes log time along.
                tasks.create_task(chaos.inflict(clock, spared=None))
            while (present := len(cluster.node_ids)) != count:
                async with chaos.disks_and_votes:
                    if present < count:
                        await _add(cluster)
                    else:
                        await _remove(cluster, chaos, next(absences), spared=schedule.witness)
        chaos.tell(f"{count} nodes vote")
        if schedule.faults:
            await chaos.kill_leader(spared=schedule.witness)


async def _add(cluster: ChaosCluster) -> None:
    node_id = cluster.add_member()
    await cluster.operate("promote", node_id)

    def votes(statuses):
        status = statuses[node_id]
        return (status is not None and status["role"] != "observer") or None

    await cluster.wait_until(votes, deadline_s=DEADLINE_S, awaited=f"the vote of {node_id}")


async def _remove(cluster: ChaosCluster, chaos: Chaos, kind: FaultKind | None, *, spared: str | None) -> None:
    """`kind` says how the node is absent. One of two voters cannot be, since the other one needs it."""
    others = cluster.others(spared)
    node_id = chaos.leader if chaos.leader in others else others[-1]
    if kind is not None and len(cluster.node_ids) > 2:
        await chaos.inflict(Fault(0.0, kind, (node_id,), ABSENCE_S, 0.0), spared)
    else:
        cluster.lives[node_id].was_removed = True
        await cluster.operate("remove-node", node_id)
        await chaos.wait_for_end(node_id)
