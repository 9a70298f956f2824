# Compiled with mypyc.
"""Every order that the exchange knows, by order id, and the live ones by account. Each order costs O(1)."""

from heapq import heapify, heappop, heappush, heapreplace
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.account import Account, OrdersInBook
from raftbook.engine.book.account_limits import AccountLimiter
from raftbook.engine.book.closed_orders import ClosedOrders
from raftbook.engine.book.expiry import Expiries
from raftbook.engine.book.order import Order, later_peaks
from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import order_names
from raftbook.vocabulary.types import MAX_INTEGER

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.account import OrderGroup
    from raftbook.engine.book.order_book import BookSide, OrderBook
    from raftbook.vocabulary.types import Reason


IDLE_ACCOUNTS: Final = 1_000
"""The number of idle accounts that may stay in memory. An account is idle if it has no live orders and no balances."""


@final
class MergedGroups:
    """Merges the orders of several groups by order id. Orders may leave their groups between calls."""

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
        """The order with the lowest id that is still in a group, or None. O(log groups), amortized."""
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
    """The hooks through which feature level 5 changes the engine's rules. trading/level5.py implements them."""

    __slots__ = ()

    def why_it_cannot_trade(self, taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook) -> Reason | None:
        """The reason to cancel an arriving order before it trades, or None. It also resets the count of matches."""
        raise NotImplementedError

    def count_match(self) -> bool:
        """Count one match of the arriving order. Returns False if that exceeds its limit."""
        raise NotImplementedError

    def is_ending(self, order: Order) -> bool:
        """Whether a live order has expired or was mass-canceled, and only its event is still to be written."""
        raise NotImplementedError

    def end_if_ending(self, order: Order) -> bool:
        raise NotImplementedError

    def before_uncross(self, book: OrderBook) -> None:
        raise NotImplementedError

    def has_unfinished_work(self) -> bool:
        raise NotImplementedError

    def go_on(self) -> None:
        """Continue the cancels, expiries and stops that earlier entries postponed. Call it at the start of an entry.

        The work stops again when it reaches the limit on events.
        """
        raise NotImplementedError

    # At feature level 5, these methods replace the functions of the same names in engine/trading/.

    def prevent_self_trades_in_auction(self, order: Order, book: OrderBook) -> None:
        raise NotImplementedError

    def cancel_groups(self, groups: list[OrderGroup], reason: Reason) -> int:
        raise NotImplementedError

    def expire_orders(self, time: int) -> None:
        raise NotImplementedError

    def run_due_orders(self, book: OrderBook) -> None:
        raise NotImplementedError


class OrderRegistry:
    """Indexes all known orders and their accounts.

    `orders` is sorted by order id. It has the live orders as objects, and those in `closed` as bytes. `expiries` has
    the orders that expire. `accounts` has every account with live orders or money, and some idle ones. `in_books` has
    the live orders by symbol and account. New orders belong to the session `session_id`, unless that is NONE.

    `looks` counts the resting orders that searches have visited in the current entry, and 100 for each forgotten
    refusal. One search ends after `most_looks`, which is limited only in the dry run of an order, and at feature level
    5. `level5` is set only at that level.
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
        """The number of accounts above which the idle ones are dropped."""
        self.expiries = Expiries()
        self.in_books: dict[str, dict[str, OrdersInBook]] = {}
        self.session_id: i64 = NONE
        self.limits = AccountLimiter()
        self.level5: Level5Rules | None = None
        self.looks: i64 = 0
        self.most_looks: i64 = MAX_INTEGER
        self.most_trailing: i64 = MAX_INTEGER

    def find(self, account_name: str, client_order_id: str) -> Order | None:
        """The account's live order with this client order id, or None."""
        account = self.accounts.get(account_name)
        return None if account is None else account.open_orders.get(client_order_id.encode())

    def find_by_id(self, account_name: str, order_id: int) -> Order | bytes | None:
        """The live or closed order with this id, or None unless it belongs to the account."""
        order = self.orders.get(order_id)
        if order is None:
            return None
        owner = order.account.name if isinstance(order, Order) else order_names(order)[2]
        return order if owner == account_name else None

    def open_orders(self, account_name: str) -> list[Order]:
        """A new list of the account's live orders, sorted by order id. O(their number)."""
        account = self.accounts.get(account_name)
        return [] if account is None else list(account.open_orders.values())

    def account(self, name: str) -> Account:
        """The account of this name, opened if it is new."""
        account = self.accounts.get(name)
        if account is None:
            account = self.accounts[name] = Account(name, self.closed.of(name))
        return account

    def drop_idle_accounts(self) -> None:
        """Drop the accounts that have neither live orders nor balances. Call it between entries.

        This takes O(accounts), but is needed again only after the number of accounts has doubled.
        """
        idle = [name for name, account in self.accounts.items() if not account.open_orders and not account.balances]
        for name in idle:
            self._drop_emptied(self.accounts.pop(name))
        self.most_accounts = 2 * len(self.accounts) + IDLE_ACCOUNTS

    def add(self, order: Order) -> None:
        """Register a live order, whose id must be the highest so far. The caller must then call `add_to_group`."""
        self.orders.add(order.order_id, order)
        account = order.account
        account.open_orders.add(order.client_order_id, order)
        account.order_count += 1
        if order.display_quantity != NONE:
            account.later_peaks += later_peaks(order.quantity, order.display_quantity)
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
        """End an order with this `status`, and move it to the closed orders. It must already be out of the book."""
        order.status = status
        order.leaves_quantity = 0
        order.hidden_quantity = 0
        account = order.account
        account.open_orders.pop(order.client_order_id)
        account.order_count -= 1
        if order.display_quantity != NONE:
            account.later_peaks -= later_peaks(order.quantity, order.display_quantity)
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
            in_book.groups.clear()  # Break the reference cycle: the garbage collector skips old objects.
            del account.in_books[in_book.symbol]
            del self.in_books[in_book.symbol][account.name]

    def forget_symbol(self, symbol: str) -> None:
        """Drop the index entries of an ended instrument without live orders. O(accounts whose last order was there)."""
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
        """The non-empty order groups of an account, of an instrument, or of an account in an instrument. O(groups)."""
        found: list[OrdersInBook]
        if account_name is None:
            found = list(self.in_books.get(symbol or "", {}).values())
        elif symbol is not None:
            found = [self.in_book(account_name, symbol)]
        else:
            account = self.accounts.get(account_name)
            found = [] if account is None else list(account.in_books.values())
        return [group for in_book in found for group in in_book.groups if group.count > 0]
