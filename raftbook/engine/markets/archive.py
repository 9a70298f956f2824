# Compiled with mypyc.
"""Retires the books of ended instruments, and archives them later (state/catalog.py). Neither emits an event."""

from heapq import heappop
from typing import TYPE_CHECKING, Final

from raftbook.engine.state.event_writer import TRADES_KEPT
from raftbook.vocabulary.codes import ENDED
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain
from raftbook.vocabulary.layouts import stored
from raftbook.vocabulary.snapshot_rows import ArchivedRow
from raftbook.vocabulary.types import ARCHIVE_LEVEL, CORRECTABLE_NS, MAX_INTEGER

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State

ARCHIVED_PER_ENTRY: Final = 100
TRADES_OF_A_PRICE: Final = 100


def review_books(state: State) -> None:
    """Retires and archives ended books. Call this after the last event of an entry. O(books that the entry touched)."""
    catalog = state.catalog
    for book in state.writer.touched:
        if book.phase == ENDED:
            save_if_archived(state, book)
            retire_if_over(state, book)
    if catalog.waiting and state.feature_level >= ARCHIVE_LEVEL:
        _archive_due(state)
    catalog.end_entry()


def retire_if_over(state: State, book: OrderBook) -> None:
    if book.symbol in state.live_books and book.is_over:
        state.catalog.retire(book, _in_30_days(state) if state.feature_level >= ARCHIVE_LEVEL else 0)


def save_if_archived(state: State, book: OrderBook) -> None:
    """Packs an archived book again, to save the changes that the entry made to it."""
    if book.archived is not None:
        state.catalog.stored[book.symbol] = _packed(state, book)


def _in_30_days(state: State) -> int:
    time: int = state.writer.time
    return min(time + CORRECTABLE_NS, MAX_INTEGER)


def _archive_due(state: State) -> None:
    catalog = state.catalog
    time: int = state.writer.time
    for _ in range(ARCHIVED_PER_ENTRY):
        if not catalog.waiting or catalog.waiting[0][0] >= time:
            return
        book = catalog.book(heappop(catalog.waiting)[2])
        contract = book.listing.contract
        if contract is not None and contract.is_correctable(time):
            catalog.keep(book, min(contract.correctable_until, _in_30_days(state)))
        # The book gets this entry's trades only when the entry ends, so archive it in a later entry.
        elif book.has_new_events:
            catalog.keep(book, time)
        else:
            catalog.stored[book.symbol] = _packed(state, book)
            state.request.forget_names()
            state.adjustments.free_positions(time)


def _packed(state: State, book: OrderBook) -> bytes:
    settlement, contract = book.listing.settlement, book.listing.contract
    own_fees = {} if settlement is None else settlement.own_fees
    row = ArchivedRow(
        book.place,
        book.instrument,
        book.sequence,
        book.last_price,
        None if book.calendar is None else book.calendar.schedule,
        [(account, own_fees[account].maker, own_fees[account].taker) for account in sorted(own_fees)],
        book.settlement_price,
        contract is not None and contract.is_ruled_out,
        contract.correctable_until if contract is not None and contract.is_correctable(state.writer.time) else None,
        priced_trades(state, book) if book.listing.is_spot else [],
        book.standing.packed(ENDED) if book.settlement_price is None else b"",
        book.has_broken_trades,
    )
    packed: bytes = encode_plain(stored(row, state.feature_level))
    return packed


def priced_trades(state: State, book: OrderBook) -> list[tuple[int, int, int]]:
    """The id, price and quantity of the latest trades that give a market its value, oldest first.

    Trades that were taken back do not count, nor do those of an account with itself.
    """
    adjustments = state.adjustments
    if book.archived is not None:
        return [one for one in book.archived.priced_trades if adjustments.of_trade(one[0]) is None]
    found: list[tuple[int, int, int]] = []
    for encoded in reversed(book.trades[-TRADES_KEPT:]):
        trade = decode_trade(encoded)
        if trade.maker_account != trade.taker_account and adjustments.of_trade(trade.trade_id) is None:
            found.append((trade.trade_id, trade.price, trade.quantity))
            if len(found) == TRADES_OF_A_PRICE:
                break
    return found[::-1]
