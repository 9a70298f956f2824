"""Real nodes whose leader compacts its log."""

from tests.system.system_cluster import DEADLINE_S

WITNESS = "n1"
"""Keeps its whole log, so that the clients' records can be held to it."""


async def start_with_a_leader_that_compacts(cluster):
    """(leader, third node): the leader is not the witness."""
    cluster.keep_leaders()
    leader = await cluster.start_and_elect()
    while leader == WITNESS:
        cluster.kill(WITNESS)
        leader = await cluster.wait_for_leader_among("n2", "n3")
        cluster.start(WITNESS)
        await cluster.wait_for_role(WITNESS, "follower", "leader")
        leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
    (third,) = cluster.others(WITNESS, leader)
    return leader, third


async def wait_for_base_index(cluster, node_id, base_index):
    """Until the log of this node begins at `base_index` or later."""

    def compacted(statuses):
        status = statuses[node_id]
        return (status is not None and status["base_index"] >= base_index) or None

    await cluster.wait_until(compacted, deadline_s=DEADLINE_S, awaited=f"{node_id}'s log from {base_index} on")
