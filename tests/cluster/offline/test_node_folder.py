"""Which folder is meant, and what an operator is told where it is not clear."""

import shutil

import pytest

from raftbook.cluster.offline import StoredNode, find_node_folder
from raftbook.errors import DataFolderError, StorageError
from tests.cluster.offline.written_node import ACME, WrittenNode


@pytest.fixture
def data(tmp_path):
    """A data_dir with the folder of one node."""
    node = WrittenNode(tmp_path / "data" / "n1")
    node.enter(ACME)
    node.close()
    return tmp_path / "data"


def test_the_path_of_a_node_folder_resolves_to_itself(data):
    assert find_node_folder(data / "n1") == data / "n1"


def test_a_parent_with_a_single_node_folder_resolves_to_that_folder(data):
    (data / "notes").mkdir()
    (data / "log-book.txt").write_text("no segment")
    assert find_node_folder(data) == data / "n1"


def test_a_parent_with_several_node_folders_asks_the_user_to_choose(data):
    shutil.copytree(data / "n1", data / "n2")
    shutil.copytree(data / "n1", data / "n2.set-aside-20260102T030405.000000Z")
    with pytest.raises(DataFolderError) as refusal:
        StoredNode.open(data)
    assert "several nodes (n1, n2, n2.set-aside-20260102T030405.000000Z)" in str(refusal.value)
    assert f"choose one: --data-dir {data}/n1" in str(refusal.value)


def test_a_folder_without_a_log_is_refused(tmp_path):
    (tmp_path / "empty").mkdir()
    with pytest.raises(DataFolderError, match=r"neither .* holds the log of a node"):
        StoredNode.open(tmp_path)


@pytest.mark.parametrize("name", ["missing", "file"])
def test_a_path_that_is_not_a_folder_is_refused(tmp_path, name):
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(DataFolderError, match=f"there is no folder .*/{name}"):
        StoredNode.open(tmp_path / name)
    assert not (tmp_path / "missing").exists()


def test_an_unreadable_folder_raises_a_storage_error(data):
    loop = data / "n1" / "log-0000000000000009"
    loop.symlink_to(loop)
    with pytest.raises(StorageError, match=r"cannot read .*; check"):
        StoredNode.open(data)
