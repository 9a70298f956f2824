"""What a node and the process of its history say to each other.

A frame is the length of a message, in four bytes, and the message as MessagePack.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec import Raw, Struct

from raftbook.history.questions import Items, Question

_LENGTH_BYTES: Final = 4


class Settings(Struct, frozen=True):
    """`folder` is that of the database. It takes up to `most_bytes`, and leaves `room_bytes` free on its disk.

    What is older than `keep_days` is removed; 0 keeps it.
    """

    folder: str
    is_durable: bool
    most_bytes: int
    room_bytes: int
    keep_days: int


# --- From the node ----------------------------------------------------------------------------------------------------


class Told(Struct, frozen=True, array_like=True, tag=1):
    """What the entries after log index `after` and up to `index` led to (vocabulary.execution.EntryResult).

    `digest` is the digest chain at `index`.
    """

    after: int
    index: int
    digest: bytes
    event_count: int
    events: bytes
    filled_count: int
    filled: bytes


class Ask(Struct, frozen=True, array_like=True, tag=2):
    """The answer has the same `number`. It knows all that was told before."""

    number: int
    question: Question


class Sync(Struct, frozen=True, array_like=True, tag=3):
    """Say `Synced` when all that was told is on the disk."""


class Supply(Struct, frozen=True, array_like=True, tag=4):
    """What there is of what is `Missing`."""

    items: Items


class Forget(Struct, frozen=True, array_like=True, tag=5):
    """The history is that of another log: begin anew."""


FromNode = Told | Ask | Sync | Supply | Forget

# --- From the process -------------------------------------------------------------------------------------------------


class Answered(Struct, frozen=True, array_like=True, tag=1):
    number: int
    answer: Raw


class Kept(Struct, frozen=True, array_like=True, tag=5):
    """The node need not tell again what it told up to `index`."""

    index: int


class Synced(Struct, frozen=True, array_like=True, tag=2):
    """All up to `index` is on the disk."""

    index: int


class Found(Struct, frozen=True, array_like=True, tag=6):
    """The file that was opened ends at `index`. The digest chain was `digest` there; empty if that is not known."""

    index: int
    digest: bytes


class Missing(Struct, frozen=True, array_like=True, tag=3):
    """The history cannot go on without what came after `after` and up to `up_to`. It has the first `offset` items."""

    after: int
    up_to: int
    offset: int


class Trouble(Struct, frozen=True, array_like=True, tag=4):
    """Why the history does not work for now; empty when it works again."""

    reason: str


FromHistory = Answered | Kept | Synced | Found | Missing | Trouble

# --- Frames -----------------------------------------------------------------------------------------------------------

encode: Final = msgspec.msgpack.Encoder().encode
decode_from_node: Final = msgspec.msgpack.Decoder(FromNode).decode
decode_from_history: Final = msgspec.msgpack.Decoder(FromHistory).decode


def frame(message: FromNode | FromHistory) -> bytes:
    body = encode(message)
    return len(body).to_bytes(_LENGTH_BYTES, "big") + body


class Frames:
    """Takes bytes as they come, and gives the bodies of whole frames."""

    def __init__(self) -> None:
        self._waiting = bytearray()

    def feed(self, data: bytes) -> Iterator[bytes]:
        waiting = self._waiting
        waiting += data
        at = 0
        while len(waiting) >= at + _LENGTH_BYTES:
            end = at + _LENGTH_BYTES + int.from_bytes(waiting[at : at + _LENGTH_BYTES], "big")
            if len(waiting) < end:
                break
            yield bytes(waiting[at + _LENGTH_BYTES : end])
            at = end
        del waiting[:at]
