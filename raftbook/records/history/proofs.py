"""Proofs of origin. They show which log a file belongs to, even after that log is compacted.

A proof says that the entry at a log index executed a certain command, identified by origin and sequence number. An
origin is one run of one node, and the state keeps the last sequence of each forever (`watermarks`). Another cluster has
other origins. A restore restarts all nodes, so the restored log never gets the commands that the restore discarded. So
a log that has executed this command is the file's log up to that index.

A cluster id would prove less: two restores of one backup have the same id, and so has a copied folder.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from sqlite3 import Connection
from typing import Final, NamedTuple

from raftbook.records.history.checksums import checksum

PROOFS_TABLE: Final = (
    "CREATE TABLE IF NOT EXISTS proofs (part, origin, sequence, log_index, crc, PRIMARY KEY (part, origin)) "
    "WITHOUT ROWID;"
)
_ENTRIES_PER_PART: Final = 4_096
"""The file keeps only the newest Proof for each origin (one run of a node) in each range of this many log entries."""


class Proof(NamedTuple):
    origin: str
    sequence: int
    log_index: int

    def holds(self, watermarks: Mapping[str, int]) -> bool:
        return watermarks.get(self.origin, 0) >= self.sequence


def write_proofs(connection: Connection, proofs: Iterable[Proof]) -> None:
    rows = [(proof.log_index // _ENTRIES_PER_PART, *proof, checksum(*proof)) for proof in proofs]
    connection.executemany("REPLACE INTO proofs VALUES (?, ?, ?, ?, ?)", rows)


def read_proofs(connection: Connection) -> Iterator[Proof]:
    """Yields the proofs that match their checksums, newest first. A file of a release before 0.8.0 has none."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'proofs'").fetchone():
        sql = "SELECT origin, sequence, log_index, crc FROM proofs ORDER BY part DESC, log_index DESC"
        yield from (Proof(*row[:3]) for row in connection.execute(sql) if checksum(*row[:3]) == row[3])


def proven_index(proofs: Iterable[Proof], watermarks: Mapping[str, int]) -> int:
    """Returns the log index of the newest proof whose command this log has executed, or 0."""
    return next((proof.log_index for proof in proofs if proof.holds(watermarks)), 0)


def forget_proofs_before(connection: Connection, index: int) -> None:
    connection.execute("DELETE FROM proofs WHERE part < ?", (index // _ENTRIES_PER_PART,))


def forget_proofs_after(connection: Connection, index: int) -> None:
    connection.execute("DELETE FROM proofs WHERE part >= ? AND log_index > ?", (index // _ENTRIES_PER_PART, index))
