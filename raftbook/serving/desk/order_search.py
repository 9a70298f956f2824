"""Finds orders among very many, all at one log index. It follows the rule for large reads (slices.py)."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from heapq import merge
from operator import attrgetter
from typing import Final, NamedTuple

from raftbook.engine.exchange import Exchange
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus, Side

GLANCES_A_COPY: Final = 10
"""So many orders can be passed over in the time in which one is copied, unless they have to be decoded."""


class Conditions(NamedTuple):
    """`accounts` and the others that are None allow every order."""

    accounts: Collection[str] | None
    symbol: str | None
    side: Side | None
    statuses: Collection[OrderStatus]
    from_order_id: int


def search_size(exchange: Exchange, conditions: Conditions, most: int) -> int:
    """The size of a read that takes the first `most` of `found_orders`. O(accounts named)."""
    registry, names = exchange.registry, conditions.accounts
    wants_closed = not {*conditions.statuses} <= {*LIVE_STATUSES}
    if names is None:
        known = len(registry.orders)
    else:
        known = sum(len(registry.accounts[name].open_orders) for name in names if name in registry.accounts)
        if wants_closed:
            known += sum(len(registry.closed.by_account.get(name, ())) for name in names)
    return known if wants_closed else max(min(known, most), known // GLANCES_A_COPY)


def found_orders(exchange: Exchange, conditions: Conditions) -> Iterator[OrderState]:
    """The orders that meet the conditions, by order id. It does nothing until the first one is asked for."""
    accounts = conditions.accounts
    names: Collection[str | None] = (None,) if accounts is None else accounts
    yield from merge(*(exchange.iterate_orders(name, *conditions[1:]) for name in names), key=attrgetter("order_id"))
