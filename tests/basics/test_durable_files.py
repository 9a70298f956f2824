"""A file is replaced whole or not at all. tests/system/test_power_cuts.py shows that it survives a loss of power."""

import errno
import os
import stat
from pathlib import Path
from types import SimpleNamespace

import pytest

from raftbook.basics.durable_files import DRAFTS, make_folder, replacing, write_whole
from tests.tiers import needs_linux


def failing(number):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    return fail


def test_folders_and_data_are_synced_before_the_rename_and_the_parent_folder_after_it(tmp_path, monkeypatch):
    needs_linux("fdatasync")
    file, synced = tmp_path / "a/b/file", []
    for call in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, call, lambda descriptor: synced.append((os.fstat(descriptor).st_ino, file.exists())))
    make_folder(file.parent)
    write_whole(file, b"new")
    expected = [(tmp_path / "a", False), (tmp_path, False), (file, False), (file.parent, True)]
    assert synced == [(path.stat().st_ino, exists) for path, exists in expected]


@pytest.mark.parametrize(("old", "given", "new"), [(0o600, None, 0o600), (0o664, None, 0o664), (0o644, 0o600, 0o600)])
def test_a_temporary_file_gets_its_permissions_before_it_is_written(tmp_path, old, given, new):
    file = tmp_path / "file"
    file.touch()
    file.chmod(old)
    with replacing(file, mode=given) as draft:
        assert (stat.S_IMODE(draft.stat().st_mode), draft.match(DRAFTS)) == (new, True)
    assert stat.S_IMODE(file.stat().st_mode) == new


def test_a_failed_sync_keeps_the_old_file_and_removes_the_temporary_one(tmp_path, monkeypatch):
    needs_linux("fdatasync")
    write_whole(tmp_path / "file", b"old")
    monkeypatch.setattr(os, "fdatasync", failing(errno.EIO))
    with pytest.raises(OSError, match="Input/output"):
        write_whole(tmp_path / "file", b"new")
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [b"old"]


def test_a_write_succeeds_on_a_file_system_that_cannot_sync_folders(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", failing(errno.EINVAL))
    write_whole(tmp_path / "file", b"new")
    assert (tmp_path / "file").read_bytes() == b"new"


@pytest.mark.parametrize("is_member", [True, False])
def test_a_replaced_file_keeps_its_group_or_loses_group_access(tmp_path, monkeypatch, is_member):
    """Only root can make a file of any group, so the test pretends one."""
    file, groups, real = tmp_path / "file", [], Path.stat
    file.touch()
    old = SimpleNamespace(st_mode=0o640, st_gid=file.stat().st_gid + 1)
    monkeypatch.setattr(Path, "stat", lambda path, **options: old if path == file else real(path, **options))
    monkeypatch.setattr(os, "chown", (lambda *given: groups.append(given[-1])) if is_member else failing(errno.EPERM))
    write_whole(file, b"new")
    assert (stat.S_IMODE(real(file).st_mode), groups) == ((0o640, [old.st_gid]) if is_member else (0o600, []))
