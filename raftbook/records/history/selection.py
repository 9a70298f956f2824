"""Finds the items among events, and reads the fields that the history needs of them. Pure.

Bytes are read in two ways. Compiled, a walk from field to field takes a fifth of msgspec's time. Interpreted, it takes
five times as long. So each function that reads has both ways, and tests compare them.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import accumulate
from typing import TYPE_CHECKING, Final, final

from msgspec import DecodeError

from raftbook.records.history.items import (
    ACCEPTED,
    decode_end,
    decode_end_id,
    decode_order_event,
    head_of,
    prevented_matches,
    split_raw,
)
from raftbook.vocabulary.codes import (
    BUY,
    NONE,
    ORDER_ACCEPTED,
    ORDER_ACTIVATED,
    ORDER_CANCELED,
    ORDER_REPLACED,
    ORDER_TRIGGERED,
    POSITION_SETTLED,
    TRADE,
    TRANSFERRED,
)
from raftbook.vocabulary.event_bytes import (
    SHORT_ARRAY,
    TRUE,
    after_fields,
    array_head,
    decode_trade,
    encode_plain,
    field_at,
    integer_at,
    kind_of,
    split_events,
    text_at,
)
from raftbook.vocabulary.events import EVENT_CLASSES, OrderEvent, OrderState, Trade
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

walks: bool = not __file__.endswith((".py", ".pyc"))

# The places of fields in an OrderEvent, an OrderFilled and a Trade.
_SYMBOL: Final = 1
_NUMBER: Final = 2
_TIMESTAMP: Final = 4
_ORDER: Final = 5
_FROM_SIDE_TO_STATUS: Final = 9
"""In an OrderState."""
_LIST_ID: Final = OrderState.__struct_fields__.index("list_id")
_MAKER_FEE: Final = Trade.__struct_fields__.index("maker_fee")
_MAKER_CLOSED: Final = Trade.__struct_fields__.index("maker_closed_quantity")
_LENGTH_AT: Final = 2
"""This byte has the number of fields of an order or a trade."""
_SELF_TRADE: Final = encode_plain(Reason.SELF_TRADE)

# The first bytes of values in MessagePack.
_SHORT_TEXT: Final = 0xA0
_NIL: Final = 0xC0
_BYTES_8: Final = 0xC4
_UNSIGNED_8: Final = 0xCC
_SIGNED_8: Final = 0xD0
_SIGNED_64: Final = 0xD3
_TEXT_8: Final = 0xD9
_ARRAY_16: Final = 0xDC
_ARRAY_32: Final = 0xDD
_SHORT_NEGATIVE: Final = 0xE0


def _end_of(raw: bytes, at: i64) -> i64:
    """Where the value ends that begins at `at`. Events have no maps and no floats."""
    count: i64 = 1
    while count > 0:
        count -= 1
        first: i64 = raw[at]
        at += 1
        if first < SHORT_ARRAY:
            continue
        if first < _SHORT_TEXT:
            count += first - SHORT_ARRAY
        elif first < _NIL:
            at += first - _SHORT_TEXT
        elif _UNSIGNED_8 <= first <= _SIGNED_64:
            at += 1 << (first & 3)
        elif _BYTES_8 <= first <= _ARRAY_32:
            is_array = first >= _ARRAY_16
            narrowest: i64 = _ARRAY_16 - 1 if is_array else _TEXT_8 if first >= _TEXT_8 else _BYTES_8
            size: i64 = 0
            end = at + (1 << first - narrowest)  # The length takes 1, 2 or 4 bytes.
            while at < end:
                size = size << 8 | raw[at]
                at += 1
            if is_array:
                count += size
            else:
                at += size
    return at


def _mantissa_at(raw: bytes, at: i64) -> int:
    """Of the Number that begins there. It may be below zero."""
    first: int = raw[at + 1]
    if first < _SIGNED_8:
        return integer_at(raw, at + 1)
    if first >= _SHORT_NEGATIVE:
        return first - 0x100
    return int.from_bytes(raw[at + 2 : after_fields(raw, at + 1, 1)], "big", signed=True)


def _borders(raw: bytes, count: i64) -> list[int]:
    """Where each of `count` events begins, and where the last one ends."""
    borders = [0]
    if walks:
        at: i64 = 0
        while count > 0:
            count -= 1
            at = _end_of(raw, at)
            borders.append(at)
    else:
        borders += accumulate(map(len, split_raw(array_head(count) + raw)))
    return borders


@final
class Fields:
    """What was read last. Each method sets the fields that it names."""

    __slots__ = (
        "account",
        "closed",
        "fee",
        "is_bought",
        "is_settled",
        "log_index",
        "maker_account",
        "maker_closed",
        "maker_fee",
        "maker_order_id",
        "number",
        "order_id",
        "price",
        "quantity",
        "side",
        "status",
        "symbol",
        "timestamp",
        "trade_id",
    )

    def __init__(self) -> None:
        self.symbol = self.account = self.maker_account = ""
        self.number: i64 = NONE
        self.log_index: i64 = 0
        self.timestamp: i64 = 0
        self.trade_id: i64 = 0
        self.price: i64 = 0
        self.quantity: i64 = 0
        self.order_id: i64 = 0
        self.maker_order_id: i64 = 0
        self.side: i64 = 0
        self.status: i64 = 0
        self.is_bought = False
        self.is_settled = False
        """Whether the trade was backed by money. Only then are the fees set."""
        self.fee = self.maker_fee = 0
        self.closed: i64 = NONE
        self.maker_closed: i64 = NONE
        """How much of their positions the two sides have closed. NONE outside contracts."""

    def read_head(self, raw: bytes, begin: i64, end: i64) -> None:
        """`number` and `log_index` of an event about an order."""
        if walks:
            at = field_at(raw, _NUMBER, begin)
            self.number, self.log_index = integer_at(raw, at), integer_at(raw, after_fields(raw, at, 1))
        else:
            head = head_of(raw[begin:end])
            self.number, self.log_index = NONE if head.number is None else head.number, head.log_index

    def read_order(self, item: bytes) -> None:
        """`timestamp`, `symbol`, `order_id`, `account`, `side` and `status` of an event about an order."""
        if walks:
            at = field_at(item, _TIMESTAMP)
            self.timestamp = integer_at(item, at)
            at = field_at(item, 0, after_fields(item, at, 1))
            self.order_id = integer_at(item, at)
            at = after_fields(item, at, 2)
            self.account = text_at(item, at).decode()
            at = after_fields(item, at, 1)
            self.symbol = text_at(item, at).decode()
            at = after_fields(item, at, 1)
            self.side, self.status = item[at], item[after_fields(item, at, _FROM_SIDE_TO_STATUS)]
        else:
            end = decode_end(item)
            order = end.order
            self.timestamp, self.order_id, self.account = end.timestamp, order.order_id, order.account
            self.symbol, self.side, self.status = order.symbol, order.side, order.status

    def read_trade(self, item: bytes) -> None:
        """All but `number`, `log_index` and `status`. `order_id`, `account`, `side`, `fee`, `closed`: the taker's."""
        if walks:
            at = field_at(item, _SYMBOL)
            self.symbol = text_at(item, at).decode()
            at = after_fields(item, at, _TIMESTAMP - _SYMBOL)
            self.timestamp = integer_at(item, at)
            at = after_fields(item, at, 1)
            self.trade_id = integer_at(item, at)
            at = after_fields(item, at, 1)
            self.price = integer_at(item, at)
            at = after_fields(item, at, 1)
            self.quantity = integer_at(item, at)
            at = after_fields(item, at, 1)
            self.maker_order_id = integer_at(item, at)
            at = after_fields(item, at, 2)
            self.maker_account = text_at(item, at).decode()
            at = after_fields(item, at, 1)
            self.order_id = integer_at(item, at)
            at = after_fields(item, at, 2)
            self.account = text_at(item, at).decode()
            at = after_fields(item, at, 1)
            self.side = item[at]
            self.is_bought = self.side == BUY and (at + 1 == len(item) or item[at + 1] != TRUE)
            at += 2
            self.is_settled = at < len(item) and item[at] != _NIL
            if self.is_settled:
                self.maker_fee, self.fee = _mantissa_at(item, at), _mantissa_at(item, after_fields(item, at, 1))
            self.maker_closed = self.closed = NONE
            if self.is_settled and item[_LENGTH_AT] > _MAKER_CLOSED:
                at = after_fields(item, at, _MAKER_CLOSED - _MAKER_FEE)
                self.maker_closed, self.closed = integer_at(item, at), integer_at(item, after_fields(item, at, 1))
        else:
            trade = decode_trade(item)
            self.symbol, self.timestamp, self.trade_id = trade.symbol, trade.timestamp, trade.trade_id
            self.price, self.quantity, self.side = trade.price, trade.quantity, int(trade.taker_side)
            self.maker_order_id, self.maker_account = trade.maker_order_id, trade.maker_account
            self.order_id, self.account = trade.taker_order_id, trade.taker_account
            self.is_bought = self.side == BUY and not trade.auction
            self.is_settled = trade.maker_fee is not None
            if trade.maker_fee is not None and trade.taker_fee is not None:
                self.maker_fee, self.fee = trade.maker_fee.mantissa, trade.taker_fee.mantissa
            self.maker_closed = self.closed = NONE
            if trade.maker_closed_quantity is not None and trade.taker_closed_quantity is not None:
                self.maker_closed, self.closed = trade.maker_closed_quantity, trade.taker_closed_quantity


def order_id_in(item: bytes) -> i64:
    """The id of the order in an OrderEvent or an OrderFilled."""
    if walks:
        return integer_at(item, field_at(item, 0, field_at(item, _ORDER)))
    return decode_end_id(item).order.order_id


def _begins_list(raw: bytes, begin: i64) -> bool:
    """Whether the event that begins there is about the first order of a list."""
    at = field_at(raw, _ORDER, begin)
    field_count: int = raw[at + _LENGTH_AT]
    if field_count <= _LIST_ID:
        return False
    return integer_at(raw, field_at(raw, _LIST_ID, at)) == integer_at(raw, field_at(raw, 0, at))


def _order_events(events: bytes, count: int) -> list[OrderEvent]:
    return [decode_order_event(raw) for raw in split_events(events, count) if EVENT_CLASSES[kind_of(raw)] is OrderEvent]


def items_of(
    events: bytes, event_count: int, filled_orders: bytes, filled_count: int, *, has_changes: bool = False
) -> list[bytes]:
    """The items of some entries, whose `events` and `filled` stand one after the other here. O(size).

    `has_changes` says that the entries have CHANGES_LEVEL.
    """
    fields = Fields()
    matches: dict[int, bytes] = {}
    if has_changes and _SELF_TRADE in events:
        for match in prevented_matches(_order_events(events, event_count)):
            matches[match.ended_order_id] = encode_plain(match)
    filled = _borders(filled_orders, filled_count)
    filled_by: list[int] = []
    for place in range(filled_count):
        fields.read_head(filled_orders, filled[place], filled[place + 1])
        filled_by.append(fields.number)
    filled_by.append(NONE)
    items: list[bytes] = []
    place = 0
    trade_id: i64 = 0
    accepted_at: i64 = 0
    begin: i64 = 0
    for end in _borders(events, event_count)[1:]:
        kind: i64 = events[begin + 3] if events[begin] == _ARRAY_16 else events[begin + 1]
        if kind == ORDER_ACCEPTED:
            fields.read_head(events, begin, end)
            if fields.log_index != accepted_at and fields.number != NONE:  # Without a sequence, it is a repetition.
                accepted_at = fields.log_index
                fields.read_order(events[begin:end])
                items.append(encode_plain((ACCEPTED, None, fields.order_id, accepted_at, fields.timestamp)))
            if fields.number != NONE and _begins_list(events, begin):
                items.append(events[begin:end])
        elif kind == TRADE:
            items.append(events[begin:end])
            if not trade_id:
                fields.read_trade(items[-1])
            trade_id = trade_id + 1 if trade_id else fields.trade_id  # They have no gaps.
            while filled_by[place] == trade_id:
                items.append(filled_orders[filled[place] : filled[place + 1]])
                place += 1
        elif kind == ORDER_CANCELED:
            item = events[begin:end]
            if matches and order_id_in(item) in matches:
                items.append(matches[order_id_in(item)])
            items.append(item)
        elif (
            kind == POSITION_SETTLED
            or (kind == TRANSFERRED and events[end - 1] != TRUE)  # TRUE marks a repetition.
            or (has_changes and kind in (ORDER_REPLACED, ORDER_TRIGGERED, ORDER_ACTIVATED))
        ):
            items.append(events[begin:end])
        begin = end
    assert place == filled_count, "an order was filled without a trade"
    return items


def items_with(raw: bytes, count: int, parts: list[bytes] | None) -> list[bytes]:
    """Those of `count` items that may contain one of the `parts`; with None, all. It is faster than to decode them."""
    if parts is None:
        return split_events(raw, count)
    try:
        borders = _borders(raw, count)
    except IndexError:
        borders = [NONE]
    if borders[-1] != len(raw):
        raise DecodeError(f"these bytes are not {count} items")
    found: set[int] = set()
    for part in parts:
        at = raw.find(part)
        while at >= 0:
            following = bisect_right(borders, at)
            found.add(following)
            at = raw.find(part, borders[following])
    return [raw[borders[following - 1] : borders[following]] for following in sorted(found)]
