"""Writes the blocks of items, and keeps their index (sections.py) and the candles (candle_table.py) in step."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import Final

from raftbook.market_data.candles import MINUTE_NS, without_details
from raftbook.market_data.minutes import Minutes, minutes_of
from raftbook.records.history import conversion, sections
from raftbook.records.history.blocks import (
    block_at,
    block_row,
    items_in,
    read_block,
    read_blocks,
    read_fresh,
    row_of_block,
    rows_from,
)
from raftbook.records.history.busts import busted_by, busted_trades
from raftbook.records.history.candle_table import CandleTable
from raftbook.records.history.checksums import DamagedFileError, Row
from raftbook.records.history.conversion import FIRST_NEW_BLOCK, LAST_LARGE_BLOCK
from raftbook.records.history.folding import add_leaf
from raftbook.records.history.items import ACCEPTED, head_of, log_index_of, place_of
from raftbook.records.history.money.sums import Sums
from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.postings import Postings, add_money
from raftbook.records.history.sqlite_file import SqliteFile
from raftbook.vocabulary.codes import ORDER_FILLED, TRADE
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of, of_kind
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import MAX_INTEGER

ITEMS_PER_BLOCK: Final = 64
BLOCKS_CONVERTED_AT_ONCE: Final = 4
"""The number of old-layout blocks that one step rewrites as small, indexed blocks. Queries wait while a step runs."""


def trades_in(items: list[bytes]) -> list[Trade]:
    return [*map(decode_trade, of_kind(items, TRADE))]


def first_order_id(items: list[bytes]) -> int | None:
    return next((head_of(item).number for item in items if kind_of(item) == ACCEPTED), None)


def _split_into_blocks(items: list[bytes], size: int) -> tuple[list[list[bytes]], list[bytes]]:
    """Splits the items into full blocks of about `size`. Returns the blocks and the leftover items."""
    blocks, begin = [], 0
    while (end := begin + size) <= len(items):
        while end < len(items) and kind_of(items[end]) == ORDER_FILLED:
            end += 1  # Keep an OrderFilled in the same block as its trade.
        blocks.append(items[begin:end])
        begin = end
    return blocks, items[begin:]


class BlockTable:
    """Writes the tables `blocks` and `fresh`. The caller holds a transaction, and calls `forget` if that fails."""

    def __init__(self, file: SqliteFile, large_up_to: int, terms: TermsCache) -> None:
        self._connection, self._terms = file.connection, terms
        self.candles = CandleTable(file.connection)
        self.large_up_to = large_up_to
        """Items up to this log index are stored in the old file layout, whose larger blocks take less space."""
        self.is_packed = False
        """Whether index and checksum maintenance is finished. Query results are the same either way."""
        self._newest: Postings | None = None
        """The in-memory index of the blocks after the last section. None if it must be rebuilt."""
        self._busted: set[int] | None = None
        """The ids of all busted trades. None if they must be read again."""

    def forget(self) -> None:
        """Drops the caches."""
        self.candles.forget_last()
        self.candles.forget_trimmed()
        self._newest = self._busted = None

    def append(self, items: Sequence[bytes], after: int, up_to: int) -> None:
        """Appends the items of the log entries after index `after`, up to `up_to`."""
        is_large = after < self.large_up_to
        if items or is_large:
            rest = [*read_fresh(self._connection), *items]
            if is_large:
                rest = self._add_large_blocks(rest, up_to)
            if up_to >= self.large_up_to:
                blocks, rest = _split_into_blocks(rest, ITEMS_PER_BLOCK)
                self._add_blocks(blocks)
                rest = self._take_busts(blocks, rest)
            self.replace_fresh(rest)

    def _add_blocks(self, blocks: list[list[bytes]]) -> None:
        minutes = Minutes()
        while blocks:
            newest = self.postings()
            room = sections.BLOCKS_PER_SECTION - newest.block_count
            self._insert_blocks(newest, blocks[:room], minutes)
            blocks = blocks[room:]
            if newest.block_count >= sections.BLOCKS_PER_SECTION:
                self._newest = None
                # Write the in-memory index to disk, unless retention has already deleted most of the blocks that it
                # covers. In that case the index is rebuilt from the remaining blocks, so that a small file does not get
                # a large index.
                if self.first_block() <= newest.first + newest.block_count // 2:
                    add_leaf(self._connection, newest, self._terms)
                    self.is_packed = False
        self.candles.add_minutes(minutes.candles())

    def _add_large_blocks(self, items: list[bytes], index: int) -> list[bytes]:
        """Writes old-layout blocks from `items`, which end at log index `index`. Returns the leftover items."""
        count = bisect_right(items, self.large_up_to, key=log_index_of)
        blocks, rest = _split_into_blocks(items[:count], conversion.ITEMS_PER_LARGE_BLOCK)
        if rest and index >= self.large_up_to:
            blocks, rest = [*blocks, rest], []
        for block in blocks:
            conversion.add_large_block(self._connection, block, first_order_id(block))
            minutes = minutes_of(trades_in(block))
            self.candles.add_minutes({symbol: [*map(without_details, candles)] for symbol, candles in minutes.items()})
        return rest + items[count:]

    def _insert_blocks(self, postings: Postings, blocks: list[list[bytes]], minutes: Minutes) -> None:
        sql = "SELECT last_trade_id FROM blocks WHERE number < ? ORDER BY number DESC LIMIT 1"
        (trade_id,) = self._connection.execute(sql, (postings.first + postings.block_count,)).fetchone() or (0,)
        rows = []
        for number, items in enumerate(blocks, postings.first + postings.block_count):
            try:
                order_id = postings.add_block(items, minutes)
            except (IndexError, UnicodeDecodeError) as error:  # Damage can get this far in a file without checksums.
                raise DamagedFileError(f"an item cannot be read: {error}") from error
            trade_id = postings.last_trade_id or trade_id
            rows.append(block_row((number, *place_of(items[-1]), trade_id, order_id), items))
        self._connection.executemany("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)", rows)

    def postings(self) -> Postings:
        if self._newest is None:
            after = max(sections.last_in_sections(self._connection), FIRST_NEW_BLOCK - 1)
            rows = [*rows_from(self._connection, after + 1)]
            newest = Postings(rows[0][0] if rows else after + 1)
            for row in rows:
                newest.add_block(items_in(row), Minutes())
            self._newest = newest
        return self._newest

    def first_block(self) -> int:
        (first,) = self._connection.execute("SELECT ifnull(min(number), ?) FROM blocks", (MAX_INTEGER,)).fetchone()
        return int(first)

    def replace_fresh(self, items: Sequence[bytes]) -> None:
        self._connection.execute("DELETE FROM fresh")
        if items:
            self._connection.execute("INSERT INTO fresh VALUES (NULL, ?, ?)", (len(items), b"".join(items)))

    def replace_block(self, head: Row, items: list[bytes]) -> None:
        self._connection.execute("REPLACE INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)", block_row(head, items))

    def convert(self) -> None:
        """Rewrites the newest few old-layout blocks as small, indexed blocks."""
        connection = self._connection
        items: list[bytes] = []
        newest_large = "WHERE number <= ? ORDER BY number DESC LIMIT ?"
        for number, large in read_blocks(self._connection, newest_large, LAST_LARGE_BLOCK, BLOCKS_CONVERTED_AT_ONCE):
            conversion.forget_large_block(connection, number, large)
            items[:0] = large
        blocks, rest = _split_into_blocks(items, ITEMS_PER_BLOCK)
        blocks += [rest] if rest else []
        sql = "SELECT min(?, ifnull(min(number), ?1)) FROM blocks WHERE number > ?"
        (end,) = connection.execute(sql, (FIRST_NEW_BLOCK, LAST_LARGE_BLOCK)).fetchone()
        postings, minutes = Postings(end - len(blocks)), Minutes()
        self._insert_blocks(postings, blocks, minutes)
        add_leaf(connection, postings, self._terms)
        for symbol, candles in minutes.candles().items():
            self.candles.add_details(symbol, candles)

        self.is_packed = False

    # Busted trades leave the candles.

    def _take_busts(self, blocks: list[list[bytes]], rest: list[bytes]) -> list[bytes]:
        """Takes the trades out of the candles that the new `blocks` or the leftover items bust. Returns what is left.

        Leftover items with a bust become a short block at once, since only blocks are indexed and counted in the table.
        """
        if busted := busted_by(rest):
            self._add_blocks([rest])
            rest = []
        if busted := busted.union(*map(busted_by, blocks)):
            self.bust(busted)
        return rest

    def bust(self, trade_ids: set[int]) -> None:
        self.busted_trades().update(trade_ids)
        self._count_minutes_of(trade_ids)

    def busted_trades(self) -> set[int]:
        if self._busted is None:
            self._busted = busted_trades(self._connection, self.postings())
        return self._busted

    def _count_minutes_of(self, trade_ids: set[int]) -> None:
        """Recomputes the candles that these trades belong to. Reads all trades of their minutes."""
        connection = self._connection
        numbers = {block_at(connection, "last_trade_id", trade_id) or MAX_INTEGER for trade_id in trade_ids}
        trades = (one for number in numbers for one in trades_in(read_block(connection, number)))
        minutes = {(one.symbol, one.timestamp // MINUTE_NS * MINUTE_NS) for one in trades if one.trade_id in trade_ids}
        for symbol, start in sorted(minutes):
            self.candles.count_minute_again(symbol, start, self._trades_of(symbol, start), self.busted_trades())

    def _trades_of(self, symbol: str, minute: int) -> Iterator[Trade]:
        """Yields the symbol's trades of one minute that are in blocks."""
        for row in rows_from(self._connection, block_at(self._connection, "last_time", minute) or MAX_INTEGER):
            trades = trades_in(items_in(row, [encode_plain(symbol)]))
            yield from (one for one in trades if one.symbol == symbol and 0 <= one.timestamp - minute < MINUTE_NS)
            if row[2] >= minute + MINUTE_NS:
                return

    # Deleting.

    def cut(self, index: int) -> None:
        """Deletes the items after log index `index`."""
        # Cost: reads all deleted items. It also reads one minute of trades to rebuild the candles,
        # and the blocks of one index leaf to rebuild its subtotals.
        kept: list[bytes] = []
        since: int | None = None
        symbols: set[str] = set()
        undone: set[int] = set()
        connection = self._connection
        first = block_at(connection, "last_index", index + 1) or MAX_INTEGER
        for number, items in read_blocks(connection, "WHERE number >= ? ORDER BY number", first):
            if since is None:
                since = place_of(items[0]).timestamp if items else self._time_before(number)
                kept = items
                sections.cut_sections(connection, number - 1, self._sums_of)
                self._newest, self._busted, self.is_packed = None, None, False
            undone |= busted_by(items)
            symbols.update(trade.symbol for trade in trades_in(items))
            if not items:  # Damage destroyed this block's trades, so rebuild the candles of all symbols.
                symbols.update(self.candles.symbols())
            self._delete(number)
        rest = [item for item in (*kept, *read_fresh(connection)) if place_of(item).log_index <= index]
        if since is not None:
            blocks = read_blocks(
                connection, "WHERE last_time >= ? ORDER BY last_time, number", since - since % MINUTE_NS
            )
            busted = self.busted_trades()
            standing = ([one for one in trades_in(items) if one.trade_id not in busted] for _, items in blocks)
            self.candles.count_again(since, symbols, standing)
            self._count_minutes_of(undone)
        self.replace_fresh(self._take_busts([], rest))

    def _time_before(self, number: int) -> int:
        row = row_of_block(self._connection, number - 1)
        return 0 if row is None else int(row[2])

    def _sums_of(self, blocks: sections.HistoryBlocks) -> Sums:
        sums = Sums()
        for _, items in read_blocks(self._connection, "WHERE number BETWEEN ? AND ?", blocks.first, blocks.last):
            add_money(sums, items)
        return sums

    def delete_oldest(self, numbers: list[int]) -> None:
        for number in numbers:
            self._delete(number)
        first = self.first_block()
        sections.drop_sections_before(self._connection, first)
        if first == MAX_INTEGER:
            self._newest = None  # No block is left, so block numbers restart.

    def _delete(self, number: int) -> None:
        if number <= LAST_LARGE_BLOCK:
            _, items = next(read_blocks(self._connection, "WHERE number = ?", number))
            conversion.forget_large_block(self._connection, number, items)
        else:
            self._connection.execute("DELETE FROM blocks WHERE number = ?", (number,))
