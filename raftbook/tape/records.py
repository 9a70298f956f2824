"""What the tape says, and the books with which a reader begins. Both are MessagePack, and everybody may see them.

Prices and quantities are integers in the instrument's units. `book` counts the instruments that were added before.
"""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Raw, Struct

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order_book import OrderBook
from raftbook.vocabulary import codes
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain
from raftbook.vocabulary.events import Indication, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.snapshot_rows import Natural, Positive
from raftbook.vocabulary.types import Side, TradingStatus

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
    """All that the market sees of an exchange between two entries."""

    last_trade_id: Natural
    books: list[PublicBook]


decode_books: Final = msgspec.msgpack.Decoder(PublicBooks).decode
"""Raises ValueError."""


def encode_books(exchange: Exchange) -> bytes:
    """The PublicBooks of an exchange. A mirror of it has the same bytes. O(shown orders)."""
    return encode_plain(PublicBooks(exchange.writer.last_trade_id, [*map(_public_book, exchange.books.values())]))


def size_of_books(exchange: Exchange) -> int:
    """How many books, orders and trades `encode_books` looks at. O(instruments)."""
    return sum(
        1 + book.bids.order_count + book.asks.order_count + min(len(book.trades), TRADES_IN_BOOK)
        for book in exchange.books.values()
    )


def _public_book(book: OrderBook) -> PublicBook:
    trades = map(decode_trade, book.trades[-TRADES_IN_BOOK:])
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
