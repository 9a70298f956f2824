# Compiled with mypyc.
"""A fast path that writes the JSON answers to new orders and cancels straight from an order's encoded bytes.

The output equals that of the much slower `shapes.placed_to_json` and `shapes.canceled_to_json`. It handles only *plain*
orders: no stop price, no display quantity, and no field from `_FIRST_LATER_FIELD` on (such as a peg or list id). An
order that has expired, or was affected by self-trade prevention, also takes the slow path.
"""

from collections.abc import Mapping
from typing import Any, Final

from librt.strings import BytesWriter
from mypy_extensions import i64

from raftbook.extras.binance.common import shapes
from raftbook.formats.json import Json, dumps
from raftbook.formats.json.pieces import escaped, write_decimal, write_whole
from raftbook.vocabulary.events import SET_BY_ENGINE, OrderState, place_of
from raftbook.vocabulary.readers.cursor import Cursor
from raftbook.vocabulary.records import Instrument


def _words(name: str, words: Mapping[Any, str]) -> dict[int, bytes]:
    """Maps each enum value to a JSON fragment such as `","side":"BUY`. The next fragment supplies the last quote."""
    return {int(value): f'","{name}":"{word}'.encode() for value, word in words.items()}


_ORDER_ID: Final[i64] = place_of(OrderState, "order_id")
_CLIENT_ORDER_ID: Final[i64] = place_of(OrderState, "client_order_id")
_SYMBOL: Final[i64] = place_of(OrderState, "symbol")
_SIDE: Final[i64] = place_of(OrderState, "side")
_ORDER_TYPE: Final[i64] = place_of(OrderState, "order_type")
_TIME_IN_FORCE: Final[i64] = place_of(OrderState, "time_in_force")
_IS_POST_ONLY: Final[i64] = place_of(OrderState, "post_only")
_PRICE: Final[i64] = place_of(OrderState, "price")
_QUANTITY: Final[i64] = place_of(OrderState, "quantity")
_FILLED_QUANTITY: Final[i64] = place_of(OrderState, "filled_quantity")
_NOTIONAL: Final[i64] = place_of(OrderState, "notional")
_STATUS: Final[i64] = place_of(OrderState, "status")
_STOP_PRICE: Final[i64] = place_of(OrderState, "stop_price")
_DISPLAY_QUANTITY: Final[i64] = place_of(OrderState, "display_quantity")
_SELF_TRADE_PREVENTION: Final[i64] = place_of(OrderState, "self_trade_prevention")
_FIRST_LATER_FIELD: Final[i64] = place_of(OrderState, SET_BY_ENGINE[0])
_TIMES_IN_FORCE: Final = _words("timeInForce", shapes.TIMES_IN_FORCE)
_TYPES: Final = _words("type", shapes.ORDER_TYPES)
_POST_ONLY: Final = _words("type", {0: shapes.POST_ONLY})[0]
_SIDES: Final = _words("side", shapes.SIDES)
_PREVENTIONS: Final = _words("selfTradePreventionMode", shapes.PREVENTIONS)
_MILLISECOND_NS: Final[i64] = shapes.MILLISECOND_NS


def _opened(order: bytes) -> Cursor:
    cursor = Cursor()
    cursor.open(order, 0)
    return cursor


def order_id_in(order: bytes) -> i64:
    return _opened(order).integer(_ORDER_ID)


def acknowledged_text(order: bytes, time: i64, instrument: Instrument) -> bytes:
    """Returns the JSON of the ACK response to a new order. Works for any order that is not part of an order list."""
    out, fields = BytesWriter(), _opened(order)
    _write_names(out, fields.integer(_ORDER_ID), fields.text(_CLIENT_ORDER_ID), instrument)
    _write_time(out, time)
    out.write(b"}")
    return out.getvalue()


def placed_text(order: bytes, time: i64, fills: list[Json] | None, instrument: Instrument) -> bytes | None:
    """Returns the JSON of the RESULT or FULL response to a new order, or None if the order needs the slow path."""
    out, fields = BytesWriter(), _opened(order)
    _write_names(out, fields.integer(_ORDER_ID), fields.text(_CLIENT_ORDER_ID), instrument)
    if not _write_terms(out, fields, instrument):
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
    """Returns the JSON response to a cancel. Returns None if the order is not plain, or is not for `instrument`.

    `name` is the client's id for the cancel.
    """
    fields = _opened(order)
    order_id = fields.integer(_ORDER_ID)
    client_order_id = fields.text(_CLIENT_ORDER_ID)
    if fields.text(_SYMBOL) != instrument.symbol.encode():
        return None
    out = BytesWriter()
    _write_names(out, order_id, client_order_id if name is None else name.encode(), instrument)
    if not _write_terms(out, fields, instrument):
        return None
    out.write(b'","origClientOrderId":"')
    out.write(escaped(client_order_id))
    _write_time(out, time)
    out.write(b"}")
    return out.getvalue()


# `_write_names` and `_write_terms` leave their last JSON string open. The next write supplies the closing quote.


def _write_names(out: BytesWriter, order_id: i64, name: bytes, instrument: Instrument) -> None:
    out.write(b'{"symbol":"')
    out.write(instrument.symbol.encode())
    out.write(b'","orderId":')
    write_whole(out, order_id)
    out.write(b',"orderListId":-1,"clientOrderId":"')
    out.write(escaped(name))


def _write_terms(out: BytesWriter, order: Cursor, instrument: Instrument) -> bool:
    """Writes the order's price, quantities, status and type. Returns False if the order needs the slow path."""
    if order.field_count > _FIRST_LATER_FIELD:
        return False
    prices: i64 = instrument.price_decimals
    quantities: i64 = instrument.quantity_decimals
    side = order.integer(_SIDE)
    order_type = order.integer(_ORDER_TYPE)
    time_in_force = order.integer(_TIME_IN_FORCE)
    is_post_only = order.flag(_IS_POST_ONLY)
    out.write(b'","price":"')
    write_decimal(out, max(0, order.integer(_PRICE)), prices)
    out.write(b'","origQty":"')
    write_decimal(out, order.integer(_QUANTITY), quantities)
    filled = order.integer(_FILLED_QUANTITY)
    out.write(b'","executedQty":"')
    write_decimal(out, filled, quantities)
    out.write(b'","origQuoteOrderQty":"')
    write_decimal(out, 0, prices + quantities)
    out.write(b'","cummulativeQuoteQty":"')
    write_decimal(out, order.integer(_NOTIONAL), prices + quantities)
    status = order.integer(_STATUS)
    if order.has(_STOP_PRICE) or order.has(_DISPLAY_QUANTITY):
        return False
    out.write(b'","status":"')
    out.write(shapes.status_word(status, filled, None).encode())
    out.write(_TIMES_IN_FORCE[time_in_force])
    out.write(_POST_ONLY if is_post_only else _TYPES[order_type])
    out.write(_SIDES[side])
    out.write(_PREVENTIONS[order.integer(_SELF_TRADE_PREVENTION)])
    return True


def _write_time(out: BytesWriter, time: i64) -> None:
    out.write(b'","transactTime":')
    write_whole(out, time // _MILLISECOND_NS)
