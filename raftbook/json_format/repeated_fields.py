"""JSON allows an object to have a name twice, and the decoder keeps only the last value."""

from __future__ import annotations

import json
from decimal import Decimal
from typing import Final

import msgspec

_fields_decoder: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def repeated_field(text: bytes) -> str:
    """A sentence about a field of this object that has two different values. Empty if it has none. O(size).

    Text that is not a JSON object has none. The reader of commands refuses it.
    """
    try:
        if text.count(b":") <= len(_fields_decoder.decode(text)):
            return ""
        pairs = json.loads(text, object_pairs_hook=list, parse_float=Decimal)
    except (ValueError, ArithmeticError, RecursionError):
        return ""
    first: dict[str, object] = {}
    for name, value in pairs:
        if first.setdefault(name, value) != value:
            return f"the field {name[:36]!r} is given twice, with different values; give it once"
    return ""
