"""Fills the index of references from the history, and answers a node's searches.

It reads new payments into memory, and writes them to its file in large batches. So a small venue has no such file until
retention removes something. The index never guesses:

| what happens | what it does |
|---|---|
| the history lacks entries, now or later | it notes a *hole*, which ends a search, and reads them if they come |
| retention is about to remove entries | it first writes all that it has read |
| its file is damaged, or belongs to another log | it deletes the file, and starts again |
| its file cannot be written | it reports that, and opens the file again later |
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from raftbook.records.history.extent import Span, without
from raftbook.records.history.items import Place, decode_hold, decode_transfer
from raftbook.records.history.lookups import Find, FindReferences, KnownReference, KnownReferences
from raftbook.records.history.references.buckets import (
    KEY_BYTES,
    Buckets,
    DamagedBucketError,
    entry_of,
    time_in,
    value_in,
)
from raftbook.records.history.search.copies import first_place_after
from raftbook.records.history.search.scan import pieces_for
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFERRED
from raftbook.vocabulary.event_bytes import encode_plain, kind_of
from raftbook.vocabulary.events import HoldEvent, TransferEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import DAY_NS, TRANSFERS_KEPT_NS

ENTRIES_PER_BATCH: Final = 100_000
"""So many references wait in memory, where they take 20 MB. A smaller batch would write the same buckets more often."""
_ITEMS_PER_STEP: Final = 500
_DECODERS: Final[dict[int, Callable[[bytes], TransferEvent | HoldEvent]]] = {
    TRANSFERRED: decode_transfer,
    HOLD_CHANGED: decode_hold,
}
_decode_value: Final = msgspec.msgpack.Decoder(int | HoldRecord).decode


class IndexFailedError(Exception):
    """The index cannot use its file. Close it; a new `ReferenceIndex` starts from what is on the disk."""


class _Hole(NamedTuple):
    """Log indexes that the history lacked. None of their entries is later than `time`, which is 0 if it is unknown."""

    span: Span
    time: int


class _Note(Struct, array_like=True):
    """The file has the references up to the log index `through`, except in the `holes`.

    It has none after `witness`: an entry of the history, whose time shows to which log the file belongs. The random
    `salt` keeps clients from choosing references that crowd one bucket.
    """

    salt: bytes
    through: int = 0
    holes: tuple[_Hole, ...] = ()
    witness: Place = Place(0, 0)


class ReferenceIndex:
    """The index for one open history. Without a `path`, its file is in memory."""

    def __init__(self, store: Store, path: Path | None, *, is_durable: bool) -> None:
        self._store, self._path, self._is_durable = store, path, is_durable
        self._file: Buckets | None = None
        self._stored = _Note(os.urandom(16))
        if path is not None and path.exists():
            with self._using_file() as file:
                self._stored = msgspec.msgpack.decode(file.note, type=_Note) if file.note else self._stored
        self._through, self._holes = self._stored.through, self._stored.holes
        self._is_confirmed = self._has_new_hole = False
        self._waiting: dict[bytes, bytes] = {}
        """The entries that were read, and are not in the file yet, by their keys."""
        self._writing: Iterator[None] | None = None

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

    @contextmanager
    def _using_file(self) -> Iterator[Buckets]:
        try:
            self._file = self._file or Buckets(str(self._path or ":memory:"), is_durable=self._is_durable)
            yield self._file
        except (DamagedBucketError, sqlite3.Error) as error:
            is_damaged = not isinstance(error, sqlite3.OperationalError) or error.sqlite_errorname == "SQLITE_ERROR"
            if is_damaged:
                raise self._deleted(f"it was damaged ({error})") from error
            raise IndexFailedError(f"{error}: {self._path}") from error

    def _deleted(self, reason: str) -> IndexFailedError:
        self.close()
        if self._path is not None:
            delete_index(self._path)
        return IndexFailedError(f"{self._path} is built anew, since {reason}")

    # Answering.

    def find(self, question: FindReferences) -> KnownReferences | None:
        """Answers a search, or returns None if `step` must run first."""
        if not self._confirm():
            if question.current_index is not None and question.current_index < self._stored.witness.log_index:
                raise self._deleted("it is ahead of the log")
            return None
        self._note_gaps()
        self._holes = tuple(hole._replace(time=hole.time or question.now) for hole in self._holes)
        young = (hole.span for hole in self._holes if question.now <= hole.time + TRANSFERS_KEPT_NS)
        lacking = next((span for span in young if span.up_to > question.waived_index), None)
        searched_index = self._through if lacking is None else lacking.after
        if searched_index < question.wanted_index and (lacking is None or self._next_span() is not None):
            return None
        keys = [self._key(*name) for name in question.names]
        entries = [*map(self._waiting.get, keys)]
        if self._file is not None:
            with self._using_file() as file:
                entries = [_newer(entry, file.newest(key)) for entry, key in zip(entries, keys, strict=True)]
        found = [KnownReference(time_in(one), _decode_value(value_in(one))) if one else None for one in entries]
        return KnownReferences(searched_index, lacking is not None, found)

    def _key(self, account: str, reference: str) -> bytes:
        return blake2b(f"{account} {reference}".encode(), digest_size=KEY_BYTES, salt=self._stored.salt).digest()

    def _confirm(self) -> bool:
        """Whether the file belongs to the history's log. False while the history is too short to tell."""
        witness, store = self._stored.witness, self._store
        if not self._is_confirmed and witness.log_index <= store.index:
            is_removed = witness.log_index <= store.extent.removed_up_to
            if not is_removed and first_place_after(store.reader(), witness.log_index - 1) != witness:
                raise self._deleted("the history does not confirm it")
            self._is_confirmed = True
        return self._is_confirmed

    # Reading the history.

    def step(self) -> bool:
        """Does a short piece of work. Returns whether there was any."""
        if not self._confirm():
            return False
        self._note_gaps()
        if self._writing is None and (len(self._waiting) >= ENTRIES_PER_BATCH or self._has_new_hole):
            self._has_new_hole = False
            self._writing = self._write()
        if self._writing is not None:
            if next(self._writing, True):
                self._writing = None
        elif (span := self._next_span()) is not None:
            self._read(span)
        else:
            return False
        return True

    def secure(self, log_index: int) -> None:
        """Writes the references up to this log index to the file, before retention removes them from the history."""
        if self._stored.through < log_index and self._confirm():
            while (self._writing is not None or self._through < log_index) and self.step():
                pass
            for _ in self._write():
                pass

    def _note_gaps(self) -> None:
        """Notes a hole for each gap that the history has found in a part that was read. `step` stores it."""
        for gap in self._store.extent.gaps:
            new = without([gap], Span(self._through, max(self._through, gap.up_to)))
            for hole in self._holes:
                new = without(new, hole.span)
            for span in new:
                following = first_place_after(self._store.reader(), span.up_to)
                time = following.timestamp if following else 0
                if not 0 < time < self._keep_from():
                    self._holes = tuple(sorted([*self._holes, _Hole(span, time)]))
                    self._has_new_hole |= self._file is not None

    def _next_span(self) -> Span | None:
        """The next log indexes to read: those of a hole that was filled, or else the newest."""
        extent = self._store.extent
        for hole, _ in self._holes:
            part = extent.next_part(hole.after)
            if (after := max(part.after, hole.after)) < (up_to := min(part.up_to, hole.up_to)):
                return Span(after, up_to)
        part = extent.next_part(self._through)
        return Span(max(part.after, self._through), part.up_to) if self._through < part.up_to else None

    def _read(self, span: Span) -> None:
        through, legs = span.up_to, list[Leg]()
        for count, event in enumerate(self._events_after(span.after), 1):
            if event.log_index > through:
                break
            if count >= _ITEMS_PER_STEP:
                through = event.log_index
            if isinstance(event, HoldEvent):
                self._add(event.hold.account, event.hold.reference, event.timestamp, event.hold)
            elif event.list_account is not None:
                legs.append(Leg(event.op, event.account, event.asset, event.amount, event.to_account))
                if event.leg == event.leg_count:
                    self._add(event.list_account, event.reference, event.timestamp, terms_of_list(legs))
                    legs = []
            elif not event.captured:
                terms = terms_of_transfer(event.op, event.asset, event.amount, event.to_account)
                self._add(event.account, event.reference, event.timestamp, terms)
        if span.after > self._through:
            following = first_place_after(self._store.reader(), span.after)
            self._holes += (_Hole(Span(self._through, span.after), following.timestamp if following else 0),)
        read = Span(span.after, through)
        self._holes = tuple(_Hole(rest, time) for hole, time in self._holes for rest in without([hole], read))
        self._through = max(self._through, through)

    def _events_after(self, log_index: int) -> Iterator[TransferEvent | HoldEvent]:
        question = Find("transfers", 0, from_time=max(0, self._keep_from()), cursor=(log_index + 1, 0))
        for items in pieces_for(self._store.reader(), question):
            for item in items:
                if (decode := _DECODERS.get(kind_of(item))) is not None and (one := decode(item)).log_index > log_index:
                    yield one

    def _keep_from(self) -> int:
        """The time before which no reference is needed. It changes once a day, so that few buckets need a cleaning."""
        last = self._store.last_place()
        return 0 if last is None else last.timestamp // DAY_NS * DAY_NS - TRANSFERS_KEPT_NS

    def _add(self, account: str, reference: str, time: int, value: int | HoldRecord) -> None:
        key = self._key(account, reference)
        entry = entry_of(key, time, encode_plain(value))
        self._waiting[key] = _newer(entry, self._waiting.get(key)) or entry

    def _write(self) -> Iterator[None]:
        """Moves the waiting entries to the file, in short steps."""
        store, keep_from = self._store, self._keep_from()
        last = store.last_place()
        witness = (last and first_place_after(store.reader(), last.log_index - 1)) or self._stored.witness
        store.sync()  # The witness must not get lost with the power.
        through = min(self._through, max(witness.log_index, store.extent.removed_up_to))
        holes = tuple(hole for hole in self._holes if hole.span.after < through and not 0 < hole.time < keep_from)
        with self._using_file() as file:
            file.keep_note(encode_plain(msgspec.structs.replace(self._stored, witness=witness)))
            yield from file.adding([*self._waiting.values()], keep_from)
            self._stored = _Note(self._stored.salt, through, holes, witness)
            file.keep_note(encode_plain(self._stored))
        self._waiting.clear()


def _newer(one: bytes | None, other: bytes | None) -> bytes | None:
    return other if one is None or (other is not None and time_in(other) > time_in(one)) else one


def delete_index(path: Path) -> None:
    for name in (path.name, f"{path.name}-wal"):
        with suppress(FileNotFoundError):
            path.with_name(name).unlink()
