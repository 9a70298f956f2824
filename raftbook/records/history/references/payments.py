"""Finds the payments among the history's items."""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from raftbook.records.history.items import decode_hold, decode_list_done, decode_transfer
from raftbook.records.history.lookups import Find
from raftbook.records.history.search.scan import pieces_for
from raftbook.records.history.store import Reader
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFER_LIST_DONE, TRANSFERRED
from raftbook.vocabulary.event_bytes import kind_of
from raftbook.vocabulary.events import HoldEvent, TransferEvent, TransferListEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import LegType

_DECODERS: Final[dict[int, Callable[[bytes], TransferEvent | TransferListEvent | HoldEvent]]] = {
    TRANSFERRED: decode_transfer,
    TRANSFER_LIST_DONE: decode_list_done,
    HOLD_CHANGED: decode_hold,
}


class Payment(NamedTuple):
    """A use of a reference. `value` is the digest of its terms, or the record of a hold."""

    log_index: int
    time: int
    account: str
    reference: str
    value: int | HoldRecord


def payments_after(reader: Reader, log_index: int, from_time: int) -> Iterator[Payment]:
    legs: list[Leg] = []
    for event in _events_after(reader, log_index, from_time):
        if isinstance(event, HoldEvent):
            yield Payment(event.log_index, event.timestamp, event.hold.account, event.hold.reference, event.hold)
        elif isinstance(event, TransferListEvent):
            yield Payment(event.log_index, event.timestamp, event.account, event.reference, event.terms)
            legs = []
        elif event.captured:
            continue  # Its hold or its list follows.
        elif event.list_account is not None:
            legs.append(Leg(LegType(event.op), event.account, event.asset, event.amount, event.to_account))
            if len(legs) == event.leg_count:  # Any other list ends with an event of its own.
                yield Payment(
                    event.log_index, event.timestamp, event.list_account, event.reference, terms_of_list(legs)
                )
                legs = []
        else:
            terms = terms_of_transfer(event.op, event.asset, event.amount, event.to_account)
            yield Payment(event.log_index, event.timestamp, event.account, event.reference, terms)


def _events_after(
    reader: Reader, log_index: int, from_time: int
) -> Iterator[TransferEvent | TransferListEvent | HoldEvent]:
    for items in pieces_for(reader, Find("transfers", 0, from_time=from_time, cursor=(log_index + 1, 0))):
        for item in items:
            if (decode := _DECODERS.get(kind_of(item))) is not None and (one := decode(item)).log_index > log_index:
                yield one
