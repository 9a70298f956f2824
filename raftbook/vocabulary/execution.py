# Compiled with mypyc.
"""The results of a log entry and of its submissions. They stay encoded until they are read."""

from collections.abc import Iterator
from struct import Struct
from typing import Any, Final, final

from librt.strings import read_i64_le
from mypy_extensions import i64, mypyc_attr

from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import (
    NIL,
    after_fields,
    are_orders,
    decode_event,
    decode_events,
    decode_order,
    decode_orders,
    encode_event,
    encode_plain,
    field_at,
    is_refusal,
    may_be_of_list,
    text_at,
)
from raftbook.vocabulary.events import Event, Indication, OrderEvent, OrderState, place_of
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal

_FIELDS: Final = ("origin", "sequence", "log_index", "timestamp", "accepted", "order", "events")

APART: Final = -2
"""Marks an order that is stored outside the events: position `APART - n` means byte n of `EntryResult.orders`."""
_SYMBOL_AT: Final[int] = place_of(OrderState, "symbol")
_MARK_BYTES: Final = 24
_SEQUENCE: Final[i64] = place_of(OrderEvent, "sequence")

QUEUE_CHANGE: Final = Struct("<6q")
"""One change of the queue at a price. Its six integers are:

1. the id of the order;
2. the key of the queue: the price of an ask, or -1 - price of a bid, so that the sides differ at the price 0 too;
3. the order's displayed quantity afterwards, or NONE if it has left the queue;
4. the change of that quantity, which is positive only if the order has joined the back of the queue;
5. the displayed quantity of the whole queue afterwards;
6. the number of orders in the queue.
"""

KeyRun = tuple[int, bytes, bytes]
"""Consecutive events of an entry that the commands of one key have caused. The first run begins with the entry.

It has the number of the entry's events up to its end, and the key (key_bytes.py). A command that the history keeps
has a run of its own, with its bytes as the third item.
"""


@final
class Touched:
    """The changes that one entry made to a symbol. Its events run from `first_sequence` to `last_sequence`.

    `instrument`, `phase` (the number of the trading status), `indication` and `settlement_price` are those after the
    entry. `changes` has a QUEUE_CHANGE for each change of the book. `trades` are the entry's trades, as encoded events.
    The digest covers none of this, since all of it follows from the events.
    """

    __slots__ = (
        "changes",
        "first_sequence",
        "indication",
        "instrument",
        "last_sequence",
        "phase",
        "settlement_price",
        "symbol",
        "trades",
    )

    def __init__(
        self,
        symbol: str,
        first_sequence: i64,
        last_sequence: i64,
        instrument: Instrument,
        phase: i64,
        indication: Indication,
    ) -> None:
        self.symbol = symbol
        self.first_sequence = first_sequence
        self.last_sequence = last_sequence
        self.instrument = instrument
        self.phase = phase
        self.indication = indication
        self.settlement_price: int | None = None
        self.changes = b""
        self.trades: list[bytes] = []


@final
class ExecutedRun:
    """A run of `count` executed submissions of one origin, with consecutive sequence numbers.

    `place` is the index of the run's first execution among all executions of the entry.
    """

    __slots__ = ("count", "first_sequence", "origin", "place", "skips", "stamps")

    def __init__(self, origin: str, first_sequence: i64, count: i64, place: i64) -> None:
        self.origin = origin
        self.first_sequence = first_sequence
        self.count = count
        self.place = place
        self.stamps = b""
        """One record for each command that used up a stamp number.

        A record has the stamp's sender and number (NAME_BYTES), and the command's position in the run (4 bytes).
        """
        self.skips: dict[int, tuple[str, bytes]] | None = None
        """(reason, bytes) for each skipped stamped command, by position in the run.

        The bytes are the stamp's sender and number for PASSED, and the encoded refusal for REFUSED_AT_ADMISSION.
        """


@final
class EntryResult:
    """The result of a log entry. It behaves like a list of executions, which are built on each access.

    `events` has the bytes of all events, one after the other (event_bytes.py). `orders` has the final states of orders
    that changed after the last event about them, and `filled` an OrderFilled for each order that traded completely.
    `touched` lists symbols in the order of their first events. `tape` is the public part of the entry (raftbook/tape).

    `marks` has three 64-bit integers for each execution: where its events end, how many events the entry has up to
    there, and the position of its order. That position is an offset in `events`, NONE, or a value of APART or less.
    """

    __slots__ = (
        "event_count",
        "events",
        "filled",
        "filled_count",
        "is_cut",
        "keys",
        "log_index",
        "marks",
        "orders",
        "runs",
        "tape",
        "timestamp",
        "touched",
    )

    def __init__(self, log_index: i64, timestamp: i64) -> None:
        self.log_index = log_index
        self.timestamp = timestamp
        self.events = b""
        self.event_count: i64 = 0
        self.orders = b""
        self.filled = b""
        self.filled_count: i64 = 0
        self.marks = b""
        self.runs: list[ExecutedRun] = []
        self.touched: list[Touched] = []
        self.keys: list[KeyRun] = []
        self.is_cut = False
        """Whether the entry is a DivisibleEntry that skipped commands."""
        self.tape = b""

    def __len__(self) -> int:
        """The number of executions."""
        return len(self.marks) // _MARK_BYTES

    def __iter__(self) -> Iterator[Execution]:
        return iter([self.execution(run, number) for run in self.runs for number in range(run.count)])

    def __getitem__(self, place: Any) -> Any:
        return list(self)[place]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, (list, EntryResult)) and list(self) == list(other)

    def __hash__(self) -> int:
        return hash(self.events)

    def execution(self, run: ExecutedRun, number: i64) -> Execution:
        """Returns the run's execution at index `number`. O(1)."""
        marks, at = self.marks, (run.place + number) * _MARK_BYTES
        execution = Execution(run.origin, run.first_sequence + number, self.log_index, self.timestamp, True, None, None)
        execution.result = self
        execution.end = read_i64_le(marks, at)
        execution.event_count = read_i64_le(marks, at + 8)
        execution.order_at = read_i64_le(marks, at + 16)
        if at > 0:
            execution.first = read_i64_le(marks, at - _MARK_BYTES)
            execution.event_count -= read_i64_le(marks, at - _MARK_BYTES + 8)
        # A refused command has exactly one event, its refusal.
        count = execution.event_count
        execution.accepted = count > 1 or (count == 1 and not is_refusal(self.events, execution.first))
        return execution


@final
@mypyc_attr(acyclic=True)
class Execution:
    """The result of a submission. `accepted` is False if the command was refused.

    `order` is the order that the submission places, replaces, cancels or repeats, as it was after the command. It is
    None if there is no such order. A `new_list` has `orders` instead: all that it placed or repeats.

    A stamped command that the log has skipped is not accepted, and has no events. All others have at least one.

    In compiled code, the garbage collector does not track executions, since they are never part of a cycle.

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
        "log_index",
        "order_at",
        "origin",
        "result",
        "sequence",
        "timestamp",
    )

    def __init__(
        self,
        origin: str,
        sequence: i64,
        log_index: i64,
        timestamp: i64,
        accepted: bool,
        order: OrderState | tuple[OrderState, ...] | None,
        events: tuple[Event, ...] | None,
    ) -> None:
        self.origin = origin
        self.sequence = sequence
        self.log_index = log_index
        self.timestamp = timestamp
        self.accepted = accepted
        self._order = order
        self._events = events
        self.result: EntryResult | None = None
        """The entry result that holds the events, from byte `first` to `end`. None if they came as objects."""
        self.first: i64 = 0
        self.end: i64 = 0
        self.event_count: i64 = 0 if events is None else len(events)
        self.order_at: i64 = NONE
        """The position of the order in `result`; see `EntryResult.marks`."""

    @property
    def events(self) -> tuple[Event, ...]:
        """The events, decoded on first access in O(events)."""
        if self._events is None:
            self._events = decode_events(self.event_bytes(), self.event_count)
        return self._events

    def each_event(self) -> Iterator[Event]:
        """The events, each decoded only when it is read. An uncross can have millions."""
        if self.result is None:
            yield from self.events
            return
        raw, at = self.result.events, self.first
        while at < self.end:
            begin, at = at, after_fields(raw, at, 1)
            yield decode_event(raw[begin:at])

    def last_event(self) -> Event | None:
        """Returns the last event, without decoding the others."""
        if self.event_count == 0:
            return None
        if self.result is None:
            return self.events[-1]
        raw = self.result.events
        return decode_event(raw[after_fields(raw, self.first, self.event_count - 1) : self.end])

    @property
    def order(self) -> OrderState | None:
        named = self._named()
        return None if isinstance(named, tuple) else named

    @property
    def orders(self) -> tuple[OrderState, ...] | None:
        """The orders of a `new_list`. Empty if the list was refused, and None for every other command."""
        named = self._named()
        return named if isinstance(named, tuple) else None

    def _named(self) -> OrderState | tuple[OrderState, ...] | None:
        if self._order is None and self.order_at != NONE:
            raw = self.order_bytes()
            self._order = decode_orders(raw) if are_orders(raw, 0) else decode_order(raw)
        return self._order

    def order_symbol(self) -> str:
        """The symbol of `order`, read without decoding the other fields. The execution must have an encoded order."""
        raw = self.order_bytes()
        return text_at(raw, field_at(raw, _SYMBOL_AT)).decode()

    def event_bytes(self) -> bytes:
        """Returns the encoded events. The execution must have a `result`."""
        assert self.result is not None
        return self.result.events[self.first : self.end]

    def order_bytes(self) -> bytes:
        """Returns the encoded order, or the array of a list's orders. Empty if there is no order."""
        assert self.result is not None
        raw, at = self.result.events, self.order_at
        if at <= APART:
            raw, at = self.result.orders, APART - at
        return b"" if at == NONE else raw[at : after_fields(raw, at, 1)]

    @property
    def is_about_list(self) -> bool:
        """Whether the command is a `new_list`, or its order belongs to a list.

        Most orders need no decoding for this.
        """
        result, at = self.result, self.order_at
        if result is not None:
            if at == NONE:
                return False
            if not (may_be_of_list(result.orders, APART - at) if at <= APART else may_be_of_list(result.events, at)):
                return False
        named = self._named()
        return isinstance(named, tuple) or (named is not None and named.list_id is not None)

    @property
    def is_duplicate_order(self) -> bool:
        """Whether an accepted new order or list is a copy of an earlier one. O(1) for an order."""
        if self.result is None or (self.order_at <= APART and are_orders(self.result.orders, APART - self.order_at)):
            return bool(getattr(self.events[0], "duplicate", False))
        raw = self.result.events  # Only the event of a duplicate has no sequence.
        return self.event_count == 1 and raw[field_at(raw, _SEQUENCE, self.first)] == NIL

    def as_bytes(self) -> Execution:
        """The same execution with its events as bytes. O(events) if they are objects."""
        if self.result is not None:
            return self
        order = b"" if self._order is None else encode_plain(self._order)
        events = b"".join([encode_event(event) for event in self.events])
        return execution_of_bytes(
            self.origin, self.sequence, self.log_index, self.timestamp, self.accepted, order, events, self.event_count
        )

    def replaced(self, **changes: Any) -> Execution:
        """A copy with other values in the named fields."""
        values = self._values(() if "events" in changes else self.events)
        return Execution(**{**dict(zip(_FIELDS, values, strict=True)), **changes})

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Execution) and self._values(self.events) == other._values(other.events)

    def __hash__(self) -> int:
        return hash((self.origin, self.sequence))

    def __repr__(self) -> str:
        values = ", ".join(
            [f"{name}={value!r}" for name, value in zip(_FIELDS, self._values(self.events), strict=True)]
        )
        return f"Execution({values})"

    def __reduce__(self) -> tuple[type[Execution], tuple[object, ...]]:
        """Supports `copy`."""
        return Execution, self._values(self.events)

    def _values(self, events: tuple[Event, ...]) -> tuple[object, ...]:
        return self.origin, self.sequence, self.log_index, self.timestamp, self.accepted, self._named(), events


def execution_of_bytes(
    origin: str, sequence: i64, log_index: i64, timestamp: i64, accepted: bool, order: bytes, events: bytes, count: i64
) -> Execution:
    """Builds an Execution from the results of `order_bytes` and `event_bytes`, and the number of events."""
    execution = Execution(origin, sequence, log_index, timestamp, accepted, None, None)
    result = execution.result = EntryResult(log_index, timestamp)
    result.events, result.orders = events, order
    execution.end, execution.event_count = len(events), count
    if order:
        execution.order_at = APART
    return execution


@final
@mypyc_attr(acyclic=True)
class Report:
    """The outcome of one submission. `execution` is None while it is pending.

    A later copy of a stamped command has its own `origin` and `sequence`, and takes all other fields from the first
    copy.
    """

    # A plain class, because in compiled code a NamedTuple takes ten times as long to build.
    __slots__ = ("execution", "origin", "refusal", "sequence", "skipped", "whole")

    def __init__(self, origin: str, sequence: int, execution: Execution | None) -> None:
        self.origin = origin
        self.sequence = sequence
        self.execution = execution
        self.whole: Execution | None = None
        """The complete execution, if `execution` was shortened (readers/long_reports.py). Otherwise None."""
        self.skipped: str | None = None
        """The reason why a stamped command was not executed (stamp_bytes.py). Its execution has no events then."""
        self.refusal: AdmissionRefusal | None = None
        """The interface's refusal, if `skipped` is REFUSED_AT_ADMISSION."""
