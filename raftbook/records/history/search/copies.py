"""Queries with which a peer copies this history, or compares it with its own."""

import sqlite3
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import closing
from itertools import chain
from sqlite3 import Connection
from typing import Final

import msgspec
from isal.isal_zlib import crc32

from raftbook.records.history import retained_totals
from raftbook.records.history.blocks import compress, items_in, read_fresh, rows_after, unpacked
from raftbook.records.history.busts import busted_trades
from raftbook.records.history.checksums import FRESH
from raftbook.records.history.extent import Extent
from raftbook.records.history.items import LogPosition, log_index_of, place_of
from raftbook.records.history.lookups import Checksum, FindChecksum, FindItems, Items
from raftbook.records.history.search.scan import Steps
from raftbook.records.history.store import Reader
from raftbook.vocabulary.event_bytes import split_events
from raftbook.vocabulary.types import MAX_INTEGER

PAGE_ITEMS: Final = 4096
"""The maximum number of items in a page for a peer (about 100 kB). A page may end inside a log entry, since one entry
can have a million items."""
CHECKSUM_ITEMS: Final = 4_000_000
"""After this many items, a checksum stops at the next entry boundary, so that the query ends within seconds."""
_MAX_COUNTED_BLOCKS: Final = 16_384
"""The limit of blocks to read when computing totals and daily candles for a peer. More would time the request out."""


def _pieces_after(connection: Connection, after: int) -> Iterator[list[bytes]]:
    for items in chain(map(items_in, rows_after(connection, after)), [read_fresh(connection)]):
        if rest := items[bisect_right(items, after, key=log_index_of) :]:
            yield rest


def first_place_after(reader: Reader, after: int) -> LogPosition | None:
    return first_place_in(reader.connection, after)


def first_place_in(connection: Connection, after: int) -> LogPosition | None:
    return next((place_of(items[0]) for items in _pieces_after(connection, after)), None)


def page_of_items(
    reader: Reader, after: int, up_to: int, offset: int, most: int | None = None
) -> Steps[tuple[int, list[bytes]]]:
    """Reads one page of items. Returns the last log index that the page covers in full, and the items."""
    # The page continues across any gap in the history.
    return _page(_pieces_after(reader.connection, after), after, up_to, offset, most or PAGE_ITEMS)


def _page(
    pieces: Iterator[list[bytes]], after: int, up_to: int, offset: int, most: int
) -> Steps[tuple[int, list[bytes]]]:
    found: list[bytes] = []
    for items in pieces:
        end = bisect_right(items, up_to, key=log_index_of)
        found += items[offset:end]
        offset = max(0, offset - end)
        if len(found) > most:
            return max(after, min(up_to, log_index_of(found[most]) - 1)), found[:most]
        if end < len(items):
            break
        yield
    return up_to, found


def _packed_totals(reader: Reader, index: int) -> Steps[bytes]:
    """Returns the compressed totals and daily candles up to log index `index`. Empty if incomplete or too costly."""
    connection, extent = reader.connection, reader.extent
    removal = retained_totals.Removal(extent, index, busted_trades(reader.connection, reader.newest))
    if index > extent.index or not removal.is_whole or not retained_totals.are_whole(connection, extent):
        return b""
    sql = "SELECT 1 FROM blocks WHERE last_index <= ? LIMIT 1 OFFSET ?"
    if connection.execute(sql, (index, _MAX_COUNTED_BLOCKS)).fetchone():
        return b""
    for items in _pieces_after(connection, extent.removed_up_to):
        end = bisect_right(items, index, key=log_index_of)
        removal.add(items[:end])
        if end < len(items):
            break
        yield
    with closing(sqlite3.connect(":memory:")) as scratch:
        scratch.executescript(retained_totals.RETAINED_TABLES)
        retained_totals.write_retained_totals(
            scratch, retained_totals.read_retained_totals(connection, extent.removed_up_to)
        )
        removal.write(scratch, reader.terms)
        return compress([msgspec.msgpack.encode(retained_totals.read_retained_totals(scratch, index))])


def find_items(reader: Reader, question: FindItems) -> Steps[Items]:
    removed, after, up_to = reader.extent.removed_up_to, question.after, question.up_to
    if question.wants_remains and (after < removed <= up_to or removed <= after == up_to):
        index = max(after, removed)
        if packed := (yield from _packed_totals(reader, index)):
            return Items(index + 1, index, 0, compress([]), packed)
    return (yield from items_among(_pieces_after(reader.connection, after), reader.extent, question))


def items_among(pieces: Iterator[list[bytes]], extent: Extent, question: FindItems) -> Steps[Items]:
    """Builds one page of items to send to a peer. The page ends before the next gap in `extent`."""
    # `pieces` yields the items after log index `question.after`, in batches.
    part = extent.next_part(question.after)
    complete_from = part.after + 1 if part.after else 0
    if part.after > question.after:
        return Items(complete_from, min(part.after, question.up_to), 0, compress([]))
    up_to = min(part.up_to, question.up_to)
    through, items = yield from _page(pieces, question.after, up_to, question.offset, PAGE_ITEMS)
    return Items(complete_from, through, len(items), compress(items))


def find_checksum(reader: Reader, question: FindChecksum) -> Steps[Checksum]:
    connection, part = reader.connection, reader.extent.next_part(question.after)
    if part.after > question.after:
        return Checksum(question.after, 0, 0)
    count = value = 0
    through = min(question.up_to, part.up_to)
    begins_at = question.after  # A lower bound on the log indexes in the next block.
    blocks = ((row[1], row[-2], raw) for row in rows_after(connection, question.after) if (raw := unpacked(row)))
    fresh = ((MAX_INTEGER, item_count, raw) for raw, item_count in FRESH.all(connection))
    for last_index, item_count, raw in chain(blocks, fresh):
        if count >= CHECKSUM_ITEMS:
            through = min(through, begins_at)
        if question.after < begins_at and last_index <= through:
            count, value = count + item_count, crc32(raw, value)  # Fast path: the whole block is in range.
            begins_at = last_index
        else:
            items = split_events(raw, item_count)
            inside = [item for item in items if question.after < log_index_of(item) <= through]
            count, value = count + len(inside), crc32(b"".join(inside), value)
            begins_at = log_index_of(items[-1])
        if begins_at > through:
            break
        yield
    return Checksum(through, count, value)


def find_extent(reader: Reader) -> Steps[Extent]:
    yield
    return reader.extent
