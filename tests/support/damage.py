"""Small random changes to CBOR."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from random import Random

_SPECIAL = bytes.fromhex("00 01 12 13 17 18 19 1b 20 40 5b 60 78 7b 7f 80 82 8c 90 9f a0 c2 f4 f6 fb ff")
"""Edges of ranges, and heads of items."""


def damaged(raw: bytes, random: Random) -> bytes:
    """One or two bytes are changed, added or removed, or the end is cut off."""
    for _ in range(random.choice((1, 1, 2))):
        at = random.randrange(len(raw) + 1)
        byte = bytes([random.choice((random.choice(_SPECIAL), random.randrange(256), random.randrange(48, 123)))])
        changed = raw[:at] + byte + raw[at + 1 :]
        raw = random.choice((changed, changed, changed, raw[:at] + byte + raw[at:], raw[:at] + raw[at + 1 :], raw[:at]))
    return raw
