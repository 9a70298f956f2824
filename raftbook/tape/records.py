"""What the tape says, and the books with which a reader begins. Both are MessagePack, and everybody may see them.

Prices and quantities are integers in the instrument's units. `book` counts the instruments that were added before.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

import msgspec
from msgspec import Raw, Struct

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order_book import OrderBook
from raftbook.vocabulary import codes
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of, may_have_broken_trade
from raftbook.vocabulary.events import NO_INDICATION, Indication, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.snapshot_rows import Natural, Positive, decode_archived
from raftbook.vocabulary.types import ARCHIVE_LEVEL, Side, TradingStatus

TRADES_IN_BOOK: Final = 100


class Added(Struct, frozen=True, array_like=True, gc=False, tag=codes.TAPE_ADDED):
    """An order has joined the back of its price, and shows `quantity`. All orders there show `total`."""

    book: Natural
    order_id: Positive
    side: Side
    price: Natural
    quantity: Positive
    total: Positive


class Lowered(Struct, frozen=True, array_like=True, gc=False, tag=codes.TAPE_LOWERED):
    """An order shows only `quantity`, without a trade. With 0, it has left. All orders at its price show `total`."""

    order_id: Positive
    quantity: Natural
    total: Natural


class Traded(Struct, frozen=True, array_like=True, gc=False, tag=codes.TAPE_TRADED):
    """The public fields of a trade."""

    book: Natural
    sequence: Positive
    timestamp: Natural
    trade_id: Positive
    price: Natural
    quantity: Positive
    maker_order_id: Positive
    taker_order_id: Positive
    taker_side: Side
    auction: bool


class Copied(Struct, frozen=True, array_like=True, gc=False, tag=codes.TAPE_EVENT):
    """A public event about an instrument."""

    event: Raw


class Sequence(Struct, frozen=True, array_like=True, gc=False, tag=codes.TAPE_SEQUENCE):
    """The sequence of the last event that the entry has for this book. It counts private events too."""

    book: Natural
    sequence: Positive


Record = Added | Lowered | Traded | Copied | Sequence

decode_tape: Final = msgspec.msgpack.Decoder(list[Record]).decode
"""The records of an entry that has any. Raises ValueError."""


def has_bust(tape: bytes) -> bool:
    return may_have_broken_trade(tape) and any(
        isinstance(record, Copied) and kind_of(bytes(record.event)) == codes.TRADE_BROKEN
        for record in decode_tape(tape)
    )


def traded(trade: Trade, book: int) -> Traded:
    return Traded(
        book,
        trade.sequence,
        trade.timestamp,
        trade.trade_id,
        trade.price,
        trade.quantity,
        trade.maker_order_id,
        trade.taker_order_id,
        trade.taker_side,
        trade.auction,
    )


class PublicBook(Struct, frozen=True, array_like=True, gc=False):
    """`bids` and `asks` have the id, price and shown quantity of each order, in priority.

    `trades` are the latest ones, each after its log index.
    """

    instrument: Instrument
    status: TradingStatus
    sequence: Positive
    last_price: Natural | None
    indication: Indication
    settlement_price: Natural | None
    bids: list[tuple[Positive, Natural, Positive]]
    asks: list[tuple[Positive, Natural, Positive]]
    trades: list[tuple[Natural, Traded]]


class PublicBooks(Struct, frozen=True, array_like=True, gc=False):
    """All that the market sees of an exchange between two entries.

    With `places`, it lacks books that have ended. It then has the place of each of its `books`, and the `count` of all.
    """

    last_trade_id: Natural
    books: list[PublicBook]
    places: list[Natural] | None = None
    count: Natural | None = None


decode_books: Final = msgspec.msgpack.Decoder(PublicBooks).decode
"""Raises ValueError."""


def is_live(book: OrderBook) -> bool:
    """Whether it has not ended, or still shows orders. Unlike in the engine, holders do not count: they are private."""
    return book.phase != codes.ENDED or book.bids.best is not None or book.asks.best is not None


def encode_books(exchange: Exchange, level: int | None = None, just_ended: Container[str] = ()) -> bytes:
    """All PublicBooks, as at the exchange's feature level or at `level`. O(instruments + shown orders).

    From ARCHIVE_LEVEL on, an ended book has no trades. So no byte changes when it is archived, which no tape tells.
    Those that have `just_ended` keep their trades, as in a mirror that began before their end.
    """
    has_all_trades = (level or exchange.feature_level) < ARCHIVE_LEVEL
    exchange.catalog.count_walk()
    books = (
        _archived_book(book)
        if isinstance(book, bytes)
        else _public_book(book, has_trades=has_all_trades or is_live(book) or book.symbol in just_ended)
        for book in exchange.catalog.stored.values()
    )
    return encode_plain((exchange.writer.last_trade_id, [Raw(encode_plain(book)) for book in books]))


def encode_live_books(exchange: Exchange, count: int | None = None) -> bytes:
    """The live PublicBooks. A mirror must give the `count` of all. O(live books + shown orders)."""
    return encode_with_places(exchange, filter(is_live, exchange.live_books.values()), count or len(exchange.books))


def encode_with_places(exchange: Exchange, books: Iterable[OrderBook], count: int) -> bytes:
    public = {book.place: _public_book(book, has_trades=True) for book in books}
    return encode_plain(PublicBooks(exchange.writer.last_trade_id, [*public.values()], [*public], count))


def size_of_books(exchange: Exchange, *, only_live: bool) -> int:
    """At most so many books, orders and trades are looked at to encode the books. O(live books)."""
    of_ended = 0 if only_live else exchange.catalog.ended_count * (1 + TRADES_IN_BOOK)
    return of_ended + sum(
        1 + book.bids.order_count + book.asks.order_count + min(len(book.trades), TRADES_IN_BOOK)
        for book in exchange.live_books.values()
    )


def _archived_book(packed: bytes) -> PublicBook:
    row, status = decode_archived(packed), TradingStatus.ENDED
    return PublicBook(
        row.instrument, status, row.sequence, row.last_price, NO_INDICATION, row.settlement_price, [], [], []
    )


def _public_book(book: OrderBook, *, has_trades: bool) -> PublicBook:
    trades = map(decode_trade, book.trades[-TRADES_IN_BOOK:] if has_trades else ())
    return PublicBook(
        book.instrument,
        book.status,
        book.sequence,
        book.last_price,
        book.indication,
        book.settlement_price,
        book.bids.shown_orders(),
        book.asks.shown_orders(),
        [(trade.log_index, traded(trade, book.place)) for trade in trades],
    )
