"""Slow disks slow a cluster down, but it elects a leader and keeps it. The timeouts are the default ones."""

from contextlib import contextmanager

import pytest

from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings, founders_of
from raftbook.vocabulary.commands import Tick


@contextmanager
def with_syncs_of(sync_s, seed=1, count=3):
    with SimulatedCluster(seed=seed, settings=ClusterSettings(count, founders=founders_of(count))) as cluster:
        cluster.checks.check_each_step()
        cluster.settle()
        cluster.run_for(1.0)
        for node in cluster.running:
            node.sync_s = (sync_s, sync_s)
        yield cluster, cluster.wait_for_leader()


def execute(cluster, node, timeout_s):
    sequences = []
    node.run(lambda: sequences.append(node.enter([Tick()])))
    cluster.wait(lambda: node.state.watermarks.get(node.member.origin, 0) >= sequences[0], timeout_s=timeout_s)


@pytest.mark.parametrize("sync_s", [0.45, 2.0, 5.0])
def test_a_leader_keeps_its_office_if_all_disks_are_slow(sync_s):
    with with_syncs_of(sync_s) as (cluster, leader):
        term = leader.raft.term
        for _ in range(4):
            execute(cluster, leader, 1 + 4 * sync_s)
        assert (leader.leads, leader.raft.term) == (True, term)
        assert [node.raft.sync_s for node in cluster.running] == pytest.approx([sync_s] * 3, abs=0.1)


@pytest.mark.sweep
@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize("count", [3, 5])
@pytest.mark.parametrize("sync_s", [2.0, 0.45, 0.3])
def test_a_failover_takes_its_timeout_and_ten_syncs_at_most(sync_s, count, seed):
    with with_syncs_of(sync_s, seed, count) as (cluster, leader):
        execute(cluster, leader, 1 + 4 * sync_s)
        leader.lose_power()
        execute(cluster, cluster.running[0], 2 + 10 * sync_s)


@pytest.mark.parametrize("count", [3, 5])
def test_rivals_do_not_end_each_others_elections_before_the_votes_are_written(count):
    with with_syncs_of(2.0, 3, count) as (cluster, leader):
        execute(cluster, leader, 9)
        leader.restart()
        execute(cluster, cluster.others(leader)[0], 2 + 5 * 2.0)


@pytest.mark.parametrize(("sync_s", "within_s"), [(0.005, 1.6), (2.0, 6.0)])
def test_a_leader_whose_disk_hangs_resigns_if_the_others_can_write(sync_s, within_s):
    with with_syncs_of(sync_s) as (cluster, leader):
        execute(cluster, leader, 1 + 4 * sync_s)
        leader.stall_disk()
        leader.run(lambda: leader.enter([Tick()]))
        cluster.wait(lambda: not leader.leads, timeout_s=within_s)
        assert leader.raft.resignation.startswith("its disk has not written")
        execute(cluster, cluster.others(leader)[0], 2 + 10 * sync_s)


@pytest.mark.parametrize("stall_s", [3.0, 5.5])
def test_a_hung_leader_resigns_soon_after_a_stall_of_all_disks_has_ended_at_the_others(stall_s):
    with with_syncs_of(0.005) as (cluster, leader):
        for node in cluster.running:
            node.stall_disk()
        leader.run(lambda: leader.enter([Tick()]))
        cluster.run_for(stall_s)
        assert leader.leads
        for node in cluster.others(leader):
            node.resume_disk()
        execute(cluster, cluster.others(leader)[0], 5.0)


def test_two_slow_disks_trade_beside_a_fast_one_that_is_full():
    with with_syncs_of(0.005) as (cluster, leader):
        slow, full = cluster.others(leader)
        full.disk.capacity_bytes = full.disk.used_bytes()
        cluster.wait(lambda: full.member.storage_full)
        cluster.run_for(1.0)
        leader.sync_s = slow.sync_s = (2.0, 2.0)
        for _ in range(3):
            execute(cluster, leader, 9)


def test_a_slow_leader_stays_if_no_majority_can_do_without_its_disk():
    with with_syncs_of(2.0) as (cluster, leader):
        execute(cluster, leader, 9)
        dead, fast = cluster.others(leader)
        dead.kill()
        fast.sync_s, term = (0.005, 0.005), leader.raft.term
        for _ in range(4):
            execute(cluster, leader, 9)
        assert (leader.leads, leader.raft.term) == (True, term)


def test_a_leader_does_not_wait_for_ever_for_followers_whose_disks_hang():
    with with_syncs_of(0.005) as (cluster, leader):
        for node in cluster.others(leader):
            node.stall_disk()
        leader.run(lambda: leader.enter([Tick()]))
        cluster.wait(lambda: not leader.leads, timeout_s=8.0)
