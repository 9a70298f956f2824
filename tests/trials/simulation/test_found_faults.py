"""What random lives have found in the simulator's own checks. Each is a scenario that needs no workload."""

from __future__ import annotations

from raftbook.cluster.intake import IntakeLimits
from raftbook.trials.simulation.life import CONVERGENCE_S, recover
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import limit
from tests.trials.simulation.markets import acme_cluster


def test_a_leader_with_little_room_takes_a_flood_in_rounds():
    with acme_cluster(intake=IntakeLimits(peer_max_items=5)) as cluster:
        follower, _ = cluster.others(cluster.settle())
        cluster.network.cut_off(follower.node_id)
        follower.enter([limit("alice", f"o{number}", Side.BUY, 100, 1) for number in range(150)])
        cluster.run_for(2.0)
        cluster.network.heal_all()
        _, convergence_s = recover(cluster, [])
        assert convergence_s > CONVERGENCE_S
        assert follower.state.exchange.watermarks[follower.member.origin] > 150


def test_a_disk_that_was_full_to_the_last_moment_is_no_broken_promise():
    """Its only node refuses the first order after that, and takes the next."""
    with acme_cluster(member_count=1) as cluster:
        node = cluster.settle()
        node.disk.capacity_bytes = node.disk.used_bytes()
        cluster.wait(lambda: node.member.storage_full)
        node.disk.capacity_bytes = None
        recover(cluster, [])
        assert cluster.checks.submissions > len(cluster.checks.executed) - len(cluster.settings.founding_commands) > 0
