# Compiled with mypyc.
"""An account: its balances, and its live orders in groups."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, final

from librt.strings import BytesWriter

from raftbook.engine.instrument.amounts import Balance
from raftbook.engine.instrument.contract import NO_EXPOSURE
from raftbook.engine.state.steady_dict import SteadyDict
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import (
    write_text_bytes,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.instrument.contract import Exposure
    from raftbook.engine.instrument.listing import Settlement
    from raftbook.engine.state.order import Order
    from raftbook.vocabulary.types import Reason


@final
class OrderGroup:
    """The live orders of one account in one instrument that have the same side and session, linked by order id.

    A mass cancel takes whole groups, so it never looks at an order that stays. Only level5.py sets a `reason`.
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
    """Counts the live orders of one account in one instrument. `groups` has those of its groups that have no reason."""

    __slots__ = ("by_price", "count", "groups", "symbol", "trailing_count")

    def __init__(self, symbol: str) -> None:
        self.symbol = symbol
        self.count: i64 = 0
        self.trailing_count: i64 = 0
        """Those with a `trailing_percent`."""
        self.groups: list[OrderGroup] = []
        self.by_price: dict[int, list[tuple[int, int]]] | None = None
        """A heap for each side, which self_trade.py keeps during an auction. It is not part of the state."""

    def group(self, side: i64, session_id: i64) -> OrderGroup:
        """O(sessions of the account)."""
        for group in self.groups:
            if group.side == side and group.session_id == session_id:
                return group
        new = OrderGroup(self, side, session_id)
        self.groups = [group for group in self.groups if group.count > 0 or group.session_id == session_id] + [new]
        return new


@final
class Account:
    """One account's live orders by client order id, in order-id order, with the untriggered stops.

    `in_books` has them by symbol. One of these may be empty, `emptied`, since most accounts come back to the same book.
    `balances` has what the account owns and holds, by asset. `order_count` and `later_tips` count for its limits.
    """

    __slots__ = (
        "balances",
        "closed_orders",
        "emptied",
        "in_books",
        "later_tips",
        "name",
        "open_orders",
        "order_count",
        "text",
    )

    def __init__(self, name: str, closed_orders: SteadyDict[bytes, bytes]) -> None:
        self.name = name
        self.closed_orders = closed_orders
        """Those that are remembered, by client order id (closed_orders.py)."""
        self.open_orders: SteadyDict[bytes, Order] = SteadyDict()
        self.in_books: dict[str, OrdersInBook] = {}
        self.emptied: OrdersInBook | None = None
        self.order_count: i64 = 0
        self.later_tips: i64 = 0
        self.balances: dict[str, Balance] = {}
        out = BytesWriter()
        write_text_bytes(out, name.encode())
        self.text = out.getvalue()
        """The name as events have it."""

    def balance(self, asset: str) -> Balance:
        """What it has of this asset. O(1)."""
        balance = self.balances.get(asset)
        if balance is None:
            balance = self.balances[asset] = Balance()
        return balance

    def expose(self, settlement: Settlement, before: Exposure | None, after: Exposure) -> None:
        """One of its orders or lists has another exposure. O(1)."""
        contract, exposures = settlement.contract, settlement.exposures
        if contract is not None:
            contract.expose(contract.position(self.name, self.balance(settlement.quote_asset)), before, after)
            return
        assert exposures is not None, "the instrument counts exposures"
        total = exposures.pop(self.name, NO_EXPOSURE).plus(before or NO_EXPOSURE, -1).plus(after, 1)
        if not total.is_empty:
            exposures[self.name] = total
