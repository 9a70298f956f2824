"""Writes, keeps and removes a node's snapshots, including those from peers. snapshot_files.py has the format.

The node's own snapshot gets its final name only when it is accepted, once a majority is known to have the same state. A
restart deletes snapshots that were not accepted.

**A damaged newest snapshot is never skipped**, even if the older one is sound. The log may be compacted past the older
one, and a disk that has corrupted one file should not be trusted silently. `latest` raises an error that names the file
and the remedy: rebuild from the peers, or move the file away if the log reaches back to a sound older snapshot. With
`log_base_index` it also refuses a newest snapshot that ends before the log begins.

The newest two are kept; the older serves a transfer to a peer that began before the newest was made. A node that
stops also keeps the one at which its log begins.

A node that stops leaves a file `recent-<index>-<term>` beside its snapshot: a CRC32C, and the results of the latest
entries. It is removed with its snapshot, and is never sent to a peer.

`write` may run in a forked child: it takes no lock, logs nothing and changes nothing of the store in memory. The parent
then calls `accept`, and removes the superseded snapshots in a thread. `adopt` does both at once.
"""

import os
import re
from typing import Final

import google_crc32c

from raftbook.cluster.replication.storage.disk import Disk, discard
from raftbook.cluster.replication.storage.snapshot_files import (
    SnapshotFiles,
    SnapshotInfo,
    body_digest,
    encode_header,
    snapshot_name,
)
from raftbook.cluster.replication.storage.write_ahead_log import Identity
from raftbook.errors import NotHeldError, SnapshotError, StorageFullError

__all__ = ["SnapshotInfo", "SnapshotStore", "body_digest"]

_TEMPORARY_NAME: Final = re.compile(r"(snapshot|incoming)-.*\.tmp", re.ASCII)
_INCOMING_NAME: Final = "incoming-snapshot.tmp"
_RECENT_NAME: Final = re.compile(r"recent-\d{16}-\d{16}", re.ASCII)
_CHECKSUM_BYTES: Final = 4
_KEPT: Final = 2


class SnapshotStore(SnapshotFiles):
    """The snapshots of one node's folder. The caller holds the folder's lock.

    Opening the store removes files that a crash left half-written. Every method raises StorageError if a disk operation
    fails.
    """

    _disk: Disk

    def __init__(self, disk: Disk, identity: Identity) -> None:
        super().__init__(disk, identity)
        self._latest: SnapshotInfo | None = None
        for name in disk.names():
            if _TEMPORARY_NAME.fullmatch(name):
                disk.remove(name)
        self._remove_recent_without_snapshot()

    def latest(self, log_base_index: int = 0, *, will_load: bool = False) -> SnapshotInfo | None:
        """Returns the newest snapshot, or None. The first call verifies the whole file: O(bytes), in pieces of 1 MiB.

        With `will_load`, the body is not verified here, since the caller's `load` does that.

        Raises:
            SnapshotError: the snapshot is damaged, or ends before `log_base_index`, where the log begins.
            DataFolderError: the snapshot is from another cluster or format version.
        """
        if self._latest is None:
            held = self.indexes()
            if held:
                info = self.read_header(*held[-1])
                if not will_load:
                    self.verify_body(info)
                self._latest = info
        index = 0 if self._latest is None else self._latest.index
        if index < log_base_index:
            newest = "there is no snapshot" if self._latest is None else f"the newest snapshot ends at entry {index}"
            folder, advice = self._disk.path(""), self.how_to_rebuild()
            raise SnapshotError(f"the log in {folder} starts after entry {log_base_index}, but {newest}; {advice}")
        return self._latest

    def write(self, index: int, term: int, body: bytes) -> SnapshotInfo:
        """Writes a snapshot under a temporary name, which it keeps until `accept`. Safe in a forked child. O(bytes)."""
        info = SnapshotInfo(index, term, len(body), body_digest(body))
        temporary = _temporary_name(index, term, os.getpid())
        self._disk.create(temporary)
        self._disk.append(temporary, encode_header(self._cluster, info))
        self._disk.append(temporary, body)
        self._disk.sync(temporary)
        self._disk.rename(temporary, _written_name(index, term))
        return info

    def write_recent(self, index: int, term: int, recent: bytes) -> None:
        """Writes the latest entries' results beside a snapshot that is not accepted yet.

        Safe in a forked child. O(bytes).
        """
        name = _recent_name(index, term)
        self._disk.create(name)
        self._disk.append(name, _checksum(recent))
        self._disk.append(name, recent)
        self._disk.sync(name)

    def load_recent(self) -> bytes | None:
        """Returns the recent results stored with the newest snapshot, or None. Raises SnapshotError if damaged."""
        name = None if self._latest is None else _recent_name(self._latest.index, self._latest.term)
        if name is None or name not in self._disk.names():
            return None
        recent = self._disk.read(name, _CHECKSUM_BYTES)
        if self._disk.read(name, 0, _CHECKSUM_BYTES) != _checksum(recent):
            raise SnapshotError(f"{self._disk.path(name)} is damaged")
        return recent

    def _remove_recent_without_snapshot(self) -> None:
        needed = {_recent_name(*snapshot) for snapshot in self.indexes()}
        for name in self._disk.names():
            if _RECENT_NAME.fullmatch(name) and name not in needed:
                self._disk.remove(name)

    def drop_unfinished(self, index: int, term: int, process_id: int) -> None:
        """Removes the files of a failed child process, which may be what fills the disk."""
        left = _temporary_name(index, term, process_id), _written_name(index, term), _recent_name(index, term)
        discard(self._disk, *left)

    def accept(self, index: int, term: int) -> SnapshotInfo:
        """Makes a snapshot the latest one, after a child has written it or the leader has sent it.

        If a newer one was accepted meanwhile, that stays the latest, and the child's file is deleted. The new name is
        durable only after a sync of the directory, which `remove` and `WriteAheadLog.compact` do first. It checks the
        header and the length, but not the body. Raises SnapshotError as `latest` does.
        """
        written = _written_name(index, term)
        if written in self._disk.names():
            if self._latest is not None and index <= self._latest.index:
                self._disk.remove(written)
                return self._latest
            self._disk.rename(written, snapshot_name(index, term))
        elif self._latest is not None and (index, term) not in self.indexes():
            # Ignore a snapshot from the leader that waited for so long that a newer one has superseded it.
            return self._latest
        info = self.read_header(index, term)
        if self._latest is None or index >= self._latest.index:
            self._latest = info
        return info

    def superseded(self, log_base_index: int = 0) -> list[tuple[int, int]]:
        """Returns (index, term) of the snapshots that may be removed: all but the newest two.

        If the log is not being compacted, pass its `log_base_index`. The oldest snapshot at or after that index is then
        kept too, since `log replay` starts from it.
        """
        accepted = self._accepted()
        beginning = next((one for one in accepted if 0 < log_base_index <= one[0]), None)
        return [one for one in accepted[:-_KEPT] if one != beginning]

    def remove(self, snapshots: list[tuple[int, int]]) -> None:
        """Deletes superseded snapshots. It skips those that are already gone, since a request may be repeated.

        It blocks. Any thread may call it, but only one at a time.
        """
        held = set(self.indexes())
        found = [snapshot for snapshot in snapshots if snapshot in held]
        if not found:
            return
        # First make the names of the newer snapshots durable, so that a loss of power cannot leave the node with none.
        self._disk.sync_directory()
        for index, term in found:
            self._disk.remove(snapshot_name(index, term))
            discard(self._disk, _recent_name(index, term))
        self._disk.sync_directory()

    def adopt(self, index: int, term: int) -> SnapshotInfo:
        """Accepts a snapshot, and removes the superseded ones at once."""
        info = self.accept(index, term)
        self.remove(self.superseded())
        return info

    def _accepted(self) -> list[tuple[int, int]]:
        """Returns (index, term) of the snapshots up to the latest accepted one. A peer's newer one may be on disk."""
        latest = self._latest
        return [] if latest is None else [held for held in self.indexes() if held <= (latest.index, latest.term)]

    def read_chunk(self, info: SnapshotInfo, offset: int, size_bytes: int) -> bytes:
        """Reads a part of the body for a peer. Raises NotHeldError if the snapshot is superseded."""
        assert 0 <= offset <= info.size_bytes
        assert size_bytes > 0
        if (info.index, info.term) not in self._accepted()[-_KEPT:]:
            raise NotHeldError(f"the snapshot of entry {info.index} was removed; send the newest one instead")
        return super().read_chunk(info, offset, size_bytes)

    # Receiving a peer's snapshot in pieces (see SnapshotCollector).

    def start_incoming(self, info: SnapshotInfo) -> None:
        self.drop_incoming()
        free_bytes = self._disk.free_bytes()
        if info.size_bytes > free_bytes:
            raise StorageFullError(
                f"a peer sends the snapshot of entry {info.index} with {info.size_bytes} bytes, but only "
                f"{free_bytes} are free on the disk"
            )
        self._disk.create(_INCOMING_NAME)
        self._disk.append(_INCOMING_NAME, encode_header(self._cluster, info))

    def append_incoming(self, data: bytes) -> None:
        self._disk.append(_INCOMING_NAME, data)

    def drop_incoming(self) -> None:
        discard(self._disk, _INCOMING_NAME)

    def load_incoming(self, info: SnapshotInfo) -> bytes:
        """Returns the body of a fully received snapshot. If its digest is wrong, drops it and raises SnapshotError.

        O(bytes). Any thread may call it, as long as nothing else uses the incoming file.
        """
        body = self._disk.read(_INCOMING_NAME, self._body_offset(info))
        if body_digest(body) != info.digest:
            self.drop_incoming()
            raise SnapshotError(
                f"the snapshot of entry {info.index} from a peer does not match the digest that was announced"
            )
        return body

    def place_incoming(self, info: SnapshotInfo) -> None:
        """Gives the incoming file its final name, durably. Call `accept` next. Any thread may call it."""
        self._disk.sync(_INCOMING_NAME)
        self._disk.rename(_INCOMING_NAME, snapshot_name(info.index, info.term))
        self._disk.sync_directory()


def _checksum(data: bytes) -> bytes:
    checksum: int = google_crc32c.value(data)
    return checksum.to_bytes(_CHECKSUM_BYTES)


def _recent_name(index: int, term: int) -> str:
    return snapshot_name(index, term).replace("snapshot", "recent")


def _written_name(index: int, term: int) -> str:
    """Returns the file name of a complete snapshot that is not accepted yet."""
    return f"{snapshot_name(index, term)}.written.tmp"


def _temporary_name(index: int, term: int, process_id: int) -> str:
    """Returns the file name of a snapshot that is being written.

    It has the process id, so that the child of a killed node does not collide with that of the restarted node.
    """
    return f"{snapshot_name(index, term)}.{process_id}.tmp"
