"""What a node keeps of the nodes of its cluster, for its next start."""

import pytest

from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of, known_nodes
from raftbook.cluster.replication.network.messages import Binding
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.vocabulary.records import NodeRecord
from tests.support.memory_node import make_config

FIRST = NodeRecord("n1", "127.0.0.1:7101", "127.0.0.1:8101", is_voter=True, added_at=1)
SECOND = NodeRecord("n2", "127.0.0.1:7102", "127.0.0.1:8102", is_voter=False, added_at=3, removed_at=7, invitation="i2")


def test_the_last_saved_node_list_is_read_back():
    disk = SimulatedDisk()
    assert KeptNodes.read(disk) == KeptNodes()
    for kept in (KeptNodes(1, {"n1": FIRST}), KeptNodes(7, {"n1": FIRST, "n2": SECOND})):
        kept.write(disk)
        assert KeptNodes.read(disk) == kept
    assert disk.names() == ["nodes.json"]


def test_the_previous_node_list_is_kept_if_a_full_disk_prevents_saving_the_new_list():
    disk = SimulatedDisk()
    old, new = KeptNodes(1, {"n1": FIRST}), KeptNodes(7, {"n2": SECOND})
    old.write(disk)
    disk.capacity_bytes = disk.size("nodes.json")
    new.write(disk)
    assert KeptNodes.read(disk) == old
    disk.capacity_bytes = None
    new.write(disk)
    assert KeptNodes.read(disk) == new


@pytest.mark.parametrize("raw", [b"", b"{}", b'[7,[["n1","n1:7101","n1:8101",true,1,null,null,null,null,"new"]]]'])
def test_an_empty_or_newer_format_node_file_is_ignored(raw):
    disk = SimulatedDisk()
    disk.create("nodes.json")
    disk.append("nodes.json", raw)
    assert KeptNodes.read(disk) == KeptNodes()


def test_a_node_with_an_invalid_address_stays_a_member_but_is_not_dialled():
    """Commands may name a port that is too high. The other nodes must go on."""
    third = FIRST._replace(node_id="n3", peer_address="127.0.0.1:7103")
    wrong = FIRST._replace(node_id="n4", peer_address="127.0.0.1:90389")
    known = known_nodes(make_config(), "n1", {record.node_id: record for record in (FIRST, third, wrong)})
    assert known.members == (FIRST, third, wrong)
    assert known.peers == {"n3": (("127.0.0.1", 7103),), "n4": ()}


def test_a_node_is_dialled_at_its_addresses_in_the_log_and_in_the_configuration():
    table = {"n1": FIRST, "n2": FIRST._replace(node_id="n2", peer_address="127.0.0.1:9102")}
    known = known_nodes(load_config("local-3", {}), "n1", table)
    assert known.peers == {"n2": (("127.0.0.1", 9102), ("127.0.0.1", 7102))}


def test_former_peers_are_not_dialled_after_disaster_recovery():
    table = {
        f"n{number}": FIRST._replace(node_id=f"n{number}", peer_address=f"127.0.0.1:910{number}", added_at=added_at)
        for number, added_at in ((1, 2), (2, 2), (4, 30), (5, 50))
    }
    known = known_nodes(load_config("local-3", {}), "n1", table, Binding("a" * 32, 40, is_recovered=True))
    assert known.peers == {"n2": (("127.0.0.1", 7102),), "n4": (), "n5": (("127.0.0.1", 9105),)}
    known = known_nodes(load_config("local-3", {}), "n1", table, Binding("a" * 32, 40, is_recovered=True), ("n1", "n4"))
    assert known.peers["n4"] == (("127.0.0.1", 9104),)


def test_the_log_overrides_the_configured_list_of_founding_members():
    alone = load_config("single", {})
    table = {"n1": FIRST, "n2": SECOND, "n3": FIRST._replace(node_id="n3")}
    assert founders_of(alone, table) == ("n1", "n3")
    assert founders_of(alone, {}) == ("n1",)


@pytest.mark.parametrize(("is_voter", "founders"), [(True, ("n1", "n2")), (False, ("n1",))])
def test_a_configured_node_that_was_added_later_is_a_founder_only_if_it_is_a_voter(is_voter, founders):
    table = {"n1": FIRST, "n2": FIRST._replace(node_id="n2", is_voter=is_voter, added_at=3)}
    assert founders_of(load_config("local-3", {}), table) == founders
