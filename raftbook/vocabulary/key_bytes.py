# Compiled with mypyc.
"""Key marks in the log. A mark comes before the stamp and the bytes of its command, and says which API key sent it.

mark   KEYED, key
key    one byte with the size of the id and two flags, then the id. An id of hexadecimal digits is packed.
"""

import re
from functools import lru_cache
from typing import Final

from mypy_extensions import i64

KEYED: Final = 0xC8
"""The first byte of a mark. It is a tag in CBOR, so no command begins with it."""
_SIZE: Final = 0x3F
_PACKED: Final = 0x40
_FOR_ALL_ACCOUNTS: Final = 0x80
_HEX: Final = re.compile(r"(?:[0-9a-f]{2})+")

NO_KEY: Final = bytes([0])
UNKNOWN_KEY: Final = bytes([_PACKED])
"""The key of a command without a mark."""
NO_KEY_MARK: Final = bytes([KEYED]) + NO_KEY


@lru_cache(maxsize=16_384)
def encode_mark(key_id: str, has_all_accounts: bool) -> bytes:
    """Returns the mark of a key, or NO_KEY_MARK for an empty id."""
    flags = _FOR_ALL_ACCOUNTS if has_all_accounts and key_id else 0
    name, flags = (bytes.fromhex(key_id), flags | _PACKED) if _HEX.fullmatch(key_id) else (key_id.encode(), flags)
    return bytes([KEYED, flags | len(name)]) + name


def after_mark(raw: bytes, begin: i64, end: i64) -> i64:
    """Returns the offset after the mark of the logged command in `raw[begin:end]`, or `begin` if it has none."""
    if end - begin > 2 and raw[begin] == KEYED:
        after: i64 = begin + 2 + (raw[begin + 1] & _SIZE)
        if after < end:
            return after
    return begin


def is_for_all_accounts(key: bytes) -> bool:
    return key[0] >= _FOR_ALL_ACCOUNTS


def key_json(key: bytes) -> dict[str, object]:
    """Returns the fields that name a key in JSON. Never raises."""
    if len(key) < 2:
        return {"key": "none" if key == NO_KEY else "unknown"}
    key_id = key[1:].hex() if key[0] & _PACKED else key[1:].decode("ascii", "replace")
    return {"key": "known", "key_id": key_id, "for_all_accounts": is_for_all_accounts(key)}
