"""Each loss of a majority, in clusters with and without observers. An observer never stands in for a voter."""

from collections.abc import Callable
from contextlib import contextmanager
from typing import NamedTuple

import pytest

from raftbook.errors import StorageFullError
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings, add_node, founders_of
from raftbook.vocabulary import encode_command
from tests.support.cluster.lone_member import ACME, SECOND_NS, enter, order, resting
from tests.support.cluster.simulated import empty, fill, hears_that_full

SEED = 1
OUTAGE_S = 6.0
"""Longer than an order may wait for its place in the log."""
NOTICE_S = 3.0
"""A leader notices a silent majority within this time."""


class Loss(NamedTuple):
    """Each function takes the cluster, one of the lost nodes, and the nodes that are left."""

    begin: Callable[..., object]
    end: Callable[..., object]


def on_node(begin, end):
    return Loss(lambda _, node, __: getattr(node, begin)(), lambda _, node, __: getattr(node, end)())


def cut_off(cluster, node, kept):
    """The lost nodes still reach each other."""
    cluster.network.cut_off(node.node_id, *(one.node_id for one in kept))


def mute(cluster, node, _kept):
    for other in sorted(cluster.nodes.keys() - {node.node_id}):
        cluster.network.cut(node.node_id, other)


def deafen(cluster, node, _kept):
    for other in sorted(cluster.nodes.keys() - {node.node_id}):
        cluster.network.cut(other, node.node_id)


def heal(cluster, *_):
    cluster.network.heal_all()


LOSSES = {
    "killed": on_node("kill", "start"),
    "without power": on_node("lose_power", "start"),
    "frozen": on_node("pause", "resume"),
    "cut off": Loss(cut_off, heal),
    "mute": Loss(mute, heal),
    "deaf": Loss(deafen, heal),
}
SHAPES = [(3, 1), (3, 0), (2, 1), (4, 1), (5, 2)]
"""Voters and observers. Each has enough observers to fill the gap in a majority, or none."""
each_shape = pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: "{} voters, {} observers".format(*shape))


@contextmanager
def settled(voter_count, observer_count):
    """Yields the cluster, its voters with the leader first, and its observers."""
    settings = ClusterSettings(
        member_count=voter_count, founders=founders_of(voter_count), founding_commands=(encode_command(ACME),)
    )
    with SimulatedCluster(seed=SEED, settings=settings) as cluster:
        leader, voters = cluster.settle(), list(cluster.nodes.values())
        observers = [cluster.add_node() for _ in range(observer_count)]
        if observers:
            leader.run(lambda: leader.enter([add_node(node.node_id) for node in observers]))
        cluster.wait(lambda: len(cluster.table) == len(cluster.nodes))
        cluster.wait(lambda: all(node.service.ready for node in cluster.nodes.values()))
        cluster.run_for(1.0)  # The nodes log their signing keys.
        leader = cluster.settle()
        yield cluster, sorted(voters, key=lambda node: node is not leader), observers


def assert_only_new_orders_are_placed(cluster, node):
    cluster.settle()
    cluster.wait(lambda: not any(len(one.intake) for one in cluster.running))
    enter(node, "after")
    cluster.wait(lambda: all("after" in resting(one) for one in cluster.running))
    assert resting(node) == ["after"]


@pytest.mark.sweep
@pytest.mark.parametrize("loss", LOSSES)
@each_shape
def test_a_leader_that_has_lost_its_majority_places_no_order_late(shape, loss):
    with settled(*shape) as (cluster, voters, observers):
        leader, kept, lost = voters[0], voters[: len(voters) // 2] + observers, voters[len(voters) // 2 :]
        for node in lost:
            LOSSES[loss].begin(cluster, node, kept)
        cluster.wait(lambda: not (leader.leads and leader.service.cluster.reaches_majority), timeout_s=NOTICE_S)
        index = leader.status.last_index
        for node in kept:
            enter(node, f"late-at-{node.node_id}")
        cluster.run_for(OUTAGE_S)
        for node in kept:
            assert (node.leads, node.service.ready, node.service.cluster.reaches_majority) == (False, False, False)
            assert (node.service.stale_since is not None, node.status.last_index) == (True, index)
            assert not node.member.snapshots.may_adopt(node.state.index), "no majority confirms its state"
        for node in lost:
            LOSSES[loss].end(cluster, node, kept)
        assert_only_new_orders_are_placed(cluster, kept[-1])


@pytest.mark.sweep
@pytest.mark.parametrize("loss", ["killed", "cut off"])
@each_shape
def test_followers_that_are_no_majority_start_no_term_and_place_no_order_late(shape, loss):
    with settled(*shape) as (cluster, voters, observers):
        kept, lost = voters[(len(voters) + 1) // 2 :] + observers, voters[: (len(voters) + 1) // 2]
        term = voters[0].raft.term
        for node in lost:
            LOSSES[loss].begin(cluster, node, kept)
        for node in kept:
            enter(node, f"late-at-{node.node_id}")
        cluster.run_for(OUTAGE_S)
        for node in kept:
            assert (node.raft.term, node.service.ready, node.service.stale_since is not None) == (term, False, True)
        for node in lost:
            LOSSES[loss].end(cluster, node, kept)
        assert_only_new_orders_are_placed(cluster, kept[-1])


@pytest.mark.sweep
@each_shape
def test_all_nodes_refuse_orders_while_no_majority_has_disk_space(shape):
    with settled(*shape) as (cluster, voters, observers):
        leader, full = voters[0], voters[len(voters) // 2 :]
        kept = voters[: len(voters) // 2] + observers
        expire_time = leader.member.log_time_now + 2 * SECOND_NS
        leader.run(lambda: leader.enter([order("expires", expire_time)]))
        cluster.wait(lambda: all(resting(node) for node in cluster.running))
        fill(cluster, *full)
        cluster.wait(lambda: all(hears_that_full(node, *full) for node in kept))
        index = leader.status.last_index
        for node in kept:
            with pytest.raises(StorageFullError, match="no majority can take new commands"):
                node.enter([order("refused")])
        cluster.run_for(2.5)
        assert leader.status.last_index == index, "the expiry waits for a majority too"
        empty(cluster, *full)
        cluster.wait(lambda: not any(resting(node) for node in cluster.running))


@pytest.mark.sweep
@each_shape
def test_no_node_executes_an_order_that_no_majority_has_written(shape):
    with settled(*shape) as (cluster, voters, _):
        stalled = voters[len(voters) // 2 :]
        for node in stalled:
            node.stall_disk()
        enter(voters[0], "waits")
        cluster.run_for(1.0)
        assert not any(resting(node) for node in cluster.running)
        for node in stalled:
            node.resume_disk()
        cluster.wait(lambda: all(resting(node) == ["waits"] for node in cluster.running))


@pytest.mark.sweep
@pytest.mark.parametrize("loss", ["killed", "full"])
@each_shape
def test_the_smallest_majority_trades_without_any_observer(shape, loss):
    with settled(*shape) as (cluster, voters, observers):
        leader, lost = voters[0], voters[len(voters) // 2 + 1 :] + observers
        term = leader.raft.term
        if loss == "full":
            fill(cluster, *lost)
        else:
            for node in lost:
                node.kill()
        cluster.run_for(NOTICE_S + 1)
        assert (leader.raft.term, leader.service.ready, leader.service.cluster.reaches_majority) == (term, True, True)
        enter(leader, "placed")
        cluster.wait(lambda: resting(leader) == ["placed"], timeout_s=0.5)
