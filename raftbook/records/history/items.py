"""Defines *items*: the records that the history stores for log entries, in log order. Pure.

Most items are events, as the engine wrote them (vocabulary/event_bytes.py). All are MessagePack arrays that begin with
the number of their kind.

| item | says |
|---|---|
| `trade` | two orders traded |
| `order_accepted` | an order list began; only its first order's event is kept |
| `order_canceled` | an order ended, but not as `filled`. An order sized by amount may still have traded in full |
| OrderFilled | the preceding trade filled an order completely |
| `transferred` | a deposit, withdrawal or transfer |
| `hold_changed` | a hold ended |
| `transfer_list_done` | a list ran whose transfers do not show all its terms |
| `position_settled` | an account was paid for its position in a contract |
| `money_moved` | a correction or a dividend gave an account money, or took it |
| `fill_corrected` | one side of a trade was busted |
| `[ACCEPTED, nil, order id, log index, time]` | the first order that this log entry accepted |
| `order_replaced`, `order_triggered`, `order_activated` | an order changed |
| `order_restated` | an order of a list was lowered, since another order of it traded or ended |
| PreventedMatch | a self-trade was prevented; stored before the cancellation of either order |
| EntryKeys | which API keys sent the entry's commands; stored after their items, from feature level KEYS_LEVEL on |

The three rows before it are the *changes*, stored from feature level CHANGES_LEVEL on, so that all nodes agree.
A node asks peers only for entries that its own state includes, so it never receives an item too new for its release.
"""

from collections.abc import Callable, Iterable
from itertools import groupby
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from raftbook.records.balance_changes import Payment
from raftbook.vocabulary.codes import (
    FILL_CORRECTED,
    HOLD_CHANGED,
    MONEY_MOVED,
    ORDER_ACTIVATED,
    ORDER_REPLACED,
    ORDER_RESTATED,
    ORDER_TRIGGERED,
    POSITION_SETTLED,
    TRANSFER_LIST_DONE,
    TRANSFERRED,
)
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of
from raftbook.vocabulary.events import (
    Event,
    FillCorrection,
    HoldEvent,
    MovementEvent,
    OrderEvent,
    PositionEvent,
    TransferEvent,
    TransferListEvent,
)
from raftbook.vocabulary.types import EventKind, Reason, SelfTradePrevention

ACCEPTED: Final = 126
PREVENTED: Final = 125
KEYS: Final = 123
LOST: Final = 124
"""The kind of the dummy item that replaces the content of a damaged block (blocks.py)."""
ORDER_CHANGES: Final = (ORDER_REPLACED, ORDER_TRIGGERED, ORDER_ACTIVATED, ORDER_RESTATED)
CHANGES_LEVEL: Final = 4
"""The feature level from which order changes and prevented matches are stored."""


class Head(Struct, array_like=True, gc=False):
    """The first fields of a record. Depending on `kind`, `number` is a sequence number, trade id or order id."""

    kind: int
    symbol: str | None
    number: int | None
    log_index: int
    timestamp: int


class EndedOrder(Head, array_like=True, gc=False):
    """An order's final event. `order` is its undecoded OrderState. `reason` is None if the order was filled."""

    order: msgspec.Raw
    reason: str | None = None


class StoredTerms(Struct, array_like=True, gc=False):
    """The fields of an OrderState up to `status`, which decode faster than the whole state."""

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
    """The final event of a filled or canceled order, with only the fields that searches need."""

    order: StoredTerms


class PreventedMatch(Struct, frozen=True, array_like=True, gc=False):
    """The quantities that self-trade prevention canceled from two orders. The leading fields match Head.

    At least one of the orders is canceled entirely. `ended_order_id` is the first such order, and identifies the match.
    `price` is the maker order's price. It is None if the maker order was left unchanged, since no event then shows that
    price.
    """

    kind: int
    symbol: str
    sequence: int
    log_index: int
    timestamp: int
    ended_order_id: int
    taker_order_id: int
    maker_order_id: int
    mode: SelfTradePrevention
    price: int | None
    taker_quantity: int
    maker_quantity: int

    def quantity_of(self, order_id: int) -> int:
        return self.taker_quantity if order_id == self.taker_order_id else self.maker_quantity


class EntryKeys(Head, array_like=True, gc=False):
    """The keys (vocabulary/key_bytes.py) of an entry's runs of commands. A run that left nothing to store is omitted.

    For each run, `runs` has three numbers: the place of its key in `keys`, how many orders it has placed, and how many
    items it has. Both count from the entry's first. `commands` has the bytes of admin commands and holds, at
    the number of their run, and ends with the last of them. It is no map, since `after_fields` cannot walk one.
    """

    keys: list[bytes]
    runs: list[int]
    commands: list[bytes] = []


class _PaymentHead(Struct, array_like=True, gc=False):
    kind: int
    log_index: int
    timestamp: int


_WITH_PAYMENT_HEAD: Final = (
    TRANSFERRED,
    TRANSFER_LIST_DONE,
    HOLD_CHANGED,
    POSITION_SETTLED,
    MONEY_MOVED,
    FILL_CORRECTED,
)
MARK_BEGINS: Final = encode_plain((ACCEPTED, None, 0, 0, 0))[:3]
"""The byte prefix of the records of order acceptance times. Searches use it to find them without decoding."""

split_raw: Final = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
head_of: Final = msgspec.msgpack.Decoder(Head).decode
_payment_head_of: Final = msgspec.msgpack.Decoder(_PaymentHead).decode
ended_order_of: Final = msgspec.msgpack.Decoder(EndedOrder).decode
decode_end: Final = msgspec.msgpack.Decoder(End).decode
decode_end_id: Final = msgspec.msgpack.Decoder(_EndId).decode
decode_transfer: Final = msgspec.msgpack.Decoder(TransferEvent).decode
decode_list_done: Final = msgspec.msgpack.Decoder(TransferListEvent).decode
decode_hold: Final = msgspec.msgpack.Decoder(HoldEvent).decode
decode_payout: Final = msgspec.msgpack.Decoder(PositionEvent).decode
decode_movement: Final = msgspec.msgpack.Decoder(MovementEvent).decode
PAYMENTS: Final[dict[int, Callable[[bytes], Payment]]] = {
    TRANSFERRED: decode_transfer,
    POSITION_SETTLED: decode_payout,
    MONEY_MOVED: decode_movement,
}
"""The decoder for each kind of item that changes balances, except trades."""
decode_fill_correction: Final = msgspec.msgpack.Decoder(FillCorrection).decode
decode_order_event: Final = msgspec.msgpack.Decoder(OrderEvent).decode
decode_keys: Final = msgspec.msgpack.Decoder(EntryKeys).decode
decode_match: Final = msgspec.msgpack.Decoder(PreventedMatch).decode


class LogPosition(NamedTuple):
    log_index: int
    timestamp: int


def place_of(item: bytes) -> LogPosition:
    head = _payment_head_of(item) if kind_of(item) in _WITH_PAYMENT_HEAD else head_of(item)
    return LogPosition(head.log_index, head.timestamp)


def log_index_of(item: bytes) -> int:
    return place_of(item).log_index


def trade_id_of(trade: bytes) -> int:
    return decode_trade(trade).trade_id


def prevented_matches(events: Iterable[Event]) -> list[PreventedMatch]:
    """Returns the matches that self-trade prevention stopped. `events` must cover complete commands. O(events)."""
    arrivals: dict[int, OrderEvent] = {}
    losses: list[tuple[OrderEvent, int, OrderEvent]] = []
    for event in events:
        if not isinstance(event, OrderEvent) or event.duplicate:
            continue
        own_id, other_id = event.order.order_id, event.prevented_by_order_id
        if event.kind not in (EventKind.ORDER_CANCELED, EventKind.ORDER_RESTATED):
            arrivals[own_id] = event
        elif event.reason is Reason.SELF_TRADE and other_id is not None:
            if losses and _follows(event, losses[-1][2], arrivals.get(own_id)):
                continue
            # The taker is the order that arrived last, and it must have arrived in this log entry.
            known = (arrivals[order_id] for order_id in (own_id, other_id) if order_id in arrivals)
            taker = max(known, key=lambda arrival: arrival.sequence or 0, default=None)
            if taker is not None and taker.log_index == event.log_index:
                losses.append((taker, other_id if taker.order.order_id == own_id else own_id, event))
    return [
        _match(taker, maker_id, [event for _, _, event in group])
        for (taker, maker_id), group in groupby(losses, key=lambda loss: loss[:2])
    ]


def _follows(event: OrderEvent, loss: OrderEvent, arrival: OrderEvent | None) -> bool:
    """Whether the order was canceled or lowered only because of `loss`, which hit another order of its list."""
    order, other = event.order, loss.order
    is_in_list = order.list_id is not None and order.list_id == other.list_id and order.order_id != other.order_id
    # An exit or a stop may outlast the loss. When it arrives later, it can have a match of its own.
    has_arrived = arrival is not None and (arrival.sequence or 0) > (loss.sequence or 0)
    return is_in_list and not has_arrived


def _match(taker: OrderEvent, maker_id: int, events: list[OrderEvent]) -> PreventedMatch:
    """Builds the record of one prevented self-trade from the cancel and restate events that it caused."""
    # A canceled order loses its open quantity. If the other order was only reduced, it loses the same quantity.
    first, taker_id = events[0], taker.order.order_id
    ended = [event.order for event in events if event.kind is EventKind.ORDER_CANCELED]
    lost = {event.order.order_id: ended[0].quantity - ended[0].filled_quantity for event in events}
    lost |= {order.order_id: order.quantity - order.filled_quantity for order in ended}
    return PreventedMatch(
        PREVENTED,
        first.symbol,
        first.sequence or 0,
        first.log_index,
        first.timestamp,
        ended[0].order_id,
        taker_id,
        maker_id,
        taker.order.self_trade_prevention,
        first.order.price if maker_id in lost else None,
        lost.get(taker_id, 0),
        lost.get(maker_id, 0),
    )
