# Compiled with mypyc.
"""The write-ahead log: a node's Raft entries, term and vote on disk.

The log is a chain of records (log_records.py has their bytes) in segments `log-<number>`:

| what stands in a segment | when |
|---|---|
| SEGMENT: version, cluster, node, number, `starts_anew`, LogState so far | first; synced under another name |
| ENTRY, TRUNCATE, VOTE, TRUST, RESET | batch after batch, one `fdatasync` each |
| MARK, empty | after a synced batch, unless the next one follows at once; itself synced with the next batch |
| MARK with commit index and binding | after SEGMENT, and in a batch if they have changed |
| COMPACT | before segments that a snapshot covers are removed |
| zeros | at the end of the last segment, while batches are small; see `write_zeros` |

A segment's header holds the whole LogState before it, so it can be read without the earlier segments. A segment with
`starts_anew` also repeats their entries, and so replaces them.

**Recovery** reads the segments in order. The state in each header must equal the result of the records before it, and
the chain of checksums must be unbroken. Then:

- a broken record in the last segment is where a crash tore the tail, or zeros begin; the log is cut there ...
- ... unless a whole record after it says that the place was durable: DamagedLogError;
- ... or unless one flipped bit explains it: that bit is repaired, and the segment is written again;
- anything broken in an earlier segment, or in a header, is damage, since both were synced before they were relied on;
- missing segments are no damage if a COMPACT or RESET that follows covers all they held.

Two kinds of damage look like a torn tail, since no intact record contradicts them: someone has cut off the end of the
last segment, or several bits are damaged and no intact MARK follows them. The damage can cover that MARK, a loss of
power can lose it, and `write_unmarked` omits it until `mark` is called.

**Two sides.** The loop side (`append`, `truncate_from`, `record_vote`, `record_voter`, `record_commit`, `bind`,
`reset`, `take_batch`, `mark_durable`) only touches memory. The worker side (`write_batch`, `write_unmarked`, `mark`,
`write_zeros`, `compact`, `finish`) blocks; one call at a time, on any thread. A StorageError on the worker side ends
the process: after a failed sync nothing is known about the file.
"""

from typing import Final, NamedTuple

from structlog import get_logger

from raftbook.cluster.replication.storage.disk import Disk, discard
from raftbook.cluster.replication.storage.log_records import HEADER_BYTES, LogState, Record, RecordKind, encode_vote
from raftbook.cluster.replication.storage.log_segments import (
    TEMPORARY_NAME,
    ClosedSegment,
    Damage,
    Identity,
    InspectedLog,
    LogImage,
    RecoveredLog,
    SegmentReport,
    inspect,
    is_segment_name,
    rewrite_segment,
    segment_name,
    start_segment,
    write_records,
)
from raftbook.errors import StorageFullError

__all__ = [
    "SEGMENT_SIZE_BYTES",
    "Batch",
    "Damage",
    "Identity",
    "InspectedLog",
    "RecoveredLog",
    "SegmentReport",
    "WriteAheadLog",
    "inspect",
]

SEGMENT_SIZE_BYTES: Final = 64 * 1024 * 1024

_REWRITE_FACTOR: Final = 2
_REWRITE_SLACK_SEGMENTS: Final = 4


class Batch(NamedTuple):
    """Records that are written with one sync. `position` becomes the log's `durable_position` afterwards."""

    records: list[Record]
    position: int
    size_bytes: int


class WriteAheadLog:
    """Collects records in memory, and writes them to disk in batches. Create it with `open`.

    `position` counts the records added since it was opened, and `durable_position` those of them that are synced.
    """

    def __init__(self, disk: Disk, identity: Identity, image: LogImage, segment_size_bytes: int) -> None:
        self.position = 0
        self.durable_position = 0
        self.durable_index = image.state.last_index
        self.commit_index = image.state.commit_index
        """The commit index, which the owner raises. It is written with the next batch, or after `record_commit`."""
        self.waiting_bytes = 0
        """The size of the records that wait for the next batch."""
        self.lacks_mark = False
        """True while no MARK or other record says that the last batch is durable. The worker side sets it."""
        self._disk = disk
        self._identity = identity
        self._segment_size_bytes = segment_size_bytes
        # The event loop's state: the log as it will be when everything that waits is written.
        self._state = image.state.copy()
        self._waiting: list[Record] = []
        self._under_way: Batch | None = None
        self._under_way_index = 0
        self._reset_position = 0
        # The worker's state: the log as it is written on disk.
        self._image = image
        self._rewritten_bytes = 0
        self._working = False

    @classmethod
    def open(
        cls, disk: Disk, identity: Identity, *, segment_size_bytes: int = SEGMENT_SIZE_BYTES
    ) -> tuple[WriteAheadLog, RecoveredLog]:
        """Recovers the log in this folder, or creates a new one. The caller must hold the folder's lock.

        It cuts off a torn tail and syncs the rest, since a killed process may have left bytes that are readable but not
        durable. O(bytes of the log). It needs memory for the entries plus one segment.

        Raises DamagedLogError for corruption, DataFolderError for the log of another node, cluster or format version,
        and StorageError if a disk operation fails.
        """
        discard(disk, TEMPORARY_NAME)
        found = inspect(disk, identity)
        if found is None:
            image = LogImage(LogState(), [], number=0, size_bytes=0, synced_bytes=0, crc=0)
            start_segment(disk, identity, image, starts_anew=False, entries=())
            entries: list[tuple[int, int, bytes]] = []
        else:
            image, entries = found.whole(), found.entries
            kept = {segment_name(segment.number) for segment in image.closed} | {segment_name(image.number)}
            stale = [name for name in disk.names() if is_segment_name(name) and name not in kept]
            if stale:
                # Sync before removing the old segments. If a process ended while it replaced them, the new segment's
                # name may not be on disk yet.
                disk.sync_directory()
            for name in stale:
                disk.remove(name)
            name = segment_name(image.number)
            if image.repaired_bit is not None:
                fix = "a crash may have torn it; if this happens again, test the disk and the memory"
                get_logger().warning("one bit at the end of the log was repaired", path=disk.path(name), fix=fix)
            if not image.is_vouched_for:
                # The last process died between a write and the end of its sync. If that sync failed, the page cache may
                # show bytes that will never reach the disk, and another sync would not report it. So copy them.
                rewrite_segment(disk, image)
            elif disk.size(name) != image.size_bytes:
                disk.truncate(name, image.size_bytes)
            disk.sync(name)
            disk.sync_directory()
            image.synced_bytes = image.size_bytes
            mark = (image.size_bytes, image.crc)
            try:
                write_records(disk, image, [Record(RecordKind.MARK)])
            except StorageFullError:
                # Continue without the MARK record, since even the disk reserve is used up. The log is still readable,
                # and the next record also says how much of the log is synced.
                image.size_bytes, image.crc = mark
        return cls(disk, identity, image, segment_size_bytes), RecoveredLog.of(image.state, entries)

    # Methods for the event loop. They queue records, and do no I/O.

    @property
    def term(self) -> int:
        """The node's current term. It is never below the term of an entry, or of the snapshot that `reset` names."""
        return self._state.term

    @property
    def voted_for(self) -> str | None:
        return self._state.voted_for

    @property
    def last_index(self) -> int:
        """Index of the last entry, waiting ones included."""
        return self._state.last_index

    @property
    def size_bytes(self) -> int:
        """The total size of the records in all segments. Compaction lowers it."""
        return self._image.total_bytes()

    def append(self, index: int, term: int, command: bytes) -> None:
        """Queues an entry. `index` must follow the last entry's, and `term` must not be lower than its term. O(1)."""
        self._add(Record(RecordKind.ENTRY, index, term, command))

    def truncate_from(self, index: int) -> None:
        """Queues the removal of the entries from `index` on, and lowers `durable_index` at once."""
        self._add(Record(RecordKind.TRUNCATE, index))
        self.durable_index = min(self.durable_index, index - 1)
        self._under_way_index = min(self._under_way_index, index - 1)
        self.commit_index = min(self.commit_index, index - 1)

    def record_vote(self, term: int, voted_for: str | None) -> None:
        """Queues the node's term and vote. The term must never fall, and a vote must not change within a term."""
        self._add(Record(RecordKind.VOTE, 0, term, encode_vote(voted_for)))

    def record_voter(self, voter: bool) -> None:
        """Queues a record of whether this disk has all that the node ever promised, so that the node may vote."""
        self._add(Record(RecordKind.TRUST, 0, 0, b"\x01" if voter else b"\x00"))

    def record_commit(self) -> None:
        """Queues `commit_index` if it has risen, even if no other record is waiting."""
        if self.commit_index > self._state.commit_index:
            self._add(Record(RecordKind.MARK, self.commit_index))

    def bind(self, binding: bytes) -> None:
        """Queues the node's binding to a cluster (binding.py)."""
        self._add(Record(RecordKind.MARK, 0, 0, binding))

    def reset(self, base_index: int, base_term: int) -> None:
        """Empties the log, which then continues after a peer's snapshot. That snapshot must already be durable.

        A crash before this record is synced brings the old log back. So at a start, a log that ends before the newest
        snapshot, or contradicts it, must be reset again.
        """
        self._add(Record(RecordKind.RESET, base_index, base_term))
        self.commit_index = self._state.commit_index
        self.durable_index = self._under_way_index = base_index
        self._reset_position = self.position

    @property
    def is_writing(self) -> bool:
        """Whether a batch has been taken, but not yet marked durable."""
        return self._under_way is not None

    @property
    def next_batch_is_simple(self) -> bool:
        """Whether the next batch creates and removes no segment. Ask only while the worker is idle."""
        return self._image.size_bytes < self._segment_size_bytes and self._reset_position <= self.durable_position

    @property
    def lacks_zeros(self) -> bool:
        """Whether the current segment has room, but no preallocated zeros left. Ask only while the worker is idle."""
        return self._image.zeros_end <= self._image.size_bytes < self._segment_size_bytes

    def take_batch(self) -> Batch | None:
        """Returns all queued records as a batch, or None. The previous batch must have been marked durable."""
        assert self._under_way is None, "a batch is under way already"
        if not self._waiting:
            return None
        self.record_commit()
        self._under_way = Batch(self._waiting, self.position, self.waiting_bytes)
        self._under_way_index = self._state.last_index
        self._waiting = []
        self.waiting_bytes = 0
        return self._under_way

    def mark_durable(self, batch: Batch) -> None:
        """Advances the durable position and index. Call it after `write_batch` or `write_unmarked` has returned."""
        assert batch is self._under_way, "this batch is not under way"
        self._under_way = None
        self.durable_position = batch.position
        # Use `_under_way_index`, not the batch's last index: some of the batch's entries may have been truncated while
        # it was being written.
        self.durable_index = max(self.durable_index, self._under_way_index)

    def _add(self, record: Record) -> None:
        objection = self._state.objection(record)
        assert objection is None, objection
        self._state.apply(record)
        self._waiting.append(record)
        self.waiting_bytes += HEADER_BYTES + len(record.body)
        self.position += 1

    # Methods for the worker. They write and sync the segment files.

    def write_batch(self, batch: Batch) -> None:
        """Writes the batch, syncs once, and adds a MARK. Starts a new segment first if the current one is full.

        A StorageError must end the process. O(bytes), plus an occasional rewrite of the log (see `_roll`).
        """
        self.write_unmarked(batch)
        self.mark()

    def write_unmarked(self, batch: Batch) -> None:
        """Like `write_batch`, but omits the MARK record that says that this batch is synced.

        The next batch says the same. If none comes soon, call `mark`.
        """
        self._begin_work()
        image = self._image
        if image.size_bytes >= self._segment_size_bytes:
            self._roll()
        write_records(self._disk, image, batch.records)
        self._sync()
        if any(record.kind is RecordKind.RESET for record in batch.records):
            self._remove_covered()
        self._working = False

    def mark(self) -> None:
        """Writes a MARK to say that the last batch is durable, unless a record already says so. Does not sync."""
        if self.lacks_mark:
            self._begin_work()
            self._write_mark()
            self._working = False

    def write_zeros(self, size_bytes: int) -> None:
        """Preallocates and syncs zeros after the records, unless some are left or the disk is full.

        A sync of records that replace zeros is faster, since the file's length and blocks stay the same. The zeros
        never reach beyond the size at which the next segment begins. So no segment but the last has any.
        """
        if not self.lacks_zeros:
            return
        self._begin_work()
        image = self._image
        end = min(image.size_bytes + size_bytes, self._segment_size_bytes)
        try:
            self._disk.append_zeros(segment_name(image.number), end - image.size_bytes)
        except StorageFullError:
            self._working = False
            return
        image.zeros_end = end
        self._sync()
        self._write_mark()
        self._working = False

    def finish(self) -> None:
        """Writes the last MARK, and cuts off the preallocated zeros. Call it before the process ends."""
        self.mark()
        image = self._image
        if image.zeros_end > image.size_bytes:
            self._disk.truncate(segment_name(image.number), image.size_bytes)
            image.zeros_end = 0

    def compact(self, index: int) -> None:
        """Forgets the entries up to `index`, or up to `durable_index` if that is less.

        A snapshot must cover them. Its bytes must be durable, but its name need not be yet. Segments that hold only
        such entries are deleted. In the other segments, recovery skips them.
        """
        index = min(index, self.durable_index)
        state = self._image.state
        # Do not compact while a `reset` is queued but not yet on disk. `durable_index` then refers to the new log,
        # while the files still hold the old one. The reset discards all old entries anyway.
        if index <= state.base_index or self.durable_position < self._reset_position:
            return
        self._begin_work()
        # First make the name of the covering snapshot durable.
        self._disk.sync_directory()
        write_records(self._disk, self._image, [Record(RecordKind.COMPACT, index, state.term_at(index))])
        self._sync()
        self._write_mark()
        self._remove_covered()
        self._working = False

    def _begin_work(self) -> None:
        assert not self._working, "the log is being written already, or writing it has failed"
        self._working = True

    def _sync(self) -> None:
        image = self._image
        self._disk.sync(segment_name(image.number))
        image.synced_bytes = image.size_bytes
        self.lacks_mark = True

    def _write_mark(self) -> None:
        write_records(self._disk, self._image, [Record(RecordKind.MARK)])
        self.lacks_mark = False

    def _roll(self) -> None:
        """Starts the next segment.

        Truncated entries stay on disk until their segment is removed, so they could pile up between snapshots.
        Therefore the log is rewritten once it has more than doubled since the last rewrite. Its size stays below twice
        its content plus a few segments, and rewriting costs O(1) per byte written.
        """
        disk, image = self._disk, self._image
        # Sync the last MARK, since only the newest segment may have a torn tail.
        disk.sync(segment_name(image.number))
        bound = _REWRITE_FACTOR * self._rewritten_bytes + _REWRITE_SLACK_SEGMENTS * self._segment_size_bytes
        rewrite = image.truncated and image.total_bytes() > bound
        entries: list[tuple[int, int, bytes]] = []
        if rewrite:
            found = inspect(disk, self._identity)
            assert found is not None
            assert found.whole().state == image.state, "the log on disk is not the one that was written"
            entries = found.entries
        image.closed.append(ClosedSegment(image.number, image.size_bytes, image.state.last_index))
        start_segment(disk, self._identity, image, starts_anew=rewrite, entries=entries)
        if rewrite:
            self._remove(list(image.closed))
            self._rewritten_bytes = image.total_bytes()
            image.truncated = False

    def _remove_covered(self) -> None:
        closed, base_index = self._image.closed, self._image.state.base_index
        keep_from = 0
        while keep_from < len(closed) and closed[keep_from].highest_index <= base_index:
            keep_from += 1
        self._remove(closed[:keep_from])
        self._rewritten_bytes = min(self._rewritten_bytes, self._image.total_bytes())

    def _remove(self, segments: list[ClosedSegment]) -> None:
        for segment in segments:
            self._disk.remove(segment_name(segment.number))
        if segments:
            self._disk.sync_directory()
        self._image.closed = self._image.closed[len(segments) :]
