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

from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from raftbook.vocabulary.codes import TRANSFERRED
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of
from raftbook.vocabulary.events import TransferEvent

ACCEPTED: Final = 126


class Head(Struct, array_like=True, gc=False):
    """How every item but a transfer begins. `number` is the third field, whatever it is."""

    kind: int
    symbol: str | None
    number: int | None
    log_index: int
    timestamp: int


class EndedOrder(Head, array_like=True, gc=False):
    """`order` has the bytes of its OrderState. Without a `reason`, it was filled."""

    order: msgspec.Raw
    reason: str | None = None


class OrderTerms(Struct, array_like=True, gc=False):
    """An OrderState up to its status. It takes less time to decode than the whole."""

    order_id: int
    client_order_id: msgspec.Raw
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    post_only: bool
    price: int | None
    quantity: int
    filled_quantity: int
    leaves_quantity: int
    notional: int
    status: int


class _OrderId(Struct, array_like=True, gc=False):
    order_id: int


class _EndId(Head, array_like=True, gc=False):
    order: _OrderId


class End(Head, array_like=True, gc=False):
    """An order that was filled or canceled, with what searches need of it."""

    order: OrderTerms


class _Transferred(Struct, array_like=True, gc=False):
    kind: int
    log_index: int
    timestamp: int


MARK_BEGINS: Final = encode_plain((ACCEPTED, None, 0, 0, 0))[:3]
"""The first bytes of each item of the kind ACCEPTED."""

split_raw: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
head_of: Final = msgspec.msgpack.Decoder(Head).decode
_transferred_of: Final = msgspec.msgpack.Decoder(_Transferred).decode
ended_order_of: Final = msgspec.msgpack.Decoder(EndedOrder).decode
decode_end: Final = msgspec.msgpack.Decoder(End).decode
decode_end_id: Final = msgspec.msgpack.Decoder(_EndId).decode
decode_transfer: Final = msgspec.msgpack.Decoder(TransferEvent).decode


class Place(NamedTuple):
    log_index: int
    timestamp: int


def place_of(item: bytes) -> Place:
    head = _transferred_of(item) if kind_of(item) == TRANSFERRED else head_of(item)
    return Place(head.log_index, head.timestamp)


def trade_id_of(trade: bytes) -> int:
    return decode_trade(trade).trade_id
