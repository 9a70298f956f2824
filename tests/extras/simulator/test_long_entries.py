"""Entries with much work in a simulated cluster: they are cut, and an uncross that cannot be cut keeps its leader."""

import pytest

from raftbook.cluster.member.replica import Replica
from raftbook.engine import RaiseLevel, Side, Tick
from raftbook.vocabulary.types import WORK_LEVEL, WorkLimits
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute

pytestmark = pytest.mark.interpreted


@pytest.mark.parametrize("leader_dies", [False, True])
def test_commands_that_do_not_fit_in_an_entry_run_later_once_and_in_order(monkeypatch, leader_dies):
    for module in ("engine.state.state", "extras.simulator.oracle.naive_records"):
        monkeypatch.setattr(f"raftbook.{module}.WorkLimits", lambda: WorkLimits(entry_events=3))
    with acme_cluster() as cluster:
        leader = cluster.settle()
        execute(cluster, leader, RaiseLevel(WORK_LEVEL))
        follower, index = cluster.others(leader)[0], leader.status.last_index
        names = [f"order-{number}" for number in range(30)]
        follower.enter([limit("alice", name, Side.BUY, 100, 1) for name in names])
        if leader_dies:
            cluster.wait(follower.state.exchange.orders)
            leader.kill()
        cluster.wait(lambda: len(follower.state.exchange.orders()) == len(names))
        assert [order.client_order_id for order in follower.state.exchange.orders()] == names
        assert follower.status.last_index >= index + 10
        if leader_dies:
            leader.start()
        cluster.settle()
        cluster.checks.finished()


@pytest.mark.parametrize(("leader_s", "followers_s"), [(5.0, 0.0), (1.0, 2.5)])
def test_an_entry_that_takes_seconds_does_not_cause_an_election(monkeypatch, leader_s, followers_s):
    with acme_cluster() as cluster:
        leader = cluster.settle()
        term, long_index, apply = leader.raft.term, leader.status.last_index + 1, Replica.apply

        def stand_still(node, duration_s):
            def go_on():
                node.raft.stood_still(duration_s)
                node.resume()

            node.is_paused = True
            cluster.scheduler.after(duration_s, go_on)

        def apply_slowly(replica, index, entry):
            if index == long_index and replica.state is leader.state:
                for follower in cluster.others(leader):
                    stand_still(follower, followers_s)
                leader.is_paused = True
                for _ in range(round(100 * leader_s)):
                    replica.state.exchange.writer.on_long_work()
                    cluster.run_for(0.01)
                cluster.checks.node_resumed(leader)
                cluster.scheduler.after(0, leader.resume)
            apply(replica, index, entry)

        monkeypatch.setattr(Replica, "apply", apply_slowly)
        execute(cluster, leader, Tick())
        cluster.run_for(3.0)
        assert leader.leads
        assert {node.raft.term for node in cluster.running} == {term}


def test_a_heartbeat_does_not_shorten_the_election_timeout_extended_for_a_slow_entry():
    """The leader may stand still again, while it hands out the events."""
    with acme_cluster() as cluster:
        leader = cluster.settle()
        term = leader.raft.term
        for node in cluster.running:
            node.raft._allow_for_long_entry(3.0)
        cluster.run_for(0.2)
        leader.pause()
        cluster.run_for(1.5)
        leader.resume()
        cluster.settle()
        assert {node.raft.term for node in cluster.running} == {term}
