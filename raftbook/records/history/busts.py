"""Finds the busted trades, which candles leave out."""

from sqlite3 import Connection
from typing import Final

from raftbook.records.history.blocks import read_block
from raftbook.records.history.items import decode_fill_correction
from raftbook.records.history.postings import ANYBODY, BUSTS, Postings, name_key
from raftbook.records.history.sections import HistoryBlocks, Wanted, blocks_with
from raftbook.vocabulary.codes import FILL_CORRECTED
from raftbook.vocabulary.event_bytes import of_kind
from raftbook.vocabulary.types import MAX_INTEGER

BUSTS_TABLE: Final = "CREATE TABLE IF NOT EXISTS scanned_busts (block INTEGER PRIMARY KEY);"
"""The blocks in which a scan has found busts. The index of a release before 0.14.0 does not lead to them."""


def busted_by(items: list[bytes]) -> set[int]:
    """Returns the ids of the trades that these items bust."""
    return {decode_fill_correction(item).trade_id for item in of_kind(items, FILL_CORRECTED)}


def busted_trades(connection: Connection, newest: Postings, symbol: str | None = None, first: int = 0) -> set[int]:
    """Returns the ids of the trades that the blocks from number `first` on bust. O(blocks with busts).

    With `symbol`, it may leave out those of other symbols.
    """
    wanted = Wanted((ANYBODY,), None if symbol is None else {name_key(symbol)}, (BUSTS,))
    numbers = {*blocks_with(connection, newest, wanted, HistoryBlocks(first, MAX_INTEGER))}
    sql = "SELECT number FROM scanned_busts CROSS JOIN blocks ON number = block WHERE block >= ?"
    numbers.update(number for (number,) in connection.execute(sql, (first,)))
    return {trade_id for number in numbers for trade_id in busted_by(read_block(connection, number))}
