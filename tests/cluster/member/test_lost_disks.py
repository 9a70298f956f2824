"""Lost disks and wrong configurations, beside logs that the explorer of consensus does not draw."""

from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from raftbook.basics.file_names import REBUILT_NAME
from raftbook.cluster.member.proposer import Proposer
from raftbook.cluster.replication.network.messages import AppendEntries
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.extras.simulator.accident_checks import AccidentChecks
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.settings import ClusterSettings, add_node, founders_of
from raftbook.vocabulary.commands import RemoveNode, Tick


@contextmanager
def settled(checks=Invariants, **settings):
    settings = ClusterSettings(founders=founders_of(3), **settings)
    with SimulatedCluster(seed=1, settings=settings, checks=checks) as cluster:
        cluster.settle()
        cluster.run_for(1.0)
        yield cluster, cluster.settle()


def execute(cluster, node, *commands):
    sequences = []
    node.run(lambda: sequences.append(node.enter(commands)))
    cluster.wait(lambda: node.state.watermarks.get(node.member.origin, 0) >= sequences[0])


def start_from(node, files):
    node.kill()
    node.wipe()
    for name, data in files.items():
        node.disk.put(name, data)
    node.start()


def test_without_a_cluster_id_an_empty_founder_elects_no_node_that_has_committed_entries():
    with settled(earlier_releases=5, earlier_level=3) as (cluster, leader):
        for name in ("n4", "n5"):
            execute(cluster, leader, add_node(name, is_voter=True))
            cluster.add_node()
        cluster.settle()
        n1, n2, n3, n4, n5 = cluster.nodes.values()
        for node in (n3, n4, n5):
            node.kill()
        start_from(n1, {})
        start_from(n2, {REBUILT_NAME: b""})
        cluster.wait(lambda: n1.raft.has_founded)
        leaders = dict(cluster.checks.leaders)
        n4.start()
        n5.start()
        cluster.run_for(4.0)
        assert cluster.checks.leaders == leaders


def test_a_founder_whose_new_cluster_broke_off_elects_no_node_of_the_old_one():
    """Only n3 has the last command. The new cluster has a leader's first entry, but no id yet."""
    with settled(AccidentChecks) as (cluster, leader):
        for name in ("n4", "n5"):
            execute(cluster, leader, add_node(name, is_voter=True))
            cluster.add_node()
        cluster.settle()
        n1, n2, n3, n4, n5 = cluster.nodes.values()
        n4.kill()
        n5.kill()
        execute(cluster, n3, Tick())
        n3.kill()
        for node in (n1, n2):
            start_from(node, {})
        cluster.wait(lambda: n1.leads or n2.leads)
        (n2 if n1.leads else n1).kill()
        n4.start()
        n5.start()
        cluster.run_for(5.0)
        assert [node.raft.term for node in (n4, n5)] == [n3.journal.term] * 2


def test_a_founder_elects_no_peer_that_it_met_empty_and_that_has_returned_with_its_own_folder():
    with settled(AccidentChecks) as (cluster, holder):
        lagging, lost = cluster.others(holder)
        lagging.kill()
        volume = lagging.disk.contents()
        execute(cluster, holder, Tick())
        holder.kill()
        start_from(lost, {})
        lagging.wipe()  # Its volume is not mounted.
        lagging.start()
        cluster.wait(lambda: lost.journal.durable_index > 0)
        start_from(lagging, volume)
        cluster.run_for(5.0)
        assert not lagging.leads


def test_without_a_cluster_id_an_empty_founder_elects_no_peer_that_has_recovered_since_they_met():
    raft = RaftSettings(append_limit_bytes=1)
    with settled(AccidentChecks, earlier_releases=3, earlier_level=3, raft=raft) as (cluster, holder):
        network, (rebuilt, lost) = cluster.network, cluster.others(holder)
        execute(cluster, holder, Tick())
        start_from(rebuilt, {REBUILT_NAME: b""})
        cluster.wait(lambda: rebuilt.raft.leader is not None)
        network.cut(holder.node_id, rebuilt.node_id)
        execute(cluster, holder, Tick())
        last = holder.journal.last_index
        execute(cluster, holder, Tick())  # The leader dies before this entry reaches the rebuilt node.
        network.cut_off(lost.node_id, holder.node_id)
        start_from(lost, {})
        cluster.wait(lambda: rebuilt.node_id in lost.member.heard)
        network.message_filter = lambda _sender, _receiver, message: (
            type(message) is not AppendEntries or message.previous_index + len(message.entries) <= last
        )
        network.heal(holder.node_id, rebuilt.node_id)
        cluster.wait(lambda: rebuilt.raft.is_trusted)
        holder.kill()
        cluster.run_for(6.0)
        assert rebuilt.raft.term == holder.journal.term


@pytest.mark.interpreted
def test_a_leader_that_doubts_the_founders_writes_no_list_and_gives_a_joiner_no_entries(monkeypatch):
    """A leader of 0.16.0 has added a voter, and dies before it writes the first list."""
    monkeypatch.setattr(Proposer, "_uncounted_voters", property(lambda _: ["anybody"]))
    with settled() as (cluster, old):
        execute(cluster, old, add_node("n4", is_voter=True))
        old.kill()
        monkeypatch.undo()
        for node in cluster.running:
            node.raft.electorate.observers = ()  # As in production. A simulated node sends to every machine.
        leader, joiner = cluster.wait_for_leader(), cluster.add_machine("n4")
        config = joiner._config()
        joiner._config = lambda: replace(config, nodes=tuple(replace(one, joins=False) for one in config.nodes))
        joiner.start()
        cluster.run_for(3.0)
        execute(cluster, leader, Tick())
        assert (leader.raft.electorate.is_listed, joiner.journal.last_index) == (False, 0)
        assert "does not count n4 as a founder" in leader.service.cluster.next_vote

        execute(cluster, leader, RemoveNode("n4"))
        cluster.wait(lambda: leader.journal.committed_voters == ("n1", "n2", "n3"))
