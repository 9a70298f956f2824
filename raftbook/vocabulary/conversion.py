"""Converts entries and commands to the declared types of their fields. Programs that use the engine as a library bring
others, such as lists and the integers of numpy.
"""

from __future__ import annotations

from operator import index
from typing import Any, Final

from raftbook.vocabulary.commands import COMMAND_CLASSES, CancelOrder, Command, Entry, Malformed, ReplaceOrder, Run
from raftbook.vocabulary.fields import Amount, Field, Flag, Text, Time, Whole, Word, fields_of
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, Number

_FIELDS: Final = {kind: fields_of(kind) for kind in COMMAND_CLASSES if kind is not Malformed}


def converted_entry(entry: Any) -> Entry:
    """Its commands stay as they are. O(runs) if they are in tuples."""
    timestamp, runs = entry
    return Entry(
        int(timestamp), tuple([Run(origin, index(first), tuple(commands)) for origin, first, commands in runs])
    )


def converted(command: Command) -> Command:
    """The same command in the declared types, or a Malformed that names a field that has no such form. O(fields)."""
    if isinstance(command, Malformed):
        return command
    kind: Any = type(command)
    given: tuple[Any, ...] = command
    values: dict[str, Any] = {}
    for field, value in zip(_FIELDS[kind], given, strict=True):
        try:
            values[field.name] = None if value is None and field.is_optional else _value(field, value)
        except (TypeError, ValueError, OverflowError):
            return Malformed(f"{field.name} must be {_expected(field)}, not {ascii(value)[:60]}")
    if kind in (CancelOrder, ReplaceOrder) and (values["order_id"] is not None or values["client_order_id"] is None):
        # With both ids, the order id counts. With neither, no order is found, since none has the id 0.
        values["order_id"] = _within_range(values["order_id"] or 0)
        values["client_order_id"] = None
    if values.get("spend") is not None and values["quantity"] != Number(0, 0):
        return Malformed("quantity must be Number(0, 0) in an order with spend")
    result: Command = kind(**values)
    return result


def _value(field: Field, value: Any) -> object:
    kind = field.kind
    if isinstance(kind, Flag):
        return bool(value)
    if isinstance(kind, Word):
        return type(kind.members[0])(index(value))
    if isinstance(kind, Amount):
        mantissa, decimals = value
        return _number(index(mantissa), index(decimals))
    if isinstance(kind, Whole):
        return _within_range(int(value)) if field.type is Time else index(value)
    if isinstance(kind, Text):
        return _text(value)
    return tuple([_text(account) for account in value])


def _text(value: Any) -> str:
    text: str = value if isinstance(value, str) else str(index(value))
    text.encode()  # Raises for half of a surrogate pair.
    return text


def _within_range(value: int) -> int:
    return min(max(0, value), MAX_INTEGER)


def _number(mantissa: int, decimals: int) -> Number:
    """A mantissa beyond 64 bits becomes one that the engine refuses for the same reason."""
    if abs(decimals) > 2 * MAX_DECIMALS:
        raise ValueError("too many decimals")
    if decimals < 0:
        mantissa, decimals = mantissa * 10**-decimals, 0
    if abs(mantissa) > MAX_INTEGER:
        mantissa, decimals = Number(mantissa, decimals).in_lowest_terms()
    return Number(min(max(-MAX_INTEGER, mantissa), 2 * MAX_INTEGER), decimals)


def _expected(field: Field) -> str:
    kind = field.kind
    if isinstance(kind, Word):
        return f"a member of {type(kind.members[0]).__name__}"
    if isinstance(kind, Amount):
        return "a Number of two integers, such as Number(10025, decimals=2)"
    if isinstance(kind, Whole):
        return "an integer"
    if isinstance(kind, Flag):
        return "True or False"
    return "a string" if isinstance(kind, Text) else "a tuple of strings"
