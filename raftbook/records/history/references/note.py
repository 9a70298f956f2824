"""What a file of references says about itself. Pure."""

from collections.abc import Iterable
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from raftbook.records.history.extent import Span
from raftbook.records.history.items import LogPosition
from raftbook.records.history.proofs import Proof
from raftbook.records.history.references.coverage import Coverage, Hole, Waiver
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, TRANSFERS_KEPT_NS

KEPT_DAYS: Final = TRANSFERS_KEPT_NS // DAY_NS + 2
"""An index keeps so many days on which the log has run: 30 whole ones, today, and one for a clock that jumps."""


class OtherSalt(NamedTuple):
    """The salt of a merged index. Only keys with this salt find the references of the `parts`."""

    salt: bytes
    parts: tuple[Hole, ...]


class Note(Struct, frozen=True, array_like=True):
    """The random `salt` of the keys keeps clients from choosing references that crowd one bucket.

    The file has no reference after `witness`, an entry of the history. Its time shows to which log the file belongs.
    So does the `proof`, if the history lacks that entry. `days` are the newest days on which the log has run.
    """

    salt: bytes
    coverage: Coverage = Coverage()
    witness: LogPosition = LogPosition(0, 0)
    proof: Proof | None = None
    days: tuple[int, ...] = ()
    other_salts: tuple[OtherSalt, ...] = ()


def newest_days(*days: int) -> tuple[int, ...]:
    return tuple(sorted({*days})[-KEPT_DAYS:])


def keep_from(days: tuple[int, ...]) -> int:
    """The time before which no reference is needed."""
    return days[0] * DAY_NS if len(days) == KEPT_DAYS else 0


def earlier_waivers(spans: Iterable[Span]) -> tuple[Waiver, ...]:
    """Keeps a waiver of release 0.15.0 in force for these holes. It covered every hole up to its log index."""
    return tuple(Waiver(span, span.up_to - 1) for span in spans)


class _Stored(Struct, array_like=True):
    """The stored form. A file of release 0.15.0 has no `note`. A hole's time is 0 if it is unknown."""

    salt: bytes
    through: int = 0
    holes: tuple[Hole, ...] = ()
    witness: LogPosition = LogPosition(0, 0)
    note: Note | None = None


def encode_note(note: Note) -> bytes:
    # The fields before `note` have only one salt, so they list the parts with another as holes.
    holes = sorted([*note.coverage.holes, *(part for other in note.other_salts for part in other.parts)])
    earlier = tuple(Hole(span, time % MAX_INTEGER) for span, time in holes)
    return msgspec.msgpack.encode(_Stored(note.salt, note.coverage.through, earlier, note.witness, note))


def is_of_earlier_release(data: bytes) -> bool:
    return msgspec.msgpack.decode(data, type=_Stored).note is None


def decode_note(data: bytes) -> Note:
    stored = msgspec.msgpack.decode(data, type=_Stored)
    if stored.note is not None:
        return stored.note
    holes = tuple(Hole(span, time or MAX_INTEGER) for span, time in stored.holes)
    coverage = Coverage(stored.through, holes, earlier_waivers(hole.span for hole in holes))
    today = stored.witness.timestamp // DAY_NS
    return Note(stored.salt, coverage, stored.witness, days=newest_days(*range(max(0, today - KEPT_DAYS), today + 1)))
