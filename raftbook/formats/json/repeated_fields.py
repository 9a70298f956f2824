"""Detects repeated names in a JSON object. JSON allows them, and the decoder silently keeps only the last value."""

import json
from decimal import Decimal
from typing import Final

import msgspec

from raftbook.errors import InvalidCommandError

_fields_decoder: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def repeated_field(text: bytes) -> str:
    """Returns an error message if a field has two different values, even in a nested object, and else "". O(size).

    Text that is not a JSON object gives "", since the command parser refuses it anyway.
    """
    try:
        if text.count(b":") <= len(_fields_decoder.decode(text)):
            return ""
        json.loads(text, object_pairs_hook=_once_each, parse_float=Decimal)
    except InvalidCommandError as error:
        return str(error)
    except ValueError, ArithmeticError, RecursionError:
        pass
    return ""


def _once_each(pairs: list[tuple[str, object]]) -> dict[str, object]:
    first: dict[str, object] = {}
    for name, value in pairs:
        if first.setdefault(name, value) != value:
            raise InvalidCommandError(f"the field {name[:36]!r} is given twice, with different values; give it once")
    return first
