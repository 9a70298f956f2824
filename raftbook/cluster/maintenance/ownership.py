"""Changes the owner of the files that root has written in a node's folder back to the node's user.

Under systemd, only root can reach that folder, so root runs the node's rebuild, recovery and restore. The node's user
could replace any part of the folder's path meanwhile. So the path is resolved once, before root begins.
"""

import os
import shlex
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from raftbook.errors import StorageError


@contextmanager
def keeping_owner(folder: Path) -> Iterator[None]:
    """Gives root's files in `folder` to the node's user when the block ends or fails. Does nothing unless run as root.

    That user is the folder's owner before the block, or the parent's owner if the folder was missing or root's. Raises
    StorageError if an owner cannot be changed, or if `folder` links to a folder of another user.
    """
    with ExitStack() as opened:
        parent = None
        if os.geteuid() == 0:
            # Ignore a parent that cannot be opened. The `with` block will create it, or report the error.
            with suppress(OSError):
                parent = _open(opened, folder.parent)
        if parent is not None:
            earlier = _earlier_folder(opened, folder.name, parent)
            statuses = (os.fstat(descriptor) for descriptor in (earlier, parent) if descriptor is not None)
            if owner := next((status for status in statuses if status.st_uid != 0), None):
                opened.callback(_give_back, folder, parent, earlier, owner)
        yield


def _open(opened: ExitStack, path: Path | str, parent: int | None = None, flags: int = 0) -> int:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | flags, dir_fd=parent)
    opened.callback(os.close, descriptor)
    return descriptor


def _earlier_folder(opened: ExitStack, name: str, parent: int) -> int | None:
    """Opens the node's folder, if it exists. A user's symlink is followed only if that user owns its target."""
    with suppress(OSError):
        return _open(opened, name, parent, os.O_NOFOLLOW)
    with suppress(OSError):
        target = _open(opened, name, parent)
        if os.fstat(parent).st_uid in (0, os.fstat(target).st_uid):
            return target
    return None


def _give_back(folder: Path, parent: int, earlier: int | None, owner: os.stat_result) -> None:
    """Changes the owner of root's files to `owner`.

    This covers the folder that was opened at the start (`earlier`), and any new folder that now has its name.
    """
    try:
        if earlier is not None:
            _give(earlier, owner)
        with suppress(FileNotFoundError), ExitStack() as opened:
            if earlier is None or not os.path.samestat(os.fstat(earlier), os.stat(folder.name, dir_fd=parent)):
                mode = os.lstat(folder.name, dir_fd=parent).st_mode
                if stat.S_ISLNK(mode):
                    raise _failure(folder, owner, "it is a link to a folder that the user did not own")
                if stat.S_ISDIR(mode):
                    _give(_open(opened, folder.name, parent, os.O_NOFOLLOW), owner)
    except OSError as error:
        raise _failure(folder, owner, error.strerror) from error


def _give(folder: int, owner: os.stat_result) -> None:
    """Changes root's files under `folder` to `owner`. Follows no links, which could point at any of root's files."""
    for _, _, names, descriptor in os.fwalk(dir_fd=folder):
        for name in (*names, "."):
            with suppress(FileNotFoundError):  # Skip a file that a running node has removed.
                status = os.lstat(name, dir_fd=descriptor)
                if status.st_uid == 0 and (stat.S_ISDIR(status.st_mode) or status.st_nlink == 1):
                    os.chown(name, owner.st_uid, owner.st_gid, dir_fd=descriptor, follow_symlinks=False)


def _failure(folder: Path, owner: os.stat_result, reason: str | None) -> StorageError:
    target = shlex.quote(os.path.realpath(folder))
    return StorageError(
        f"cannot give {folder} to the user of the node: {reason}; if {target} is the node's folder, run "
        f"`chown -R {owner.st_uid}:{owner.st_gid} {target}`"
    )
