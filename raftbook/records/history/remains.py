"""What stays of the entries that the limits have removed: daily candles, the fees, and what transfers have moved.

Entries are counted whole, up to `Extent.removed_up_to`, although some items of the last one may still be in the file.
The sums are valid only if they have counted every entry up to there. They are not if a gap was removed, or if an
earlier release has removed something. The candles are kept in any case.

A file may be cut back to before the last counted entry, usually because the node has not applied its log yet. The
remains then wait. They are valid again if their last item comes again, and their witness. That is their last item that
is not at a whole second, since two different logs can have the same step of a schedule.
"""

from __future__ import annotations

from collections.abc import Sequence
from sqlite3 import Connection
from typing import Final

import msgspec

from raftbook.market_data.candles import Candle, joined, of_length
from raftbook.market_data.minutes import minutes_of
from raftbook.records.history.candle_rows import CANDLE_COLUMNS, CANDLE_MARKS, candle_from, candle_row
from raftbook.records.history.extent import Extent
from raftbook.records.history.folding import add_transfers
from raftbook.records.history.items import log_index_of, place_of
from raftbook.records.history.money.sums import CAME_IN, COLLECTED, Sums
from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.postings import add_money
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import decode_trade, of_kind
from raftbook.vocabulary.types import DAY_NS, SECOND_NS

REMAINS_TABLES: Final = f"""
CREATE TABLE IF NOT EXISTS removed (last_index, last_item, witness, is_whole, cut_at);
CREATE TABLE IF NOT EXISTS removed_sums (name TEXT, key TEXT, sums, PRIMARY KEY (name, key)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS removed_days (
    symbol TEXT, last_index, {CANDLE_COLUMNS}, PRIMARY KEY (symbol, start)
) WITHOUT ROWID;
"""
REMOVED_DAYS_BETWEEN: Final = (
    f"SELECT {CANDLE_COLUMNS} FROM removed_days WHERE symbol = ? AND start >= ? AND start < ? "  # noqa: S608
    "AND last_index <= ? ORDER BY start"
)
_SET_DAY: Final = f"INSERT OR REPLACE INTO removed_days VALUES (?, ?, {CANDLE_MARKS})"  # noqa: S608
_SUM: Final = "SELECT sums FROM removed_sums WHERE name = ? AND key = ?"
_SET_SUM: Final = "INSERT OR REPLACE INTO removed_sums VALUES (?, ?, ?)"


def are_whole(connection: Connection, extent: Extent) -> bool:
    """Whether the remains have counted all that was removed."""
    sql = "SELECT 1 FROM removed WHERE last_index = ? AND is_whole AND cut_at IS NULL"
    return not extent.removed_up_to or connection.execute(sql, (extent.removed_up_to,)).fetchone() is not None


def removed_sums(connection: Connection, extent: Extent, name: str) -> Sums:
    """The row COLLECTED or CAME_IN."""
    sums = Sums()
    if extent.removed_up_to:
        rows = connection.execute("SELECT key, sums FROM removed_sums WHERE name = ?", (name,))
        sums.rows[name] = {key: msgspec.json.decode(values) for key, values in rows}
    return sums


def cut_remains(connection: Connection, index: int) -> None:
    connection.execute("UPDATE removed SET cut_at = ?1 WHERE ifnull(cut_at, last_index) > ?1", (index,))


def resumed(connection: Connection, items: Sequence[bytes], extent: Extent) -> Extent:
    """Decide on waiting remains, if the new `items` have come as far. Returns the extent that goes with the remains."""
    sql = "SELECT last_index, last_item, witness, cut_at FROM removed WHERE cut_at IS NOT NULL"
    for index, last_item, witness, cut_at in connection.execute(sql).fetchall():
        same_up_to = cut_at
        for at, item in ((log_index_of(witness) if witness else 0, witness), (index, last_item)):
            if same_up_to < at <= extent.index:
                if item not in items:
                    connection.execute("DELETE FROM removed")
                    connection.execute("DELETE FROM removed_days WHERE last_index > ?", (same_up_to,))
                    return extent
                same_up_to = at
        connection.execute("UPDATE removed SET cut_at = nullif(?, last_index)", (same_up_to,))
        if same_up_to == index:
            return extent.removed(index)
    return extent


def copy_remains(source: Connection, copy: Connection, removed_up_to: int) -> None:
    """The last removed day may have more trades, so the copy begins its candles with that day."""
    copy.executemany("INSERT INTO removed VALUES (?, ?, ?, ?, ?)", source.execute("SELECT * FROM removed"))
    copy.executemany(_SET_SUM, source.execute("SELECT * FROM removed_sums"))
    copy.executemany(_SET_DAY, source.execute("SELECT * FROM removed_days"))
    copy.execute(
        f"INSERT INTO candles SELECT symbol, ?, {CANDLE_COLUMNS} FROM removed_days "  # noqa: S608
        "WHERE start = (SELECT max(start) FROM removed_days) AND last_index <= ?",
        (DAY_NS, removed_up_to),
    )


class Removal:
    """Counts the entries after those that `extent` has removed, up to `index`."""

    def __init__(self, extent: Extent, index: int) -> None:
        self._extent, self._index = extent, index
        self._last_item = self._witness = b""
        self._last_indexes: dict[tuple[str, int], int] = {}
        self._sums = Sums()
        self.days: dict[tuple[str, int], Candle] = {}
        """By symbol and start."""
        self.is_whole = all(gap.after >= index for gap in extent.gaps)

    def add(self, items: list[bytes]) -> None:
        self._last_item = items[-1] if items else self._last_item
        self._witness = next((one for one in reversed(items) if place_of(one).timestamp % SECOND_NS), self._witness)
        trades = [*map(decode_trade, of_kind(items, TRADE))]
        self._last_indexes |= {(one.symbol, one.timestamp - one.timestamp % DAY_NS): one.log_index for one in trades}
        add_money(self._sums, items)
        add_transfers(self._sums, items)
        for symbol, minutes in minutes_of(trades).items():
            for day in of_length(minutes, DAY_NS):
                before = self.days.get((symbol, day.start))
                self.days[symbol, day.start] = day if before is None else joined(before, day)

    def write(self, connection: Connection, terms: TermsCache) -> None:
        after = self._extent.removed_up_to
        if connection.execute("SELECT 1 FROM removed WHERE cut_at IS NOT NULL").fetchone():
            return
        for (symbol, start), day in self.days.items():
            row = connection.execute(REMOVED_DAYS_BETWEEN, (symbol, start, start + 1, after)).fetchone()
            whole = day if row is None else joined(candle_from(row), day)
            connection.execute(_SET_DAY, (symbol, self._last_indexes[symbol, start], *candle_row(whole)))
        is_whole = self.is_whole and are_whole(connection, self._extent)
        if not is_whole or not after:
            connection.execute("DELETE FROM removed_sums")
        if is_whole:
            self._write_sums(connection, terms)
        if self._index > after:
            (witness,) = connection.execute("SELECT max(witness) FROM removed").fetchone()
            connection.execute("DELETE FROM removed")
            values = self._index, self._last_item, self._witness or witness, is_whole
            connection.execute("INSERT INTO removed VALUES (?, ?, ?, ?, NULL)", values)
        elif not is_whole:
            connection.execute("UPDATE removed SET is_whole = 0")

    def _write_sums(self, connection: Connection, terms: TermsCache) -> None:
        sums, names = Sums(), (COLLECTED, CAME_IN)
        sums.rows = {name: self._sums.rows.get(name, {}) for name in names}
        sums.fold(terms.of(sums.symbols(COLLECTED)))
        for name in names:
            for key, values in sums.rows[name].items():
                row = connection.execute(_SUM, (name, key)).fetchone()
                total = [*map(sum, zip(values, msgspec.json.decode(row[0]), strict=True))] if row else values
                connection.execute(_SET_SUM, (name, key, msgspec.json.encode(total)))
