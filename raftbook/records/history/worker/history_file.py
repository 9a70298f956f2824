"""Owns the open file, and all that is not yet known about it. The other parts of the process share this one state."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.basics.jobs import Job
from raftbook.basics.systems import sync_names
from raftbook.records.history.blocks import decompress, inflate
from raftbook.records.history.checksums import DamagedFileError, refusing_damage
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import Items
from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.retained_totals import RetainedTotals
from raftbook.records.history.store import Store
from raftbook.records.history.worker import quarantine
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import FileEnd, Missing, Notice, Settings
from raftbook.records.history.worker.reference_searches import ReferenceSearches
from raftbook.records.history.worker.reports import Reporter
from raftbook.records.history.worker.unconfirmed_tail import UnconfirmedTail
from raftbook.vocabulary.types import MAX_INTEGER

_COPY_NAME: Final = "copy.sqlite"
_MARKS_SENT: Final = 8


class SuppliedPage(NamedTuple):
    """The reply to a request for missing entries, unpacked."""

    items: list[bytes]
    through: int
    complete_from: int
    """The sender lacks entries before this log index."""
    is_next: bool
    """Whether the items begin where the request did."""
    remains: RetainedTotals | None


class HistoryFile:
    """Only its own methods change its attributes. `before_close` must end every use of the open file."""

    def __init__(
        self,
        settings: Settings,
        terms: TermsCache,
        limits: Limits,
        reporter: Reporter,
        references: ReferenceSearches,
        before_close: Callable[[], None],
    ) -> None:
        self._settings, self._terms, self._limits = settings, terms, limits
        self._reporter, self._references, self._before_close = reporter, references, before_close
        self.path = Path(settings.folder) / HISTORY_NAME
        self.copy_path = self.path.with_name(_COPY_NAME)
        self.store: Store | None = None
        """None while the file is closed."""
        self.is_confirmed = False
        """Whether the file is known to match the Raft log. Closing and opening the same file keeps this."""
        self.tail: UnconfirmedTail | None = None
        """The evidence so far, while the open file is compared with the Raft log."""
        self.missing: Missing | None = None
        """The pending request to peers for missing entries."""
        self._inode = self._closed_at_index = 0

    @property
    def is_fetching(self) -> bool:
        """Whether queries and later entries wait for missing entries."""
        return self.missing is not None and self.missing.is_urgent

    @property
    def is_stalled(self) -> bool:
        """Whether the history can neither store new entries nor start queries."""
        return self.store is None or self.tail is not None or self.is_fetching

    def open(self, record_gaps: Callable[[Store, list[Span]], None]) -> Store:
        """Opens the file. If it may not match the Raft log, sets `tail`, and asks the node for evidence."""
        quarantine.delete(self.copy_path)
        quarantine.finish_replacing(self.path)
        quarantine.keep_write_ahead(self.path)
        store = self.open_store(self.path)
        try:
            with suppress(DamagedFileError), refusing_damage():  # A later search or write starts the repair.
                record_gaps(store, store.hidden_gaps_at_end())
            last = store.last_place()
            marks = sorted(mark for mark in store.marks().items() if mark[0] < store.index)[-_MARKS_SENT:]
            inode = self.path.stat().st_ino
            fitting_bytes = None if self._inode else self._limits.fitting_bytes(store)  # Only at the first opening.
        except BaseException:
            store.close()
            raise
        self.is_confirmed &= inode == self._inode
        self.store, self._inode = store, inode
        if store.index and not self.is_confirmed:
            last_time = 0 if last is None else last.timestamp
            self.tail = UnconfirmedTail(FileEnd(store.index, store.digest, last_time, tuple(marks)))
        if fitting_bytes is not None:
            fix = "lower max_bytes in [history], or add space; trading stops before the history fills the disk"
            details: dict[str, int | str] = {"max_bytes": self._settings.most_bytes, "room_bytes": fitting_bytes}
            self._reporter.send(Notice("the history's limit does not fit on this disk", {**details, "fix": fix}))
        if self.tail is not None:
            self._reporter.send(self.tail.found)
        return store

    def open_store(self, path: Path, like: Store | None = None) -> Store:
        """Opens a database with the history's settings. The caller closes it."""
        return Store(
            path,
            is_durable=self._settings.is_durable,
            checkpoint_bytes=self._limits.checkpoint_bytes,
            like=like,
            terms=self._terms,
        )

    def confirm(self, store: Store) -> None:
        """Accepts the file as matching the Raft log."""
        self.tail = self.missing = None
        self.is_confirmed = True
        self._references.attach(store)

    def close(self) -> None:
        self._references.detach()
        self._before_close()
        if self.store is not None:
            self._closed_at_index = self.store.index
            self.store.close()
        self.store = self.missing = self.tail = None

    def close_if_gone(self) -> None:
        if not self.path.exists() or self.path.stat().st_ino != self._inode:
            self._reporter.job(Job.HISTORY_FILE, f"{self.path} was deleted or replaced by another program")
            self.is_confirmed = False
            self.close()
            quarantine.delete(self.path, ("-wal", "-shm"))

    def replace_damaged(self, lost: Span) -> None:
        """Replaces the closed file by its rebuilt copy, which lacks the entries `lost`. The old file is set aside."""
        if lost.up_to == MAX_INTEGER and self.is_confirmed:
            lost = Span(lost.after, self._closed_at_index)
        quarantine.replace_file(self.path, self.copy_path, lost)
        self._inode = self.path.stat().st_ino

    def replace_by_copy(self, *, is_checkpointed: bool) -> None:
        """Replaces the open file by a copy that has all its items, and opens that."""
        self.close()
        if is_checkpointed:
            quarantine.delete(self.path, endings=("-wal", "-shm"))
            self.copy_path.replace(self.path)
            sync_names(self.path.parent)
        else:
            # The old write-ahead file may have the only copy of some entries. Keep it, in case of a crash while the
            # files are swapped.
            quarantine.replace_file(self.path, self.copy_path, Span(0, 0))
        self._inode = self.path.stat().st_ino
        self.store = self.open_store(self.path)
        self._references.attach(self.store)

    def ask_for(self, missing: Missing) -> None:
        self.missing = missing
        self._reporter.missing(missing)

    def stop_asking(self) -> None:
        self.missing = None

    def unpack(self, missing: Missing, items: Items) -> SuppliedPage:
        try:
            found = decompress(items.items, items.item_count)
            remains = msgspec.msgpack.decode(inflate(items.remains), type=RetainedTotals) if items.remains else None
        except ValueError, IndexError:  # The received page is damaged, not the local file.
            found, remains, items = [], None, Items(missing.up_to + 1, missing.up_to, 0, b"")
        if remains is not None:
            quarantine.leave_to_operator(self.path.parent, Span(missing.after, remains.up_to))
        return SuppliedPage(
            found, items.through, items.complete_from, items.complete_from <= missing.after + 1, remains
        )


def size_on_disk(path: Path | str) -> int:
    try:
        return Path(path).stat().st_size
    except FileNotFoundError:
        return 0
