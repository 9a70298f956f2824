"""Finds the blocks that a search must read, and reads them one at a time."""

from collections.abc import Generator, Iterator, Sequence
from itertools import chain
from sqlite3 import Connection
from typing import Final

from raftbook.records.history.blocks import block_at, block_of_order, read_block, read_fresh
from raftbook.records.history.items import place_of
from raftbook.records.history.lookups import Find
from raftbook.records.history.postings import (
    ANYBODY,
    ENDED_HOLDS,
    LISTS,
    PAYOUTS,
    SETTLED,
    TRADES,
    TRANSFERS,
    class_of_ends,
    name_key,
)
from raftbook.records.history.sections import HistoryBlocks, Wanted, blocks_of_order, blocks_with
from raftbook.records.history.store import Reader
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import MAX_INTEGER, OrderStatus, Side

type Steps[T] = Generator[None, None, T]
"""A search as a generator: it yields to let other searches run, and returns its result."""
_ENDED: Final = (OrderStatus.FILLED, OrderStatus.CANCELED, OrderStatus.EXPIRED)


def complete_since(reader: Reader) -> int:
    """Returns the time from which the history is complete."""
    connection, complete_from = reader.connection, reader.extent.complete_from
    if not complete_from:
        return 0
    block = block_at(connection, "last_index", complete_from)
    items = read_fresh(connection) if block is None else read_block(connection, block)
    places = map(place_of, items)
    return next((place.timestamp for place in places if place.log_index >= complete_from), MAX_INTEGER)


def block_range(connection: Connection, question: Find) -> HistoryBlocks:
    """Returns the range of blocks to search. If it ends at MAX_INTEGER, it includes the items not in a block yet."""
    first: list[int | None] = [0]
    last: list[int | None] = []
    if question.from_time:
        first.append(block_at(connection, "last_time", question.from_time))
    if question.from_trade_id:
        first.append(block_at(connection, "last_trade_id", question.from_trade_id))
    if question.from_list_id:
        first.append(block_of_order(connection, question.from_list_id))
    if question.to_time != MAX_INTEGER:
        last.append(block_at(connection, "last_time", question.to_time))
    if question.cursor is not None and question.newest_first:
        last.append(block_at(connection, "last_index", question.cursor[0] + 1))
    elif question.cursor is not None:
        first.append(block_at(connection, "last_index", question.cursor[0]))
    return HistoryBlocks(
        max(MAX_INTEGER if number is None else number for number in first),
        min((number for number in last if number is not None), default=MAX_INTEGER),
        question.newest_first,
    )


def _wanted(question: Find) -> Wanted:
    names = (ANYBODY,) if question.accounts is None else question.accounts
    if question.what in ("transfers", "holds", "payment"):
        return Wanted(names, None, (TRANSFERS,), ENDED_HOLDS if question.what == "holds" else "")
    classes = {"lists": [LISTS], "settlements": [PAYOUTS]}.get(question.what, [TRADES, SETTLED])
    if question.what == "orders":
        statuses = _ENDED if question.statuses is None else question.statuses
        sides = Side if question.side is None else (question.side,)
        classes = [class_of_ends(status, side) for status in statuses for side in sides]
    return Wanted(names, None if question.symbol is None else {name_key(question.symbol)}, classes)


def _block_numbers(reader: Reader, question: Find, within: HistoryBlocks) -> Iterator[int]:
    connection = reader.connection
    if question.order_id is None:
        numbers = blocks_with(connection, reader.newest, _wanted(question), within)
    else:
        accepted_in = block_of_order(connection, question.order_id)
        within = within._replace(first=max(within.first, accepted_in))
        numbers = blocks_of_order(connection, reader.newest, question.order_id, accepted_in, within)
    return reader.with_large_blocks(numbers, _names(question), within)


def pieces_for(reader: Reader, question: Find) -> Iterator[list[bytes]]:
    """Yields the candidate items block by block, in the query's sort order. Each list is in log order."""
    within, parts = block_range(reader.connection, question), needles_of(question)
    has_fresh = within.last == MAX_INTEGER
    if has_fresh and question.newest_first:
        yield read_fresh(reader.connection, parts)
    for number in _block_numbers(reader, question, within):
        yield read_block(reader.connection, number, parts)
    if has_fresh and not question.newest_first:
        yield read_fresh(reader.connection, parts)


def _names(question: Find) -> Sequence[str] | None:
    """Returns the query's accounts, or else its symbol, or None. Every matching item contains one of them."""
    if question.accounts is not None:
        return question.accounts
    return None if question.symbol is None else (question.symbol,)


def needles_of(question: Find) -> list[bytes] | None:
    """Returns byte strings to search for before decoding: an item that contains none of them cannot match."""
    # An OrderFilled item also passes this filter if the fill before it matches, since it has that fill's order id,
    # account and symbol.
    if question.reference is not None:
        return [encode_plain(question.reference)]
    values = _names(question) if question.order_id is None else (question.order_id,)
    return None if values is None else [*map(encode_plain, values)]


def pieces_of_order(
    reader: Reader, order_id: int, fresh: list[bytes], *, newest_first: bool, from_index: int = 0
) -> Iterator[list[bytes]]:
    """Returns the items that may concern an order, block by block. `fresh` holds the items not in a block yet."""
    # Unconverted blocks of earlier releases are not indexed by order, and are skipped.
    connection = reader.connection
    accepted_in = block_of_order(connection, order_id)
    first = block_at(connection, "last_index", from_index) or MAX_INTEGER if from_index else accepted_in
    numbers = blocks_of_order(
        connection, reader.newest, order_id, accepted_in, HistoryBlocks(first, MAX_INTEGER, newest_first)
    )
    blocks = (read_block(connection, number, [encode_plain(order_id)]) for number in numbers)
    return chain([fresh], blocks) if newest_first else chain(blocks, [fresh])


def result_of[T](steps: Steps[T]) -> T:
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
