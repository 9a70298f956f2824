"""A rebuilt node's way back, by its status: what is told of it, when it is over, and when it is given up."""

import pytest

from raftbook.cluster.maintenance.rejoin import Rejoin, RejoinPhase
from raftbook.cluster.node.status import NodeStatus

TIMEOUT_S = 30.0


def status(role="learner", leader=None, peers=(), applied_index=0, base_index=0, *, ready=False):
    return NodeStatus(
        node_id="n2",
        cluster="local-3",
        role=role,
        leader=leader,
        term=3,
        commit_index=applied_index,
        applied_index=applied_index,
        last_index=applied_index,
        durable_index=applied_index,
        base_index=base_index,
        digest="",
        intake_items=0,
        connected_peers=tuple(peers),
        ready=ready,
        draining=False,
        storage_full=False,
        storage_free_bytes=1 << 30,
    )


@pytest.fixture
def told():
    return []


@pytest.fixture
def way_back(told):
    return Rejoin(3, timeout_s=TIMEOUT_S, tell=told.append)


def test_each_rejoin_step_is_reported_once_until_the_node_votes_again(way_back, told):
    steps = [
        status(),
        status(),
        status(peers=["n1"]),
        status(peers=["n1", "n3"]),
        status(leader="n1", peers=["n1", "n3"]),
        status(leader="n1", peers=["n1", "n3"], applied_index=400, base_index=400),
        status(leader="n1", peers=["n1", "n3"], applied_index=450, base_index=400, ready=True),
        status("follower", "n1", ["n1", "n3"], 450, 400),
        # It has compacted its own log.
        status("follower", "n1", ["n1", "n3"], 450, 440),
    ]
    for now, step in enumerate(steps):
        assert not way_back.observe(step, 500, now / 100)
    assert way_back.observe(status("follower", "n1", ["n1", "n3"], 501, 400, ready=True), 500, 1.0)
    assert (way_back.is_done, way_back.applied_index) == (True, 501)
    assert told == [
        "waiting for peers: 0 of the 2 required are connected",
        "waiting for a leader",
        "catching up with leader n1: at index 0 of 500",
        "received a snapshot of entry 400 from leader n1",
        "caught up at index 501; the node has its vote again",
    ]


def test_catch_up_progress_is_reported_periodically(way_back, told):
    for eighth in range(1, 50):
        way_back.observe(status(leader="n1", peers=["n1", "n3"], applied_index=eighth), None, eighth / 8)
    assert told == [f"catching up with leader n1: at index {eighth}" for eighth in (1, 17, 33, 49)]


@pytest.mark.parametrize(
    ("alone", "phase"),
    [
        (status(), RejoinPhase.WAITING_FOR_PEERS),
        (status(peers=["n1"]), RejoinPhase.WAITING_FOR_PEERS),
        (status(peers=["n1", "n3"]), RejoinPhase.WAITING_FOR_LEADER),
        (status(leader="n1"), RejoinPhase.WAITING_FOR_PEERS),
        (status("follower", "n1", ["n3"], 9), RejoinPhase.WAITING_FOR_PEERS),
    ],
)
def test_rejoin_times_out_without_a_leader(way_back, alone, phase):
    assert not way_back.observe(alone, None, 100.0)
    assert not way_back.observe(alone, None, 100.0 + TIMEOUT_S - 0.1)
    assert way_back.observe(alone, None, 100.0 + TIMEOUT_S)
    assert (way_back.is_done, way_back.phase) == (False, phase)


def test_rejoin_does_not_time_out_while_there_is_a_leader(way_back):
    helped = status(leader="n1", peers=["n1", "n3"])
    for minute in range(60):
        assert not way_back.observe(helped, 500, 60.0 * minute)
    assert not way_back.observe(status(peers=["n3"]), None, 60.0 * 59 + TIMEOUT_S - 1)
    assert way_back.observe(status(peers=["n3"]), None, 60.0 * 59 + TIMEOUT_S)


def test_rejoin_ends_once_the_node_votes_even_if_the_third_node_is_down(way_back):
    assert way_back.observe(status("follower", "n3", ["n3"], 9, ready=True), 9, 0.0)


def test_rejoin_ends_if_the_node_has_already_become_leader(way_back):
    assert way_back.observe(status("leader", "n2", ["n3"], 9, ready=True), None, 0.0)
