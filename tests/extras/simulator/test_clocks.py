"""Clusters in which a wall clock is wrong: log time stays right, whoever leads."""

import pytest

from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute

SECOND_NS = 1_000_000_000
HOUR_NS = 3600 * SECOND_NS


@pytest.fixture
def cluster():
    with acme_cluster() as cluster:
        cluster.wait(lambda: all(node.state.exchange.instruments for node in cluster.running))
        yield cluster


def order(cluster, name):
    """Of a client whose clock is right: it is good for 5 s."""
    not_after = cluster.scheduler.time_ns + 5 * SECOND_NS
    return limit("alice", name, Side.BUY, 100, 1)._replace(not_after=not_after)


def log_time_ahead_s(cluster):
    return max(node.state.exchange.time - cluster.scheduler.time_ns for node in cluster.running) / SECOND_NS


def assert_goes_on(cluster):
    """At every node orders are accepted and canceled, and log time is right."""
    for node in cluster.running:
        assert execute(cluster, node, order(cluster, f"{node.node_id}-{cluster.scheduler.now:.3f}")).accepted
        assert execute(cluster, node, CancelAll("alice")).accepted
        assert log_time_ahead_s(cluster) < 0.1
        assert abs(node.member.log_time_now - cluster.scheduler.time_ns) < SECOND_NS // 10


def hand_over_to(cluster, node):
    while not node.raft.ready_to_propose:
        leader = cluster.settle()
        leader.run(leader.transfer_leadership)
        cluster.run_for(1.0)


@pytest.mark.parametrize("ahead_ns", [HOUR_NS, -HOUR_NS])
def test_a_leader_whose_clock_jumps_by_an_hour_keeps_executing_orders(cluster, ahead_ns):
    leader = cluster.settle()
    leader.wall_clock_ahead_ns = ahead_ns
    assert_goes_on(cluster)
    assert leader.leads
    assert {node_id: round(ahead_s) for node_id, ahead_s in leader.member.clocks_ahead_s.items()} == {
        node.node_id: ahead_ns // SECOND_NS if node is leader else 0 for node in cluster.running
    }


def test_a_node_that_starts_with_its_clock_an_hour_ahead_becomes_leader_and_time_stays_right(cluster):
    wrong = cluster.others(cluster.settle())[0]
    wrong.kill()
    wrong.wall_clock_ahead_ns = HOUR_NS
    wrong.start()
    hand_over_to(cluster, wrong)
    assert_goes_on(cluster)


def test_when_two_restarted_nodes_disagree_on_the_time_the_cluster_uses_the_earlier_clock(cluster):
    leader = cluster.settle()
    leader.kill()
    for node in cluster.running:
        node.restart()
    cluster.running[0].wall_clock_ahead_ns = HOUR_NS
    cluster.wait_for_leader()
    assert_goes_on(cluster)


def test_commands_are_still_accepted_while_log_time_is_an_hour_ahead_of_all_clocks(cluster):
    cluster.run_for(0.1)
    for node in cluster.running:
        assert node.member.log_time_ahead_s == 0
        node.wall_clock_ahead_ns = HOUR_NS
    cluster.run_for(1.0)
    assert not execute(cluster, cluster.settle(), order(cluster, "late")).accepted
    for node in cluster.running:
        node.wall_clock_ahead_ns = 0
    cluster.run_for(1.0)
    for node in cluster.running:
        assert node.member.log_time_ahead_s == pytest.approx(HOUR_NS / SECOND_NS, abs=5.0)
        assert node.member.log_time_now == node.state.exchange.time
        assert execute(cluster, node, CancelAll("alice")).accepted
