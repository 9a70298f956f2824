"""Finds orders among very many without holding the node's loop for long.

The search goes through the orders a slice at a time, and entries of the log are applied in between. The result is still
that of one log index. An order never changes its account, symbol or side, and a closed order never changes. So each
slice leaves out only orders that cannot be in the result any more. The others are checked again at the end.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from itertools import islice
from operator import attrgetter
from typing import Final, NamedTuple

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order import Order
from raftbook.engine.state.registry import OrderRegistry
from raftbook.vocabulary.event_bytes import decode_order
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus, Side

SLICE_ORDERS: Final = 20_000
"""How many orders the search looks at in one turn of the loop. It takes 1 to 3 ms."""
CLOSED_COST: Final = 8
"""How many open orders could be looked at in the time for one closed order, which has to be decoded."""


class Conditions(NamedTuple):
    """`accounts` and the others that are None allow every order."""

    accounts: Collection[str] | None
    symbol: str | None
    side: Side | None
    statuses: Collection[OrderStatus]
    from_order_id: int


def known_count(exchange: Exchange, conditions: Conditions) -> int:
    """How many orders the search has to look at, at most."""
    registry = exchange.registry
    if conditions.accounts is None:
        return len(registry.orders)
    count = sum(len(registry.open_orders(account)) for account in conditions.accounts)
    if conditions.statuses != LIVE_STATUSES:
        count += sum(len(registry.closed.by_account.get(account, ())) for account in conditions.accounts)
    return count


async def find_orders(
    exchange: Exchange, conditions: Conditions, count: int, turn: Callable[[], Awaitable[None]]
) -> list[OrderState]:
    """The first `count` orders that meet the conditions, by order id, as they are when this returns.

    Waits for `turn` between two slices.
    """
    accounts, symbol, side, statuses, first = conditions
    registry = exchange.registry
    wanted = frozenset(statuses)
    possible = wanted.union(LIVE_STATUSES)  # A live order can still get any status.
    wants_closed = not wanted <= {*LIVE_STATUSES}
    candidates: list[Order | OrderState] = []

    def add(orders: Iterable[Order | bytes]) -> None:
        if wants_closed:
            known = [order if isinstance(order, Order) else decode_order(order) for order in orders]
        else:
            known = [order for order in orders if isinstance(order, Order)]
        candidates.extend(
            order
            for order in known
            if order.order_id >= first
            and order.status in possible
            and (accounts is None or _account_of(order) in accounts)
            and (symbol is None or order.symbol == symbol)
            and (side is None or order.side == side)
        )

    def found() -> list[Order | OrderState]:
        matching = [order for order in candidates if order.status in wanted]
        if not is_by_id:
            matching.sort(key=attrgetter("order_id"))
        known = registry.orders  # Old closed orders may have been forgotten since.
        return list(islice((order for order in matching if order.order_id in known), count))

    last_order_id = registry.last_order_id
    size = SLICE_ORDERS // CLOSED_COST if wants_closed else SLICE_ORDERS
    orders, is_by_id = iter(registry.orders.values()), True
    if accounts is not None:
        of_accounts = _orders_of(registry, accounts, wants_closed=wants_closed)
        if not wants_closed or len(of_accounts) <= SLICE_ORDERS:  # With more, a search by id is faster.
            orders, is_by_id = iter(of_accounts), False
    is_copied = not is_by_id
    check_at = count
    while part := list(islice(orders, size)):
        add(part)
        if is_by_id and len(candidates) >= check_at:
            result = found()
            if len(result) == count:
                break
            check_at = 2 * len(candidates)  # Each check looks at all candidates.
        if len(part) == size:
            if not is_copied:
                orders, is_copied = iter(list(orders)), True
            await turn()
    else:
        newer = (registry.orders.get(order_id) for order_id in range(last_order_id + 1, registry.last_order_id + 1))
        add(order for order in newer if order is not None)
        result = found()
    return [order.state() if isinstance(order, Order) else order for order in result]


def _account_of(order: Order | OrderState) -> str:
    return order.account.name if isinstance(order, Order) else order.account


def _orders_of(registry: OrderRegistry, accounts: Collection[str], *, wants_closed: bool) -> list[Order | bytes]:
    orders: list[Order | bytes] = []
    for account in accounts:
        orders += registry.open_orders(account)
        if wants_closed:
            orders += registry.closed.by_account.get(account, {}).values()
    return orders
