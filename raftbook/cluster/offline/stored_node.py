"""Reads a node's log and snapshots as they are at one moment, reports their damage, and replays them."""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import starmap
from pathlib import Path
from typing import Final, Self

from raftbook.cluster.offline.log_entry import LogEntry, Replay
from raftbook.cluster.offline.node_folder import ReadOnlyDisk, find_node_folder
from raftbook.cluster.replication.network.binding import decode_binding
from raftbook.cluster.replication.storage.log_segments import is_segment_name
from raftbook.cluster.replication.storage.snapshot_files import (
    SnapshotFiles,
    SnapshotInfo,
    is_snapshot_name,
    snapshot_name,
)
from raftbook.cluster.replication.storage.write_ahead_log import (
    Damage,
    Identity,
    InspectedLog,
    RecoveredLog,
    SegmentReport,
    inspect,
)
from raftbook.errors import DamagedLogError, DataFolderError, NotHeldError, SnapshotError
from raftbook.state_machine import StateMachine

_READING_ATTEMPTS: Final = 5

_NOTHING_READ: Final = RecoveredLog(0, None, False, 0, 0, [])


@dataclass(frozen=True, slots=True)
class SnapshotReport:
    """The result of checking a snapshot file, which is `size_bytes` long.

    If it is damaged, `info` is None and `problem` says how. Until `verify_snapshots`, only its header is checked.
    """

    name: str
    index: int
    term: int
    size_bytes: int
    problem: str | None
    info: SnapshotInfo | None


class StoredNode:
    """A read-only view of a node's log and snapshots. Create it with `open`, and `close` it or use `with`.

    The entries of the log are in memory, as bytes. A snapshot is read when it is needed.

    `damage` is the first place where the log cannot be read. Entries, term and vote come from the part before it.
    `problems` describes all damage found, including snapshots that a replay had to skip.
    """

    def __init__(self, folder: Path, disk: ReadOnlyDisk, inspected: InspectedLog) -> None:
        log = inspected.log or _NOTHING_READ
        self.folder = folder
        self.identity: Identity | None = inspected.identity
        self.term = log.term
        self.voted_for = log.voted_for
        self.is_voter = log.voter
        self.binding = decode_binding(log.binding)
        self.base_index = log.base_index
        self._commit_index = log.commit_index
        self.segments: tuple[SegmentReport, ...] = inspected.segments
        self.damage: Damage | None = inspected.damage
        self.problems: list[str] = [] if inspected.damage is None else [inspected.damage.message]
        self.disk = disk
        """The files of the segments and snapshots, as they were when they were opened."""
        self._base_term = log.base_term
        self._entries = log.entries
        self._snapshot_files = None if inspected.identity is None else SnapshotFiles(disk, inspected.identity)
        self.snapshots = self._examine_snapshots()
        self._check_seam()

    @classmethod
    def open(cls, data_dir: Path) -> StoredNode:
        """Opens the node in `data_dir`, or in its only node subfolder. O(bytes of the log).

        Damage counts only if two reads find it. A starting node truncates the torn end of its log, and a read at that
        moment may mistake this for damage.

        Raises:
            DataFolderError: there is no folder of a node, there are several, or another version wrote the log.
            StorageError: a file cannot be read.
        """
        folder = find_node_folder(data_dir)
        node, doubts = cls._open_once(folder), list[str]()
        for _ in range(_READING_ATTEMPTS):
            if node.problems == doubts:
                break
            node.close()
            doubts, node = node.problems, cls._open_once(folder)
        return node

    @classmethod
    def _open_once(cls, folder: Path) -> StoredNode:
        with ExitStack() as opened:
            disk = opened.enter_context(
                closing(ReadOnlyDisk(folder, lambda name: is_segment_name(name) or is_snapshot_name(name)))
            )
            inspected = inspect(disk)
            if inspected is None:
                raise DataFolderError(
                    f"the log in {folder} was moved or removed while it was read; look for it next to that folder"
                )
            node = cls(folder, disk, inspected)
            opened.pop_all()
        return node

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.disk.close()

    # Reading the stored log's entries.

    @property
    def first_index(self) -> int:
        """The log's first index: base_index + 1, unless earlier entries are lost.

        It is also defined for an empty log.
        """
        return self._entries[0][0] if self._entries else self.base_index + 1

    @property
    def last_index(self) -> int:
        """Index of the log's last entry, or first_index - 1 if it has none."""
        return self.first_index + len(self._entries) - 1

    @property
    def known_committed_index(self) -> int:
        """The highest index that the log or a snapshot shows as committed. Later entries may be committed too."""
        snapshots = [snapshot.index for snapshot in self.snapshots if snapshot.problem is None]
        return max([self.base_index, self._commit_index, *snapshots])

    def entries(self, first: int | None = None, last: int | None = None) -> Iterator[LogEntry]:
        """The log's entries from `first` to `last`, both included. None stands for the first or last one of the log.

        Raises:
            NotHeldError: the log does not hold them. The message says what it holds.
        """
        lowest = self.first_index if first is None else first
        highest = self.last_index if last is None else last
        if (first is not None and not self.first_index <= first <= self.last_index) or highest > self.last_index:
            held = f"entries {self.first_index} to {self.last_index}" if self._entries else "no entries"
            raise NotHeldError(
                f"the log in {self.folder} holds {held}, not {lowest} to {highest}; ask for entries in that range"
            )
        return starmap(LogEntry, self._entries[lowest - self.first_index : highest - self.first_index + 1])

    # Rebuilding the state at a log index, from a snapshot and the entries after it.

    def rebuildable_indexes(self) -> list[tuple[int, int]]:
        """Ranges (lowest, highest) of indexes whose states can be rebuilt, ascending. Trusts the snapshots' headers."""
        joined = [index for index, info in self._starts() if self._joins(index, info)]
        ranges = [(min(joined), self.last_index)] if joined else []
        alone = [index for index, _ in self._starts() if not (joined and min(joined) <= index <= self.last_index)]
        return sorted(ranges + [(index, index) for index in alone])

    @property
    def end_index(self) -> int:
        """Index of the state in which the node would start: the log's end, or a snapshot that replaces the log."""
        newest = self.snapshots[-1] if self.snapshots else None
        if newest is None or newest.info is None or newest.index < self.base_index:
            return self.last_index
        return self.last_index if self._joins(newest.index, newest.info) else newest.index

    def replay(self, to: int | None = None, *, after: int | None = None) -> Replay:
        """Returns a replay that ends at index `to` (default `end_index`). O(snapshot) now, O(entries) when it runs.

        It begins at the newest snapshot up to `after`, so it executes every entry after that index. Without `after`, it
        begins at the newest snapshot up to `to`. If that snapshot is damaged, an older one is tried, and `problems`
        says so.

        Raises:
            NotHeldError: that state cannot be rebuilt. The message says which ones can.
            SnapshotError: the snapshot that is needed is damaged.
        """
        end = self.end_index if to is None else to
        begin = end if after is None else min(after, end)
        refusal: SnapshotError | None = None
        for index, info in reversed(self._starts()):
            if index > begin or not (index == end or (self._joins(index, info) and end <= self.last_index)):
                continue
            try:
                state = self._load(info)
            except SnapshotError as error:
                self._tell(str(error))
                refusal = error
                continue
            return Replay(state, self.entries(index + 1, end) if end > index else iter(()), end)
        if refusal is not None:
            raise refusal
        raise self._no_state(begin, end)

    def _starts(self) -> list[tuple[int, SnapshotInfo | None]]:
        """Returns the possible starts of a replay: index 0 if the log is complete, and snapshots with valid headers."""
        snapshots = [(snapshot.index, snapshot.info) for snapshot in self.snapshots if snapshot.info is not None]
        return [(0, None), *snapshots] if self.identity is not None and self.first_index == 1 else [*snapshots]

    def _joins(self, index: int, info: SnapshotInfo | None) -> bool:
        """Whether the log continues the snapshot at `index`.

        It may not: a snapshot received from a peer can contradict the log that the node had before.
        """
        if info is None:
            return True
        if self.first_index <= index <= self.last_index:
            return self._entries[index - self.first_index][1] == info.term
        return index == self.base_index == self.first_index - 1 and self._base_term == info.term

    def _load(self, info: SnapshotInfo | None) -> StateMachine:
        if info is None:
            return StateMachine()
        assert self._snapshot_files is not None
        state = StateMachine.from_snapshot(self._snapshot_files.load(info))
        if state.index != info.index:
            raise SnapshotError(
                f"{self.disk.path(snapshot_name(info.index, info.term))} holds the state of entry {state.index}; "
                f"{self._snapshot_files.how_to_rebuild()}"
            )
        return state

    def _no_state(self, begin: int, end: int) -> DamagedLogError | NotHeldError:
        ranges = [
            f"{lowest} to {highest}" if lowest < highest else str(lowest)
            for lowest, highest in self.rebuildable_indexes()
        ]
        asked = f"the state at {end}" if begin == end else f"the states from {begin} to {end}"
        able = f"those at {' and '.join(ranges)}" if ranges else "none"
        if self.damage is not None:
            return DamagedLogError(f"{asked} cannot be rebuilt, only {able}: {self.damage.message}")
        return NotHeldError(
            f"{asked} cannot be rebuilt from {self.folder}, only {able}; ask for one of these, or read the "
            "folder of another node"
        )

    def _tell(self, problem: str) -> None:
        if problem not in self.problems:
            self.problems.append(problem)

    # Checking that the snapshots are intact and fit the log.

    def _check_seam(self) -> None:
        newest_index = self.snapshots[-1].index if self.snapshots else 0
        if newest_index < self.base_index and self._snapshot_files is not None:
            newest = f"the newest snapshot ends at entry {newest_index}" if newest_index else "there is no snapshot"
            advice = self._snapshot_files.how_to_rebuild()
            self._tell(f"the log in {self.folder} starts after entry {self.base_index}, but {newest}; {advice}")

    def _examine_snapshots(self, *, are_read: bool = False) -> tuple[SnapshotReport, ...]:
        """Checks each snapshot's header, and with `are_read` also its body. Returns a report for each."""
        files, reports = self._snapshot_files, []
        for index, term in [] if files is None else files.indexes():
            assert files is not None
            info = problem = None
            try:
                info = files.read_header(index, term)
                if are_read:
                    files.verify_body(info)
            except (SnapshotError, DataFolderError) as error:
                info, problem = None, str(error)
                self._tell(problem)
            name = snapshot_name(index, term)
            reports.append(SnapshotReport(name, index, term, self.disk.size(name), problem, info))
        return tuple(reports)

    def verify_snapshots(self) -> None:
        """Reads all snapshots completely, and notes damage in `problems` and in their reports. O(bytes)."""
        self.snapshots = self._examine_snapshots(are_read=True)
