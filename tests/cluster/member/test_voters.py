"""The leader brings the voters in line with the nodes in the log; removed nodes stop."""

from contextlib import nullcontext
from typing import TYPE_CHECKING

import pytest
from msgspec.structs import replace

from raftbook.basics.file_names import CONFLICT_NAME
from raftbook.cluster.replication.membership import decode_voters
from raftbook.cluster.replication.network.messages import AppendEntries, NodeReport
from raftbook.cluster.replication.ordered_log import RECOVERING, RaftSettings
from raftbook.errors import (
    LogConflictError,
    MajorityNeededError,
    NodeRemovedError,
    NotEnabledError,
    StateDivergedError,
    StorageError,
)
from raftbook.extras.simulator.world import invariants
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import PromoteNode, RaiseLevel, RemoveNode, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.cluster.simulated import empty, fill, hears_that_full
from tests.support.cluster.voters import add, enter

if TYPE_CHECKING:
    from raftbook.extras.simulator.world.node import SimulatedNode


def make_cluster(seed: int = 1, member_count: int = 3, level: int = 2) -> SimulatedCluster:
    """A cluster whose log names its nodes."""
    nodes = [add(f"n{number}", is_voter=True) for number in range(1, member_count + 1)]
    commands = tuple(encode_command(command) for command in (RaiseLevel(level), *nodes))
    return SimulatedCluster(seed=seed, settings=ClusterSettings(member_count=member_count, founding_commands=commands))


def wait_for_voters(cluster: SimulatedCluster, *voters: str, timeout_s: float = 5.0) -> None:
    cluster.wait(lambda: {node.raft.voters for node in cluster.running} == {voters}, timeout_s=timeout_s)


def lists_of(node: SimulatedNode) -> list[tuple[str, ...]]:
    journal = node.journal
    commands = (journal.command_at(index) for index in range(journal.base_index + 1, journal.last_index + 1))
    return [voters for voters in map(decode_voters, commands) if voters is not None]


@pytest.mark.parametrize("level", [2, NEWEST_LEVEL])
def test_a_removal_that_would_leave_no_working_majority_is_refused(level):
    with make_cluster(level=level) as cluster:
        leader = cluster.settle()
        healthy, dead = cluster.others(leader)
        dead.kill()
        cluster.run_for(1.0)
        for node in (leader, healthy):
            with pytest.raises(MajorityNeededError, match=f"first bring back or remove {dead.node_id}"):
                leader.enter([RemoveNode(node.node_id)])
        enter(cluster, RemoveNode(dead.node_id))
        wait_for_voters(cluster, *sorted((leader.node_id, healthy.node_id)))
        enter(cluster, RemoveNode(healthy.node_id))
        wait_for_voters(cluster, leader.node_id)


@pytest.mark.parametrize("report", [{"storage_full": True}, {"role": RECOVERING}], ids=["full", "recovering"])
def test_a_healthy_voter_cannot_be_removed_while_the_quorum_depends_on_it(report):
    with make_cluster() as cluster:
        leader = cluster.settle()
        healthy, idle = cluster.others(leader)
        leader.run(lambda: leader.on_message(idle.node_id, replace(idle.member.own_report(), **report)))
        with pytest.raises(MajorityNeededError, match=f"first bring back or remove {idle.node_id}"):
            leader.enter([RemoveNode(healthy.node_id)])


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("fourth", "is_third_dead", "is_refused"),
    [("observer", True, True), ("future voter", True, False), ("absent voter", False, False)],
)
def test_the_quorum_check_for_a_removal_counts_a_healthy_joining_voter(fourth, is_third_dead, is_refused):
    with make_cluster() as cluster:
        leader = cluster.settle()
        removed, third = cluster.others(leader)
        cluster.network.message_filter = lambda _, to, message: to != "n4" or not isinstance(message, AppendEntries)
        enter(cluster, add("n4", is_voter=fourth != "observer"), add("n5", is_voter=fourth == "absent voter"))
        if fourth != "absent voter":
            cluster.add_node()
        if is_third_dead:
            third.kill()
        cluster.run_for(1.0)
        assert len(leader.raft.voters) == 3
        with pytest.raises(MajorityNeededError) if is_refused else nullcontext():
            leader.enter([RemoveNode(removed.node_id)])


def test_the_only_voter_cannot_be_removed_until_its_promoted_successor_runs():
    with make_cluster(member_count=1) as cluster:
        leader = cluster.settle()
        enter(cluster, add("n2", is_voter=True))
        cluster.run_for(1.0)
        with pytest.raises(MajorityNeededError, match="first bring back or remove n2"):
            leader.enter([RemoveNode("n1")])
        cluster.add_node()
        wait_for_voters(cluster, "n1", "n2")
        enter(cluster, RemoveNode("n1"))
        wait_for_voters(cluster, "n2")


def test_a_removal_is_accepted_while_a_connected_peer_has_not_reported_yet():
    with make_cluster() as cluster:
        leader = cluster.settle()
        cluster.add_node()
        cluster.wait(lambda: "n4" in leader.service.transport.connected)
        assert "n4" not in leader.member.heard
        enter(cluster, RemoveNode(cluster.others(leader)[0].node_id))
        cluster.wait(lambda: len(leader.raft.voters) == 2)


@pytest.mark.wide
def test_a_request_to_remove_a_dead_voter_is_accepted_without_a_quorum():
    with make_cluster() as cluster:
        leader = cluster.settle()
        one, other = cluster.others(leader)
        enter(cluster, add("n4"))
        cluster.add_node()
        cluster.settle()
        one.kill()
        other.kill()
        cluster.run_for(1.0)
        with pytest.raises(MajorityNeededError, match=f"{one.node_id} and {other.node_id} cannot vote now"):
            leader.enter([RemoveNode(leader.node_id)])
        leader.run(lambda: leader.enter([RemoveNode("n4"), RemoveNode(one.node_id)]))
        other.start()
        cluster.wait(lambda: set(leader.raft.voters) == {leader.node_id, other.node_id})


def test_an_unreachable_node_blocks_a_feature_level_upgrade_until_it_is_removed():
    with make_cluster() as cluster:
        leader = cluster.settle()
        enter(cluster, add("n4"))
        cluster.run_for(0.1)
        with pytest.raises(NotEnabledError, match=r"^n4 may not know feature level 3"):
            leader.enter([RaiseLevel(3)])
        enter(cluster, RaiseLevel(2))  # The current level needs no check.
        enter(cluster, RemoveNode("n4"))
        cluster.run_for(0.1)
        enter(cluster, RaiseLevel(3))
        cluster.wait(lambda: leader.state.exchange.feature_level == 3)


def test_a_new_cluster_lists_its_voters_once_and_before_any_command():
    with make_cluster() as cluster:
        leader = cluster.settle()
        cluster.run_for(3.0)
        assert (lists_of(leader), leader.journal.newest_list.index) == ([("n1", "n2", "n3")], 2)
        assert leader.status.last_index <= 3 + 3, "the founding, and the key of each node"


def test_an_observer_learns_the_voters_from_the_log():
    with make_cluster() as cluster:
        cluster.settle()
        enter(cluster, add("n4"))
        observer = cluster.add_node()
        cluster.settle()
        cluster.run_for(1.0)
        assert observer.status.role == "observer"
        assert lists_of(observer) == [("n1", "n2", "n3")]
        assert observer.member.snapshots.agreed_index == observer.state.index, "the voters tell it their digests"


def test_a_node_that_is_promoted_votes_as_soon_as_it_has_caught_up():
    with make_cluster() as cluster:
        leader = cluster.settle()
        enter(cluster, add("n4"), PromoteNode("n4"))
        cluster.run_for(2.0)
        assert leader.member.proposer.next_voters.reason == "n4 gets its vote when it is connected to the leader"
        cluster.add_node()
        wait_for_voters(cluster, "n1", "n2", "n3", "n4", timeout_s=2.0)
        assert leader.member.proposer.next_voters.reason == ""
        assert {node.status.role for node in cluster.running} == {"leader", "follower"}


@pytest.mark.parametrize("who", ["the leader", "a follower", "one that is down"])
def test_a_node_that_is_removed_loses_its_vote_and_stops(who):
    with make_cluster() as cluster:
        leader = cluster.settle()
        removed = leader if who == "the leader" else cluster.others(leader)[0]
        if who == "one that is down":
            removed.kill()
        enter(cluster, RemoveNode(removed.node_id))
        others = cluster.others(removed)
        cluster.wait(lambda: all(removed.node_id not in node.raft.voters for node in others))
        if who == "one that is down":
            removed.start()
        cluster.wait(lambda: not removed.is_running)
        assert isinstance(removed.failure, NodeRemovedError)
        assert "add-node" in str(removed.failure)
        assert removed.start(), "it does not know yet that the others know no better"
        cluster.wait(lambda: not removed.is_running)
        assert cluster.wait_for_leader() in others
        assert {*others[0].member.clocks_ahead_s} == {node.node_id for node in others}, "nobody needs its clock"


def test_replacing_a_dead_voter_removes_it_before_the_new_node_becomes_a_voter():
    with make_cluster() as cluster:
        leader = cluster.settle()
        dead = cluster.others(leader)[0]
        dead.lose_power()
        enter(cluster, add("n4", is_voter=True), RemoveNode(dead.node_id))
        cluster.add_node()
        rest = sorted({*cluster.nodes} - {dead.node_id})
        wait_for_voters(cluster, *rest)
        assert lists_of(leader)[1] == tuple(node for node in rest if node != "n4"), "first the dead one goes"


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_removed_node_can_be_added_again_as_a_voter(is_empty):
    with make_cluster() as cluster:
        leader = cluster.settle()
        node = cluster.others(leader)[0]
        enter(cluster, RemoveNode(node.node_id))
        cluster.wait(lambda: not node.is_running)
        if is_empty:
            node.wipe()
        enter(cluster, add(node.node_id, is_voter=True))
        node.start()
        wait_for_voters(cluster, "n1", "n2", "n3")
        cluster.settle()


def test_a_single_node_grows_to_three():
    with make_cluster(member_count=1) as cluster:
        cluster.settle()
        enter(cluster, add("n2", is_voter=True), add("n3", is_voter=True))
        cluster.add_node()
        cluster.add_node()
        wait_for_voters(cluster, "n1", "n2", "n3")
        cluster.nodes["n1"].kill()
        cluster.wait_for_leader("n2", "n3")


def test_a_change_of_voters_waits_until_the_previous_one_is_committed():
    with make_cluster(member_count=4) as cluster:
        leader = cluster.settle()
        staying, *removed = cluster.others(leader)
        enter(cluster, *(RemoveNode(node.node_id) for node in removed))
        cluster.wait(lambda: len(leader.raft.voters) == 3)
        leader.run(leader.member.report)
        assert len(leader.raft.voters) == 3
        wait_for_voters(cluster, *sorted((leader.node_id, staying.node_id)))


def test_the_only_voter_can_be_replaced_with_one_request():
    with make_cluster(member_count=1) as cluster:
        cluster.settle()
        enter(cluster, add("n2", is_voter=True), RemoveNode("n1"))
        cluster.add_node()
        wait_for_voters(cluster, "n2")


@pytest.mark.parametrize("place", [0, 1])
def test_a_removed_leader_hands_over_to_the_voter_that_stays(place):
    with make_cluster() as cluster:
        leader = cluster.settle()
        staying, term = cluster.others(leader)[place], leader.raft.term
        enter(cluster, add("n4", is_voter=True), *(RemoveNode(node.node_id) for node in cluster.others(staying)))
        cluster.wait_for_leader(staying.node_id)
        assert staying.raft.term == term + 1


def test_a_leader_can_hand_over_to_a_full_voter_if_only_an_observer_has_space():
    with make_cluster() as cluster:
        leader = cluster.settle()
        full = cluster.others(leader)
        enter(cluster, add("n4"))
        cluster.add_node()
        cluster.settle()
        fill(cluster, *full)
        cluster.wait(lambda: hears_that_full(leader, *full) and "n4" in leader.member.heard)
        leader.transfer_leadership()
        cluster.wait(lambda: any(node.leads for node in full))


def test_removing_a_voter_waits_until_the_remaining_quorum_has_disk_space():
    with make_cluster() as cluster:
        leader = cluster.settle()
        full, removed = cluster.others(leader)
        fill(cluster, full)
        enter(cluster, RemoveNode(removed.node_id))
        cluster.run_for(2.0)
        assert "have room on their disks" in leader.member.proposer.next_voters.reason
        cluster.wait_applied(leader.propose(b"entry"), leader.node_id, removed.node_id)
        empty(cluster, full)
        wait_for_voters(cluster, *sorted((leader.node_id, full.node_id)))


@pytest.mark.wide
def test_a_node_removed_and_added_again_during_a_partition_keeps_running():
    """It reads of its removal before it reads that it was added again, and before it gets a report of the leader."""
    nodes = [add(f"n{number}", is_voter=True) for number in (1, 2, 3)]
    settings = ClusterSettings(
        raft=RaftSettings(append_limit_bytes=600, window_bytes=600),
        delay_s=(0.02, 0.02),
        founding_commands=tuple(encode_command(command) for command in (RaiseLevel(2), *nodes)),
        retain_entries=10**9,
    )
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        leader = cluster.settle()
        cluster.run_for(1.0)
        node, other = cluster.others(leader)
        cluster.network.cut_off(node.node_id)
        enter(cluster, RemoveNode(node.node_id))
        cluster.wait(lambda: node.node_id not in other.raft.voters)
        for _ in range(200):
            leader.propose(bytes(100))
        enter(cluster, add(node.node_id, is_voter=True))
        cluster.run_for(5.0)
        cluster.network.message_filter = lambda _, __, message: not isinstance(message, NodeReport)
        cluster.network.heal_all()
        cluster.wait(lambda: node.node_id not in node.raft.voters)
        cluster.run_for(0.3)
        cluster.network.message_filter = None
        cluster.settle()
        assert node.life == 1


@pytest.mark.sweep
@pytest.mark.parametrize("snapshot_entries", [10**9, 10])
@pytest.mark.parametrize("entries", [1, 5])
def test_a_node_that_has_founded_another_cluster_by_mistake_stops(entries, snapshot_entries, monkeypatch):
    """It founded the cluster alone, and others joined. It starts with an empty disk, and reaches nobody at first."""
    monkeypatch.setattr(invariants, "require", lambda *_: None)
    monkeypatch.setattr(invariants.Invariants, "_is_alone", lambda *_: False)
    commands = tuple(encode_command(command) for command in (RaiseLevel(2), add("n1", is_voter=True)))
    settings = ClusterSettings(
        member_count=1, founding_commands=commands, snapshot_entries=snapshot_entries, retain_entries=0
    )
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        founder = cluster.settle()
        enter(cluster, add("n2", is_voter=True), add("n3", is_voter=True))
        cluster.add_node()
        cluster.add_node()
        wait_for_voters(cluster, "n1", "n2", "n3")
        for _ in range(30):
            cluster.wait_applied(cluster.wait_for_leader().propose(b"order"))
        cluster.run_for(1.0)
        founder.kill()
        founder.wipe()
        cluster.network.cut_off("n1")
        founder.start()
        cluster.wait(lambda: founder.raft.ready_to_propose)
        for _ in range(entries):
            founder.enter([Tick()])
            cluster.run_for(0.1)
        cluster.run_for(1.0)
        cluster.network.heal_all()
        cluster.wait(lambda: not founder.is_running)
        assert isinstance(founder.failure, LogConflictError)
        cluster.network.cut_off("n1")
        founder.start()
        assert not founder.is_running
        assert "stop the other node and delete that file" in str(founder.failure)


@pytest.mark.parametrize(
    ("voters", "role", "more_entries", "stops"),
    [
        (1, "follower", -1, True),
        (1, "observer", 1, True),
        (1, "observer", 0, False),
        (1, RECOVERING, 0, False),
        (3, "follower", 1, False),
    ],
)
def test_the_only_voter_stops_if_an_unknown_node_votes_or_has_a_longer_log(voters, role, more_entries, stops):
    with make_cluster(member_count=voters) as cluster:
        member = cluster.settle().member
        report = replace(member.own_report(), role=role, last_index=member.status.last_index + more_entries)
        with pytest.raises(LogConflictError, match="has never heard of n9") if stops else nullcontext():
            member.received("n9", report)


def test_the_only_voter_takes_no_node_for_unknown_while_its_log_lists_no_nodes():
    with make_cluster(member_count=1, level=1) as cluster:
        member = cluster.settle().member
        assert not member.state.exchange.nodes
        member.received("n2", replace(member.own_report(), role="follower"))


def test_the_only_voter_does_not_take_a_node_for_unknown_while_it_replays_its_log():
    with make_cluster(member_count=1) as cluster:
        node = cluster.settle()
        node.run(node.take_snapshot)
        cluster.run_for(1.0)
        for _ in range(5):
            node.propose(b"entry")
        enter(cluster, add("n2", is_voter=True))
        cluster.wait(lambda: "n2" in node.state.exchange.nodes)
        cluster.settings = cluster.settings._replace(raft=RaftSettings(apply_slice_s=0.0))
        node.restart()
        assert list(node.state.exchange.nodes) == ["n1"]
        node.member.received("n2", replace(node.member.own_report(), role="follower"))


@pytest.mark.parametrize(
    ("voters", "error", "restarts"),
    [(1, LogConflictError, False), (1, StorageError, True), (3, LogConflictError, True)],
)
def test_a_halt_blocks_restarts_only_after_a_log_conflict_of_the_only_voter(voters, error, restarts):
    with make_cluster(member_count=voters) as cluster:
        node = cluster.settle()
        node.checks.node_halted = lambda *_: None  # The simulator expects no halt without a cause.
        node.run(lambda: node.service.loop.fail(error("the reason")))
        assert isinstance(node.failure, error)
        assert (CONFLICT_NAME not in node.disk.names()) is restarts


@pytest.mark.parametrize("is_voter", [True, False])
def test_a_different_digest_of_the_leader_alone_stops_a_node_only_if_the_leader_is_not_among_its_voters(is_voter):
    with make_cluster() as cluster:
        node, other = cluster.others(cluster.settle())
        leader, status = other.node_id if is_voter else "n9", node.status
        entries = tuple(
            (node.journal.term_at(at), node.journal.command_at(at)) for at in range(1, status.last_index + 1)
        )
        node.member.received(leader, AppendEntries(status.term + 1, 0, 0, 0, entries))
        assert node.raft.leader == leader
        with nullcontext() if is_voter else pytest.raises(StateDivergedError, match="differs from the state of n9"):
            node.member.received(leader, replace(node.member.own_report(), digest="ab" * 32))
