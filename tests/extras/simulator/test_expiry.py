"""Orders that expire in a simulated cluster with nothing else to do: who logs it, when, and what the others see."""

import pytest

from raftbook.vocabulary import split_entry
from raftbook.vocabulary.types import OrderStatus, Side, TimeInForce
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute

SECOND_NS = 1_000_000_000


def enter(cluster, node, name, expire_in_s):
    """A buy that rests; it expires so many seconds from now on this node's clock. Everybody has it then."""
    expire_time = node.wall_clock_ns() + round(expire_in_s * SECOND_NS)
    order = limit("alice", name, Side.BUY, 100, 1, TimeInForce.GTD)
    execute(cluster, node, order._replace(expire_time=expire_time))
    return expire_time


def status_at(node, name):
    return node.state.exchange.order_by_client_id("alice", name).status


def is_expired_at_all(cluster, name):
    return all(status_at(node, name) is OrderStatus.EXPIRED for node in cluster.running)


def settled(cluster):
    """All are at rest, with the instrument there and their clocks right; returns the leader."""
    cluster.wait(lambda: all(node.state.exchange.instruments for node in cluster.running))
    for node in cluster.nodes.values():
        node.wall_clock_ahead_ns = 0
    return cluster.settle()


def assert_true_to_the_end(cluster):
    cluster.settle()
    cluster.checks.finished()
    assert cluster.checks.events["order_canceled: expired"] == 1


@pytest.mark.parametrize("member_count", [1, 3, 5])
def test_an_idle_leader_writes_one_empty_entry_to_expire_an_order(member_count):
    with acme_cluster(member_count=member_count) as cluster:
        leader = settled(cluster)
        expire_time = enter(cluster, leader, "gtd", 3.0)
        index = leader.status.last_index
        cluster.run_for(2.9)
        assert {node.status.last_index for node in cluster.running} == {index}
        cluster.wait(lambda: is_expired_at_all(cluster, "gtd"), timeout_s=0.2)
        cluster.run_for(5.0)
        assert {node.status.last_index for node in cluster.running} == {index + 1}
        timestamp, runs = split_entry(cluster.checks.decided[index + 1].entry)
        assert runs == ()
        assert expire_time <= timestamp <= expire_time + 50_000_000
        assert_true_to_the_end(cluster)


def test_the_next_leader_expires_an_order_if_the_leader_dies_just_before_expiry():
    with acme_cluster() as cluster:
        leader = settled(cluster)
        expire_time = enter(cluster, leader, "gtd", 1.0)
        cluster.wait(lambda: leader.wall_clock_ns() > expire_time - SECOND_NS // 100)
        leader.kill()
        cluster.run_for(0.02)
        assert not any(status_at(node, "gtd") is OrderStatus.EXPIRED for node in cluster.running)
        cluster.wait_for_leader()
        cluster.wait(lambda: is_expired_at_all(cluster, "gtd"), timeout_s=0.2)
        leader.start()
        assert_true_to_the_end(cluster)


def test_the_next_leader_logs_an_expiry_again_if_the_old_leader_died_before_replicating_it():
    """It is in the leader's memory alone when that dies; had it survived, the order would still expire once."""
    with acme_cluster() as cluster:
        leader = settled(cluster)
        enter(cluster, leader, "gtd", 1.0)
        cluster.network.cut_off(leader.node_id)
        cluster.wait(lambda: leader.raft.in_flight > 0)
        leader.kill()
        cluster.network.heal_all()
        cluster.wait_for_leader()
        cluster.wait(lambda: is_expired_at_all(cluster, "gtd"), timeout_s=1.0)
        leader.start()
        assert_true_to_the_end(cluster)


def test_a_new_leader_with_a_slow_clock_expires_an_order_by_that_clock():
    with acme_cluster() as cluster:
        leader = settled(cluster)
        enter(cluster, leader, "gtd", 1.0)
        for node in cluster.others(leader):
            node.wall_clock_ahead_ns = -10 * SECOND_NS
        leader.kill()
        second = cluster.wait_for_leader()
        index = second.status.last_index
        cluster.run_for(8.0)
        assert second.leads
        assert second.status.last_index == index
        assert status_at(second, "gtd") is OrderStatus.OPEN
        cluster.wait(lambda: is_expired_at_all(cluster, "gtd"), timeout_s=4.0)
        assert second.status.last_index == index + 1
        leader.start()
        assert_true_to_the_end(cluster)


@pytest.mark.parametrize("wrong_one", ["leader", "follower"])
def test_one_fast_clock_does_not_expire_orders_early(wrong_one):
    with acme_cluster() as cluster:
        leader = settled(cluster)
        enter(cluster, leader, "gtd", 30.0)
        node = leader if wrong_one == "leader" else cluster.others(leader)[0]
        node.wall_clock_ahead_ns = 60 * SECOND_NS
        index = leader.status.last_index
        cluster.run_for(10.0)
        assert {node.status.last_index for node in cluster.running} == {index}
        assert {status_at(node, "gtd") for node in cluster.running} == {OrderStatus.OPEN}


def test_orders_that_do_not_expire_leave_an_idle_cluster_idle():
    with acme_cluster() as cluster:
        leader = settled(cluster)
        execute(cluster, leader, limit("alice", "gtc", Side.BUY, 100, 1))
        index = leader.status.last_index
        cluster.run_for(60.0)
        assert {node.status.last_index for node in cluster.running} == {index}


def test_a_leader_without_a_majority_logs_an_expiry_only_once():
    with acme_cluster() as cluster:
        leader = settled(cluster)
        enter(cluster, leader, "gtd", 0.2)
        index = leader.status.last_index
        cluster.network.cut_off(leader.node_id)  # In silence: a leader that knows of it logs nothing.
        cluster.wait(lambda: leader.status.last_index > index)
        cluster.run_for(1.0)
        assert leader.status.last_index == index + 1
        assert status_at(leader, "gtd") is OrderStatus.OPEN
