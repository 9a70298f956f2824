"""Merges several updates of one symbol into one that has only the final result."""

from collections.abc import Iterable, Sequence
from itertools import chain

from raftbook.market_data import MarketUpdate, OrderChange


def merged(updates: Sequence[MarketUpdate]) -> MarketUpdate:
    """Returns one update that has the same effect as applying all `updates` in order. O(changes)."""
    if len(updates) == 1:
        return updates[0]
    first, last = updates[0], updates[-1]
    changed: dict[str, object] = {}
    for update in updates:
        for name in ("instrument", "status", "indication", "settlement_price"):
            value = getattr(update, name)
            if value is not None:
                changed[name] = value
    return last._replace(
        first_sequence=first.first_sequence,
        orders=_merged_orders(chain.from_iterable(update.orders for update in updates)),
        levels=tuple({(level.side, level.price): level for update in updates for level in update.levels}.values()),
        trades=tuple(chain.from_iterable(update.trades for update in updates)),
        broken_trades=tuple(chain.from_iterable(update.broken_trades for update in updates)),
        **changed,  # type: ignore[arg-type]  # Names and values are those of the updates.
    )


def _merged_orders(changes: Iterable[OrderChange]) -> tuple[OrderChange, ...]:
    """Returns the changes in their original order, without those that a later change of the same order replaces.

    A change that moves an order to the back of a price level replaces all earlier changes of that order, since the
    order leaves its old place in the queue. If an order joined a level and was then removed, both changes stay. They
    cannot both be dropped, since the order may have been in the book before it joined that level.
    """
    latest: dict[int, int] = {}
    net: list[OrderChange | None] = []
    for change in changes:
        position = latest.get(change.order_id)
        before = None if position is None else net[position]
        if position is not None and before is not None:
            if change.to_back or not before.to_back:
                net[position] = None
            elif change.quantity:
                # The order keeps its place in the queue. So keep the earlier change that put it there, with the new
                # quantity.
                net[position] = change._replace(to_back=True)
                continue
        latest[change.order_id] = len(net)
        net.append(change)
    return tuple(change for change in net if change is not None)
