"""A hash table in an SQLite file. A lookup reads one bucket, however many entries there are.

The table grows by linear hashing: it splits one bucket at a time. Each row begins with a CRC-32 of its number and the
rest. An older copy of a row would pass that check. So the buckets' checksums are also kept apart, and the head has
their digest. Damage then cannot pass for a missing entry.

    row 0 on    a bucket (entries.py)
    row -1      the head
    row -2 on   the checksums of the buckets, in parts
"""

import os
import sqlite3
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from copy import copy
from itertools import batched
from pathlib import Path
from typing import Final

import msgspec
from isal.isal_zlib import crc32
from msgspec import Struct

from raftbook.records.history.references.entries import (
    ENTRIES_AT,
    bucket_number,
    bucket_of,
    entries_in,
    extended,
    newest_in,
    sort_into,
)

BUCKET_BYTES: Final = 2_000
"""The average size of a bucket, above which one is split."""
_BUCKETS_PER_STEP: Final = 64
"""Payments wait for their search during a step, so it takes only a few milliseconds."""
_BUCKETS_PER_PAGE: Final = 128
_HEAD_ROW: Final = -1
_CRC_BYTES: Final = 4
_PART_BYTES: Final = 2_000
_OF_THE_MACHINE: Final = (
    sqlite3.SQLITE_BUSY,
    sqlite3.SQLITE_CANTOPEN,
    sqlite3.SQLITE_FULL,
    sqlite3.SQLITE_IOERR,
    sqlite3.SQLITE_LOCKED,
    sqlite3.SQLITE_PERM,
    sqlite3.SQLITE_PROTOCOL,
    sqlite3.SQLITE_READONLY,
)
"""The errors that say nothing about the file's content."""


class IndexFailedError(Exception):
    """The index cannot use a file at the moment, as on a full disk. The call has changed nothing that was stored."""


class UnfitIndexError(IndexFailedError):
    """The file differs from what was written, or belongs to another log."""


class _Head(Struct, array_like=True):
    bucket_count: int
    size_bytes: int
    note: bytes
    digest: int | None = None
    """The CRC-32 of all buckets' checksums. Release 0.15.0 writes none."""


def delete_file(path: Path, endings: Iterable[str] = ("-wal", "-shm", "")) -> None:
    for ending in endings:
        Path(f"{path}{ending}").unlink(missing_ok=True)


class Buckets:
    """The file, or a table in memory without a `path`. All methods raise IndexFailedError.

    A backup may read the file while the node writes it. `note` is any data that the caller keeps in the file.
    """

    def __init__(
        self, path: Path | None, *, is_durable: bool = False, reading: sqlite3.Connection | None = None
    ) -> None:
        """Opens or creates the file. With `reading`, it only reads through that connection."""
        self._path, self._synchronous = path, "NORMAL" if is_durable else "OFF"
        self._head, self._checksums = _Head(1, 0, b""), bytearray()
        self._unwritten_parts: set[int] = set()
        with self._explaining():
            self._connection = reading or sqlite3.connect(
                path or ":memory:", timeout=0, isolation_level=None, check_same_thread=False
            )
            weakref.finalize(self, self._connection.close)  # An exchange in memory is often just dropped.
            try:
                self._load() if reading else self._open()
            except BaseException:
                self.close()
                raise

    def _open(self) -> None:
        self._connection.executescript(
            "PRAGMA page_size=8192; PRAGMA journal_mode=WAL; PRAGMA fullfsync=ON; PRAGMA wal_autocheckpoint=4096;"
            f"PRAGMA synchronous={self._synchronous}; PRAGMA secure_delete=OFF; PRAGMA cell_size_check=ON;"
        )
        if self._connection.execute("PRAGMA page_count").fetchone()[0] > 1:
            self._load()
        else:
            with self._transaction():
                self._connection.execute("CREATE TABLE buckets (number INTEGER PRIMARY KEY, content)")
                self._write(0, bucket_of([]))

    def _load(self) -> None:
        head = self._head = msgspec.msgpack.decode(self._row(_HEAD_ROW)[_CRC_BYTES:], type=_Head)
        parts = range(-(-head.bucket_count * _CRC_BYTES // _PART_BYTES))
        if head.digest is None:
            size_bytes = 0
            for row in map(self._row, range(head.bucket_count)):
                self._checksums += row[:_CRC_BYTES]
                size_bytes += len(row) - _CRC_BYTES - ENTRIES_AT
            self._unwritten_parts.update(parts)
            is_whole = size_bytes == head.size_bytes
        else:
            self._checksums[:] = b"".join(self._row(_HEAD_ROW - 1 - part)[_CRC_BYTES:] for part in parts)
            is_whole = crc32(self._checksums) == head.digest
        if not is_whole:
            raise UnfitIndexError("its pages are from different moments")

    def close(self) -> None:
        self._connection.close()

    @property
    def note(self) -> bytes:
        return self._head.note

    def keep_note(self, note: bytes) -> None:
        """Stores the note. It is on the disk afterwards, and so is all that was added before."""
        with self._explaining():
            # A reader can block a checkpoint, so this commit syncs by itself.
            self._connection.execute(f"PRAGMA synchronous={self._synchronous.replace('NORMAL', 'FULL')}")
            try:
                with self._transaction():
                    self._head.note = note
            finally:
                self._connection.execute(f"PRAGMA synchronous={self._synchronous}")
        self.checkpoint()

    def checkpoint(self) -> None:
        """Frees the space of the write-ahead file, unless another program reads."""
        with self._explaining():
            self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def newest(self, keys: Iterable[bytes]) -> list[bytes | None]:
        """Returns the newest entry for each key, or None."""
        with self._explaining(), self._connection:
            self._connection.execute("BEGIN")
            return [newest_in(self._read(bucket_number(key, self._head.bucket_count)), key) for key in keys]

    def page(self, first: int) -> tuple[list[bytes], int]:
        """Returns some buckets from the number `first` on, and the number of the next one, or 0 at the end.

        A split moves entries only to the end of the table. So the pages miss no entry while the table grows.
        """
        count = self._head.bucket_count
        end = min(count, first + _BUCKETS_PER_PAGE)
        with self._explaining():
            return [*map(self._read, range(first, end))], end % count

    def pages(self) -> Iterator[list[bytes]]:
        first = 0
        while True:
            buckets, first = self.page(first)
            yield buckets
            if not first:
                return

    @property
    def size_bytes(self) -> int:
        """The size of all entries. The file takes about half as much again."""
        return self._head.size_bytes

    def adding(self, entries: list[bytes], keep_from: int) -> Iterator[None]:
        """Adds the entries in short steps. The buckets that it writes lose their entries from before `keep_from`."""
        more_bytes = sum(map(len, entries))
        while (missing := (self._head.size_bytes + more_bytes) // BUCKET_BYTES - self._head.bucket_count) > 0:
            with self._transaction():
                for _ in range(min(missing, _BUCKETS_PER_STEP)):
                    self._split_next()
            yield
        by_number: dict[int, list[bytes]] = {}
        for part in batched(entries, 16 * _BUCKETS_PER_STEP, strict=False):
            sort_into(by_number, part, self._head.bucket_count)
            yield
        for numbers in batched(sorted(by_number), _BUCKETS_PER_STEP, strict=False):
            with self._transaction():
                for number in numbers:
                    self._extend(number, by_number[number], keep_from)
            yield

    def _split_next(self) -> None:
        new = self._head.bucket_count
        old = new - (1 << new.bit_length() - 1)
        self._head.bucket_count += 1
        parts: dict[int, list[bytes]] = {old: [], new: []}
        sort_into(parts, entries_in(self._read(old)), self._head.bucket_count)
        for number, entries in parts.items():
            self._write(number, bucket_of(entries))

    def _extend(self, number: int, entries: list[bytes], keep_from: int) -> None:
        content = extended(before := self._read(number), entries, keep_from)
        self._head.size_bytes += len(content) - len(before)
        self._write(number, content)

    def _read(self, number: int) -> bytes:
        row, at = self._row(number), number * _CRC_BYTES
        if not self._checksums.startswith(row[:_CRC_BYTES], at):
            raise UnfitIndexError(f"bucket {number} is from another moment than the rest")
        return row[_CRC_BYTES:]

    def _row(self, number: int) -> bytes:
        (row,) = self._connection.execute("SELECT content FROM buckets WHERE number = ?", (number,)).fetchone() or (0,)
        if not isinstance(row, bytes) or row[:_CRC_BYTES] != _checksum(number, row[_CRC_BYTES:]):
            raise UnfitIndexError(f"row {number} is missing, or does not match its checksum")
        return row

    def _write(self, number: int, content: bytes) -> None:
        checksum, at = _checksum(number, content), number * _CRC_BYTES
        self._connection.execute("REPLACE INTO buckets VALUES (?, ?)", (number, checksum + content))
        if number >= 0:
            self._checksums[at : at + _CRC_BYTES] = checksum
            self._unwritten_parts.add(at // _PART_BYTES)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        before = copy(self._head), self._checksums.copy()
        try:
            with self._explaining(), self._connection:
                self._connection.execute("BEGIN IMMEDIATE")
                yield
                for part in self._unwritten_parts:
                    at = part * _PART_BYTES
                    self._write(_HEAD_ROW - 1 - part, bytes(self._checksums[at : at + _PART_BYTES]))
                self._head.digest = crc32(self._checksums)
                self._write(_HEAD_ROW, msgspec.msgpack.encode(self._head))
        except BaseException:
            self._head, self._checksums = before
            raise
        self._unwritten_parts.clear()

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, UnicodeDecodeError, MemoryError) as error:  # A damaged schema can cause each of these.
            code = getattr(error, "sqlite_errorcode", 0)
            is_header = code == sqlite3.SQLITE_READONLY and self._may_write()
            if code & 0xFF in _OF_THE_MACHINE and not is_header:
                raise IndexFailedError(f"{error}: {self._path}") from error
            raise UnfitIndexError(ascii(str(error))) from error

    def _may_write(self) -> bool:
        """Whether the system lets us write. If SQLite then calls the file read-only, its header is damaged."""
        paths = () if self._path is None else (self._path.parent, *self._path.parent.glob(f"{self._path.name}*"))
        return all(os.access(path, os.W_OK) for path in paths)


def _checksum(number: int, content: bytes) -> bytes:
    return crc32(content, number % 2**32).to_bytes(_CRC_BYTES)
