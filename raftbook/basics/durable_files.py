"""Writes files so that they survive a loss of power. All functions raise OSError.

Every file that is replaced whole goes through `replacing`. A node's storage takes the same steps on its `Disk`, which
has a reserve and can be simulated.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from raftbook.basics.systems import NOT_SUPPORTED, ignored, rename_over, sync_bytes, sync_names

DRAFTS: Final = f"*.{'[0-9a-f]' * 8}.new"
"""Matches the drafts that a crash leaves behind."""


@contextmanager
def replacing(path: Path, *, mode: int | None = None) -> Iterator[Path]:
    """Yields an empty draft, which replaces `path` when the block ends. A crash leaves the old file or the new one.

    The draft has its permissions before its content: `mode` less the umask, or else the old file's, with its group.
    """
    old = path.stat() if mode is None and path.exists() else None
    draft = path.with_name(f"{path.name[:60]}.{os.urandom(4).hex()}.new")  # A name has at most 255 bytes.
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
        except OSError:  # The user is not in that group. The new group gets no more rights than everybody has.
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
    """Syncs the folder of `path`. That is impossible on some shares, and without the right to list it."""
    with ignored((*NOT_SUPPORTED, errno.EACCES)):
        sync_names(path.parent)
