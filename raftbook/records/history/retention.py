"""Removes the oldest items of a history. The operator's limits say when (worker/limits.py)."""

import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain, islice, takewhile
from typing import Final

from raftbook.market_data.minutes import minutes_of
from raftbook.records.history import conversion, proofs, retained_totals
from raftbook.records.history.block_table import BlockTable, first_order_id, trades_in
from raftbook.records.history.blocks import check_columns, items_in, read_blocks, read_fresh, rows_after, rows_from
from raftbook.records.history.checksums import Database
from raftbook.records.history.extent import Span
from raftbook.records.history.head import Head
from raftbook.records.history.items import LogPosition, log_index_of, place_of
from raftbook.records.history.money.terms import TermsCache
from raftbook.vocabulary.types import MAX_INTEGER

BLOCKS_REMOVED_AT_ONCE: Final = 64


@dataclass
class Retention:
    """Each call is one transaction, and removes little, so that queries can run in between."""

    _connection: Database
    _blocks: BlockTable
    _head: Head
    _terms: TermsCache
    before_removal: Callable[[int], None] | None = None
    """Gets the log index up to which retention is about to remove items."""

    def remove_oldest(self, before: int = MAX_INTEGER) -> bool:
        """Removes the oldest few blocks that ended before the time `before`. Returns whether there were any.

        Candles that ended by then are removed too. Other candles still include the removed trades. retained_totals.py
        says what else is kept.
        """
        count = 1 if conversion.has_large_blocks(self._connection) else BLOCKS_REMOVED_AT_ONCE
        oldest = [*islice(rows_from(self._connection, 0), count)]
        ended = [*takewhile(lambda row: check_columns(row)[2] < before, oldest)]
        if ended:
            with self._removing(LogPosition(*ended[-1][1:3])):
                self._blocks.delete_oldest([row[0] for row in ended])
        return bool(ended)

    def may_remove_next(self, gap: Span) -> bool:
        """Whether the next `remove_oldest` may remove a part of this gap."""
        sql = "SELECT 1 FROM blocks WHERE last_index <= ? LIMIT 1 OFFSET ?"
        return not self._connection.execute(sql, (gap.after, BLOCKS_REMOVED_AT_ONCE - 1)).fetchone()

    def remove_before(self, time: int) -> bool:
        """Removes a batch of the oldest items before `time`. Returns whether there were any."""
        if self.remove_oldest(time):
            return True
        oldest = next(read_blocks(self._connection, "ORDER BY number LIMIT 1"), None)
        number, items = oldest or (None, read_fresh(self._connection))
        count = bisect_left(items, time, key=lambda item: place_of(item).timestamp)
        if not count:
            return False
        rest = items[count:]
        with self._removing(place_of(items[count - 1])) as connection:
            if number is None:
                self._blocks.candles.add_minutes(minutes_of(trades_in(items[:count])))
                self._blocks.replace_fresh(rest)
            else:
                self._blocks.replace_block((*next(rows_from(connection, number))[:4], first_order_id(rest)), rest)
        return True

    def remove_candles(self, time: int) -> None:
        with self._head.transaction():
            self._blocks.candles.delete_ended(time)

    @contextmanager
    def _removing(self, last: LogPosition) -> Iterator[sqlite3.Connection]:
        if self.before_removal is not None:
            self.before_removal(last.log_index)
        head, candles = self._head, self._blocks.candles
        with head.changing(head.state._replace(extent=head.extent.removed(last.log_index))) as connection:
            removal = self.removal(last.log_index)
            yield connection
            removal.write(connection, self._terms)  # Write after the deletion, to reuse the freed pages.
            # Retention had deleted these items before, and a replay of the log stored them again.
            if last.log_index < head.extent.removed_up_to:
                candles.forget_trimmed()
            else:
                candles.note_trimmed(symbol for symbol, _ in removal.days)
            candles.delete_ended(last.timestamp)
            proofs.forget_proofs_before(connection, last.log_index)

    def removal(self, index: int) -> retained_totals.Removal:
        """Computes the totals and daily candles for the entries that retention is about to delete, up to `index`."""
        connection, after = self._connection, self._head.extent.removed_up_to
        removal = retained_totals.Removal(self._head.extent, max(after, index), self._blocks.busted_trades())
        for items in chain(map(items_in, rows_after(connection, after)), [read_fresh(connection)]):
            begin, end = (bisect_right(items, at, key=log_index_of) for at in (after, index))
            removal.add(items[begin:end])
            if end < len(items):
                break
        return removal
