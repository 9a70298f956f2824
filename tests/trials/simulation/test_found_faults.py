"""What random lives have found in the simulator's own checks. Each is a scenario that needs no workload."""

from __future__ import annotations

import pytest

from raftbook.cluster.intake import IntakeLimits
from raftbook.records.history.search.copies import PAGE_ITEMS
from raftbook.trials.simulation.life import CONVERGENCE_S, recover
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import limit
from tests.trials.simulation.markets import acme_cluster, execute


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


@pytest.mark.campaign
def test_a_history_gets_an_entry_of_several_pages_that_a_snapshot_has_skipped():
    with acme_cluster(snapshot_entries=5, retain_entries=0) as cluster:
        leader = cluster.settle()
        leader.enter([limit("alice", f"o{number}", Side.BUY, 100, 1) for number in range(2 * PAGE_ITEMS + 1)])
        cluster.wait(lambda: not leader.has_work_left)
        lagging, _ = cluster.others(cluster.settle())
        lagging.kill()
        for _ in range(12):
            execute(cluster, leader, CancelAll("alice"))
        lagging.start()
        execute(cluster, cluster.settle(), CancelAll("alice"))
        assert cluster.checks.recoveries["a node takes the snapshot of a peer"] == 1
        assert cluster.checks.pasts.differences(cluster.nodes) == []
