"""Every order that the exchange knows, by order id, and the live ones by account. Each order costs O(1)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftbook.engine.state.closed_orders import ClosedOrders
from raftbook.engine.state.expiry import Expiries
from raftbook.engine.state.order import Account, Order
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import order_names

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.order_book import OrderBook


IDLE_ACCOUNTS: Final = 1_000
"""So many accounts may stay without live orders, because accounts that only take come back with every order."""


class OrderRegistry:
    """`orders` has the live ones and those in `closed`, as bytes, in order-id order. `expiries` has those that expire.

    `accounts` has every account with live orders or money, and some others. `limited_symbols` are the instruments with
    `max_open_orders`.
    """

    __slots__ = (
        "accounts",
        "closed",
        "expiries",
        "last_order_id",
        "limited_symbols",
        "most_accounts",
        "orders",
    )

    def __init__(self, closed_orders_kept: int) -> None:
        self.last_order_id: i64 = 0
        self.orders: dict[int, Order | bytes] = {}
        self.closed = ClosedOrders(self.orders, closed_orders_kept)
        self.accounts: dict[str, Account] = {}
        self.most_accounts = IDLE_ACCOUNTS
        """Drop idle accounts if there are more."""
        self.expiries = Expiries()
        self.limited_symbols: dict[str, int] = {}

    def find(self, account_name: str, client_order_id: str) -> Order | None:
        """The account's live order of this client order id."""
        account = self.accounts.get(account_name)
        return None if account is None else account.open_orders.get(client_order_id.encode())

    def find_by_id(self, account_name: str, order_id: int) -> Order | bytes | None:
        """The live or closed order of this id, if it is the account's."""
        order = self.orders.get(order_id)
        if order is None:
            return None
        owner = order.account.name if isinstance(order, Order) else order_names(order)[2]
        return order if owner == account_name else None

    def open_orders(self, account_name: str) -> list[Order]:
        """The account's live orders, in order-id order; a list of its own. O(their number)."""
        account = self.accounts.get(account_name)
        return [] if account is None else list(account.open_orders.values())

    def account(self, name: str) -> Account:
        """The account of this name, opened if it is new."""
        account = self.accounts.get(name)
        if account is None:
            account = self.accounts[name] = Account(name, self.closed.by_account.get(name, {}))
        return account

    def drop_idle_accounts(self) -> None:
        """Call this between two entries. O(accounts), but only after as many have come."""
        idle = [name for name, account in self.accounts.items() if not account.open_orders and not account.balances]
        for name in idle:
            del self.accounts[name]
        self.most_accounts = 2 * len(self.accounts) + IDLE_ACCOUNTS

    def add(self, order: Order) -> None:
        """Take in a live order. Orders come in order-id order."""
        self.orders[order.order_id] = order
        account = order.account
        account.open_orders[order.client_order_id] = order
        if order.expire_time != NONE:
            self.expiries.add(order)
        if self.limited_symbols and order.symbol in self.limited_symbols:
            account.open_counts[order.symbol] = account.open_counts.get(order.symbol, 0) + 1

    def close(self, order: Order, status: i64) -> None:
        """The order has ended: what is left of it is canceled."""
        order.status = status
        order.leaves_quantity = 0
        order.hidden_quantity = 0
        account = order.account
        del account.open_orders[order.client_order_id]
        if order.expire_time != NONE:
            self.expiries.discard(order)
        if self.limited_symbols and order.symbol in self.limited_symbols:
            self._count_out(account, order.symbol)
        if order.order_list is not None:
            order.order_list.orders.remove(order)
        self.closed.add(order)

    def limit_open_orders(self, book: OrderBook) -> None:
        """Take the instrument's `max_open_orders`. Its live orders are counted for as long as it has one."""
        symbol, limit = book.symbol, book.instrument.max_open_orders
        if (limit is not None) != (symbol in self.limited_symbols):
            for order in book.live_orders():
                if limit is None:
                    self._count_out(order.account, symbol)
                else:
                    order.account.open_counts[symbol] = order.account.open_counts.get(symbol, 0) + 1
        if limit is None:
            self.limited_symbols.pop(symbol, None)
        else:
            self.limited_symbols[symbol] = limit

    def has_too_many_open(self, account_name: str, symbol: str, more: int) -> bool:
        """Whether the account's live orders in this instrument, and so many `more`, are as many as it may have."""
        limit = self.limited_symbols.get(symbol)
        account = self.accounts.get(account_name)
        count = 0 if account is None else account.open_counts.get(symbol, 0)
        return limit is not None and count + more >= limit

    @staticmethod
    def _count_out(account: Account, symbol: str) -> None:
        account.open_counts[symbol] -= 1
        if account.open_counts[symbol] == 0:
            del account.open_counts[symbol]
