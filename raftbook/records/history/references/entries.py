# Compiled with mypyc.
"""Turns the history's payments into the index's entries, and these into buckets. Pure.

entry    [key (12 bytes), log time, value]. The value is the digest of a payment's terms, or the record of a hold
bucket   a MessagePack array of entries, with a head of 5 bytes
"""

from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b
from typing import Any, Final

from librt.strings import BytesWriter, read_i32_be, read_i64_be, write_i64_be

from raftbook.records.history.items import decode_hold, decode_list_done, decode_transfer, split_raw
from raftbook.vocabulary.codes import HOLD_CHANGED, TRANSFER_LIST_DONE, TRANSFERRED
from raftbook.vocabulary.event_bytes import encode_plain, kind_of
from raftbook.vocabulary.events import HoldEvent, TransferEvent, TransferListEvent
from raftbook.vocabulary.records import HoldRecord, Leg
from raftbook.vocabulary.references import terms_of_list, terms_of_transfer
from raftbook.vocabulary.types import LegType

ENTRIES_AT: Final = 5
_KEY_BYTES: Final = 12
_KEY_AT: Final = 3
_TIME_AT: Final = _KEY_AT + _KEY_BYTES + 1
_VALUE_AT: Final = _TIME_AT + 8
_DIGEST_BYTES: Final = 9
_ARRAY_32: Final = b"\xdd"
_UINT_64: Final = 0xCF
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
                yield _VALUE_AT + (len(item) if kind == HOLD_CHANGED else _DIGEST_BYTES)


def key_of(salt: bytes, account: str, reference: str) -> bytes:
    return blake2b(f"{account} {reference}".encode(), digest_size=_KEY_BYTES, salt=salt).digest()


def entry_of(key: bytes, time: int, value: bytes) -> bytes:
    """Encodes an entry. `value` is MessagePack. The time always takes 8 bytes, so that it has a fixed place."""
    out = BytesWriter()
    out.write(b"\x93\xc4\x0c")
    out.write(key)
    out.append(_UINT_64)
    write_i64_be(out, time)
    out.write(value)
    return out.getvalue()


def time_in(entry: bytes) -> int:
    return read_i64_be(entry, _TIME_AT)


def value_in(entry: bytes) -> bytes:
    return entry[_VALUE_AT:]


def newer(one: bytes | None, other: bytes | None) -> bytes | None:
    return other if one is None or (other is not None and time_in(other) > time_in(one)) else one


def newest_in(bucket: bytes, key: bytes) -> bytes | None:
    found = [entry for entry in entries_in(bucket) if entry.startswith(key, _KEY_AT)] if key in bucket else []
    return max(found, key=time_in, default=None)


def bucket_number(raw: bytes, bucket_count: int, key_at: int = 0) -> int:
    """Returns the number of the bucket for the key that begins at `key_at`. Its last bits decide."""
    size = 1 << bucket_count.bit_length()
    last_bits: int = read_i32_be(raw, key_at + _KEY_BYTES - 4)
    number = last_bits & size - 1
    return number if number < bucket_count else number - size // 2


def sort_into(buckets: dict[int, list[bytes]], entries: Iterable[bytes], bucket_count: int) -> None:
    for entry in entries:
        buckets.setdefault(bucket_number(entry, bucket_count, _KEY_AT), []).append(entry)


def extended(bucket: bytes, entries: list[bytes], keep_from: int) -> bytes:
    """Returns the bucket with these entries, and without its own from before `keep_from`."""
    if len(bucket) > ENTRIES_AT and time_in(bucket[ENTRIES_AT:]) < keep_from:
        bucket = bucket_of([entry for entry in entries_in(bucket) if time_in(entry) >= keep_from])
    new = [entry for entry in entries if entry not in bucket]  # After a crash, some come again.
    count = int.from_bytes(bucket[1:ENTRIES_AT]) + len(new)
    return b"".join([_ARRAY_32, count.to_bytes(4), bucket[ENTRIES_AT:], *new])


def entries_in(bucket: bytes) -> list[bytes]:
    split: Any = split_raw
    return [b"" + entry for entry in split(bucket)]  # `bytes(entry)` takes three times as long.


def bucket_of(entries: list[bytes]) -> bytes:
    return b"".join([_ARRAY_32, len(entries).to_bytes(4), *entries])
