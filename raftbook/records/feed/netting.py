"""Builds a symbol's update from the changes that the engine recorded in one entry."""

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
    """Builds the update for one entry. `before` is the symbol's earlier state, or None if new. O(changes + trades)."""
    orders, levels = net_changes(touched.changes)
    if before is None:
        has_instrument, has_status, indication = True, touched.phase != TRADING, NO_INDICATION
    else:
        # Compare by identity. Changing an instrument always creates a new object, and the update then carries the
        # instrument and its status, even if no field differs. Skip ended instruments: they never change, but unpacking
        # an archived book also creates a new object.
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
    """Decodes the key of a QUEUE_CHANGE into its side and price."""
    return (_BUY, -1 - key) if key < 0 else (_SELL, key)


def quantities_before(entries: Iterable[bytes]) -> dict[int, int]:
    """Maps the key of each price level that `entries` change to the level's displayed quantity before those changes."""
    before: dict[int, int] = {}
    for changes in entries:
        for _, key, _, change, quantity, _ in QUEUE_CHANGE.iter_unpack(changes):
            before.setdefault(key, quantity - change)
    return before


def quantities_after(entries: Iterable[bytes]) -> dict[int, int]:
    """Like `quantities_before`, but returns the quantities after the changes."""
    return {key: quantity for changes in entries for _, key, _, _, quantity, _ in QUEUE_CHANGE.iter_unpack(changes)}


def net_changes(changes: bytes) -> tuple[tuple[OrderChange, ...], tuple[LevelChange, ...]]:
    """Returns the net changes of orders and price levels, with each order and level at most once.

    Orders that keep their place or are removed come first. Orders that join the back of a price level follow, in the
    order in which they joined.
    """
    # `stayed` and `joined` map an order id to (key, shown quantity). `before` and `after` map a level's key to
    # (quantity, order count).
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
