"""The *remains*: the daily candles, fee totals and net transfers of the entries that retention has removed.

They cover whole log entries up to `Extent.removed_up_to`, even if some items of the last entry are still in the file.
The totals are invalid if they miss an entry. That happens if the removed range included a gap, or if an earlier release
deleted items without counting them. Incomplete totals and candles are still kept.

A file may be truncated to a log index before the last removed entry, usually because the node has not applied its log
yet. The remains might then belong to a different log. So they are not used until the log reproduces two items that were
saved with them. One is the last removed item. The other, the *witness*, is the last removed item whose time is not a
whole second. The witness is needed because scheduled events happen at whole seconds, and can be identical in two
different logs.
"""

from collections.abc import Container, Iterator, Sequence
from sqlite3 import Connection
from typing import Final, NamedTuple

import msgspec

from raftbook.market_data.candles import Candle, joined, of_length
from raftbook.market_data.minutes import minutes_of
from raftbook.records.history.candle_rows import CANDLE_COLUMNS, CANDLE_MARKS, candle_from, candle_row
from raftbook.records.history.checksums import REMOVED, REMOVED_DAYS, REMOVED_SUMS, Row
from raftbook.records.history.extent import Extent
from raftbook.records.history.folding import add_transfers
from raftbook.records.history.items import LogPosition, log_index_of, place_of
from raftbook.records.history.money.sums import COLLECTED, NET_DEPOSITS, Sums
from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.postings import add_money
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import decode_trade, of_kind
from raftbook.vocabulary.types import DAY_NS, SECOND_NS

RETAINED_TABLES: Final = f"""
CREATE TABLE IF NOT EXISTS removed (last_index, last_item, witness, is_whole, cut_at);
CREATE TABLE IF NOT EXISTS removed_sums (name TEXT, key TEXT, sums, PRIMARY KEY (name, key)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS removed_days (
    symbol TEXT, last_index, {CANDLE_COLUMNS}, PRIMARY KEY (symbol, start)
) WITHOUT ROWID;
"""
SUMS: Final = "sums"
DAYS: Final = "days"
"""Values of the column `removed.is_whole` after damage: only the totals, or only the daily candles, are complete.

Earlier releases treat both values as 0, which means that neither is complete.
"""
_SET_DAY: Final = f"INSERT OR REPLACE INTO removed_days VALUES (?, ?, {CANDLE_MARKS})"  # noqa: S608
_SET_SUM: Final = "INSERT OR REPLACE INTO removed_sums VALUES (?, ?, ?)"


class RetainedTotals(NamedTuple):
    """The rows of the three `removed*` tables, which summarize the entries up to `up_to`. Also sent between peers."""

    up_to: int
    removed: list[Row]
    sums: list[Row]
    days: list[Row]


def read_retained_totals(connection: Connection, up_to: int) -> RetainedTotals:
    return RetainedTotals(up_to, *([*table.all(connection)] for table in (REMOVED, REMOVED_SUMS, REMOVED_DAYS)))


def removed_days(
    connection: Connection, symbol: str, times: tuple[int, int], up_to: int, order: str = "ASC"
) -> Iterator[Candle]:
    """Yields the daily candles of removed trades that start within `times` and end by log index `up_to`."""
    condition = f"WHERE symbol = ? AND start >= ? AND start < ? ORDER BY start {order}"
    return (candle_from(row[2:]) for row in REMOVED_DAYS.rows(connection, condition, symbol, *times) if row[1] <= up_to)


def _completeness(connection: Connection, extent: Extent) -> int | str:
    if not extent.removed_up_to:
        return 1
    rows = REMOVED.all(connection)
    return next((whole for index, _, _, whole, cut_at in rows if index == extent.removed_up_to and cut_at is None), 0)


def are_whole(connection: Connection, extent: Extent, part: str = "") -> bool:
    """Whether the saved totals and daily candles account for every entry that retention deleted."""
    # With `part` set to SUMS, only the totals are checked. With DAYS, only the daily candles are.
    return _completeness(connection, extent) in (1, part)


def last_removed(connection: Connection, extent: Extent) -> LogPosition | None:
    items = (item for _, item, _, _, cut_at in REMOVED.all(connection) if item and cut_at is None)
    return next((place for place in map(place_of, items) if place.log_index == extent.removed_up_to), None)


def removed_sums(connection: Connection, extent: Extent, name: str) -> Sums:
    """Returns the totals of the removed entries. `name` is COLLECTED for fees, or NET_DEPOSITS for transfers."""
    sums = Sums()
    if extent.removed_up_to:
        rows = REMOVED_SUMS.rows(connection, "WHERE name = ? ORDER BY key", name)
        sums.rows[name] = {key: msgspec.json.decode(values) for _, key, values in rows}
    return sums


def cut_retained_totals(connection: Connection, index: int) -> None:
    connection.execute("UPDATE removed SET cut_at = ?1 WHERE ifnull(cut_at, last_index) > ?1", (index,))


def _suspended_rows(connection: Connection) -> list[Row]:
    return [row for row in REMOVED.all(connection) if row[-1] is not None]


def resumed(connection: Connection, items: Sequence[bytes], extent: Extent) -> Extent:
    """After a truncation, checks that the totals and daily candles kept by retention still belong to this log.

    Retention saved two of the deleted items as samples. Once the replayed `items` have reproduced both samples, the
    totals are valid again, and the returned extent marks the entries that they cover as removed. If the replay passes a
    sample's log index without reproducing it, the totals become invalid.
    """
    for index, last_item, witness, _, cut_at in _suspended_rows(connection):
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


def write_retained_totals(copy: Connection, totals: RetainedTotals) -> None:
    for table in (REMOVED, REMOVED_SUMS, REMOVED_DAYS):
        copy.execute(f"DELETE FROM {table.name}")  # noqa: S608
    copy.executemany("INSERT INTO removed VALUES (?, ?, ?, ?, ?)", totals.removed)
    copy.executemany(_SET_SUM, totals.sums)
    copy.executemany(_SET_DAY, totals.days)


def begin_candles(copy: Connection, removed_up_to: int) -> None:
    """Resets the table `candles` to the saved daily candles of the last day from which retention deleted trades."""
    # That day may have more trades, which are then added to these candles.
    copy.execute("DELETE FROM candles")
    copy.execute(
        f"INSERT INTO candles SELECT symbol, ?, {CANDLE_COLUMNS} FROM removed_days "  # noqa: S608
        "WHERE start = (SELECT max(start) FROM removed_days) AND last_index <= ?",
        (DAY_NS, removed_up_to),
    )


class Removal:
    """Accumulates the totals and daily candles of the entries being removed: after `removed_up_to`, up to `index`."""

    def __init__(self, extent: Extent, index: int, busted: Container[int]) -> None:
        self._extent, self._index, self._busted = extent, index, busted
        self._last_item = self._witness = b""
        self._last_indexes: dict[tuple[str, int], int] = {}
        self._sums = Sums()
        self.days: dict[tuple[str, int], Candle] = {}
        self.is_whole = all(gap.after >= index for gap in extent.gaps)

    def add(self, items: list[bytes]) -> None:
        self._last_item = items[-1] if items else self._last_item
        self._witness = next((one for one in reversed(items) if place_of(one).timestamp % SECOND_NS), self._witness)
        trades = [*map(decode_trade, of_kind(items, TRADE))]
        self._last_indexes |= {(one.symbol, one.timestamp - one.timestamp % DAY_NS): one.log_index for one in trades}
        add_money(self._sums, items)
        add_transfers(self._sums, items)
        for symbol, minutes in minutes_of(one for one in trades if one.trade_id not in self._busted).items():
            for day in of_length(minutes, DAY_NS):
                before = self.days.get((symbol, day.start))
                self.days[symbol, day.start] = day if before is None else joined(before, day)

    def write(self, connection: Connection, terms: TermsCache) -> None:
        after = self._extent.removed_up_to
        if _suspended_rows(connection):
            return
        for (symbol, start), day in self.days.items():
            before = next(removed_days(connection, symbol, (start, start + 1), after), None)
            whole = day if before is None else joined(before, day)
            connection.execute(_SET_DAY, (symbol, self._last_indexes[symbol, start], *candle_row(whole)))
        is_whole = self.is_whole and _completeness(connection, self._extent)
        if not after:
            connection.execute("DELETE FROM removed_sums")
        self._write_sums(connection, terms)
        if self._index > after:
            (witness,) = connection.execute("SELECT max(witness) FROM removed").fetchone()
            connection.execute("DELETE FROM removed")
            values = self._index, self._last_item, self._witness or witness, is_whole
            connection.execute("INSERT INTO removed VALUES (?, ?, ?, ?, NULL)", values)
        elif not is_whole:
            connection.execute("UPDATE removed SET is_whole = 0")

    def _write_sums(self, connection: Connection, terms: TermsCache) -> None:
        sums, names = Sums(), (COLLECTED, NET_DEPOSITS)
        sums.rows = {name: self._sums.rows.get(name, {}) for name in names}
        sums.fold(terms.of(sums.symbols(COLLECTED)))
        for name in names:
            for key, values in sums.rows[name].items():
                row = REMOVED_SUMS.one(connection, name, key)
                total = [*map(sum, zip(values, msgspec.json.decode(row[-1]), strict=True))] if row else values
                connection.execute(_SET_SUM, (name, key, msgspec.json.encode(total)))
