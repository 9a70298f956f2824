"""The answers to new orders and cancels as JSON text, straight from the bytes that events have of an order.

They are those of `shapes.placed_to_json` and `shapes.canceled_to_json`, which take much longer. Only *plain* orders
are written here: those without a stop price, a display quantity or a later field. An order that has expired, or has
met an own order, needs the document too.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from raftbook.formats.json import Json, dumps
from raftbook.formats.json.pieces import escaped, write_decimal, write_whole
from raftbook.serving.doors.binance.common import shapes
from raftbook.vocabulary.event_bytes import TRUE, after_fields, field_at, integer_at, text_at
from raftbook.vocabulary.records import Instrument


def _words(name: str, words: Mapping[Any, str]) -> dict[int, bytes]:
    """The text of a field by the number of its value. It ends the text before it, and leaves its own open."""
    return {int(value): f'","{name}":"{word}'.encode() for value, word in words.items()}


_NIL: Final = 0xC0
_SYMBOL_AT: Final[i64] = 3
_TIMES_IN_FORCE: Final = _words("timeInForce", shapes.TIMES_IN_FORCE)
_TYPES: Final = _words("type", shapes.ORDER_TYPES)
_POST_ONLY: Final = _words("type", {0: shapes.POST_ONLY})[0]
_SIDES: Final = _words("side", shapes.SIDES)
_PREVENTIONS: Final = _words("selfTradePreventionMode", shapes.PREVENTIONS)
_MILLISECOND_NS: Final[i64] = shapes.MILLISECOND_NS


def order_id_in(order: bytes) -> i64:
    return integer_at(order, field_at(order, 0))


def acknowledged_text(order: bytes, time: i64, instrument: Instrument) -> bytes:
    """Of any order that is in no list."""
    out = BytesWriter()
    _write_names(out, order, None, instrument)
    _write_time(out, time)
    out.write(b"}")
    return out.getvalue()


def placed_text(order: bytes, time: i64, fills: list[Json] | None, instrument: Instrument) -> bytes | None:
    """None if the order is not plain."""
    out = BytesWriter()
    _write_names(out, order, None, instrument)
    if not _write_terms(out, order, instrument):
        return None
    _write_time(out, time)
    out.write(b',"workingTime":')
    write_whole(out, time // _MILLISECOND_NS)
    if fills is not None:
        out.write(b',"fills":')
        out.write(dumps(fills) if fills else b"[]")
    out.write(b"}")
    return out.getvalue()


def canceled_text(order: bytes, name: str | None, time: i64, instrument: Instrument) -> bytes | None:
    """`name` is the client's id for the cancel. None if the order is not plain, or is of another instrument."""
    if text_at(order, field_at(order, _SYMBOL_AT)) != instrument.symbol.encode():
        return None
    out = BytesWriter()
    _write_names(out, order, name, instrument)
    if not _write_terms(out, order, instrument):
        return None
    out.write(b'","origClientOrderId":"')
    out.write(_client_order_id(order))
    _write_time(out, time)
    out.write(b"}")
    return out.getvalue()


# Each of these but the last leaves a text open, which the next one ends.


def _write_names(out: BytesWriter, order: bytes, name: str | None, instrument: Instrument) -> None:
    out.write(b'{"symbol":"')
    out.write(instrument.symbol.encode())
    out.write(b'","orderId":')
    write_whole(out, order_id_in(order))
    out.write(b',"orderListId":-1,"clientOrderId":"')
    out.write(_client_order_id(order) if name is None else escaped(name.encode()))


def _write_terms(out: BytesWriter, order: bytes, instrument: Instrument) -> bool:
    """Reads the fields in the order of OrderState. Returns whether the order is plain."""
    prices: i64 = instrument.price_decimals
    quantities: i64 = instrument.quantity_decimals
    side_at = field_at(order, 4)  # After the ids, the account and the symbol. Each of the next four has one byte.
    side, order_type, time_in_force, post_only = (
        order[side_at],
        order[side_at + 1],
        order[side_at + 2],
        order[side_at + 3],
    )
    price_at = side_at + 4
    quantity_at = after_fields(order, price_at, 1)
    filled_at = after_fields(order, quantity_at, 1)
    notional_at = after_fields(order, filled_at, 2)  # After what is left.
    status_at = after_fields(order, notional_at, 1)
    prevention_at = after_fields(order, status_at, 5)  # After the stop price, two quantities and the expire time.
    if order[status_at + 1] != _NIL or order[status_at + 2] != _NIL or prevention_at + 1 != len(order):
        return False
    filled = integer_at(order, filled_at)
    out.write(b'","price":"')
    write_decimal(out, max(0, integer_at(order, price_at)), prices)
    out.write(b'","origQty":"')
    write_decimal(out, integer_at(order, quantity_at), quantities)
    out.write(b'","executedQty":"')
    write_decimal(out, filled, quantities)
    out.write(b'","origQuoteOrderQty":"')
    write_decimal(out, 0, prices + quantities)
    out.write(b'","cummulativeQuoteQty":"')
    write_decimal(out, integer_at(order, notional_at), prices + quantities)
    out.write(b'","status":"')
    out.write(shapes.status_word(order[status_at], filled, None).encode())
    out.write(_TIMES_IN_FORCE[time_in_force])
    out.write(_POST_ONLY if post_only == TRUE else _TYPES[order_type])
    out.write(_SIDES[side])
    out.write(_PREVENTIONS[order[prevention_at]])
    return True


def _write_time(out: BytesWriter, time: i64) -> None:
    out.write(b'","transactTime":')
    write_whole(out, time // _MILLISECOND_NS)


def _client_order_id(order: bytes) -> bytes:
    return escaped(text_at(order, field_at(order, 1)))
