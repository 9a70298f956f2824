"""The result of a submission. Its events are bytes until somebody reads them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from mypy_extensions import mypyc_attr

from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import decode_events, decode_order, encode_event, encode_plain

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.vocabulary.events import Event, OrderState


_FIELDS: Final = ("origin", "sequence", "log_index", "timestamp", "accepted", "order", "events")


class Touched(NamedTuple):
    """A symbol to which events of an entry belong, and the sequences of the first and the last of them."""

    symbol: str
    first_sequence: int
    last_sequence: int


@final
class Told:
    """The result of a log entry: the bytes of its events, one after the other (event_bytes.py).

    `orders` has the final states of orders that changed after the last event about them, and `filled` an OrderFilled
    for each order that traded completely. `touched` lists symbols in the order of their first events.
    """

    __slots__ = ("event_count", "events", "filled", "filled_count", "orders", "touched")

    def __init__(self) -> None:
        self.events = b""
        self.event_count: i64 = 0
        self.orders = b""
        self.filled = b""
        self.filled_count: i64 = 0
        self.touched: list[Touched] = []


@final
@mypyc_attr(acyclic=True)
class Execution:
    """The result of a submission. `accepted` is False if the command was refused.

    `order` is the order that the submission places, replaces, cancels or repeats, as it was after the command. It is
    None if there is no such order.

    Compiled, the garbage collector does not look at executions. None is part of a cycle.

    Some events have no submission: orders that expire before the first command of an entry, and auctions whose
    indication changed after the last. They have the origin NO_ORIGIN and the sequence 0.
    """

    __slots__ = (
        "_events",
        "_order",
        "accepted",
        "end",
        "event_count",
        "first",
        "is_order_apart",
        "log_index",
        "order_end",
        "order_first",
        "origin",
        "sequence",
        "timestamp",
        "told",
    )

    def __init__(
        self,
        origin: str,
        sequence: i64,
        log_index: i64,
        timestamp: i64,
        accepted: bool,
        order: OrderState | None,
        events: tuple[Event, ...] | None,
    ) -> None:
        self.origin = origin
        self.sequence = sequence
        self.log_index = log_index
        self.timestamp = timestamp
        self.accepted = accepted
        self._order = order
        self._events = events
        self.told: Told | None = None
        """Where the events stand, from `first` to `end`; None if they came as objects."""
        self.first: i64 = 0
        self.end: i64 = 0
        self.event_count: i64 = 0 if events is None else len(events)
        self.order_first: i64 = NONE
        self.order_end: i64 = NONE
        self.is_order_apart = False
        """Whether the order stands in `told.orders`, and not in `told.events`."""

    @property
    def events(self) -> tuple[Event, ...]:
        """O(events) the first time."""
        if self._events is None:
            assert self.told is not None
            self._events = decode_events(self.told.events[self.first : self.end], self.event_count)
        return self._events

    @property
    def order(self) -> OrderState | None:
        if self._order is None and self.order_first != NONE:
            assert self.told is not None
            raw = self.told.orders if self.is_order_apart else self.told.events
            self._order = decode_order(raw[self.order_first : self.order_end])
        return self._order

    def as_bytes(self) -> Execution:
        """The same execution with its events as bytes. O(events) if they are objects."""
        if self.told is not None:
            return self
        execution = self.replaced()
        told = execution.told = Told()
        told.events = b"".join([encode_event(event) for event in self.events])
        execution.end = len(told.events)
        if self.order is not None:
            told.orders = encode_plain(self.order)
            execution.is_order_apart = True
            execution.order_first, execution.order_end = 0, len(told.orders)
        return execution

    def replaced(self, **changes: Any) -> Execution:
        """A copy with other values in the named fields."""
        return Execution(**{**dict(zip(_FIELDS, self._fields(), strict=True)), **changes})

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Execution) and self._fields() == other._fields()

    def __hash__(self) -> int:
        return hash((self.origin, self.sequence))

    def __repr__(self) -> str:
        return f"Execution{self._fields()}"

    def _fields(self) -> tuple[object, ...]:
        return self.origin, self.sequence, self.log_index, self.timestamp, self.accepted, self.order, self.events
