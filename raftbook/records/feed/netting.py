"""Makes an update from what the engine recorded of a symbol in one entry."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from raftbook.market_data import LevelChange, MarketUpdate, OrderChange
from raftbook.vocabulary.codes import ENDED, NONE, TRADING
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import NO_INDICATION
from raftbook.vocabulary.execution import QUEUE_CHANGE, Touched
from raftbook.vocabulary.types import Side, TradingStatus

_BUY: Final = Side.BUY
_SELL: Final = Side.SELL


def update_of(touched: Touched, before: Touched | None, log_index: int, timestamp: int) -> MarketUpdate:
    """`before` is the symbol as it was before the entry, None if it is new. O(changes and trades)."""
    orders, levels = net_changes(touched.changes)
    if before is None:
        has_instrument, has_status, indication = True, touched.phase != TRADING, NO_INDICATION
    else:
        # An instrument that is set again is another object. It is told with its status, even if nothing differs.
        # An ended one is never set again, but is another object each time it is unpacked.
        has_instrument = touched.instrument is not before.instrument and before.phase != ENDED
        has_status, indication = has_instrument or touched.phase != before.phase, before.indication
    has_same_result = before is not None and before.settlement_price == touched.settlement_price
    return MarketUpdate(
        touched.symbol,
        touched.first_sequence,
        touched.last_sequence,
        log_index,
        timestamp,
        orders,
        levels,
        tuple(map(decode_trade, touched.trades)),
        instrument=touched.instrument if has_instrument else None,
        status=TradingStatus(touched.phase) if has_status else None,
        indication=None if touched.indication == indication else touched.indication,
        settlement_price=None if has_same_result else touched.settlement_price,
    )


def side_and_price(key: int) -> tuple[Side, int]:
    """What the key of a QUEUE_CHANGE stands for."""
    return (_BUY, -1 - key) if key < 0 else (_SELL, key)


def quantities_before(entries: Iterable[bytes]) -> dict[int, int]:
    """By key, what each level showed before the changes of these entries. It has only levels that they touch."""
    before: dict[int, int] = {}
    for changes in entries:
        for _, key, _, change, quantity, _ in QUEUE_CHANGE.iter_unpack(changes):
            before.setdefault(key, quantity - change)
    return before


def quantities_after(entries: Iterable[bytes]) -> dict[int, int]:
    """As `quantities_before`, after the changes."""
    return {key: quantity for changes in entries for _, key, _, _, quantity, _ in QUEUE_CHANGE.iter_unpack(changes)}


def net_changes(changes: bytes) -> tuple[tuple[OrderChange, ...], tuple[LevelChange, ...]]:
    """The orders and levels that differ after these changes, each once.

    First come the orders that keep their place or go, then those that join the back of a price, as they joined.
    """
    # By order id: key and shown quantity. By key: quantity and order count.
    stayed: dict[int, tuple[int, int]] = {}
    joined: dict[int, tuple[int, int]] = {}
    before: dict[int, tuple[int, int]] = {}
    after: dict[int, tuple[int, int]] = {}
    for order_id, key, shown, change, quantity, count in QUEUE_CHANGE.iter_unpack(changes):
        has_joined, has_left = change > 0, shown == NONE
        if key not in before:
            before[key] = quantity - change, count - has_joined + has_left
        after[key] = quantity, count
        if not has_joined and order_id not in joined:
            stayed[order_id] = key, 0 if has_left else shown
        elif has_left:
            del joined[order_id]
        else:
            joined[order_id] = key, shown
    orders = []
    for order_id, (key, shown) in stayed.items():
        if order_id not in joined:
            orders.append(OrderChange(order_id, *side_and_price(key), shown, to_back=False))
    for order_id, (key, shown) in joined.items():
        orders.append(OrderChange(order_id, *side_and_price(key), shown, to_back=True))
    levels = []
    for key, level in after.items():
        if level != before[key]:
            levels.append(LevelChange(*side_and_price(key), *level))
    return tuple(orders), tuple(levels)
