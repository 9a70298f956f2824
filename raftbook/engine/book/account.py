# Compiled with mypyc.
"""An account: its balances, and its live orders in groups."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, final

from librt.strings import BytesWriter

from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.engine.instrument.amounts import Balance
from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import (
    write_text_bytes,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order import Order
    from raftbook.engine.instrument.contract import Exposure
    from raftbook.engine.instrument.listing import Settlement
    from raftbook.vocabulary.types import Reason


@final
class OrderGroup:
    """A linked list of one account's live orders with the same instrument, side and session, sorted by order id.

    A mass cancel selects whole groups, so it never visits an order that it does not cancel. `reason` is set while the
    group's cancel is still pending; only level5.py sets it.
    """

    __slots__ = ("count", "first", "in_book", "last", "reason", "session_id", "side")

    def __init__(self, in_book: OrdersInBook, side: i64, session_id: i64) -> None:
        self.in_book = in_book
        self.side = side
        self.session_id = session_id
        self.reason: Reason | None = None
        self.count: i64 = 0
        self.first: Order | None = None
        self.last: Order | None = None

    def append(self, order: Order) -> None:
        last = self.last
        if last is None:
            self.first = order
        else:
            last.later = order
            order.earlier = last
        self.last = order
        order.group = self
        self._count(order, 1)

    def remove(self, order: Order) -> None:
        earlier, later = order.earlier, order.later
        if earlier is None:
            self.first = later
        else:
            earlier.later = later
            order.earlier = None
        if later is None:
            self.last = earlier
        else:
            later.earlier = earlier
            order.later = None
        order.group = None
        self._count(order, -1)

    def _count(self, order: Order, change: i64) -> None:
        self.count += change
        self.in_book.count += change
        if order.tail is not None and order.tail.trailing_percent != NONE:
            self.in_book.trailing_count += change

    def __iter__(self) -> Iterator[Order]:
        order = self.first
        while order is not None:
            yield order
            order = order.later


@final
class OrdersInBook:
    """One account's live orders in one instrument: their count and groups. `groups` omits those being canceled."""

    __slots__ = ("by_price", "count", "groups", "symbol", "trailing_count")

    def __init__(self, symbol: str) -> None:
        self.symbol = symbol
        self.count: i64 = 0
        self.trailing_count: i64 = 0
        """The number of those orders that have a `trailing_percent`."""
        self.groups: list[OrderGroup] = []
        self.by_price: dict[int, list[tuple[int, int]]] | None = None
        """A heap for each side, which self_trade.py keeps during an auction. It is not part of the state."""

    def group(self, side: i64, session_id: i64) -> OrderGroup:
        """Return the group for this side and session, creating it if needed. O(sessions of the account)."""
        for group in self.groups:
            if group.side == side and group.session_id == session_id:
                return group
        new = OrderGroup(self, side, session_id)
        self.groups = [group for group in self.groups if group.count > 0 or group.session_id == session_id] + [new]
        return new


@final
class Account:
    """One account's orders and balances.

    `open_orders` maps client order ids to the live orders, including untriggered stops, in order-id order. `in_books`
    groups these orders by symbol. `emptied` keeps the item of `in_books` that last became empty, since most accounts
    come back to the same book. `balances` is keyed by asset. `order_count` and `later_peaks` count against the
    account's limits. `later_peaks` counts the peaks of its icebergs, except the first peak of each.
    """

    __slots__ = (
        "balances",
        "closed_orders",
        "emptied",
        "in_books",
        "later_peaks",
        "name",
        "open_orders",
        "order_count",
        "text",
    )

    def __init__(self, name: str, closed_orders: SteadyDict[bytes, bytes]) -> None:
        self.name = name
        self.closed_orders = closed_orders
        """The closed orders that are still remembered, by client order id (closed_orders.py)."""
        self.open_orders: SteadyDict[bytes, Order] = SteadyDict()
        self.in_books: dict[str, OrdersInBook] = {}
        self.emptied: OrdersInBook | None = None
        self.order_count: i64 = 0
        self.later_peaks: i64 = 0
        self.balances: dict[str, Balance] = {}
        out = BytesWriter()
        write_text_bytes(out, name.encode())
        self.text = out.getvalue()
        """The account's name, encoded for events."""

    def balance(self, asset: str) -> Balance:
        """Return the account's balance of this asset, creating an empty one if needed. O(1)."""
        balance = self.balances.get(asset)
        if balance is None:
            balance = self.balances[asset] = Balance()
        return balance

    def expose(self, settlement: Settlement, before: Exposure | None, after: Exposure) -> None:
        """Update the account's total exposure when that of one order or list changes from `before` to `after`. O(1)."""
        contract, exposures = settlement.contract, settlement.exposures
        if contract is not None:
            contract.expose(contract.position(self.name, self.balance(settlement.quote_asset)), before, after)
            return
        assert exposures is not None, "the instrument counts exposures"
        total = exposures.pop(self.name, NO_EXPOSURE).plus(before or NO_EXPOSURE, -1).plus(after, 1)
        if not total.is_empty:
            exposures[self.name] = total
