"""The file format of snapshots, and the code that reads and verifies them. Nothing here writes.

A file `snapshot-<index>-<term>` (16 digits each, so that names sort by index) is

| size | field |
|---:|---|
| 7 | magic: "RBSNAP", 0 |
| 1 | format version |
| 4 | length of the header, little-endian |
| 4 | CRC32C of version and header |
| | header: CBOR array of cluster, index, term, body length, BLAKE2b-256 digest of the body |
| | body |

It is written under a name that ends in `.tmp`, synced, and renamed (snapshot_store.py). So a file that bears the final
name was whole and durable once, and a crash never explains damage in it.
"""

import re
import struct
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

import cbor2
import google_crc32c

from raftbook.cluster.replication.storage.disk import ReadableDisk
from raftbook.cluster.replication.storage.log_segments import Identity
from raftbook.errors import DataFolderError, SnapshotError

FORMAT_VERSION: Final = 1
DIGEST_BYTES: Final = 32
MAX_NUMBER: Final = 10**16 - 1
"""The highest index or term that fits in a file name."""

_MAGIC: Final = b"RBSNAP\x00"
_PREFIX: Final = struct.Struct("<7sBII")
_MAX_HEADER_BYTES: Final = 4096
_NAME: Final = re.compile(r"snapshot-(\d{16})-(\d{16})", re.ASCII)
_READ_BYTES: Final = 1024 * 1024


@dataclass(frozen=True, slots=True)
class SnapshotInfo:
    """Describes the snapshot taken after entry `index` of `term`. `size_bytes` and `digest` are those of its body."""

    index: int
    term: int
    size_bytes: int
    digest: bytes


def body_digest(body: bytes) -> bytes:
    """Returns the BLAKE2b-256 digest of a snapshot's body."""
    return blake2b(body, digest_size=DIGEST_BYTES).digest()


def snapshot_name(index: int, term: int) -> str:
    assert 0 <= index <= MAX_NUMBER
    assert 0 <= term <= MAX_NUMBER
    return f"snapshot-{index:016d}-{term:016d}"


def is_snapshot_name(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def encode_header(cluster: str, info: SnapshotInfo) -> bytes:
    header = cbor2.dumps([cluster, info.index, info.term, info.size_bytes, info.digest])
    crc = google_crc32c.value(bytes([FORMAT_VERSION]) + header)
    return _PREFIX.pack(_MAGIC, FORMAT_VERSION, len(header), crc) + header


class SnapshotFiles:
    """Read access to one node's snapshots. Every method raises StorageError if a disk operation fails."""

    def __init__(self, disk: ReadableDisk, identity: Identity) -> None:
        self._disk = disk
        self._cluster = identity.cluster
        self._node_id = identity.node_id

    def indexes(self) -> list[tuple[int, int]]:
        """Returns (index, term) of every snapshot in ascending order. It reads only the file names."""
        matches = (_NAME.fullmatch(name) for name in self._disk.names())
        return sorted((int(match[1]), int(match[2])) for match in matches if match)

    def read_header(self, index: int, term: int) -> SnapshotInfo:
        """Reads and checks a snapshot's header and file size, but not its body.

        Raises SnapshotError if it is damaged, and DataFolderError if it is of another cluster or format version.
        """
        name = snapshot_name(index, term)
        prefix = self._disk.read(name, 0, _PREFIX.size)
        if len(prefix) < _PREFIX.size:
            raise self._damage(name, "it ends inside its header")
        magic, version, header_bytes, crc = _PREFIX.unpack(prefix)
        if magic != _MAGIC or header_bytes > _MAX_HEADER_BYTES:
            raise self._damage(name, "it does not begin like a snapshot")
        header = self._disk.read(name, _PREFIX.size, header_bytes)
        if len(header) != header_bytes or google_crc32c.value(bytes([version]) + header) != crc:
            raise self._damage(name, "its header is damaged")
        if version != FORMAT_VERSION:
            raise DataFolderError(
                f"{self._disk.path(name)} has format version {version}, but this release of raftbook reads "
                f"version {FORMAT_VERSION}; start the release that wrote it, or rebuild the node with "
                "`raftbook node rebuild`"
            )
        try:
            cluster, *fields = cbor2.loads(header)
        except (ValueError, TypeError, cbor2.CBORError) as error:
            raise self._damage(name, f"its header is not valid ({error})") from error
        if [type(field) for field in fields] != [int, int, int, bytes]:
            raise self._damage(name, "its header is not valid (it has the wrong fields)")
        info = SnapshotInfo(*fields)
        if cluster != self._cluster:
            raise DataFolderError(
                f"{self._disk.path(name)} belongs to cluster {cluster}, not to {self._cluster}; "
                "give this node its own --data-dir"
            )
        if (info.index, info.term) != (index, term):
            raise self._damage(
                name, f"it is the snapshot of entry {info.index}, term {info.term}, but has the name of another one"
            )
        expected = _PREFIX.size + header_bytes + info.size_bytes
        if self._disk.size(name) != expected:
            raise self._damage(name, f"it has {self._disk.size(name)} bytes instead of {expected}")
        return info

    def verify_body(self, info: SnapshotInfo) -> None:
        """Raises SnapshotError unless the body has the digest in `info`. O(bytes), read in pieces of 1 MiB."""
        name = snapshot_name(info.index, info.term)
        digest = blake2b(digest_size=DIGEST_BYTES)
        offset = self._body_offset(info)
        while data := self._disk.read(name, offset, _READ_BYTES):
            digest.update(data)
            offset += len(data)
        if digest.digest() != info.digest:
            raise self._damage(name, "the digest of its body does not match its header")

    def load(self, info: SnapshotInfo) -> bytes:
        """Returns the snapshot's body. Raises SnapshotError unless it has the size and the digest in `info`."""
        name = snapshot_name(info.index, info.term)
        body = self._disk.read(name, self._body_offset(info))
        if len(body) != info.size_bytes or body_digest(body) != info.digest:
            raise self._damage(name, "the digest of its body does not match its header")
        return body

    def read_chunk(self, info: SnapshotInfo, offset: int, size_bytes: int) -> bytes:
        """Reads a part of the body without verifying it. Returns fewer bytes only at the end."""
        name = snapshot_name(info.index, info.term)
        return self._disk.read(name, self._body_offset(info) + offset, size_bytes)

    def _body_offset(self, info: SnapshotInfo) -> int:
        return len(encode_header(self._cluster, info))

    def _damage(self, name: str, what: str) -> SnapshotError:
        held = self.indexes()
        older = f" (or, if the log goes back to entry {held[-2][0]}, move the file away)" if len(held) > 1 else ""
        return SnapshotError(f"{self._disk.path(name)} is damaged: {what}; {self.how_to_rebuild()}{older}")

    def how_to_rebuild(self) -> str:
        return f"rebuild this node from its peers with `raftbook node rebuild --config FILE --id {self._node_id}`"
