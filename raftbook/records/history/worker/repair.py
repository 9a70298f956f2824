"""Repairs a damaged file, and reports the damaged data that is kept beside it (quarantine.py)."""

import errno
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from raftbook.basics.jobs import Job
from raftbook.records.history.blocks import DamagedBlockError
from raftbook.records.history.checksums import DamagedFileError, refusing_damage
from raftbook.records.history.salvage import Salvage
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.store import Store
from raftbook.records.history.worker import quarantine
from raftbook.records.history.worker.history_file import HistoryFile, size_on_disk
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.reports import Reporter
from raftbook.records.history.worker.searches import Searches

_READ_ATTEMPTS: Final = 3
_FAILURE_WINDOW_S: Final = 60.0
"""A file counts as damaged after `_READ_ATTEMPTS` failed reads, each within this time of the previous one."""
_BAD_SECTOR_ATTEMPTS: Final = 60
"""After this many failed reads, an I/O error counts as a bad sector instead of a temporary outage."""
_READ_BYTES: Final = 1 << 20


@dataclass
class Repair:
    """Repairs the closed file in steps. If the file can stay in use, it sets `damage`, and gaps.py copies the file."""

    _file: HistoryFile
    _reporter: Reporter
    _limits: Limits
    _searches: Searches
    _clock: Callable[[], float]
    _after_repair: Callable[[], None]
    damage: str = ""
    """The error message for damage that a copy of the file is about to repair. Otherwise empty."""
    kept_aside: list[Path] | None = None
    """The damaged files kept beside the history. None if the folder must be rescanned."""
    _failed_reads: int = 0
    _failed_at: float = 0.0
    _steps: Generator[bool] | None = None
    _step_count: int = 0
    _max_step_count: int = 0
    """The most steps of any attempt. Only a new maximum counts as progress, since a retry repeats earlier steps."""

    @property
    def is_running(self) -> bool:
        return self._steps is not None

    def close(self) -> None:
        if self._steps is not None:
            self._steps.close()

    def notice(self, error: DamagedFileError) -> None:
        """Closes the file, so that the read is retried with an empty cache. Starts a repair if the damage lasts."""
        # Retry first, because SQLite also reports a temporary read failure as corruption.
        now = self._clock()
        self._failed_reads = 1 + (self._failed_reads if now < self._failed_at + _FAILURE_WINDOW_S else 0)
        self._failed_at = now
        self._file.close()
        if isinstance(error, DamagedBlockError) or self._failed_reads >= _READ_ATTEMPTS:
            self._steps, self._step_count = self._repairing(error), 0
        else:
            self._reporter.set_fault(f"a read has failed, and is tried again ({error}): {self._file.path}")

    def step(self) -> None:
        self._failed_at = self._clock()
        steps, self._steps = self._steps, None  # A step that fails ends the repair.
        if steps is not None and next(steps, False):
            self._steps = steps
            self._step_count += 1
            if self._step_count > self._max_step_count:
                self._max_step_count = self._step_count
                self._reporter.progress()

    def _repairing(self, error: DamagedFileError) -> Generator[bool]:
        if not (isinstance(error, DamagedBlockError) and self._lose_block(error)):
            if self._failed_reads < _READ_ATTEMPTS:
                return
            size_bytes = size_on_disk(self._file.path) + 2 * self._limits.checkpoint_bytes
            if not self._limits.has_room(size_bytes):
                self._searches.waiting.clear()  # Drop queries that could hit the damage again and block other work.
                cause = (
                    f"it is damaged ({error}), and the repair needs {size_bytes:,} more free bytes on the disk; "
                    "free them before any restart, since the history may be unable to store new entries"
                )
                self._reporter.job(Job.HISTORY_REPAIR, cause)
                raise OSError(errno.ENOSPC, cause)
            self._reporter.job(
                Job.HISTORY_REPAIR, f"{self._file.path} is damaged ({error}); wait for the repair to end"
            )
            if self._file.is_confirmed and not self.damage:
                self.damage = str(error)
                return
            if self._failed_reads < _BAD_SECTOR_ATTEMPTS:
                # Read the whole file first. In a disk outage this raises, and prevents a rebuild that would lose data.
                with self._file.path.open("rb") as file:
                    while file.read(_READ_BYTES):
                        yield True
            yield from self._rebuilding()
        self.end(str(error))

    def end(self, damage: str) -> None:
        self._reporter.job(Job.HISTORY_REPAIR)
        self._reporter.job(Job.HISTORY_FILE, f"{self._file.path} was damaged ({damage}); check the disk")
        self._failed_reads = self._max_step_count = 0
        self.damage, self.kept_aside = "", None
        self._after_repair()

    def _lose_block(self, error: DamagedBlockError) -> bool:
        """Records a damaged block's log entries as a gap. Returns whether the gap was recorded."""
        # `span_of` first reads the block again, to confirm that the damage is permanent.
        with suppress(DamagedFileError), refusing_damage(), closing(self._file.open_store(self._file.path)) as store:
            if (gap := store.span_of(error.row)) is not None:
                if gap.after < gap.up_to:
                    quarantine.keep_block(self._file.path.parent, error.row[-1], gap)
                store.lose_block(error.row, gap)
                return True
        return False

    def _rebuilding(self) -> Generator[bool]:
        """Rebuilds the file from its intact parts. The damaged file stays in place until the new one is durable."""
        quarantine.delete(self._file.copy_path)
        with (
            closing(open_to_read(self._file.path)) as damaged,
            closing(self._file.open_store(self._file.copy_path)) as copy,
        ):
            salvage = Salvage(damaged)
            for _ in salvage.into(copy):
                if not self._limits.has_room():
                    raise OSError(errno.ENOSPC, "the disk has no room for the repair")
                yield True
            copy.file.checkpoint()  # The checkpoint syncs the copy to the disk.
        self._file.replace_damaged(salvage.lost)

    def note_file_aside(self) -> None:
        self.kept_aside = None

    def review_aside(self, store: Store) -> None:
        """Deletes the damaged data whose entries are restored, and reports the rest. The history must be current."""
        kept = quarantine.delete_restored(self._file.path.parent, store)
        if not kept:
            self._reporter.job(Job.HISTORY_RESTORING)
        elif kept != self.kept_aside:
            files = f"{kept[0]} and {len(kept) - 1} more beside it" if kept[1:] else kept[0]
            ways = (
                "start a node that has the missing part, or adopt the history of a backup or the output of SQLite's "
                ".recover (see History, Damage in the manual)"
            )
            fix = f"{ways}, or move the damaged data away to accept the loss"
            if kept[0].name.endswith(quarantine.UNKNOWN):
                fix = f"it may hold entries that the history lacks; if there is a gap, {ways}; then move the file away"
            self._reporter.job(Job.HISTORY_RESTORING, f"the damaged data is kept in {files}; {fix}")
        self.kept_aside = kept
