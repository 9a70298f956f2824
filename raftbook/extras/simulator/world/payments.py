"""Checks a log's payments by their events alone. It knows nothing of tables of references, or of searches."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from raftbook.vocabulary.events import Event, HoldEvent, TransferEvent, WaiverEvent
from raftbook.vocabulary.types import TRANSFERS_KEPT_NS


def wrong_payments(executions: Iterable[tuple[Event, ...]]) -> Iterator[str]:
    """Yields each list that ran in part, and each reference that counted twice in 30 days without a waiver between.

    `executions` has the events of each command.
    """
    used_at: dict[tuple[str, str, bool], int] = {}
    for events in executions:
        legs = [(one.leg, one.leg_count) for one in events if isinstance(one, TransferEvent) and one.leg]
        if legs != [(at + 1, len(legs)) for at in range(len(legs))]:
            yield f"a list ran in part: {events}"
        for event in events:
            if isinstance(event, WaiverEvent):
                used_at.clear()
            elif (name := _used_by(event)) is not None:
                if name in used_at and event.timestamp <= used_at[name] + TRANSFERS_KEPT_NS:
                    yield f"a reference counted twice: {event}"
                used_at[name] = event.timestamp


def _used_by(event: Event) -> tuple[str, str, bool] | None:
    """Returns the account and the reference that an event uses, and whether it ends a hold."""
    if isinstance(event, HoldEvent) and not event.duplicate:
        return event.hold.account, event.hold.reference, event.hold.ended_at is not None
    if isinstance(event, TransferEvent) and not (event.duplicate or event.captured) and event.leg in (None, 1):
        return event.list_account or event.account, event.reference, False
    return None
