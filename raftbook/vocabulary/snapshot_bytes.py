# Compiled with mypyc.
"""The envelope of a snapshot: wraps plain data with a version and a digest."""

from hashlib import blake2b
from typing import Final

from raftbook.errors import SnapshotError
from raftbook.vocabulary.cbor import ARRAY, BYTES, encode_item, head, load, load_in_pieces

SNAPSHOT_VERSION: Final = 1

_SNAPSHOT_MAGIC: Final = "raftbook snapshot"
_MAX_SNAPSHOT_DEPTH: Final = 64


def encode_snapshot(data: object) -> bytes:
    """Encodes a snapshot with its version and digest. O(size).

    `data` consists of integers, texts, booleans, None, lists and tuples. Equal data gives equal bytes, and a list
    equals a tuple of the same values.
    """
    payload = encode_item(data)
    return _before(payload) + payload


def _before(payload: bytes) -> bytes:
    """Returns all bytes that precede the payload. A snapshot is an array of magic, version, digest and payload."""
    fields = _SNAPSHOT_MAGIC, SNAPSHOT_VERSION, blake2b(payload, digest_size=32).digest()
    return head(ARRAY, 4) + b"".join([encode_item(field) for field in fields]) + head(BYTES, len(payload))


def _is_snapshot_of(raw: bytes, payload: bytes) -> bool:
    """Whether `raw` is a valid snapshot envelope around `payload`.

    Only the header and the length are compared, because `payload` was itself read from `raw`.
    """
    before = _before(payload)
    return raw.startswith(before) and len(raw) == len(before) + len(payload)


def decode_snapshot(raw: bytes) -> object:
    """Decodes the data of a snapshot. Tuples come back as lists. O(size).

    Raises SnapshotError if it is truncated, altered, of another version, or not a snapshot.
    """
    try:
        fields = load(raw, 2)
    except Exception as error:
        raise SnapshotError(f"not a snapshot, or only part of one ({len(raw)} bytes); fetch it again") from error
    if type(fields) is not list or len(fields) != 4 or fields[0] != _SNAPSHOT_MAGIC:
        raise SnapshotError("not a raftbook snapshot")
    _, version, _, payload = fields
    if type(version) is not int or version != SNAPSHOT_VERSION:
        raise SnapshotError(f"the snapshot has version {version!r}, but this release reads version {SNAPSHOT_VERSION}")
    if type(payload) is not bytes or not _is_snapshot_of(raw, payload):
        raise SnapshotError("the snapshot is damaged: its digest does not match; fetch it again")
    try:
        return load_in_pieces(payload, _MAX_SNAPSHOT_DEPTH)
    except Exception as error:
        raise SnapshotError("the snapshot's digest matches, but its content is not valid CBOR") from error
