"""A node's loop writes a small batch itself, but only while the cluster would survive a disk that hangs just then."""

from collections import Counter

import pytest

from raftbook.cluster.member.lone_writes import DISTRUST_S, SMALL_BATCH_BYTES
from raftbook.cluster.replication.network.messages import AppendReply
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import FAST_SYNCS_S, ClusterSettings

SETTINGS = ClusterSettings(sync_s=FAST_SYNCS_S, delay_s=(0.0001, 0.0002), storage_margin_bytes=1 << 20)
"""With a small margin, the thread would measure the disk after each write."""
RAFT = SETTINGS.raft
COMMAND = b"no command, and so refused by every node alike"


def make_cluster(**settings) -> SimulatedCluster:
    return SimulatedCluster(seed=3, settings=SETTINGS._replace(**settings))


def order(cluster, leader, command=COMMAND) -> set[str]:
    """One command is executed at the leader. Returns the nodes whose loops stood still for it."""
    index, blocked = leader.status.last_index + 1, set()

    def is_done() -> bool:
        blocked.update(node.node_id for node in cluster.running if node.is_blocked)
        return leader.raft.applied_index >= index <= min(node.status.durable_index for node in cluster.running)

    cluster.wait(lambda: not any(node.is_blocked for node in cluster.running))
    leader.submit([command])
    cluster.wait(is_done)
    return blocked


def warmed_up(cluster):
    """The leader, after the disks have shown how fast they are."""
    leader = cluster.settle()
    for _ in range(20):
        order(cluster, leader)
    return leader


def test_a_single_order_costs_each_node_one_write_and_one_fsync():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        costs = []
        for _ in range(9):
            before = [Counter(node.disk.operation_counts) for node in cluster.running]
            assert order(cluster, leader) == {"n1", "n2", "n3"}
            costs += [node.disk.operation_counts - old for node, old in zip(cluster.running, before, strict=True)]
        # Four times a second, a node also writes its commit index down.
        assert costs.count({"append": 1, "sync": 1}) >= len(costs) - 3
        assert all(node._folder.wal.lacks_mark for node in cluster.running)
        cluster.wait(lambda: not any(node._folder.wal.lacks_mark for node in cluster.running), timeout_s=0.06)


def test_a_large_batch_is_written_by_the_writer_thread():
    with make_cluster() as cluster:
        assert order(cluster, warmed_up(cluster), bytes(SMALL_BATCH_BYTES)) == set()


def test_a_batch_that_begins_a_segment_is_written_by_the_writer_thread():
    with make_cluster(segment_size_bytes=10_000) as cluster:
        leader = warmed_up(cluster)
        order(cluster, leader, bytes(10_000))
        assert not leader._folder.wal.next_batch_is_simple
        leader._folder.wal.record_voter(voter=True)
        assert leader.member.lone_writes.take_batch() is None


@pytest.mark.sweep
@pytest.mark.parametrize(("members", "down", "on_loop"), [(1, 0, 0), (2, 0, 0), (3, 1, 0), (5, 1, 4), (5, 2, 0)])
def test_a_node_needed_for_the_quorum_never_writes_on_its_event_loop(members, down, on_loop):
    with make_cluster(member_count=members) as cluster:
        leader = warmed_up(cluster)
        for node in cluster.others(leader)[:down]:
            node.kill()
        cluster.run_for(1.0)
        assert len(order(cluster, leader)) == on_loop


def test_the_writer_thread_handles_a_slow_disk_until_the_disk_is_fast_again():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        leader.sync_s = (0.008, 0.008)
        assert [leader.node_id in order(cluster, leader) for _ in range(4)] == [True, True, False, False]
        leader.sync_s = FAST_SYNCS_S
        assert [leader.node_id in order(cluster, leader) for _ in range(20)][::19] == [False, True]


@pytest.mark.wide
def test_a_very_slow_fsync_temporarily_moves_log_writes_off_the_event_loop():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        leader.sync_s = (0.3, 0.3)
        order(cluster, leader)
        leader.sync_s = FAST_SYNCS_S
        assert not any(leader.node_id in order(cluster, leader) for _ in range(100))
        leader.clock_rate += DISTRUST_S / cluster.scheduler.now
        leader = cluster.settle()
        assert order(cluster, leader) == {"n1", "n2", "n3"}


def test_a_leader_blocked_in_a_disk_write_is_replaced_without_losing_its_entry():
    with make_cluster() as cluster:
        old = warmed_up(cluster)
        others = [node.node_id for node in cluster.others(old)]
        old.stall_disk()
        dot = old.submit([COMMAND])
        cluster.wait_for_leader(*others, timeout_s=RAFT.fallback_timeout_s)
        assert old.is_blocked
        assert dot in cluster.checks.executed
        cluster.run_for(5.0)
        assert old.is_blocked
        old.resume_disk()
        assert cluster.settle() is not old
        cluster.checks.finished()


def test_a_follower_blocked_in_a_disk_write_does_not_disrupt_the_cluster():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        follower, term = cluster.others(leader)[0], leader.raft.term
        follower.stall_disk()
        for _ in range(5):
            dot = leader.submit([COMMAND])
            cluster.run_for(1.0)
            assert dot in cluster.checks.executed
            assert follower.is_blocked
        follower.resume_disk()
        assert (cluster.settle(), leader.raft.term) == (leader, term)
        cluster.checks.finished()


def test_a_simultaneous_disk_stall_on_all_nodes_causes_no_election():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        term = leader.raft.term
        for node in cluster.running:
            node.sync_s = (1.1, 1.1) if node is leader else (1.0, 1.0)
        assert order(cluster, leader) == {"n1", "n2", "n3"}
        assert (leader.leads, {node.raft.term for node in cluster.running}) == (True, {term})


def test_a_follower_acknowledges_an_entry_before_applying_the_previous_entry(monkeypatch):
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        follower, applied_then = cluster.others(leader)[0], {}

        def note(node, _peer, message):
            if node is follower and isinstance(message, AppendReply):
                applied_then.setdefault(message.match_index, follower.raft.applied_index)

        monkeypatch.setattr(cluster.checks, "message_sent", note)
        for _ in range(10):
            order(cluster, leader)
        assert any(applied == index - 2 for index, applied in applied_then.items())


@pytest.mark.parametrize(
    ("command", "free_bytes", "has_zeros"),
    [(COMMAND, None, True), (bytes(SMALL_BATCH_BYTES), None, False), (COMMAND, 105_000, False)],
    ids=["small batches", "large batches", "little room"],
)
def test_the_log_is_preallocated_for_small_batches_if_the_disk_has_room(command, free_bytes, has_zeros):
    with make_cluster(zeros_bytes=100_000, storage_margin_bytes=4_000) as cluster:
        for node in cluster.running:
            node.disk.capacity_bytes = free_bytes and free_bytes + cluster.settings.storage_margin_bytes
        leader = cluster.settle()
        for _ in range(20):
            order(cluster, leader, command)
        assert {node.disk.operation_counts["overwrite"] > 0 for node in cluster.running} == {has_zeros}


def test_a_node_with_a_full_disk_does_not_write_on_its_event_loop():
    with make_cluster() as cluster:
        leader = warmed_up(cluster)
        follower = cluster.others(leader)[0]
        follower.disk.capacity_bytes = follower.disk.used_bytes() + 1000
        cluster.wait(lambda: follower.member.storage_full and not follower.is_blocked)
        follower._folder.wal.record_voter(voter=True)
        assert follower.member.lone_writes.take_batch() is None


@pytest.mark.parametrize("loses_power", [False, True])
@pytest.mark.parametrize("crash_in", range(3))
@pytest.mark.parametrize("zeros_bytes", [0, 5000])
@pytest.mark.campaign
def test_no_committed_entry_is_lost_when_all_nodes_crash_at_the_same_step_of_a_log_write(
    zeros_bytes, crash_in, loses_power
):
    with make_cluster(zeros_bytes=zeros_bytes) as cluster:
        leader = warmed_up(cluster)
        for node in cluster.running:
            node.crash_kinds, node.crash_in = frozenset({"append", "overwrite", "sync"}), crash_in
            node.crash_loses_power = loses_power
        leader.submit([COMMAND])
        cluster.wait(lambda: not cluster.running)
        for node in cluster.nodes.values():
            assert node.start()
        cluster.settle()
        cluster.checks.finished()
