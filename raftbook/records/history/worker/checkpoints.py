"""Makes the history durable up to a snapshot of the node, so that the node may compact its log."""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Final

from raftbook.basics.jobs import Job
from raftbook.records.history.store import Store
from raftbook.records.history.worker import quarantine
from raftbook.records.history.worker.history_file import HistoryFile
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import Sync, Synced
from raftbook.records.history.worker.reports import Reporter
from raftbook.records.history.worker.searches import Searches

_SYNC_WAITS_S: Final = 10.0
"""If searches have prevented an SQLite checkpoint for this long, new searches wait until it is done."""
_BLOCKED_S: Final = 30.0
"""If another program prevents a checkpoint for longer, the node raises an alert."""


@dataclass
class Checkpoints:
    _file: HistoryFile
    _reporter: Reporter
    _limits: Limits
    _searches: Searches
    _clock: Callable[[], float]
    _marked: Sync | None = None
    _deadline: float = inf
    """When to stop starting searches, so that they cannot block a requested SQLite checkpoint forever."""
    _blocked_at: float = inf
    """The time at which the checkpoints for the node's snapshots began to fail."""
    _relied_index: int = 0
    """The log index up to which the node may treat entries in the write-ahead file as durable."""

    def note_opening(self) -> None:
        self._marked, self._deadline = None, inf

    def note_closing(self) -> None:
        self._relied_index = 0

    @property
    def is_overdue(self) -> bool:
        """Whether new searches must wait for a checkpoint."""
        return self._clock() > self._deadline

    def take(self, store: Store, sync: Sync) -> None:
        self._report_synced(sync.index if self._file.tail is None and self._sync(store, sync) else 0)

    def run_if_overdue(self, store: Store) -> None:
        if self._marked is not None and self.is_overdue and not self._searches.running:
            self._report_synced(self._marked.index if self._checkpoint(store) else 0)
            self._deadline = inf

    def retry_if_blocked(self, store: Store) -> None:
        if self._reporter.is_failing(Job.HISTORY_CHECKPOINT):
            self._checkpoint(store)

    def _sync(self, store: Store, sync: Sync) -> bool:
        """Tries to checkpoint the entries up to the node's Raft snapshot, and returns whether that succeeded.

        If it did not, the node asks again.
        """
        if sync.index > store.index:
            return False
        if sync != self._marked:
            if sync.digest:
                store.mark(sync.index, sync.digest)
            store.file.sync()
            self._marked = sync
        is_done = self._checkpoint(store)
        self._deadline = inf if is_done else min(self._deadline, self._clock() + _SYNC_WAITS_S)
        if (
            self._reporter.is_failing(Job.HISTORY_CHECKPOINT)
            and self._relied_index < sync.index
            and self._limits.has_room()
        ):
            quarantine.rely_on_write_ahead(self._file.path, sync.index)
            self._relied_index = sync.index
        return is_done

    def _report_synced(self, index: int) -> None:
        self._reporter.send(Synced(index, self._relied_index if self._relied_index and self._limits.has_room() else 0))

    def _checkpoint(self, store: Store) -> bool:
        """Tries to empty SQLite's write-ahead file into the database. Alerts if another program keeps blocking it."""
        if store.file.checkpoint():
            quarantine.end_reliance(self._file.path)
            self._blocked_at, self._relied_index = inf, 0
            self._reporter.job(Job.HISTORY_CHECKPOINT)
            return True
        if not self._searches.running and not self._reporter.is_failing(Job.HISTORY_CHECKPOINT):
            self._blocked_at = min(self._blocked_at, self._clock())
            if self._clock() > self._blocked_at + _BLOCKED_S:
                cause = (
                    f"another program keeps reading {self._file.path}, such as a backup, or a shell or a BI tool with "
                    "an open transaction; end that, since the log and the write-ahead file grow meanwhile"
                )
                self._reporter.job(Job.HISTORY_CHECKPOINT, cause)
        return False
