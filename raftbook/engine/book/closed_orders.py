# Compiled with mypyc.
"""Closed orders: what the exchange still knows of orders that have ended.

A client whose answer got lost sends its order again, and must get the same answer instead of a second execution (rule
12 of the matching semantics). Therefore closed orders are remembered. Clients can also ask for them.

A closed order never changes. So it is kept as an encoded OrderState, as in events, which takes a quarter of the memory
of an Order.

**Retention.** At feature level 1, each account keeps its last CLOSED_ORDERS_KEPT closed orders. So memory grows with
the number of accounts. From level 2 on, all accounts together keep the last KEPT_IN_ALL * CLOSED_ORDERS_KEPT. Even at
100,000 orders a second, that covers the default time limit (`not_after`) of a duplicate.

One busy account can flush that queue in minutes. So from level 9 on, an order that leaves it moves to a table for a
day, if it is among the latest of its account (rule 78).
"""

from collections import OrderedDict, deque
from typing import TYPE_CHECKING, Final, cast, final

from librt.strings import BytesWriter

from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.vocabulary.codes import BUY
from raftbook.vocabulary.event_bytes import decode_plain, encode_plain, order_names
from raftbook.vocabulary.snapshot_rows import OrderRow
from raftbook.vocabulary.types import DAY_NS
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raftbook.engine.book.account import Account
    from raftbook.engine.book.order import Order
    from raftbook.engine.book.terms import OrderTerms
    from raftbook.vocabulary.snapshot_rows import PlainValue

KEPT_IN_ALL: Final = 50
"""From feature level 2 on, the exchange remembers KEPT_IN_ALL * CLOSED_ORDERS_KEPT closed orders of all accounts."""

LATEST_KEPT: Final = 100
"""The table keeps an order while it is among so many latest closed orders of its account."""

_ENTERED: Final = OrderRow.__struct_fields__.index("entered")
_AFTER_FEES: Final = OrderRow.__struct_fields__.index("taker_fee") + 1


def former_name(client_order_id: bytes, order_id: int) -> bytes:
    """Returns the lookup key for a closed order whose client order id was reused by a newer order.

    It cannot clash with a real id, since the byte 0xff never occurs in UTF-8.
    """
    return client_order_id + b"\xff%d" % order_id


def row_of_closed(fields: list[PlainValue], entered: OrderTerms | None) -> list[PlainValue]:
    """Convert a closed order's OrderState fields to those of an OrderRow, in place.

    OrderState has the displayed quantity where OrderRow has the hidden quantity. Both are 0 in a closed order.
    """
    if len(fields) > _ENTERED:
        fields[_ENTERED:_ENTERED] = [None, None]  # Empty fee fields, which must come before the tail.
    fields.insert(_ENTERED, None if entered is None else entered.row())
    return fields


def closed_of_row(fields: Sequence[PlainValue]) -> bytes:
    """The reverse of `row_of_closed`, as bytes."""
    return encode_plain([*fields[:_ENTERED], *fields[_AFTER_FEES:]])


def _make_room(of_account: SteadyDict[bytes, bytes], client_order_id: bytes) -> None:
    earlier = of_account.get(client_order_id)
    if earlier is not None:
        of_account[former_name(client_order_id, order_names(earlier)[0])] = earlier


@final
class ClosedTable:
    """The closed orders that have outlasted the queue. Each step is O(1).

    `since` has the log time at which each entered, and `by_account` lists them, both oldest first. `by_count` has the
    accounts with 0, 1, 2 or more orders here, each in the order in which they got that number. The first is unused.
    """

    __slots__ = ("by_account", "by_count", "since")

    def __init__(self) -> None:
        self.since: OrderedDict[bytes, int] = OrderedDict()
        self.by_account: dict[str, list[bytes]] = {}
        self.by_count: list[OrderedDict[str, None]] = [OrderedDict()]

    def add(self, account: str, closed: bytes, time: int) -> None:
        self.since[closed] = time
        orders = self.by_account.setdefault(account, [])
        orders.append(closed)
        self._recount(account, len(orders) - 1, len(orders))

    def pop_oldest(self, account: str) -> bytes:
        orders = self.by_account[account]
        closed = orders.pop(0)
        del self.since[closed]
        if not orders:
            del self.by_account[account]
        self._recount(account, len(orders) + 1, len(orders))
        return closed

    def _recount(self, account: str, before: int, now: int) -> None:
        by_count = self.by_count
        if before > 0:
            del by_count[before][account]
        if now == len(by_count):
            by_count.append(OrderedDict())
        if now > 0:
            by_count[now][account] = None
        if len(by_count) > 1 and not by_count[-1]:
            by_count.pop()

    def accounts(self) -> list[str]:
        """The accounts, in the order of `by_count`."""
        return [account for accounts in self.by_count for account in accounts]


@final
class ClosedOrders:
    """Closed orders by account and client order id. They are in the registry's `orders`, too.

    `by_account` has a dictionary for each account; `Account.closed_orders` is the same object. `entered_terms` has, by
    order id, the original terms of orders whose terms were changed. If two closed orders have the same client order id
    (in different generations), the earlier order is stored under the key from `former_name`.
    """

    __slots__ = (
        "_orders",
        "_out",
        "_queue",
        "_queues",
        "by_account",
        "entered_terms",
        "has_table",
        "is_shared",
        "kept",
        "table",
        "time",
    )

    def __init__(self, orders: SteadyDict[int, Order | bytes], kept: int) -> None:
        """`kept` is CLOSED_ORDERS_KEPT, or what a test has set."""
        assert kept > 0, "an order must outlive the command that closes it"
        self.kept = kept
        self.by_account: dict[str, SteadyDict[bytes, bytes]] = {}
        self.entered_terms: dict[int, OrderTerms] = {}
        self.is_shared = False
        """Whether the accounts share one queue: from feature level 2 on."""
        self.has_table = False
        self.table = ClosedTable()
        self.time = 0
        """The log time of the current entry."""
        self._orders = orders
        self._queues: dict[str, deque[bytes]] = {}
        self._queue: deque[bytes] = deque()
        self._out = BytesWriter()

    @property
    def queues(self) -> dict[str, deque[bytes]]:
        """The eviction queues by account, oldest closed order first. A shared queue has the empty key.

        If the table has orders, the result is a copy that begins with them.
        """
        if self.table.since:
            return {"": deque(self.table.since) + self._queue}
        return {"": self._queue} if self.is_shared else self._queues

    @property
    def most(self) -> int:
        """The maximum length of a queue."""
        return KEPT_IN_ALL * self.kept if self.is_shared else self.kept

    @property
    def latest_kept(self) -> int:
        """LATEST_KEPT, or less if a test has set `kept` very low."""
        return min(LATEST_KEPT, 10 * self.kept)

    def advance_to(self, time: int, most: int) -> None:
        """Set the time, and forget up to `most` orders that have been in the table for more than a day."""
        self.time = time
        table = self.table
        while table.by_account and most > 0:
            oldest = next(iter(table.since))
            if time <= table.since[oldest] + DAY_NS:
                return
            self._forget(table.pop_oldest(order_names(oldest)[2]))
            most -= 1

    def share(self) -> None:
        """Merge all accounts' queues into one, sorted by order id, as feature level 2 requires. O(orders)."""
        if not self.is_shared:
            self.is_shared = True
            self._queue.extend([order for order in self._orders.values() if isinstance(order, bytes)])
            self._queues.clear()

    def of(self, account: str) -> SteadyDict[bytes, bytes]:
        """The account's closed orders by client order id. Returns a new, empty dictionary if the account has none."""
        return self.by_account.get(account) or SteadyDict()

    def find(self, account: str, client_order_id: bytes) -> bytes | None:
        """The bytes of the account's closed order with this client order id, or None. O(1)."""
        of_account = self.by_account.get(account)
        return None if of_account is None else of_account.get(client_order_id)

    def add(self, order: Order) -> None:
        """Remember an order that has ended. If its queue is too long, forget the oldest. O(1)."""
        order.write(self._out)
        closed = order.closed = self._out.getvalue()
        self._out.truncate(0)
        if order.entered is not None:
            self.entered_terms[order.order_id] = order.entered
        if order.side == BUY:
            order.listing.closed_net_quantity += order.filled_quantity
        else:
            order.listing.closed_net_quantity -= order.filled_quantity
        account = order.account
        if order.tail is not None:
            _make_room(account.closed_orders, order.client_order_id)
        self._orders[order.order_id] = closed
        queue = self._put(account.name, account.closed_orders, order.client_order_id, closed)
        if len(queue) > self.most:
            self._leave_queue(queue.popleft())
            if len(queue) > self.most:  # Take a second order: merging the queues in `share` may exceed the limit.
                self._leave_queue(queue.popleft())

    def _leave_queue(self, closed: bytes) -> None:
        """Move an order to the table, or forget it."""
        order_id, client_order_id, account = order_names(closed)
        of_account, table = self.by_account[account], self.table
        if not self.has_table or (len(of_account) > self.latest_kept and account not in table.by_account):
            self._remove(closed, order_id, client_order_id, account, of_account)
            return
        table.add(account, closed, self.time)
        while len(of_account) > self.latest_kept and account in table.by_account:
            self._forget(table.pop_oldest(account))
        if len(table.since) > self.most:
            self._forget(table.pop_oldest(next(iter(table.by_count[-1]))))

    def restore_table(self, times: list[int], accounts: list[str]) -> None:
        """Move the first restored orders to the table. The arguments are its `since` and its `accounts`."""
        table = self.table
        if not 0 < len(times) <= len(self._queue) or times != sorted(times):
            raise ValueError("snapshot: the table of closed orders is empty, too long, or not in the order of time")
        for time in times:
            let_others_run()
            closed = self._queue.popleft()
            table.add(order_names(closed)[2], closed, time)
        for account in accounts:
            if account in table.by_account:
                table.by_count[len(table.by_account[account])].move_to_end(account)
        if table.accounts() != accounts:
            raise ValueError("snapshot: the table of closed orders does not list its accounts by their counts")

    def restore(self, closed: bytes, accounts: dict[str, Account]) -> None:
        """Add a closed order from a snapshot. Call this in the order in which the orders closed.

        The caller must add the order to the registry's `orders`.
        """
        _, client_order_id, name = order_names(closed)
        account = accounts.get(name)
        of_account = self.of(name) if account is None else account.closed_orders
        _make_room(of_account, client_order_id)
        self._put(name, of_account, client_order_id, closed)

    def row(self, closed: bytes) -> list[PlainValue]:
        """The fields of the order's OrderRow."""
        fields: list[PlainValue] = decode_plain(closed)
        return row_of_closed(fields, self.entered_terms.get(cast("int", fields[0])))

    def _put(
        self, account: str, of_account: SteadyDict[bytes, bytes], client_order_id: bytes, closed: bytes
    ) -> deque[bytes]:
        """Store a closed order under its client order id, append it to its eviction queue, and return that queue."""
        if not of_account:
            self.by_account[account] = of_account
        of_account[client_order_id] = closed
        queue = self._queue if self.is_shared else self._queues.get(account)
        if queue is None:
            queue = self._queues[account] = deque()
        queue.append(closed)
        return queue

    def _forget(self, closed: bytes) -> None:
        order_id, client_order_id, account = order_names(closed)
        self._remove(closed, order_id, client_order_id, account, self.by_account[account])

    def _remove(
        self, closed: bytes, order_id: int, client_order_id: bytes, account: str, of_account: SteadyDict[bytes, bytes]
    ) -> None:
        self._orders.pop(order_id)
        latest = of_account.pop(client_order_id)
        if latest is not closed:
            of_account[client_order_id] = latest
            of_account.pop(former_name(client_order_id, order_id))
        if not of_account:
            del self.by_account[account]
        if self.entered_terms:
            self.entered_terms.pop(order_id, None)
