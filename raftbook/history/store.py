"""The history as a file: an SQLite database that only grows at its end, and shrinks at its beginning.

What comes in stands in `fresh` first. When there is enough of it, it is packed into a block of some thousand items:
compressed, the accounts and symbols that occur in it are noted in `places`, and its trades are added to the candles.
So it costs little to take something in, and the rest can wait while the machine is busy. A trade and the orders that it
ends take 50 to 100 bytes.

The file is derived from the log. It can be deleted, and is then fetched from other nodes.
"""

from __future__ import annotations

import sqlite3
import zlib
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec

from raftbook.errors import SequenceGapError
from raftbook.history.items import ACCEPTED, head_of, place_of, trade_id_of
from raftbook.history.selection import names_in
from raftbook.market_data.candles import KEPT, Candle, SymbolCandles, joined
from raftbook.vocabulary.codes import ORDER_FILLED, TRADE
from raftbook.vocabulary.event_bytes import decode_trade, kind_of, of_kind, split_events
from raftbook.vocabulary.types import MAX_INTEGER

ITEMS_PER_BLOCK: Final = 4096
_COMPRESSION: Final = 1
"""Level 6 takes three times as long, and saves a fifth."""
_CHECKPOINT_PAGES: Final = 8_192
"""32 MiB. Each checkpoint syncs the disk, which the log needs as well."""
_CACHE_KIB: Final = 16_384
"""The accounts of a block are noted in many places of the file."""
_VERSION: Final = 1

CANDLE_COLUMNS: Final = ", ".join(Candle._fields)
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS state (last_index, complete_from, last_trade_id, digest);
CREATE TABLE IF NOT EXISTS fresh (number INTEGER PRIMARY KEY, item_count, items);
CREATE TABLE IF NOT EXISTS blocks (
    number INTEGER PRIMARY KEY, last_index, last_time, last_trade_id, first_order_id, item_count, items
);
CREATE INDEX IF NOT EXISTS blocks_by_index ON blocks (last_index);
CREATE INDEX IF NOT EXISTS blocks_by_time ON blocks (last_time);
CREATE INDEX IF NOT EXISTS blocks_by_trade ON blocks (last_trade_id);
CREATE INDEX IF NOT EXISTS blocks_by_order ON blocks (first_order_id);
CREATE TABLE IF NOT EXISTS places (name TEXT, block INTEGER, PRIMARY KEY (name, block)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS candles (
    symbol TEXT, length INTEGER, {candle}, PRIMARY KEY (symbol, length, start)
) WITHOUT ROWID;
""".replace("{candle}", CANDLE_COLUMNS)
_ONE_CANDLE: Final = f"SELECT {CANDLE_COLUMNS} FROM candles WHERE symbol = ? AND length = ? AND start = ?"  # noqa: S608
_SET_CANDLE: Final = f"INSERT OR REPLACE INTO candles VALUES (?, ?{', ?' * len(Candle._fields)})"  # noqa: S608


def compress(items: Sequence[bytes]) -> bytes:
    return zlib.compress(b"".join(items), _COMPRESSION)


def decompress(raw: bytes, item_count: int) -> list[bytes]:
    return split_events(zlib.decompress(raw), item_count)


def candle_from(row: Sequence[int | str]) -> Candle:
    """SQLite has no integers beyond 64 bits, so larger sums are text."""
    return Candle(*map(int, row))


class DamagedFileError(Exception):
    """The file is no history of this version and of this log, or parts of it are not what was written."""


@contextmanager
def refusing_damage() -> Iterator[None]:
    """Raises DamagedFileError for whatever shows that a file is damaged."""
    try:
        yield
    except (zlib.error, msgspec.DecodeError, SequenceGapError) as error:
        raise DamagedFileError(str(error)) from error
    except sqlite3.DatabaseError as error:
        if type(error) is sqlite3.DatabaseError:  # Its subclasses have other causes.
            raise DamagedFileError(str(error)) from error
        raise


class Store:
    """`index` is the last log index that was taken in. From `complete_from` on, nothing is missing.

    sqlite3.Error where the file cannot be used. Nothing was changed then.
    """

    def __init__(self, path: Path | str, *, is_durable: bool = True) -> None:
        """Open the file, or begin a new one. With `is_durable`, it survives a loss of power."""
        self._path = str(path)
        self._is_durable = is_durable
        # One thread uses it at a time, and not always the one that opened it.
        self._connection = sqlite3.connect(
            self._path, isolation_level=None, timeout=1.0, cached_statements=256, check_same_thread=False
        )
        (version,) = self._connection.execute("PRAGMA user_version").fetchone()
        if version not in (0, _VERSION):
            self._connection.close()
            raise DamagedFileError(f"version {version} of the history is not known")
        self._connection.executescript(
            f"PRAGMA journal_mode=WAL; PRAGMA synchronous={'NORMAL' if is_durable else 'OFF'};"
            f"PRAGMA cache_size=-{_CACHE_KIB}; PRAGMA wal_autocheckpoint={_CHECKPOINT_PAGES};"
            f"PRAGMA user_version={_VERSION}; {_TABLES}"
        )
        found = self._connection.execute("SELECT * FROM state").fetchone()
        if found is None:
            found = (0, 0, 0, b"")
            self._connection.execute("INSERT INTO state VALUES (?, ?, ?, ?)", found)
        self._keep(found)
        self.begun: list[bytes] = []
        """The first items of the next entry, if a page from another node ended within it."""
        (self._fresh_count,) = self._connection.execute("SELECT ifnull(sum(item_count), 0) FROM fresh").fetchone()

    def close(self) -> None:
        self._connection.close()

    def connect(self) -> sqlite3.Connection:
        """Another connection, which only reads. A transaction there sees what was there when it began.

        A store in memory has only one.
        """
        if self._path == ":memory:":
            return self._connection
        return sqlite3.connect(f"file:{quote(self._path)}?mode=ro", uri=True, isolation_level=None)

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        self._connection.execute("BEGIN IMMEDIATE")
        try:
            yield self._connection
            self._connection.execute("COMMIT")
        except BaseException:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            raise

    # What comes in.

    def add(self, index: int, items: Sequence[bytes], digest: bytes = b"") -> None:
        """Take in all items after the present index up to `index`, where the digest chain is `digest`. O(size).

        SequenceGapError: trades are missing, or occur twice.
        """
        assert index >= self.index, f"the history at {self.index} does not go back to {index}"
        trades = of_kind(list(items), TRADE)
        last_trade_id = self._last_trade_id
        if trades:
            first, last = trade_id_of(trades[0]), trade_id_of(trades[-1])
            if last - first + 1 != len(trades) or (last_trade_id is not None and first != last_trade_id + 1):
                raise SequenceGapError(
                    f"{len(trades)} trades from {first} to {last} do not follow trade {last_trade_id}"
                )
            last_trade_id = last
        with self._transaction() as connection:
            if items:
                connection.execute("INSERT INTO fresh VALUES (NULL, ?, ?)", (len(items), b"".join(items)))
            state = self._write_state(index, self.complete_from, last_trade_id, digest)
        self._keep(state)
        self._fresh_count += len(items)

    def add_page(self, through: int, items: Sequence[bytes]) -> None:
        """Take in what another node has: all items up to `through`, and perhaps the first ones of the next entry.

        SequenceGapError: as in `add`.
        """
        found = [*self.begun, *items]
        whole = bisect_right(found, through, key=lambda item: place_of(item).log_index)
        self.add(through, found[:whole])
        self.begun = found[whole:]

    def skip(self, index: int) -> None:
        """Go on after `index`, though what came before it is not known."""
        with self._transaction():
            state = self._write_state(index, index + 1, None, b"")
        self._keep(state)
        self.begun = []

    def _write_state(self, *state: int | bytes | None) -> tuple[Any, ...]:
        sql = "UPDATE state SET last_index = ?, complete_from = ?, last_trade_id = ?, digest = ?"
        self._connection.execute(sql, state)
        return state

    def _keep(self, state: tuple[Any, ...]) -> None:
        """What a transaction wrote that has succeeded."""
        self.index: int
        self.complete_from: int
        self.digest: bytes
        self.index, self.complete_from, self._last_trade_id, self.digest = state

    def sync(self) -> None:
        """Returns when all that was taken in is on the disk."""
        if self._is_durable:
            # With FULL, a commit also syncs all commits before it. Unlike a checkpoint, it waits for no search.
            self._connection.executescript(
                f"PRAGMA synchronous=FULL; PRAGMA user_version={_VERSION}; PRAGMA synchronous=NORMAL;"
            )

    # Blocks.

    @property
    def is_packed(self) -> bool:
        """Whether there is not enough for another block."""
        return bool(self._fresh_count < ITEMS_PER_BLOCK)

    def pack(self) -> None:
        """Make blocks of the oldest items, if there are enough. O(items of a block, items taken in at once)."""
        if self.is_packed:
            return
        items: list[bytes] = []
        packed = last = 0
        with self._transaction() as connection:
            for number, item_count, raw in connection.execute("SELECT * FROM fresh ORDER BY number"):
                last = number
                items += split_events(raw, item_count)
                if len(items) >= ITEMS_PER_BLOCK:
                    break
            while len(items) - packed >= ITEMS_PER_BLOCK:
                end = packed + ITEMS_PER_BLOCK
                while end < len(items) and kind_of(items[end]) == ORDER_FILLED:
                    end += 1  # It stays with its trade.
                self._add_block(items[packed:end])
                packed = end
            connection.execute("DELETE FROM fresh WHERE number <= ?", (last,))
            if rest := items[packed:]:
                connection.execute("INSERT INTO fresh VALUES (?, ?, ?)", (last, len(rest), b"".join(rest)))
        self._fresh_count -= packed

    def _add_block(self, items: list[bytes]) -> None:
        trades = [*map(decode_trade, of_kind(items, TRADE))]
        trade_id = trades[-1].trade_id if trades else None
        first_order_id = next((head_of(item).number for item in items if kind_of(item) == ACCEPTED), None)
        try:
            names = names_in(items, trades)
        except (IndexError, UnicodeDecodeError) as error:  # Unlike blocks, fresh items have no checksum.
            raise DamagedFileError(f"an item cannot be read: {error}") from error
        connection = self._connection
        if trade_id is None:
            (trade_id,) = connection.execute("SELECT ifnull(max(last_trade_id), 0) FROM blocks").fetchone()
        block = (*place_of(items[-1]), trade_id, first_order_id, len(items), compress(items))
        number = connection.execute("INSERT INTO blocks VALUES (NULL, ?, ?, ?, ?, ?, ?)", block).lastrowid
        connection.executemany("INSERT INTO places VALUES (?, ?)", [(name, number) for name in names])
        self._add_candles(SymbolCandles(trades))

    def _add_candles(self, candles: SymbolCandles) -> None:
        for symbol in candles.minutes:
            for length in KEPT:
                for candle in candles.of_length(symbol, length):
                    key = (symbol, length, candle.start)
                    before = self._connection.execute(_ONE_CANDLE, key).fetchone()
                    whole = candle if before is None else joined(candle_from(before), candle)
                    row = [value if value <= MAX_INTEGER else str(value) for value in whole]
                    self._connection.execute(_SET_CANDLE, (symbol, length, *row))

    # What leaves.

    def size_bytes(self) -> int:
        """What the history takes of the file. The rest is free for what comes."""
        return (self._figure("page_count") - self.spare_pages()) * self._figure("page_size")

    def spare_pages(self) -> int:
        return self._figure("freelist_count")

    def _figure(self, name: str) -> int:
        (figure,) = self._connection.execute(f"PRAGMA {name}").fetchone()
        return int(figure)

    def spans_ns(self) -> int:
        """From the end of the oldest block to that of the newest."""
        sql = "SELECT ifnull(max(last_time) - min(last_time), 0) FROM blocks"
        (duration,) = self._connection.execute(sql).fetchone()
        return int(duration)

    def remove_oldest(self) -> bool:
        """Forget the oldest block, and the candles that ended before it did. Returns whether there was one.

        The other candles stay whole: what was added to them is not taken away.
        """
        first = self._connection.execute("SELECT * FROM blocks ORDER BY number LIMIT 1").fetchone()
        if first is None:
            return False
        number, last_index, last_time, _, _, item_count, raw = first
        items = decompress(raw, item_count)
        names = names_in(items, [*map(decode_trade, of_kind(items, TRADE))])
        with self._transaction() as connection:
            connection.execute("DELETE FROM blocks WHERE number = ?", (number,))
            places = [(name, number) for name in names]
            connection.executemany("DELETE FROM places WHERE name = ? AND block = ?", places)
            ended = [(name, length, last_time - length) for name in names for length in KEPT]
            connection.executemany("DELETE FROM candles WHERE symbol = ? AND length = ? AND start <= ?", ended)
            complete_from = max(self.complete_from, last_index + 1)
            state = self._write_state(self.index, complete_from, self._last_trade_id, self.digest)
        self._keep(state)
        return True
