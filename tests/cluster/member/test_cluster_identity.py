"""A cluster knows its own nodes by its id. Without one, a node still keeps what it knew to be committed."""

from random import Random

import pytest
from structlog.testing import capture_logs

from raftbook.basics.file_names import REBUILT_NAME
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import ID_LEVEL, new_cluster_id, why_apart
from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    Binding,
    ClusterNotice,
    IntakeDelta,
    RawRunMessage,
    SnapshotChunk,
)
from raftbook.errors import DataFolderError, LogConflictError, ProtocolError
from raftbook.extras.simulator.accident_checks import AccidentChecks
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.machine import CLUSTER_NAME
from raftbook.extras.simulator.world.settings import ClusterSettings, add_node
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import RaiseLevel, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL

A, B = "a" * 32, "b" * 32


def make_cluster(member_count=3, *, has_id=True, **settings):
    founders = tuple(encode_command(add_node(f"n{number + 1}", is_voter=True)) for number in range(member_count))
    earlier = {} if has_id else {"earlier_releases": 9, "earlier_level": ID_LEVEL - 1}
    settings = ClusterSettings(member_count=member_count, founders=founders, **earlier, **settings)
    return SimulatedCluster(seed=2, settings=settings, checks=AccidentChecks)


def trade(cluster, count, *among):
    """Has so many commands executed, each in an entry of its own. Then all nodes write down that they are committed."""
    leader = cluster.wait_for_leader(*among)
    cluster.wait(lambda: leader.member.is_ready)
    for _ in range(count):
        leader.run(lambda: leader.enter([Tick()]))
        cluster.wait(lambda: not leader.has_work_left)
    cluster.run_for(1.0)


def ids_of(nodes):
    return {node.member.identity.cluster_id for node in nodes}


def empty(*nodes):
    for node in nodes:
        if node.is_running:
            node.kill()
        node.wipe()
    for node in nodes:
        node.start()


def recover(node):
    node.kill()
    folder = StorageFolder(node.disk, CLUSTER_NAME, node.node_id, 1)
    folder.begin_anew(new_cluster_id(Random(1)), (node.node_id,))
    node.start()


@pytest.mark.parametrize(
    ("binding", "commit_index", "words"),
    [
        (Binding(A, 3), 9, None),
        (Binding(B, 3), 9, "they share nothing but the name"),
        (None, 2, None),
        (None, 3, "a cluster without an id"),
        (
            Binding(B, 7, is_recovered=True, earlier_ids=(A,)),
            9,
            "node n1 has the log from before node n2 was recovered",
        ),
    ],
)
def test_two_nodes_reach_the_same_verdict_on_whether_they_belong_to_one_cluster(binding, commit_index, words):
    ours, theirs = ClusterNotice(Binding(A, 3), 9), ClusterNotice(binding, commit_index)
    for reason in (why_apart("n1", ours, "n2", theirs), why_apart("n2", theirs, "n1", ours)):
        assert reason is None if words is None else words in reason


def test_the_cluster_id_is_stored_in_the_log_in_snapshots_and_in_each_data_folder():
    with make_cluster() as cluster:
        trade(cluster, 1)
        (cluster_id,) = ids_of(cluster.running)
        for node in cluster.running:
            assert cluster_id.encode() in node.journal.command_at(4)
            assert StateMachine.from_snapshot(node.state.to_snapshot()).cluster_id == cluster_id
            node.lose_power()
            assert StorageFolder(node.disk, CLUSTER_NAME, node.node_id, 1).binding.cluster_id == cluster_id


def test_the_first_leader_is_ready_only_once_the_cluster_has_its_id():
    with make_cluster() as cluster:
        leader = cluster.wait_for_leader()
        cluster.wait(lambda: leader.member.is_ready)
        assert leader.state.cluster_id is not None


def test_an_uncommitted_cluster_id_is_discarded_after_a_leader_change():
    with make_cluster() as cluster:
        first = cluster.wait_for_leader()
        cluster.wait(lambda: first.journal.last_index == 4)
        lost = first.journal.command_at(4)
        cluster.network.message_filter = lambda sender, *_: sender != first.node_id
        cluster.network.cut_off(first.node_id)
        first.kill()
        for other in cluster.others(first):
            other.restart()
        trade(cluster, 1)
        cluster.network.message_filter = None
        cluster.network.heal_all()
        first.start()
        cluster.settle()
        (cluster_id,) = ids_of(cluster.running)
        assert cluster_id.encode() not in lost


def test_a_leader_is_elected_although_only_one_survivor_has_learned_the_cluster_id():
    with make_cluster() as cluster:
        first = cluster.wait_for_leader()
        informed, lagging = cluster.others(first)
        cluster.wait(lambda: lagging.journal.id_entry is not None)
        cluster.network.cut_off(lagging.node_id, first.node_id)
        cluster.wait(lambda: informed.member.identity.cluster_id is not None)
        first.kill()
        assert ids_of([lagging]) == {None}
        trade(cluster, 1)
        assert ids_of([lagging]) == ids_of([informed])


def test_a_founder_that_has_missed_the_id_says_so_and_waits_for_the_other_founders():
    with make_cluster() as cluster:
        first = cluster.wait_for_leader()
        informed, lagging = cluster.others(first)
        cluster.wait(lambda: lagging.journal.last_index == 3)
        cluster.network.cut_off(lagging.node_id, first.node_id)
        cluster.wait(lambda: informed.member.identity.cluster_id is not None)
        first.kill()
        with capture_logs() as logs:
            cluster.run_for(8.0)
        (warning,) = [line for line in logs if "has no vote" in line["event"]]
        assert "missed the founding" in warning["reason"]
        assert informed.member.heard[lagging.node_id].report.role == "learner"
        first.start()
        trade(cluster, 1)
        assert lagging.raft.has_vote
        assert ids_of([lagging]) == ids_of([informed])


def test_a_running_cluster_gets_its_id_when_the_feature_level_is_raised():
    with make_cluster(has_id=False) as cluster:
        trade(cluster, 3)
        for node in cluster.running:
            node.newest_level = NEWEST_LEVEL
            node.restart()
            leader = cluster.settle()
        assert ids_of(cluster.running) == {None}
        cluster.run_for(0.1)
        leader.run(lambda: leader.enter([RaiseLevel(ID_LEVEL)]))
        cluster.run_for(1.0)
        (cluster_id,) = ids_of(cluster.running)
        assert cluster_id is not None
        assert cluster.protocol_errors == 0


def test_a_wiped_node_does_not_help_elect_a_lagging_node_that_lacks_committed_entries():
    with make_cluster() as cluster:
        trade(cluster, 1)
        lagging, first, second = cluster.running
        cluster.network.cut_off(lagging.node_id)
        trade(cluster, 3, first.node_id, second.node_id)
        empty(first, second)
        cluster.wait(lambda: first.raft.is_trusted)
        assert first.journal.last_index == 0
        second.kill()
        lagging.restart()  # So it cannot remind the founder of what that once had.
        cluster.network.heal_all()
        cluster.run_for(10.0)
        assert not cluster.leaders


def test_a_node_accepts_gossiped_commands_only_from_a_peer_that_knows_the_cluster_id():
    with make_cluster() as cluster:
        trade(cluster, 1)
        node, peer, _ = cluster.running
        delta = IntakeDelta((RawRunMessage("elsewhere", 1, (encode_command(Tick()),)),))
        node.member.received(peer.node_id, ClusterNotice())
        node.member.received(peer.node_id, delta)
        assert len(node.member.intake) == 0
        node.member.received(peer.node_id, peer.member.identity.notice)
        node.member.received(peer.node_id, delta)
        assert len(node.member.intake) == 1


def test_a_node_passes_on_no_commands_until_it_has_a_log():
    with make_cluster(has_id=False) as cluster:
        leader = cluster.settle()
        node = cluster.others(leader)[0]
        cluster.network.message_filter = lambda _, to, message: to != node.machine or type(message) is not AppendEntries
        empty(node)
        node.run(lambda: node.submit([encode_command(Tick())]))
        cluster.run_for(2.0)
        assert leader.node_id in node.member.heard
        assert node.member.origin not in leader.state.exchange.watermarks


def test_an_observer_stops_if_the_only_voter_leads_with_another_log_and_no_cluster_id():
    with make_cluster(1) as cluster:
        node = cluster.add_node()
        trade(cluster, 1)
        node.member.received("n1", ClusterNotice())
        first_append = AppendEntries(node.raft.term + 1, 0, 0, 0, ((node.raft.term + 1, b"\x01"),))
        with pytest.raises(LogConflictError):
            node.member.received("n1", first_append)


@pytest.mark.parametrize("has_same_id", [False, True])
def test_a_leader_with_another_log_is_rejected_unless_it_has_the_same_cluster_id_which_stops_the_node(has_same_id):
    with make_cluster() as cluster:
        trade(cluster, 1)
        leader = cluster.wait_for_leader()
        node, peer = cluster.others(leader)
        node.member.received(peer.node_id, peer.member.identity.notice if has_same_id else ClusterNotice())
        first_append = AppendEntries(node.raft.term + 1, 0, 0, 0, ((node.raft.term + 1, b"\x01"),))
        error, words = (
            (LogConflictError, "differs") if has_same_id else (ProtocolError, "leads another cluster of this name")
        )
        with pytest.raises(error, match=words):
            node.member.received(peer.node_id, first_append)


def test_nodes_being_rebuilt_do_not_bootstrap_a_new_cluster():
    with make_cluster() as cluster:
        trade(cluster, 1)
        survivor, *others = cluster.running
        survivor.kill()
        for node in others:
            node.kill()
            node.wipe()
            node.disk.put(REBUILT_NAME, b"")
            node.start()
        cluster.run_for(10.0)
        assert [node.raft.status().role for node in others] == ["learner", "learner"]


@pytest.mark.parametrize("snapshot_entries", [10**9, 4])
@pytest.mark.parametrize("new_commands", [0, 10, 30])
@pytest.mark.parametrize("has_id", [True, False])
@pytest.mark.campaign
def test_two_wiped_nodes_do_not_overwrite_the_state_of_the_surviving_node(has_id, new_commands, snapshot_entries):
    with make_cluster(has_id=has_id, snapshot_entries=snapshot_entries, retain_entries=2) as cluster:
        trade(cluster, 10)
        survivor, *others = cluster.running
        had = survivor.state.to_snapshot()
        survivor.kill()
        empty(*others)
        trade(cluster, new_commands)
        survivor.start()
        cluster.run_for(3.0)
        if has_id:
            assert len(cluster.running) == 3
            assert cluster.network.connected("n1") == ()
        else:
            assert len(cluster.running) < 3
        cluster.network.cut_off("n1")
        if not survivor.is_running:
            assert isinstance(survivor.failure, LogConflictError)
            survivor.start()
        cluster.run_for(0.5)
        assert survivor.state.to_snapshot() == had


@pytest.mark.parametrize("has_id", [True, False])
def test_wiped_nodes_that_reach_a_surviving_member_do_not_bootstrap_a_new_cluster(has_id):
    with make_cluster(has_id=has_id) as cluster:
        trade(cluster, 3)
        survivor, *others = cluster.running
        empty(*others)
        survivor.restart()  # So it cannot remind them of what they once had.
        cluster.run_for(10.0)
        assert [node.status.role for node in cluster.running] == ["follower", "learner", "learner"]


def test_a_configured_cluster_id_prevents_starting_as_a_different_cluster():
    with make_cluster(1) as cluster:
        trade(cluster, 1)
        (node,) = cluster.running
        cluster.settings = cluster.settings._replace(cluster_id=node.state.cluster_id)
        node.restart()
        assert node.is_running
        cluster.settings = cluster.settings._replace(cluster_id=A)
        node.restart()
        assert isinstance(node.failure, DataFolderError)
        empty(node)
        cluster.run_for(10.0)
        assert (node.status.role, node.status.last_index) == ("learner", 0)


def test_a_node_names_its_configured_cluster_id_only_while_it_has_neither_a_log_nor_an_id():
    with make_cluster(1, has_id=False) as cluster:
        node = cluster.settle()
        cluster.settings = cluster.settings._replace(cluster_id=A)
        node.restart()
        assert node.member.identity.notice.binding is None
        empty(node)
        assert node.member.identity.notice.binding.cluster_id == A
        node._folder.bind(Binding(B, 7, is_recovered=True, earlier_ids=(A,)))
        assert node.member.identity.notice.binding.cluster_id == B


def test_wiped_nodes_can_rejoin_after_disaster_recovery_changes_the_cluster_id():
    with make_cluster() as cluster:
        trade(cluster, 3)
        (old_id,) = ids_of(cluster.running)
        cluster.settings = cluster.settings._replace(cluster_id=old_id)
        survivor, *others = cluster.running
        recover(survivor)
        cluster.run_for(2.0)
        assert cluster.network.connected("n1") == (), "with their old disks, they are kept out"
        empty(*others)
        assert cluster.settle().raft.voters == ("n1", "n2", "n3")
        assert ids_of(cluster.running) == {survivor.state.cluster_id} != {old_id}


def test_a_node_of_the_old_cluster_cannot_unseat_the_leader_after_disaster_recovery():
    with make_cluster() as cluster:
        trade(cluster, 1)
        cluster.network.cut_off("n1")
        cluster.add_node()
        cluster.network.cut_off("n1")
        leader = cluster.wait_for_leader("n2", "n3")
        leader.run(lambda: leader.enter([add_node("n4")]))
        trade(cluster, 1, "n2", "n3")
        recover(cluster.nodes["n1"])
        cluster.network.heal_all()
        cluster.run_for(3.0)
        assert cluster.nodes["n4"].status.commit_index > 0
        assert cluster.nodes["n1"].leads


@pytest.mark.wide
def test_a_node_installing_a_snapshot_does_not_adopt_a_foreign_cluster_id():
    """It would have the id of one cluster and the state of the other, and confirm entries that it does not store."""
    with make_cluster(5, has_id=False, snapshot_entries=10, retain_entries=0, longest_installation_s=20.0) as cluster:
        trade(cluster, 25)
        recovered, emptied, *_ = cluster.others(cluster.settle())
        cluster.network.cut_off(recovered.node_id)
        recover(recovered)
        trade(cluster, 1, recovered.node_id)
        empty(emptied)
        cluster.wait(lambda: emptied.raft.installation is not None)
        cluster.network.heal_all()
        cluster.wait(lambda: recovered.node_id in emptied.member.heard)
        cluster.run_for(0.5)
        assert emptied.raft.installation is not None
        assert ids_of([emptied]) == {None} != ids_of([recovered])


def test_a_wiped_node_takes_the_cluster_id_of_the_leader_with_the_first_part_of_a_snapshot():
    with make_cluster() as cluster:
        trade(cluster, 1)
        leader = cluster.settle()
        node = cluster.others(leader)[0]
        empty(node)
        node.member.received(leader.node_id, leader.member.identity.notice)
        node.member.received(leader.node_id, SnapshotChunk(leader.raft.term, 4, 1, 100, bytes(32), 0, b"part"))
        assert ids_of([node]) == ids_of([leader])


def test_a_new_leader_sends_no_snapshot_to_an_up_to_date_follower():
    with make_cluster(retain_entries=0) as cluster:
        trade(cluster, 3)
        leader = cluster.settle()
        successor, follower = cluster.others(leader)
        successor.run(successor.take_snapshot)
        cluster.wait(lambda: successor.status.base_index == follower.status.last_index)
        sent = []
        cluster.network.message_filter = lambda _sender, _receiver, message: not sent.append(type(message))
        leader.run(lambda: leader.raft.transfer_leadership([successor.node_id]))
        leader.service.loop.schedule_step()
        trade(cluster, 1, successor.node_id)
        assert follower.state.index == successor.state.index
        assert SnapshotChunk not in sent


def test_disaster_recovery_fences_off_the_old_leader_even_without_cluster_ids(monkeypatch):
    """As after `node recover` of a release without ids."""
    monkeypatch.setattr(StorageFolder, "bind", lambda *_: None)
    with make_cluster(has_id=False) as cluster:
        trade(cluster, 3)
        survivor = cluster.nodes["n1"]
        cluster.network.cut_off("n1")
        recover(survivor)
        trade(cluster, 3, "n1")
        for _ in range(3):
            cluster.wait_for_leader("n2", "n3").restart()
        trade(cluster, 10, "n2", "n3")
        old_leader, term = cluster.wait_for_leader("n2", "n3"), survivor.raft.term
        assert old_leader.raft.term > term
        cluster.network.message_filter = lambda _, receiver, message: receiver != "n1" or hasattr(message, "entries")
        cluster.network.heal_all()
        cluster.wait(lambda: cluster.protocol_errors > 0)
        assert (survivor.leads, survivor.raft.term) == (True, term)


def test_a_node_started_from_a_stale_folder_has_no_vote_until_it_has_caught_up():
    with make_cluster() as cluster:
        trade(cluster, 3)
        leader = cluster.settle()
        copied, lagging = cluster.others(leader)
        files = copied.disk.contents()
        cluster.network.cut_off(lagging.node_id, leader.node_id)
        trade(cluster, 3)
        leader.kill()
        copied.kill()
        copied.wipe()
        for name, data in files.items():
            copied.disk.put(name, data)
        copied.start()
        cluster.run_for(5.0)
        assert (copied.status.role, cluster.leaders) == ("learner", [])
        cluster.network.heal_all()
        leader.start()
        cluster.settle()
        assert len(cluster.checks.acknowledged) >= 6
        assert all(copied.state.watermarks[origin] >= sequence for origin, sequence, _ in cluster.checks.acknowledged)


def test_a_node_that_got_the_old_log_without_an_id_does_not_follow_a_recovered_leader_that_met_it_empty():
    with make_cluster(has_id=False) as cluster:
        trade(cluster, 3)
        old = cluster.wait_for_leader()
        recovered, rebuilt = cluster.others(old)
        cluster.network.cut_off(recovered.node_id, old.node_id)
        cluster.network.message_filter = lambda _sender, receiver, message: (
            receiver != rebuilt.node_id or type(message) is not AppendEntries
        )
        empty(rebuilt)
        recover(recovered)
        cluster.wait(lambda: len(cluster.network.connected(rebuilt.node_id)) == 2, timeout_s=1.0)
        cluster.network.message_filter = lambda sender, _receiver, message: (
            sender != recovered.node_id or type(message) is not AppendEntries
        )
        cluster.wait(lambda: rebuilt.journal.commit_index > 0)
        cluster.network.message_filter = None
        cluster.run_for(2.0)
        assert rebuilt.journal.last_term < recovered.raft.term
        assert cluster.network.connected(recovered.node_id) == ()
