"""Keeps the index of references open and current, and answers the node's queries of it.

Payments wait for these queries. So each is answered as soon as it arrives, unless the index is behind.
"""

import os
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from raftbook.basics.file_names import REFERENCES_NAME
from raftbook.basics.systems import sync_names
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import ConfirmReferences, ImportReferences, ReferencePage, ReferenceQuery
from raftbook.records.history.references.buckets import Buckets, IndexFailedError, UnfitIndexError, delete_file
from raftbook.records.history.references.coverage import Coverage, Waiver
from raftbook.records.history.references.index import ReferenceIndex
from raftbook.records.history.references.note import decode_note
from raftbook.records.history.references.transfer import Draft, check_origin, page_of
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.store import Store
from raftbook.records.history.worker import quarantine
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import Answered, FromHistory, Notice, Settings, Unsettled, encode

ADOPTED_REFERENCES_NAME: Final = "adopted-references.sqlite"
_DRAFT_NAME: Final = "copy-of-references.sqlite"
_ASIDE: Final = "references-set-aside-"
_PAUSE_S: Final = 1.0
"""The pause after the index has caught up, or has failed."""


class ReferenceSearches:
    """`report` gets the cause of each failure, and an empty text when the index works again."""

    def __init__(
        self,
        settings: Settings,
        send: Callable[[FromHistory], None],
        report: Callable[[str], None],
        clock: Callable[[], float],
        random_bytes: Callable[[int], bytes] = os.urandom,
    ) -> None:
        self._folder, self._is_durable = Path(settings.folder), settings.is_durable
        self._path = self._folder / REFERENCES_NAME
        self._send, self._report, self._limits, self._clock = send, report, Limits(settings), clock
        self._random_bytes = random_bytes
        self.waiting: dict[int, ReferenceQuery | ImportReferences] = {}
        self._index: ReferenceIndex | None = None
        self._store: Store | None = None
        """The history, while it is open and matches the log."""
        self._inode = 0
        self._waivers: tuple[Waiver, ...] = ()
        """The waivers for the next index, if one was set aside."""
        self._draft: Draft | None = None
        self._adoption: Iterator[bool] | None = None
        self._adopted: tuple[int, int] | None = None
        """The size and time of the operator's file that was last looked at."""
        self._has_files_aside = any(self._folder.glob(f"{_ASIDE}*"))
        self._is_unsettled: bool | None = None
        self._failed_at = self._idle_at = -_PAUSE_S

    def attach(self, store: Store) -> None:
        """Call it whenever the history is open and matches the log."""
        self._store, store.retention.before_removal = store, self.secure
        with self._reporting():
            self._index_of(store)
        self._tell_if_unsettled()

    def detach(self) -> None:
        self._store = None

    def close(self) -> None:
        self._adoption = None
        self._discard_draft()
        if self._index is not None:
            self._index.close()
        self._index = None

    def set_aside_with(self, store: Store) -> None:
        """Sets the index aside with a history of an unknown log, unless its proof can show where it belongs."""
        with self._reporting():
            if not self._index_of(store).has_proof:
                raise UnfitIndexError("nothing confirms that it belongs to this log")
        self.close()

    def distrust(self, store: Store, gaps: list[Span]) -> None:
        """Call it before the history records gaps that it has had without knowing it."""
        with self._reporting():
            self._index_of(store).distrust(gaps)

    @property
    def _may_write(self) -> bool:
        return self._clock() >= self._failed_at + _PAUSE_S

    def work(self) -> bool:
        """Runs one step of the index, and answers what it can. Returns whether there may be more to do."""
        now, is_busy = self._clock(), False
        if self.waiting or now >= self._idle_at + _PAUSE_S:
            with self._reporting():
                if (index := self._opened()) is not None:
                    is_busy = index.step(may_write=self._may_write) or self._adopt() or self._rescue(index)
                    if not is_busy and self._may_write and self._draft is None:
                        self._report("")
            self._idle_at = self._idle_at if is_busy else now
            is_busy |= self.answer()
            self._tell_if_unsettled()
        return is_busy

    def answer(self) -> bool:
        """Answers the waiting queries that it can. Returns whether one of the others waits for a step."""
        with self._reporting():
            for number, question in [*self.waiting.items()]:
                if self._store and self._index and (found := self._answer(self._index, question)) is not None:
                    self._send(Answered(number, msgspec.Raw(encode(found))))
                    del self.waiting[number]
        return self._index is not None and self._index.wants_to_write and self._may_write

    def _answer(self, index: ReferenceIndex, question: ReferenceQuery | ImportReferences) -> object:
        if isinstance(question, ImportReferences):
            return None if self._adoption else self._import(index, question.page)
        found = index.answer(question)
        if isinstance(question, ConfirmReferences) and isinstance(found, Coverage) and self._adoption is None:
            self._discard_draft()  # The node has given that copy up.
            if found.lost(question.now):
                self._adoption, self._idle_at = self._adopting(index, question), -_PAUSE_S
            elif self._has_files_aside and index.is_stored(question.now):
                for path in self._folder.glob(f"{_ASIDE}*"):
                    path.unlink()
                self._has_files_aside = False
        return found

    def secure(self, log_index: int) -> None:
        """Runs before retention. That goes on if the file cannot be written, since it may be what frees the disk."""
        for _ in range(2):  # After a failure, the second turn keeps the references in memory.
            with self._reporting():
                if (index := self._opened()) is not None:
                    index.secure(
                        log_index, lambda size: not self._limits.is_nearly_out(size), may_write=self._may_write
                    )
                return

    def unwritten_bytes(self, store: Store) -> int:
        with suppress(IndexFailedError):  # `work` meets it too, and reports it.
            return self._index_of(store).unwritten_bytes()
        return 0

    def _tell_if_unsettled(self) -> None:
        index = self._index
        is_unsettled = index is None or index.needs_the_log or bool(index.coverage.holes) or self._has_files_aside
        if is_unsettled != self._is_unsettled:
            self._is_unsettled = is_unsettled
            self._send(Unsettled(is_unsettled))

    # Merging with another index.

    def _import(self, index: ReferenceIndex, page: ReferencePage) -> bool | None:
        if not self._may_write:
            return False
        if not page.first and self._draft is None:
            if not self._limits.has_room(size_bytes := 2 * (page.size_bytes + index.size_bytes)):
                self._failed_at = self._clock()
                self._report(f"the disk needs {size_bytes:,} more free bytes for a copy of the index; free some space")
                return False
            self._draft = Draft(self._folder / _DRAFT_NAME, decode_note(page.note), is_durable=self._is_durable)
        if self._draft is None or not self._draft.take(page):
            return False
        if not page.following:
            if not index.merge(self._draft):
                return None
            self._draft, self._inode, self._idle_at = None, 0, -_PAUSE_S
        return True

    def _discard_draft(self) -> None:
        if self._draft is not None:
            self._draft.discard()
        self._draft = None

    def _adopt(self) -> bool:
        adoption, self._adoption = self._adoption, None
        is_busy = None if adoption is None else next(adoption, None)
        self._adoption = None if is_busy is None else adoption
        return bool(is_busy)

    def _adopting(self, index: ReferenceIndex, log: ConfirmReferences) -> Iterator[bool]:
        """Merges the operator's file, once. Yields whether it has done something, or waits."""
        path = self._folder / ADOPTED_REFERENCES_NAME
        if not path.exists() or self._adopted == (seen := (path.stat().st_size, path.stat().st_mtime_ns)):
            return
        try:
            with closing(Buckets(path, reading=open_to_read(path))) as file:
                note, store = decode_note(file.note), index.store
                check_origin(note, log.wanted_index, log.watermarks, store.reader().connection, store.extent)
                page: ReferencePage | None = page_of(file, 0, note)
                while page is not None:
                    if (is_taken := self._import(index, page)) is False:
                        return
                    yield bool(is_taken)
                    if is_taken:
                        page = page_of(file, page.following, note) if page.following else None
        except (UnfitIndexError, sqlite3.Error, msgspec.DecodeError) as error:
            self._send(Notice("an index of references is not adopted", {"file": str(path), "reason": str(error)}))
        self._adopted = seen

    def _rescue(self, index: ReferenceIndex) -> bool:
        """Writes the file anew if another program has deleted or replaced it. The open file still has everything."""
        inode = self._path.stat().st_ino if self._path.exists() else -1
        if not self._inode and inode > 0:
            self._inode = inode  # A merge has replaced the file.
        if inode == self._inode or not self._may_write or self._draft is not None:
            return False
        draft = Draft(self._folder / _DRAFT_NAME, index.blank_note(), is_durable=self._is_durable)
        if not index.merge(draft):
            draft.discard()
            return False
        self._send(
            Notice("another program has deleted or replaced a file; it is written anew", {"file": str(self._path)})
        )
        self._inode = 0
        return True

    # Opening the index, and setting it aside.

    def _opened(self) -> ReferenceIndex | None:
        if self._index is None and self._store is not None and self._may_write:
            self._index_of(self._store)
        return self._index if self._store else None

    def _index_of(self, store: Store) -> ReferenceIndex:
        if self._index is None:
            delete_file(self._folder / _DRAFT_NAME)
            self._index = ReferenceIndex(
                store, self._path, self._random_bytes, self._waivers, is_durable=self._is_durable
            )
            self._inode = self._path.stat().st_ino
        self._index.store = store
        return self._index

    def _set_aside(self, reason: UnfitIndexError) -> str:
        self._waivers = () if self._index is None else self._index.sure_waivers
        self.close()
        name, self._has_files_aside = f"{_ASIDE}{time.time_ns()}.sqlite", True
        quarantine.move(self._path, name)
        sync_names(self._folder)
        return f"{self._path} is built anew, and kept as {name} until then: {reason}"

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except IndexFailedError as error:
            self._failed_at = self._clock()
            self._discard_draft()
            if self._index is not None and not self._index.is_open:
                self.close()
            self._report(self._set_aside(error) if isinstance(error, UnfitIndexError) else str(error))
