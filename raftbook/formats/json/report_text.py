# Compiled with mypyc.
"""Converts the bytes of events, orders and reports to JSON text in one pass.

The engine has written the bytes (vocabulary/event_bytes.py). shapes.py says how each field looks in JSON. Symbols,
accounts and origins need no escaping, since their patterns allow no special characters.
"""

from collections.abc import Mapping
from typing import Final, final

import msgspec
from librt.strings import BytesWriter, read_i64_le
from mypy_extensions import i64

from raftbook.formats.json.numbers import average_units, decimal_text
from raftbook.formats.json.pieces import NO_PIECE, Piece, escaped, write_decimal, write_whole
from raftbook.formats.json.shapes import (
    ANY_INTEGER,
    AVERAGED,
    BOUND,
    COMMAND_SHAPES,
    DETAIL,
    ESCAPED,
    EVENT_SHAPES,
    FEE,
    FILLED,
    FLAG,
    HIDDEN,
    INLINE,
    INTEGER,
    ITEMS,
    JOINED,
    LINES,
    NESTED,
    NOT_AFTER,
    NUMBER,
    ORDERS,
    PEAK,
    PRICE,
    SHAPES,
    SYMBOL,
    TEXT,
    TEXTS,
    WORD,
    WORDS,
    Shape,
)
from raftbook.formats.json.typed.schedule_items import write_items
from raftbook.vocabulary.codes import NEW_ORDER, NONE, SELL
from raftbook.vocabulary.commands import NO_QUANTITY, NewOrder
from raftbook.vocabulary.event_bytes import are_orders, decode_plain, encode_plain
from raftbook.vocabulary.events import OrderState, Rejection, SessionRejection, TransferListEvent, place_of
from raftbook.vocabulary.execution import APART, Execution
from raftbook.vocabulary.readers.cursor import Cursor
from raftbook.vocabulary.records import (
    AccountRecord,
    AdjustmentRecord,
    AssetRecord,
    BalanceRecord,
    HoldRecord,
    Instrument,
    KeyRecord,
    Leg,
    PositionRecord,
    Schedule,
)
from raftbook.vocabulary.types import FEE_DECIMALS, MAX_INTEGER, PERCENT_DECIMALS, EventKind, Reason

_LABELS: Final = [b""] + [f'{{"event":"{kind.label}"'.encode() for kind in EventKind]

_encode_json: Final = msgspec.json.encode
_SLOTS: Final = 4_093
"""The number of slots, a prime, in a hash table that caches JSON fragments of orders.

Instruments with the same decimals and price floor share one table.
"""


def _write_average(out: BytesWriter, notional: int, quantity: int, decimals: int) -> None:
    units, places = average_units(notional, quantity, decimals)
    out.write(b',"average_price":"')
    _write_number(out, units, places)


def _write_number(out: BytesWriter, units: int, decimals: int) -> None:
    """Writes a decimal of any sign and size, and its closing quote."""
    if 0 <= units <= MAX_INTEGER:
        write_decimal(out, units, decimals)
    else:
        out.write(decimal_text(units, decimals).encode())
    out.append(34)


@final
class EventText(Cursor):
    """Converts encoded events and orders to JSON. It reads `raw` from offset `at`, and writes to `out`.

    It caches the JSON that is likely to be needed again: the symbol, the log index and time, and the last order, which
    a report contains twice.
    """

    __slots__ = (
        "_accepted_head",
        "_decimals",
        "_floor",
        "_hold",
        "_instrument_count",
        "_instruments",
        "_log_index",
        "_names_symbol",
        "_not_after",
        "_order_amounts",
        "_order_at",
        "_order_end",
        "_order_name",
        "_order_symbol",
        "_order_terms",
        "_origin",
        "_pieces",
        "_place",
        "_reason",
        "_rejected_head",
        "_scratch",
        "_symbol",
        "_time",
        "is_duplicate",
        "out",
        "own_out",
    )

    def __init__(self) -> None:
        super().__init__()
        self.out = self.own_out = BytesWriter()
        self._scratch = BytesWriter()
        self._origin: str | None = None
        """The origin of the last report."""
        self._accepted_head = self._rejected_head = b""
        """The cached JSON with which an accepted or a rejected report of `_origin` begins."""
        self._reason = b""
        """The reason and the detail of the last refusal, as JSON."""
        self._hold = b""
        """The hold of the last event that had one, as a member of a JSON object."""
        self.is_duplicate = False
        """Whether the last event answers a repeated submission."""
        self._not_after: int = 0
        """The `not_after` of the refused command, or 0 if it has none."""
        self._instruments: Mapping[str, Instrument] = {}
        self._instrument_count = 0
        self._symbol = NO_PIECE
        self._names_symbol = True
        """Whether to write the next symbol. A record inside an event omits its symbol if the event already has it."""
        self._decimals = bytes(AVERAGED + 1)
        """The number of decimals for each kind of number."""
        self._floor: i64 = 0
        self._pieces = _pieces_for(self._decimals, 0)
        self._log_index: i64 = NONE
        self._time: i64 = NONE
        self._place = NO_PIECE
        """The cached log index and time, which are the same for all events of an entry."""
        # The order that was read last: its offsets in `raw`, and its JSON.
        self._order_at: i64 = NONE
        self._order_end: i64 = 0
        self._order_name = self._order_symbol = self._order_terms = self._order_amounts = b""

    def begin(self, out: BytesWriter, instruments: Mapping[str, Instrument]) -> None:
        """Starts a new JSON text, which is appended to `out`."""
        self.out = out
        self._reason = self._hold = b""
        self.is_duplicate = False
        self._names_symbol = True
        if instruments is not self._instruments or len(instruments) != self._instrument_count:
            self._instruments = instruments
            self._instrument_count = len(instruments)
            self._symbol = NO_PIECE

    def read(self, raw: bytes, at: i64) -> None:
        """Switches the input to `raw`, starting at `at`."""
        self.raw = raw
        self.at = at
        self._order_at = NONE

    def _read_symbol(self) -> None:
        at = self.at
        if self._symbol.stands_at(self.raw, at):
            self.at = at + self._symbol.size
            return
        symbol = self.next_text()
        self._symbol = Piece(self.raw[at : self.at], 1, b',"symbol":"' + symbol + b'"')
        instrument = self._instruments.get(symbol.decode())
        # An unknown symbol occurs only in a refusal, which needs no decimals from an instrument.
        if instrument is not None:
            prices, quantities = instrument.price_decimals, instrument.quantity_decimals
            notionals = prices + quantities
            self._decimals = bytes(
                (0, 0, prices, quantities, quantities, notionals, PERCENT_DECIMALS, quantities, notionals)
            )
            self._floor = instrument.floor
            self._pieces = _pieces_for(self._decimals, self._floor)

    # Methods that write JSON.

    def event(self) -> None:
        """Writes the next event."""
        out = self.out
        length = self.next_length()
        number = self.next_integer()
        out.write(_LABELS[number])
        shape = EVENT_SHAPES[number]
        self._names_symbol = True
        if shape.place_index > 1:  # This kind of event may have a symbol and a sequence before its log index and time.
            if self.next_is_set():
                self._read_symbol()
                out.write(self._symbol.text)
                self._names_symbol = False
            sequence = self.next_integer()
            if sequence != NONE:
                out.write(b',"sequence":')
                write_whole(out, sequence)
        if self._place.stands_at(self.raw, self.at):
            self.at += self._place.size
        else:
            self._set_place(self.next_integer(), self.next_integer())
        out.write(self._place.text)
        if shape is _REFUSAL:
            self._refusal()
        elif shape is _OF_SESSION:
            self._reason = b',"reason":"' + self.next_text() + b'"'
            out.write(self._reason)
        else:
            self._fields(out, shape, shape.place_index + 2, length)
            if shape is _LIST_DONE:
                self._hold = b""  # A list may change several holds, and its copy shows none.
        out.append(125)

    def _set_place(self, log_index: i64, time: i64) -> None:
        self._log_index = log_index
        self._time = time
        raw = encode_plain(log_index) + encode_plain(time)
        self._place = Piece(raw, 2, b',"log_index":%d,"timestamp":%d' % (log_index, time))

    def report(self, origin: str, origin_sequence: i64, execution: Execution) -> None:
        """Writes a report. The events of `execution` must be bytes."""
        out, result = self.out, execution.result
        assert result is not None
        if origin != self._origin:
            self._origin = origin
            self._accepted_head = b'{"status":"accepted","origin":"%b","origin_sequence":' % origin.encode()
            self._rejected_head = self._accepted_head.replace(b"accepted", b"rejected", 1)
        out.write(self._accepted_head if execution.accepted else self._rejected_head)
        write_whole(out, origin_sequence)
        if execution.log_index != self._log_index or execution.timestamp != self._time:
            self._set_place(execution.log_index, execution.timestamp)
        out.write(self._place.text)
        if execution.order_at <= APART:
            self.read(result.orders, APART - execution.order_at)
            if are_orders(self.raw, self.at):
                self._orders()
            else:
                self.order(_ORDER_MEMBER)
            self.read(result.events, execution.first)
        else:
            self.read(result.events, execution.order_at)
            if execution.order_at == NONE:
                out.write(b',"order":null')
            else:
                self.order(_ORDER_MEMBER)
            self.at = execution.first
        out.write(b',"events":[')
        while self.at < execution.end:
            if self.at > execution.first:
                out.append(44)
            self.event()
        out.append(93)
        out.write(self._hold)
        if not execution.accepted:
            out.write(self._reason)
        if self.is_duplicate:
            out.write(b',"duplicate":true')
        out.append(125)

    def order(self, opening: bytes) -> None:
        """Writes the next order as a JSON object. `opening` is written first, and must end with the opening brace."""
        self._read_order()
        out = self.out
        out.write(opening)
        out.write(self._order_name)
        out.write(self._order_symbol)
        out.write(self._order_terms)
        out.write(self._order_amounts)
        out.append(125)

    def _orders(self) -> None:
        """Writes the orders of a list."""
        self.out.write(b',"orders":[')
        for place in range(self.next_length()):
            self.order(b",{" if place else b"{")
        self.out.append(93)

    def _read_order(self) -> None:
        """Reads the next order, and builds its JSON unless it is the order that was read last."""
        if self.at != self._order_at:
            out, raw = self._scratch, self.raw
            self._order_at = self.at
            length = self.next_length()
            out.truncate(0)
            out.write(b'"order_id":')
            write_whole(out, self.next_integer())
            out.write(b',"client_order_id":"')
            out.write(escaped(self.next_text()))
            out.write(b'","account":"')
            self.copy_next_text(out)
            out.append(34)
            self._order_name = out.getvalue()
            self._read_symbol()
            self._order_symbol = self._symbol.text
            # The JSON is cached in two parts: the terms (side up to price) and the amounts (the fields after the
            # price). Eight raw bytes serve as each part's hash: the eight that end with the price, and the eight after
            # it.
            end = self.end_of_values(_PRICE_AT - _SIDE_AT, 1)
            slot = read_i64_le(raw, end - 8) % _SLOTS + self.peek_word()
            self._order_terms = self._piece(_SIDE_AT, _PRICE_AT + 1, slot)
            self._order_amounts = self._piece(_PRICE_AT + 1, length, read_i64_le(raw, end) % _SLOTS)
            self._order_end = self.at
        self.at = self._order_end

    def _piece(self, first: i64, end: i64, slot: i64) -> bytes:
        """Returns the JSON of an order's fields in `range(first, end)`.

        It is cached, since these values repeat often.
        """
        begin, piece = self.at, self._pieces[slot]
        if piece.count == end - first and piece.stands_at(self.raw, begin):
            self.at = begin + piece.size
            return piece.text
        self._scratch.truncate(0)
        self._fields(self._scratch, _ORDER, first, end)
        text = self._scratch.getvalue()
        self._pieces[slot] = Piece(self.raw[begin : self.at], end - first, text)
        return text

    def record(self, shape: Shape) -> None:
        """Writes the fields of the next record, each with a leading comma."""
        self._fields(self.out, shape, 0, self.next_length())

    def _fields(self, out: BytesWriter, shape: Shape, first: i64, end: i64) -> None:
        """Writes the fields in `range(first, end)`, each with a leading comma."""
        names, kinds = shape.names, shape.kinds
        index, follows_value = first, False
        filled: i64 = 0
        while index < end:
            kind: i64 = kinds[index]
            if AVERAGED < kind < WORD:
                unset = self.skip_unset(end - index)
                if unset > 0:
                    index += unset
                    follows_value = False
                    continue
                if kind == TEXT:
                    out.write(names[index])
                    self.copy_next_text(out)
                    out.append(34)
                else:
                    self._field(out, shape, names[index], kind)
            else:
                value = self.next_integer()
                if value == NONE:
                    index += 1
                    follows_value = False
                    continue
                if kind >= WORD:
                    while kinds[index + 1] == JOINED:
                        value = value << 3 | self.next_integer()
                        index += 1
                    out.write(WORDS[kind - WORD][value])
                elif kind == INTEGER:
                    out.write(names[index])
                    write_whole(out, value)
                elif self._floor != 0 and kind in (PRICE, AVERAGED):
                    self._from_floor(out, names[index], kind, value, filled)
                elif kind != PEAK or follows_value:
                    out.write(names[index])
                    write_decimal(out, value, self._decimals[kind])
                    out.append(34)
                    if kind == FILLED:
                        filled = value
                    elif kind == AVERAGED and filled > 0:
                        _write_average(out, value, filled, self._decimals[PRICE])
            index += 1
            follows_value = True

    def _from_floor(self, out: BytesWriter, name: bytes, kind: i64, value: int, filled: int) -> None:
        """Writes a contract's price, or the notional of the quantity `filled`.

        The engine stores both relative to the contract's floor price, so the floor is added back.
        """
        floor: int = self._floor
        real = value + (floor if kind == PRICE else floor * filled)
        out.write(name + decimal_text(real, self._decimals[kind]).encode() + b'"')
        if kind == AVERAGED and filled > 0:
            _write_average(out, real, filled, self._decimals[PRICE])

    def _field(self, out: BytesWriter, shape: Shape, name: bytes, kind: i64) -> None:  # noqa: PLR0915
        """Writes a field of a kind that `_fields` does not handle itself."""
        if kind == SYMBOL:
            self._read_symbol()
            if self._names_symbol:
                out.write(self._symbol.text)
        elif kind == INLINE:
            if shape.second is _ORDER:
                self._read_order()
                out.append(44)
                out.write(self._order_name)
                out.write(self._order_terms)
                out.write(self._order_amounts)
            else:
                assert shape.second is not None
                self.record(shape.second)
        elif kind == ESCAPED:
            out.write(name)
            out.write(escaped(self.next_text()))
            out.append(34)
        elif kind == FLAG:
            self.next_flag()
            out.write(name)
            out.write(b"true")
            self.is_duplicate = name == _DUPLICATE
        elif kind == ANY_INTEGER:
            out.write(name)
            out.write(b"%d" % self.next_any_integer())
        elif kind == NUMBER:
            self.next_length()
            out.write(name)
            mantissa = self.next_any_integer()
            _write_number(out, mantissa, self.next_integer())
        elif kind in (FEE, BOUND):
            out.write(name)
            _write_number(out, self.next_any_integer(), FEE_DECIMALS if kind == FEE else self._decimals[PRICE])
        elif kind == ITEMS:
            out.write(name + self._items(name[2:-2].decode()))
        elif kind == NESTED and name == _LEGS:
            out.write(name + b"[" + b",".join([self._nested(_LEG) for _ in range(self.next_length())]) + b"]")
        elif kind == NESTED:
            self._hold = name + self._nested(_HOLD)
            out.write(self._hold)
        elif kind == HIDDEN:
            self.next_any_integer()
        elif kind == LINES:
            out.write(name + _encode_json(self.next_text().decode()))
        elif kind == NOT_AFTER:
            self._not_after = self.next_any_integer()
        elif kind == DETAIL:
            # Skip the detail of a Malformed command, since the refusal has the same text as its own detail.
            self.next_text()
        elif kind == ORDERS:
            out.write(name)
            self._refused_orders(out)
        else:
            assert kind == TEXTS, "refusals are written by themselves"
            out.write(name)
            self._texts(out)

    def _nested(self, shape: Shape) -> bytes:
        fields = BytesWriter()
        self._fields(fields, shape, 0, self.next_length())
        return b"{" + fields.getvalue()[1:] + b"}"

    def _items(self, field: str) -> bytes:
        return _encode_json(write_items(field, decode_plain(self.next_values(1))))

    def _texts(self, out: BytesWriter) -> None:
        left = self.next_length()
        separator = 91
        if left == 0:
            out.append(separator)
        while left > 0:
            left -= 1
            out.append(separator)
            out.append(34)
            self.copy_next_text(out)
            out.append(34)
            separator = 44
        out.append(93)

    def _new_order(self, out: BytesWriter, first: i64, end: i64) -> None:
        """Like `_fields`, for a new order. It omits the quantity if the order has none."""
        self._fields(out, COMMAND_SHAPES[NEW_ORDER], first, _QUANTITY_AT)
        first = _QUANTITY_AT
        if _NO_QUANTITY.stands_at(self.raw, self.at):
            self.at += _NO_QUANTITY.size
            first += 1
        self._fields(out, COMMAND_SHAPES[NEW_ORDER], first, end)

    def _refused_orders(self, out: BytesWriter) -> None:
        """Writes the orders of a refused list, without the list's symbol and account."""
        for place in range(self.next_length()):
            length = self.next_length()
            self.next_values(_NAME_AT)
            fields = BytesWriter()
            self._new_order(fields, _NAME_AT, length)
            out.write((b",{" if place else b"[{") + fields.getvalue()[1:] + b"}")
        out.append(93)

    def _refusal(self) -> None:
        """Writes the fields of a refused command, and the reason for the refusal."""
        out = self.out
        length = self.next_length()
        number = self.next_integer()
        self._not_after = 0
        if number == NEW_ORDER and length >= _WITH_SPEND:
            self._new_order(out, 0, length - 1)
        else:
            self._fields(out, COMMAND_SHAPES[number], 0, length - 1)
        self._read_reason(is_command=number != 0)
        out.write(b',"status":"rejected"')
        out.write(self._reason)
        if self.next_is_set():
            self.order(_ORDER_MEMBER)
        self.is_duplicate = self.next_flag()
        if self.is_duplicate:
            out.write(_DUPLICATE)
            out.write(b"true")

    def _read_reason(self, *, is_command: bool) -> None:
        """Reads the reason and the detail of a refusal, and stores their JSON in `_reason`."""
        end = self.end_of_values(0, 2)
        raw = self.raw[self.at : end]
        text = _REASONS.get(raw)
        if text is None:
            reason = self.next_text()
            detail = self.next_text().decode() if self.next_is_set() else ""
            is_late = reason in _TIMES_PASSED
            if is_late and is_command:
                detail = words_of_lateness(reason.decode(), detail, self._time, self._not_after)
            text = b',"reason":"' + reason + b'"' + (b',"detail":' + _encode_json(detail) if detail else b"")
            if not is_late and len(_REASONS) < _MOST_REASONS:
                _REASONS[raw] = text
        self.at = end
        self._reason = text


_ORDER: Final = SHAPES[OrderState]
_HOLD: Final = SHAPES[HoldRecord]
_LEG: Final = SHAPES[Leg]
_LIST_DONE: Final = SHAPES[TransferListEvent]
_LEGS: Final = b',"legs":'
_SIDE_AT: Final = place_of(OrderState, "side")
_PRICE_AT: Final = place_of(OrderState, "price")
_ORDER_MEMBER: Final = b',"order":{'
_PIECES: Final[dict[tuple[bytes, int], list[Piece]]] = {}
"""The hash tables of cached JSON fragments of orders, keyed by an instrument's decimals and its floor price."""
_MOST_KINDS_OF_PIECES: Final = 1_000
_REASONS: Final[dict[bytes, bytes]] = {}
"""Caches the JSON of a reason and its detail, keyed by their bytes."""
_MOST_REASONS: Final = 1_000
_REFUSAL: Final = SHAPES[Rejection]
_OF_SESSION: Final = SHAPES[SessionRejection]
_DUPLICATE: Final = b',"duplicate":'
_NAME_AT: Final = NewOrder._fields.index("client_order_id")
_QUANTITY_AT: Final = NewOrder._fields.index("quantity")
_NO_QUANTITY: Final = Piece(encode_plain(NO_QUANTITY), 1, b"")
_WITH_SPEND: Final = 2 + NewOrder._fields.index("spend")
"""An encoded new order can have the field `spend` only if its array is at least this long.

The length includes the command's type, which is the first element.
"""
_TIMES_PASSED: Final = (Reason.EXPIRED.value.encode(), Reason.SUBMISSION_EXPIRED.value.encode())


def _pieces_for(decimals: bytes, floor: int) -> list[Piece]:
    pieces = _PIECES.get((decimals, floor))
    if pieces is None:
        if len(_PIECES) >= _MOST_KINDS_OF_PIECES:
            _PIECES.clear()
        pieces = _PIECES[decimals, floor] = [NO_PIECE] * (_SLOTS + SELL)
    return pieces


def words_of_lateness(reason: str, detail: str, log_time: int, not_after: int) -> str:
    """Returns the `detail` for a command that was refused because its time limit or its expiry time had passed.

    The text includes the log time, since the client's clock may differ from it.
    """
    if reason == Reason.EXPIRED:
        return f"{detail} (log time was {log_time})"
    late_s = (log_time - not_after) / 1e9
    return (
        f"{detail}{'; ' if detail else ''}"
        f"it was not executed in time: log time was {log_time}, {late_s:.3f} s past not_after {not_after}. It may "
        "have waited for a leader, or while very many orders ended or traded; send it again if you still want it. If "
        "nothing delayed it, the clock by which not_after was set is slow: set it, or send valid_for_s"
    )


# --- Whole documents -------------------------------------------------------------------------------------------------

_SPARE: Final = [EventText() for _ in range(4)]
"""A pool of idle writers. A reused writer still has its allocated buffers and its cached symbol.

One writer would be enough unless two threads write at once. The pool has four so that `pop` does not empty the list,
since Python would then free and reallocate the list's memory on every use.
"""


def _spare() -> EventText:
    try:
        return _SPARE.pop()
    except IndexError:
        return EventText()


def _begin(instruments: Mapping[str, Instrument], raw: bytes) -> EventText:
    text = _spare()
    text.own_out.truncate(0)
    text.begin(text.own_out, instruments)
    text.read(raw, 0)
    return text


def _end(text: EventText) -> bytes:
    written = text.out.getvalue()
    _SPARE.append(text)
    return written


def event_text(raw: bytes, instruments: Mapping[str, Instrument]) -> bytes:
    """Converts an event to JSON. `raw` comes from the engine or from `encode_event`. O(size)."""
    text = _begin(instruments, raw)
    text.event()
    return _end(text)


def order_text(raw: bytes, instruments: Mapping[str, Instrument]) -> bytes:
    """An order as JSON, from the bytes of an OrderState. O(1)."""
    text = _begin(instruments, raw)
    text.order(b"{")
    return _end(text)


def record_text(
    record: Instrument
    | KeyRecord
    | AccountRecord
    | AdjustmentRecord
    | AssetRecord
    | BalanceRecord
    | HoldRecord
    | PositionRecord
    | Schedule,
    instruments: Mapping[str, Instrument],
) -> bytes:
    """A record as JSON. O(1)."""
    text = _begin(instruments, encode_plain(record))
    text.record(SHAPES[type(record)])
    return b"{" + _end(text)[1:] + b"}"


def report_text(origin: str, origin_sequence: int, execution: Execution, instruments: Mapping[str, Instrument]) -> str:
    """Like `report_bytes`, as a string."""
    return report_bytes(origin, origin_sequence, execution, instruments).decode()


def report_bytes(
    origin: str, origin_sequence: int, execution: Execution, instruments: Mapping[str, Instrument]
) -> bytes:
    """The report of a submission that was executed, as JSON in UTF-8. O(events)."""
    text = _begin(instruments, b"")
    text.report(origin, origin_sequence, execution.as_bytes())
    return _end(text)


def write_report(out: BytesWriter, execution: Execution, instruments: Mapping[str, Instrument]) -> None:
    """Like `report_bytes`, but appends to `out`."""
    text = _spare()
    text.begin(out, instruments)
    text.report(execution.origin, execution.sequence, execution.as_bytes())
    text.out = text.own_out
    _SPARE.append(text)
