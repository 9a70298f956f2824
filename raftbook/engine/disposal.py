# Compiled with mypyc.
"""Frees an exchange that is no longer used, in small steps.

Orders, levels and accounts point at each other, and a node never scans old objects for such cycles. A scan would
pause it for seconds. So the links are cut here, and reference counts do the rest.
"""

from typing import TYPE_CHECKING, final

from raftbook.engine.book.account import Account
from raftbook.engine.book.level_tree import Branch
from raftbook.engine.book.order import Order
from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.book.price_level import PriceLevel
from raftbook.engine.book.steady_dict import SteadyDict

if TYPE_CHECKING:
    from raftbook.engine.exchange import Exchange


@final
class Disposal:
    """Frees the parts of an exchange step by step. The exchange must not be used afterwards.

    It keeps references to the parts, but not to the exchange itself.
    """

    __slots__ = ("_parts",)

    def __init__(self, exchange: Exchange) -> None:
        registry = exchange.registry
        registry.level5 = None
        exchange.writer.observer = None
        self._parts: list[object] = [*registry.orders.values(), *registry.accounts.values()]
        self._parts += exchange.catalog.stored.values()

    def free(self, count: int) -> bool:
        """Frees up to `count` parts. Returns whether any are left."""
        parts = self._parts
        while parts and count > 0:
            count -= 1
            part = parts.pop()
            if isinstance(part, Order):
                part.level = part.previous = part.next = None
                part.group = part.earlier = part.later = part.order_list = None
            elif isinstance(part, PriceLevel):
                part.parent = part.better = part.worse = part.head = part.tail = None
            elif isinstance(part, Branch):
                part.parent = None
                parts += part.children
            elif isinstance(part, OrderBook):
                parts += [ladder.tree.root for ladder in [part.bids, part.asks, part.stops_above, part.stops_below]]
            elif isinstance(part, Account):
                part.open_orders = SteadyDict()
                for in_book in part.in_books.values():
                    in_book.groups = []
        return len(parts) > 0
