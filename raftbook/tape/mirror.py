# Compiled with mypyc.
"""The mirror: checks the tape by replaying it on the engine's own books and matching, without money.

Each trade is replayed as an `ioc` order for just that trade. The mirror's engine writes a tape too, which must equal
the one received. This exposes a trade that skips a better or an earlier order, and an order that rests although it
could trade. In an uncross, each displayed order that trades must be first in line, and its limit must allow the price.
The mirror cannot check what depends on hidden orders or on money: cancels, and the price of an auction.

A busted (broken) trade, and the last price after the bust, must be consistent with the trades that the mirror has. But
below feature level 7, busts did not appear on the tape, and the tape does not state the level. The first bust on the
tape proves that busts are public from then on. Any earlier trade may have been busted without the mirror's knowledge.

After a book has ended, the tape has only sequence numbers, settlements and busts for it. So a mirror may drop the book.
It then checks only that such records are consistent with each other. It cannot check that they continue the dropped
book, or that its symbol is never listed again.
"""

from bisect import bisect_left
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.account import Account
from raftbook.engine.book.order import Order
from raftbook.engine.book.registry import OrderRegistry
from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.engine.book.terms import OrderRequest, OrderTerms
from raftbook.engine.exchange import Exchange
from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.instrument.contract import Contract
from raftbook.engine.trading.auction import first_at
from raftbook.engine.trading.matching import after_fill, arrive
from raftbook.errors import TapeBreachError, UnreadableTapeError
from raftbook.tape.records import (
    TRADES_IN_BOOK,
    Added,
    Copied,
    Lowered,
    Sequence,
    Traded,
    decode_books,
    decode_tape,
    encode_books,
    encode_live_books,
    encode_with_places,
    is_live,
)
from raftbook.vocabulary.codes import (
    BUY,
    ENDED,
    GTC,
    INDICATIVE_CHANGED,
    IOC,
    LIMIT,
    NO_PREVENTION,
    NONE,
    SELL,
    TRADING,
)
from raftbook.vocabulary.event_bytes import decode_events, decode_plain, decode_trade, encode_event, encode_plain
from raftbook.vocabulary.events import (
    AuctionEvent,
    FeesEvent,
    Indication,
    InstrumentEvent,
    ScheduleEvent,
    SettlementEvent,
    Trade,
    TradeBroken,
    place_of,
)
from raftbook.vocabulary.records import AdjustmentRecord, Instrument
from raftbook.vocabulary.types import (
    ARCHIVE_LEVEL,
    MAX_DECIMALS,
    MAX_INTEGER,
    NEWEST_LEVEL,
    SYMBOL_PATTERN,
    TAPE_LEVEL,
    AdjustmentType,
    EventKind,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Container

    from mypy_extensions import i64

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.tape.records import PublicBook, Record
    from raftbook.vocabulary.events import Event
    from raftbook.vocabulary.execution import EntryResult

_NOBODY: Final = "-"
"""The placeholder for every order's account and client order id, which the tape does not show."""
_AFTER_PLACE: Final = place_of(InstrumentEvent, "timestamp") + 1
"""The position of an instrument event's first own field, after kind, symbol, sequence, log index and time."""
_MOST_BOOKS: Final = 1 << 48
"""The limit on the initial count of books. It keeps the numbers (places) of later books from overflowing."""


def _ascend(numbers: list[int]) -> bool:
    return numbers == sorted(set(numbers))


def _require(holds: bool, breach: str) -> None:
    if not holds:
        raise TapeBreachError(breach)


@final
class _ShownOrders(OrderRegistry):
    """An order registry that forgets an order when it leaves the book. A refreshed iceberg reuses its id."""

    def close(self, order: Order, status: i64) -> None:
        order.status = status
        order.leaves_quantity = 0
        if order.order_id in self.orders:
            self.orders.pop(order.order_id)


@final
class Mirror:
    """Rebuilds the public books from the tape, and raises an error if the tape breaks the matching rules.

    Read the books from `exchange`. After an error, they stay as they were at the record that caused it. `began_live`
    says whether the initial books left out the ended ones.
    """

    __slots__ = (
        "_account",
        "_books",
        "_count",
        "_ended",
        "_ended_at_first",
        "_request",
        "_shown",
        "_sure_after",
        "_writer",
        "began_live",
        "exchange",
    )

    def __init__(self, books: bytes, log_index: int, time: int) -> None:
        """Begin with the PublicBooks at this log index. Raises the errors of `apply`."""
        self.exchange = Exchange(feature_level=NEWEST_LEVEL)
        self._writer = self.exchange.writer
        self._books: dict[int, OrderBook] = {}
        """The books by place, which is their number in the order of listing."""
        self._count = 0
        """The number of instruments ever listed."""
        self._ended: dict[str, OrderBook] = {}
        """The books that ended before the current entry, by symbol, in the order in which they ended."""
        self._sure_after = MAX_INTEGER
        """Every bust of a trade with a higher id than this is known to appear on the tape."""
        self._shown = _ShownOrders(1)
        self._account = Account(_NOBODY, SteadyDict())
        self._request = OrderRequest()
        self._request.client_order_id = _NOBODY.encode()
        self._request.order_type = LIMIT
        self._request.self_trade_prevention = NO_PREVENTION
        try:
            first = decode_books(books)
        except ValueError as error:
            raise UnreadableTapeError(f"the books cannot be read: {error}") from error
        self._writer.log_index, self._writer.time = log_index, time
        self._writer.last_trade_id = first.last_trade_id
        self.began_live = first.places is not None
        places = list(range(len(first.books))) if first.places is None else first.places
        count = len(places) if first.count is None else first.count
        is_complete = len(places) == len(first.books) and self.began_live == (first.count is not None)
        _require(
            is_complete and _ascend([*places, count]) and count <= _MOST_BOOKS, "the books do not fit their places"
        )
        for place, book in zip(places, first.books, strict=True):
            self._count = place
            self._restore(book)
        self._count = count
        self._ended_at_first = len(self._ended)

    @property
    def lacks_books(self) -> bool:
        return len(self._books) < self._count

    def signed_forms(self) -> list[bytes]:
        """The possible encodings of these books. A voter with the same books signs the digest of one of them.

        A voter may encode ended books with or without their trades. That depends on its feature level, and on which
        trades it still has. The tape shows neither, so there may be several encodings.
        """
        if self.began_live or self.lacks_books:
            return [encode_live_books(self.exchange, self._count)]
        forms = [encode_books(self.exchange, TAPE_LEVEL)]
        if self._ended:
            forms.append(encode_books(self.exchange, ARCHIVE_LEVEL))
        if just_ended := set(list(self._ended)[self._ended_at_first :]):
            forms.append(encode_books(self.exchange, ARCHIVE_LEVEL, just_ended))
        return forms

    def held_books(self) -> bytes:
        """Encode the books that this mirror holds as PublicBooks, with their places."""
        return encode_with_places(self.exchange, self._books.values(), self._count)

    def forget_ended(self, kept: int = 0, in_use: Callable[[], Container[str]] | None = None) -> list[str]:
        """Drop the ended books, except the last `kept` and those in use. Returns their symbols."""
        if len(self._ended) <= kept:
            return []
        spared: Container[str] = [] if in_use is None else in_use()
        symbols = [symbol for symbol in list(self._ended)[: len(self._ended) - kept] if symbol not in spared]
        for symbol in symbols:
            book = self._ended.pop(symbol)
            del self._books[book.place]
            self.exchange.catalog.forget(book)
        return symbols

    def _note_end(self, book: OrderBook) -> None:
        if not is_live(book):
            self._ended[book.symbol] = book
            del book.trades[:-TRADES_IN_BOOK]

    def _restore(self, public: PublicBook) -> None:
        _require(public.instrument.symbol not in self.exchange.books, "an instrument has two books")
        book = self._list(public.instrument)
        book.phase, book.sequence, book.indication = int(public.status), public.sequence, public.indication
        book.last_trade = NONE if public.last_price is None else public.last_price
        if book.listing.contract is not None:
            book.listing.contract.settlement_price = public.settlement_price
        book.recorder.is_on = False
        for side, orders in ((BUY, public.bids), (SELL, public.asks)):
            for order_id, price, quantity in orders:
                self._add(book, order_id, side, price, quantity)
        book.recorder.is_on = True
        book.trades = [encode_event(_trade_of(book, log_index, trade)) for log_index, trade in public.trades]
        self._note_end(book)

    def apply(self, log_index: int, time: int, tape: bytes) -> EntryResult:
        """Check and apply the tape of a later entry. Returns a result that a Feed can take. O(records x log levels).

        Raises:
            UnreadableTapeError: this release cannot decode the tape.
            TapeBreachError: no exchange with these books can have written it.
        """
        try:
            records: list[Record] = decode_tape(tape)
        except ValueError as error:
            raise UnreadableTapeError(f"the tape of entry {log_index} cannot be read: {error}") from error
        writer = self._writer
        writer.begin(log_index, time)
        try:
            if self.lacks_books and any(self._lacks_book_of(record) for record in records):
                records = self._of_held_books(records)
                tape = encode_plain(records) if records else b""
            for record in records:
                self._follow(record)
        except TapeBreachError as breach:
            raise TapeBreachError(f"in entry {log_index}, {breach}") from None
        writer.time = time
        writer.end_command(None)
        writer.end_run("", 0, 1)
        result = writer.end()
        if result.tape != tape:
            raise TapeBreachError(f"in entry {log_index}, {_difference(records, result.tape)}")
        for touched in result.touched:
            if touched.phase == ENDED:
                self._note_end(self.exchange.live_books[touched.symbol])
        return result

    def _lacks_book_of(self, record: Record) -> bool:
        """Whether the record is a `Sequence` record for an ended book that the mirror does not have."""
        return isinstance(record, Sequence) and record.book < self._count and record.book not in self._books

    def _of_held_books(self, records: list[Record]) -> list[Record]:
        """Check the records about books that the mirror does not have: sequence numbers, settlements and busts.

        Returns the remaining records.
        """
        ends = [record for record in records if isinstance(record, Sequence)]
        is_sorted = records[-len(ends) :] == ends and _ascend([end.book for end in ends])
        _require(is_sorted, "the sequences of the books are not in order")
        held: list[Record] = []
        listed: set[str] = set()
        results: dict[str, int] = {}
        for record in records:
            event = _event_of(bytes(record.event)) if isinstance(record, Copied) else None
            if isinstance(event, InstrumentEvent):
                listed.add(event.symbol)
            if isinstance(event, SettlementEvent | TradeBroken) and not (
                event.symbol in listed or event.symbol in self.exchange.books
            ):
                _require(results.get(event.symbol, 0) < (event.sequence or 0), "the sequence of a book goes back")
                results[event.symbol] = event.sequence or 0
            elif not self._lacks_book_of(record):
                held.append(record)
        reached = sorted([end.sequence for end in ends if self._lacks_book_of(end)])
        for sequence in sorted(results.values(), reverse=True):
            _require(bool(reached) and sequence <= reached.pop(), "a result belongs to no book")
        return held

    def _follow(self, record: Record) -> None:
        if isinstance(record, Added):
            self._add(self._live_book(record.book), record.order_id, int(record.side), record.price, record.quantity)
        elif isinstance(record, Lowered):
            self._lower(record.order_id, record.quantity)
        elif isinstance(record, Traded):
            self._trade(self._live_book(record.book), record)
        elif isinstance(record, Copied):
            self._copy(bytes(record.event))
        else:
            self._writer.pass_over(self._book(record.book), record.sequence)

    def _book(self, place: int) -> OrderBook:
        _require(place in self._books, "a record names a book that does not exist, or has ended")
        return self._books[place]

    def _live_book(self, place: int) -> OrderBook:
        book = self._book(place)
        _require(book.phase != ENDED or book.symbol not in self._ended, "a record changes a book that has ended")
        return book

    def _order(self, book: OrderBook, order_id: int, side: int, price: int, quantity: int, time_in_force: int) -> Order:
        self._request.side, self._request.time_in_force = side, time_in_force
        return Order(
            order_id, self._account, self._request, book.listing, OrderTerms(price, quantity, NONE, NONE, NONE)
        )

    def _add(self, book: OrderBook, order_id: int, side: int, price: int, quantity: int) -> None:
        level = book.side_of(side).level_at(price)
        fits = product_fits(price, quantity, 0) and (level is None or level.has_room_for(quantity))
        if not fits or order_id in self._shown.orders:
            raise TapeBreachError(f"order {order_id} is in the book already, or is too large")
        if book.phase == TRADING and book.opposite_of(side).reaches(price):
            raise TapeBreachError(f"order {order_id} rests in {book.symbol}, though it can trade")
        order = self._shown.orders[order_id] = self._order(book, order_id, side, price, quantity, GTC)
        book.side_of(side).add(order)

    def _lower(self, order_id: int, quantity: int) -> None:
        order = self._shown.orders.get(order_id)
        if not isinstance(order, Order) or order.level is None or quantity >= order.leaves_quantity:
            raise TapeBreachError(f"order {order_id} is lowered, but the book does not show more of it")
        if quantity == 0:
            self.exchange.live_books[order.symbol].withdraw(order)
            self._shown.orders.pop(order_id)
        else:
            order.level.reduce(order, order.leaves_quantity - quantity)

    def _go_to(self, book: OrderBook, sequence: int, time: int) -> None:
        """Set the book's counters, so that its next event gets this sequence and time."""
        before: int = book.sequence  # Use `int`: when compiled, the attribute's type has only 64 bits.
        _require(before < sequence <= MAX_INTEGER, "the sequence of a book goes back")
        _require(0 <= time <= MAX_INTEGER, "a time is out of range")
        self._writer.pass_over(book, sequence - 1)
        if time != self._writer.time:
            self._writer.set_time(time)

    def _trade(self, book: OrderBook, trade: Traded) -> None:
        _require(trade.trade_id == self._writer.last_trade_id + 1, "the id of a trade is not the next one")
        _require(trade.auction is (book.phase != TRADING), "a trade does not fit the status of its book")
        _require(product_fits(trade.price, trade.quantity, 0), "a trade is too large")
        self._go_to(book, trade.sequence, trade.timestamp)
        side = int(trade.taker_side)
        if trade.auction:
            maker = self._in_uncross(book, trade, trade.maker_order_id, BUY + SELL - side)
            self._uncross(book, trade, maker, self._in_uncross(book, trade, trade.taker_order_id, side))
            return
        _require(trade.taker_order_id not in self._shown.orders, "the taker of a trade already rests in the book")
        first = first_at(book.opposite_of(side), trade.price)
        if first is not None and first.order_id != trade.maker_order_id:
            raise TapeBreachError(_passes(trade, first))
        if first is None or trade.quantity > first.leaves_quantity:
            raise TapeBreachError(f"trade {trade.trade_id} takes more than order {trade.maker_order_id} shows")
        taker = self._order(book, trade.taker_order_id, side, trade.price, trade.quantity, IOC)
        arrive(taker, book, self._shown, self._writer)

    def _in_uncross(self, book: OrderBook, trade: Traded, order_id: int, side: int) -> Order:
        """Return the order on one side of an auction trade, after checking its priority, price and quantity.

        An order that the book does not display is assumed to be a market order. Market orders have the highest
        priority, so nothing is checked for it.
        """
        order = self._shown.orders.get(order_id)
        if not isinstance(order, Order):
            return self._order(book, order_id, side, trade.price, trade.quantity, IOC)
        first = first_at(book.side_of(side), trade.price)
        if first is not None and first is not order:
            raise TapeBreachError(_passes(trade, first))
        if first is None or trade.quantity > order.leaves_quantity:
            raise TapeBreachError(f"order {order_id} does not accept the price or quantity of trade {trade.trade_id}")
        _require(product_fits(trade.price, trade.quantity, order.notional), "a trade is too large")
        return order

    def _uncross(self, book: OrderBook, trade: Traded, maker: Order, taker: Order) -> None:
        for order in (maker, taker):
            order.fill(trade.price, trade.quantity)
            if order.level is not None:
                order.level.trade(order, trade.quantity)
                after_fill(order, order.level, book.side_of(order.side), book, self._shown, self._writer)
        book.last_trade = trade.price
        self._writer.traded(book, maker, taker, trade.price, trade.quantity, in_auction=True)

    def _copy(self, raw: bytes) -> None:
        event = _event_of(raw)
        if not isinstance(
            event, InstrumentEvent | FeesEvent | AuctionEvent | SettlementEvent | ScheduleEvent | TradeBroken
        ):
            raise UnreadableTapeError(f"the tape has an event of the kind {event.kind.label}")
        may_follow_end = isinstance(event, SettlementEvent | TradeBroken)
        _require(may_follow_end or event.symbol not in self._ended, "an event changes a book that has ended")
        may_list = event.kind is EventKind.INSTRUMENT_ADDED or event.symbol in self.exchange.books
        if isinstance(event, InstrumentEvent) and event.kind is not EventKind.STATUS_CHANGED and may_list:
            self._list(event.instrument)
        book = self.exchange.books.get(event.symbol)
        if book is None:
            raise TapeBreachError("an event names a book that does not exist, or has ended")
        self._go_to(book, event.sequence or 0, event.timestamp)
        self._writer.book_event(int(event.kind), book, *decode_plain(raw)[_AFTER_PLACE:])
        if isinstance(event, InstrumentEvent):
            book.change_status(int(event.status))
            if book.phase == TRADING and book.bids.best is not None and book.asks.reaches(book.bids.best.price):
                raise TapeBreachError(f"{book.symbol} begins to trade while its book is crossed")
        elif isinstance(event, FeesEvent):
            self._list(book.instrument._replace(maker_fee=event.maker_fee, taker_fee=event.taker_fee))
        elif isinstance(event, AuctionEvent) and event.kind == INDICATIVE_CHANGED:
            book.indication = Indication(event.price, event.quantity, event.imbalance_quantity, event.imbalance_side)
        elif isinstance(event, SettlementEvent) and book.listing.contract is not None:
            book.listing.contract.settlement_price = event.price
        elif isinstance(event, TradeBroken):
            self._break(book, event)

    def _break(self, book: OrderBook, event: TradeBroken) -> None:
        adjustments, trade_id, last_id = self.exchange.adjustments, event.trade_id, event.last_trade_id
        newest_id: int = self._writer.last_trade_id
        # Look at the trades that are not busted. Unlike `book.trades`, `book.standing` includes the current entry.
        prices = book.standing.prices(book.phase)
        stands = 0 < trade_id <= newest_id and adjustments.of_trade(trade_id) is None
        _require(stands, f"trade {trade_id} is taken back twice, or has not happened")
        fits = prices.get(trade_id, event.price) == event.price and _may_have(
            book, trade_id, event.price, event.quantity
        )
        _require(fits, f"trade {trade_id} is taken back with other terms than it had")
        record = AdjustmentRecord(len(adjustments.records) + 1, AdjustmentType.TRADE, event.timestamp)
        adjustments.add(record._replace(symbol=book.symbol, trade_id=trade_id))
        book.standing.remove(trade_id, book.phase)
        price = NONE if event.last_price is None else event.last_price
        if last_id is None:
            fits = event.last_price is None or event.last_price == book.last_price
        else:
            stands = 0 < last_id <= newest_id and adjustments.of_trade(last_id) is None
            fits = stands and prices.get(last_id, price) == price and _may_have(book, last_id, price, None)
        own_id: int = book.standing.last_id
        _require(
            fits and (own_id <= self._sure_after or own_id == last_id),
            f"the last price of {book.symbol} is not that of the last trade that stands",
        )
        book.last_trade, book.has_broken_trades = price, True
        self._sure_after = min(self._sure_after, newest_id)

    def _list(self, instrument: Instrument) -> OrderBook:
        """Add or update an instrument, and return its book. That book matches without checking limits or money."""
        exchange, symbol = self.exchange, instrument.symbol
        decimals = (instrument.price_decimals, instrument.quantity_decimals)
        _require(0 <= min(decimals) <= max(decimals) <= MAX_DECIMALS, "an instrument has too many decimals")
        _require(SYMBOL_PATTERN.fullmatch(symbol) is not None, "a symbol is not valid")
        if symbol not in exchange.books:
            self._books[self._count] = exchange.open_book(Instrument(symbol, 0, 0, 1, 1), self._count)
            self._count += 1
        listing = exchange.books[symbol].listing
        listing.instrument = instrument
        if instrument.is_contract and not listing.is_contract:
            listing.is_contract, listing.contract = True, Contract(instrument, 0)
        return exchange.books[symbol]


def _may_have(book: OrderBook, trade_id: int, price: int, quantity: int | None) -> bool:
    """Whether this trade may have happened in the book. O(log trades).

    The book keeps only its recent trades. The trade must match one of them, unless its id lies outside their range of
    ids.
    """
    place = bisect_left(book.trades, trade_id, key=lambda item: decode_trade(item).trade_id)
    if place < len(book.trades) and (trade := decode_trade(book.trades[place])).trade_id == trade_id:
        return trade.price == price and (quantity is None or quantity == trade.quantity)
    return place in (0, len(book.trades)) and 0 <= price <= MAX_INTEGER


def _event_of(raw: bytes) -> Event:
    try:
        return decode_events(raw, 1)[0]
    except (ValueError, TypeError, LookupError) as error:
        raise UnreadableTapeError(f"an event of the tape cannot be read: {error}") from error


def _trade_of(book: OrderBook, log_index: int, trade: Traded) -> Trade:
    return Trade(
        EventKind.TRADE,
        book.symbol,
        trade.sequence,
        log_index,
        trade.timestamp,
        trade.trade_id,
        trade.price,
        trade.quantity,
        trade.maker_order_id,
        _NOBODY,
        _NOBODY,
        trade.taker_order_id,
        _NOBODY,
        _NOBODY,
        trade.taker_side,
        trade.auction,
    )


def _passes(trade: Traded, first: Order) -> str:
    return f"trade {trade.trade_id} passes order {first.order_id}, which is first in line in {first.symbol}"


def _difference(records: list[Record], own_tape: bytes) -> str:
    own: list[Record] = decode_tape(own_tape) if own_tape else []
    for told, written in zip(records, own, strict=False):
        if told != written:
            return f"the tape has {told}, but the book leads to {written}"
    return "the tape has other records than the books lead to"
