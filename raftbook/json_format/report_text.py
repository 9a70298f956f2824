"""Events, orders and reports as JSON text, made from their bytes in one pass.

The engine has written the bytes (vocabulary/event_bytes.py). shapes.py says how each field looks in JSON. Symbols,
accounts and origins need no escapes, since their patterns allow no such character.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import msgspec
from librt.strings import (
    BytesWriter,
    read_i32_be,
    read_i32_le,
    read_i64_be,
    read_i64_le,
    write_i32_le,
    write_i64_le,
)

from raftbook.json_format.numbers import average_units, decimal_text
from raftbook.json_format.shapes import (
    ANY_INTEGER,
    AVERAGED,
    COMMAND_SHAPES,
    DETAIL,
    ESCAPED,
    EVENT_SHAPES,
    FEE,
    FILLED,
    FLAG,
    INLINE,
    INTEGER,
    JOINED,
    NOT_AFTER,
    NUMBER,
    PRICE,
    SHAPES,
    SYMBOL,
    TEXT,
    TEXTS,
    TIP,
    WORD,
    WORDS,
    Shape,
)
from raftbook.vocabulary.codes import NEW_ORDER, NONE
from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.event_bytes import FALSE, NIL, TRUE, after_fields, encode_plain
from raftbook.vocabulary.events import OrderState, Rejection
from raftbook.vocabulary.types import FEE_DECIMALS, MAX_DECIMALS, MAX_INTEGER, PERCENT_DECIMALS, EventKind, Reason

if TYPE_CHECKING:
    from collections.abc import Mapping

    from mypy_extensions import i64

    from raftbook.vocabulary.execution import Execution
    from raftbook.vocabulary.records import AccountRecord, AssetRecord, BalanceRecord, Instrument, KeyRecord

_LABELS: Final = [b""] + [f'{{"event":"{kind.label}"'.encode() for kind in EventKind]

_WHOLE: Final = [b"%d" % number for number in range(10_000)]
_FOUR_DIGITS: Final = b"".join([b"%04d" % number for number in range(10_000)])
_SCALES: Final = [10**decimals for decimals in range(MAX_DECIMALS + 1)]
_encode_json: Final = msgspec.json.encode
_NO_BYTES: Final = b"\xc1"
"""No event has this byte where a field begins."""


def write_whole(out: BytesWriter, number: i64) -> None:
    """A number that is not negative."""
    if number < 10:
        digit: int = 48 + number
        out.append(digit)
    elif number < 10_000:
        out.write(_WHOLE[number])
    else:
        above = number // 10_000
        write_whole(out, above)
        write_i32_le(out, read_i32_le(_FOUR_DIGITS, 4 * (number - above * 10_000)))


def _write_digits(out: BytesWriter, number: i64, digits: i64) -> None:
    """Exactly so many digits."""
    if digits > 4:
        above = number // 10_000
        _write_digits(out, above, digits - 4)
        number -= above * 10_000
        digits = 4
    end = 4 * number + 4
    out.write(_FOUR_DIGITS[end - digits : end])


def write_decimal(out: BytesWriter, units: i64, decimals: i64) -> None:
    """`units` of 10**-`decimals`, with exactly that many decimals."""
    if decimals == 0:
        write_whole(out, units)
    elif decimals > MAX_DECIMALS:
        out.write(b"0.")  # With more than 18 decimals, every 64-bit integer is below one.
        _write_digits(out, units, decimals)
    else:
        scale: i64 = _SCALES[decimals]
        whole = units // scale
        write_whole(out, whole)
        out.append(46)
        _write_digits(out, units - whole * scale, decimals)


def _write_average(out: BytesWriter, notional: int, quantity: int, decimals: int) -> None:
    units, places = average_units(notional, quantity, decimals)
    out.write(b',"average_price":"')
    if units <= MAX_INTEGER:
        write_decimal(out, units, places)
    else:
        out.write(decimal_text(units, places).encode())
    out.append(34)


@final
class EventText:
    """Reads `raw` from `at` on, and writes it to `out` as JSON.

    It remembers what the next text probably needs again: the symbol, the place in the log, and the order. A report
    tells its order twice.
    """

    __slots__ = (
        "_decimals",
        "_instrument_count",
        "_instruments",
        "_known",
        "_log_index",
        "_names_symbol",
        "_not_after",
        "_order_at",
        "_order_end",
        "_order_name",
        "_order_out",
        "_order_symbol",
        "_order_terms",
        "_place",
        "_place_bytes",
        "_symbol",
        "_symbol_text",
        "_time",
        "at",
        "is_duplicate",
        "origin",
        "origin_text",
        "out",
        "raw",
        "refusal",
    )

    def __init__(self) -> None:
        self.out = BytesWriter()
        self.raw = b""
        self.at: i64 = 0
        self.origin = ""
        """That of the last report, and below the JSON that names it."""
        self.origin_text = b""
        self.refusal = b""
        """The reason and the detail of the last refusal, as JSON."""
        self.is_duplicate = False
        """Whether the last event answers a repeated submission."""
        self._not_after: int = 0
        """That of the refused command, 0 without one."""
        self._instruments: Mapping[str, Instrument] = {}
        self._instrument_count = 0
        # The last symbol: as events have it, and as JSON.
        self._symbol = b""
        self._symbol_text = b""
        self._names_symbol = True
        """Whether the next symbol is written. A record in an event leaves it out if the event has it."""
        self._decimals = bytes(AVERAGED + 1)
        """How many decimals a number has, by its kind."""
        self._known: dict[bytes, bytes] = {}
        """The JSON of numbers and words of orders with these decimals, by their bytes."""
        self._log_index: i64 = NONE
        self._time: i64 = NONE
        self._place = b""
        """Log index and time as JSON, and below as events have them. All events of an entry have the same."""
        self._place_bytes = _NO_BYTES
        # The last order: its place in `raw`, and its JSON before and after the symbol.
        self._order_at: i64 = NONE
        self._order_end: i64 = 0
        self._order_out = BytesWriter()
        self._order_name = b""
        self._order_symbol = b""
        self._order_terms = b""

    def begin(self, instruments: Mapping[str, Instrument]) -> None:
        """Starts a new text."""
        self.out.truncate(0)
        self.refusal = b""
        self.is_duplicate = False
        self._names_symbol = True
        if instruments is not self._instruments or len(instruments) != self._instrument_count:
            self._instruments = instruments
            self._instrument_count = len(instruments)
            self._symbol = b""

    def read(self, raw: bytes, at: i64) -> None:
        """Goes on with other bytes."""
        self.raw = raw
        self.at = at
        self._order_at = NONE

    # The bytes.

    def _integer(self) -> i64:
        raw, at = self.raw, self.at
        value: i64 = raw[at]
        if value < 0x80:
            self.at = at + 1
        elif value == 0xCC:
            value = raw[at + 1]
            self.at = at + 2
        elif value == 0xCD:
            value = raw[at + 1]
            value = value << 8 | raw[at + 2]
            self.at = at + 3
        elif value == 0xCE:
            signed: int = read_i32_be(raw, at + 1)
            value = signed & 0xFFFF_FFFF
            self.at = at + 5
        else:
            assert value == 0xCF, "an integer from 0 to 2**63 - 1"
            value = read_i64_be(raw, at + 1)
            self.at = at + 9
        return value

    def _any_integer(self) -> int:
        """As `_integer`, but also below zero and from 2**63 on. Programs that use the engine directly may send such."""
        raw, at = self.raw, self.at
        first: int = raw[at]
        if first < 0xCF:
            return self._integer()
        if first >= 0xE0:
            self.at = at + 1
            return first - 0x100
        end = at + 1 + (1 << (first & 3))
        self.at = end
        return int.from_bytes(raw[at + 1 : end], "big", signed=first != 0xCF)

    def _text_size(self) -> i64:
        """Reads the head of a text."""
        raw, at = self.raw, self.at
        size: i64 = raw[at] - 0xA0
        self.at = at + 1
        if size >= 32:
            size = raw[at + 1]
            self.at = at + 2
            if raw[at] == 0xDA:
                size = size << 8 | raw[at + 2]
                self.at = at + 3
        return size

    def _text(self) -> bytes:
        size = self._text_size()
        begin = self.at
        self.at = begin + size
        return self.raw[begin : begin + size]

    def _copy_text(self, out: BytesWriter) -> None:
        """The next text, with the quote at its end."""
        size = self._text_size()
        raw, begin = self.raw, self.at
        self.at = begin + size
        if size <= 8 and begin + 8 <= len(raw):  # Compiled, this takes a third of the time of a slice.
            write_i64_le(out, read_i64_le(raw, begin))
            out.truncate(len(out) - 8 + size)
        else:
            out.write(raw[begin : begin + size])
        out.append(34)

    def _length(self) -> i64:
        """The length of an array."""
        raw, at = self.raw, self.at
        length: i64 = raw[at] - 0x90
        self.at = at + 1
        if length >= 16:
            length = raw[at + 1]
            length = length << 8 | raw[at + 2]
            self.at = at + 3
        return length

    def _has_value(self) -> bool:
        """Whether the next field has a value. If not, it is passed over."""
        if self.raw[self.at] != NIL:
            return True
        self.at += 1
        return False

    def _read_symbol(self) -> None:
        raw, at, known = self.raw, self.at, self._symbol
        size: i64 = len(known)
        if size > 0 and raw[at : at + size] == known:
            self.at = at + size
            return
        symbol = self._text()
        self._symbol = raw[at : self.at]
        self._symbol_text = b',"symbol":"' + symbol + b'"'
        instrument = self._instruments.get(symbol.decode())
        if instrument is not None:  # The refusal of an unknown symbol has no amounts of its own.
            prices, quantities = instrument.price_decimals, instrument.quantity_decimals
            notionals = prices + quantities
            self._decimals = bytes(
                (0, 0, prices, quantities, quantities, notionals, PERCENT_DECIMALS, quantities, notionals)
            )
            self._known = _KNOWN.setdefault(self._decimals, {})

    # The text.

    def event(self) -> None:
        """The next event."""
        out = self.out
        length = self._length()
        number: i64 = self.raw[self.at]
        self.at += 1
        out.write(_LABELS[number])
        shape = EVENT_SHAPES[number]
        self._names_symbol = True
        if shape.place_index > 1:  # Before log index and time, it may have a symbol and a sequence.
            if self._has_value():
                self._read_symbol()
                out.write(self._symbol_text)
                self._names_symbol = False
            if self._has_value():
                out.write(b',"sequence":')
                write_whole(out, self._integer())
        begin, known = self.at, self._place_bytes
        end = begin + len(known)
        if self.raw[begin:end] == known:
            self.at = end
            out.write(self._place)
        else:
            self.write_place(self._integer(), self._integer())
            self._place_bytes = self.raw[begin : self.at]
        if shape is _REFUSAL:
            self._refusal()
        else:
            self._fields(out, shape, shape.place_index + 2, length)
        out.append(125)

    def write_place(self, log_index: i64, time: i64) -> None:
        out = self.out
        if log_index != self._log_index or time != self._time:
            self._log_index = log_index
            self._time = time
            self._place_bytes = _NO_BYTES
            self._place = b',"log_index":%d,"timestamp":%d' % (log_index, time)
        out.write(self._place)

    def order(self) -> None:
        """The next order, in an object of its own."""
        self._read_order()
        out = self.out
        out.append(123)
        out.write(self._order_name)
        out.write(self._order_symbol)
        out.write(self._order_terms)
        out.append(125)

    def _read_order(self) -> None:
        """Makes the JSON of the next order, unless it is that of the last one."""
        if self.at != self._order_at:
            out = self._order_out
            self._order_at = self.at
            length = self._length()
            out.truncate(0)
            out.write(b'"order_id":')
            write_whole(out, self._integer())
            out.write(b',"client_order_id":"')
            out.write(escaped(self._text()))
            out.write(b'","account":"')
            self._copy_text(out)
            self._order_name = out.getvalue()
            self._read_symbol()
            self._order_symbol = self._symbol_text
            # Together they repeat less often.
            self._order_terms = self._kept(_SIDE_AT, _QUANTITY_AT) + self._kept(_QUANTITY_AT, length)
            self._order_end = self.at
        self.at = self._order_end

    def _kept(self, first: i64, end: i64) -> bytes:
        """The fields of an order from `first` to before `end`: numbers and words, which often come again."""
        raw, begin = self.raw, self.at
        at = after_fields(raw, begin, end - first)
        raw_fields = raw[begin:at]
        text = self._known.get(raw_fields)
        if text is None:
            if len(self._known) == _MOST_KNOWN:
                self._known.clear()
            self._order_out.truncate(0)
            self._fields(self._order_out, _ORDER, first, end)
            text = self._known[raw_fields] = self._order_out.getvalue()
        self.at = at
        return text

    def record(self, shape: Shape) -> None:
        """The fields of the next record, each with a comma in front."""
        self._fields(self.out, shape, 0, self._length())

    def _fields(self, out: BytesWriter, shape: Shape, first: i64, end: i64) -> None:
        """The fields from `first` to before `end`, each with a comma in front."""
        raw, names, kinds = self.raw, shape.names, shape.kinds
        at, index = self.at, first
        filled: i64 = 0
        follows_value = False
        while index < end:
            value: i64 = raw[at]
            if value in (NIL, FALSE):
                at += 1
                index += 1
                follows_value = False
                continue
            kind: i64 = kinds[index]
            if kind >= WORD:
                at += 1
                while kinds[index + 1] == JOINED:
                    value = value << 3 | raw[at]
                    at += 1
                    index += 1
                out.write(WORDS[kind - WORD][value])
            elif kind <= AVERAGED:
                if value < 0x80:
                    at += 1
                else:
                    self.at = at
                    value = self._integer()
                    at = self.at
                if kind == INTEGER:
                    out.write(names[index])
                    write_whole(out, value)
                elif kind != TIP or follows_value:
                    out.write(names[index])
                    write_decimal(out, value, self._decimals[kind])
                    out.append(34)
                    if kind == FILLED:
                        filled = value
                    elif kind == AVERAGED and filled > 0:
                        _write_average(out, value, filled, self._decimals[PRICE])
            else:
                self.at = at
                if kind == TEXT:
                    out.write(names[index])
                    self._copy_text(out)
                else:
                    self._field(out, shape, names[index], kind)
                at = self.at
            index += 1
            follows_value = True
        self.at = at

    def _field(self, out: BytesWriter, shape: Shape, name: bytes, kind: i64) -> None:
        """A field of one of the other kinds."""
        if kind == SYMBOL:
            self._read_symbol()
            if self._names_symbol:
                out.write(self._symbol_text)
        elif kind == INLINE:
            if shape.second is _ORDER:
                self._read_order()
                out.append(44)
                out.write(self._order_name)
                out.write(self._order_terms)
            else:
                assert shape.second is not None
                self.record(shape.second)
        elif kind == ESCAPED:
            out.write(name)
            out.write(escaped(self._text()))
            out.append(34)
        elif kind == FLAG:
            self.at += 1
            out.write(name)
            out.write(b"true")
            self.is_duplicate = name == _DUPLICATE
        elif kind == ANY_INTEGER:
            out.write(name)
            out.write(b"%d" % self._any_integer())
        elif kind == NUMBER:
            self._length()
            out.write(name)
            mantissa = self._any_integer()
            out.write(decimal_text(mantissa, self._integer()).encode())
            out.append(34)
        elif kind == FEE:
            out.write(name)
            out.write(decimal_text(self._any_integer(), FEE_DECIMALS).encode())
            out.append(34)
        elif kind == NOT_AFTER:
            self._not_after = self._any_integer()
        elif kind == DETAIL:
            self._text()  # The refusal of malformed bytes has the same detail.
        else:
            assert kind == TEXTS, "refusals are written by themselves"
            out.write(name)
            self._texts(out)

    def _texts(self, out: BytesWriter) -> None:
        left = self._length()
        separator = 91
        if left == 0:
            out.append(separator)
        while left > 0:
            left -= 1
            out.append(separator)
            out.append(34)
            self._copy_text(out)
            separator = 44
        out.append(93)

    def _refusal(self) -> None:
        """The fields of the refused command, and why it was refused."""
        out = self.out
        length = self._length()
        number = self._integer()
        self._not_after = 0
        first: i64 = 0
        if number == NEW_ORDER and length >= _WITH_SPEND:
            self._fields(out, COMMAND_SHAPES[number], 0, _SPEND_AT)
            first = _SPEND_AT
            if self.raw[self.at : self.at + 3] == b"\x92\x00\x00":
                self.at += 3  # `spend` stands in place of the quantity [0, 0].
                first += 1
        self._fields(out, COMMAND_SHAPES[number], first, length - 1)
        reason = self._text()
        detail = ""
        if self.raw[self.at] == NIL:
            self.at += 1
        else:
            detail = self._text().decode()
        if number and reason in _TIMES_PASSED:
            detail = words_of_lateness(reason.decode(), detail, self._time, self._not_after)
        self.refusal = b',"reason":"' + reason + b'"'
        if detail:
            self.refusal += b',"detail":' + _encode_json(detail)
        out.write(b',"status":"rejected"')
        out.write(self.refusal)
        if self.raw[self.at] == NIL:
            self.at += 1
        else:
            out.write(b',"order":')
            self.order()
        self.is_duplicate = self.raw[self.at] == TRUE
        self.at += 1
        if self.is_duplicate:
            out.write(_DUPLICATE)
            out.write(b"true")


_ORDER: Final = SHAPES[OrderState]
_SIDE_AT: Final = OrderState.__struct_fields__.index("side")
_QUANTITY_AT: Final = OrderState.__struct_fields__.index("quantity")
_KNOWN: Final[dict[bytes, dict[bytes, bytes]]] = {}
"""See `EventText._known`. By the decimals."""
_MOST_KNOWN: Final = 10_000
_REFUSAL: Final = SHAPES[Rejection]
_DUPLICATE: Final = b',"duplicate":'
_SPEND_AT: Final = NewOrder._fields.index("quantity")
_WITH_SPEND: Final = 2 + NewOrder._fields.index("spend")
"""The length of a refused order with `spend`, with its type."""
_TIMES_PASSED: Final = (Reason.EXPIRED.value.encode(), Reason.SUBMISSION_EXPIRED.value.encode())


def escaped(text: bytes) -> bytes:
    """Printable ASCII for JSON."""
    if 34 in text or 92 in text:
        return text.replace(b"\\", b"\\\\").replace(b'"', b'\\"')
    return text


def words_of_lateness(reason: str, detail: str, log_time: int, not_after: int) -> str:
    """The detail of a refusal because time has passed. It includes log time, since the client's clock may differ."""
    if reason == Reason.EXPIRED:
        return f"{detail} (log time was {log_time})"
    late_s = (log_time - not_after) / 1e9
    return (
        f"{detail}{'; ' if detail else ''}"
        f"log time was {log_time}, {late_s:.3f} s past not_after {not_after}; if nothing delayed the "
        "command, the clock by which not_after was set is slow: set it, or send valid_for_s"
    )


# --- Whole documents -------------------------------------------------------------------------------------------------

_SPARE: Final = [EventText() for _ in range(4)]
"""Those that nobody uses now. Their buffers have grown, and they know the latest symbol.

One is enough as long as no two threads write at the same time. The others keep the list from freeing its memory.
"""


def _begin(instruments: Mapping[str, Instrument], raw: bytes) -> EventText:
    try:
        text = _SPARE.pop()
    except IndexError:
        text = EventText()
    text.begin(instruments)
    text.read(raw, 0)
    return text


def _end(text: EventText) -> bytes:
    written = text.out.getvalue()
    _SPARE.append(text)
    return written


def event_text(raw: bytes, instruments: Mapping[str, Instrument]) -> bytes:
    """An event as JSON. `raw` is what the engine wrote, or `encode_event` gives. O(size)."""
    text = _begin(instruments, raw)
    text.event()
    return _end(text)


def order_text(raw: bytes, instruments: Mapping[str, Instrument]) -> bytes:
    """An order as JSON, from the bytes of an OrderState. O(1)."""
    text = _begin(instruments, raw)
    text.order()
    return _end(text)


def record_text(
    record: Instrument | KeyRecord | AccountRecord | AssetRecord | BalanceRecord, instruments: Mapping[str, Instrument]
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
    execution = execution.as_bytes()
    told = execution.told
    assert told is not None
    text = _begin(instruments, told.events)
    out = text.out
    if origin != text.origin:
        text.origin = origin
        text.origin_text = b'"origin":"%b","origin_sequence":' % origin.encode()
    out.write(b'{"status":"accepted",' if execution.accepted else b'{"status":"rejected",')
    out.write(text.origin_text)
    write_whole(out, origin_sequence)
    text.write_place(execution.log_index, execution.timestamp)
    if execution.order_first == NONE:
        out.write(b',"order":null')
    else:
        out.write(b',"order":')
        if execution.is_order_apart:
            text.read(told.orders, execution.order_first)
            text.order()
            text.read(told.events, 0)
        else:
            text.at = execution.order_first
            text.order()
    out.write(b',"events":[')
    text.at = execution.first
    count = execution.event_count
    while count > 0:
        text.event()
        count -= 1
        if count > 0:
            out.append(44)
    out.append(93)
    if not execution.accepted:
        out.write(text.refusal)
    if text.is_duplicate:
        out.write(b',"duplicate":true')
    out.append(125)
    return _end(text)
