"""Checks a log's payments by their events alone. It knows nothing of tables of references, or of searches."""

from collections.abc import Iterable, Iterator

from raftbook.vocabulary.events import Event, HoldEvent, TransferEvent, TransferListEvent, WaiverEvent
from raftbook.vocabulary.types import TRANSFERS_KEPT_NS


def wrong_payments(executions: Iterable[tuple[Event, ...]]) -> Iterator[str]:
    """Yields each wrong payment. `executions` has the events of each command.

    These are a list that ran in part, a hold that paid other than it says, and a reference that counted twice in 30
    days without a waiver between.
    """
    used_at: dict[tuple[str, str], int] = {}
    paid: dict[tuple[str, str], int] = {}  # What each open hold has paid.
    for events in executions:
        legs = [(one.leg, one.leg_count) for one in events if isinstance(one, TransferEvent) and one.leg]
        is_closed = any(isinstance(one, TransferListEvent) for one in events)
        if not is_closed and legs != [(at + 1, len(legs)) for at in range(len(legs))]:
            yield f"a list ran in part: {events}"
        for event in events:
            name = None
            if isinstance(event, WaiverEvent):
                used_at.clear()
            elif getattr(event, "duplicate", False):
                continue
            elif isinstance(event, TransferListEvent):
                name = event.account, event.reference
            elif isinstance(event, TransferEvent) and event.captured:
                paid[event.account, event.hold_reference or event.reference] += event.amount.mantissa
            elif isinstance(event, TransferEvent) and not is_closed and event.leg in (None, 1):
                name = event.list_account or event.account, event.reference
            elif isinstance(event, HoldEvent):
                hold = event.hold
                name = None if hold[:2] in paid else hold[:2]
                captured = hold.captured_amount.mantissa if hold.captured_amount else 0
                if not paid.setdefault(hold[:2], 0) == captured <= hold.amount.mantissa:
                    yield f"a hold has paid {paid[hold[:2]]} units: {event}"
                if hold.ended_at is not None:
                    del paid[hold[:2]]
                    used_at[hold[:2]] = event.timestamp
            if name is not None:
                if name in used_at and event.timestamp <= used_at[name] + TRANSFERS_KEPT_NS:
                    yield f"a reference counted twice: {event}"
                used_at[name] = event.timestamp
