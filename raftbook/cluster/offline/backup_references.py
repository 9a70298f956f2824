"""Checks which references of payments a backup holds, in its index of references and in its history."""

import sqlite3
from collections import deque
from contextlib import closing, suppress
from pathlib import Path

import msgspec

from raftbook.queries.references import last_paid_at, waived_index_of
from raftbook.records.history.checksums import DamagedFileError, refusing_damage
from raftbook.records.history.extent import Extent
from raftbook.records.history.references.buckets import Buckets, IndexFailedError
from raftbook.records.history.references.coverage import Coverage
from raftbook.records.history.references.note import decode_note
from raftbook.records.history.references.transfer import check_origin
from raftbook.records.history.retained_totals import last_removed
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.state_machine import StateMachine


class CheckedReferences(msgspec.Struct, frozen=True):
    """`missing` has the first and the last log index of each part whose payments a restored node cannot recognize.

    Parts that are older than 30 days, or waived, do not count. Without `has_index`, only the history has references.
    """

    has_index: bool = False
    missing: tuple[tuple[int, int], ...] = ()


def check_references(
    path: Path, history: sqlite3.Connection | None, extent: Extent, state: StateMachine, now: int
) -> CheckedReferences:
    """Reads all of the index at `path`. It counts only if it is sound, and the log of `state` has all its entries."""
    coverage, has_index = Coverage(), False
    with suppress(IndexFailedError, DamagedFileError, sqlite3.Error), refusing_damage():
        with closing(Buckets(path, reading=open_to_read(path.resolve()))) as file:
            deque(file.pages(), maxlen=0)
            note = decode_note(file.note)
        check_origin(note, state.index, state.watermarks, history, extent)
        coverage, has_index = note.coverage, True
    coverage = coverage.with_history(extent).dated(state.index, last_paid_at(state))
    with suppress(DamagedFileError), refusing_damage():
        if history is not None and (removed := last_removed(history, extent)) is not None:
            coverage = coverage.dated(*removed)
    missing = coverage.missing(now, waived_index_of(state))
    return CheckedReferences(has_index, tuple((span.after + 1, span.up_to) for span in missing))
