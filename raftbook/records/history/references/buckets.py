"""A hash table in an SQLite file. A lookup reads one bucket, however many entries there are.

The table grows by linear hashing: it splits one bucket at a time. Every bucket has a row and a checksum, so damage
cannot pass for a missing entry.

    bucket   CRC-32 of its number and the rest (4 bytes); a MessagePack array of entries, with a head of 5 bytes
    entry    [key (12 bytes), log time, value]
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import batched
from typing import Final

import msgspec
from isal.isal_zlib import crc32
from msgspec import Raw, Struct

KEY_BYTES: Final = 12
BUCKET_BYTES: Final = 2_000
"""The average size of a bucket, above which one is split."""
_BUCKETS_PER_STEP: Final = 64
"""Payments wait for their search during a step, so it takes only a few milliseconds."""
_HEAD_ROW: Final = -1
_ARRAY_32: Final = b"\xdd"
_ENTRIES_AT: Final = 5
_KEY: Final = slice(3, 3 + KEY_BYTES)
_TIME: Final = slice(4 + KEY_BYTES, 12 + KEY_BYTES)
_UINT_64: Final = b"\xcf"

_split: Final = msgspec.msgpack.Decoder(list[Raw]).decode


class DamagedBucketError(Exception):
    """Raised if a bucket is missing, or differs from what was written."""


class _Head(Struct, array_like=True):
    bucket_count: int
    size_bytes: int
    note: bytes


def entry_of(key: bytes, time: int, value: bytes) -> bytes:
    """Encodes an entry. `value` is MessagePack. The time always takes 8 bytes, so that it has a fixed place."""
    return b"\x93\xc4\x0c%b%b%b%b" % (key, _UINT_64, time.to_bytes(8), value)


def time_in(entry: bytes) -> int:
    return int.from_bytes(entry[_TIME])


def value_in(entry: bytes) -> bytes:
    return entry[_TIME.stop :]


class Buckets:
    """The file. After an exception, close it and open it again. `note` is any data that the caller keeps in it."""

    def __init__(self, path: str, *, is_durable: bool) -> None:
        self._connection = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
        try:
            self._connection.executescript(
                "PRAGMA page_size=8192; PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=WAL; PRAGMA fullfsync=ON;"
                f"PRAGMA synchronous={'NORMAL' if is_durable else 'OFF'}; PRAGMA wal_autocheckpoint=4096;"
                "PRAGMA secure_delete=OFF; PRAGMA cell_size_check=ON;"
            )
            self._head = _Head(1, 0, b"")
            if self._connection.execute("SELECT 1 FROM sqlite_master").fetchone():
                self._head = msgspec.msgpack.decode(self._read(_HEAD_ROW), type=_Head)
            else:
                with self._transaction():
                    self._connection.execute("CREATE TABLE buckets (number INTEGER PRIMARY KEY, content)")
                    self._write(0, _joined([]))
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        self._connection.close()

    @property
    def note(self) -> bytes:
        return self._head.note

    def keep_note(self, note: bytes) -> None:
        """Stores the note. It is on the disk afterwards, and so is all that was added before."""
        with self._transaction():
            self._head.note = note
        self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def newest(self, key: bytes) -> bytes | None:
        """Returns the newest entry with this key, or None."""
        content = self._read(self._number_of(key))
        if key not in content:
            return None
        return max((entry for entry in _entries(content) if entry[_KEY] == key), key=time_in, default=None)

    def adding(self, entries: list[bytes], keep_from: int) -> Iterator[None]:
        """Adds the entries in short steps. The buckets that it writes lose their entries from before `keep_from`."""
        head, more_bytes = self._head, sum(map(len, entries))
        while (missing := (head.size_bytes + more_bytes) // BUCKET_BYTES - head.bucket_count) > 0:
            with self._transaction():
                for _ in range(min(missing, _BUCKETS_PER_STEP)):
                    self._split_next()
            yield
        by_number: dict[int, list[bytes]] = defaultdict(list)
        for part in batched(entries, 16 * _BUCKETS_PER_STEP, strict=False):
            for entry in part:
                by_number[self._number_of(entry[_KEY])].append(entry)
            yield
        for numbers in batched(sorted(by_number), _BUCKETS_PER_STEP, strict=False):
            with self._transaction():
                for number in numbers:
                    self._extend(number, by_number[number], keep_from)
            yield

    def _number_of(self, key: bytes) -> int:
        count = self._head.bucket_count
        number = int.from_bytes(key) % (1 << count.bit_length())
        return number if number < count else number - (1 << count.bit_length() - 1)

    def _split_next(self) -> None:
        new = self._head.bucket_count
        old = new - (1 << new.bit_length() - 1)
        self._head.bucket_count += 1
        parts: dict[int, list[bytes]] = {old: [], new: []}
        for entry in _entries(self._read(old)):
            parts[self._number_of(entry[_KEY])].append(entry)
        for number, entries in parts.items():
            self._write(number, _joined(entries))

    def _extend(self, number: int, entries: list[bytes], keep_from: int) -> None:
        content = before = self._read(number)
        if len(content) > _ENTRIES_AT and time_in(content[_ENTRIES_AT:]) < keep_from:
            content = _joined(entry for entry in _entries(content) if time_in(entry) >= keep_from)
        new = [entry for entry in entries if entry not in content]  # After a crash, some come again.
        count = int.from_bytes(content[1:_ENTRIES_AT]) + len(new)
        content = b"".join([_ARRAY_32, count.to_bytes(4), content[_ENTRIES_AT:], *new])
        self._head.size_bytes += len(content) - len(before)
        self._write(number, content)

    def _read(self, number: int) -> bytes:
        (row,) = self._connection.execute("SELECT content FROM buckets WHERE number = ?", (number,)).fetchone() or (0,)
        if not isinstance(row, bytes) or row[:4] != _checksum(number, content := row[4:]):
            raise DamagedBucketError(f"bucket {number} is missing, or does not match its checksum")
        return content

    def _write(self, number: int, content: bytes) -> None:
        self._connection.execute("REPLACE INTO buckets VALUES (?, ?)", (number, _checksum(number, content) + content))

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._connection:
            self._connection.execute("BEGIN IMMEDIATE")
            yield
            self._write(_HEAD_ROW, msgspec.msgpack.encode(self._head))


def _checksum(number: int, content: bytes) -> bytes:
    return crc32(content, number % 2**32).to_bytes(4)


def _entries(content: bytes) -> list[bytes]:
    return [*map(bytes, _split(content))]


def _joined(entries: Iterable[bytes]) -> bytes:
    kept = [*entries]
    return b"".join([_ARRAY_32, len(kept).to_bytes(4), *kept])
