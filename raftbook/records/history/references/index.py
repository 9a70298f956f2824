"""Fills the index of references from the history, answers searches, and merges it with another index.

It reads new payments into memory, and writes them to its file in large batches. The index never guesses:

| what happens | what it does |
|---|---|
| the history lacks entries that it has not read | it notes a *hole*, which ends a search, and reads them if they come |
| retention is about to remove entries | it first writes them |
| its file cannot be written | it keeps the entries in memory, and tries again |
| its file is damaged, or belongs to another log | it raises UnfitIndexError, and its owner starts a new one |
"""

import os
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from raftbook.basics.systems import sync_names
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import (
    ConfirmReferences,
    ExportReferences,
    Find,
    FindCoverage,
    FindReferences,
    KnownReference,
    KnownReferences,
    ReferencePage,
    ReferenceQuery,
    WaiveHoles,
)
from raftbook.records.history.references.buckets import Buckets, IndexFailedError, UnfitIndexError, delete_file
from raftbook.records.history.references.coverage import Coverage, Hole, Waiver, common, outside, parts_of
from raftbook.records.history.references.entries import key_of, newer, time_in, value_in
from raftbook.records.history.references.note import (
    KEPT_DAYS,
    Note,
    OtherSalt,
    decode_note,
    earlier_waivers,
    encode_note,
    is_of_earlier_release,
    keep_from,
    newest_days,
)
from raftbook.records.history.references.payments import add_payments, entry_sizes
from raftbook.records.history.references.transfer import Draft, is_contradicted, page_of
from raftbook.records.history.search.copies import first_place_after
from raftbook.records.history.search.scan import pieces_for
from raftbook.records.history.store import Store
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER

ENTRIES_PER_BATCH: Final = 100_000
"""So many references wait in memory, where they take 20 MB. A smaller batch would write the same buckets more often."""
_MOST_WAITING: Final = 1_000_000
"""While the file cannot be written, so many references wait in memory. Retention then makes a hole of later ones."""
_FILE_BYTES_PER_ENTRY: Final = 60
_PAYMENTS_PER_STEP: Final = 1_000
_decode_value: Final = msgspec.msgpack.Decoder(int | HoldRecord).decode


class ReferenceIndex:
    """The index of one node. Without a `path`, its file is in memory. Its methods raise IndexFailedError.

    `store` is the node's history, which must match the log. Set it again when the history is opened anew.
    """

    def __init__(
        self,
        store: Store,
        path: Path | None,
        random_bytes: Callable[[int], bytes] = os.urandom,
        waivers: tuple[Waiver, ...] = (),
        *,
        is_durable: bool = False,
    ) -> None:
        """`waivers` are those of an index that this one replaces."""
        self.store, self._path, self._random_bytes, self._is_durable = store, path, random_bytes, is_durable
        self._coverage: Coverage
        self._stored: Note
        self._open()
        if not self._file.note:
            self._coverage = self._written = Coverage(waivers=waivers)
            try:
                self._keep(replace(self._stored, coverage=self._coverage))
            except IndexFailedError:
                self.close()
                raise
        elif is_of_earlier_release(self._file.note):  # Its waiver also covered the holes that it had yet to note.
            waivers = earlier_waivers(hole.span for hole in self.coverage.holes)
            self._coverage = self._written = replace(self._coverage, waivers=waivers)
            self._stored, self._must_write = replace(self._stored, coverage=self._coverage), True
        self._is_confirmed = False
        self._unproven = self._stored.proof
        """The file's proof, until the history or the log has shown that the file belongs to this log."""
        self.is_merging = False
        self._job: Iterator[None] | None = None

    def _open(self) -> None:
        self._file = Buckets(self._path, is_durable=self._is_durable)
        self._stored = decode_note(self._file.note) if self._file.note else Note(self._random_bytes(16))
        self._coverage, self._days = self._stored.coverage, self._stored.days
        self.is_open = True
        self._file_id = int.from_bytes(self._random_bytes(7))
        self._waiting: dict[bytes, bytes] = {}
        """The entries that were read, and are not in the file yet, by their keys."""
        self._written = self._coverage
        """The coverage without the waiting entries."""
        self._paid_index = (self._stored.proof or self._stored.witness).log_index
        """No reference of the index is from a later log index."""
        self._must_write = False

    def close(self) -> None:
        self._job = None
        self._file.close()

    @property
    def coverage(self) -> Coverage:
        """What the index has, or can still read from the history."""
        return self._coverage.with_history(self.store.extent)

    @property
    def needs_the_log(self) -> bool:
        """Whether only `ConfirmReferences` can show to which log the file belongs."""
        return self._unproven is not None or self._stored.witness.log_index > self.store.index

    @property
    def has_proof(self) -> bool:
        return self._stored.proof is not None or not self._stored.witness.log_index

    @property
    def sure_waivers(self) -> tuple[Waiver, ...]:
        """The waivers, if the file is known to belong to this log."""
        return self._coverage.waivers if self._is_confirmed and self._unproven is None else ()

    @property
    def wants_to_write(self) -> bool:
        return self._is_confirmed and (self._must_write or self._job is not None)

    @property
    def size_bytes(self) -> int:
        return self._file.size_bytes

    def is_stored(self, now: int) -> bool:
        """Whether the index has read all of the history, and a restart would find no hole."""
        return self._next_span() is None and not self._written.with_history(self.store.extent).lost(now)

    def blank_note(self) -> Note:
        return Note(self._stored.salt)

    def _confirm(self) -> bool:
        """Whether the history has reached the file's witness, and does not contradict it."""
        witness, store = self._stored.witness, self.store
        if not self._is_confirmed and witness.log_index <= store.index:
            if contradicted := is_contradicted(self._stored, store.reader().connection, store.extent):
                raise UnfitIndexError("it belongs to another log")
            if contradicted is not None:
                self._unproven = None
            self._is_confirmed = True
        return self._is_confirmed

    # Answering.

    def answer(self, question: ReferenceQuery) -> object:
        """Returns the answer that lookups.py names for this question, or None if `step` must run first."""
        if isinstance(question, ConfirmReferences):
            self._check(question)
        if not self._confirm() or self._unproven is not None:
            return None
        if isinstance(question, FindReferences):
            return self._find(question)
        if self.store.index < question.wanted_index:
            return None
        if isinstance(question, FindCoverage):
            return self._dated(self.coverage, 0, MAX_INTEGER)
        if self.is_merging:
            return None
        if isinstance(question, ConfirmReferences):
            if self._next_span() is not None:
                return self._dated(self.coverage, question.wanted_index, question.paid_at)
            self._coverage = self._dated(self._coverage, question.wanted_index, question.paid_at)
            self._must_write |= self._coverage.holes != self._written.holes
            return self._coverage
        return self._waive(question) if isinstance(question, WaiveHoles) else self._export(question)

    def _check(self, log: ConfirmReferences) -> None:
        proof = self._unproven
        if log.is_current and log.wanted_index < self._stored.witness.log_index and not self._confirm():
            raise UnfitIndexError("it is ahead of the log")
        if proof is not None and proof.holds(log.watermarks):
            self._unproven = None
        elif proof is not None and proof.log_index <= log.wanted_index:
            raise UnfitIndexError("it belongs to another log")

    def _find(self, question: FindReferences) -> KnownReferences | None:
        missing = self._coverage.missing(question.now, question.waived_index)
        searched_index = missing[0].after if missing else self._coverage.through
        if searched_index < question.wanted_index and (not missing or self._next_span() is not None):
            return None
        entries: list[bytes | None] = [None] * len(question.names)
        for salt in {self._stored.salt, *(other.salt for other in self._stored.other_salts)}:
            keys = [key_of(salt, *name) for name in question.names]
            for more in (map(self._waiting.get, keys), self._file.newest(keys)):
                entries = [*map(newer, entries, more, strict=True)]
        found = [KnownReference(time_in(one), _decode_value(value_in(one))) if one else None for one in entries]
        return KnownReferences(searched_index, bool(missing), found)

    def _waive(self, question: WaiveHoles) -> bool | None:
        self._coverage = self._coverage.with_waiver(question.spans, question.wanted_index, question.waived_index)
        self._must_write |= self._written.waivers != self._coverage.waivers
        return self._written.waivers == self._coverage.waivers or None

    def _export(self, question: ExportReferences) -> ReferencePage | None:
        if not question.first:
            if (span := self._next_span()) is not None and span.after < question.wanted_index:
                return None
            if self._written.through < question.wanted_index or self._written.holes != self._coverage.holes:
                self._must_write = True
                return None
        return page_of(self._file, question.first, replace(self._stored, coverage=self._written), self._file_id)

    # Reading the history.

    def step(self, *, may_write: bool = True) -> bool:
        """Does a short piece of work. Returns whether there was any."""
        if not self._confirm():
            return False
        if self._job is None and may_write and (self._must_write or len(self._waiting) >= ENTRIES_PER_BATCH):
            self._job = self._write()
        if self._job is not None:
            job, self._job = self._job, None  # A step that fails ends the job.
            if not next(job, True):
                self._job = job
        elif (span := self._next_span()) is not None and len(self._waiting) < _MOST_WAITING:
            self._read(span)
        else:
            return False
        return True

    def secure(self, log_index: int, fits: Callable[[int], bool], *, may_write: bool = True) -> None:
        """Writes the references up to this log index to the file, before retention removes them from the history.

        Without `may_write`, it only reads them into memory. It adds later ones while their size `fits` on the disk,
        since a large batch fills the file's pages better.
        """
        if not self._confirm() or not self._is_unwritten(log_index):
            return
        while (span := self._next_span()) is not None and span.after < log_index and self.step(may_write=may_write):
            pass
        while self._job is not None:
            self.step()
        self._must_write |= self._is_unwritten(log_index)
        if may_write and self._must_write:
            while (
                0 < len(self._waiting) < ENTRIES_PER_BATCH
                and fits(_FILE_BYTES_PER_ENTRY * len(self._waiting))
                and (span := self._next_span())
            ):
                self._read(span)
            for _ in self._write():
                self._file.checkpoint()  # The disk may be nearly full.

    def _is_unwritten(self, log_index: int) -> bool:
        holes = (hole.span for hole in self._written.reaching(log_index).holes)
        return bool(common(common(holes, [Span(0, log_index)]), parts_of(self.store.extent)))

    def distrust(self, spans: Iterable[Span]) -> None:
        """Makes holes of log indexes whose items the history has lacked without knowing it."""
        self._job = None
        self._coverage, self._written = self._coverage.with_holes(spans := [*spans]), self._written.with_holes(spans)
        self._must_write = True
        self._keep(replace(self._stored, coverage=self._stored.coverage.with_holes(spans)))

    def unwritten_bytes(self) -> int:
        """About the disk space that the next batch needs."""
        sizes = islice(entry_sizes(self._blocks_after(self._coverage.through)), ENTRIES_PER_BATCH)
        return (sum(map(len, self._waiting.values())) + sum(sizes)) * 3 // 2

    def _next_span(self) -> Span | None:
        """The next log indexes to read: those of a hole that the history has got, or else the newest."""
        extent, coverage = self.store.extent, self._coverage
        if coverage.holes and (filled := common((hole.span for hole in coverage.holes), parts_of(extent))):
            return filled[0]
        part = extent.next_part(coverage.through)
        return Span(max(part.after, coverage.through), part.up_to) if coverage.through < part.up_to else None

    def _read(self, span: Span) -> None:
        blocks = self._blocks_after(span.after)
        through, paid_index = add_payments(self._waiting, blocks, self._stored.salt, *span, _PAYMENTS_PER_STEP)
        self._paid_index = max(self._paid_index, paid_index)
        has_new_hole = span.after > self._coverage.through
        self._coverage = self._coverage.with_read(Span(span.after, through))
        if has_new_hole:
            following = first_place_after(self.store.reader(), span.after)
            self._coverage = self._dated(self._coverage, span.after, following.timestamp if following else MAX_INTEGER)

    def _blocks_after(self, log_index: int) -> Iterator[list[bytes]]:
        """Yields the items of the blocks that have payments after this log index, unless they are too old."""
        question = Find("transfers", 0, from_time=self._keep_from(), cursor=(log_index + 1, 0))
        return pieces_for(self.store.reader(), question)

    def _dated(self, coverage: Coverage, up_to: int, time: int) -> Coverage:
        """Notes that no payment up to this log index is later than `time`, and what retention knows of the holes."""
        coverage, removed = coverage.dated(up_to, time), self.store.last_removed()
        return (coverage if removed is None else coverage.dated(*removed)).since(self._keep_from())

    def _keep_from(self) -> int:
        last = self.store.last_place()
        if last is not None and last.timestamp // DAY_NS not in self._days:
            self._days = newest_days(*self._days, *self.store.newest_days(KEPT_DAYS))
        return keep_from(self._days)

    # Writing the file.

    def _write(self) -> Iterator[None]:
        """Moves the waiting entries to the file, in short steps."""
        store, cutoff, stored = self.store, self._keep_from(), self._stored
        last, proof = store.last_place(), next(store.read_proofs(), None)
        witness = max(
            (last and first_place_after(store.reader(), last.log_index - 1)) or stored.witness, stored.witness
        )
        proof = max(filter(None, (proof, stored.proof)), key=lambda one: one.log_index, default=None)
        proof = self._unproven or (proof if proof and proof.log_index >= self._paid_index else None)
        # A loss of power can take the entries after the witness from the log, and give their indexes to others.
        sure_index = max(witness.log_index, store.extent.removed_up_to)
        store.file.sync()
        self._keep(replace(stored, witness=witness, proof=proof, days=self._days))
        yield from self._file.adding([*self._waiting.values()], cutoff)
        coverage = self._coverage = self._coverage.since(cutoff)
        holes = tuple(
            Hole(part, time) for span, time in coverage.holes for part in common([span], [Span(0, sure_index)])
        )
        others = tuple(other for other in stored.other_salts if any(part.time >= cutoff for part in other.parts))
        sure = Coverage(min(coverage.through, sure_index), holes, coverage.waivers)
        self._keep(replace(self._stored, coverage=sure, other_salts=others))
        self._written, self._must_write = coverage, False
        self._waiting.clear()

    def _keep(self, note: Note) -> None:
        self._file.keep_note(encode_note(note))
        self._stored = note

    def merge(self, draft: Draft) -> bool:
        """Has `step` merge this index into the copy of another one of this log, which then replaces its file.

        Returns False if it cannot begin yet.
        """
        is_ready = self._job is None and self._confirm() and draft.note.witness.log_index <= self.store.index
        if is_ready:
            self._job = self._merging(draft, draft.note)
            next(self._job)
        return is_ready

    def _merging(self, draft: Draft, theirs: Note) -> Iterator[None]:
        self.is_merging = True
        try:
            yield
            yield from self._write()
            own, coverage = self._stored, self._coverage
            days = newest_days(*own.days, *theirs.days)
            lacking = theirs.coverage.reaching(coverage.through).since(keep_from(days)).holes
            covered = outside([Span(0, coverage.through)], (hole.span for hole in coverage.holes))
            only_here = tuple(Hole(part, time) for span, time in lacking for part in common([span], covered))
            others = theirs.other_salts
            if outside((part.span for part in only_here), parts_of(self.store.extent)):
                if own.salt != theirs.salt:
                    # The parts may have no later payment than the newest entry of the history.
                    parts = tuple(Hole(span, min(time, own.witness.timestamp)) for span, time in only_here)
                    others += (OtherSalt(own.salt, parts),)
                others += own.other_salts
                for buckets in self._file.pages():
                    yield from draft.adding(buckets)
                latest = max(own, theirs, key=lambda note: note.witness)
            else:  # The history still has all that only this index has, so it is read again with the other salt.
                coverage, latest = coverage.with_holes(part.span for part in only_here), theirs
            merged = theirs.coverage.merged(coverage)
            draft.finish(Note(theirs.salt, merged, latest.witness, latest.proof, days, others))
            self._replace_file(draft.path)
        finally:
            self.is_merging = False
            draft.discard()

    def _replace_file(self, path: Path) -> None:
        assert self._path is not None
        self._file.close()
        self.is_open = False
        try:
            delete_file(self._path, ("-wal", "-shm"))
            path.replace(self._path)
            sync_names(self._path.parent)
        finally:
            self._open()
