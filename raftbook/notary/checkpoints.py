"""Checkpoints of the tape, as C2SP specifies them (https://c2sp.org/tlog-checkpoint).

    raftbook/9fe7b0530ab9e44b873a0ac3f88be8c5
    1204
    CsUYapGGPo4dkMgIAUqom/Xajj7h2fB2MPA3j2jxq2I=

The lines are the cluster's id, the number of blocks, and the root of their tree. On request, a voter adds extension
lines. With them, no node can speak for another, or replay what a majority once signed:

    nonce 5f0c…               the caller's random text, so the note is new
    read linearizable         with a nonce: the consistency, or `old` if the caller has chosen the size
    signed_in 1795383291      the second of log time in which the voter signs
    hashes_from 1200          a block, and
    hashes qW3x…              the SHA-256 of the hashes from that block on
    log_index 5831            a log index, and
    books 0n9T…               the SHA-256 of the books there, and of their place in the tape
    live_books Hc2e…          the same, without the books that have ended
    books_from 5829           in `books`, those that have ended after this log index still have their trades
    second 1795383291         the checkpoint was the voter's newest in this second of log time, or later, and
    voters 7dKp…              the SHA-256 of its list of voters then
"""

import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from hashlib import sha256
from typing import Final, NamedTuple

from raftbook.errors import InvalidNoteError
from raftbook.notary.notes import Note, lines_by_name
from raftbook.notary.voters import Voters

_TEXT: Final = re.compile(r"raftbook/([0-9a-f]{32})\n(0|[1-9][0-9]{0,17})\n([A-Za-z0-9+/]{43}=)\n((?:\S+ \S+\n)*)")


def checkpoint_text(cluster_id: str, size: int, root: bytes, **extensions: object) -> str:
    lines = "".join(f"{name} {value}\n" for name, value in extensions.items())
    return f"raftbook/{cluster_id}\n{size}\n{b64encode(root).decode()}\n{lines}"


def digest_text(data: bytes) -> str:
    """Returns the SHA-256 of `data` in base64, as extension lines hold it."""
    return b64encode(sha256(data).digest()).decode()


def dated_lines(second: int, voters: Voters) -> dict[str, str]:
    """The extension lines of a checkpoint that comes with the tape."""
    return {"second": str(second), "voters": digest_text(voters.format().encode())}


class Checkpoint(NamedTuple):
    """A signed checkpoint. Trust it only after `Voters.check` has accepted its `note`."""

    cluster_id: str
    size: int
    root: bytes
    note: Note
    extensions: Mapping[str, str]

    @classmethod
    def parse(cls, data: str | bytes) -> Checkpoint:
        """Parses a checkpoint without checking its signatures. Raises InvalidNoteError."""
        note = Note.parse(data)
        match = _TEXT.fullmatch(note.text)
        if match is None:
            raise InvalidNoteError("this is not a checkpoint; expected the file `checkpoint` of an instance's folder")
        return cls(match[1], int(match[2]), b64decode(match[3]), note, lines_by_name(match[4]))
