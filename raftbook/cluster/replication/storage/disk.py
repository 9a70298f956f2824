"""The file operations on a node's folder, and their guarantees of durability.

`Disk` is what the write-ahead log and the snapshot store know of a file system: flat names in one folder,
bytes that are written at the end or over zeros, and two kinds of sync. `FileDisk` is the real one; the simulator has
another that loses and tears what was not synced. Code that only reads uses a `ReadableDisk`, such as the one in
offline/node_folder.py. The contract between them is POSIX's, read strictly:

- bytes that were written or cut are durable only after `sync` of that file; until then a crash may keep any
  part of them, in any order, and leave holes of other bytes;
- a name that was created, renamed or removed is durable only after `sync_directory`; a rename is atomic.

After a failed `sync` the file's contents are unknown: Linux may drop the dirty pages, and report success the next time.
So a StorageError from a write or a sync must end the process. The next process may still read bytes that never reached
the disk, and a sync would not reveal it. Therefore it copies unconfirmed records to a new file. File names are safer,
since file systems journal them: if a `sync_directory` fails and a later one succeeds, all names are durable. A full
disk need not end the process: StorageFullError means that nothing was changed.

**The reserve** is a file that only occupies space. A node must be able to write its term, its vote and work in progress
even on a full disk. Such writes pass `may_use_reserve`, which shrinks the reserve as needed. It shrinks in small steps,
so that whatever filled the disk cannot take all of it at once. storage_space.py refills it.
"""

import errno
import os
import shutil
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Literal, Protocol

from raftbook.basics.systems import (
    BINARY,
    CAN_FORK,
    NOT_SUPPORTED,
    allocated_bytes,
    ignored,
    lacks_inodes,
    lock,
    read_at,
    rename_over,
    sync_bytes,
    sync_names,
    write_at,
)
from raftbook.errors import DataFolderError, StorageError, StorageFullError

Durability = Literal["fsync", "os"]

RESERVE_STEP_BYTES: Final = 1024 * 1024
"""The smallest step by which the reserve shrinks."""

_LOCK_NAME: Final = "lock"
_RESERVE_NAME: Final = "reserve"
_PAGE_BYTES: Final = 4096

_FILE_MODE: Final = 0o600
_FOLDER_MODE: Final = 0o700

NO_ROOM: Final = (errno.ENOSPC, errno.EDQUOT)

_ADVICE: Final = {
    errno.ENOSPC: "free some space on that disk, then start the node again",
    errno.EDQUOT: "raise the disk quota of this user, then start the node again",
    errno.EACCES: "give the user who runs the node read and write access to this folder",
    errno.EPERM: "give the user who runs the node read and write access to this folder",
    errno.EROFS: "mount that file system for writing, or choose another data_dir",
    errno.EIO: "that disk is failing; move the node to another disk and run `raftbook node rebuild`",
    errno.ENOENT: "something else removed the file; run `raftbook node rebuild`",
    errno.ENOTDIR: "choose a data_dir that is a folder",
    errno.EMFILE: "raise the limit of open files (ulimit -n)",
}


def refusal(action: str, place: object, error: OSError) -> StorageError:
    """Turns an OSError into a StorageError with advice for the operator: "cannot `action` `place`: ..."."""
    advice = _ADVICE.get(error.errno or 0, "check that disk and folder, then start the node again")
    if error.errno == errno.ENOSPC and lacks_inodes(Path(str(place)).parent):
        advice = "that disk has no free inodes (see `df -i`), so delete many small files there, but none of the node"
    kind = StorageFullError if error.errno in NO_ROOM else StorageError
    return kind(f"cannot {action} {place}: {error.strerror}; {advice}")


class ReadableDisk(Protocol):
    """Read access to the files of one folder. Names are plain file names, and every failure is a StorageError."""

    def path(self, name: str) -> str:
        """Returns the file's path, for messages to the operator."""

    def names(self) -> list[str]:
        """Returns the sorted names of all files in the folder, except the lock and the reserve."""

    def size(self, name: str) -> int:
        """Returns the file's length in bytes."""

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        """Reads `size_bytes` from `offset`, or all the rest if None. Returns fewer only at the end of the file."""


class Disk(ReadableDisk, Protocol):
    """Read and write access to a node's folder."""

    def create(self, name: str, *, may_use_reserve: bool = False) -> None:
        """Creates an empty file, which must not exist yet. After a StorageFullError, no file was created."""

    def append(self, name: str, data: bytes, *, may_use_reserve: bool = False) -> None:
        """Writes all of `data` at the end of an existing file.

        After a StorageFullError, the file has its old length again. A crash may still leave a part of `data` in it, as
        with any append that was not synced.
        """

    def write(self, name: str, offset: int, data: bytes, *, may_use_reserve: bool = False) -> None:
        """Writes `data` at `offset`, which must be the end of the file, or be followed only by zeros.

        After a StorageFullError, the file ends at `offset`. Some file systems need room even to replace zeros.
        """

    def append_zeros(self, name: str, size_bytes: int) -> None:
        """Appends zeros, to preallocate space for later small writes. Never uses the reserve."""

    def sync(self, name: str) -> None:
        """Returns when the file's bytes and length are durable."""

    def truncate(self, name: str, size_bytes: int) -> None:
        """Cuts the file to `size_bytes`."""

    def rename(self, old: str, new: str) -> None:
        """Renames a file atomically, replacing any existing file named `new`."""

    def remove(self, name: str) -> None:
        """Removes a file, which must exist."""

    def sync_directory(self) -> None:
        """Returns when every creation, rename and removal so far is durable."""

    def free_bytes(self) -> int:
        """Returns the free space that the node may use, not counting the reserve."""

    def reserve(self, size_bytes: int) -> None:
        """Resizes the reserve. Leaves it unchanged if the disk has no room for that."""

    def reserve_bytes(self) -> int:
        """Returns the current size of the reserve."""

    def lock(self) -> None:
        """Locks the folder for this process. Raises DataFolderError if another process has locked it."""

    def close(self) -> None:
        """Closes all open files, and releases the lock."""


def discard(disk: Disk, *names: str) -> None:
    """Removes those of these files that exist."""
    for name in names:
        if name in disk.names():
            disk.remove(name)


def replace_file(disk: Disk, name: str, data: bytes, *, temporary: str = "", may_use_reserve: bool = False) -> None:
    """Writes a whole file durably, or leaves the old one. It goes through the file `temporary`, or NAME.new."""
    temporary = temporary or f"{name}.new"
    discard(disk, temporary)
    disk.create(temporary, may_use_reserve=may_use_reserve)
    disk.append(temporary, data, may_use_reserve=may_use_reserve)
    disk.sync(temporary)
    disk.rename(temporary, name)
    disk.sync_directory()


class FileDisk:
    """A Disk on the real file system. The folder is created if it is missing.

    With `durability` "os" instead of "fsync", both kinds of sync do nothing. The data then survive a kill, but not a
    loss of power. Only their owner can read the files (mode 0600).

    Threads may use different files at once, but not the same file. Only one thread at a time may use the reserve.
    """

    def __init__(self, folder: Path | str, durability: Durability = "fsync") -> None:
        self._folder = Path(folder)
        self._durable = durability == "fsync"
        self._descriptors: dict[str, int] = {}
        self._lock_descriptor: int | None = None
        self._kept: set[str] = set()
        """The files that `lock` has found or `rename` has placed, unless they were removed through this object."""
        with self._explained("create the folder", None):
            self._make_folder()
        with self._explained("read", _RESERVE_NAME):
            self._reserve_bytes = self._found_reserve_bytes()
        _DISKS.add(self)

    def _make_folder(self) -> None:
        """Create the folder and any missing parents. Sync their names, so that they survive a loss of power."""
        made = [folder for folder in (self._folder, *self._folder.parents) if not folder.exists()]
        self._folder.mkdir(mode=_FOLDER_MODE, parents=True, exist_ok=True)
        for folder in made:
            self._sync_names_in(folder.parent)

    def path(self, name: str) -> str:
        return str(self._folder / name)

    def names(self) -> list[str]:
        with self._explained("list", None):
            files = [entry.name for entry in os.scandir(self._folder) if entry.is_file()]
            return sorted(name for name in files if name not in (_LOCK_NAME, _RESERVE_NAME))

    def size(self, name: str) -> int:
        with self._explained("read", name):
            return self._at(name).stat().st_size

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        with self._explained("read", name), self._at(name).open("rb") as file:
            file.seek(offset)
            return file.read(-1 if size_bytes is None else size_bytes)

    def create(self, name: str, *, may_use_reserve: bool = False) -> None:
        def make() -> None:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | BINARY
            self._descriptors[name] = os.open(self._at(name), flags, _FILE_MODE)

        with self._explained("create", name):
            self._make_room_for(make, lambda: 0, may_use_reserve=may_use_reserve)

    def append(self, name: str, data: bytes, *, may_use_reserve: bool = False) -> None:
        self.write(name, self._end_of(name), data, may_use_reserve=may_use_reserve)

    def append_zeros(self, name: str, size_bytes: int) -> None:
        start = self._end_of(name)
        try:
            # Write page by page: Linux caches a large write in large pieces, and each later sync would handle a whole
            # piece.
            offset, end = start, start + size_bytes
            while offset < end:
                zeros = bytes(min(end - offset, _PAGE_BYTES - offset % _PAGE_BYTES))
                self.write(name, offset, zeros)
                offset += len(zeros)
        except StorageFullError:
            self.truncate(name, start)
            raise

    def _end_of(self, name: str) -> int:
        with self._explained("write", name):
            return os.lseek(self._open(name), 0, os.SEEK_END)

    def write(self, name: str, offset: int, data: bytes, *, may_use_reserve: bool = False) -> None:
        # Fast path: one write nearly always suffices, and an order waits for it. The retry logic would double the time.
        try:
            size_bytes = write_at(self._open(name), data, offset)
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise refusal("write", self._at(name), error) from error
            size_bytes = 0
        if size_bytes < len(data):
            self._write_rest(name, offset, data, size_bytes, may_use_reserve=may_use_reserve)

    def _write_rest(self, name: str, offset: int, data: bytes, written_bytes: int, *, may_use_reserve: bool) -> None:
        left = memoryview(data)[written_bytes:]

        def write() -> None:
            nonlocal left
            # Write the rest. A signal can cause a short write too, but only a full disk makes the retry fail.
            while left:
                left = left[write_at(descriptor, left, offset + len(data) - len(left)) :]

        with self._explained("write", name):
            descriptor = self._open(name)
            try:
                self._make_room_for(write, lambda: len(left), may_use_reserve=may_use_reserve)
            except OSError as error:
                if error.errno in NO_ROOM and os.fstat(descriptor).st_size > offset:
                    os.ftruncate(descriptor, offset)
                raise

    def sync(self, name: str) -> None:
        if self._durable:
            try:
                sync_bytes(self._open(name))
            except OSError as error:
                raise refusal("sync", self._at(name), error) from error

    def truncate(self, name: str, size_bytes: int) -> None:
        with self._explained("cut", name):
            os.ftruncate(self._open(name), size_bytes)

    def rename(self, old: str, new: str) -> None:
        self._forget(old)  # Close the file first: not every system renames or removes an open file.
        self._forget(new)
        self._kept.discard(old)
        with self._explained("rename", old):
            rename_over(self._at(old), self._at(new))
        self._kept.add(new)

    def remove(self, name: str) -> None:
        self._forget(name)
        self._kept.discard(name)
        with self._explained("remove", name):
            self._at(name).unlink()

    def check_files(self, choose: Callable[[list[str]], list[str]]) -> None:
        """Raises StorageError if something else has removed a chosen file, or has replaced the whole folder.

        `choose` gets the sorted names of the files that should be there. Writes to an open file go on without an error
        after its removal, but the next start would lack them. This needs no free descriptor.
        """
        with self._explained("check", None), ignored((errno.ENOENT,)):
            for name in choose(sorted(self._kept)):
                try:
                    self._at(name).stat()
                except FileNotFoundError:
                    if name in self._kept:  # Another thread may just have removed it.
                        raise StorageError(f"{self._at(name)} was deleted or moved while the node ran") from None
            locked = self._lock_descriptor
            if locked is not None and not os.path.samestat(os.fstat(locked), self._at(_LOCK_NAME).stat()):
                raise StorageError(f"{self._folder} was replaced while the node ran")

    def sync_directory(self) -> None:
        with self._explained("sync the folder", None):
            self._sync_names_in(self._folder)

    def _sync_names_in(self, folder: Path) -> None:
        if self._durable:
            sync_names(folder)

    def free_bytes(self) -> int:
        with self._explained("measure", None):
            return shutil.disk_usage(self._folder).free

    def reserve(self, size_bytes: int) -> None:
        held_bytes = self._reserve_bytes
        if size_bytes == held_bytes:
            return
        with self._explained("allocate", _RESERVE_NAME):
            descriptor = os.open(self._at(_RESERVE_NAME), os.O_WRONLY | os.O_CREAT | BINARY, _FILE_MODE)
            try:
                os.ftruncate(descriptor, min(size_bytes, held_bytes))
                if size_bytes > held_bytes and not _allocate(descriptor, held_bytes, size_bytes):
                    os.ftruncate(descriptor, held_bytes)
                self._reserve_bytes = os.fstat(descriptor).st_size
            finally:
                os.close(descriptor)

    def reserve_bytes(self) -> int:
        return self._reserve_bytes

    def _found_reserve_bytes(self) -> int:
        """Returns the size of an existing reserve file. Only allocated blocks count, since a copy may be sparse."""
        try:
            status = self._at(_RESERVE_NAME).stat()
        except FileNotFoundError:
            return 0
        return allocated_bytes(status)

    def _make_room_for(
        self, operation: Callable[[], None], missing_bytes: Callable[[], int], *, may_use_reserve: bool
    ) -> None:
        """Runs `operation`. If the disk is full and `may_use_reserve`, shrinks the reserve and retries."""
        while True:
            try:
                operation()
            except OSError as error:
                if error.errno not in NO_ROOM or not may_use_reserve or not self._reserve_bytes:
                    raise
                self.reserve(max(0, self._reserve_bytes - max(missing_bytes(), RESERVE_STEP_BYTES)))
            else:
                return

    def lock(self) -> None:
        assert self._lock_descriptor is None, "the folder is already locked by this object"
        with self._explained("lock", _LOCK_NAME):
            descriptor = os.open(self._at(_LOCK_NAME), os.O_RDWR | os.O_CREAT | BINARY, _FILE_MODE)
            try:
                lock(descriptor)
            except BlockingIOError:
                holder = read_at(descriptor, 20, 0).decode("ascii", "replace").strip()
                os.close(descriptor)
                raise DataFolderError(
                    f"{self._folder} is in use by another process{f' ({holder})' if holder else ''}; stop "
                    "that process, or give this node another --data-dir"
                ) from None
            # The process id has a fixed length, so that later starts can overwrite it even on a full disk.
            write_at(descriptor, b"%-10d\n" % os.getpid(), 0)
            self._lock_descriptor = descriptor
        self._kept.update(self.names())

    def close(self) -> None:
        for name in list(self._descriptors):
            self._forget(name)
        if self._lock_descriptor is not None:
            os.close(self._lock_descriptor)
            self._lock_descriptor = None

    def _at(self, name: str) -> Path:
        assert name == Path(name).name, f"{name!r} is not a plain file name"
        return self._folder / name

    def _open(self, name: str) -> int:
        if name not in self._descriptors:
            self._descriptors[name] = os.open(self._at(name), os.O_WRONLY | BINARY)
        return self._descriptors[name]

    def _forget(self, name: str) -> None:
        descriptor = self._descriptors.pop(name, None)
        if descriptor is not None:
            os.close(descriptor)

    @contextmanager
    def _explained(self, action: str, name: str | None) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise refusal(action, self._folder if name is None else self._folder / name, error) from error


_DISKS: Final[weakref.WeakSet[FileDisk]] = weakref.WeakSet()


def _forget_descriptors_in_child() -> None:
    """Closes the descriptors that a forked child has inherited. The child opens the files that it needs itself.

    This matters most for the lock, which lasts while any process has it open. A surviving child would otherwise lock a
    restarted node out of its folder. The parent's descriptors stay open.
    """
    for disk in _DISKS:
        disk.close()


if CAN_FORK:
    os.register_at_fork(after_in_child=_forget_descriptors_in_child)


_WRITTEN_AT_ONCE: Final = 1024 * 1024


def _allocate(descriptor: int, start: int, end: int) -> bool:
    """Extends the file from `start` to `end` with allocated blocks. Returns False if the disk has no room."""
    try:
        if hasattr(os, "posix_fallocate"):
            with ignored(NOT_SUPPORTED):
                os.posix_fallocate(descriptor, start, end - start)
                return True
        while start < end:
            start += write_at(descriptor, bytes(min(end - start, _WRITTEN_AT_ONCE)), start)
    except OSError as error:
        if error.errno not in NO_ROOM:
            raise
        return False
    return True
