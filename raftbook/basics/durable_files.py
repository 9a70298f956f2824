"""Writes files so that they survive a power loss. All functions may raise OSError.

Every atomic replacement of a file uses `replacing`. The exception is a node's storage, which takes the same steps on
its `Disk`, because that has reserved space and can be simulated.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from raftbook.basics.systems import NOT_SUPPORTED, ignored, rename_over, sync_bytes, sync_names

DRAFTS: Final = f"*.{'[0-9a-f]' * 8}.new"
"""The glob pattern of the temporary files (drafts) that a crash can leave behind."""


@contextmanager
def replacing(path: Path, *, mode: int | None = None) -> Iterator[Path]:
    """Yields an empty draft, which replaces `path` when the block ends. A crash leaves the old file or the new one.

    The draft gets its permissions before any content is written: `mode` minus the umask, or else the old file's mode
    and group.
    """
    old = path.stat() if mode is None and path.exists() else None
    # Truncate, since a file name has at most 255 bytes.
    draft = path.with_name(f"{path.name[:60]}.{os.urandom(4).hex()}.new")
    draft.touch(mode or (0o666 if old is None else 0o600), exist_ok=False)
    try:
        if old is not None:
            _take_permissions(draft, old)
        with draft.open("rb+") as file:
            yield draft
            with ignored(NOT_SUPPORTED):
                sync_bytes(file.fileno())
        rename_over(draft, path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
    _sync_name_of(path)


def _take_permissions(draft: Path, old: os.stat_result) -> None:
    mode = stat.S_IMODE(old.st_mode)
    if draft.stat().st_gid != old.st_gid:
        try:
            os.chown(draft, -1, old.st_gid)
        except OSError:
            # The new file cannot get the old file's group, since the user is not a member. So give the file's group no
            # more rights than other users have.
            mode &= ~stat.S_IRWXG | (mode & stat.S_IRWXO) << 3
    with ignored((*NOT_SUPPORTED, errno.EPERM)):  # FAT has no permissions.
        draft.chmod(mode)


def write_whole(path: Path, content: bytes, *, mode: int | None = None) -> None:
    """Creates or replaces a file, as `replacing` does."""
    with replacing(path, mode=mode) as draft:
        draft.write_bytes(content)


def make_folder(path: Path, *, mode: int = 0o777) -> None:
    """Creates a folder and its parents where they are missing, and syncs their names."""
    missing = [folder for folder in (path, *path.parents) if not folder.exists()]
    path.mkdir(mode, parents=True, exist_ok=True)
    for folder in missing:
        _sync_name_of(folder)


def _sync_name_of(path: Path) -> None:
    """Syncs the folder of `path`. Does nothing if a network share or a missing read permission prevents that."""
    with ignored((*NOT_SUPPORTED, errno.EACCES)):
        sync_names(path.parent)
