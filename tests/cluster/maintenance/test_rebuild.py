"""`raftbook node rebuild`: a node's files are set aside, nothing is deleted, and nobody is hurt."""

from contextlib import closing
from datetime import UTC, datetime
from unittest.mock import Mock

import msgspec
import pytest

from raftbook.cluster.config.cluster_file import load_config
from raftbook.cluster.maintenance.repair import set_aside
from raftbook.cluster.node.known_nodes import KeptNodes
from raftbook.cluster.offline.node_folder import ReadOnlyDisk
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.errors import ConfigError, DataFolderError, StorageError
from raftbook.vocabulary.records import NodeRecord
from tests.cluster.offline.written_node import WrittenNode
from tests.support.small_file_system import small_file_system

NOW = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)


def test_rebuild_moves_the_old_data_folder_aside_with_its_files_intact(tmp_path):
    folder = tmp_path / "n2"
    folder.mkdir()
    (folder / "log-0000000000000001").write_bytes(b"damaged")

    aside = set_aside(load_config("local-3", {}), "n2", tmp_path, NOW)

    assert aside == tmp_path / "n2.set-aside-20260102T030405.000000Z"
    assert (aside / "log-0000000000000001").read_bytes() == b"damaged"
    assert [path.name for path in folder.iterdir()] == ["rebuilt.txt"]


def test_rebuild_sets_the_files_of_a_mount_point_aside_within_it(tmp_path):
    with small_file_system(folder := tmp_path / "n2", 1 << 20):
        (folder / "lost+found").mkdir()
        moved = []
        for day in (1, 2):
            (folder / "log-0000000000000001").write_text(f"damaged {day}")
            moved.append(set_aside(load_config("local-3", {}), "n2", tmp_path, NOW.replace(day=day)))
        assert [(aside / "log-0000000000000001").read_text() for aside in moved] == ["damaged 1", "damaged 2"]
        assert {path.name for path in {*folder.iterdir()} - {*moved}} == {"lock", "lost+found", "rebuilt.txt"}


def test_rebuild_frees_the_disk_reserve_of_the_old_folder(tmp_path):
    disk = FileDisk(tmp_path / "n2")
    disk.reserve(1 << 20)
    disk.close()

    aside = set_aside(load_config("local-3", {}), "n2", tmp_path, NOW)

    assert FileDisk(aside).reserve_bytes() == 0


def test_rebuild_refuses_a_running_node(tmp_path):
    disk = FileDisk(tmp_path / "n2")
    disk.lock()
    try:
        with pytest.raises(DataFolderError, match="in use by another process"):
            set_aside(load_config("local-3", {}), "n2", tmp_path, NOW)
    finally:
        disk.close()
    assert (tmp_path / "n2").is_dir()


def test_rebuild_refuses_a_node_that_has_no_data(tmp_path):
    with pytest.raises(DataFolderError, match="start n2, and it copies everything from its peers"):
        set_aside(load_config("local-3", {}), "n2", tmp_path, NOW)


def test_rebuild_refuses_a_single_node_cluster(tmp_path):
    folder = tmp_path / "n1"
    folder.mkdir()
    with pytest.raises(ConfigError, match=r"move .* away.*`raftbook node join URL --id n1`.*`raftbook restore BACKUP"):
        set_aside(load_config("single", {}), "n1", tmp_path, NOW)
    assert folder.is_dir()


def test_rebuild_refuses_a_two_node_cluster(tmp_path):
    folder = tmp_path / "n1"
    folder.mkdir()
    three = load_config("local-3", {})
    two = msgspec.structs.replace(three, nodes=three.nodes[:2])
    with pytest.raises(ConfigError, match="cluster local-3 has only two voters"):
        set_aside(two, "n1", tmp_path, NOW)
    assert folder.is_dir()


@pytest.mark.parametrize(("voters", "words"), [(["n1"], "the only voter"), (["n1", "n3"], "only two voters")])
@pytest.mark.parametrize("joins", [False, True])
def test_rebuild_refuses_a_cluster_that_has_shrunk_whatever_the_configuration_lists(tmp_path, voters, words, joins):
    three = load_config("local-3", {})
    n1, *others = three.nodes
    config = msgspec.structs.replace(three, nodes=(msgspec.structs.replace(n1, joins=joins), *others))
    table = {one.id: NodeRecord(one.id, one.peer_address, one.api_address, one.id in voters, 2) for one in three.nodes}
    with closing(FileDisk(tmp_path / "n1")) as disk:
        KeptNodes(9, table).write(disk)
    with pytest.raises(ConfigError, match=words):
        set_aside(config, "n1", tmp_path, NOW)


def test_rebuild_moves_a_log_with_a_bad_sector_aside(tmp_path, monkeypatch):
    WrittenNode(tmp_path / "n1").close()
    with monkeypatch.context() as patch:
        patch.setattr(ReadOnlyDisk, "read", read := Mock(side_effect=StorageError("Input/output error")))
        assert set_aside(load_config("local-3", {}), "n1", tmp_path, NOW).is_dir()
    assert read.called
