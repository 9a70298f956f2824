"""Reads the output of SQLite's `.recover` for a damaged history, without writing to it.

The output may lack any row, and may contain deleted rows. Rows of an unknown table are in `lost_and_found`. So a row is
used only if it matches a checksum, and log entries count as complete only within consecutively numbered blocks. The
last entry of the last block, and all later entries, count as lost, since further blocks may be missing.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import suppress
from itertools import dropwhile
from sqlite3 import Connection
from typing import Final

import msgspec

from raftbook.records.history.blocks import items_in, unpacked
from raftbook.records.history.checksums import EXTENT, FRESH, HEAD, DamagedFileError, Row, checksum
from raftbook.records.history.conversion import FIRST_NEW_BLOCK
from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.items import log_index_of
from raftbook.records.history.proofs import Proof
from raftbook.records.history.selection import items_with

_LOST_AND_FOUND: Final = "lost_and_found"
_BLOCK_WIDTH: Final = 7
_CHECKSUM_WIDTH: Final = 5
"""The number of columns in `checksums`, and also in `proofs`."""


def is_recovered(connection: Connection, *, is_damaged: bool = False) -> bool:
    """Whether SQLite's `.recover` made this file, judging by `lost_and_found` and the order of `sqlite_master`.

    In a file that a node wrote, the last schema entry is a table. After `.recover` it is an index, and after VACUUM it
    is the view `state`. Recovering a vacuumed file does not change that order. So a vacuumed file counts as recovered
    if the caller has found damage in it (`is_damaged`).
    """
    names = [name for (name,) in connection.execute("SELECT name FROM sqlite_master ORDER BY rowid")]
    is_rewritten = "candles" not in dropwhile("blocks_by_index".__ne__, names)
    return _LOST_AND_FOUND in names or (is_rewritten and (is_damaged or names[-1:] != ["state"]))


def _original_row(found: Row) -> Row:
    """Restores the original row from `lost_and_found`, which stores an integer primary key in a separate column."""
    _, _, width, key, first, *rest = found
    return (key if first is None else first, *rest)[:width]


def _rows(connection: Connection, *tables: str) -> Iterator[tuple[int, Row]]:
    """Yields (key, row) for each row of `tables` and of `lost_and_found`.

    For a row of `tables`, the key is its first column. For a row of `lost_and_found`, the key is the negated rowid.
    """
    present = {name for (name,) in connection.execute("SELECT name FROM sqlite_master")}
    for table in present.intersection(tables):
        yield from ((row[0], row) for row in connection.execute(f"SELECT * FROM {table}"))  # noqa: S608
    if _LOST_AND_FOUND in present:
        yield from (
            (-row[0], _original_row(row[1:])) for row in connection.execute("SELECT rowid, * FROM lost_and_found")
        )


def _items(connection: Connection, key: int) -> list[bytes]:
    if key < 0:
        return items_in(
            _original_row(connection.execute("SELECT * FROM lost_and_found WHERE rowid = -?", (key,)).fetchone())
        )
    return items_in(connection.execute("SELECT * FROM blocks WHERE number = ?", (key,)).fetchone())


class Recovered:
    """The intact blocks of a file made by `.recover`. Finding them takes O(file), and 16 bytes of memory per block."""

    def __init__(self, connection: Connection) -> None:
        """Raises DamagedFileError if the file does not say where the history had gaps."""
        self.proofs: list[Proof] = []
        """The intact records that tie the file to its Raft log, newest first."""
        self._last_indexes, self._keys = array("q"), array("q")
        checksums: set[Row] = set()
        connection.execute("CREATE TEMP TABLE sound (key, number, last_index, last_time, first_order_id)")
        for key, row in _rows(connection, "blocks", "checksums", "proofs"):
            if len(row) == _BLOCK_WIDTH:
                with suppress(DamagedFileError):
                    unpacked(row)
                    connection.execute("INSERT INTO sound VALUES (?, ?, ?, ?, ?)", (key, *row[:3], row[4]))
            elif len(row) == _CHECKSUM_WIDTH and checksum(*row[1:4]) == row[4]:
                self.proofs.append(Proof(*row[1:4]))
            elif len(row) == _CHECKSUM_WIDTH and row[0] in (HEAD.kind, EXTENT.kind, FRESH.kind):
                checksums.add((row[0], row[4]))
        self.proofs.sort(key=lambda proof: -proof.log_index)
        self.extent = self._extent_of_runs(connection, self._written_extent(connection, checksums))

    @staticmethod
    def _written_extent(connection: Connection, checksums: set[Row]) -> Extent:
        """Returns the log range recorded in the file's metadata, without the newest entries not yet in a block."""
        head: Row = ()
        written, ends = None, []
        for _, row in _rows(connection, "head", "extent", "fresh"):
            if (HEAD.kind, checksum(*row)) in checksums:
                head = row
            elif (EXTENT.kind, checksum(*row)) in checksums:
                written = msgspec.msgpack.decode(row[0], type=Extent)
            elif (FRESH.kind, checksum(*row[:0:-1])) in checksums:
                ends.append(log_index_of(items_with(row[2], row[1], None)[0]))
        if not head:
            raise DamagedFileError("it does not say which entries the history had")
        index, complete_from = head[:2]
        if written is None or written.complete_from != complete_from:
            written = Extent().skipped(max(0, complete_from - 1))
        return Extent(index, written.removed_up_to, written.gaps).ending_at(min([index, *ends]))

    def _extent_of_runs(self, connection: Connection, extent: Extent) -> Extent:
        """Collects the intact blocks in `_keys`, in log order. Returns `extent` with gaps where blocks are missing."""
        sql = "SELECT min(first_order_id) FROM sound WHERE number >= ?"
        # Check whether the blocks from FIRST_NEW_BLOCK on start with the exchange's first order. If not, retention has
        # deleted that order, or an earlier release wrote it into a block with a lower number.
        has_beginning = connection.execute(sql, (FIRST_NEW_BLOCK,)).fetchone() == (1,)
        expected, last, latest = FIRST_NEW_BLOCK if has_beginning else 0, 0, 0
        sql = "SELECT * FROM sound WHERE last_index > ? AND last_index <= ? ORDER BY number, last_time DESC"
        for key, number, last_index, time, _ in connection.execute(sql, (extent.removed_up_to, extent.index)):
            if self._keys and (number < expected or time < latest or last_index < last):
                continue  # Skip a deleted block that `.recover` brought back: it is older than its replacement.
            if number != expected:
                items = _items(connection, key)
                extent = extent.with_gap(Span(last - 1, log_index_of(items[0]) if items else last_index))
            expected, last, latest = number + 1, last_index, time
            self._last_indexes.append(last_index)
            self._keys.append(key)
        return extent.ending_at(max(0, last - 1))

    def pieces_after(self, connection: Connection, after: int) -> Iterator[list[bytes]]:
        for at in range(bisect_right(self._last_indexes, after), len(self._keys)):
            items = _items(connection, self._keys[at])
            yield items[bisect_right(items, after, key=log_index_of) :]
