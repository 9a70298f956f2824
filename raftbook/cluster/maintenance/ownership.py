"""Gives the files that root has written in a node's folder to the user of the node.

Under systemd, only root can reach that folder. So root rebuilds, recovers and restores the node.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from raftbook.errors import StorageError


@contextmanager
def keeping_owner(folder: Path) -> Iterator[None]:
    """Afterwards, root's files in `folder` belong to its earlier owner, or else to the owner of its parent.

    This holds also if the block fails. It does nothing unless root runs it.
    Raises StorageError if an owner cannot be changed.
    """
    owner = _owner_of(folder) if os.geteuid() == 0 else None
    try:
        yield
    finally:
        if owner is not None and folder.is_dir():
            _give(folder, owner.st_uid, owner.st_gid)


def _owner_of(folder: Path) -> os.stat_result | None:
    for place in (folder, folder.parent):
        with suppress(OSError):
            if (status := place.stat()).st_uid != 0:
                return status
    return None


def _give(folder: Path, user: int, group: int) -> None:
    """Follows no link, since the user could point one at any file of root."""
    try:
        for _, _, names, descriptor in os.fwalk(folder):
            for name in (*names, "."):
                with suppress(FileNotFoundError):  # A running node has removed it.
                    status = os.lstat(name, dir_fd=descriptor)
                    if status.st_uid == 0 and (stat.S_ISDIR(status.st_mode) or status.st_nlink == 1):
                        os.chown(name, user, group, dir_fd=descriptor, follow_symlinks=False)
    except OSError as error:
        raise StorageError(
            f"cannot give {folder} to the user of the node: {error.strerror}; run `chown -R {user}:{group} {folder}`"
        ) from error
