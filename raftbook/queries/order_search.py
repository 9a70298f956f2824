"""Finds orders among very many, all at one log index. These reads can be large (see slices.py)."""

from collections.abc import Collection, Iterator
from heapq import merge
from operator import attrgetter
from typing import Final, NamedTuple

from raftbook.queries import State
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus, Side

GLANCES_A_COPY: Final = 10
"""The number of orders that can be skipped in the time it takes to copy one, unless they must be decoded."""


class Conditions(NamedTuple):
    """The filters of a search for orders. A filter that is None matches every order."""

    accounts: Collection[str] | None
    symbol: str | None = None
    side: Side | None = None
    statuses: Collection[OrderStatus] = LIVE_STATUSES
    from_order_id: int = 0
    newest_first: bool = False
    """The ids then fall, from `from_order_id` on unless that is 0."""


def is_first_page(conditions: Conditions) -> bool:
    """Whether the search wants the venue's first open orders. It then skips only ended orders, and stops early."""
    return conditions == Conditions(None)


def search_size(state: State, conditions: Conditions, most: int) -> int:
    """Estimates the work of taking the first `most` of `found_orders`, in orders copied. O(accounts named)."""
    registry, names = state.exchange.registry, conditions.accounts
    wants_closed = not {*conditions.statuses} <= {*LIVE_STATUSES}
    if names is None:
        known = len(registry.orders)
    else:
        known = sum(len(registry.accounts[name].open_orders) for name in names if name in registry.accounts)
        if wants_closed:
            known += sum(len(registry.closed.by_account.get(name, ())) for name in names)
    return known if wants_closed else max(min(known, most), known // GLANCES_A_COPY)


def found_orders(state: State, conditions: Conditions) -> Iterator[OrderState]:
    """Yields the orders that meet the conditions, by order id. It reads nothing until iteration starts."""
    exchange, accounts = state.exchange, conditions.accounts
    names: Collection[str | None] = (None,) if accounts is None else accounts
    of_each = [exchange.iterate_orders(name, *conditions[1:]) for name in names]
    yield from merge(*of_each, key=attrgetter("order_id"), reverse=conditions.newest_first)


def latest_list_id(state: State, account: str, client_list_id: str | None, symbol: str | None) -> int:
    """Returns the id of the account's latest live list with this client list id, or 0. O(the account's live orders)."""
    known = state.exchange.registry.accounts.get(account)
    for order in known.open_orders.latest_values() if known else ():
        if (
            order.order_list is not None
            and order.tail is not None
            and client_list_id == order.tail.fields["client_list_id"]
            and symbol in (None, order.symbol)
        ):
            return order.order_list.list_id
    return 0
