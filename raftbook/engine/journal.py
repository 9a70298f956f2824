"""The journal: writes down what happens, as events.

Every event gets the log index, the log time and, if it belongs to an instrument, the next number of that instrument's
sequence. Nothing else in the engine writes events. They are written as bytes (vocabulary/event_bytes.py): the digest
chain covers these bytes, and whoever wants an object or JSON makes it from them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter

from raftbook.engine.order import Order
from raftbook.vocabulary.codes import (
    AUCTION,
    FEES_CHANGED,
    INSTRUMENT_ADDED,
    MASS_CANCELED,
    NONE,
    ORDER_ACCEPTED,
    ORDER_FILLED,
    STATUS_CHANGED,
    TICKED,
    TRADE,
)
from raftbook.vocabulary.event_bytes import (
    FALSE,
    NIL,
    SHORT_ARRAY,
    TRUE,
    encode_plain,
    without_unset,
    write_array_head,
    write_integer,
    write_malformed,
    write_refused_command,
    write_text,
    write_text_bytes,
)
from raftbook.vocabulary.execution import Execution, Told, Touched
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.listing import Fees
    from raftbook.engine.order_book import OrderBook
    from raftbook.engine.request import Request
    from raftbook.vocabulary.commands import CancelAll
    from raftbook.vocabulary.events import Indication

TRADES_KEPT: Final = 1_000
"""The latest trades of each symbol that a book keeps."""
_ORDER_EVENT: Final = SHORT_ARRAY | 9
_REASONS: Final = {reason: encode_plain(reason) for reason in (None, *Reason)}


def _write_fee(out: BytesWriter, fee: i64, decimals: i64) -> None:
    """A Number. A fee may be below zero."""
    out.append(SHORT_ARRAY | 2)
    if fee < 0:
        out.write(encode_plain(fee))
    else:
        write_integer(out, fee)
    write_integer(out, decimals)


@final
class TradePlace:
    """Where a trade of the entry at work stands among its events."""

    __slots__ = ("book", "end", "first")

    def __init__(self, book: OrderBook, first: i64, end: i64) -> None:
        self.book = book
        self.first = first
        self.end = end


@final
class Journal:
    """`log_index` and `time` (nanoseconds) are those of the entry at work. `last_trade_id` counts all trades.

    `auctions` contains the books in auction by symbol: their indications are due at the end of the entry.
    """

    __slots__ = (
        "_count",
        "_filled",
        "_first",
        "_order_end",
        "_order_first",
        "_order_told",
        "_order_told_at",
        "_orders",
        "_out",
        "_place",
        "_told",
        "_touched",
        "_trades",
        "auctions",
        "event_count",
        "is_refused",
        "last_trade_id",
        "log_index",
        "time",
    )

    def __init__(self) -> None:
        self.log_index: i64 = 0
        self.time: i64 = 0
        self.last_trade_id: i64 = 0
        self.auctions: dict[str, OrderBook] = {}
        self.event_count: i64 = 0
        """The events of the entry at work so far."""
        self.is_refused = False
        """Whether the command at work was refused."""
        self._out = BytesWriter()
        self._orders = BytesWriter()
        self._filled = BytesWriter()
        self._told = Told()
        self._place = b""
        self._trades: list[TradePlace] = []
        self._touched: list[OrderBook] = []
        # What belongs to the command at work: its first event, and the order that was told last.
        self._first: i64 = 0
        self._count: i64 = 0
        self._order_told: Order | bytes | None = None
        self._order_told_at: i64 = 0
        self._order_first: i64 = 0
        self._order_end: i64 = 0

    # An entry, and the commands in it.

    def begin(self, log_index: i64, timestamp: i64) -> None:
        """The next entry. Log time never runs backwards."""
        assert log_index > self.log_index, f"entry {log_index} after entry {self.log_index}"
        self.log_index = log_index
        self.time = max(self.time, timestamp)
        out = self._out
        write_integer(out, log_index)
        write_integer(out, self.time)
        self._place = out.getvalue()
        out.truncate(0)
        self._told = Told()

    def take(self, origin: str, sequence: i64, order: Order | bytes | None) -> Execution:
        """The result of a command: all events since the last call. `order` is the order that the command names.

        Here and below, a closed order is given by its bytes.
        """
        execution = Execution(origin, sequence, self.log_index, self.time, not self.is_refused, None, None)
        execution.told = self._told
        execution.first = self._first
        execution.end = self._first = len(self._out)
        execution.event_count = self.event_count - self._count
        if order is not None:
            if (
                order is not self._order_told
                or self._order_told_at != self.event_count
                or (isinstance(order, Order) and order.display_quantity != NONE)
            ):
                # It has traded since it was told, or the book shows less of it.
                execution.is_order_apart = True
                self._order_first = len(self._orders)
                if isinstance(order, Order):
                    order.write(self._orders)
                else:
                    self._orders.write(order)
                self._order_end = len(self._orders)
            execution.order_first = self._order_first
            execution.order_end = self._order_end
        self._count = self.event_count
        self._order_told = None
        self.is_refused = False
        return execution

    def end(self) -> Told:
        """End the entry, and return its events."""
        out, told = self._out, self._told
        told.events = out.getvalue()
        told.event_count = self.event_count
        if len(self._orders) > 0:
            told.orders = self._orders.getvalue()
            self._orders.truncate(0)
        if told.filled_count > 0:
            told.filled = self._filled.getvalue()
            self._filled.truncate(0)
        out.truncate(0)
        for book in self._touched:
            told.touched.append(Touched(book.symbol, book.told_before + 1, book.sequence))
        self._touched.clear()
        if self._trades:
            for trade in self._trades:
                trades = trade.book.trades
                trades.append(told.events[trade.first : trade.end])
                if len(trades) >= 2 * TRADES_KEPT:
                    del trades[:-TRADES_KEPT]
            self._trades.clear()
        self._first = self._count = self.event_count = 0
        return told

    def _number(self, book: OrderBook) -> None:
        """The next event of this book gets the next number of its sequence."""
        if book.touched_at != self.log_index:
            book.touched_at = self.log_index
            book.told_before = book.sequence
            self._touched.append(book)
        book.sequence += 1

    # Events about orders.

    def order_event(
        self, kind: int, book: OrderBook, order: Order, reason: Reason | None, prevented_by_order_id: i64
    ) -> None:
        """`order` is told as it stands now."""
        out = self._out
        self._number(book)
        out.append(_ORDER_EVENT)
        out.append(kind)
        out.write(book.listing.text)
        write_integer(out, book.sequence)
        out.write(self._place)
        self._write_order(order)
        out.write(_REASONS[reason])
        out.append(FALSE)
        write_integer(out, prevented_by_order_id)

    def _write_order(self, order: Order | bytes) -> None:
        """The last of an event's fields that may be long; counts the event."""
        out = self._out
        self.event_count += 1
        self._order_told = order
        self._order_told_at = self.event_count
        self._order_first = len(out)
        if isinstance(order, Order):
            order.write(out)
        else:
            out.write(order)
        self._order_end = len(out)

    def repeated(self, order: Order) -> None:
        """The answer to a repeated submission. It changes nothing, so it takes no sequence number either."""
        out = self._out
        out.append(_ORDER_EVENT)
        out.append(ORDER_ACCEPTED)
        out.write(order.listing.text)
        out.append(NIL)
        out.write(self._place)
        self._write_order(order)
        out.append(NIL)
        out.append(TRUE)
        out.append(NIL)

    def traded(self, book: OrderBook, maker: Order, taker: Order, price: i64, quantity: i64, in_auction: bool) -> None:
        out = self._out
        first: i64 = len(out)
        self._number(book)
        self.last_trade_id += 1
        self.event_count += 1
        settlement = book.listing.settlement
        write_array_head(out, 16 if settlement is None else 18)
        out.append(TRADE)
        out.write(book.listing.text)
        write_integer(out, book.sequence)
        out.write(self._place)
        write_integer(out, self.last_trade_id)
        write_integer(out, price)
        write_integer(out, quantity)
        write_integer(out, maker.order_id)
        write_text_bytes(out, maker.client_order_id)
        out.write(maker.account.text)
        write_integer(out, taker.order_id)
        write_text_bytes(out, taker.client_order_id)
        out.write(taker.account.text)
        write_integer(out, taker.side)
        out.append(TRUE if in_auction else FALSE)
        if settlement is not None:
            _write_fee(out, settlement.maker_fee, settlement.quote_decimals)
            _write_fee(out, settlement.taker_fee, settlement.quote_decimals)
        self._trades.append(TradePlace(book, first, len(out)))

    def filled(self, order: Order) -> None:
        """An order ended with the last trade. This is no event, since the trades tell it."""
        out = self._filled
        self._told.filled_count += 1
        out.append(SHORT_ARRAY | 6)
        out.append(ORDER_FILLED)
        out.write(order.listing.text)
        write_integer(out, self.last_trade_id)
        out.write(self._place)
        order.write(out)

    # Refusals.

    def refused(
        self,
        kind: int,
        request: Request,
        reason: Reason,
        detail: str | None,
        book: OrderBook | None,
        order: Order | bytes | None,
    ) -> None:
        """`book` is that of the symbol concerned, None if it is not known. `order` is the order concerned, as it is."""
        sequence: i64 = NONE
        if book is not None:
            if book.indicated_sequence == book.sequence:
                book.indicated_sequence += 1  # A refusal changes nothing, so what was told of an auction stays true.
            self._number(book)
            sequence = book.sequence
        self._refusal(kind, request, reason, detail, book, sequence, order, FALSE)

    def refused_again(
        self, kind: int, request: Request, reason: Reason, detail: str | None, book: OrderBook | None
    ) -> None:
        """The answer to a copy of a refused command. As with `repeated`, no sequence number: nothing changed."""
        self._refusal(kind, request, reason, detail, book, NONE, None, TRUE)

    def _refusal(
        self,
        kind: int,
        request: Request,
        reason: Reason,
        detail: str | None,
        book: OrderBook | None,
        sequence: i64,
        order: Order | bytes | None,
        duplicate: int,
    ) -> None:
        out = self._out
        self.is_refused = True
        out.append(SHORT_ARRAY | 10)
        out.append(kind)
        if book is None:
            out.append(NIL)
        else:
            out.write(book.listing.text)
        write_integer(out, sequence)
        out.write(self._place)
        if request.malformed is None:
            write_refused_command(out, request.command_reader())
        else:
            write_malformed(out, request.malformed)
        out.write(_REASONS[reason])
        if detail is None:
            out.append(NIL)
        else:
            write_text(out, detail)
        if order is None:
            self.event_count += 1
            out.append(NIL)
        else:
            self._write_order(order)
        out.append(duplicate)

    # Everything else.

    def mass_canceled(self, command: CancelAll, canceled_count: int) -> None:
        self.changed(MASS_CANCELED, *command[:3], canceled_count)

    def instrument_added(self, book: OrderBook) -> None:
        self._instrument_event(INSTRUMENT_ADDED, book, None)

    def status_changed(self, book: OrderBook, phase: i64, reason: Reason | None = None) -> None:
        """Change the status and tell it: the one place where it changes."""
        book.change_status(phase)
        if phase == AUCTION:
            self.auctions[book.symbol] = book
        else:
            self.auctions.pop(book.symbol, None)
        self._instrument_event(STATUS_CHANGED, book, reason)

    def _instrument_event(self, kind: int, book: OrderBook, reason: Reason | None) -> None:
        self._book_event(kind, book, without_unset(book.instrument, 0), book.status, reason)

    def auction_event(self, kind: int, book: OrderBook, outcome: Indication) -> None:
        """`indicative_changed`: what an uncross would do; `auction_uncrossed`: what it did."""
        self._book_event(kind, book, *outcome)

    def fees_changed(self, book: OrderBook, fees: Fees, account: str | None) -> None:
        """`account` is None if these are the fees of the instrument."""
        self._book_event(FEES_CHANGED, book, fees.maker, fees.taker, account)

    def _book_event(self, kind: int, book: OrderBook, *fields: object) -> None:
        self._number(book)
        self._write((kind, book.symbol, book.sequence, self.log_index, self.time, *fields))

    def ticked(self) -> None:
        self.changed(TICKED)

    def changed(self, kind: int, *what: object) -> None:
        """An event without a symbol. `what` are its own fields, such as the key or the node as it is now."""
        self._write((kind, self.log_index, self.time, *what))

    def _write(self, fields: tuple[object, ...]) -> None:
        """An event that is rare enough to be encoded by a library."""
        self.event_count += 1
        self._out.write(encode_plain(fields))
