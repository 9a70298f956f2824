"""Reads and converts the file layout of earlier releases.

Such a file has blocks of 4,096 items, and no sections. Its table `places` says which accounts and symbols occur in
each block. The file is converted in place, from its newest block to its oldest: one transaction replaces a few large
blocks by small ones and their section. So a kill or a full disk loses nothing, and the conversion needs no copy.
Until a large block is converted, searches find it through `places` (`Reader.with_large_blocks`), and the candles lack
the details of its trades.

Small blocks take about twice the room. So conversion waits until the size limit and the disk allow it (limits.py).
For the same reason, a copy of an unconverted file (gap_fill.py) keeps the large blocks.

**An earlier release refuses a converted file, and leaves it as it is.** It would delete a file with another
`user_version`, so the version stays 1. Instead, the table `state`, which that release reads, is replaced by a view
that fails with instructions for the operator.
"""

import heapq
import zlib
from collections.abc import Iterator, Sequence
from itertools import groupby
from sqlite3 import Connection
from typing import Final

from raftbook.market_data.candles import DETAILS
from raftbook.records.history.items import decode_end, decode_transfer, place_of, trade_id_of
from raftbook.records.history.sections import HistoryBlocks
from raftbook.vocabulary.codes import ORDER_CANCELED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import decode_trade, of_kind

LAST_LARGE_BLOCK: Final = 1 << 31
"""The highest number of a block in the old file layout (4,096 items each). Current blocks have higher numbers."""
FIRST_NEW_BLOCK: Final = 1 << 32
"""The number of the first new block. Blocks rewritten from the old file layout count downwards from here."""
ITEMS_PER_LARGE_BLOCK: Final = 4_096
ADDED_PAGES: Final = 18
"""The empty tables that this release adds to the file take at most this many pages."""
_LEVEL: Final = 6
"""The zlib level for copying an earlier release's blocks. That release used level 1, so the copy is smaller."""
_GROWTH: Final = 1.5
"""Converting an earlier release's blocks grows the file by up to this many bytes per byte converted."""
_SAMPLE_BLOCKS: Final = 64

_REFUSAL: Final = (
    "history (a newer release has converted this file; upgrade again, or move the file away to get the history from "
    "other nodes)"
)


def _has_table(connection: Connection, name: str) -> bool:
    sql = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?"
    return connection.execute(sql, (name,)).fetchone() is not None


def head_table(connection: Connection) -> str:
    """Returns the name of the table that stores the history's last log index."""
    return "state" if _has_table(connection, "state") else "head"


def take_over(connection: Connection) -> str:
    """Returns the SQL that migrates a file to this release's schema. Run it before creating the tables."""
    rename = "ALTER TABLE state RENAME TO head;" if _has_table(connection, "state") else ""
    columns = {name for (name,) in connection.execute("SELECT name FROM pragma_table_info('candles')")}
    lacking = [name for name in DETAILS if columns and name not in columns]
    details = "".join(f"ALTER TABLE candles ADD COLUMN {name} DEFAULT 0;" for name in lacking)
    return f'{rename} {details} CREATE VIEW IF NOT EXISTS state AS SELECT * FROM "{_REFUSAL}";'  # noqa: S608


def large_blocks_with(connection: Connection, names: Sequence[str] | None, within: HistoryBlocks) -> Iterator[int]:
    """Yields the numbers of the old-layout blocks that mention one of these accounts or symbols. None matches all."""
    order, limits = "DESC" if within.newest_first else "ASC", (within.first, min(within.last, LAST_LARGE_BLOCK))
    if names is None:
        sql = f"SELECT number FROM blocks WHERE number BETWEEN ? AND ? ORDER BY number {order}"  # noqa: S608
        of_each = [connection.execute(sql, limits)]
    else:
        sql = f"SELECT block FROM places WHERE name = ? AND block BETWEEN ? AND ? ORDER BY block {order}"  # noqa: S608
        of_each = [connection.execute(sql, (name, *limits)) for name in names]
    for (number,), _ in groupby(heapq.merge(*of_each, reverse=within.newest_first)):
        yield number


def has_large_blocks(connection: Connection) -> bool:
    return connection.execute("SELECT 1 FROM blocks WHERE number <= ?", (LAST_LARGE_BLOCK,)).fetchone() is not None


def last_large_index(connection: Connection) -> int:
    sql = "SELECT last_index FROM blocks WHERE number <= ? ORDER BY number DESC LIMIT 1"
    (index,) = connection.execute(sql, (LAST_LARGE_BLOCK,)).fetchone() or (0,)
    return int(index)


def growth_bytes(connection: Connection) -> int:
    """Estimates how many bytes converting an earlier release's blocks will add. Samples the oldest blocks."""
    sql = "SELECT number, length(items) FROM blocks WHERE number <= ? ORDER BY number LIMIT ?"
    sample = connection.execute(sql, (LAST_LARGE_BLOCK, _SAMPLE_BLOCKS)).fetchall()
    if not sample:
        return 0
    (last,) = connection.execute("SELECT max(number) FROM blocks WHERE number <= ?", (LAST_LARGE_BLOCK,)).fetchone()
    return int(_GROWTH * (last - sample[0][0] + 1) * sum(size for _, size in sample) / len(sample))


def add_large_block(connection: Connection, items: list[bytes], first_order_id: int | None) -> None:
    """Appends a block in the file layout of earlier releases. The file must have no current-layout blocks yet."""
    connection.execute(
        "CREATE TABLE IF NOT EXISTS places (name TEXT, block INTEGER, PRIMARY KEY (name, block)) WITHOUT ROWID"
    )
    sql = "SELECT number + 1, last_trade_id FROM blocks ORDER BY number DESC LIMIT 1"
    number, trade_id = connection.execute(sql).fetchone() or (1, 0)
    if trades := of_kind(items, TRADE):
        trade_id = trade_id_of(trades[-1])
    row = (number, *place_of(items[-1]), trade_id, first_order_id, len(items), zlib.compress(b"".join(items), _LEVEL))
    connection.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)", row)
    connection.executemany("INSERT INTO places VALUES (?, ?)", [(name, number) for name in _names_in(items)])


def _names_in(items: list[bytes]) -> set[str]:
    names: set[str] = set()
    for trade in map(decode_trade, of_kind(items, TRADE)):
        names.update((trade.symbol, trade.maker_account, trade.taker_account))
    for end in map(decode_end, of_kind(items, ORDER_CANCELED)):
        names.update((end.order.symbol, end.order.account))
    for transfer in map(decode_transfer, of_kind(items, TRANSFERRED)):
        names.update((transfer.account, transfer.to_account or transfer.account))
    return names


def forget_large_block(connection: Connection, number: int, items: list[bytes]) -> None:
    """Deletes an old-layout block, which holds `items`, and its rows in the account and symbol index `places`."""
    places = [(name, number) for name in _names_in(items)]
    connection.executemany("DELETE FROM places WHERE name = ? AND block = ?", places)
    connection.execute("DELETE FROM blocks WHERE number = ?", (number,))
    if not has_large_blocks(connection):
        connection.execute("DROP TABLE places")
