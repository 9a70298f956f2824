# Compiled with mypyc.
"""Encodes the engine's events, and collects them into the result of each entry.

Every event gets the log index, the log time and, if it belongs to an instrument, the next number of that instrument's
sequence. Nothing else in the engine writes events. They are written as bytes (vocabulary/event_bytes.py): the digest
chain covers these bytes, and readers decode them into objects or JSON on demand.
"""

from operator import attrgetter
from typing import TYPE_CHECKING, Final, cast, final

from librt.strings import BytesWriter, write_i64_le
from mypy_extensions import mypyc_attr

from raftbook.engine.book.order import Order
from raftbook.engine.book.recorder import TapeWriter
from raftbook.engine.state.outcome import Outcome
from raftbook.vocabulary.codes import (
    AUCTION,
    FEES_CHANGED,
    MASS_CANCELED,
    NONE,
    ORDER_FILLED,
    POSITION_SETTLED,
    STATUS_CHANGED,
    TICKED,
    TRADE,
    TRANSFERRED,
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
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, VENUE_LEVEL, EventKind, Number, Reason, Side, TransferType

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_extensions import i64

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.instrument.contract import Position
    from raftbook.engine.instrument.listing import Fees, Listing, Settlement
    from raftbook.engine.state.feature_level import FeatureLevel
    from raftbook.engine.state.request import EngineRequest
    from raftbook.vocabulary.commands import CancelAll, CorrectTrade
    from raftbook.vocabulary.events import Fill, FillCorrection, Indication

TRADES_KEPT: Final = 1_000
"""The number of recent trades that each book keeps."""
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
"""The last three fields of most order events: no reason, not a duplicate, no preventing order."""


def _fee_decimals(settlement: Settlement, order: Order) -> i64:
    if settlement.pays_in_base(order.side):
        return settlement.base_decimals
    return settlement.quote_decimals


def _fee_asset(settlement: Settlement | None, order: Order) -> str | None:
    """The asset in which the order pays its fee. None if the instrument takes all fees in the quote asset."""
    if settlement is None or settlement.base_fee_balance is None:
        return None
    return settlement.base_asset if settlement.pays_in_base(order.side) else settlement.quote_asset


def _write_number(out: BytesWriter, mantissa: i64, decimals: i64) -> None:
    """Write a Number as [mantissa, decimals]. The mantissa may be negative."""
    out.append(SHORT_ARRAY | 2)
    if mantissa < 0:
        out.write(encode_plain(mantissa))
    else:
        write_integer(out, mantissa)
    write_integer(out, decimals)


def write_fee_of(out: BytesWriter, order: Order, is_maker: bool) -> None:
    """Write the order's fee in the trade just settled, and the fee's asset, as the fields of a Fill."""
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
    """Return the bytes in `out`, and empty it."""
    if len(out) == 0:
        return b""
    written = out.getvalue()
    out.truncate(0)
    return written


@final
@mypyc_attr(acyclic=True)
class TradePlace:
    """The byte range of one trade within the current entry's encoded events."""

    __slots__ = ("book", "end", "first")

    def __init__(self, book: OrderBook, first: i64, end: i64) -> None:
        self.book = book
        self.first = first
        self.end = end


class Observer:
    """Gets a call right after each event about an order is written. FIX sessions build their reports from these."""

    __slots__ = ()

    def order_changed(self, writer: EventWriter, kind: int, order: Order, reason: Reason | None) -> None:
        raise NotImplementedError

    def traded(
        self, writer: EventWriter, order: Order, price: i64, quantity: i64, is_maker: bool, auction: bool
    ) -> None:
        """Called once for each side of the trade that was just written."""
        raise NotImplementedError

    def repeated(self, writer: EventWriter, kind: int, order: Order) -> None:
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
    """Writes the events of the current entry.

    `log_index` and `time` (ns) are those of that entry. `last_trade_id` counts all trades. `auctions` has the books in
    auction by symbol; their indications are due at the end of the entry. `touched` has the books with an event in this
    entry, and `tape` gets its public part.

    A long command calls `on_long_work` periodically. That callback must not touch the exchange.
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
        """The number of events in the current entry so far."""
        self._events_before: i64 = 0
        """The value of `event_count` when the current command began."""
        self.on_long_work: Callable[[], None] | None = None
        self._long_work_count: i64 = 0
        self._out = BytesWriter()
        self._orders = BytesWriter()
        self._filled = BytesWriter()
        self._filled_count: i64 = 0
        self._marks = BytesWriter()
        self._runs: list[ExecutedRun] = []
        self._executed: i64 = 0
        """The number of executions in `_runs`."""
        self._place = b""
        self._trades: list[TradePlace] = []
        self.is_call = False
        self._call_trades: list[Trade] = []
        self.touched: list[OrderBook] = []
        self._order_told: Order | bytes | None = None
        """The order that the current command last wrote, at byte `_order_at`, if it has not changed since.

        `end_command` can then point to those bytes instead of encoding the order again.
        """
        self._order_at: i64 = 0

    @property
    def place(self) -> bytes:
        """`log_index` and `time`, encoded for events."""
        return self._place

    @property
    def command_event_count(self) -> i64:
        """The number of events that the current command has written so far."""
        return self.event_count - self._events_before

    def note_long_work(self) -> None:
        """Count one step of an unbounded loop, such as one order. Every 1,000th step calls `on_long_work`."""
        self._long_work_count += 1
        if self._long_work_count % 1_000 == 0 and self.on_long_work is not None:
            self.on_long_work()

    # Beginning and ending a log entry, and each command in it.

    def begin(self, log_index: i64, timestamp: i64) -> None:
        """Begin the next entry. A `timestamp` before the current log time is ignored, so log time never goes back."""
        assert log_index > self.log_index, f"entry {log_index} after entry {self.log_index}"
        self.log_index = log_index
        self.time = max(self.time, timestamp)
        out = self._out
        write_integer(out, log_index)
        write_integer(out, self.time)
        self._place = _taken(out)
        self.is_call = False

    def set_time(self, time: i64) -> None:
        """Set the timestamp of the following events.

        A schedule step uses this to stamp its events with the time when it was due, which may be before the entry's
        time.
        """
        self.time = time
        self._place = encode_plain(self.log_index) + encode_plain(time)

    def begin_call(self, timestamp: i64) -> None:
        """Begin a plain call of the engine as a library. Unlike `begin`, it skips the data that only a node needs."""
        self.begin(self.log_index + 1, timestamp)
        self.is_call = True

    def end_command(self, order: Order | bytes | None) -> None:
        """End a command. The events written since the last call form its execution.

        `order` is the order that the command is about. Here and below, a closed order is passed as encoded bytes, and
        the orders of a list as one encoded array.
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

    def end_run(self, origin: str, first_sequence: i64, count: i64) -> ExecutedRun:
        """Record that the last `count` executions are consecutive submissions of `origin`."""
        run = ExecutedRun(origin, first_sequence, count, self._executed)
        self._runs.append(run)
        self._executed += count
        return run

    def end(self) -> EntryResult:
        """End the entry: return its result, add its trades to their books, and reset the writer."""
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
        """End a plain call, and return its outcome. It replaces `end_command` and `end` after `begin_call`."""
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
        """Take the book's next sequence number, and mark the book as touched in this entry."""
        book.sequence += 1
        if book.first_sequence == NONE:
            book.first_sequence = book.sequence
            book.trades_before = len(book.trades)
            self.touched.append(book)
        return book.sequence

    def pass_over(self, book: OrderBook, sequence: i64) -> None:
        """Advance the book's sequence to `sequence`.

        `Mirror` uses this to skip the private events that the tape omits.
        """
        if book.sequence < sequence:
            self._number(book)
            book.sequence = sequence

    # Writing the events of orders and trades.

    def order_event(
        self, kind: int, book: OrderBook, order: Order, reason: Reason | None, prevented_by_order_id: i64
    ) -> None:
        """Write an event of this `kind` with the order's current state."""
        out = self._out
        self.event_count += 1
        out.write(book.listing.heads[kind])
        write_integer(out, self._number(book))
        out.write(self._place)
        # Never reuse an iceberg's bytes: its displayed quantity drops when it rests, without another event.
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
        """Write an order that the command leaves unchanged, and note its position for `end_command`."""
        self._order_told = order
        self._order_at = len(self._out)
        write_order(self._out, order)

    def repeated(self, kind: int, order: Order) -> None:
        """Write the answer to a copy of an accepted order or replace. It changes nothing, so it has no sequence."""
        out = self._out
        self.event_count += 1
        out.write(order.listing.heads[kind])
        out.append(NIL)
        out.write(self._place)
        self._tell_unchanged(order)
        out.append(NIL)
        out.append(TRUE)
        out.append(NIL)
        if self.observer is not None:
            self.observer.repeated(self, kind, order)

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
        """Build the Trade object for the trade just written. Decoding its bytes would take much longer."""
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
        """Record an order that the last trade filled, in the result's `filled`.

        It is not an event: the trades imply it.
        """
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

    # Writing the events that refuse a command.

    def refused(
        self,
        kind: int,
        request: EngineRequest,
        reason: Reason,
        detail: str | None,
        book: OrderBook | None,
        order: Order | bytes | None,
    ) -> None:
        """Write the refusal of a command. `book` and `order` are those that it concerns, or None if unknown."""
        sequence: i64 = NONE
        if book is not None:
            if book.indicated_sequence == book.sequence:
                book.indicated_sequence += 1  # A refusal changes no order, so the last indication stays valid.
            sequence = self._number(book)
        self._refusal(kind, request, reason, detail, book, sequence, order, FALSE)

    def refused_again(
        self,
        kind: int,
        request: EngineRequest,
        reason: Reason,
        detail: str | None,
        book: OrderBook | None,
        order: Order | bytes | None = None,
    ) -> None:
        """Write the refusal for a duplicate of a refused command. As in `repeated`, it gets no sequence number."""
        self._refusal(kind, request, reason, detail, book, NONE, order, TRUE)

    def refused_as(self, kind: int, request: EngineRequest, shown: bytes, reason: Reason, detail: str | None) -> None:
        """Write a refusal whose event has the encoded command `shown` in place of the current one."""
        self._refusal(kind, request, reason, detail, None, NONE, None, FALSE, shown)

    def _refusal(
        self,
        kind: int,
        request: EngineRequest,
        reason: Reason,
        detail: str | None,
        book: OrderBook | None,
        sequence: i64,
        order: Order | bytes | None,
        duplicate: int,
        shown: bytes | None = None,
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
        if shown is not None:
            write_refused_command(out, shown, 0)
        elif request.original is not None and isinstance(request.original, Malformed):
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

    # Writing all other events, such as mass cancels, corrections and changes of instruments.

    def mass_canceled(self, command: CancelAll, canceled_count: int) -> None:
        self.changed(MASS_CANCELED, *command[:3], canceled_count)
        if self.observer is not None:
            self.observer.mass_canceled(self, canceled_count)

    def fill_corrected(
        self, event: FillCorrection, fill: Fill, command: CorrectTrade, order: Order | bytes | None
    ) -> None:
        """Write the correction of a fill. `order` is the order that had the fill, if it is still known."""
        # Read the fields without calling msgspec.
        self._write(tuple([getattr(event, name) for name in event.__struct_fields__]))
        if self.observer is not None:
            self.observer.fill_corrected(self, event, fill, command, order)

    def status_changed(self, book: OrderBook, phase: i64, reason: Reason | None = None) -> None:
        """Change a book's trading status, and write the event. Every command that changes a status does it here."""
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
        """Write an auction's `indicative_changed` (what an uncross would do) or `auction_uncrossed` (what it did)."""
        self.book_event(kind, book, *outcome)

    def fees_changed(self, book: OrderBook, fees: Fees, account: str | None) -> None:
        """Write a change of fees: a private one for `account`, or a public one for the instrument if that is None."""
        self.book_event(FEES_CHANGED, book, fees.maker, fees.taker, account, is_public=account is None)

    def book_event(self, kind: int, book: OrderBook, *fields: object, is_public: bool = True) -> None:
        """Write an event about an instrument. A public one goes on the tape too."""
        event = self._write((kind, book.symbol, self._number(book), self.log_index, self.time, *fields))
        if is_public and self.tape.is_on:
            self.tape.event(event)

    def repeated_book_event(self, kind: int, book: OrderBook, *fields: object) -> None:
        """Write an instrument's event for a duplicate command: without a sequence number, and with `duplicate` true."""
        self._write((kind, book.symbol, None, self.log_index, self.time, *fields, True))

    def position_settled(self, listing: Listing, price: i64, position: Position, amount: i64, profit: i64) -> None:
        """Write the payout of one position. `price` is the real price, not its distance from the floor.

        It is encoded by hand, since an entry can have a thousand of these events.
        """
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
        """Write an event that belongs to no book. `what` are its own fields, such as the changed key or node."""
        self._write((kind, self.log_index, self.time, *what))

    def transferred(
        self,
        op: TransferType,
        account: str,
        asset: str,
        amount: tuple[int, int],
        reference: str,
        to_account: str | None,
        *,
        duplicate: bool = False,
        list_account: str | None = None,
        leg: int | None = None,
        leg_count: int | None = None,
        captured: bool | None = None,
        hold_reference: str | None = None,
    ) -> None:
        """Write a TransferEvent. `amount` is its units and its decimals."""
        fields = TRANSFERRED, self.log_index, self.time, op, account, asset, amount, reference, to_account, duplicate
        is_plain = list_account is None and captured is None
        self._write(fields if is_plain else (*fields, list_account, leg, leg_count, captured, hold_reference))

    def _write(self, fields: tuple[object, ...]) -> bytes:
        """Write an event with msgspec, which is fast enough for all but those of orders. Returns its bytes."""
        self.event_count += 1
        layout = layout_of(EVENT_CLASSES[cast("int", fields[0])])
        event: bytes = encode_plain(layout.stored(fields, self.level.number))
        self._out.write(event)
        return event
