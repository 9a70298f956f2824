# Compiled with mypyc.
"""Entries of the ordered log: a timestamp and runs of commands, which stay encoded.

entry   [1, timestamp, [[origin, first_sequence, [h'command', …]], …]]

A DivisibleEntry begins with 2 instead of 1.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, final

from mypy_extensions import i64

from raftbook.vocabulary.cbor import ARRAY, BYTES, HEAD_SIZES, UNSIGNED, CborReader, encode_item, size_of_string
from raftbook.vocabulary.command_bytes import decode_logged
from raftbook.vocabulary.commands import DivisibleEntry, Entry, Run
from raftbook.vocabulary.types import MAX_INTEGER, ORIGIN_PATTERN, TextCheck

ENTRY_VERSION: Final = 1
_DIVISIBLE: Final = 2

_ORIGINS: Final = TextCheck(ORIGIN_PATTERN)


class RawRun(NamedTuple):
    """Encoded commands of one origin with consecutive sequence numbers, starting at `first_sequence`."""

    origin: str
    first_sequence: int
    raw_commands: tuple[bytes, ...]


def encode_entry(timestamp: int, runs: Sequence[RawRun], *, is_divisible: bool = False) -> bytes:
    """One entry of the log in canonical form. `timestamp` is in nanoseconds since the epoch, from 0 to 2**63 - 1.

    It does not check the commands. O(size).
    """
    return encode_item((_DIVISIBLE if is_divisible else ENTRY_VERSION, timestamp, runs))


@final
class RunPlaces:
    """The byte offsets of a run's commands in an entry.

    `begin` is the start of the first command, and `ends` has the end of each command.
    """

    __slots__ = ("begin", "ends", "first_sequence", "origin")

    def __init__(self, origin: str, first_sequence: i64, begin: i64, ends: list[int]) -> None:
        self.origin = origin
        self.first_sequence = first_sequence
        self.begin = begin
        self.ends = ends


@final
class EntryPlaces:
    __slots__ = ("is_divisible", "runs", "timestamp")

    def __init__(self, is_divisible: bool, timestamp: i64, runs: list[RunPlaces]) -> None:
        self.is_divisible = is_divisible
        self.timestamp = timestamp
        self.runs = runs


def read_entry(raw: bytes) -> EntryPlaces | None:
    """Finds the offsets of an entry's commands. None if `raw` is not exactly one entry. Never raises. O(commands)."""
    reader = CborReader(raw, 0)
    try:
        if reader.head(ARRAY) != 3:
            return None
        version = reader.head(UNSIGNED)
        if version not in (ENTRY_VERSION, _DIVISIBLE):
            return None
        entry = EntryPlaces(version == _DIVISIBLE, reader.head(UNSIGNED), [])
        for _ in range(reader.head(ARRAY)):
            entry.runs.append(_read_run(reader))
    except IndexError, ValueError:
        return None
    return entry if reader.at == len(raw) else None


def _read_run(reader: CborReader) -> RunPlaces:
    if reader.head(ARRAY) != 3:
        raise ValueError("a run is an array of three")
    origin = reader.text_bytes()
    first_sequence, count = reader.head(UNSIGNED), reader.head(ARRAY)
    if not _ORIGINS.allows(origin) or not 1 <= first_sequence <= MAX_INTEGER - count:
        raise ValueError("not an origin, or sequences that are out of range")
    raw, at = reader.raw, reader.at
    run = RunPlaces(origin.decode(), first_sequence, at, [])
    ends = run.ends
    while count > 0:
        count -= 1
        first: i64 = raw[at] - BYTES
        if first == 24 and raw[at + 1] >= 24:
            at += 2 + raw[at + 1]
        elif 0 <= first < 24:
            at += 1 + first
        else:
            at += size_of_string(raw, at, BYTES)
        ends.append(at)
    reader.at = at
    return run


def split_entry(raw: bytes) -> tuple[int, tuple[RawRun, ...]] | None:
    """The timestamp and the runs of an entry, their commands still encoded; None if `raw` is not exactly one entry.

    Never raises. O(size).
    """
    entry = read_entry(raw)
    if entry is None:
        return None
    runs: list[RawRun] = []
    for run in entry.runs:
        places = zip([run.begin, *run.ends], run.ends, strict=False)
        commands = [raw[at + HEAD_SIZES[raw[at]] : end] for at, end in places]
        runs.append(RawRun(run.origin, run.first_sequence, tuple(commands)))
    return entry.timestamp, tuple(runs)


def decode_entry(raw: bytes) -> Entry | None:
    """Decodes an entry; None if the bytes are not exactly one entry. A command that is not valid becomes Malformed.

    Never raises. O(size).
    """
    split = split_entry(raw)
    if split is None:
        return None
    timestamp, raw_runs = split
    runs = [
        Run(origin, first_sequence, tuple([decode_logged(raw_command) for raw_command in raw_commands]))
        for origin, first_sequence, raw_commands in raw_runs
    ]
    return (DivisibleEntry if raw[1] == _DIVISIBLE else Entry)(timestamp, tuple(runs))
