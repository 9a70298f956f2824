"""A restore makes the folder of any node from a backup, and refuses what could lose data."""

import asyncio
from contextlib import closing

import pytest
from msgspec.structs import replace

from raftbook.basics.file_names import HISTORY_PATH
from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.maintenance import inquiries
from raftbook.cluster.maintenance.repair import set_aside, vote_alone
from raftbook.cluster.maintenance.restore import Backup, restore_for_practice, restore_same_cluster
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.known_nodes import KeptNodes
from raftbook.cluster.offline import StoredNode, entry_to_json, node_to_json
from raftbook.cluster.offline.backup import create_backup
from raftbook.cluster.replication.network.binding import encode_cluster_id
from raftbook.cluster.replication.network.inquiry import Greeting
from raftbook.cluster.replication.network.messages import PROTOCOL_VERSION, Binding, ClusterNotice, Hello
from raftbook.errors import ConfigError, DamagedLogError, DataFolderError, MajorityNeededError, StorageError
from raftbook.records.history.blocks import decompress
from raftbook.records.history.lookups import FindItems, Items
from raftbook.records.history.proofs import Proof
from raftbook.records.history.store import Store
from raftbook.records.history.worker.adopted import with_adopted
from raftbook.records.history.worker.messages import Missing
from raftbook.serving.process.node import run
from raftbook.vocabulary.commands import AddNode, RaiseLevel
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.cluster.offline.written_node import ACME, N1, WrittenNode, fingerprint, write_history
from tests.records.history.earlier_file import write_earlier_file
from tests.records.history.played import Played
from tests.support.direct_history import answered

OLD_ID = "0" * 32
THREE = load_config("local-3", {})
THREE = replace(THREE, nodes=tuple(replace(node, peer_address="127.0.0.1:1") for node in THREE.nodes))
"""Nobody answers at these addresses, nor at those in the log."""


@pytest.fixture
def backup(tmp_path):
    """Of n1: three voters and the observer n4, entries 1 to 22 in several segments, and a snapshot at 11."""
    node = WrittenNode(tmp_path / "old" / "n1", segment_size_bytes=1_000)
    nodes = [AddNode(f"n{n}", f"127.0.0.{n}:1", f"127.0.0.{n}:2", is_voter=n < 4) for n in (1, 2, 3, 4)]
    node.enter(RaiseLevel(NEWEST_LEVEL), *nodes[:3], ACME)
    node.enter(nodes[3])
    node.enter_orders(9)
    node.log.compact(node.snapshot() - 2)
    node.append(encode_cluster_id(OLD_ID))
    node.enter_orders(10)
    write_history(node, 15)
    node.close()
    create_backup(node.folder, tmp_path / "backup", *N1)
    return Backup.open(tmp_path / "backup")


def test_restore_gives_every_node_the_same_log_and_the_same_new_cluster_id(backup, tmp_path):
    before, logs = fingerprint(backup.folder), []
    assert backup.manifest.checked.cluster_id == OLD_ID
    for node_id in ("n1", "n2"):
        restored = restore_same_cluster(backup, THREE, node_id, tmp_path)
        with StoredNode.open(tmp_path / node_id) as stored:
            assert (stored.identity.node_id, stored.is_voter, stored.problems) == (node_id, True, [])
            assert stored.binding == Binding(restored.cluster_id, 23, is_recovered=True, earlier_ids=(OLD_ID,))
            assert node_to_json(stored)["cluster_id"] == restored.cluster_id
            assert entry_to_json(next(stored.entries(12)))["cluster_id"] == OLD_ID
            state = stored.replay().finish()
            logs.append((stored.binding, list(stored.entries())))
        assert (state.chain_digest.hex(), state.voters) == (backup.manifest.checked.digest, ("n1", "n2", "n3"))
        assert (tmp_path / node_id / HISTORY_PATH).read_bytes() == (backup.folder / HISTORY_PATH).read_bytes()
    assert logs[0] == logs[1]
    assert fingerprint(backup.folder) == before


@pytest.mark.usefixtures("backup")
def test_a_backup_with_an_old_history_format_is_restored_completely(tmp_path):
    old, items = tmp_path / "old" / "n1", Played(seed=3, entries=21).items()
    (old / HISTORY_PATH).unlink()
    write_earlier_file(old / HISTORY_PATH, items, 22, items_per_block=5)
    create_backup(old, tmp_path / "earlier", *N1)
    restore_same_cluster(Backup.open(tmp_path / "earlier"), THREE, "n2", tmp_path)
    with closing(Store(tmp_path / "n2" / HISTORY_PATH, is_durable=False)) as store:
        assert not store.upkeep.is_converted
        page = answered(store, FindItems(0, 22))
    assert (page.complete_from, page.through, decompress(page.items, page.item_count)) == (0, 22, items)


@pytest.mark.usefixtures("backup")
def test_a_history_that_is_converted_only_in_part_grows_and_is_backed_up_and_adopted(tmp_path):
    old, played = tmp_path / "old" / "n1", Played(seed=3, entries=21)
    (old / HISTORY_PATH).unlink()
    write_earlier_file(old / HISTORY_PATH, played.items(18), 18, items_per_block=2)
    with closing(Store(old / HISTORY_PATH, is_durable=False)) as store:
        store.upkeep.convert()
        store.add(22, played.items(after=18), proof=Proof("n1", 1, 22))
        assert store._connection.execute("SELECT count(DISTINCT block) FROM places").fetchone()[0] > 3
    create_backup(old, tmp_path / "earlier", *N1)
    copy, of_peers = tmp_path / "earlier" / HISTORY_PATH, Items(23, 22, 0, b"")
    page = with_adopted(copy, Missing(0, 22, 0), of_peers, {"n1": 1}, played.terms)
    assert (page.complete_from, page.through, decompress(page.items, page.item_count)) == (0, 22, played.items())


def test_different_backups_restore_to_different_cluster_ids(backup, tmp_path):
    create_backup(tmp_path / "old" / "n1", tmp_path / "other", *N1)
    first = restore_same_cluster(backup, THREE, "n1", tmp_path)
    assert restore_same_cluster(Backup.open(tmp_path / "other"), THREE, "n2", tmp_path).cluster_id != first.cluster_id


@pytest.mark.parametrize("node_id", ["n2", "n4"])
def test_a_backup_restored_for_a_drill_forms_a_single_node_cluster_isolated_from_production(backup, tmp_path, node_id):
    own = replace(THREE.nodes[0], id=node_id, peer_address="127.0.0.1:3")
    config = replace(THREE, cluster=replace(THREE.cluster, data_dir=str(tmp_path)), nodes=(own,))
    restore_for_practice(backup, config, node_id)
    with StoredNode.open(tmp_path / node_id) as stored:
        state = stored.replay().finish()
    members = [node for node in state.exchange.nodes.values() if node.removed_at is None]
    assert [(node.node_id, node.peer_address, node.is_voter) for node in members] == [(node_id, "127.0.0.1:3", True)]
    assert state.voters == (node_id,)
    storage = StorageFolder.open(tmp_path / node_id, "local-3", node_id, "os")
    assert KeptNodes.read(storage.disk).newest(storage.state) == state.exchange.nodes
    assert storage.binding.earlier_ids == (), "no node of the live cluster may be told to join it"
    storage.close()


def test_restore_refuses_a_target_that_has_files_or_is_inside_the_backup(backup, tmp_path):
    before = fingerprint(tmp_path)
    with pytest.raises(DataFolderError, match="has files"):
        restore_same_cluster(backup, THREE, "n1", tmp_path / "old")
    with pytest.raises(DataFolderError, match="within the backup"):
        restore_same_cluster(backup, THREE, "n1", backup.folder)
    assert fingerprint(tmp_path) == before


@pytest.mark.parametrize(
    ("config", "words"),
    [
        (replace(THREE, cluster=replace(THREE.cluster, name="other")), "is a backup of cluster local-3"),
        (replace(THREE, cluster=replace(THREE.cluster, id="1" * 32)), "is not a backup of the cluster with the id"),
        (replace(THREE, nodes=(replace(THREE.nodes[0], id="n9"),)), "has no node n9"),
    ],
)
def test_a_configuration_of_another_cluster_is_refused(backup, tmp_path, config, words):
    with pytest.raises(ConfigError, match=words):
        restore_same_cluster(backup, config, config.nodes[0].id, tmp_path / "new")
    assert not (tmp_path / "new").exists()


def test_restore_refuses_a_backup_with_a_missing_file(backup):
    (backup.folder / HISTORY_PATH).unlink()
    with pytest.raises(DamagedLogError, match="is missing"):
        Backup.open(backup.folder)


def test_no_node_starts_from_an_interrupted_restore(backup, tmp_path, monkeypatch):
    def fail(*_):
        raise StorageError("the disk is gone")

    monkeypatch.setattr(StorageFolder, "begin_anew", fail)
    with pytest.raises(StorageError, match="is gone"):
        restore_same_cluster(backup, THREE, "n1", tmp_path)
    with pytest.raises(DataFolderError, match="was not finished; remove it"):
        run(THREE, "n1", tmp_path)
    with pytest.raises(DataFolderError, match="was not finished; remove it"):
        restore_same_cluster(backup, THREE, "n1", tmp_path)


@pytest.mark.sweep
@pytest.mark.parametrize("manifest", ["backup.json", "backup.unfinished"])
@pytest.mark.parametrize("data_dir", [".", "n1"])
@pytest.mark.parametrize("use", [run, set_aside, lambda *where: vote_alone(*where, accept_loss=True)])
def test_a_backup_cannot_be_used_as_a_data_folder(backup, tmp_path, manifest, data_dir, use):
    folder = backup.folder.rename(tmp_path / "n1")
    (folder / "backup.json").rename(folder / manifest)
    before = fingerprint(folder)
    with pytest.raises(DataFolderError, match=r"is a backup.*`raftbook restore "):
        use(THREE, "n1", tmp_path / data_dir)
    assert fingerprint(folder) == before


def test_after_a_restore_recovery_asks_the_voters_that_only_the_log_names(backup, tmp_path, monkeypatch):
    """They have joined, so the file of n1 lacks them. They run, and would go on beside n1."""
    alone = replace(THREE, nodes=THREE.nodes[:1])
    binding = Binding(restore_same_cluster(backup, alone, "n1", tmp_path).cluster_id, 23, True, (OLD_ID,))

    def greet(_asker, peer, address, _tls):
        hello = Hello(PROTOCOL_VERSION, alone.cluster.name, peer, 1, False, 1)
        return Greeting(hello, ClusterNotice(binding, 23)) if address == (f"127.0.0.{peer[1]}", 1) else None

    monkeypatch.setattr(inquiries, "inquire", greet)
    with pytest.raises(MajorityNeededError, match="has not lost its majority"):
        vote_alone(alone, "n1", tmp_path, accept_loss=True)


async def test_restore_says_to_stop_a_proxy_that_stands_before_a_lost_node(backup, tmp_path):
    async with await asyncio.start_server(lambda _reader, writer: writer.close(), "127.0.0.1", 0) as proxy:
        n1, n2, n3 = THREE.nodes
        address = f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        config = replace(THREE, nodes=(n1, replace(n2, peer_address=address), n3))
        with pytest.raises(MajorityNeededError, match=f"n2 at {address}.* such as a proxy"):
            await asyncio.to_thread(restore_same_cluster, backup, config, "n1", tmp_path)
