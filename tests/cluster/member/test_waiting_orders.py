"""What becomes of orders that wait while there is no majority, or no leader."""

from __future__ import annotations

from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.trials.simulation.world.cluster import SimulatedCluster
from raftbook.trials.simulation.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from tests.cluster.member.test_expiry import ACME, order


def make_cluster(**raft):
    settings = ClusterSettings(founding_commands=(encode_command(ACME),), raft=RaftSettings(**raft))
    return SimulatedCluster(seed=1, settings=settings)


def enter(node, name):
    node.run(lambda: node.enter([order(name)]))


def resting(node):
    return [one.client_order_id for one in sorted(node.state.exchange.orders(), key=lambda one: one.order_id)]


def test_a_pending_order_is_not_placed_after_a_long_loss_of_quorum():
    with make_cluster() as cluster:
        leader = cluster.settle()
        first, second = cluster.others(leader)
        for follower in (first, second):
            follower.kill()
        cluster.wait(lambda: not cluster.network.connected(leader.node_id))
        assert leader.leads
        enter(leader, "late")
        cluster.run_for(20)
        first.start()
        cluster.wait(lambda: leader.state.exchange.watermarks.get(leader.service.origin))
        assert resting(leader) == []


def test_a_short_loss_of_the_majority_only_delays_an_order():
    with make_cluster() as cluster:
        leader = cluster.settle()
        for follower in cluster.others(leader):
            follower.kill()
        cluster.wait(lambda: not cluster.network.connected(leader.node_id))
        enter(leader, "delayed")
        follower.start()
        cluster.wait(lambda: resting(leader) == ["delayed"], timeout_s=4)


def test_pending_orders_execute_in_arrival_order_after_a_failover():
    with make_cluster(election_timeout_min_s=3, election_timeout_max_s=4, fallback_timeout_s=5) as cluster:
        old = cluster.settle()
        nodes = cluster.others(old)
        old.pause()  # The others share their orders, but elect a leader only after their timeout.
        names = []
        for number in range(4):
            enter(nodes[number % 2], name := f"o{number}")
            names.append(name)
            cluster.run_for(0.55)
        cluster.wait(lambda: len(resting(nodes[0])) == 4)
        assert resting(nodes[0]) == names
