# Compiled with mypyc.
"""Creates, writes and reads the segment files of the write-ahead log. write_ahead_log.py has the rules."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple

import cbor2

from raftbook.cluster.replication.storage.disk import Disk, ReadableDisk, replace_file
from raftbook.cluster.replication.storage.log_records import (
    LogState,
    Record,
    RecordKind,
    SegmentReader,
    TermStart,
    encode_record,
    with_bit_flipped,
)
from raftbook.errors import DamagedLogError, DataFolderError

FORMAT_VERSION: Final = 1
TEMPORARY_NAME: Final = "log.tmp"

_SEGMENT_NAME: Final = re.compile(r"log-(\d{16})", re.ASCII)


class Identity(NamedTuple):
    """The cluster and the node that own a data folder."""

    cluster: str
    node_id: str


@dataclass(frozen=True, slots=True)
class RecoveredLog:
    """The contents of a log at the time it was opened.

    `base_index`, `base_term`: the last entry that a snapshot covers, 0 and 0 in a new log. `entries` are (index,
    term, command), consecutive from base_index + 1. `voter` says whether the disk is trusted. A new log is not.

    The node knew that the log is committed up to `commit_index`. `binding` is empty if it knew no id of its cluster.
    """

    term: int
    voted_for: str | None
    voter: bool
    base_index: int
    base_term: int
    entries: list[tuple[int, int, bytes]]
    commit_index: int = 0
    binding: bytes = b""

    @classmethod
    def of(cls, state: LogState, entries: list[tuple[int, int, bytes]]) -> RecoveredLog:
        ballot = (state.term, state.voted_for, state.is_trusted)
        return cls(*ballot, state.base_index, state.base_term, entries, state.commit_index, state.binding)


@dataclass(slots=True)
class ClosedSegment:
    """A segment before the current one. Any entries in it above `highest_index` are no longer part of the log."""

    number: int
    size_bytes: int
    highest_index: int


@dataclass(slots=True)
class LogImage:
    """The state of the log as written to disk, and the position in its current segment. Only the writer uses it."""

    state: LogState
    closed: list[ClosedSegment]
    number: int
    size_bytes: int
    synced_bytes: int
    crc: int
    is_vouched_for: bool = True
    """Whether each record of the current segment, except empty MARKs, is confirmed by a later record's `synced`."""
    truncated: bool = False
    """Whether some segment may hold entries that were truncated since."""
    zeros_end: int = 0
    """The offset at which the preallocated zeros of the current segment end."""
    repaired_bit: int | None = None
    """The position of a bit of the current segment that is flipped on disk, and was repaired while reading."""

    def apply(self, record: Record) -> None:
        self.state.apply(record)
        if record.kind is RecordKind.TRUNCATE:
            self._void_above(record.log_index - 1)
        elif record.kind is RecordKind.RESET:
            self._void_above(0)

    def _void_above(self, index: int) -> None:
        self.truncated = True
        for segment in self.closed:
            segment.highest_index = min(segment.highest_index, index)

    def total_bytes(self) -> int:
        return self.size_bytes + sum(segment.size_bytes for segment in self.closed)


def segment_name(number: int) -> str:
    return f"log-{number:016d}"


def is_segment_name(name: str) -> bool:
    return _SEGMENT_NAME.fullmatch(name) is not None


def write_records(disk: Disk, image: LogImage, records: Iterable[Record]) -> None:
    """Adds records to the current segment, unsynced."""
    chunks, offset = [], image.size_bytes
    for record in records:
        objection = image.state.objection(record)
        assert objection is None, objection
        data, image.crc = encode_record(record, image.crc, image.size_bytes, image.synced_bytes)
        image.size_bytes += len(data)
        image.apply(record)
        chunks.append(data)
    disk.write(segment_name(image.number), offset, b"".join(chunks), may_use_reserve=True)


def rewrite_segment(disk: Disk, image: LogImage) -> None:
    """Replaces the current segment by a durable copy of its whole records. O(bytes)."""
    name = segment_name(image.number)
    data = disk.read(name, 0, image.size_bytes)
    if image.repaired_bit is not None and image.repaired_bit < 8 * len(data):
        data = with_bit_flipped(data, image.repaired_bit)
    replace_file(disk, name, data, temporary=TEMPORARY_NAME, may_use_reserve=True)
    image.is_vouched_for = True


def start_segment(
    disk: Disk, identity: Identity, image: LogImage, *, starts_anew: bool, entries: Iterable[tuple[int, int, bytes]]
) -> None:
    """Creates the next segment atomically and durably, and makes it the current one.

    With `starts_anew`, it holds `entries`, and replaces all earlier segments.
    """
    number = image.number + 1
    state = image.state
    if starts_anew:
        state = state.copy()
        state.last_index, state.term_starts = state.base_index, []
    header = _SegmentHeader(FORMAT_VERSION, *identity, number, starts_anew, state)
    data, image.crc = encode_record(Record(RecordKind.SEGMENT, 0, 0, _encode_header(header)), image.crc, 0, 0)
    chunks, size_bytes = [data], len(data)
    records = [Record(RecordKind.ENTRY, *entry) for entry in entries]
    records.append(state.mark)
    for record in records:
        data, image.crc = encode_record(record, image.crc, size_bytes, 0)
        size_bytes += len(data)
        chunks.append(data)
    image.number, image.size_bytes, image.synced_bytes = number, size_bytes, size_bytes
    image.zeros_end = 0

    replace_file(disk, segment_name(number), b"".join(chunks), temporary=TEMPORARY_NAME, may_use_reserve=True)
    write_records(disk, image, [Record(RecordKind.MARK)])


class _SegmentHeader(NamedTuple):
    version: int
    cluster: str
    node_id: str
    number: int
    starts_anew: bool
    state: LogState


def _encode_header(header: _SegmentHeader) -> bytes:
    state = header.state
    fields = [state.term, state.voted_for, state.is_trusted, state.base_index, state.base_term, state.last_index]
    return cbor2.dumps([*header[:5], fields, [list(start) for start in state.term_starts]])


def _decode_header(body: bytes) -> _SegmentHeader:
    """Decodes a segment header. Raises _VersionError for another format version, and other errors if malformed."""
    fields = cbor2.loads(body)
    if not (isinstance(fields, list) and fields and type(fields[0]) is int):
        raise ValueError("no header")
    if fields[0] != FORMAT_VERSION:
        raise _VersionError(fields[0])
    _, cluster, node_id, number, starts_anew, state, term_starts = fields
    term, voted_for, is_trusted, base_index, base_term, last_index = state
    numbers = [number, term, base_index, base_term, last_index, *[value for start in term_starts for value in start]]
    names = [cluster, node_id] if voted_for is None else [cluster, node_id, voted_for]
    by_type = [(int, numbers), (str, names), (bool, [starts_anew, is_trusted])]
    if not all(type(value) is wanted for wanted, values in by_type for value in values):
        raise ValueError("a field has the wrong type")
    starts = [TermStart(index, start_term) for index, start_term in term_starts]
    log_state = LogState(term, voted_for, is_trusted, base_index, base_term, last_index, starts)
    return _SegmentHeader(FORMAT_VERSION, cluster, node_id, number, starts_anew, log_state)


class _VersionError(Exception):
    """The header is of another version of the format."""


class Damage(NamedTuple):
    """Corruption of bytes that were once durable. Nothing in the file from `offset` on can be trusted.

    `message` describes it for the operator, with advice.
    """

    path: str
    offset: int
    message: str


class SegmentReport(NamedTuple):
    """The result of reading a segment: intact records up to `whole_bytes`, followed by `unread_bytes`.

    Unread bytes are damage or a torn tail. Zeros at the end of the last segment are preallocated, and do not count.
    """

    name: str
    size_bytes: int
    whole_bytes: int
    record_count: int
    unread_bytes: int


def inspect(disk: ReadableDisk, identity: Identity | None = None) -> InspectedLog | None:
    """Reads all segments without changing them. Returns None if there are none. O(bytes of the log).

    It also works while the node writes, and then stops at the last complete record. Damage is reported in the result.
    Raises DataFolderError if the log has another format version, or does not belong to `identity`.
    """
    numbers = [int(match[1]) for name in disk.names() if (match := _SEGMENT_NAME.fullmatch(name))]
    if not numbers:
        return None
    # A crash while segments were being removed can leave old segments before a gap in the numbers. Skip them. If their
    # entries are needed after all, `finish` reports those entries as missing.
    first = len(numbers) - 1
    while first > 0 and numbers[first - 1] == numbers[first] - 1:
        first -= 1
    log = InspectedLog(disk, identity)
    for number in numbers[first:]:
        if not log.read_segment(number, is_last=number == numbers[-1]):
            break
    log.finish()
    return log


class _DamageFoundError(Exception):
    """Ends the reading of a log."""

    def __init__(self, damage: Damage) -> None:
        super().__init__(damage.message)
        self.damage = damage


class InspectedLog:
    """The contents of a log, collected segment by segment up to the first `damage`.

    If there is damage, `entries` may begin after the state's base_index + 1. `identity`, `image` and `log` may be None
    if not even the first header could be read.
    """

    def __init__(self, disk: ReadableDisk, identity: Identity | None) -> None:
        self.identity = identity
        self.image: LogImage | None = None
        self.entries: list[tuple[int, int, bytes]] = []
        self.segments: tuple[SegmentReport, ...] = ()
        self.damage: Damage | None = None
        self._disk = disk
        self._first_index = 1
        self._name = ""

    @property
    def log(self) -> RecoveredLog | None:
        return None if self.image is None else RecoveredLog.of(self.image.state, self.entries)

    def whole(self) -> LogImage:
        """Returns the image of the log. Raises DamagedLogError if any damage was found."""
        if self.damage is not None:
            raise DamagedLogError(self.damage.message)
        assert self.image is not None
        return self.image

    def read_segment(self, number: int, *, is_last: bool) -> bool:
        """Adds the records of one segment. Returns False if it is damaged, and reading must stop."""
        self._name = segment_name(number)
        data = self._disk.read(self._name)
        reader = SegmentReader(data, None if self.image is None else self.image.crc, is_last=is_last)
        try:
            self._take_records(reader, number)
            self._check_end(reader, data, is_last=is_last)
        except _DamageFoundError as found:
            self.damage = found.damage
            return False
        finally:
            unread = data[reader.end :].rstrip(b"\0") if is_last else data[reader.end :]
            self.segments += (SegmentReport(self._name, len(data), reader.end, reader.count, len(unread)),)
        assert self.image is not None
        assert reader.crc is not None
        self.image.size_bytes, self.image.crc = reader.end, reader.crc
        self.image.repaired_bit = reader.repaired_bit
        self.image.is_vouched_for = reader.content_end <= reader.vouched_end
        if is_last and self.image.is_vouched_for:
            # Drop the empty MARK records at the end, so that new records overwrite them. These MARKs may never have
            # reached the disk, and records appended after them would then follow a hole in the file.
            assert reader.content_crc is not None
            self.image.size_bytes, self.image.crc = reader.content_end, reader.content_crc
        return True

    def _take_records(self, reader: SegmentReader, number: int) -> None:
        records = iter(reader)
        header = next(records, None)
        if header is None or header.kind is not RecordKind.SEGMENT:
            raise self._damage(0, "its header is damaged, or does not follow the previous segment")
        image = self._begin_segment(self._checked_header(header.body, number))
        objection, state = image.state.objection, image.state
        entries = self.entries
        last_term = state.last_term
        for record in records:
            kind, index, term, body = record
            if kind is RecordKind.ENTRY and term == last_term and index == state.last_index + 1:
                # Fast path for nearly every record: the same as `objection` and `apply`, in a third of the time.
                state.last_index = index
                entries.append((index, term, body))
                continue
            wrong = objection(record)
            if wrong is not None or record.kind is RecordKind.SEGMENT:
                raise self._damage(reader.end, wrong or "a second header")
            image.apply(record)
            if record.kind is RecordKind.ENTRY:
                entries.append((record.log_index, record.term, record.body))
            elif record.kind in (RecordKind.TRUNCATE, RecordKind.RESET):
                self._first_index = min(self._first_index, state.last_index + 1)
                if record.kind is RecordKind.RESET:
                    self._first_index = state.last_index + 1
                del entries[state.last_index + 1 - self._first_index :]
            last_term = state.last_term

    def _check_end(self, reader: SegmentReader, data: bytes, *, is_last: bool) -> None:
        if reader.end < len(data):
            vouched_at = reader.contradiction()
            if not is_last:
                raise self._damage(reader.end, "a record is damaged, but later segments follow")
            if vouched_at is not None:
                raise self._damage(reader.end, f"a record is damaged that was on disk before byte {vouched_at}")

    def finish(self) -> None:
        """Drops the entries that a snapshot covers. Records damage if the first entries after them are missing."""
        if self.image is None:
            return
        base_index = self.image.state.base_index
        if self._first_index > base_index + 1 and self.damage is None:
            missing = f"entries {base_index + 1} to {self._first_index - 1} are missing: earlier segments were removed"
            self.damage = self._damage(0, missing).damage
        del self.entries[: max(0, base_index + 1 - self._first_index)]

    def _begin_segment(self, header: _SegmentHeader) -> LogImage:
        image = self.image
        if image is None or header.starts_anew:
            self.image = LogImage(header.state, [], header.number, 0, 0, 0)
            self.entries.clear()
            self._first_index = header.state.last_index + 1
            return self.image
        if header.state != image.state:
            raise self._damage(0, "its header contradicts the previous segments")
        image.closed.append(ClosedSegment(image.number, image.size_bytes, image.state.last_index))
        image.number = header.number
        return image

    def _checked_header(self, body: bytes, number: int) -> _SegmentHeader:
        path = self._disk.path(self._name)
        try:
            header = _decode_header(body)
        except _VersionError as version:
            raise DataFolderError(
                f"{path} has format version {version}, but this release of raftbook reads version "
                f"{FORMAT_VERSION}; start the release that wrote it, or rebuild the node with `raftbook node "
                "rebuild`"
            ) from None
        except (ValueError, TypeError, cbor2.CBORError) as error:
            raise self._damage(0, f"its header is not valid ({error})") from error
        owner = Identity(header.cluster, header.node_id)
        if self.identity is None:
            self.identity = owner
        if owner != self.identity:
            raise DataFolderError(
                f"{path} belongs to node {owner.node_id} of cluster {owner.cluster}, not to node "
                f"{self.identity.node_id} of cluster {self.identity.cluster}; give this node its own --data-dir"
            )
        if header.number != number:
            raise self._damage(0, f"it is segment {header.number}, but has the name of another one")
        return header

    def _damage(self, offset: int, what: str) -> _DamageFoundError:
        node_id = "ID" if self.identity is None else self.identity.node_id
        path = self._disk.path(self._name)
        message = (
            f"{path} is damaged at byte {offset}: {what}. The log of this node can no longer be trusted; "
            f"rebuild the node from its peers with `raftbook node rebuild --config FILE --id {node_id}`"
        )
        return _DamageFoundError(Damage(path, offset, message))
