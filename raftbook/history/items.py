"""What the history keeps of the log: its items, in log order. Pure.

Most items are events, as the engine wrote them (vocabulary/event_bytes.py). All are MessagePack arrays that begin with
the number of their kind.

| item | says |
|---|---|
| `trade` | |
| `order_canceled` | an order ended, and was not filled |
| OrderFilled | an order ended with the trade before this item |
| `transferred` | money came, left or moved |
| `[ACCEPTED, nil, order id, log index, time]` | from this id on, orders were accepted by this entry |
"""

from __future__ import annotations

from collections import deque
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from raftbook.vocabulary.codes import ORDER_ACCEPTED, ORDER_CANCELED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import TRUE, decode_trade, encode_plain, kind_of, split_events
from raftbook.vocabulary.events import TransferEvent

ACCEPTED: Final = 126


class Head(Struct, array_like=True, gc=False):
    """How every item but a transfer begins. `number` is the third field, whatever it is."""

    kind: int
    symbol: str | None
    number: int | None
    log_index: int
    timestamp: int


class _TradeHead(Head, array_like=True, gc=False):
    trade_id: int


class _OrderHead(Struct, array_like=True, gc=False):
    order_id: int
    client_order_id: str
    account: str


class _AboutOrder(Head, array_like=True, gc=False):
    order: _OrderHead


class EndedOrder(Head, array_like=True, gc=False):
    """`order` has the bytes of its OrderState. Without a `reason`, it was filled."""

    order: msgspec.Raw
    reason: str | None = None


class _Transferred(Struct, array_like=True, gc=False):
    kind: int
    log_index: int
    timestamp: int


head_of: Final = msgspec.msgpack.Decoder(Head).decode
_trade_head_of: Final = msgspec.msgpack.Decoder(_TradeHead).decode
_about_order: Final = msgspec.msgpack.Decoder(_AboutOrder).decode
_transferred_of: Final = msgspec.msgpack.Decoder(_Transferred).decode
ended_order_of: Final = msgspec.msgpack.Decoder(EndedOrder).decode
decode_transfer: Final = msgspec.msgpack.Decoder(TransferEvent).decode


class Place(NamedTuple):
    log_index: int
    timestamp: int


def place_of(item: bytes) -> Place:
    head = _transferred_of(item) if kind_of(item) == TRANSFERRED else head_of(item)
    return Place(head.log_index, head.timestamp)


def names_in(item: bytes) -> tuple[str | None, ...]:
    """The accounts that an item is about, and its symbol."""
    kind = kind_of(item)
    if kind == TRADE:
        trade = decode_trade(item)
        return trade.symbol, trade.maker_account, trade.taker_account
    if kind == ORDER_CANCELED:
        canceled = _about_order(item)
        return canceled.symbol, canceled.order.account
    if kind == TRANSFERRED:
        transfer = decode_transfer(item)
        return transfer.account, transfer.to_account
    return ()  # An order that was filled has those of its trade.


def trade_id_of(trade: bytes) -> int:
    return _trade_head_of(trade).trade_id


def items_of(events: bytes, event_count: int, filled_orders: bytes, filled_count: int) -> list[bytes]:
    """The items of some entries, whose `events` and `filled` stand one after the other here. O(size)."""
    filled = deque((head_of(order).number, order) for order in split_events(filled_orders, filled_count))
    items: list[bytes] = []
    trade_id = accepted_at = 0
    for event in split_events(events, event_count):
        kind = kind_of(event)
        if kind == TRADE:
            items.append(event)
            if filled:
                trade_id = trade_id + 1 if trade_id else trade_id_of(event)  # They have no gaps.
            while filled and filled[0][0] == trade_id:
                items.append(filled.popleft()[1])
        elif kind == ORDER_ACCEPTED:
            order = _about_order(event)
            if order.number is not None and order.log_index != accepted_at:  # Without one, it answers a repetition.
                accepted_at = order.log_index
                items.append(encode_plain((ACCEPTED, None, order.order.order_id, accepted_at, order.timestamp)))
        elif kind == ORDER_CANCELED or (kind == TRANSFERRED and event[-1] != TRUE):  # TRUE marks a repetition.
            items.append(event)
    assert not filled, "an order was filled without a trade"
    return items
