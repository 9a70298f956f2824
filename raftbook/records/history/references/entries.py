# Compiled with mypyc.
"""The stored layout of the index's entries and buckets. Pure.

entry    [key (12 bytes), log time, value]. The value is the digest of a payment's terms, or the record of a hold
bucket   a MessagePack array of entries, with a head of 5 bytes
"""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Any, Final

from librt.strings import BytesWriter, read_i32_be, read_i64_be, write_i64_be

from raftbook.records.history.items import split_raw

ENTRIES_AT: Final = 5
_KEY_BYTES: Final = 12
_KEY_AT: Final = 3
_TIME_AT: Final = _KEY_AT + _KEY_BYTES + 1
VALUE_AT: Final = _TIME_AT + 8
_ARRAY_32: Final = b"\xdd"
_UINT_64: Final = 0xCF
_split: Final[Any] = split_raw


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
    return entry[VALUE_AT:]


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
    return [b"" + entry for entry in _split(bucket)]  # `bytes(entry)` takes three times as long.


def bucket_of(entries: list[bytes]) -> bytes:
    return b"".join([_ARRAY_32, len(entries).to_bytes(4), *entries])
