"""Copies an index, a page at a time: from a peer, or from a file that the operator supplies."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from sqlite3 import Connection

import msgspec
from msgspec.structs import replace

from raftbook.records.history.extent import Extent
from raftbook.records.history.lookups import ReferencePage
from raftbook.records.history.references.buckets import Buckets, IndexFailedError, UnfitIndexError, delete_file
from raftbook.records.history.references.entries import entries_in
from raftbook.records.history.references.note import Note, decode_note, encode_note
from raftbook.records.history.search.copies import first_place_in


def page_of(file: Buckets, first: int, note: Note, file_id: int = 0) -> ReferencePage:
    buckets, following = file.page(first)
    return ReferencePage(file_id, first, following, encode_note(note), file.size_bytes, buckets)


def is_contradicted(note: Note, history: Connection, extent: Extent) -> bool | None:
    """Whether the history has another entry in place of the index's witness. None if it lacks that log index."""
    index = note.witness.log_index
    if index > extent.index or extent.lacks(index):
        return None
    return first_place_in(history, index - 1) != note.witness


def check_origin(
    note: Note, index: int, watermarks: Mapping[str, int], history: Connection | None, extent: Extent
) -> None:
    """Raises UnfitIndexError if an index has entries that the log up to `index` lacks, as far as evidence shows."""
    is_proven = note.proof is None or note.proof.holds(watermarks)
    if note.witness.log_index > index or not is_proven or (history and is_contradicted(note, history, extent)):
        raise UnfitIndexError("it has entries that this log lacks")


class Draft:
    """The file into which another index is copied. It raises IndexFailedError, but never UnfitIndexError."""

    def __init__(self, path: Path, note: Note, *, is_durable: bool) -> None:
        self.path, self.note = path, note
        self._last: ReferencePage | None = None
        delete_file(path)
        with self._explaining():
            self._file = Buckets(path, is_durable=is_durable)

    def discard(self) -> None:
        self._file.close()
        delete_file(self.path)

    def take(self, page: ReferencePage) -> bool:
        """Adds the next page. Returns False if it does not follow the last one, which is taken only once."""
        last = self._last
        if page != last:
            if (page.file_id, page.first) != ((last.file_id, last.following) if last else (page.file_id, 0)):
                return False
            for _ in self.adding(page.buckets):
                pass
            # The first page says what the copy covers. Later ones may have newer entries too.
            newest = decode_note(page.note)
            self.note = replace(self.note, witness=newest.witness, proof=newest.proof, days=newest.days)
            self._last = page
        return True

    def adding(self, buckets: list[bytes]) -> Iterator[None]:
        with self._explaining():
            yield from self._file.adding([entry for bucket in buckets for entry in entries_in(bucket)], 0)

    def finish(self, note: Note) -> None:
        with self._explaining():
            self._file.keep_note(encode_note(note))
        self._file.close()

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except (UnfitIndexError, msgspec.DecodeError) as error:
            raise IndexFailedError(f"the copy in {self.path} is damaged ({error}), and is made again") from error
