# Compiled with mypyc.
"""Shortens the report of a command with very many events. It decodes none of them."""

from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.codes import (
    ORDER_ACCEPTED,
    ORDER_ACTIVATED,
    ORDER_CANCELED,
    ORDER_REPLACED,
    ORDER_RESTATED,
    ORDER_TRIGGERED,
    TRADE,
)
from raftbook.vocabulary.event_bytes import after_fields, field_at, integer_at
from raftbook.vocabulary.events import OrderEvent, place_of
from raftbook.vocabulary.execution import Execution, Report, execution_of_bytes

if TYPE_CHECKING:
    from mypy_extensions import i64

MOST_EVENTS: Final = 50_000
"""A report with more events than this is shortened. At feature level 5, only an uncross had more."""

_OF_ORDERS: Final = (TRADE, ORDER_ACCEPTED, ORDER_REPLACED, ORDER_TRIGGERED, ORDER_RESTATED, ORDER_ACTIVATED)
_ORDER: Final[i64] = place_of(OrderEvent, "order")


@final
class LongReport:
    """Keeps the first `most` events of an execution, and the later ones that say how the command ended.

    The latter are the cancel of the command's own order, and all events that are not about one order or trade, such as
    `mass_canceled`. Building it is O(events), and takes a hundredth of the time that the engine needed.
    """

    __slots__ = ("_count", "_events")

    def __init__(self, whole: Execution, most: i64) -> None:
        assert whole.result is not None
        raw = whole.result.events
        own_ids = [order.order_id for order in whole.orders or (whole.order,) if order is not None]
        at = after_fields(raw, whole.first, most)
        kept = [raw[whole.first : at]]
        while at < whole.end:
            begin, at = at, after_fields(raw, at, 1)
            kind = integer_at(raw, field_at(raw, 0, begin))
            if kind == ORDER_CANCELED:
                if own_ids and integer_at(raw, field_at(raw, 0, field_at(raw, _ORDER, begin))) in own_ids:
                    kept.append(raw[begin:at])
            elif kind not in _OF_ORDERS:
                kept.append(raw[begin:at])
        self._events = b"".join(kept)
        self._count: i64 = most + len(kept) - 1

    def report(self, whole: Execution) -> Report:
        """Returns a new shortened report of the execution `whole`.

        Each call builds new objects, so that decoded events are freed together with their report.
        """
        origin, sequence = whole.origin, whole.sequence
        if self._count == whole.event_count:
            return Report(origin, sequence, whole)
        order = whole.order_bytes()
        short = execution_of_bytes(
            origin, sequence, whole.log_index, whole.timestamp, True, order, self._events, self._count
        )
        report = Report(origin, sequence, short)
        report.whole = whole
        return report
