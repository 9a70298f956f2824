"""Finds the items among events, and the names in items. It reads only the fields that it needs. Pure."""

from __future__ import annotations

from typing import Final

from raftbook.history.items import ACCEPTED, decode_transfer, trade_id_of
from raftbook.vocabulary.codes import NONE, ORDER_ACCEPTED, ORDER_CANCELED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import (
    TRUE,
    encode_plain,
    field_at,
    integer_at,
    kind_of,
    of_kind,
    split_events,
    text_at,
)
from raftbook.vocabulary.events import Trade

# The places of fields in an OrderEvent, an OrderFilled and an OrderState.
_SYMBOL: Final = 1
_SEQUENCE: Final = 2
_LOG_INDEX: Final = 3
_TIMESTAMP: Final = 4
_ORDER: Final = 5
_FILLED_BY: Final = 2
_ACCOUNT: Final = 2


def items_of(events: bytes, event_count: int, filled_orders: bytes, filled_count: int) -> list[bytes]:
    """The items of some entries, whose `events` and `filled` stand one after the other here. O(size)."""
    filled = split_events(filled_orders, filled_count)[::-1]
    items: list[bytes] = []
    trade_id = accepted_at = 0
    for event in split_events(events, event_count):
        kind = kind_of(event)
        if kind == TRADE:
            items.append(event)
            trade_id = trade_id + 1 if trade_id else trade_id_of(event)  # They have no gaps.
            while filled and _number(filled[-1], _FILLED_BY) == trade_id:
                items.append(filled.pop())
        elif kind == ORDER_ACCEPTED:
            # Without a sequence, it answers a repetition.
            if _number(event, _LOG_INDEX) != accepted_at and _number(event, _SEQUENCE) != NONE:
                accepted_at = _number(event, _LOG_INDEX)
                order_id = integer_at(event, field_at(event, 0, field_at(event, _ORDER)))
                items.append(encode_plain((ACCEPTED, None, order_id, accepted_at, _number(event, _TIMESTAMP))))
        elif kind == ORDER_CANCELED or (kind == TRANSFERRED and event[-1] != TRUE):  # TRUE marks a repetition.
            items.append(event)
    assert not filled, "an order was filled without a trade"
    return items


def names_in(items: list[bytes], trades: list[Trade]) -> set[str]:
    """The accounts and symbols that the items are about. `trades` are those among them, decoded.

    An order that was filled has the names of its trade.
    """
    names = {name for trade in trades for name in (trade.symbol, trade.maker_account, trade.taker_account)}
    for event in of_kind(items, ORDER_CANCELED):
        names.add(text_at(event, field_at(event, _SYMBOL)).decode())
        names.add(text_at(event, field_at(event, _ACCOUNT, field_at(event, _ORDER))).decode())
    for transfer in map(decode_transfer, of_kind(items, TRANSFERRED)):
        names.update((transfer.account, transfer.to_account or transfer.account))
    return names


def _number(event: bytes, place: int) -> int:
    return integer_at(event, field_at(event, place))
