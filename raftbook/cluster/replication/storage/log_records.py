# Compiled with mypyc.
"""The record format of the write-ahead log, and the state that results from a sequence of records.

A record (little-endian) is

| at | size | field | meaning |
|---:|---:|---|---|
| 0 | 4 | crc | CRC32C of everything after it, body included |
| 4 | 1 | magic | 0xB7 |
| 5 | 1 | kind | RecordKind |
| 6 | 4 | length | of the body, in bytes |
| 10 | 4 | previous | crc of the record before it, over the seams of segments too: the records form a chain |
| 14 | 8 | offset | where in its segment this record begins, so that a record quoted in a command is not taken for one |
| 22 | 8 | synced | how much of its segment was durable when it was written |
| 30 | 8 | index | log index, see RecordKind |
| 38 | 8 | term | Raft term, see RecordKind |
| 46 | | body | |

`synced` distinguishes corruption from a torn tail. A crash may lose or tear anything written after the last sync, and
may leave intact records after a hole. But if an intact record says that the broken bytes had been synced, a crash
cannot explain them.

Nothing says so of the last batch, which may yet have been synced and acknowledged. There, a record that one flipped
bit has broken is repaired (`flipped_bit`). That is right even if a crash has torn off just that bit.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import IntEnum
from operator import attrgetter
from typing import Final, NamedTuple

import google_crc32c

MAGIC: Final = 0xB7
_HEADER: Final = struct.Struct("<BBIIQQQQ")
_CRC: Final = struct.Struct("<I")
_MAGIC_AT: Final = _CRC.size
HEADER_BYTES: Final = _CRC.size + _HEADER.size

MAX_BODY_BYTES: Final = 1 << 30
MAX_INTEGER: Final = 2**63 - 1

_POLYNOMIAL: Final = 0x82F63B78
"""That of CRC32C, with its bits in reverse order."""
_LENGTH_AT: Final = _MAGIC_AT + 2
_HOLE: Final = bytes(32)
"""A write that is torn leaves zeros. A record's header never has as many in a row."""


class RecordKind(IntEnum):
    """The types of records. The numbers are part of the stored format."""

    SEGMENT = 1
    """The header of a segment: its cluster and node, and the state of the log before it (see write_ahead_log)."""
    ENTRY = 2
    """A log entry with `index` and `term`. The body is its command."""
    TRUNCATE = 3
    """Removes every entry from `index` on."""
    VOTE = 4
    """The node's current `term`. The body is the node that it voted for, or empty if it has not voted."""
    TRUST = 5
    """Whether the disk is trusted, so that the node may vote: the body is 1 if it is, and 0 if not."""
    COMPACT = 6
    """A snapshot covers everything up to `index`, whose entry has `term`."""
    RESET = 7
    """Empties the log, which then continues after the `index` and `term` of a peer's snapshot."""
    MARK = 8
    """A record whose `synced` field confirms that the records before it are on disk.

    Without it, damage to the newest records would look like a write that a crash interrupted (a torn tail). It may also
    carry the commit index in `index`, and the binding to a cluster (binding.py) as its body. Older releases ignore
    both, so a node can be downgraded.
    """


class Record(NamedTuple):
    kind: RecordKind
    log_index: int = 0
    term: int = 0
    body: bytes = b""


def encode_record(record: Record, previous_crc: int, offset: int, synced: int) -> tuple[bytes, int]:
    """Returns the record's bytes, and its CRC, which the next record includes."""
    kind, index, term, body = record
    rest = _HEADER.pack(MAGIC, kind, len(body), previous_crc, offset, synced, index, term) + body
    crc: int = google_crc32c.value(rest)
    return _CRC.pack(crc) + rest, crc


def flipped_bit(data: bytes, offset: int) -> int | None:
    """Returns the position of the one bit in `data` that breaks the checksum of the record at `offset`, or None.

    Some bit fits the checksum of any broken record by chance: once in 500, if it has a megabyte. So a record with a
    hole counts as torn. The chance of a wrong repair is then below one in ten million torn writes. O(bits).
    """
    if offset + HEADER_BYTES > len(data):
        return None
    (stored,), (length,) = _CRC.unpack_from(data, offset), _CRC.unpack_from(data, offset + _LENGTH_AT)
    start, body = offset + _CRC.size, offset + HEADER_BYTES
    for bit in range(32):
        # A flipped bit of the length moves the end of the record, so the checksum alone cannot find it.
        other = length ^ 1 << bit
        if body + other <= len(data):
            before, after = data[start : offset + _LENGTH_AT], data[offset + _LENGTH_AT + 4 : body + other]
            if google_crc32c.value(before + _CRC.pack(other) + after) == stored:
                return 8 * (offset + _LENGTH_AT) + bit
    end = body + length
    if end > len(data) or _HOLE in data[offset:end]:
        return None
    difference: int = google_crc32c.value(data[start:end]) ^ stored
    if difference.bit_count() == 1:
        return 8 * offset + difference.bit_length() - 1
    # A CRC is linear. So the effect of a bit depends only on its distance from the end.
    effect = 1
    for position in range(8 * end - 1, 8 * start - 1, -1):
        effect = effect >> 1 ^ (_POLYNOMIAL if effect & 1 else 0)
        if effect == difference:
            return position
    return None


def with_bit_flipped(data: bytes, position: int) -> bytes:
    at = position // 8
    return data[:at] + bytes([data[at] ^ 1 << position % 8]) + data[at + 1 :]


class SegmentReader:
    """Iterates over the whole records of one segment's bytes, in order, and stops at the first broken one.

    If `previous_crc` is None, the first record may follow any other. It takes about 1 µs per record. Afterwards:

    - `end`, `crc` and `count` are the end offset, the last CRC and the number of the intact records.
    - `vouched_end` is the highest offset that any record reports as synced.
    - `content_end` and `content_crc` are like `end` and `crc`, but leave out empty MARKs at the end.
    - `repaired_bit` is the position of the bit that it has repaired in `data`, which it does only with `is_last`.
    """

    def __init__(self, data: bytes, previous_crc: int | None, *, is_last: bool = False) -> None:
        self._is_last = is_last
        self.data = data
        self.repaired_bit: int | None = None
        self.count = 0
        self.end = 0
        self.vouched_end = 0
        self.content_end = 0
        self.content_crc = previous_crc
        self.crc = previous_crc

    def __iter__(self) -> Iterator[Record]:
        yield from self._whole_records()
        if self._is_last and self.contradiction() is None:
            self.repaired_bit = flipped_bit(self.data, self.end)
            if self.repaired_bit is not None:
                self.data = with_bit_flipped(self.data, self.repaired_bit)
                yield from self._whole_records()

    def _whole_records(self) -> Iterator[Record]:
        data, crc, offset, size = self.data, self.crc, self.end, len(self.data)
        unpack, kinds, checksum = _HEADER.unpack_from, _KINDS, google_crc32c.value
        while offset + HEADER_BYTES <= size:
            magic, kind, length, previous, at, synced, index, term = unpack(data, offset + _CRC.size)
            end = offset + HEADER_BYTES + length
            if magic != MAGIC or at != offset or end > size or synced > offset or kind not in kinds:
                return
            if crc is not None and previous != crc:
                return
            (crc,) = _CRC.unpack_from(data, offset)
            if checksum(data[offset + _CRC.size : end]) != crc:
                return
            body = data[offset + HEADER_BYTES : end]
            self.end = offset = end
            self.crc = crc
            self.count += 1
            self.vouched_end = max(self.vouched_end, synced)
            if kind != _MARK or index or length:
                self.content_end, self.content_crc = end, crc
            yield Record(kinds[kind], index, term, body)

    def contradiction(self) -> int | None:
        """Returns the offset of an intact later record which says that the bytes at `end` were synced, or None.

        Such a record proves corruption. Without one, the bytes after `end` are a torn tail. O(bytes after `end`).
        """
        data, broken_at = self.data, self.end
        magic_at = data.find(MAGIC, broken_at + _MAGIC_AT)
        while magic_at >= 0:
            offset = magic_at - _MAGIC_AT
            if offset + HEADER_BYTES <= len(data):
                _, kind, length, _, at, synced, _, _ = _HEADER.unpack_from(data, magic_at)
                end = offset + HEADER_BYTES + length
                plausible = kind in _KINDS and at == offset and broken_at < synced <= offset and end <= len(data)
                if plausible and google_crc32c.value(data[magic_at:end]) == _CRC.unpack_from(data, offset)[0]:
                    return offset
            magic_at = data.find(MAGIC, magic_at + 1)
        return None


_KINDS: Final = {int(kind): kind for kind in RecordKind}
_MARK: Final = int(RecordKind.MARK)


class TermStart(NamedTuple):
    """The start of a run of entries with the same `term`. The run lasts until the next TermStart."""

    first_index: int
    term: int


_first_index: Final = attrgetter("first_index")


@dataclass(slots=True)
class LogState:
    """The log's metadata after a sequence of records: term, vote and indexes, but not the commands.

    Invariants: base_index <= last_index; `term_starts` ascends in index and term and lies above base_index;
    no entry has a term above `term`; term never falls, and within a term a vote never changes.
    """

    term: int = 0
    voted_for: str | None = None
    is_trusted: bool = False
    base_index: int = 0
    base_term: int = 0
    last_index: int = 0
    term_starts: list[TermStart] = field(default_factory=list)
    # These two fields are not in a segment's header. The MARK record after the header repeats them.
    commit_index: int = field(default=0, compare=False)
    binding: bytes = field(default=b"", compare=False)

    def copy(self) -> LogState:
        return replace(self, term_starts=list(self.term_starts))

    @property
    def mark(self) -> Record:
        return Record(RecordKind.MARK, self.commit_index, 0, self.binding)

    @property
    def last_term(self) -> int:
        return self.term_starts[-1].term if self.term_starts else self.base_term

    def term_at(self, index: int) -> int:
        """Term of the entry at `index`, base_index <= index <= last_index. O(log terms)."""
        position = bisect_right(self.term_starts, index, key=_first_index)
        return self.term_starts[position - 1].term if position else self.base_term

    def objection(self, record: Record) -> str | None:
        """Returns the reason why `record` is not valid as the next record, or None if it is."""
        kind, index, term, body = record
        if not (0 <= index <= MAX_INTEGER and 0 <= term <= MAX_INTEGER and len(body) <= MAX_BODY_BYTES):
            return f"{kind.name} {index}, term {term}, {len(body)} bytes is out of range"
        if kind is RecordKind.ENTRY:
            if index != self.last_index + 1 or term < self.last_term:
                return f"entry {index} of term {term} cannot follow entry {self.last_index} of term {self.last_term}"
        elif kind is RecordKind.TRUNCATE:
            if not self.base_index < index <= self.last_index + 1:
                return f"cannot truncate from {index} a log of {self.base_index + 1} to {self.last_index}"
        elif kind is RecordKind.VOTE:
            vote = decode_vote(body)
            if term < self.term or (term == self.term and self.voted_for not in (None, vote)):
                return f"vote {vote} in term {term} cannot follow vote {self.voted_for} in term {self.term}"
        elif kind is RecordKind.COMPACT:
            if not self.base_index <= index <= self.last_index or term != self.term_at(index):
                return f"cannot compact to {index} of term {term} a log of {self.base_index + 1} to {self.last_index}"
        elif kind is RecordKind.RESET and index < self.base_index:
            return f"cannot start anew at {index} a log whose snapshot covers {self.base_index}"
        return None

    def apply(self, record: Record) -> None:
        """Updates the state with a record that has passed `objection`. Amortized O(1)."""
        kind, index, term, body = record
        if kind is RecordKind.ENTRY:
            if term != self.last_term:
                self.term_starts.append(TermStart(index, term))
            self.last_index = index
            self._raise_term(term)
        elif kind is RecordKind.TRUNCATE:
            while self.term_starts and self.term_starts[-1].first_index >= index:
                self.term_starts.pop()
            self.last_index = index - 1
            self.commit_index = min(self.commit_index, self.last_index)
        elif kind is RecordKind.VOTE:
            self.term, self.voted_for = term, decode_vote(body)
        elif kind is RecordKind.TRUST:
            self.is_trusted = body == b"\x01"
        elif kind is RecordKind.COMPACT:
            self.base_index, self.base_term = index, term
            self.term_starts = [start for start in self.term_starts if start.first_index > index]
        elif kind is RecordKind.RESET:
            self.base_index, self.base_term, self.last_index, self.term_starts = index, term, index, []
            self.commit_index = min(self.commit_index, index)
            self._raise_term(term)
        elif kind is RecordKind.MARK:
            self.commit_index = max(self.commit_index, min(index, self.last_index))
            self.binding = body or self.binding

    def _raise_term(self, term: int) -> None:
        """Raises the current term to that of an entry or a snapshot, even if no VOTE record has announced it."""
        if term > self.term:
            self.term, self.voted_for = term, None


def encode_vote(voted_for: str | None) -> bytes:
    assert voted_for != "", "a node id is never empty"
    return b"" if voted_for is None else voted_for.encode()


def decode_vote(body: bytes) -> str | None:
    return body.decode("utf-8", "backslashreplace") or None
