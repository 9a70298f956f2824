# Compiled with mypyc.
"""Validates the JSON values of a command's fields, according to each field's kind (vocabulary/fields.py).

The engine does the checks that need its state, such as whether the symbol exists. It also checks the rules of matching,
such as that a limit order needs a price.
"""

from collections.abc import Callable, Iterable
from difflib import get_close_matches
from itertools import pairwise
from typing import Any, Final, final

from raftbook.basics.references import stored_reference
from raftbook.errors import InvalidCommandError
from raftbook.formats.json.numbers import MAX_NUMBER_CHARACTERS, parse_number, shown
from raftbook.formats.json.typed.schedule_items import read_items
from raftbook.vocabulary.commands import COMMAND_CLASSES, Malformed
from raftbook.vocabulary.fields import Accounts, Amount, Flag, Items, Kind, Text, Whole, Word, expected, fields_of
from raftbook.vocabulary.types import ALL_ACCOUNTS, CLIENT_ORDER_IDS, IDENTIFIER_PATTERN, MOST_ACCOUNTS_OF_KEY, Number

DEFAULT_ACCOUNT: Final = "default"
MAX_VALID_FOR_S: Final = 86_400
"""The largest `valid_for_s`: one day."""
_MOST_KNOWN: Final = 10_000


def invalid(field: str, problem: str, expectation: str, nearest: Iterable[str] = ()) -> InvalidCommandError:
    """The error that names the field, the problem and what is expected there."""
    hint = "".join(f"; did you mean {name}?" for name in nearest)
    if problem == "got null":
        hint = "; only a field that is left out gets a default"
    return InvalidCommandError(f"{field}: {problem}; expected {expectation}{hint}", field)


def _matcher(kind: Text) -> Callable[[str], object]:
    return kind.allows if kind.most_bytes else (kind.in_json or kind.pattern).fullmatch


@final
class FieldReader:
    """Validates and converts the JSON values of one field of a command.

    Symbols, accounts, enum values, prices and quantities repeat often, so valid ones are cached.
    """

    __slots__ = ("_is_amount", "_is_order_name", "_kind", "_known", "_match", "_may_be_null", "_name", "_repeats")

    def __init__(self, name: str, kind: Kind, *, may_be_null: bool) -> None:
        self._name = name
        self._kind = kind
        self._may_be_null = may_be_null
        self._is_amount = isinstance(kind, Amount)
        self._is_order_name = name == "client_order_id"
        self._repeats = isinstance(kind, (Amount, Word)) or name in ("symbol", "account")
        self._known: dict[object, object] = {}
        self._match: Callable[[str], object] | None = _matcher(kind) if isinstance(kind, Text) else None

    def read(self, value: Any) -> object:
        """Converts a JSON value into the command's value. Raises InvalidCommandError, which names the field."""
        if self._is_order_name:
            text: str = value
            if CLIENT_ORDER_IDS.allows(text.encode()):
                return text
        if not self._repeats:
            return self._checked(value)
        if self._is_amount:
            value = b"" + value  # `bytes(value)` takes three times as long for raw JSON.
        known = self._known.get(value)
        if known is None:
            if len(value) > MAX_NUMBER_CHARACTERS:
                return self._checked(value)
            if len(self._known) >= _MOST_KNOWN:
                self._known.clear()
            known = self._known[value] = self._checked(value)
        return known

    def _checked(self, value: Any) -> object:
        match = self._match
        if match is not None:
            if not match(value):
                noun = self._kind.noun if isinstance(self._kind, Text) else ""
                raise self._invalid(f"{shown(value)} is not {f'a valid {noun}' if noun else 'valid'}")
            return stored_reference(value) if self._name in ("reference", "hold") else value
        if isinstance(self._kind, Word):
            labels = self._kind.labels
            if value not in labels:
                raise self._invalid(f"unknown value {shown(value)}", get_close_matches(value, labels, n=1))
            return labels[value]
        if isinstance(self._kind, Amount):
            return self._read_amount(value, self._kind.lowest)
        if isinstance(self._kind, Accounts):
            return self._read_accounts(value)
        if isinstance(self._kind, Items):
            try:
                return read_items(self._kind, value)
            except ValueError as error:
                raise self._invalid(str(error)) from error
        if isinstance(self._kind, Whole) and not self._kind.lowest <= value <= self._kind.highest:
            text = str(value) if value.bit_length() <= 128 else "the integer"
            raise self._invalid(f"{text} is out of range")
        if value is False and isinstance(self._kind, Flag) and self._kind.is_true_or_unset:
            return None
        return value

    def _read_amount(self, text: bytes, lowest: int) -> Number | None:
        parsed = parse_number(text, lowest)
        if isinstance(parsed, str):
            if text != b"null":
                raise self._invalid(parsed)
            if not self._may_be_null:
                raise self._invalid("got null")
            return None
        return parsed

    def _read_accounts(self, values: list[str]) -> tuple[str, ...]:
        """Validates a list of accounts, and returns it sorted."""
        if values == [ALL_ACCOUNTS]:
            return (ALL_ACCOUNTS,)
        if len(values) > MOST_ACCOUNTS_OF_KEY:
            raise self._invalid(f"{len(values)} accounts are given")
        for value in values:
            if IDENTIFIER_PATTERN.fullmatch(value) is None:
                raise self._invalid(f"{shown(value)} is not a valid identifier")
        named = sorted(values)
        for former, latter in pairwise(named):
            if former == latter:
                raise self._invalid(f"{shown(former)} is given more than once")
        return tuple(named)

    def _invalid(self, problem: str, nearest: Iterable[str] = ()) -> InvalidCommandError:
        return invalid(self._name, problem, expected(self._kind), nearest)


def expected_of(field: str, op: type | None = None) -> str | None:
    """Describes the valid values of a field in the command class `op`, or in any. None if there is no such field."""
    for kind in COMMAND_CLASSES if op is None else (op,):
        for declared in () if kind is Malformed else fields_of(kind):
            if declared.name == field:
                return expected(declared.kind)
    return f"a number of seconds above 0, at most {MAX_VALID_FOR_S}" if field == "valid_for_s" else None
