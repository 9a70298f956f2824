"""Who leads, and who is a member: stock PySyncObj's faults, and raftbook on the same schedules."""

import pickle

import pytest

from raftbook.cluster.replication.network.messages import AppendEntries
from tests.cluster.replication.pysyncobj_faults.scenarios import run
from tests.support.cluster.simulated import make_cluster

pytestmark = pytest.mark.campaign


class TestMembershipChanges:
    """Row 16: the check for one change of members at a time reads a field that nobody sets."""

    def test_stock_pysyncobj_adds_four_members_at_once_and_loses_its_majority(self):
        outcome = run("stock_elections.four_adds_at_once")
        assert outcome["denied"] == []
        assert outcome["before_any_commit"]
        assert outcome["members"] == 7
        assert outcome["acknowledged"] == []

    def test_raftbook_ignores_pysyncobj_membership_entries_in_the_log(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            peers = {node.node_id: node.raft._core._core.otherNodes for node in cluster.nodes.values()}
            (follower, _other) = cluster.others(leader)
            index, term = leader.status.last_index, leader.raft.term
            # 2 is PySyncObj's mark of a change of members.
            entries = tuple((term, b"\x02" + pickle.dumps(["add", node_id])) for node_id in ("n4", "n5", "n6", "n7"))
            follower.raft.received(leader.node_id, AppendEntries(term, index, term, index, entries))
            assert follower.status.last_index == index + 4
            follower.raft.tick()
            assert {node.node_id: node.raft._core._core.otherNodes for node in cluster.nodes.values()} == peers
            follower.kill()
            assert leader.propose(b"order") == index + 1
            cluster.wait_applied(index + 1)
            follower.start()
            cluster.settle()
            assert {node.node_id: node.raft._core._core.otherNodes for node in cluster.nodes.values()} == peers


class TestDuplicateVotes:
    """Row 17: votes are counted as they come, and not by who they are of."""

    def test_stock_pysyncobj_counts_a_duplicate_vote_twice(self):
        outcome = run("stock_elections.vote_counted_twice")
        assert outcome == {"vote": "response_vote", "voters": ["B"], "leads_after_each": [False, True, True]}


class TestRejoiningAfterPartition:
    """Row 17: who was cut off comes back with a higher term."""

    def test_stock_pysyncobj_lets_a_rejoining_minority_unseat_a_healthy_leader(self):
        outcome = run("stock_elections.rejoining_minority")
        assert outcome["led_all_along"]
        assert outcome["acknowledged"] == 10
        assert outcome["terms_gained_meanwhile"] > 5
        assert outcome["unseated"]

    @pytest.mark.parametrize("seed", range(2))
    def test_raftbook_keeps_its_leader_when_a_minority_rejoins(self, seed):
        with make_cluster(seed, member_count=5) as cluster:
            leader = cluster.settle()
            term = leader.raft.term
            strays = cluster.others(leader)[:2]
            for stray in strays:
                cluster.network.cut_off(stray.node_id, *(node.node_id for node in cluster.others(*strays)))
            for number in range(10):
                index = leader.propose(b"%d" % number)
                cluster.run_for(1.0)
            assert all(stray.status.last_index < index for stray in strays)
            cluster.network.heal_all()
            cluster.settle()
            assert leader.leads
            assert {node.raft.term for node in cluster.nodes.values()} == {term}


class TestPartitionedLeader:
    """Row 18: a leader does not know for how long it is one."""

    def test_stock_pysyncobj_serves_stale_reads_from_a_partitioned_leader(self):
        outcome = run("stock_elections.two_leaders")
        assert outcome["is_another"]
        assert outcome["acknowledged"] == ["order"]
        assert outcome["read_at_old_leader"] == []
        assert outcome["seconds"] > 20

    def test_a_partitioned_raftbook_leader_steps_down_within_the_fallback_timeout(self):
        with make_cluster() as cluster:
            old = cluster.settle()
            cluster.network.cut_off(old.node_id)
            cluster.wait_for_leader(*(node.node_id for node in cluster.others(old)))
            cluster.run_for(cluster.settings.raft.fallback_timeout_s)
            assert not old.leads
