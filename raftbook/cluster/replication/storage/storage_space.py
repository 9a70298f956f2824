"""Measures a node's free disk space, and refills its reserve. member/free_space.py acts on the figures.

Two sizes, both from `storage_reserve_bytes` of the configuration:

- the *margin*: with less free space than this, a node counts as full. It refuses submissions (`storage_full`), gets no
  more entries, and transfers leadership if it leads. It still serves reads, and keeps its vote.
- the *reserve file* (disk.py), as large as the margin but at most 64 MiB. It provides space for unavoidable writes
  (terms, votes, entries in flight) when the file system has none left.

The margin keeps the node from filling the disk itself. The reserve helps when other programs fill it. After a node has
used its reserve, it counts as full until the reserve is refilled. The reported free space is not enough for that
decision, since it may ignore a quota.

A node that starts on a full disk lends most of its reserve file for a while. The history needs free space to open its
file, and to shrink it.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from raftbook.cluster.replication.storage.disk import RESERVE_STEP_BYTES, Disk

DEFAULT_MARGIN_BYTES: Final = 256 * 1024 * 1024
MAX_RESERVE_FILE_BYTES: Final = 64 * 1024 * 1024
_STEPS_IN_MARGIN: Final = 64
"""The disk is measured this many times while the log grows by the size of the margin."""


class StorageFigures(NamedTuple):
    """The free space of the file system, and the size of the reserve file."""

    free_bytes: int
    reserve_bytes: int


def low_disk_bytes(margin_bytes: int) -> int:
    """The free space below which a one-node cluster refuses new orders. It takes cancels down to `margin_bytes`."""
    return margin_bytes + margin_bytes // 2


def reserve_file_bytes(margin_bytes: int) -> int:
    """Returns the target size of the reserve file."""
    return min(margin_bytes, MAX_RESERVE_FILE_BYTES)


def lendable_bytes(figures: StorageFigures, margin_bytes: int) -> int:
    """The bytes of the reserve file that a node frees for its history if it starts on a full disk.

    The rest of the file is kept for writing terms and votes.
    """
    return max(0, figures.reserve_bytes - max(RESERVE_STEP_BYTES, reserve_file_bytes(margin_bytes) // 4))


def keep_reserve(disk: Disk, margin_bytes: int) -> StorageFigures:
    """Refills the reserve with at most half of the free space, and returns the figures. Blocks, usually for a few µs.

    Raises StorageError if the disk fails for another reason than being full.
    """
    wanted_bytes = reserve_file_bytes(margin_bytes)
    held_bytes = disk.reserve_bytes()
    if held_bytes < wanted_bytes:
        # Leave half of the free space for other programs. Grow the reserve only to its full size or by at least
        # `RESERVE_STEP_BYTES`, so that not every call resizes the file.
        affordable_bytes = min(wanted_bytes, held_bytes + disk.free_bytes() // 2)
        if affordable_bytes == wanted_bytes or affordable_bytes >= held_bytes + RESERVE_STEP_BYTES:
            disk.reserve(affordable_bytes)
    return StorageFigures(disk.free_bytes(), disk.reserve_bytes())


class DiskWatch:
    """Decides when to measure the disk: on request, and after writes that may have changed the figures.

    Only the thread that currently writes the log may use it, but any thread may set `is_due`.
    """

    def __init__(self, disk: Disk, margin_bytes: int, check_files: Callable[[], None] = lambda: None) -> None:
        """`check_files` runs before each measurement, and may raise StorageError."""
        self._check_files = check_files
        self.is_due = True
        """Set it to force a measurement after the next write."""
        self.is_lending = False
        """True while part of the reserve is lent to the history, and so not refilled. Any thread may clear it."""
        self._disk = disk
        self._margin_bytes = margin_bytes
        self._step_bytes = margin_bytes // _STEPS_IN_MARGIN
        self._log_bytes = 0
        self._reserve_bytes = 0

    def lend_if_full(self) -> None:
        figures = StorageFigures(self._disk.free_bytes(), self._disk.reserve_bytes())
        if figures.reserve_bytes >= RESERVE_STEP_BYTES and self._is_out(figures):
            self._disk.reserve(figures.reserve_bytes - lendable_bytes(figures, self._margin_bytes))
            self.is_lending = True

    def _is_out(self, figures: StorageFigures) -> bool:
        """Whether refilling the reserve file would leave less free space than that file's full size.

        The node then counts as full whether or not the reserve is refilled.
        """
        whole_bytes = reserve_file_bytes(self._margin_bytes)  # The file is larger if the setting was lowered.
        return figures.free_bytes + min(figures.reserve_bytes, whole_bytes) < 2 * whole_bytes

    def measure(self, log_bytes: int) -> StorageFigures:
        """Runs `keep_reserve` unless the reserve is lent, and remembers the log's size at this measurement."""
        self._check_files()
        self.is_due = False
        figures = StorageFigures(self._disk.free_bytes(), self._disk.reserve_bytes()) if self.is_lending else None
        if figures is None or not self._is_out(figures):
            self.is_lending = False
            figures = keep_reserve(self._disk, self._margin_bytes)
        self._log_bytes, self._reserve_bytes = log_bytes, figures.reserve_bytes
        return figures

    def is_outdated(self, log_bytes: int) -> bool:
        """Whether to measure again: on request, or because the log's size or the reserve has changed. No I/O."""
        grown_bytes = abs(log_bytes - self._log_bytes)
        return self.is_due or grown_bytes >= self._step_bytes or self._disk.reserve_bytes() != self._reserve_bytes
