# Compiled with mypyc.
"""Queries about single orders and lists. This file is compiled, since every cancel of a Binance client uses it.

The exchange remembers all live orders, and the most recently ended ones.
"""

from itertools import islice
from typing import Final, NamedTuple

from raftbook.engine.book.order import Order
from raftbook.queries import State
from raftbook.vocabulary.codes import or_none
from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MOST_LIST_ORDERS, Reason

_LOOKS_OF_A_TRY: Final = 200
"""The maximum number of resting orders that are examined to check a test order, which is never placed.

A test order does not go through the log, so the account's `allowance` for searches does not limit this work.
"""


def remembered_order(state: State, name: int | str, account: str | None = None) -> OrderState | None:
    """Returns the order with this order id or client order id, or None. With `account`, it must be that account's."""
    if isinstance(name, str):
        return state.exchange.order_by_client_id(account or "", name)
    order = state.exchange.order(name)
    return order if order is None or account is None or order.account == account else None


def symbol_of_order(state: State, client_order_id: str, account: str) -> str | None:
    """Returns the symbol of the `remembered_order`. It is faster than that function, since it copies no live order."""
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
    """The original price and quantity of an order. `quantity` is None for an exit order that the exchange sizes."""

    price: int | None
    quantity: int | None


def entered_terms(state: State, order_id: int) -> EnteredTerms | None:
    """Returns an order's original terms, or None if they never changed or the exchange has forgotten the order."""
    registry = state.exchange.registry
    order = registry.orders.get(order_id)
    terms = order.entered if isinstance(order, Order) else registry.closed.entered_terms.get(order_id)
    if terms is None:
        return None
    return EnteredTerms(or_none(terms.price) if terms.price > 0 else None, or_none(terms.quantity))


def trigger_price_of(state: State, order_id: int) -> int | None:
    """The price at which a trailing stop would be triggered now. None for all other orders."""
    return state.exchange.trigger_price(order_id)


def has_legacy_rules(state: State, order_id: int) -> bool:
    """Whether this is a live order of a list that follows the rules of feature level 8."""
    order = state.exchange.registry.orders.get(order_id)
    return isinstance(order, Order) and order.is_live and order.order_list is not None and order.order_list.is_legacy


def earlier_fees_of(state: State, order_id: int) -> tuple[int, int] | None:
    """Returns the maker and taker fee rates of a live order, if they differ from the account's current rates.

    An order keeps its rates when the fees change later. Returns None if there is no difference.
    """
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
    """Returns the reason and the detail with which the order would be refused now, or None if it passes the checks.

    The checks ignore whether its client order id has been used before.
    """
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
