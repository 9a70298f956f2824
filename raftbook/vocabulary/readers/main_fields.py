# Compiled with mypyc.
"""Reads the main fields of trades and of events about orders, in one pass over each event.

The history reads every event in this way. With a Cursor, it would take about 5 % longer. New fields go at the end of an
event, so the offsets here never change.
"""

from typing import TYPE_CHECKING, Final

from raftbook.vocabulary.codes import BUY, NONE
from raftbook.vocabulary.event_bytes import NIL, TRUE, after_fields, field_at, integer_at, text_at
from raftbook.vocabulary.events import OrderEvent, OrderState, Trade, place_of

if TYPE_CHECKING:
    from mypy_extensions import i64

# An OrderFilled and a Trade begin like an OrderEvent.
_SYMBOL: Final[i64] = place_of(OrderEvent, "symbol")
_NUMBER: Final[i64] = place_of(OrderEvent, "sequence")
_TIMESTAMP: Final[i64] = place_of(OrderEvent, "timestamp")
_FROM_SIDE_TO_STATUS: Final[i64] = place_of(OrderState, "status") - place_of(OrderState, "side")
_MAKER_FEE: Final[i64] = place_of(Trade, "maker_fee")
_MAKER_CLOSED: Final[i64] = place_of(Trade, "maker_closed_quantity")
_LENGTH_AT: Final = 2
"""The offset of the byte that holds a trade's number of fields."""
_SIGNED_8: Final = 0xD0
_SHORT_NEGATIVE: Final = 0xE0


def _mantissa_at(raw: bytes, at: i64) -> int:
    """Returns the mantissa of the Number at `at`. It may be negative."""
    first: int = raw[at + 1]
    if first < _SIGNED_8:
        return integer_at(raw, at + 1)
    if first >= _SHORT_NEGATIVE:
        return first - 0x100
    return int.from_bytes(raw[at + 2 : after_fields(raw, at + 1, 1)], "big", signed=True)


class MainFields:
    """Holds the fields that were read last. Each method's docstring lists the fields that it sets."""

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

    def walk_head(self, raw: bytes, begin: i64) -> None:
        """Reads `log_index` and `number` (the sequence, or an OrderFilled's trade id) of an event about an order."""
        at = field_at(raw, _NUMBER, begin)
        self.number, self.log_index = integer_at(raw, at), integer_at(raw, after_fields(raw, at, 1))

    def walk_order(self, item: bytes) -> None:
        """Reads `timestamp`, `symbol`, `order_id`, `account`, `side` and `status` of an event about an order."""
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

    def walk_trade(self, item: bytes) -> None:
        """Reads all fields except `number` and `status`. Names without `maker` refer to the taker."""
        at = field_at(item, _SYMBOL)
        self.symbol = text_at(item, at).decode()
        at = after_fields(item, at, 2)
        self.log_index = integer_at(item, at)
        at = after_fields(item, at, 1)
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
        self.is_settled = at < len(item) and item[at] != NIL
        if self.is_settled:
            self.maker_fee, self.fee = _mantissa_at(item, at), _mantissa_at(item, after_fields(item, at, 1))
        self.maker_closed = self.closed = NONE
        if self.is_settled and item[_LENGTH_AT] > _MAKER_CLOSED:
            at = after_fields(item, at, _MAKER_CLOSED - _MAKER_FEE)
            self.maker_closed, self.closed = integer_at(item, at), integer_at(item, after_fields(item, at, 1))
