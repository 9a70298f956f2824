# Compiled with mypyc.
"""Parses commands from a JSON object or from its fields, and instruments from one line of text.

This checks the names, types and ranges of fields (fields.py). The engine checks everything else.

This module uses no randomness, clock or state. The caller passes functions that do: `generate_client_order_id` makes an
id for a new order that has none, and `admit` checks a command's `Conditions`. A command that needs a missing function
is refused.

An ambiguous number such as `1,500` is refused unless `decimals` can resolve it. A price of zero or less is refused
unless `decimals` says that the instrument may be a contract.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from difflib import get_close_matches
from functools import reduce
from math import isfinite
from operator import or_
from typing import Any, Final, TypeAlias

import msgspec

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.fields import DEFAULT_ACCOUNT, expected_of, invalid
from raftbook.formats.json.form_reader import command_from_values, of_list_order
from raftbook.formats.json.forms import FORMS, LIST_ORDER, OPERATIONS, Admit, Form, fields_in_json
from raftbook.formats.json.numbers import shown
from raftbook.formats.json.typed.iso_times import parse_time
from raftbook.formats.json.typed.spellings import TIMES, respelled
from raftbook.vocabulary.commands import COMMANDS, AddInstrument, Command
from raftbook.vocabulary.records import Leg

MAX_COMMAND_JSON_BYTES: Final = 32_768
"""Longer input is refused before it is parsed. Every valid command fits, even a list of 100 transfers."""

Source: TypeAlias = Any
"""JSON as bytes, a string or `msgspec.Raw`. The type is Any, since compiled code would reject Raw in a union."""

_PLAIN_TYPES: Final = (str, int, float, Decimal, msgspec.Raw, type(None))
_UNREADABLE: Final = ("unreadable",)
_COUNTS: Final = ("price_decimals", "quantity_decimals", "max_open_orders")
"""The fields of an instrument that are integers in JSON."""


_FIELD_NAMES: Final[Mapping[str, tuple[str, ...]]] = {
    op: tuple(dict.fromkeys([*[field.name for field in fields_in_json(COMMANDS[op])], *form.__struct_fields__]))
    for op, form in FORMS.items()
}
_ALL_FIELD_NAMES: Final = ("op", *dict.fromkeys([name for names in _FIELD_NAMES.values() for name in names]))
_EXPECTED_OPERATION: Final = f"one of {', '.join(OPERATIONS)}"

_values_of: Final = msgspec.structs.astuple
_encoder: Final = msgspec.json.Encoder()
_any_form_decoder: Final[msgspec.json.Decoder[Form]] = msgspec.json.Decoder(reduce(or_, FORMS.values()))
_form_decoders: Final[Mapping[str, msgspec.json.Decoder[Form]]] = {
    op: msgspec.json.Decoder(form) for op, form in FORMS.items()
}
_fields_decoder: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_orders_decoder: Final = msgspec.json.Decoder(list[dict[str, msgspec.Raw]])


def command_from_json(
    data: Source,
    op: str | None = None,
    *,
    generate_client_order_id: Callable[[], str] | None = None,
    admit: Admit | None = None,
    decimals: Decimals | None = None,
) -> Command:
    """Parses one JSON object into a command. O(size).

    `op` is the kind of command if the caller knows it, for example from the path of an HTTP request. If the object has
    an `op` too, it must be the same. Raises InvalidCommandError, which names the field and what is expected.
    """
    data, account = _checked(data), DEFAULT_ACCOUNT if decimals is None else decimals.account
    try:
        form = _decoder_for(op).decode(data)
        return command_from_values(type(form), _values_of(form), generate_client_order_id, admit, False, account)
    except InvalidCommandError, msgspec.DecodeError, UnicodeError, RecursionError:
        data = _in_own_words(data, op, decimals) or data
    any_price = decimals is not None and _allows_any_price(data, decimals)
    form = _form_of(data, op)
    return command_from_values(type(form), _values_of(form), generate_client_order_id, admit, any_price, account)


def _allows_any_price(data: Source, decimals: Decimals) -> bool:
    try:
        fields = _fields_decoder.decode(data)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return False
    return decimals.may_be_for_contract({name: value_of_field(raw) for name, raw in fields.items()})


def _in_own_words(data: Source, op: str | None, decimals: Decimals | None) -> bytes | None:
    """Rewrites the object with raftbook's canonical field names and values. Returns None if nothing changes."""
    try:
        fields = _fields_decoder.decode(data)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return None
    own = respelled(fields, may_add_op=op is None)
    _check_times(own)
    own.update(decided_fields(own, decimals or Decimals()))
    if "legs" in own:
        own["legs"] = _legs_in_own_words(own["legs"])
    return None if own == fields else _encoder.encode(own)


def _check_times(fields: Mapping[str, Source]) -> None:
    """Says why a time is still text. `respelled` has converted all that it could read."""
    for name in TIMES:
        if isinstance(text := value_of_field(fields.get(name)), str):
            try:
                parse_time(text[:64])
            except ValueError as error:
                raise InvalidCommandError(f"{name}: {error}", name) from None


def _legs_in_own_words(legs: msgspec.Raw) -> msgspec.Raw:
    try:
        given = _orders_decoder.decode(legs)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return legs
    own = [respelled(leg, may_add_op=False) if "hold" in leg else leg for leg in given]
    for place, leg in enumerate(own):
        try:
            _check_times(leg)
        except InvalidCommandError as error:
            raise of_list_order(place, error, "legs") from error
    return legs if own == given else msgspec.Raw(_encoder.encode(own))


def _orders_in_own_words(orders: Source, symbol: Source, decimals: Decimals) -> Source:
    try:
        given = _orders_decoder.decode(orders)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return orders
    own = [respelled(order, may_add_op=False) for order in given]
    for place, order in enumerate(own):
        try:
            _check_times(order)
            order.update(_decided_numbers({"symbol": symbol, **order}, decimals))
        except InvalidCommandError as error:
            raise of_list_order(place, error) from error
    return orders if own == given else msgspec.Raw(_encoder.encode(own))


def decided_fields(fields: Mapping[str, Source], decimals: Decimals) -> dict[str, Source]:
    """Resolves units and ambiguous commas in `Raw` JSON fields, also in the orders of an order list.

    See `Decimals.decided`.
    """
    decided = _decided_numbers(fields, decimals)
    if "orders" in fields:
        decided["orders"] = _orders_in_own_words(fields["orders"], fields.get("symbol"), decimals)
    return decided


def _decided_numbers(fields: Mapping[str, Source], decimals: Decimals) -> dict[str, Source]:
    decided = decimals.decided({name: value_of_field(raw) for name, raw in fields.items()})
    return {name: msgspec.Raw(_encoder.encode(text)) for name, text in decided.items()}


def _form_of(data: Source, op: str | None) -> Form:
    """Decodes the object, or explains why it cannot. That is slow, so it comes after all spellings were tried."""
    try:
        return _decoder_for(op).decode(data)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        if op is not None:
            explained = _explained(error, op, _FIELD_NAMES[op])
            if explained.field == "op":
                explained = InvalidCommandError(f"op: must be {op} here; correct it or leave it out", "op")
            raise explained from error
        named = _named_operation(data)
        known = _ALL_FIELD_NAMES if named is None else ("op", *_FIELD_NAMES[named])
        raise _explained(error, named, known) from error


def _named_operation(data: Source) -> str | None:
    """The `op` of `data`; None if it is missing or unknown."""
    try:
        op = value_of_field(_fields_decoder.decode(data).get("op"))
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return None
    return op if isinstance(op, str) and op in FORMS else None


def command_from_fields(
    op: str,
    fields: Mapping[str, object],
    *,
    generate_client_order_id: Callable[[], str] | None = None,
    admit: Admit | None = None,
    decimals: Decimals | None = None,
) -> Command:
    """Like `command_from_json`, for a mapping of fields with Python values or `Raw` JSON.

    Prices and quantities as strings, integers, Decimal or Raw are exact; a float means the shortest decimal number
    that reads back as the same float. Raises InvalidCommandError.
    """
    return command_from_json(
        json_from_fields(fields), op, generate_client_order_id=generate_client_order_id, admit=admit, decimals=decimals
    )


def given_fields(fields: Mapping[str, object]) -> dict[str, object]:
    """Drops the fields that are None, for a caller to whom None means that an option was not given."""
    return {name: value for name, value in fields.items() if value is not None}


def json_from_fields(fields: Mapping[Any, object]) -> bytes:
    """Encodes a mapping of fields as a JSON object. Raises InvalidCommandError for values that no command can have."""
    for name, value in fields.items():
        if not (_is_plain(value) or (name in ("orders", "legs", "phases", "offsets") and _are_objects(value))):
            raise InvalidCommandError(
                f"{shown(name)}: not a valid value; use text, a number, true, false, null or an array of text", name
            )
    try:
        return _encoder.encode(fields)
    except (ValueError, OverflowError) as error:
        raise InvalidCommandError(
            f"a field has a value that JSON does not support: {error}; send text or a number"
        ) from error


def _are_objects(value: object) -> bool:
    return isinstance(value, list | tuple) and all(
        isinstance(item, dict) and all(_is_plain(field) for field in item.values()) for item in value
    )


def _is_plain(value: object) -> bool:
    if isinstance(value, list | tuple):
        return all(isinstance(item, str) for item in value)
    return isinstance(value, _PLAIN_TYPES) and not (isinstance(value, float) and not isfinite(value))


def fields_from_json(data: Source, *, may_add_op: bool = True) -> dict[str, Source]:
    """Splits a JSON object into its fields. Each value stays `Raw` JSON, so that numbers stay exact.

    A caller with extra fields removes them, and passes the rest to `command_from_fields`. `may_add_op` treats an object
    with a side as a new order; turn it off if the kind of command is known. Raises InvalidCommandError.
    """
    try:
        return respelled(_fields_decoder.decode(_checked(data)), may_add_op=may_add_op)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise _explained(error, None, _ALL_FIELD_NAMES) from error


def value_of_field(field: object) -> object:
    """Decodes a field from `fields_from_json`. A value that is not `Raw` JSON, such as one from CBOR, stays unchanged.

    An undecodable value, such as the number 1e999 or invalid UTF-8, becomes a placeholder that no field accepts.
    """
    if not isinstance(field, msgspec.Raw):
        return field
    try:
        return msgspec.json.decode(field)
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return _UNREADABLE


def parse_instrument_spec(text: str) -> AddInstrument:
    """Parses the command line's form of an instrument: `SYMBOL,price_decimals=2,tick_size=0.01,…`.

    The names are the fields of `add_instrument`. Raises InvalidCommandError.
    """
    symbol, *assignments = text.split(",")
    fields: dict[str, object] = {"symbol": symbol.strip()}
    for assignment in assignments:
        name, equals, value = [part.strip() for part in assignment.partition("=")]
        if not equals or not name or not value:
            raise InvalidCommandError(
                f"instrument {text!r}: {assignment!r} must be name=value; "
                "expected SYMBOL,price_decimals=2,quantity_decimals=0,tick_size=0.01,lot_size=1; a title with a comma "
                "needs --title"
            )
        if name in fields:
            raise InvalidCommandError(f"instrument {text!r}: {name} is given more than once; give it once", name)
        is_count = name in _COUNTS and value.isascii() and value.isdigit()
        fields[name] = int(value.lstrip("0")[:20] or "0") if is_count else value
    command = command_from_fields("add_instrument", fields)
    assert isinstance(command, AddInstrument)
    return command


def _checked(data: Source) -> Source:
    """Returns `data` as UTF-8. Raises InvalidCommandError if it is too long, or is not valid Unicode."""
    try:
        encoded = data.encode() if isinstance(data, str) else data
    except UnicodeEncodeError as error:
        raise InvalidCommandError("the command is not valid Unicode; send JSON in UTF-8") from error
    if len(encoded) > MAX_COMMAND_JSON_BYTES:
        raise InvalidCommandError(
            f"the command has {len(encoded)} bytes; send one JSON object of at most {MAX_COMMAND_JSON_BYTES} bytes"
        )
    return encoded


def _decoder_for(op: str | None) -> msgspec.json.Decoder[Form]:
    if op is None:
        return _any_form_decoder
    decoder = _form_decoders.get(op)
    if decoder is None:
        nearest = get_close_matches(op, OPERATIONS, n=1)
        raise invalid("op", f"unknown operation {shown(op)}", _EXPECTED_OPERATION, nearest)
    return decoder


# Turning the decoder's errors into readable messages.

_MISSING_PATTERN: Final = re.compile(r"Object missing required field `(\w+)`")
_UNKNOWN_PATTERN: Final = re.compile(r"Object contains unknown field `(.*?)`(?: - at .*)?", re.DOTALL)
_FIELD_PATTERN: Final = re.compile(r"(.*?) - at `\$\.(\w+)`", re.DOTALL)
_LIST_ORDER_PATTERN: Final = re.compile(r"(.*) - at `\$\.orders\[(\d+)\](\.\w+)?`", re.DOTALL)
_OF_LEG: Final = "leg"
"""Stands in for the `op` when an error is about a leg of a list."""
_LEG_PATTERN: Final = re.compile(r"(.*) - at `\$\.legs\[(\d+)\](\.\w+)?`", re.DOTALL)
_TYPE_PATTERN: Final = re.compile(r"Expected `([^`]+)`, got `([^`]+)`")
_VALUE_PATTERN: Final = re.compile(r"Invalid value '(.*)'", re.DOTALL)


def _explained(error: Exception, op: str | None, known: Iterable[str]) -> InvalidCommandError:
    """Rewrites a decoder error so that it names the field, the problem, and what `op` expects there."""
    text = str(error)
    if isinstance(error, RecursionError):
        return InvalidCommandError("the JSON is nested too deeply; a command is one flat JSON object")
    if isinstance(error, UnicodeError):
        return InvalidCommandError("the JSON contains bytes that are not valid UTF-8; send JSON in UTF-8")
    if not isinstance(error, msgspec.ValidationError):
        return InvalidCommandError(f"not valid JSON: {text}; send one complete JSON object in UTF-8")
    if match := _LIST_ORDER_PATTERN.fullmatch(text):
        of_order = msgspec.ValidationError(f"{match[1]} - at `${match[3]}`" if match[3] else match[1])
        return of_list_order(int(match[2]), _explained(of_order, "new", LIST_ORDER.__struct_fields__))
    if match := _LEG_PATTERN.fullmatch(text):
        of_leg = msgspec.ValidationError(f"{match[1]} - at `${match[3]}`" if match[3] else match[1])
        return of_list_order(int(match[2]), _explained(of_leg, _OF_LEG, Leg._fields), "legs")
    if match := _MISSING_PATTERN.match(text):
        return invalid(match[1], "missing", _expectation(match[1], op) or "")
    if match := _UNKNOWN_PATTERN.fullmatch(text):
        return _unknown_field(match[1], known)
    if match := _FIELD_PATTERN.fullmatch(text):
        problem, field = match[1], match[2]
        expectation = _expectation(field, op)
        if expectation is not None:
            if wrong_type := _TYPE_PATTERN.fullmatch(problem):
                problem = f"got {wrong_type[2]}"
            elif wrong_value := _VALUE_PATTERN.fullmatch(problem):
                problem = f"invalid value {shown(wrong_value[1])}"
            else:  # For the field `op`, the decoder's message does not include the type that it got.
                problem = "not a string" if problem == "Expected `str`" else problem[:1].lower() + problem[1:]
            return invalid(field, problem, expectation)
    if match := _TYPE_PATTERN.fullmatch(text):
        return InvalidCommandError(f"expected a JSON {match[1]}, got {match[2]}")
    return InvalidCommandError(text)


def _expectation(field: str, op: str | None) -> str | None:
    if op == _OF_LEG:
        return expected_of(field, Leg)
    return _EXPECTED_OPERATION if field == "op" else expected_of(field, None if op is None else COMMANDS[op])


def _unknown_field(name: str, known: Iterable[str]) -> InvalidCommandError:
    nearest = get_close_matches(name, known, n=1)
    hint = f"did you mean {nearest[0]}?" if nearest else f"known fields: {', '.join(known)}"
    return InvalidCommandError(f"{shown(name)}: unknown field; {hint}", name)
