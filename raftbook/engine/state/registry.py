# Compiled with mypyc.
"""Every order that the exchange knows, by order id, and the live ones by account. Each order costs O(1)."""

from __future__ import annotations

from heapq import heapify, heappop, heappush, heapreplace
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.state.account import Account, OrdersInBook
from raftbook.engine.state.account_limits import AccountLimiter
from raftbook.engine.state.closed_orders import ClosedOrders
from raftbook.engine.state.expiry import Expiries
from raftbook.engine.state.order import Order, later_tips
from raftbook.engine.state.steady_dict import SteadyDict
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import order_names
from raftbook.vocabulary.types import MAX_INTEGER

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.account import OrderGroup
    from raftbook.engine.state.order_book import BookSide, OrderBook
    from raftbook.vocabulary.types import Reason


IDLE_ACCOUNTS: Final = 1_000
"""So many accounts may stay without live orders, because accounts that only take come back with every order."""


@final
class MergedGroups:
    """Gives the orders of some groups by order id. Orders may leave their groups meanwhile."""

    __slots__ = ("_heap",)

    def __init__(self, groups: list[OrderGroup]) -> None:
        self._heap = [(group.first.order_id, group) for group in groups if group.first is not None]
        heapify(self._heap)

    def add(self, group: OrderGroup) -> None:
        assert group.first is not None, "the group has orders"
        heappush(self._heap, (group.first.order_id, group))

    def has_symbol(self, symbol: str) -> bool:
        """Whether one of the orders is in this instrument. O(groups)."""
        return any(group.count > 0 and group.in_book.symbol == symbol for _, group in self._heap)

    def first(self) -> Order | None:
        """O(log groups), amortized."""
        heap = self._heap
        while heap:
            order_id, group = heap[0]
            order = group.first
            if order is None:
                heappop(heap)
            elif order.order_id == order_id:
                return order
            else:
                heapreplace(heap, (order.order_id, group))
        return None


class Level5Rules:
    """Where feature level 5 differs from all others. trading/level5.py has the rules."""

    __slots__ = ()

    def why_it_cannot_trade(self, taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook) -> Reason | None:
        """Call this before an arriving order meets the first maker."""
        raise NotImplementedError

    def count_match(self) -> bool:
        """False if the arriving order may meet no other maker."""
        raise NotImplementedError

    def is_ending(self, order: Order) -> bool:
        """Whether a live order only waits for the event of its end."""
        raise NotImplementedError

    def end_if_ending(self, order: Order) -> bool:
        raise NotImplementedError

    def before_uncross(self, book: OrderBook) -> None:
        raise NotImplementedError

    def has_unfinished_work(self) -> bool:
        raise NotImplementedError

    def go_on(self) -> None:
        """Do some of that work. Call this at the start of an entry."""
        raise NotImplementedError

    # These replace the functions of the same names.

    def prevent_self_trades_in_auction(self, order: Order, book: OrderBook) -> None:
        raise NotImplementedError

    def cancel_groups(self, groups: list[OrderGroup], reason: Reason) -> int:
        raise NotImplementedError

    def expire_orders(self, time: int) -> None:
        raise NotImplementedError

    def run_due_orders(self, book: OrderBook) -> None:
        raise NotImplementedError


class OrderRegistry:
    """`orders` has the live ones and those in `closed`, as bytes, in order-id order. `expiries` has those that expire.

    `accounts` has every account with live orders or money, and some others. `in_books` has what they have in each
    instrument, by symbol and account. New orders belong to the session `session_id`, or to none.

    `looks` counts the resting orders at which the entry at work has looked ahead. One search ends after `most_looks`,
    which is a limit only for an order that is tried, and at feature level 5. Only that level has a `level5`.
    """

    __slots__ = (
        "accounts",
        "closed",
        "expiries",
        "in_books",
        "last_order_id",
        "level5",
        "limits",
        "looks",
        "most_accounts",
        "most_looks",
        "most_trailing",
        "orders",
        "session_id",
    )

    def __init__(self, closed_orders_kept: int) -> None:
        self.last_order_id: i64 = 0
        self.orders: SteadyDict[int, Order | bytes] = SteadyDict()
        self.closed = ClosedOrders(self.orders, closed_orders_kept)
        self.accounts: dict[str, Account] = {}
        self.most_accounts = IDLE_ACCOUNTS
        """Drop idle accounts if there are more."""
        self.expiries = Expiries()
        self.in_books: dict[str, dict[str, OrdersInBook]] = {}
        self.session_id: i64 = NONE
        self.limits = AccountLimiter()
        self.level5: Level5Rules | None = None
        self.looks: i64 = 0
        self.most_looks: i64 = MAX_INTEGER
        self.most_trailing: i64 = MAX_INTEGER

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
            account = self.accounts[name] = Account(name, self.closed.of(name))
        return account

    def drop_idle_accounts(self) -> None:
        """Call this between two entries. O(accounts), but only after as many have come."""
        idle = [name for name, account in self.accounts.items() if not account.open_orders and not account.balances]
        for name in idle:
            self._drop_emptied(self.accounts.pop(name))
        self.most_accounts = 2 * len(self.accounts) + IDLE_ACCOUNTS

    def add(self, order: Order) -> None:
        """Take in a live order, and then call `add_to_group`. Orders come in order-id order."""
        self.orders.add(order.order_id, order)
        account = order.account
        account.open_orders.add(order.client_order_id, order)
        account.order_count += 1
        if order.display_quantity != NONE:
            account.later_tips += later_tips(order.quantity, order.display_quantity)
        if order.expire_time != NONE:
            self.expiries.add(order)

    def add_to_group(self, order: Order, session_id: i64) -> None:
        account, symbol = order.account, order.listing.symbol
        in_book = account.in_books.get(symbol)
        if in_book is None:
            in_book = account.in_books[symbol] = OrdersInBook(symbol)
            self.in_books.setdefault(symbol, {})[account.name] = in_book
        in_book.group(order.side, session_id).append(order)

    def close(self, order: Order, status: i64) -> None:
        """The order has ended: what is left of it is canceled."""
        order.status = status
        order.leaves_quantity = 0
        order.hidden_quantity = 0
        account = order.account
        account.open_orders.pop(order.client_order_id)
        account.order_count -= 1
        if order.display_quantity != NONE:
            account.later_tips -= later_tips(order.quantity, order.display_quantity)
        if order.expire_time != NONE:
            self.expiries.discard(order)
        group = order.group
        assert group is not None, "a live order has a group"
        group.remove(order)
        if group.in_book.count == 0 and group.in_book is not account.emptied:
            self._drop_emptied(account)
            account.emptied = group.in_book
        if order.order_list is not None:
            order.order_list.orders.remove(order)
        self.closed.add(order)

    def _drop_emptied(self, account: Account) -> None:
        in_book = account.emptied
        if in_book is not None and in_book.count == 0:
            in_book.groups.clear()  # Nothing that is dropped may be part of a cycle.
            del account.in_books[in_book.symbol]
            del self.in_books[in_book.symbol][account.name]

    def forget_symbol(self, symbol: str) -> None:
        """The instrument has no live order, and gets no more. O(accounts whose last order was there)."""
        for name in list(self.in_books.get(symbol, {})):
            account = self.accounts[name]
            self._drop_emptied(account)
            account.emptied = None
        self.in_books.pop(symbol, None)

    def in_book(self, account_name: str, symbol: str) -> OrdersInBook:
        """The account's live orders in this instrument."""
        account = self.accounts.get(account_name)
        return (None if account is None else account.in_books.get(symbol)) or OrdersInBook(symbol)

    def groups_of(self, account_name: str | None, symbol: str | None) -> list[OrderGroup]:
        """Those of an account, of an instrument, or of both. O(groups)."""
        found: list[OrdersInBook]
        if account_name is None:
            found = list(self.in_books.get(symbol or "", {}).values())
        elif symbol is not None:
            found = [self.in_book(account_name, symbol)]
        else:
            account = self.accounts.get(account_name)
            found = [] if account is None else list(account.in_books.values())
        return [group for in_book in found for group in in_book.groups if group.count > 0]
