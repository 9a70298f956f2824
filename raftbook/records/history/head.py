"""The tables `head` and `extent`, which say what a history covers. Every change of the file goes through `Head`."""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

import msgspec

from raftbook.records.history import checksums, conversion, retained_totals
from raftbook.records.history.block_table import BlockTable
from raftbook.records.history.blocks import joins_head, note_end
from raftbook.records.history.checksums import EXTENT, HEAD, DamagedFileError, Database
from raftbook.records.history.extent import Extent, Span


def _read_head(connection: sqlite3.Connection) -> tuple[int, int, int | None, bytes]:
    """Returns (last log index, index from which no entry is missing, last trade id, digest of the log)."""
    return HEAD._replace(name=conversion.head_table(connection)).one(connection) or (0, 0, 0, b"")


def read_extent(connection: sqlite3.Connection) -> Extent:
    """Returns the log indexes that the history covers. Also reads older files, which have no table `extent`."""
    index, complete_from = _read_head(connection)[:2]
    has_table = connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'extent'").fetchone()
    row = has_table and EXTENT.one(connection)
    written = msgspec.msgpack.decode(row[0], type=Extent) if row else Extent()
    if written.complete_from == complete_from:
        return Extent(index, written.removed_up_to, written.gaps)
    # An earlier release skipped or removed entries without recording which. So treat all entries before `complete_from`
    # as a gap.
    return Extent(index, 0, (Span(0, complete_from - 1),)).removed(written.removed_up_to)


def joined_extent(connection: Database) -> Extent:
    """Like `read_extent`, but raises DamagedFileError if the blocks and the `head` row are from different moments."""
    if not joins_head(connection, extent := read_extent(connection)):
        raise DamagedFileError("its parts are from different moments, as after a copy of a running node's files")
    return extent


def read_digest(connection: sqlite3.Connection) -> bytes:
    """Returns the log's chained digest at the history's last index, or empty bytes if it is unknown."""
    return bytes(_read_head(connection)[-1])


def read_last_trade_id(connection: sqlite3.Connection) -> int | None:
    return _read_head(connection)[2]


class HeadState(NamedTuple):
    extent: Extent
    last_trade_id: int | None
    """None if the last trade id is unknown, so that any id may come next."""
    digest: bytes


class Head:
    """Runs the transactions. `state` is what the last one has committed."""

    def __init__(self, connection: Database, blocks: BlockTable) -> None:
        self._connection, self._blocks = connection, blocks
        with self.transaction():
            if connection.is_sealed:
                checksums.keep_checksums(connection)
            if HEAD.one(connection) is None:
                connection.execute("INSERT INTO head VALUES (0, 0, 0, x'')")
            if EXTENT.one(connection) is None:
                connection.execute("INSERT INTO extent VALUES (?)", (msgspec.msgpack.encode(Extent()),))
        self.state = HeadState(joined_extent(connection), *_read_head(connection)[2:])

    @property
    def extent(self) -> Extent:
        return self.state.extent

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        self._connection.execute("BEGIN IMMEDIATE")
        try:
            yield self._connection
            self._connection.execute("COMMIT")
        except BaseException:
            self._blocks.forget()
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            raise

    @contextmanager
    def changing(self, state: HeadState, new_items: Sequence[bytes] = ()) -> Iterator[sqlite3.Connection]:
        """Runs a transaction that ends by saving `state` in the tables `head` and `extent`."""
        with self.transaction() as connection:
            yield connection
            extent = retained_totals.resumed(connection, new_items, state.extent)
            sql = "UPDATE head SET last_index = ?, complete_from = ?, last_trade_id = ?, digest = ?"
            connection.execute(sql, (extent.index, extent.complete_from, state.last_trade_id, state.digest))
            if (extent.removed_up_to, extent.gaps) != (self.extent.removed_up_to, self.extent.gaps):
                connection.execute("UPDATE extent SET extent = ?", (msgspec.msgpack.encode(extent),))
            note_end(self._connection, extent)
        self.state = state._replace(extent=extent)
