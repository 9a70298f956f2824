"""Short steps that complete a history's index, and bring the file of an earlier release up to date."""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from raftbook.records.history import checksums, conversion, sections
from raftbook.records.history.block_table import BlockTable
from raftbook.records.history.blocks import items_in, read_block, rows_from
from raftbook.records.history.busts import busted_by
from raftbook.records.history.folding import fold_next
from raftbook.records.history.head import Head
from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.sqlite_file import SqliteFile

_SCANNED: Final = 1
"""The `application_id` of a file that was scanned for missing trades. A repaired file is scanned again."""
_RECOUNTED: Final = 2
"""The `application_id` of a file that was then also scanned for busts that its candles still count."""
_BLOCKS_RECOUNTED_AT_ONCE: Final = 64


class Upkeep:
    """Each step is one transaction. The caller repeats `pack` until `is_packed`, and likewise the other steps."""

    def __init__(self, file: SqliteFile, blocks: BlockTable, head: Head, terms: TermsCache) -> None:
        self._file, self._connection, self._blocks, self._head, self._terms = file, file.connection, blocks, head, terms
        self._sealing: Iterator[bool] | None = None
        self._recount_from = 0
        """The block at which `recount` goes on."""
        if not head.extent.index:
            self._seal()

    @property
    def is_packed(self) -> bool:
        return self._blocks.is_packed

    def pack(self) -> None:
        """Runs one short step of index maintenance (sections.py, folding.py), or of adding missing checksums."""
        if not self._blocks.is_packed:
            with self._head.transaction() as connection:
                has_grown = (
                    sections.fill_parent(connection)
                    or fold_next(connection, self._terms, partial(read_block, connection))
                    or sections.begin_parent(connection)
                )
            self._blocks.is_packed = not (has_grown or self._seal())

    def _seal(self) -> bool:
        """Adds one batch of missing row checksums, and returns whether it did."""
        # Checksums take space, so a file of an earlier release gets them only after its conversion.
        is_old = self._head.extent.index < self._blocks.large_up_to
        if self._connection.is_sealed or self._file.is_in_memory or is_old or not self.is_converted:
            return False
        steps, self._sealing = self._sealing or checksums.sealing(self._connection), None
        with self._head.transaction():
            has_more = next(steps, False)
        self._sealing, self._connection.is_sealed = steps, not has_more
        return True

    @property
    def is_converted(self) -> bool:
        """False while the file has blocks of an earlier release."""
        return not conversion.has_large_blocks(self._connection)

    def convert(self) -> bool:
        """Converts the newest few blocks of an earlier release. Returns whether none is left."""
        with self._head.transaction():
            self._blocks.convert()
        return self.is_converted

    def growth_bytes(self) -> int:
        return conversion.growth_bytes(self._connection)

    @property
    def is_scanned(self) -> bool:
        """Whether the whole file was scanned for missing trade ids (boundaries.py)."""
        return self._file.pragma("application_id") in (_SCANNED, _RECOUNTED)

    def note_scan(self) -> None:
        self._connection.execute(f"PRAGMA application_id={_SCANNED}")

    @property
    def is_recounted(self) -> bool:
        """Whether the candles also leave out the trades that were busted before release 0.14.0."""
        return self._file.pragma("application_id") == _RECOUNTED

    def recount(self) -> None:
        """Looks for busts in the next few blocks, and recomputes the candles of their trades.

        The file must be scanned and converted. After a restart, this begins again at the first block.
        """
        with self._head.transaction() as connection:
            first = max(self._recount_from, self._blocks.first_block())
            rows = [*islice(rows_from(connection, first), _BLOCKS_RECOUNTED_AT_ONCE)]
            for row in rows:
                if busted := busted_by(items_in(row)):
                    connection.execute("INSERT OR IGNORE INTO scanned_busts VALUES (?)", row[:1])
                    self._blocks.bust(busted)
            if len(rows) < _BLOCKS_RECOUNTED_AT_ONCE:
                connection.execute(f"PRAGMA application_id={_RECOUNTED}")
        self._recount_from = rows[-1][0] + 1 if rows else 0
