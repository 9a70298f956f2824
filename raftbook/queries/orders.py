# Compiled with mypyc.
"""Questions about single orders and lists. It is compiled, since each cancel of a Binance client asks some of them.

The exchange remembers all live orders, and those that ended last.
"""

from __future__ import annotations

from itertools import islice
from typing import Final, NamedTuple

from raftbook.engine.state.order import Order
from raftbook.queries import State
from raftbook.vocabulary.codes import or_none
from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MOST_LIST_ORDERS, Reason

_LOOKS_OF_A_TRY: Final = 200
"""An order that is only tried is in no log, so no allowance pays for its search."""


def remembered_order(state: State, name: int | str, account: str | None = None) -> OrderState | None:
    """The order with this order id, or with this client order id. With an `account`, it must be that account's."""
    if isinstance(name, str):
        return state.exchange.order_by_client_id(account or "", name)
    order = state.exchange.order(name)
    return order if order is None or account is None or order.account == account else None


def symbol_of_order(state: State, client_order_id: str, account: str) -> str | None:
    """The symbol of the `remembered_order`. This is faster, since it does not copy a live order."""
    exchange = state.exchange
    live = exchange.registry.find(account, client_order_id)
    if live is not None:
        return live.symbol
    ended = exchange.order_by_client_id(account, client_order_id)
    return None if ended is None else ended.symbol


def is_forgotten(state: State, order_id: int) -> bool:
    """Whether there was such an order, but only the history still has it."""
    registry = state.exchange.registry
    last_order_id: int = registry.last_order_id
    return order_id <= last_order_id and order_id not in registry.orders


class EnteredTerms(NamedTuple):
    """The price and the quantity with which an order was entered. An exit may leave its quantity to the exchange."""

    price: int | None
    quantity: int | None


def entered_terms(state: State, order_id: int) -> EnteredTerms | None:
    """The first terms of an order. None if they have never changed, or if the exchange has forgotten the order."""
    registry = state.exchange.registry
    order = registry.orders.get(order_id)
    terms = order.entered if isinstance(order, Order) else registry.closed.entered_terms.get(order_id)
    if terms is None:
        return None
    return EnteredTerms(or_none(terms.price) if terms.price > 0 else None, or_none(terms.quantity))


def trigger_price_of(state: State, order_id: int) -> int | None:
    """The price at which a trailing stop would be triggered now. None for all other orders."""
    return state.exchange.trigger_price(order_id)


def earlier_fees_of(state: State, order_id: int) -> tuple[int, int] | None:
    """The maker's and the taker's rate that a live order has kept. None if a new order would get the same."""
    order = state.exchange.registry.orders.get(order_id)
    if not isinstance(order, Order) or not order.is_live:
        return None
    kept, settlement = order.fees, order.listing.settlement
    if kept is None or settlement is None:
        return None
    current = settlement.fees_of(order.account.name)
    if kept.maker == current.maker and kept.taker == current.taker:
        return None
    return int(kept.maker), int(kept.taker)


def refusal_of(state: State, command: NewOrder) -> tuple[Reason, str | None] | None:
    """The reason and the detail with which the order would be refused now, if its client order id were new."""
    refusal = state.exchange.refusal_of(command, _LOOKS_OF_A_TRY)
    return None if refusal is None else (refusal.reason, refusal.detail)


def latest_client_order_ids(state: State, account: str, count: int) -> list[str]:
    """The client order ids of the account's latest live orders, newest first. O(count)."""
    known = state.exchange.registry.accounts.get(account)
    latest = () if known is None else islice(known.open_orders.latest_values(), count)
    return [order.client_order_id.decode() for order in latest]


# --- Lists ------------------------------------------------------------------------------------------------------------


def ids_of_list(state: State, list_id: int) -> range:
    """The order ids that the list may have. They are consecutive, and the first is the id of the list."""
    last_order_id: int = state.exchange.registry.last_order_id
    return range(list_id, min(list_id + MOST_LIST_ORDERS, last_order_id + 1))


def remembered_list(state: State, list_id: int, account: str) -> list[OrderState]:
    """The remembered orders of a list of the account."""
    orders = [remembered_order(state, order_id, account) for order_id in ids_of_list(state, list_id)]
    return [order for order in orders if order is not None and order.list_id == list_id]
