"""A disk in memory that separates synced from unsynced data, and fails as real disks do.

Only its settings and the `Random` that is passed in decide what happens, so a seed reproduces every fault:

| fault | how to cause it |
|---|---|
| power loss: unsynced writes are lost, whole or in part, and torn at any byte | `fail_after`, then `lose_power` |
| the process is killed before a certain operation; no data is lost | raise from `on_operation` |
| the disk is full, so a write is cut short | `capacity_bytes` |
| an operation fails with an I/O error | `error_after` |
| a failed sync loses its data, although the next sync succeeds | `error_after`, then `drop_caches` |
| a stored bit flips | `rot` |
| a file is replaced or deleted | `put`, `vanish` |
"""

import copy
import errno
import os
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random
from typing import Final, Literal

from raftbook.cluster.replication.storage.disk import RESERVE_STEP_BYTES, refusal
from raftbook.errors import StorageError

Operation = Literal["create", "append", "overwrite", "sync", "truncate", "rename", "remove", "sync_directory"]

_BOUNDLESS_BYTES: Final = 1 << 40


class PowerLossError(Exception):
    """Raised when the power fails during an operation. Call `lose_power` to bring the disk back."""


_Write = tuple[int, bytes | None]
"""A pending write as (offset, bytes), or a truncation as (size, None)."""


@dataclass(slots=True)
class _File:
    """A file. `current` is what a reader sees, `durable` is on the disk, and `unsynced` has the pending writes.

    Normally `current` is `durable` with `unsynced` applied. A failed sync breaks that: Linux marks the pages as clean
    although they never reached the disk, and no later sync writes them.
    """

    durable: bytearray = field(default_factory=bytearray)
    current: bytearray = field(default_factory=bytearray)
    unsynced: list[_Write] = field(default_factory=list)

    def write(self, offset: int, data: bytes) -> None:
        self.unsynced.append((offset, data))
        self.current[offset : offset + len(data)] = data

    def cut(self, size_bytes: int) -> None:
        self.unsynced.append((size_bytes, None))
        del self.current[size_bytes:]

    def sync(self) -> None:
        """Makes the writes since the last sync attempt durable. O(bytes written since)."""
        _replay(self.durable, self.unsynced)
        self.unsynced.clear()

    def read_again(self) -> None:
        """Drops the cache: a reader then sees the durable data and the pending writes."""
        self.current = bytearray(self.durable)
        _replay(self.current, self.unsynced)

    def lose_power(self, random: Random) -> None:
        """Keeps a random part of each unsynced write: all, nothing, its beginning, or some pieces."""
        for offset, written in self.unsynced:
            if written is None:
                if random.random() < 0.5:
                    del self.durable[offset:]
                continue
            survived = _surviving_parts(len(written), random)
            _replay(self.durable, [(offset + start, written[start:end]) for start, end in survived])
        self.unsynced.clear()
        self.read_again()


def _replay(data: bytearray, writes: Iterable[_Write]) -> None:
    for offset, written in writes:
        if written is None:
            del data[offset:]
            continue
        # A hole before the write reads as zeros.
        data += bytes(max(0, offset - len(data)))
        data[offset : offset + len(written)] = written


def _surviving_parts(size_bytes: int, random: Random) -> list[tuple[int, int]]:
    fate = random.randrange(4)
    if fate == 0 or size_bytes == 0:
        return []
    if fate == 1:
        return [(0, size_bytes)]
    if fate == 2:
        return [(0, random.randrange(size_bytes))]
    cuts = sorted({0, size_bytes, *(random.randrange(size_bytes) for _ in range(4))})
    return [part for part in pairwise(cuts) if random.random() < 0.6]


class SimulatedDisk:
    """Implements raftbook.cluster.replication.storage.disk.Disk."""

    def __init__(self) -> None:
        self._files: dict[str, _File] = {}
        self._durable_files: dict[str, _File] = {}
        self._name_changes: list[_NameChange] = []
        self._reserve_bytes = 0
        self.fail_after: int | None = None
        """How many more modifying operations succeed. The next raises PowerLossError, but may still take effect."""
        self.capacity_bytes: int | None = None
        """The space for all files and the reserve; None for no limit. It may change at any time."""
        self.error_after: dict[Operation, int] = {}
        """Maps a kind of operation to how many more succeed before one fails with an I/O error. It fails only once."""
        self.on_operation: Callable[[Operation, str], None] | None = None
        """Called before each modifying operation, with the operation and the file's name ("" for sync_directory). If it
        raises, the operation is not done. This is how the simulator kills a process.
        """
        self.operation_counts: Counter[str] = Counter()
        """The number of operations begun, by kind, including failed ones."""
        self.sync_count = 0
        self.is_damaged = False
        """Whether `rot`, `put` or `vanish` has ever changed a file."""

    # Faults.

    def lose_power(self, random: Random) -> None:
        """Restarts the disk after a power loss. `random` decides which unsynced work has survived."""
        self.fail_after = None
        files = dict(self._durable_files)
        for change in self._name_changes:
            if random.random() >= 0.5:
                _rename(files, change)
        self._files, self._durable_files, self._name_changes = files, dict(files), []
        # Sorted by name, so that the same seed always tears the same writes.
        for name in sorted(files):
            files[name].lose_power(random)

    def drop_caches(self) -> None:
        """Drops the page cache, as the system may at any time. This loses the bytes of a failed sync."""
        for file in self._files.values():
            file.read_again()

    def rot(
        self, random: Random, names: Iterable[str], extent: Callable[[str, bytes], int] = lambda _name, data: len(data)
    ) -> str | None:
        """Flips one stored bit in one of these files. Returns a description, or None if no file has a durable byte.

        `extent` returns how many of a file's leading durable bytes may be hit.
        """
        sizes = {name: extent(name, bytes(self._files[name].durable)) for name in sorted(names) if name in self._files}
        candidates = [name for name, size in sizes.items() if size]
        if not candidates:
            return None
        name = random.choice(candidates)
        position, bit = random.randrange(sizes[name]), random.randrange(8)
        file = self._files[name]
        self.is_damaged = True
        file.durable[position] ^= 1 << bit
        if position < len(file.current):
            file.current[position] ^= 1 << bit
        return f"bit {bit} of byte {position} of {self.path(name)} flipped"

    def put(self, name: str, data: bytes) -> None:
        """Damages the disk by replacing a file's content, unnoticed by the node."""
        self.is_damaged = True
        self._files[name] = self._durable_files[name] = _File(bytearray(data), bytearray(data))

    def vanish(self, name: str) -> None:
        """Deletes a file, unnoticed by the node."""
        self.is_damaged = True
        del self._files[name]
        self._durable_files.pop(name, None)

    # Inspection.

    def clone(self) -> SimulatedDisk:
        """Returns a copy with the same state and fault settings, but without `on_operation`. O(bytes)."""
        watcher, self.on_operation = self.on_operation, None
        try:
            return copy.deepcopy(self)
        finally:
            self.on_operation = watcher

    def contents(self) -> dict[str, bytes]:
        """Returns {file name: content}, including unsynced writes."""
        return {name: bytes(file.current) for name, file in self._files.items()}

    def is_unsynced(self, part: bytes) -> bool:
        """Whether a write with these bytes still waits for a sync."""
        return any(data and part in data for file in self._files.values() for _, data in file.unsynced)

    def used_bytes(self) -> int:
        return self._reserve_bytes + sum(len(file.current) for file in self._files.values())

    # The methods of raftbook.cluster.replication.storage.disk.Disk.

    def path(self, name: str) -> str:
        return f"/simulated/{name}"

    def names(self) -> list[str]:
        return sorted(self._files)

    def size(self, name: str) -> int:
        return len(self._files[name].current)

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        end = None if size_bytes is None else offset + size_bytes
        return bytes(self._files[name].current[offset:end])

    def create(self, name: str, *, may_use_reserve: bool = False) -> None:
        assert name not in self._files
        self._begin("create", name)
        # Creating a file fails on a completely full disk, although an empty file takes no space here.
        if self._room_for(1, may_use_reserve=may_use_reserve) < 1:
            raise self._refusal("create", name, errno.ENOSPC)
        self._files[name] = _File()
        self._change_name(name, name, self._files[name])

    def append(self, name: str, data: bytes, *, may_use_reserve: bool = False) -> None:
        self.write(name, self.size(name), data, may_use_reserve=may_use_reserve)

    def append_zeros(self, name: str, size_bytes: int) -> None:
        self.append(name, bytes(size_bytes))

    def write(self, name: str, offset: int, data: bytes, *, may_use_reserve: bool = False) -> None:
        file = self._files[name]
        zero_bytes = len(file.current) - offset
        assert zero_bytes >= 0, f"{name} ends before byte {offset}"
        assert file.current.endswith(bytes(zero_bytes)), f"{name} does not have only zeros from byte {offset} on"
        operation: Operation = "overwrite" if zero_bytes else "append"
        self._begin(operation, name, "write", lambda: file.write(offset, data[: len(data) // 2]))
        room_bytes = zero_bytes + self._room_for(max(0, len(data) - zero_bytes), may_use_reserve=may_use_reserve)
        file.write(offset, data[:room_bytes])
        if room_bytes < len(data):
            file.cut(offset)
        self._spend()
        if room_bytes < len(data):
            raise self._refusal("write", name, errno.ENOSPC)

    def sync(self, name: str) -> None:
        file = self._files[name]
        self._begin("sync", name, if_it_fails=file.unsynced.clear)
        self._spend()
        file.sync()
        self.sync_count += 1

    def truncate(self, name: str, size_bytes: int) -> None:
        self._begin("truncate", name, "cut")
        self._files[name].cut(size_bytes)
        self._spend()

    def rename(self, old: str, new: str) -> None:
        self._begin("rename", old)
        self._files[new] = self._files.pop(old)
        self._change_name(old, new, self._files[new])

    def remove(self, name: str) -> None:
        self._begin("remove", name)
        del self._files[name]
        self._change_name(name, None, None)

    def sync_directory(self) -> None:
        # Unlike file contents, creations, renames and removals survive a failed sync, and can be synced again.
        self._begin("sync_directory", "", "sync the folder")
        self._spend()
        for change in self._name_changes:
            _rename(self._durable_files, change)
        self._name_changes.clear()

    def free_bytes(self) -> int:
        return _BOUNDLESS_BYTES if self.capacity_bytes is None else max(0, self.capacity_bytes - self.used_bytes())

    def reserve(self, size_bytes: int) -> None:
        if size_bytes - self._reserve_bytes <= self.free_bytes():
            self._reserve_bytes = size_bytes

    def reserve_bytes(self) -> int:
        return self._reserve_bytes

    def lock(self) -> None:
        pass

    def close(self) -> None:
        pass

    # ----------------------------------------------------------------

    def _begin(
        self,
        operation: Operation,
        name: str,
        action: str | None = None,
        if_it_fails: Callable[[], None] = lambda: None,
    ) -> None:
        """Starts an operation, and raises if it is due to fail. On an I/O error, it first calls `if_it_fails`."""
        self.operation_counts[operation] += 1
        if self.on_operation is not None:
            self.on_operation(operation, name)
        if operation in self.error_after:
            self.error_after[operation] -= 1
            if self.error_after[operation] < 0:
                del self.error_after[operation]
                if_it_fails()
                raise self._refusal(action or operation, name, errno.EIO)

    def _spend(self) -> None:
        if self.fail_after is not None:
            if self.fail_after <= 0:
                raise PowerLossError
            self.fail_after -= 1

    def _change_name(self, old: str, new: str | None, file: _File | None) -> None:
        self._name_changes.append((old, new, file))
        self._spend()

    def _room_for(self, size_bytes: int, *, may_use_reserve: bool) -> int:
        """Returns how many of `size_bytes` fit on the disk. `may_use_reserve` frees reserved space if needed."""
        while (missing_bytes := size_bytes - self.free_bytes()) > 0 and may_use_reserve and self._reserve_bytes:
            self._reserve_bytes = max(0, self._reserve_bytes - max(missing_bytes, RESERVE_STEP_BYTES))
        return min(size_bytes, size_bytes - missing_bytes)

    def _refusal(self, action: str, name: str, number: int) -> StorageError:
        return refusal(action, self.path(name), OSError(number, os.strerror(number)))


_NameChange = tuple[str, str | None, _File | None]
"""(name, new name, file). Equal names mean a creation, and no new name means a removal."""


def _rename(files: dict[str, _File], change: _NameChange) -> None:
    old, new, file = change
    if new is None:
        files.pop(old, None)
    elif file is not None:
        if files.get(old) is file:
            files.pop(old)
        files[new] = file
