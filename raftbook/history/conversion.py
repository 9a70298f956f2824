"""What is different in a file that an earlier release wrote. Nothing else knows that layout.

Such a file has blocks of 4,096 items, and no sections. Its table `places` says which accounts and symbols occur in
each block. The file is converted in place, from its newest block to its oldest: one transaction replaces a few large
blocks by small ones and their section. So a kill or a full disk loses nothing, and the conversion needs no copy.
Until a large block is converted, searches find it through `places`.

**An earlier release refuses a converted file, and leaves it as it is.** It would delete a file with another
`user_version`, so that stays 1. Instead, its table `state` is replaced by a view that fails, with an error that says
what to do.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from itertools import groupby
from sqlite3 import Connection
from typing import Final

from raftbook.history.items import decode_end, decode_transfer
from raftbook.history.sections import Blocks
from raftbook.vocabulary.codes import ORDER_CANCELED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import decode_trade, of_kind

LAST_LARGE_BLOCK: Final = 1 << 31
"""Large blocks have numbers up to this one, and small blocks higher ones."""
FIRST_NEW_BLOCK: Final = 1 << 32
"""New blocks count up from here, and converted ones count down."""

_REFUSAL: Final = (
    "history (a newer release has converted this file; upgrade again, or move the file away to get the history from "
    "other nodes)"
)


def _has_table(connection: Connection, name: str) -> bool:
    sql = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?"
    return connection.execute(sql, (name,)).fetchone() is not None


def head_table(connection: Connection) -> str:
    """The name of the table that says where the history ends."""
    return "state" if _has_table(connection, "state") else "head"


def take_over(connection: Connection) -> str:
    """The statements that make a file one of this release, before its tables are created."""
    rename = "ALTER TABLE state RENAME TO head;" if _has_table(connection, "state") else ""
    return f'{rename} CREATE VIEW IF NOT EXISTS state AS SELECT * FROM "{_REFUSAL}";'  # noqa: S608


def large_blocks_with(connection: Connection, names: Sequence[str] | None, within: Blocks) -> Iterator[int]:
    """The large blocks in which one of these accounts or symbols occurs. With None, all of them."""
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


def forget_large_block(connection: Connection, number: int, items: list[bytes]) -> None:
    """Remove a large block, which has these items."""
    names: set[str | None] = set()
    for trade in map(decode_trade, of_kind(items, TRADE)):
        names.update((trade.symbol, trade.maker_account, trade.taker_account))
    for end in map(decode_end, of_kind(items, ORDER_CANCELED)):
        names.update((end.order.symbol, end.order.account))
    for transfer in map(decode_transfer, of_kind(items, TRANSFERRED)):
        names.update((transfer.account, transfer.to_account))
    connection.executemany("DELETE FROM places WHERE name = ? AND block = ?", [(name, number) for name in names])
    connection.execute("DELETE FROM blocks WHERE number = ?", (number,))
    if not has_large_blocks(connection):
        connection.execute("DROP TABLE places")
