"""Disks that fill up in a simulated cluster: who is sent what, who leads, who takes orders; and how it ends."""

import pytest

from raftbook.cluster.replication.network.messages import SnapshotChunk
from raftbook.errors import StorageFullError
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster
from tests.support.cluster.simulated import Recorder, empty, fill, hears_that_full
from tests.tiers import seeds

RAW_COMMAND = b"no command, and so refused by every node alike"


def make_cluster(seed=1, **settings):
    return SimulatedCluster(seed=seed, settings=ClusterSettings(**settings))


def propose(leader, count=20):
    return [leader.propose(b"entry %d" % number) for number in range(count)][-1]


@pytest.mark.parametrize("seed", seeds(5, quick=1))
def test_a_follower_with_a_full_disk_gets_no_entries_but_still_votes(seed):
    with make_cluster(seed) as cluster:
        leader = cluster.settle()
        follower, other = cluster.others(leader)
        fill(cluster, follower)
        cluster.wait(lambda: hears_that_full(leader, follower))
        held = follower.status.last_index
        index = propose(leader)
        cluster.wait_applied(index, leader.node_id, other.node_id)
        cluster.run_for(3.0)
        assert follower.status.last_index == held
        assert (follower.raft.leader, follower.status.role) == (leader.node_id, "follower")

        # Its vote is needed now, and it has space for that: nobody else can make the other one a leader.
        leader.kill()
        cluster.wait(lambda: other.leads)
        assert follower.is_running
        leader.start()
        empty(cluster, follower)
        cluster.wait_applied(index)
        cluster.settle()


def test_a_follower_with_a_full_disk_appends_no_entries_after_reconnecting():
    """Neither by a leader that knew of it, nor by one that has just been started."""
    with make_cluster() as cluster:
        leader = cluster.settle()
        follower, other = cluster.others(leader)
        fill(cluster, follower)
        cluster.wait(lambda: hears_that_full(leader, follower))
        held = follower.status.last_index
        for _ in range(3):
            follower.kill()
            cluster.wait_applied(propose(leader), leader.node_id, other.node_id)
            follower.start()
            cluster.wait(lambda: follower.node_id in cluster.network.connected(leader.node_id))
            cluster.run_for(1.0)
            assert follower.is_running
            assert follower.status.last_index == held
        leader.restart()
        leader = cluster.wait_for_leader()
        cluster.wait_applied(propose(leader), leader.node_id)
        cluster.run_for(1.0)
        assert follower.status.last_index == held
        empty(cluster, follower)
        cluster.settle()


@pytest.mark.parametrize("seed", seeds(5, quick=1))
def test_a_leader_with_a_full_disk_hands_over_to_a_node_with_space(seed):
    with make_cluster(seed) as cluster:
        leader = cluster.settle()
        full, successor = cluster.others(leader)
        fill(cluster, full)
        cluster.wait(lambda: hears_that_full(leader, full))
        fill(cluster, leader)
        cluster.wait(lambda: successor.leads, timeout_s=2.0)
        term = successor.raft.term
        cluster.run_for(3.0)
        assert (successor.leads, successor.raft.term) == (True, term)
        empty(cluster, full, leader)
        cluster.settle()


def test_a_leader_with_a_full_disk_keeps_leading_until_a_node_with_space_is_available():
    """It hands over to nobody that is full too, or the two would alternate for ever."""
    with make_cluster() as cluster:
        leader = cluster.settle()
        full, gone = cluster.others(leader)
        gone.kill()
        fill(cluster, full, leader)
        term = leader.raft.term
        cluster.run_for(5.0)
        assert (leader.leads, leader.raft.term) == (True, term)
        gone.start()
        cluster.wait(lambda: gone.leads)
        empty(cluster, full, leader)
        cluster.settle()


def test_a_leader_with_a_full_disk_keeps_leading_if_the_only_node_with_space_is_not_a_voter():
    with make_cluster() as cluster:
        leader = cluster.settle()
        full, learner = cluster.others(leader)
        learner.kill()
        learner.wipe()
        fill(cluster, full, leader)
        learner.start()
        cluster.wait(lambda: learner.node_id in leader.member.heard and hears_that_full(leader, full))
        term = leader.raft.term
        cluster.run_for(5.0)
        assert not learner.has_vote, "it becomes one by an entry, for which there is no space"
        assert (leader.leads, leader.raft.term) == (True, term)
        empty(cluster, full, leader)
        cluster.settle()


def test_no_snapshot_is_written_while_the_disk_reserve_is_in_use():
    """What is left belongs to the log. When there is space again, the snapshot is made up for."""
    with make_cluster(member_count=1, snapshot_entries=50) as cluster:
        node = cluster.settle()
        cluster.wait_applied(propose(node, 40))
        fill(cluster, node)
        cluster.wait_applied(propose(node, 40))
        assert node.disk.reserve_bytes() == 0
        assert node.member.snapshots.due() is None
        cluster.run_for(2.0)
        assert node.status.base_index == 0
        assert node.is_running
        empty(cluster, node)
        cluster.wait(lambda: node.status.base_index > 0)


@pytest.mark.parametrize("leader_is_full", [True, False])
def test_all_nodes_refuse_orders_while_a_majority_has_full_disks(leader_is_full):
    with make_cluster() as cluster:
        leader = cluster.settle()
        full = [leader, cluster.others(leader)[0]] if leader_is_full else cluster.others(leader)
        (with_space,) = cluster.others(*full)
        fill(cluster, *full)
        cluster.wait(lambda: with_space.leads and hears_that_full(with_space, *full))
        for node in cluster.nodes.values():
            with pytest.raises(StorageFullError):
                node.enter([])
        # What was on its way to the leader waits there.
        _, sequence = with_space.submit([RAW_COMMAND])
        last_index = with_space.status.last_index
        cluster.run_for(3.0)
        assert with_space.status.last_index == last_index
        assert sequence not in with_space.state.exchange.watermarks.values()
        assert all(node.is_running for node in cluster.nodes.values())

        empty(cluster, full[0])
        cluster.wait(lambda: with_space.state.exchange.watermarks.get(with_space.member.origin) == sequence)
        empty(cluster, *full)
        cluster.settle()


@pytest.mark.parametrize("comes_too_late", [False, True])
def test_a_snapshot_that_did_not_fit_is_resent_when_space_is_freed(comes_too_late):
    """Either there is too little space for it from the beginning, or the disk fills up while it comes."""
    with acme_cluster(storage_margin_bytes=300) as cluster:
        leader = cluster.settle()
        follower = cluster.others(leader)[0]
        follower.kill()
        leader.enter([limit("alice", f"order-{number}", Side.BUY, 100 + number, 1) for number in range(100)])
        cluster.wait(lambda: len(list(leader.state.exchange.orders())) == 100)
        cluster.wait_applied(propose(leader))
        leader.take_snapshot()
        cluster.wait(lambda: leader.status.base_index > follower.journal.last_index)
        snapshot_bytes = len(leader.state.to_snapshot())
        # More than the margin, so that it is not for this that the leader would send it nothing.
        spare_bytes = 350 if comes_too_late else 500
        assert snapshot_bytes > 2 * 500
        recorder = Recorder(cluster)
        if comes_too_late:

            def interfere(operation, name):
                if operation == "append" and name.startswith("incoming"):
                    follower.disk.capacity_bytes = follower.disk.used_bytes() + spare_bytes

            follower.disk.on_operation = interfere
        else:
            follower.disk.capacity_bytes = follower.disk.used_bytes() + spare_bytes
        follower.start()
        cluster.wait(lambda: follower.member.storage_full)
        cluster.wait(lambda: hears_that_full(leader, follower))
        sent = len(recorder.of(SnapshotChunk))
        cluster.run_for(3.0)
        assert len(recorder.of(SnapshotChunk)) == sent, "the leader does not try in vain all the time"
        assert follower.is_running
        assert follower.raft.lacks_space_bytes == snapshot_bytes

        follower.disk.on_operation = None
        empty(cluster, follower)
        cluster.settle()
        assert follower.raft.lacks_space_bytes == 0
        assert follower.restored_at != []


def test_a_follower_without_space_for_a_snapshot_catches_up_from_another_leader():
    """It needs space for entries then, and no more for that snapshot."""
    margin_bytes = 4_000
    with make_cluster(storage_margin_bytes=margin_bytes, retain_entries=0) as cluster:
        leader = cluster.settle()
        follower, other = cluster.others(leader)
        follower.kill()
        cluster.wait_applied(propose(leader), leader.node_id, other.node_id)
        leader.take_snapshot()
        cluster.wait(lambda: leader.status.base_index > follower.journal.last_index)

        def interfere(operation, name):
            if operation == "append" and name.startswith("incoming"):
                follower.disk.capacity_bytes = follower.disk.used_bytes() + 50

        follower.disk.on_operation = interfere
        follower.start()
        cluster.wait(lambda: follower.raft.lacks_space_bytes > 50)
        follower.disk.on_operation = None
        cluster.wait(lambda: hears_that_full(other, follower))
        assert other.journal.base_index == 0
        leader.transfer_leadership()
        cluster.wait(lambda: other.leads)
        cluster.wait(lambda: follower.raft.lacks_space_bytes == 0)
        file_bytes = follower.disk.used_bytes() - follower.disk.reserve_bytes()
        follower.disk.capacity_bytes = file_bytes + 2 * margin_bytes + margin_bytes // 8 + 1_000
        cluster.wait(lambda: not follower.member.storage_full)
        empty(cluster, follower)
        cluster.settle()
        assert follower.restored_at == []


def test_a_node_without_any_disk_reserve_halts_and_recovers_when_space_is_freed():
    """Its reserve was used up: the last resort. What it has written can be read all the same."""
    with make_cluster() as cluster:
        leader = cluster.settle()
        follower = cluster.others(leader)[0]
        follower.disk.reserve(0)
        follower.disk.capacity_bytes = follower.disk.used_bytes()
        propose(leader)
        cluster.wait(lambda: not follower.is_running)
        assert isinstance(follower.failure, StorageFullError)
        assert follower.start(), "it starts, and can be read"
        assert follower.raft.applied_index <= follower.status.last_index
        if follower.is_running:
            follower.kill()
        follower.disk.capacity_bytes = None
        follower.start()
        cluster.settle()
