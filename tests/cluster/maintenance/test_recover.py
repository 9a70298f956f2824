"""`raftbook node recover`: a node gets the only vote, unless it runs or its files are no good."""

import asyncio
from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.maintenance import inquiries, repair
from raftbook.cluster.maintenance.repair import vote_alone
from raftbook.cluster.offline import StoredNode
from raftbook.cluster.replication.network.inquiry import Greeting
from raftbook.cluster.replication.network.messages import PROTOCOL_VERSION, Binding, ClusterNotice, Hello, LogNotice
from raftbook.errors import DamagedLogError, DataFolderError, MajorityNeededError
from raftbook.vocabulary.records import NodeRecord
from tests.cluster.offline.written_node import ACME, WrittenNode
from tests.support.certificates import security_of
from tests.support.single_node import single_node

THREE = load_config("local-3", {})
THREE = replace(THREE, nodes=tuple(replace(node, peer_address="127.0.0.1:1") for node in THREE.nodes))
"""Nobody answers at these addresses."""


@pytest.fixture
def node(tmp_path):
    """n1 of three founders, with the entries 1 to 5."""
    node = WrittenNode(tmp_path / "n1")
    node.enter(ACME)
    node.enter_orders(4)
    yield node
    node.close()


def lists_of_voters(node):
    with StoredNode.open(node.folder) as stored:
        return [(entry.log_index, entry.term, entry.voters) for entry in stored.entries() if entry.voters]


def test_recovery_makes_the_node_the_sole_voter_by_an_entry_in_a_new_term(node, tmp_path):
    node.close()
    assert vote_alone(THREE, "n1", tmp_path, accept_loss=False) == (5, None)
    assert lists_of_voters(node) == []
    assert vote_alone(THREE, "n1", tmp_path, accept_loss=True).last_index == 5
    assert lists_of_voters(node) == [(6, 2, ("n1",))]


def test_each_recovery_creates_a_cluster_id_and_remembers_the_previous_id(node, tmp_path):
    node.close()
    first, second = (vote_alone(THREE, "n1", tmp_path, accept_loss=True).cluster_id for _ in range(2))
    assert first != second
    with StoredNode.open(node.folder) as stored:
        assert stored.binding == Binding(second, 7, is_recovered=True, earlier_ids=(first,))
        assert stored.known_committed_index == 7


def test_recovery_refuses_a_running_node(node, tmp_path):
    with pytest.raises(DataFolderError, match="in use by another process"):
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)


def test_recovery_refuses_a_node_that_has_not_caught_up(node, tmp_path):
    node.log.record_voter(False)
    node.flush()
    node.close()
    with pytest.raises(DataFolderError, match="n1 was still catching up"):
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)
    assert lists_of_voters(node) == []


async def test_recovery_is_refused_if_a_peer_may_belong_to_another_cluster(node, tmp_path):
    node.close()
    async with single_node(tmp_path / "other") as of_another_name:
        address = of_another_name.config.nodes[0].peer_address
        n1, n2, n3 = THREE.nodes
        config = replace(THREE, nodes=(n1, replace(n2, peer_address=address), n3))
        with pytest.raises(MajorityNeededError, match=f"may belong to another cluster: n2 at {address}") as refused:
            await asyncio.to_thread(vote_alone, config, "n1", tmp_path, accept_loss=True)
    assert "have their logs" not in str(refused.value)
    assert "such as a proxy" in str(refused.value)
    assert lists_of_voters(node) == []


async def test_recovery_is_refused_if_a_peer_answers_but_tls_fails(node, tmp_path):
    """Wrong TLS files are just what makes a node miss its majority."""
    node.close()
    async with single_node(tmp_path / "other") as without_tls:
        n1, n2, n3 = THREE.nodes
        nodes = (n1, replace(n2, peer_address=without_tls.config.nodes[0].peer_address), n3)
        config = replace(THREE, nodes=nodes, security=security_of(tmp_path / "tls", ["n1"]))
        with pytest.raises(MajorityNeededError, match="may still have its majority"):
            await asyncio.to_thread(vote_alone, config, "n1", tmp_path, accept_loss=True)
    assert lists_of_voters(node) == []


def test_recovery_is_refused_if_a_node_answers_that_was_recovered_already(node, tmp_path, monkeypatch):
    node.close()
    old_id = vote_alone(THREE, "n1", tmp_path, accept_loss=True).cluster_id
    recovered = ClusterNotice(Binding("1" * 32, 4, is_recovered=True, earlier_ids=(old_id,)), 4)
    greeting = Greeting(Hello(PROTOCOL_VERSION, THREE.cluster.name, "n2", 1, False, 1), recovered)
    monkeypatch.setattr(inquiries, "inquire", lambda _asker, peer, *_: greeting if peer == "n2" else None)
    with pytest.raises(MajorityNeededError, match=r"n2 at .* already continues this cluster"):
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)


@pytest.mark.parametrize(
    ("notice", "is_refused"),
    [
        (LogNotice(None, 3, commit_term=2, last_term=2, last_index=4), True),
        (LogNotice(None, 3, commit_term=1, last_term=1, last_index=6), True),
        (LogNotice(None, 5, commit_term=1, last_term=1, last_index=5), False),
        (LogNotice(None, 0, commit_term=0, last_term=0, last_index=9), False),
        (LogNotice(None, 4, commit_term=0, last_term=0, last_index=4), True),
        (ClusterNotice(None, 6), True),
        (ClusterNotice(None, 5), False),
    ],
)
def test_recovery_is_refused_if_a_reachable_node_has_a_newer_log(node, tmp_path, monkeypatch, notice, is_refused):
    """The log of n1 ends with entry 5 of term 1. A node of 0.16.0 tells only its commit index."""
    node.close()
    monkeypatch.setattr(repair, "ask_members", lambda *_: {("n4", ("peer", 7000)): Greeting(None, notice)})
    with pytest.raises(MajorityNeededError, match=r"n4 .* a newer log") if is_refused else nullcontext():
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)
    assert bool(lists_of_voters(node)) != is_refused


def test_recovery_of_an_observer_asks_the_other_observers_too(monkeypatch):
    asked = []
    monkeypatch.setattr(inquiries, "ask_nodes", lambda _config, _node_id, places: asked.extend(places) or {})
    table = {one.id: NodeRecord(one.id, one.peer_address, one.api_address, one.id == "n1", 2) for one in THREE.nodes}
    inquiries.ask_members(THREE, "n2", table, None)
    assert {node_id for node_id, _ in asked} == {"n1", "n3"}


def test_recovery_refuses_a_damaged_log(node, tmp_path):
    node.close()
    segment = node.path("log")
    raw = bytearray(segment.read_bytes())
    raw[len(raw) // 2] ^= 0x01
    segment.write_bytes(raw)
    with pytest.raises(DamagedLogError, match="recover another node, or restore a backup"):
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)
    assert segment.read_bytes() == raw


def test_recovery_refuses_a_missing_data_folder(tmp_path):
    with pytest.raises(DataFolderError, match="there is no folder"):
        vote_alone(THREE, "n1", tmp_path, accept_loss=True)
    assert not (tmp_path / "n1").exists()
