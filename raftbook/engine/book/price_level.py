# Compiled with mypyc.
"""The queue of the orders at one price."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, final

from raftbook.engine.book.level_tree import Node
from raftbook.vocabulary.codes import NONE

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order import Order
    from raftbook.engine.book.recorder import ChangeRecorder


@final
class PriceLevel(Node):
    """The queue of the orders at one price, longest waiting first.

    `quantity` is the displayed quantity of all its orders, and `total` includes the hidden quantity. Both may exceed 64
    bits in a queue of stops, or of an auction's market orders. An order holds its funds while it is in the queue
    (settlement.py). `better` and `worse` are the neighbouring levels on its side.

    Only `append`, `remove`, `trade` and `reduce` change the queue, and each notifies the `recorder`. The feeds and the
    tape are built from these records, so they need no rules for order types. A record names the queue by its `key`
    (vocabulary/execution.py). `sign` is -1 for bids.
    """

    __slots__ = ("better", "head", "key", "order_count", "price", "quantity", "recorder", "tail", "worse")

    def __init__(self, price: i64, sign: i64, recorder: ChangeRecorder) -> None:
        self.price = price
        self.rank = price * sign
        self.total = 0
        self.parent = None
        self.better: PriceLevel | None = None
        self.worse: PriceLevel | None = None
        self.key: i64 = price
        if sign < 0:
            self.key = -1 - price
        self.recorder = recorder
        self.quantity: int = 0
        self.order_count: i64 = 0
        self.head: Order | None = None
        self.tail: Order | None = None

    def append(self, order: Order) -> None:
        """Add an order at the back, and hold its funds. O(1), plus O(log levels) for the sums."""
        last = self.tail
        if last is None:
            self.head = order
        else:
            last.next = order
        order.previous = last
        order.level = self
        self.tail = order
        # Typed as `int`, so that the sum cannot overflow in compiled code.
        shown: int = order.leaves_quantity - order.hidden_quantity
        self.quantity += shown
        self.add_to_total(order.leaves_quantity)
        self.order_count += 1
        if self.recorder.is_on:
            self.recorder.record(order.order_id, self.key, shown, shown, self.quantity, self.order_count)
        if order.fees is not None:
            order.hold()

    def remove(self, order: Order) -> None:
        """Remove an order from any position, and release its funds. O(1), plus O(log levels) for the sums."""
        before, after = order.previous, order.next
        if before is None:
            self.head = after
        else:
            before.next = after
        if after is None:
            self.tail = before
        else:
            after.previous = before
        order.level = None
        order.previous = None
        order.next = None
        shown: int = order.leaves_quantity - order.hidden_quantity
        if order.leaves_quantity != 0:
            self.quantity -= shown
            self.add_to_total(-order.leaves_quantity)
        self.order_count -= 1
        if self.recorder.is_on:
            self.recorder.record(order.order_id, self.key, NONE, -shown, self.quantity, self.order_count)
        if order.held != 0 or order.exposure is not None:
            order.release()

    def has_room_for(self, quantity: int) -> bool:
        """Whether the total quantity at this price still fits 64 bits after adding `quantity`."""
        # Test for overflow with a shift. Compiled, a comparison with MAX_INTEGER takes longer.
        return (self.total + quantity) >> 63 == 0

    def trade(self, order: Order, quantity: int) -> None:
        """Subtract an order's traded `quantity` from the level's sums. Call it after `Order.fill`."""
        self.quantity -= quantity
        self.add_to_total(-quantity)
        if self.recorder.is_on:
            shown = order.leaves_quantity - order.hidden_quantity
            self.recorder.record_trade(order.order_id, self.key, shown, -quantity, self.quantity, self.order_count)

    def reduce(self, order: Order, quantity: i64) -> None:
        """Reduce an order's open quantity by `quantity`, hidden part first. Some of it must remain.

        The order keeps its time priority, and still displays something. O(1), plus O(log levels) for the sums.
        """
        assert order.level is self, "the order waits at another level"
        assert 0 <= quantity < order.leaves_quantity, "an order in the queue must keep something"
        hidden: int = min(order.hidden_quantity, quantity)
        shown: int = quantity - hidden
        order.leaves_quantity -= quantity
        order.hidden_quantity -= hidden
        self.quantity -= shown
        self.add_to_total(-quantity)
        if shown != 0 and self.recorder.is_on:
            left = order.leaves_quantity - order.hidden_quantity
            self.recorder.record(order.order_id, self.key, left, -shown, self.quantity, self.order_count)
        if order.fees is not None:
            order.hold()

    def refresh(self, order: Order) -> None:
        """Display an iceberg's next peak, and move the order to the back of the queue."""
        self.remove(order)
        order.hidden_quantity = max(0, order.leaves_quantity - order.display_quantity)
        self.append(order)

    def __iter__(self) -> Iterator[Order]:
        """Every order, longest waiting first."""
        order = self.head
        while order is not None:
            yield order
            order = order.next
