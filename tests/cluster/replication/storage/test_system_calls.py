"""Bytes are durable and room is taken up on every system, each by its own calls."""

import errno
import fcntl
import os

import pytest

from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.errors import StorageError
from tests.tiers import needs_linux

F_FULLFSYNC = 51
"""Its number on macOS. Linux does not have that command."""


@pytest.fixture
def synced(monkeypatch) -> list[str]:
    """The calls that make something durable, as they come."""
    needs_linux("fdatasync")
    calls: list[str] = []
    for name in ("fdatasync", "fsync"):
        monkeypatch.setattr(os, name, lambda _, name=name: calls.append(name))
    return calls


def changed(folder) -> FileDisk:
    disk = FileDisk(folder)
    disk.create("a")
    disk.append("a", b"bytes")
    disk.sync("a")
    disk.sync_directory()
    return disk


def test_linux_syncs_files_with_fdatasync(tmp_path, synced):
    changed(tmp_path).close()
    assert synced == ["fdatasync", "fsync"]


def test_a_system_without_fdatasync_syncs_the_whole_file(tmp_path, synced, monkeypatch):
    monkeypatch.delattr(os, "fdatasync")
    changed(tmp_path).close()
    assert synced == ["fsync", "fsync"]


def on_macos(monkeypatch, result: int) -> list[int]:
    """The commands of fcntl, which answers each with the error `result`, if that is one."""
    commands: list[int] = []

    def answer(_descriptor, command):
        commands.append(command)
        if result:
            raise OSError(result, os.strerror(result))

    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", answer)
    return commands


def test_macos_syncs_with_fullfsync(tmp_path, synced, monkeypatch):
    commands = on_macos(monkeypatch, 0)
    changed(tmp_path).close()
    assert (commands, synced) == ([F_FULLFSYNC] * 2, [])


def test_macos_falls_back_to_fsync_if_fullfsync_is_unsupported(tmp_path, synced, monkeypatch):
    on_macos(monkeypatch, errno.ENOTSUP)
    changed(tmp_path).close()
    assert synced == ["fsync", "fsync"]


def test_an_io_error_in_fullfsync_is_not_retried_with_fsync(tmp_path, synced, monkeypatch):
    on_macos(monkeypatch, errno.EIO)
    with pytest.raises(StorageError, match="that disk is failing"):
        changed(tmp_path)
    assert synced == []


def test_without_posix_fallocate_the_reserve_is_written(tmp_path, monkeypatch):
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    disk = FileDisk(tmp_path)
    disk.reserve(3 << 20)
    assert disk.reserve_bytes() == 3 << 20
    assert (tmp_path / "reserve").stat().st_blocks * 512 >= 3 << 20
    disk.close()
