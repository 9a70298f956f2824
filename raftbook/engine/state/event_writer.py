# Compiled with mypyc.
"""Writes down what happens, as events.

Every event gets the log index, the log time and, if it belongs to an instrument, the next number of that instrument's
sequence. Nothing else in the engine writes events. They are written as bytes (vocabulary/event_bytes.py): the digest
chain covers these bytes, and whoever wants an object or JSON makes it from them.
"""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Final, cast, final

from librt.strings import BytesWriter, write_i64_le
from mypy_extensions import mypyc_attr

from raftbook.engine.state.order import Order
from raftbook.engine.state.outcome import Outcome
from raftbook.engine.state.recorder import TapeWriter
from raftbook.vocabulary.codes import (
    AUCTION,
    FEES_CHANGED,
    MASS_CANCELED,
    NONE,
    ORDER_ACCEPTED,
    ORDER_FILLED,
    POSITION_SETTLED,
    STATUS_CHANGED,
    TICKED,
    TRADE,
)
from raftbook.vocabulary.commands import Malformed
from raftbook.vocabulary.event_bytes import (
    FALSE,
    NIL,
    SHORT_ARRAY,
    TRUE,
    add_fields,
    array_head,
    encode_plain,
    write_integer,
    write_malformed,
    write_refused_command,
    write_text,
)
from raftbook.vocabulary.events import EVENT_CLASSES, Trade, place_of
from raftbook.vocabulary.execution import APART, EntryResult, ExecutedRun
from raftbook.vocabulary.layouts import layout_of
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, VENUE_LEVEL, EventKind, Number, Reason, Side

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_extensions import i64

    from raftbook.engine.instrument.contract import Position
    from raftbook.engine.instrument.listing import Fees, Listing, Settlement
    from raftbook.engine.state.feature_level import FeatureLevel
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.request import Request
    from raftbook.vocabulary.commands import CancelAll, CorrectTrade
    from raftbook.vocabulary.events import Fill, FillCorrection, Indication

TRADES_KEPT: Final = 1_000
"""The latest trades of each symbol that a book keeps."""
_TRADE_HEAD: Final = array_head(layout_of(Trade).least) + bytes((TRADE,))
_FEES: Final[i64] = place_of(Trade, "maker_fee")
_FEE_ASSETS: Final[i64] = place_of(Trade, "maker_fee_asset")
_CLOSED: Final[i64] = place_of(Trade, "maker_closed_quantity")
_POSITION_SETTLED_HEAD: Final = array_head(10) + bytes((POSITION_SETTLED,))
_place_of_book: Final = attrgetter("place")
_TRADE: Final = EventKind.TRADE
_SIDES: Final = {side.value: side for side in Side}
_REASONS: Final = {reason: encode_plain(reason) for reason in Reason}
_NO_REASON: Final = bytes((NIL, FALSE, NIL))
"""The end of most events about an order."""


def _fee_decimals(settlement: Settlement, order: Order) -> i64:
    if settlement.pays_in_base(order.side):
        return settlement.base_decimals
    return settlement.quote_decimals


def _fee_asset(settlement: Settlement | None, order: Order) -> str | None:
    """None where all fees are in the quote asset."""
    if settlement is None or settlement.base_fee_balance is None:
        return None
    return settlement.base_asset if settlement.pays_in_base(order.side) else settlement.quote_asset


def _write_number(out: BytesWriter, mantissa: i64, decimals: i64) -> None:
    """A Number. It may be below zero."""
    out.append(SHORT_ARRAY | 2)
    if mantissa < 0:
        out.write(encode_plain(mantissa))
    else:
        write_integer(out, mantissa)
    write_integer(out, decimals)


def write_fee_of(out: BytesWriter, order: Order, is_maker: bool) -> None:
    """The order's fee in its last trade, and the asset, as a Fill has them."""
    settlement = order.listing.settlement
    if settlement is None:
        out.append(NIL)
        out.append(NIL)
    else:
        _write_number(out, settlement.maker_fee if is_maker else settlement.taker_fee, _fee_decimals(settlement, order))
        out.write(encode_plain(_fee_asset(settlement, order)))


def write_order(out: BytesWriter, order: Order | bytes) -> None:
    if isinstance(order, Order):
        order.write(out)
    else:
        out.write(order)


def _taken(out: BytesWriter) -> bytes:
    """What was written. `out` is empty afterwards."""
    if len(out) == 0:
        return b""
    written = out.getvalue()
    out.truncate(0)
    return written


@final
@mypyc_attr(acyclic=True)
class TradePlace:
    """Where a trade of the entry at work stands among its events."""

    __slots__ = ("book", "end", "first")

    def __init__(self, book: OrderBook, first: i64, end: i64) -> None:
        self.book = book
        self.first = first
        self.end = end


class Observer:
    """Hears of events about orders, each right after it was written. The sessions make their reports in this way."""

    __slots__ = ()

    def order_changed(self, writer: EventWriter, kind: int, order: Order, reason: Reason | None) -> None:
        raise NotImplementedError

    def traded(
        self, writer: EventWriter, order: Order, price: i64, quantity: i64, is_maker: bool, auction: bool
    ) -> None:
        """One side of the last trade."""
        raise NotImplementedError

    def repeated(self, writer: EventWriter, order: Order) -> None:
        raise NotImplementedError

    def refused(
        self,
        writer: EventWriter,
        kind: int,
        reason: Reason,
        detail: str | None,
        order: Order | bytes | None,
        again: bool,
    ) -> None:
        raise NotImplementedError

    def mass_canceled(self, writer: EventWriter, canceled_count: int) -> None:
        raise NotImplementedError

    def fill_corrected(
        self, writer: EventWriter, event: FillCorrection, fill: Fill, command: CorrectTrade, order: Order | bytes | None
    ) -> None:
        raise NotImplementedError


@final
class EventWriter:
    """`log_index` and `time` (nanoseconds) are those of the entry at work. `last_trade_id` counts all trades.

    `auctions` contains the books in auction by symbol: their indications are due at the end of the entry. `touched`
    has the books with an event in this entry.
    `tape` gets the public part of the entry. A long command calls `on_long_work` now and then, which must not touch the
    exchange.
    """

    __slots__ = (
        "_call_trades",
        "_events_before",
        "_executed",
        "_filled",
        "_filled_count",
        "_long_work_count",
        "_marks",
        "_order_at",
        "_order_told",
        "_orders",
        "_out",
        "_place",
        "_runs",
        "_trades",
        "auctions",
        "event_count",
        "is_call",
        "last_trade_id",
        "level",
        "log_index",
        "observer",
        "on_long_work",
        "tape",
        "time",
        "touched",
    )

    def __init__(self, level: FeatureLevel) -> None:
        self.log_index: i64 = 0
        self.time: i64 = 0
        self.last_trade_id: i64 = 0
        self.auctions: dict[str, OrderBook] = {}
        self.level = level
        self.tape = TapeWriter()
        self.observer: Observer | None = None
        self.event_count: i64 = 0
        """The events of the entry at work so far."""
        self._events_before: i64 = 0
        """Those of them before the command at work."""
        self.on_long_work: Callable[[], None] | None = None
        self._long_work_count: i64 = 0
        self._out = BytesWriter()
        self._orders = BytesWriter()
        self._filled = BytesWriter()
        self._filled_count: i64 = 0
        self._marks = BytesWriter()
        self._runs: list[ExecutedRun] = []
        self._executed: i64 = 0
        """The executions in `_runs`."""
        self._place = b""
        self._trades: list[TradePlace] = []
        self.is_call = False
        self._call_trades: list[Trade] = []
        self.touched: list[OrderBook] = []
        self._order_told: Order | bytes | None = None
        """The order at `_order_at` among the events of the command at work, if it has not changed since."""
        self._order_at: i64 = 0

    @property
    def place(self) -> bytes:
        """`log_index` and `time`, as events have them."""
        return self._place

    @property
    def command_event_count(self) -> i64:
        """The events of the command at work so far."""
        return self.event_count - self._events_before

    def note_long_work(self) -> None:
        """Call this for each order of a loop whose length has no limit."""
        self._long_work_count += 1
        if self._long_work_count % 1_000 == 0 and self.on_long_work is not None:
            self.on_long_work()

    # An entry, and the commands in it.

    def begin(self, log_index: i64, timestamp: i64) -> None:
        """The next entry. Log time never runs backwards."""
        assert log_index > self.log_index, f"entry {log_index} after entry {self.log_index}"
        self.log_index = log_index
        self.time = max(self.time, timestamp)
        out = self._out
        write_integer(out, log_index)
        write_integer(out, self.time)
        self._place = _taken(out)
        self.is_call = False

    def set_time(self, time: i64) -> None:
        """For the steps of schedules, which happened between the last entry and this one."""
        self.time = time
        self._place = encode_plain(self.log_index) + encode_plain(time)

    def begin_call(self, timestamp: i64) -> None:
        """Instead of `begin`, for the entry of a plain call. What only a node needs of an entry is left out."""
        self.begin(self.log_index + 1, timestamp)
        self.is_call = True

    def end_command(self, order: Order | bytes | None) -> None:
        """All events since the last call are one execution. `order` is the order that its command names.

        Here and below, a closed order is given by its bytes. So is the array of the orders of a list.
        """
        marks = self._marks
        write_i64_le(marks, len(self._out))
        write_i64_le(marks, self.event_count)
        self._events_before = self.event_count
        if order is None:
            write_i64_le(marks, NONE)
        elif order is self._order_told:
            write_i64_le(marks, self._order_at)
        else:
            write_i64_le(marks, APART - len(self._orders))
            write_order(self._orders, order)
        self._order_told = None

    def end_run(self, origin: str, first_sequence: i64, count: i64) -> None:
        """The last `count` executions are of this origin."""
        self._runs.append(ExecutedRun(origin, first_sequence, count, self._executed))
        self._executed += count

    def end(self) -> EntryResult:
        """End the entry."""
        result = EntryResult(self.log_index, self.time)
        result.runs, self._runs = self._runs, result.runs
        result.events = _taken(self._out)
        result.event_count = self.event_count
        result.marks = _taken(self._marks)
        result.orders = _taken(self._orders)
        result.filled = _taken(self._filled)
        result.filled_count = self._filled_count
        for trade in self._trades:
            trade.book.trades.append(result.events[trade.first : trade.end])
        self._trades.clear()
        if self.tape.is_on:
            for book in sorted(self.touched, key=_place_of_book) if len(self.touched) > 1 else self.touched:
                self.tape.sequence(book.place, book.sequence)
            result.tape = self.tape.take()
        for book in self.touched:
            result.touched.append(book.touched())
            book.first_sequence = NONE
            if len(book.trades) >= 2 * TRADES_KEPT:
                del book.trades[:-TRADES_KEPT]
        self.touched.clear()
        self._executed = self.event_count = self._events_before = self._filled_count = 0
        return result

    def end_call(self, order: Order | bytes | None) -> Outcome:
        """Instead of `end_command` and `end`, after `begin_call`."""
        outcome = Outcome(_taken(self._out), self.event_count)
        if isinstance(order, Order) and outcome.accepted:
            outcome.set_order(order.order_id, order.status, order.filled_quantity, order.leaves_quantity)
        if self._call_trades:
            outcome.trades = tuple(self._call_trades)
            self._call_trades.clear()
        for book in self.touched:
            book.recorder.clear()
            book.first_sequence = NONE
        self.touched.clear()
        self.tape.take()
        self._order_told = None
        self.event_count = 0
        return outcome

    def _number(self, book: OrderBook) -> i64:
        """The next number of the book's sequence."""
        book.sequence += 1
        if book.first_sequence == NONE:
            book.first_sequence = book.sequence
            book.trades_before = len(book.trades)
            self.touched.append(book)
        return book.sequence

    def pass_over(self, book: OrderBook, sequence: i64) -> None:
        """Count the book's events up to `sequence` as written. A mirror does this for those that it cannot see."""
        if book.sequence < sequence:
            self._number(book)
            book.sequence = sequence

    # Events about orders.

    def order_event(
        self, kind: int, book: OrderBook, order: Order, reason: Reason | None, prevented_by_order_id: i64
    ) -> None:
        """`order` is told as it stands now."""
        out = self._out
        self.event_count += 1
        out.write(book.listing.heads[kind])
        write_integer(out, self._number(book))
        out.write(self._place)
        # An iceberg shows less once it is in the book, and no event tells that.
        self._order_told = order if order.display_quantity == NONE else None
        self._order_at = len(out)
        order.write(out)
        if reason is None:
            out.write(_NO_REASON)
        else:
            out.write(_REASONS[reason])
            out.append(FALSE)
            write_integer(out, prevented_by_order_id)
        if self.observer is not None:
            self.observer.order_changed(self, kind, order, reason)

    def _tell_unchanged(self, order: Order | bytes) -> None:
        """The order that a command names, and leaves as it is."""
        self._order_told = order
        self._order_at = len(self._out)
        write_order(self._out, order)

    def repeated(self, order: Order) -> None:
        """The answer to a repeated submission. It changes nothing, so it takes no sequence number either."""
        out = self._out
        self.event_count += 1
        out.write(order.listing.heads[ORDER_ACCEPTED])
        out.append(NIL)
        out.write(self._place)
        self._tell_unchanged(order)
        out.append(NIL)
        out.append(TRUE)
        out.append(NIL)
        if self.observer is not None:
            self.observer.repeated(self, order)

    def traded(self, book: OrderBook, maker: Order, taker: Order, price: i64, quantity: i64, in_auction: bool) -> None:
        out = self._out
        first: i64 = len(out)
        self.last_trade_id += 1
        if self.level.number >= BROKEN_TRADES_LEVEL:
            book.standing.add(self.last_trade_id, price)
            book.new_stops = None
        self.event_count += 1
        self._order_told = None
        settlement = book.listing.settlement
        side: int = taker.side
        out.write(_TRADE_HEAD)
        out.write(book.listing.text)
        write_integer(out, self._number(book))
        out.write(self._place)
        write_integer(out, self.last_trade_id)
        write_integer(out, price)
        write_integer(out, quantity)
        out.write(maker.names)
        out.write(taker.names)
        out.append(side)
        out.append(TRUE if in_auction else FALSE)
        if settlement is not None:
            add_fields(out, first, _FEES, 2)
            _write_number(out, settlement.maker_fee, _fee_decimals(settlement, maker))
            _write_number(out, settlement.taker_fee, _fee_decimals(settlement, taker))
            if settlement.base_fee_balance is not None:
                add_fields(out, first, _FEE_ASSETS, 2)
                out.write(encode_plain(_fee_asset(settlement, maker)))
                out.write(encode_plain(_fee_asset(settlement, taker)))
            elif settlement.contract is not None:
                add_fields(out, first, _CLOSED, 2)
                write_integer(out, settlement.maker_closed)
                write_integer(out, settlement.taker_closed)
        if self.tape.is_on:
            self.tape.traded(
                book.place,
                book.sequence,
                self.time,
                self.last_trade_id,
                price,
                quantity,
                maker.order_id,
                taker.order_id,
                side,
                in_auction,
            )
        if self.is_call:
            self._call_trades.append(self._last_trade(book, maker, taker, price, quantity, in_auction))
        else:
            self._trades.append(TradePlace(book, first, len(out)))
        if self.observer is not None:
            self.observer.traded(self, maker, price, quantity, True, in_auction)
            self.observer.traded(self, taker, price, quantity, False, in_auction)

    def _last_trade(
        self, book: OrderBook, maker: Order, taker: Order, price: i64, quantity: i64, in_auction: bool
    ) -> Trade:
        """The trade that was just written. Decoding it would take much longer."""
        settlement = book.listing.settlement
        return Trade(
            _TRADE,
            book.symbol,
            book.sequence,
            self.log_index,
            self.time,
            self.last_trade_id,
            price,
            quantity,
            maker.order_id,
            maker.client_order_id.decode(),
            maker.account.name,
            taker.order_id,
            taker.client_order_id.decode(),
            taker.account.name,
            _SIDES[taker.side],
            in_auction,
            None if settlement is None else Number(settlement.maker_fee, _fee_decimals(settlement, maker)),
            None if settlement is None else Number(settlement.taker_fee, _fee_decimals(settlement, taker)),
            _fee_asset(settlement, maker),
            _fee_asset(settlement, taker),
            None if settlement is None or settlement.contract is None else settlement.maker_closed,
            None if settlement is None or settlement.contract is None else settlement.taker_closed,
        )

    def filled(self, order: Order) -> None:
        """An order ended with the last trade. This is no event, since the trades tell it."""
        if self.is_call:
            return
        out = self._filled
        self._filled_count += 1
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
            sequence = self._number(book)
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
        self.event_count += 1
        out.append(SHORT_ARRAY | 10)
        out.append(kind)
        if book is None:
            out.append(NIL)
        else:
            out.write(book.listing.text)
        write_integer(out, sequence)
        out.write(self._place)
        if request.original is not None and isinstance(request.original, Malformed):
            write_malformed(out, request.original)
        else:
            write_refused_command(out, request.encoded(), request.begin)
        out.write(_REASONS[reason])
        if detail is None:
            out.append(NIL)
        else:
            write_text(out, detail)
        if order is None:
            out.append(NIL)
        else:
            self._tell_unchanged(order)
        out.append(duplicate)
        if self.observer is not None:
            self.observer.refused(self, kind, reason, detail, order, duplicate == TRUE)

    # Everything else.

    def mass_canceled(self, command: CancelAll, canceled_count: int) -> None:
        self.changed(MASS_CANCELED, *command[:3], canceled_count)
        if self.observer is not None:
            self.observer.mass_canceled(self, canceled_count)

    def fill_corrected(
        self, event: FillCorrection, fill: Fill, command: CorrectTrade, order: Order | bytes | None
    ) -> None:
        """`order` is the order that had the fill, if it is still known."""
        self._write(tuple([getattr(event, name) for name in event.__struct_fields__]))  # Without msgspec.
        if self.observer is not None:
            self.observer.fill_corrected(self, event, fill, command, order)

    def status_changed(self, book: OrderBook, phase: i64, reason: Reason | None = None) -> None:
        """Change the status and tell it: the one place where it changes."""
        book.change_status(phase)
        book.volatile_since = NONE
        if reason is Reason.VOLATILITY and self.level.number >= VENUE_LEVEL:
            book.volatile_since = self.time
        if phase == AUCTION:
            self.auctions[book.symbol] = book
        else:
            self.auctions.pop(book.symbol, None)
        self.instrument_event(STATUS_CHANGED, book, reason)

    def instrument_event(self, kind: int, book: OrderBook, reason: Reason | None) -> None:
        self.book_event(kind, book, book.instrument, book.status, reason)

    def auction_event(self, kind: int, book: OrderBook, outcome: Indication) -> None:
        """`indicative_changed`: what an uncross would do; `auction_uncrossed`: what it did."""
        self.book_event(kind, book, *outcome)

    def fees_changed(self, book: OrderBook, fees: Fees, account: str | None) -> None:
        """`account` is None if these are the fees of the instrument."""
        self.book_event(FEES_CHANGED, book, fees.maker, fees.taker, account, is_public=account is None)

    def book_event(self, kind: int, book: OrderBook, *fields: object, is_public: bool = True) -> None:
        """An event about an instrument. A public one is on the tape too."""
        event = self._write((kind, book.symbol, self._number(book), self.log_index, self.time, *fields))
        if is_public and self.tape.is_on:
            self.tape.event(event)

    def repeated_book_event(self, kind: int, book: OrderBook, *fields: object) -> None:
        """The answer to a repeated command: it has no sequence number, and ends with `duplicate`."""
        self._write((kind, book.symbol, None, self.log_index, self.time, *fields, True))

    def position_settled(self, listing: Listing, price: i64, position: Position, amount: i64, profit: i64) -> None:
        """`price` is as people see it, not from the floor. An entry can have a thousand of these events."""
        out, settlement = self._out, listing.settlement
        assert settlement is not None
        self.event_count += 1
        out.write(_POSITION_SETTLED_HEAD)
        out.write(self._place)
        out.write(listing.text)
        write_text(out, position.account)
        _write_number(out, price, listing.price_decimals)
        _write_number(out, position.quantity, listing.quantity_decimals)
        write_text(out, settlement.quote_asset)
        _write_number(out, amount, settlement.quote_decimals)
        _write_number(out, profit, settlement.quote_decimals)

    def ticked(self) -> None:
        self.changed(TICKED)

    def changed(self, kind: int, *what: object) -> None:
        """An event without a symbol. `what` are its own fields, such as the key or the node as it is now."""
        self._write((kind, self.log_index, self.time, *what))

    def _write(self, fields: tuple[object, ...]) -> bytes:
        """Write an event that is rare enough to be encoded by a library. Returns its bytes."""
        self.event_count += 1
        layout = layout_of(EVENT_CLASSES[cast("int", fields[0])])
        event: bytes = encode_plain(layout.stored(fields, self.level.number))
        self._out.write(event)
        return event
