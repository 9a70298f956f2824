"""What becomes of orders that wait while there is no majority, or no leader."""

from msgspec.structs import replace

from raftbook.cluster.member.member import READY_LAG_ENTRIES
from raftbook.cluster.replication.network.messages import AppendReply
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from tests.support.cluster.lone_member import ACME, SECOND_NS, enter, order, resting
from tests.support.cluster.simulated import fill


def make_cluster(**raft):
    settings = ClusterSettings(founding_commands=(encode_command(ACME),), raft=RaftSettings(**raft))
    return SimulatedCluster(seed=1, settings=settings)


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


def test_a_node_without_a_majority_sleeps_although_an_order_and_an_expiry_wait():
    with make_cluster() as cluster:
        node = cluster.others(cluster.settle())[0]
        node.run(lambda: node.enter([order("expiring", node.wall_clock_ns() + SECOND_NS)]))
        cluster.wait(lambda: resting(node) == ["expiring"])
        cluster.network.cut_off(node.node_id)
        cluster.wait(lambda: not cluster.network.connected(node.node_id))
        enter(node, "waiting")
        cluster.run_for(2.0)
        node.run(node.service.loop.step)
        assert node.member.due_at > node.clock()


def test_a_leader_wakes_for_its_heartbeats_while_an_order_waits():
    with make_cluster() as cluster:
        leader = cluster.settle()
        cluster.network.message_filter = lambda _, __, message: not isinstance(message, AppendReply)
        enter(leader, "waiting")
        for _ in range(5):
            cluster.run_for(0.05)
            assert leader.member.due_at <= leader.raft.due_at


def test_a_new_leader_is_not_ready_until_it_has_committed_an_entry_of_its_term():
    with make_cluster() as cluster:
        cluster.settle().kill()
        cluster.network.message_filter = lambda _, __, message: not isinstance(message, AppendReply)
        cluster.wait(lambda: bool(cluster.leaders))
        (leader,) = cluster.leaders
        assert not leader.member.is_ready
        cluster.network.message_filter = None
        cluster.wait(lambda: leader.member.is_ready)


def test_a_follower_is_ready_unless_it_lags_far_behind_its_leader():
    with make_cluster() as cluster:
        leader = cluster.settle()
        follower = cluster.others(leader)[0]
        for lag, is_ready in ((READY_LAG_ENTRIES, True), (READY_LAG_ENTRIES + 1, False)):
            report = replace(leader.member.own_report(), commit_index=follower.raft.applied_index + lag)
            follower.member.received(leader.node_id, report)
            assert (follower.member.is_ready, follower.member.is_behind) == (is_ready, not is_ready)


def test_a_node_with_a_full_disk_stays_ready_only_if_the_disk_of_its_leader_is_full_too():
    with make_cluster() as cluster:
        leader = cluster.settle()
        first, second = cluster.others(leader)
        fill(cluster, first, second)
        cluster.run_for(1.0)
        assert (leader.service.ready, first.service.ready) == (True, False)
        fill(cluster, leader)
        cluster.run_for(1.0)
        assert (leader.service.ready, first.service.ready) == (True, True)
