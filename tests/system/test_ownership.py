"""Root gives a node's folder to its user, and no other folder."""

import os

import pytest

from raftbook.cluster.maintenance.ownership import keeping_owner
from raftbook.errors import StorageError

pytestmark = [pytest.mark.system, pytest.mark.skipif(os.geteuid() != 0, reason="needs root, who can give files away")]

USER = 62268


def make(folder, user=0):
    """A folder of `user`, with a file of root."""
    folder.mkdir(parents=True)
    (folder / "file").touch()
    os.chown(folder, user, user)
    return folder


def owners(folder):
    return {path.stat().st_uid for path in (folder, *folder.rglob("*"))}


def test_chown_does_not_follow_a_symlink_that_replaces_the_parent_folder(tmp_path):
    data, other = make(tmp_path / "data", USER), make(tmp_path / "other" / "n1")
    with keeping_owner(data / "n1"):
        make(data / "n1")
        data.rename(tmp_path / "moved")
        data.symlink_to(other.parent)
    assert (owners(other), owners(tmp_path / "moved" / "n1")) == ({0}, {USER})


def test_chown_does_not_follow_a_symlink_that_replaces_the_data_folder(tmp_path):
    folder, other = make(tmp_path / "n1", USER), make(tmp_path / "other")
    with pytest.raises(StorageError, match="it is a link"), keeping_owner(folder):  # noqa: PT012 (it raises at its end)
        folder.rename(tmp_path / "moved")
        folder.symlink_to(other)
    assert (owners(other), owners(tmp_path / "moved")) == ({0}, {USER})


@pytest.mark.parametrize("owner_of_parent", [0, USER])
def test_the_folder_can_be_a_link_to_another_disk(tmp_path, owner_of_parent):
    folder, disk = make(tmp_path / "data", owner_of_parent) / "n1", make(tmp_path / "disk", USER)
    folder.symlink_to(disk)
    with keeping_owner(folder):
        make(folder / "history")
    assert owners(disk) == {USER}


@pytest.mark.parametrize("owner_of_target", [0, USER + 1])
def test_a_symlink_to_another_users_folder_is_refused_with_a_chown_hint(tmp_path, owner_of_target):
    folder, other = make(tmp_path / "data", USER) / "n1", make(tmp_path / "other", owner_of_target)
    folder.symlink_to(other)
    with pytest.raises(StorageError, match=f"chown -R {USER}:{USER} {other}`"), keeping_owner(folder):
        pass
    assert (other.stat().st_uid, (other / "file").stat().st_uid) == (owner_of_target, 0)


def test_a_recreated_data_folder_gets_the_owner_of_the_folder_that_it_replaces(tmp_path):
    folder = make(tmp_path / "n1", USER)
    with keeping_owner(folder):
        folder.rename(tmp_path / "aside")
        make(folder)
    assert owners(folder) == {USER}
