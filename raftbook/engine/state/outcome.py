# Compiled with mypyc.
"""The result of a plain call of the exchange. Its events are decoded only when they are read."""

from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from raftbook.vocabulary.codes import NONE, REJECTED, or_none
from raftbook.vocabulary.event_bytes import decode_events, is_refusal
from raftbook.vocabulary.events import Event, OrderEvent, Rejection, Trade
from raftbook.vocabulary.types import OrderStatus, Reason

_STATUSES: Final = {status.value: status for status in OrderStatus}
_NO_TRADES: Final[tuple[Trade, ...]] = ()


@final
@mypyc_attr(acyclic=True)
class Outcome:
    """The result of one command. If it was refused, `accepted` is False, `reason` says why, and nothing has changed.

    `status`, `order_id`, `filled_quantity` and `open_quantity` are those of the command's order, right after the call.
    A refused command has the status REJECTED, and no order. `trades` has all trades of the call, also those of the
    stops that it triggered.
    """

    __slots__ = (
        "_event_count",
        "_events",
        "_order_id",
        "_raw_events",
        "_status",
        "accepted",
        "filled_quantity",
        "open_quantity",
        "trades",
    )

    def __init__(self, raw_events: bytes, event_count: i64) -> None:
        # Check only the first event, since a refusal always comes first.
        accepted = event_count == 0 or not is_refusal(raw_events, 0)
        self.accepted = accepted
        self.filled_quantity: i64 = 0
        self.open_quantity: i64 = 0
        self._status: i64 = NONE if accepted else REJECTED
        self._order_id: i64 = NONE
        self._raw_events = raw_events
        self._event_count = event_count
        self._events: tuple[Event, ...] | None = None
        self.trades = _NO_TRADES

    def set_order(self, order_id: i64, status: i64, filled_quantity: i64, open_quantity: i64) -> None:
        self._order_id = order_id
        self._status = status
        self.filled_quantity = filled_quantity
        self.open_quantity = open_quantity

    @property
    def status(self) -> OrderStatus | None:
        """The status of the command's order. None if the command was accepted, and is not about one order."""
        return _STATUSES.get(self._status)

    @property
    def order_id(self) -> int | None:
        return or_none(self._order_id)

    @property
    def events(self) -> tuple[Event, ...]:
        """Everything that happened. These are the events that `apply` gives for an entry of this one command."""
        if self._events is None:
            self._events = decode_events(self._raw_events, self._event_count)
        return self._events

    @property
    def reason(self) -> Reason | None:
        """Why the command was refused, or why the call canceled its order."""
        for event in reversed(self.events):
            if isinstance(event, Rejection):
                return event.reason
            if isinstance(event, OrderEvent) and event.order.order_id == self._order_id:
                return event.reason if event.order.status is OrderStatus.CANCELED else None
        return None

    @property
    def detail(self) -> str | None:
        """Advice on a refusal, if `reason` alone is not enough; else None."""
        first = None if self.accepted else self.events[0]
        return first.detail if isinstance(first, Rejection) else None

    @property
    def duplicate(self) -> bool:
        """Whether the exchange had answered the same order or transfer before. Nothing has changed then."""
        return any(getattr(event, "duplicate", False) for event in self.events)

    def __repr__(self) -> str:
        status, reason, detail = self.status, self.reason, self.detail
        shown = ["duplicate"] if self.duplicate else []
        shown.append("accepted" if status is None else status.label)
        if self._order_id != NONE:
            shown.append(f"order {self._order_id}, {self.filled_quantity} filled, {self.open_quantity} open")
        if self.trades:
            shown.append("1 trade" if len(self.trades) == 1 else f"{len(self.trades)} trades")
        if reason is not None:
            shown.append(reason.value if detail is None else f"{reason.value}: {detail}")
        return f"<Outcome {', '.join(shown)}>"

    def __reduce__(self) -> tuple[object, ...]:
        """Support `copy`."""
        order = (self._order_id, self._status, self.filled_quantity, self.open_quantity)
        return Outcome, (self._raw_events, self._event_count), (order, self.trades)

    def __setstate__(self, state: tuple[tuple[int, int, int, int], tuple[Trade, ...]]) -> None:
        self.set_order(*state[0])
        self.trades = state[1]
