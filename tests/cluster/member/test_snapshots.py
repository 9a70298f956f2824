"""When a member writes a snapshot of its state."""

import pytest

from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute

SNAPSHOT_ENTRIES = 50


def test_a_snapshot_that_came_from_the_leader_is_not_written_again():
    settings = ClusterSettings(snapshot_entries=SNAPSHOT_ENTRIES, retain_entries=0)
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        leader = cluster.settle()
        lagging, other = cluster.others(leader)
        lagging.kill()
        for number in range(3 * SNAPSHOT_ENTRIES):
            index = leader.propose(b"entry %d" % number)
        cluster.wait_applied(index, leader.node_id, other.node_id)
        cluster.wait(lambda: leader.status.base_index > 2 * SNAPSHOT_ENTRIES)
        lagging.start()
        cluster.wait(lambda: lagging.status.base_index > 2 * SNAPSHOT_ENTRIES)
        assert lagging.status.applied_index - lagging.status.base_index < SNAPSHOT_ENTRIES
        assert lagging.member.snapshots.due() is None


@pytest.mark.parametrize(
    ("entries", "replay_bytes"), [(20_000, 30), (400_000, 600)], ids=["its size", "a raised limit"]
)
def test_a_snapshot_is_due_once_the_log_has_grown_by_enough_bytes(entries, replay_bytes, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.member.settings.REPLAY_BYTES", 30)
    settings = ClusterSettings(member_count=1, snapshot_entries=entries, retain_entries=1)
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        node = cluster.settle()
        index = node.propose(bytes(1_000))  # It is retained, but does not count again.
        cluster.wait(lambda: node.status.base_index == index - 1)
        size_bytes = len(node.member.snapshots.encode_state())
        assert 30 < size_bytes < 600
        # The log adds one byte to each entry.
        cluster.wait_applied(node.propose(bytes(max(replay_bytes, size_bytes) - 1)), node.node_id)
        assert (node.member.snapshots.due(), node.status.base_index) == (None, index - 1)
        node.propose(b"x")
        cluster.wait(lambda: node.status.base_index == index + 1)


def test_a_snapshot_is_due_once_the_log_in_memory_exceeds_its_limit():
    settings = ClusterSettings(member_count=1, snapshot_log_bytes=1_000, retain_entries=0)
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        node = cluster.settle()
        cluster.wait_applied(node.propose(bytes(600)))
        assert (node.member.snapshots.due(), node.status.base_index) == (None, 0)
        index = node.propose(bytes(600))
        cluster.wait(lambda: node.status.base_index == index)


@pytest.mark.wide
def test_members_stagger_their_snapshots():
    """So that never more than one of them is held up by its fork, and shares its processor with a child."""
    entries = 150
    settings = ClusterSettings(snapshot_entries=entries, retain_entries=0)
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        leader = cluster.settle()
        bases: dict[str, list[int]] = {node_id: [] for node_id in cluster.nodes}
        while len(bases["n1"]) < 2 and leader.status.last_index < 3 * entries:
            cluster.wait_applied(leader.propose(b"entry"), *cluster.nodes)
            for node_id, node in cluster.nodes.items():
                if node.status.base_index not in (0, *bases[node_id]):
                    bases[node_id].append(node.status.base_index)
        slots = {node_id: [index // (entries // 3) for index in indexes] for node_id, indexes in bases.items()}
        assert slots == {"n1": [3, 6], "n2": [2, 5], "n3": [1, 4]}


def test_an_earlier_state_counts_as_confirmed_only_if_a_majority_has_confirmed_a_later_one():
    with acme_cluster() as cluster:
        node = cluster.settle()
        index = node.state.index
        execute(cluster, node, limit("alice", "a", Side.BUY, 100, 1))
        node.run(node.take_snapshot)
        cluster.run_for(1.0)
        assert node.member.snapshots.was_agreed(index)
        node.restart()
        assert (node.state.digest_at(index), node.member.snapshots.was_agreed(index)) == (None, False)
