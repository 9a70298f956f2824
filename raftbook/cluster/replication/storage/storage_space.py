"""How much space a node has on its disk, and how it keeps its reserve. member/free_space.py says what follows from it.

Two sizes, both from `storage_reserve_bytes` of the configuration:

- the *margin*: with less than this free on its file system a node is full. It refuses submissions (`storage_full`), its
  leader sends it no more entries, and as a leader it hands over. Reads go on, and it keeps its vote.
- the *reserve file*, as large as the margin but 64 MiB at the most (disk.py): what the node goes on writing all the
  same (terms, votes, what was on its way) takes its space from there when the file system has none left at all.

The margin keeps the file system from filling up by the node's own doing; the reserve is for what others fill. Once it
was broken into, a node is full until it has been taken back, whatever the file system says is free: that may be a quota
away from the truth.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from raftbook.cluster.replication.storage.disk import RESERVE_STEP_BYTES, Disk

DEFAULT_MARGIN_BYTES: Final = 256 * 1024 * 1024
MAX_RESERVE_FILE_BYTES: Final = 64 * 1024 * 1024
_STEPS_IN_MARGIN: Final = 64
"""How often the disk is measured while the log fills what the margin is."""


class StorageFigures(NamedTuple):
    """What is free on the file system, and what the reserve file holds of it besides."""

    free_bytes: int
    reserve_bytes: int


def reserve_file_bytes(margin_bytes: int) -> int:
    """How large the reserve file is meant to be."""
    return min(margin_bytes, MAX_RESERVE_FILE_BYTES)


def keep_reserve(disk: Disk, margin_bytes: int) -> StorageFigures:
    """Take the reserve back as far as half of what is free allows, then measure. Blocks; a few µs as a rule.

    StorageError: the disk refuses for another reason than being full.
    """
    wanted_bytes = reserve_file_bytes(margin_bytes)
    held_bytes = disk.reserve_bytes()
    if held_bytes < wanted_bytes:
        # Half, so that others on the same file system can still move; in steps, so that it is not tried all the time.
        affordable_bytes = min(wanted_bytes, held_bytes + disk.free_bytes() // 2)
        if affordable_bytes == wanted_bytes or affordable_bytes >= held_bytes + RESERVE_STEP_BYTES:
            disk.reserve(affordable_bytes)
    return StorageFigures(disk.free_bytes(), disk.reserve_bytes())


class DiskWatch:
    """When a node measures its disk: when it is asked to, and after a write that may have changed something.

    Belongs to whoever writes the log at the moment; any thread may set `is_due`.
    """

    def __init__(self, disk: Disk, margin_bytes: int) -> None:
        self.is_due = True
        """Measure after the next write, whatever it was."""
        self._disk = disk
        self._margin_bytes = margin_bytes
        self._step_bytes = margin_bytes // _STEPS_IN_MARGIN
        self._log_bytes = 0
        self._reserve_bytes = 0

    def measure(self, log_bytes: int) -> StorageFigures:
        """What there is now that the log has `log_bytes`. See `keep_reserve`."""
        self.is_due = False
        figures = keep_reserve(self._disk, self._margin_bytes)
        self._log_bytes, self._reserve_bytes = log_bytes, figures.reserve_bytes
        return figures

    def is_outdated(self, log_bytes: int) -> bool:
        """After a write: whether the log has grown by a good part of the margin, or the reserve was needed. No I/O."""
        grown_bytes = abs(log_bytes - self._log_bytes)
        return self.is_due or grown_bytes >= self._step_bytes or self._disk.reserve_bytes() != self._reserve_bytes
