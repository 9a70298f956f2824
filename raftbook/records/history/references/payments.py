# Compiled with mypyc.
"""Turns the payments among the history's items into entries of the index. Pure."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from raftbook.records.history.items import decode_hold, decode_list_done, decode_transfer
from raftbook.records.history.references.entries import VALUE_AT, entry_of, key_of, newer
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFER_LIST_DONE, TRANSFERRED
from raftbook.vocabulary.event_bytes import encode_plain, kind_of
from raftbook.vocabulary.events import HoldEvent, TransferEvent, TransferListEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import LegType

_DIGEST_BYTES: Final = 9
_DECODERS: Final[dict[int, Callable[[bytes], TransferEvent | TransferListEvent | HoldEvent]]] = {
    TRANSFERRED: decode_transfer,
    TRANSFER_LIST_DONE: decode_list_done,
    HOLD_CHANGED: decode_hold,
}


def add_payments(
    entries: dict[bytes, bytes], blocks: Iterable[list[bytes]], salt: bytes, after: int, up_to: int, enough: int
) -> tuple[int, int]:
    """Adds the payments after log index `after` and up to `up_to`, by their keys. After `enough`, it ends their entry.

    Returns the log index that it has reached, and that of the last payment, or 0.
    """
    legs: list[Leg] = []
    paid_index = 0
    for items in blocks:
        for item in items:
            decode = _DECODERS.get(kind_of(item))
            if decode is None or (log_index := (event := decode(item)).log_index) <= after:
                continue
            if log_index > up_to:
                return up_to, paid_index
            value: int | HoldRecord
            if isinstance(event, TransferEvent):
                if event.captured:
                    continue  # Its hold or its list follows.
                account, reference = event.list_account, event.reference
                if account is None:
                    account = event.account
                    value = terms_of_transfer(event.op, event.asset, event.amount, event.to_account)
                else:
                    legs.append(Leg(LegType(event.op), event.account, event.asset, event.amount, event.to_account))
                    if len(legs) != event.leg_count:  # A list with other legs ends with an event of its own.
                        continue
                    value, legs = terms_of_list(legs), []
            elif isinstance(event, TransferListEvent):
                account, reference, value = event.account, event.reference, event.terms
                legs = []
            else:
                account, reference, value = event.hold.account, event.hold.reference, event.hold
            key = key_of(salt, account, reference)
            entry = entry_of(key, event.timestamp, encode_plain(value))
            entries[key] = newer(entry, entries.get(key)) or entry
            paid_index, enough = log_index, enough - 1
            if not enough:
                up_to = log_index
    return up_to, paid_index


def entry_sizes(blocks: Iterable[list[bytes]]) -> Iterator[int]:
    """Yields about the size of each entry for these items, without decoding them. Each leg of a list counts as one."""
    for items in blocks:
        for item in items:
            if (kind := kind_of(item)) in _DECODERS:
                yield VALUE_AT + (len(item) if kind == HOLD_CHANGED else _DIGEST_BYTES)
