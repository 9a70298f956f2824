"""A *proof* shows which Raft log a history file belongs to, even after that log is compacted.

A proof names the command executed at a log index, by origin and sequence number. An origin is one run of one node. The
replicated state keeps each origin's last sequence number forever (`watermarks`), so a node can tell whether its log has
executed that command. If so, the log matches the file up to that index. A different log cannot have executed the
command: another cluster has other origins, and restoring a backup restarts all nodes, which gives them new origins too.

A cluster id would prove less: two restores of one backup share their id, and so do copies of a data folder.
"""

from collections.abc import Iterable, Iterator, Mapping
from sqlite3 import Connection
from typing import Final, NamedTuple

from raftbook.records.history.checksums import checksum

PROOFS_TABLE: Final = (
    "CREATE TABLE IF NOT EXISTS proofs (part, origin, sequence, log_index, crc, PRIMARY KEY (part, origin)) "
    "WITHOUT ROWID;"
)
_ENTRIES_PER_PART: Final = 4_096
"""The table `proofs` divides the log into parts of this many entries.

For each part, it stores the last command from each node. A restarted node counts as a new node.
"""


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
    """Yields the intact records that tie the file to its Raft log, newest first. Releases before 0.8.0 wrote none."""
    if connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'proofs'").fetchone():
        sql = "SELECT origin, sequence, log_index, crc FROM proofs ORDER BY part DESC, log_index DESC"
        yield from (Proof(*row[:3]) for row in connection.execute(sql) if checksum(*row[:3]) == row[3])


def proven_index(proofs: Iterable[Proof], watermarks: Mapping[str, int]) -> int:
    """Returns the log index of the newest command in `proofs` that this node has executed too, or 0."""
    return next((proof.log_index for proof in proofs if proof.holds(watermarks)), 0)


def forget_proofs_before(connection: Connection, index: int) -> None:
    connection.execute("DELETE FROM proofs WHERE part < ?", (index // _ENTRIES_PER_PART,))


def forget_proofs_after(connection: Connection, index: int) -> None:
    connection.execute("DELETE FROM proofs WHERE part >= ? AND log_index > ?", (index // _ENTRIES_PER_PART, index))
