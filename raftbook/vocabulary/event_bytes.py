# Compiled with mypyc.
"""Events as bytes. The digest chain covers these bytes, and reports, feeds and JSON are made from them.

The engine writes each event once, while it happens, as a MessagePack array of its fields. The form is canonical:
integers and lengths take their shortest form, fields are in the order of their class (events.py), enums are numbers and
reasons are text. So equal events have equal bytes.

A refusal holds the refused command as `[type number, field, …]`. The engine copies it from the bytes of the command.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec
from librt.strings import BytesWriter, read_i32_be, read_i64_be, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i64

from raftbook.vocabulary.cbor import ARRAY, BYTES, HEAD_SIZES, NEGATIVE, NULL, TEXT, UNSIGNED, head_at, size_of_string
from raftbook.vocabulary.codes import NONE, TRADE_BROKEN
from raftbook.vocabulary.command_bytes import field_count, with_short_orders, with_short_records
from raftbook.vocabulary.commands import COMMAND_CLASSES, Malformed, NewList, field_counts
from raftbook.vocabulary.events import (
    EVENT_CLASSES,
    Event,
    OrderEvent,
    OrderState,
    Rejection,
    SessionRejection,
    SessionReport,
    Trade,
    TradeBroken,
    place_of,
)
from raftbook.vocabulary.layouts import stored
from raftbook.vocabulary.types import EventKind, Reason

EVENTS_VERSION: Final = 3

NIL: Final = 0xC0
FALSE: Final = 0xC2
TRUE: Final = 0xC3
SHORT_ARRAY: Final = 0x90
_TEXT_8: Final = 0xD9
_ARRAY_16: Final = 0xDC

encode_plain: Final = msgspec.msgpack.Encoder().encode
"""Encodes an event, an order, or their plain fields."""
NO_VALUE: Final[bytes] = encode_plain(None)
"""The bytes of a field that is not set."""

# --- Writing ---------------------------------------------------------------------------------------------------------


def write_integer(out: BytesWriter, value: i64) -> None:
    """Writes a non-negative integer, or nil if `value` is NONE."""
    # Pass variables of type int to librt, so that compiled code calls it directly in C. librt writes signed integers,
    # so values with the highest bit set are passed as negative numbers.
    number: int = value
    if value < 0x80:
        if value < 0:
            out.append(NIL)
        else:
            out.append(number)
    elif value < 0x100:
        number += 0xCC00 - 0x1_0000
        write_i16_be(out, number)
    elif value < 0x1_0000:
        if value >= 0x8000:
            number -= 0x1_0000
        out.append(0xCD)
        write_i16_be(out, number)
    elif value < 0x1_0000_0000:
        if value >= 0x8000_0000:
            number -= 0x1_0000_0000
        out.append(0xCE)
        write_i32_be(out, number)
    else:
        out.append(0xCF)
        write_i64_be(out, value)


def write_text(out: BytesWriter, text: str) -> None:
    write_text_bytes(out, text.encode())


def write_text_bytes(out: BytesWriter, text: bytes) -> None:
    size = len(text)
    if size < 32:
        out.append(0xA0 | size)
    elif size < 0x100:
        out.append(_TEXT_8)
        out.append(size)
    else:
        assert size < 0x1_0000, "texts in events are short"
        out.append(0xDA)
        write_i16_be(out, size - 2 * (size & 0x8000))
    out.write(text)


def write_array_head(out: BytesWriter, length: i64) -> None:
    if length < 16:
        short: int = SHORT_ARRAY | length
        out.append(short)
    elif length < 0x1_0000:
        signed: int = length - 2 * (length & 0x8000)
        out.append(_ARRAY_16)
        write_i16_be(out, signed)
    else:
        assert length < 0x1_0000_0000, "no entry leads to so many events"
        wide: int = length - 2 * (length & 0x8000_0000)
        out.append(0xDD)
        write_i32_be(out, wide)


def add_fields(out: BytesWriter, event_at: i64, place: i64, count: i64) -> None:
    """Makes room for more fields in the last event of `out`, which begins at `event_at`.

    The caller then writes `count` values, starting with the field at `place`. Missing fields before it become nil.
    """
    at: int = event_at
    length: int = out[at] - SHORT_ARRAY
    if out[at] == _ARRAY_16:
        at += 2
        length = out[at]
    else:
        assert place + count < 16, "the head of this event would need more bytes"
    out[at] = out[at] - length + int(place + count)
    while length < place:
        out.append(NIL)
        length += 1


def array_head(length: i64) -> bytes:
    out = BytesWriter()
    write_array_head(out, length)
    return out.getvalue()


def without_array_head(raw: bytes) -> tuple[int, bytes]:
    """The length of an array, and the bytes of its items."""
    if raw[0] < _ARRAY_16:
        return raw[0] - SHORT_ARRAY, raw[1:]
    end = 3 if raw[0] == _ARRAY_16 else 5
    return int.from_bytes(raw[1:end], "big"), raw[end:]


_LEAST_FIELDS: Final = [field_counts(kind, 2)[-1] for kind in COMMAND_CLASSES]
"""The minimum number of fields of a refused command in an event, by type number.

Fields that existed at feature level 2 are always written. Fields added later are left out if unset, so the digests of
older logs stay the same.
"""


def write_refused_command(out: BytesWriter, raw: bytes, at: i64) -> None:
    """Write the valid command that begins at `at`, as `[type number, field, …]`."""
    length: i64 = head_at(raw, at, ARRAY) - 2
    at += HEAD_SIZES[raw[at]] + 1  # Skip the version.
    missing = max(0, _LEAST_FIELDS[head_at(raw, at, UNSIGNED)] - length)
    write_array_head(out, 1 + length + missing)
    _copy_items(out, raw, at, 1 + length)
    for _ in range(missing):
        out.append(NIL)


def _copy_items(out: BytesWriter, raw: bytes, at: i64, count: i64) -> None:
    """Convert `count` CBOR items to MessagePack. A nested array adds its length to the count."""
    while count > 0:
        count -= 1
        first: int = raw[at]
        after = at + HEAD_SIZES[first]
        if first < 24:
            out.append(first)
        elif first >= 0xF4:
            out.append(NIL if first == NULL else first - 0xF4 + FALSE)
        elif first >= ARRAY:
            length = head_at(raw, at, ARRAY)
            write_array_head(out, length)
            count += length
        elif first >= TEXT:
            begin, after = after, at + size_of_string(raw, at, TEXT)
            write_text_bytes(out, raw[begin:after])
        elif first == 0x1B:  # A 64-bit integer has the same bytes in both formats.
            out.append(0xCF)
            out.write(raw[at + 1 : after])
        elif first >= NEGATIVE:
            assert first < BYTES, "no command has bytes"
            out.write(encode_plain(-1 - head_at(raw, at, NEGATIVE)))
        else:
            write_integer(out, head_at(raw, at, UNSIGNED))
        at = after


def write_malformed(out: BytesWriter, command: Malformed) -> None:
    """As `write_refused_command`, for bytes that are not a command."""
    out.write(encode_plain((0, *command)))


# --- Reading single fields in place ----------------------------------------------------------------------------------

FIELD_SIZES: Final = bytes(
    [1] * 0x90 + [0] * 16 + [*range(1, 33)] + [1] * 4 + [0] * 8 + [2, 3, 5, 9] * 2 + [0] * 12 + [1] * 32
)
"""The size of an integer, a flag, nil or a short text, by its first byte. 0 for a longer text, bytes or an array."""
_LENGTH_SIZES: Final = bytes([{0xC4: 1, 0xC5: 2, 0xD9: 1, 0xDA: 2, 0xDC: 2}.get(first, 4) for first in range(256)])
"""The size of the length field of bytes, a text or an array, indexed by the item's first byte."""


def after_fields(raw: bytes, at: i64, count: i64) -> i64:
    """Returns the offset after the `count` fields that begin at `at`. Events have no maps and no floats."""
    while count > 0:
        count -= 1
        size: i64 = FIELD_SIZES[raw[at]]
        if size == 0:
            first: i64 = raw[at]
            if first < NIL:
                size = 1
                count += first - SHORT_ARRAY
            else:
                end: i64 = at + _LENGTH_SIZES[first]
                while at < end:
                    at += 1
                    size = size << 8 | raw[at]
                if first >= _ARRAY_16:
                    count += size
                    size = 0
                size += 1
        at += size
    return at


def borders_of(raw: bytes, count: i64) -> list[int]:
    """Returns the offset of each of `count` events, and the end of the last. Raises IndexError if there are fewer."""
    borders = [0]
    at: i64 = 0
    while count > 0:
        count -= 1
        at = after_fields(raw, at, 1)
        borders.append(at)
    return borders


def field_at(raw: bytes, place: i64, array_at: i64 = 0) -> i64:
    """Returns the offset of field number `place` in the event or order that begins at `array_at`."""
    if raw[array_at] == _ARRAY_16:
        return after_fields(raw, array_at + 3, place)
    return after_fields(raw, array_at + 1, place)


def are_orders(raw: bytes, at: i64) -> bool:
    """Whether the array at `at` has the orders of a list, and not the fields of one order."""
    return raw[at] != _ARRAY_16


_FIELDS_BEFORE_LIST: Final[i64] = place_of(OrderState, "list_id")
_ORDER: Final[i64] = place_of(OrderEvent, "order")


def may_be_of_list(raw: bytes, at: i64) -> bool:
    """Whether the array at `at` may be about an order list.

    This is true for an array of orders, and for a single order that is long enough to have the field `list_id`.
    """
    return are_orders(raw, at) or raw[at + 2] > _FIELDS_BEFORE_LIST


def begins_list(raw: bytes, at: i64) -> bool:
    """Whether the OrderEvent at `at` is about the first order of a list."""
    at = field_at(raw, _ORDER, at)
    field_count: i64 = raw[at + 2]
    if field_count <= _FIELDS_BEFORE_LIST:
        return False
    return integer_at(raw, field_at(raw, _FIELDS_BEFORE_LIST, at)) == integer_at(raw, field_at(raw, 0, at))


_REFUSALS: Final = bytes([kind is Rejection or kind is SessionRejection for kind in EVENT_CLASSES])


def is_refusal(raw: bytes, at: i64) -> bool:
    """Whether the event at `at` is a Rejection or a SessionRejection."""
    return raw[at] != _ARRAY_16 and _REFUSALS[raw[at + 1]] == 1


_REASON: Final = place_of(Rejection, "reason")


def reason_at(raw: bytes, at: i64) -> bytes:
    """Returns the reason of the Rejection at `at`."""
    return text_at(raw, field_at(raw, _REASON, at))


def integer_at(raw: bytes, at: i64) -> i64:
    """Reads the integer that `write_integer` wrote at `at`. Returns NONE for nil."""
    first: i64 = raw[at]
    if first < 0x80:
        return first
    if first == 0xCD:
        return raw[at + 1] << 8 | raw[at + 2]
    if first == 0xCE:
        signed: int = read_i32_be(raw, at + 1)
        return signed & 0xFFFF_FFFF
    if first == 0xCC:
        return raw[at + 1]
    if first == 0xCF:
        return read_i64_be(raw, at + 1)
    return NONE


def text_at(raw: bytes, at: i64) -> bytes:
    """Reads the text that `write_text_bytes` wrote at `at`."""
    first: i64 = raw[at]
    if first < NIL:
        return raw[at + 1 : at + 1 + first - 0xA0]
    return raw[at + 2 + first - _TEXT_8 : after_fields(raw, at, 1)]


def order_names(raw: bytes) -> tuple[int, bytes, str]:
    """Returns the id, client order id and account of an encoded OrderState. Much faster than `decode_order`."""
    at = field_at(raw, 0)
    name_at = after_fields(raw, at, 1)
    return integer_at(raw, at), text_at(raw, name_at), text_at(raw, after_fields(raw, name_at, 1)).decode()


# --- Events as objects -----------------------------------------------------------------------------------------------

_split: Final[Any] = msgspec.msgpack.Decoder(tuple[msgspec.Raw, ...]).decode
decode_plain: Final = msgspec.msgpack.Decoder().decode
"""Decodes an event or an order into integers, texts, booleans, None and lists."""
decode_order: Final = msgspec.msgpack.Decoder(OrderState).decode
decode_orders: Final = msgspec.msgpack.Decoder(tuple[OrderState, ...]).decode
decode_trade: Final = msgspec.msgpack.Decoder(Trade).decode
decode_report: Final = msgspec.msgpack.Decoder(SessionReport).decode


_decoders: Final = {
    kind: msgspec.msgpack.Decoder(kind).decode for kind in dict.fromkeys(EVENT_CLASSES) if kind is not Rejection
}


def encode_events(events: Sequence[Event]) -> bytes:
    """Encodes the format version and the events as one array. O(size)."""
    return encode_plain([EVENTS_VERSION, *map(_plain, events)])


def encode_event(event: Event) -> bytes:
    """Encodes one event exactly as the engine does. O(size)."""
    return encode_plain(_plain(event))


def _plain(event: Event) -> object:
    """Returns the event's stored fields.

    A refused command is prefixed with its type number, since two command types can have equal fields.
    """
    if not isinstance(event, Rejection):
        return stored(event)
    command = event.command
    number = COMMAND_CLASSES.index(type(command))
    if isinstance(command, NewList):
        written: Any = [number, *with_short_orders(command)]
    else:
        written = [number, *with_short_records(command)[: max(field_count(command), _LEAST_FIELDS[number])]]
    return stored(msgspec.structs.replace(event, command=written))


def without_unset(fields: Iterable[Any], least: int) -> list[Any]:
    """Drops the trailing None values, but keeps at least `least` fields. Used for an order's optional last fields."""
    shortened = list(fields)
    while len(shortened) > least and shortened[-1] is None:
        shortened.pop()
    return shortened


def decode_events(raw: bytes, count: int) -> tuple[Event, ...]:
    """Decodes `count` consecutive events. O(size)."""
    return tuple([decode_event(event) for event in split_events(raw, count)])


def split_events(raw: bytes, count: int) -> list[bytes]:
    """Splits `count` consecutive events into the bytes of each. O(size)."""
    return [b"" + event for event in _split(array_head(count) + raw)]  # `bytes(event)` takes three times as long.


def kind_of(event: bytes) -> int:
    """Returns the kind number of an encoded event."""
    return event[3] if event[0] == _ARRAY_16 else event[1]


def may_have_broken_trade(raw: bytes) -> bool:
    return raw.find(array_head(len(TradeBroken.__struct_fields__)) + encode_plain(TRADE_BROKEN)) >= 0


def broken_trades_in(raw: bytes, count: int) -> list[TradeBroken]:
    """Returns the TradeBroken events among these. Usually, one search of the bytes shows that there are none."""
    if not may_have_broken_trade(raw):
        return []
    found = [event for event in split_events(raw, count) if kind_of(event) == TRADE_BROKEN]
    return [event for event in decode_events(b"".join(found), len(found)) if isinstance(event, TradeBroken)]


def kind_at(raw: bytes, at: i64) -> i64:
    """Returns the kind number of the event at `at`."""
    return raw[at + 3] if raw[at] == _ARRAY_16 else raw[at + 1]


def of_kind(events: list[bytes], kind: int) -> list[bytes]:
    return [event for event in events if kind_of(event) == kind]


def decode_event(raw: bytes) -> Event:
    kind = EVENT_CLASSES[kind_of(raw)]
    if kind is not Rejection:
        event: Event = _decoders[kind](raw)
        return event
    number, symbol, sequence, log_index, timestamp, command, reason, detail, order, duplicate = decode_plain(raw)
    return Rejection(
        EventKind(number),
        symbol,
        sequence,
        log_index,
        timestamp,
        msgspec.convert(command[1:], COMMAND_CLASSES[command[0]]),
        Reason(reason),
        detail,
        None if order is None else msgspec.convert(order, OrderState),
        duplicate,
    )
