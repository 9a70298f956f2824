# Compiled with mypyc.
"""The JSON form of each field of events, records and commands, derived from the field's type.

For example, a `Price` is a decimal string, and a `Side` is a *word*: the name of an enum value. Fields that are None or
false are left out. The constants below are the kinds of fields.
"""

from enum import IntEnum
from types import NoneType, UnionType
from typing import TYPE_CHECKING, Annotated, Final, Union, final, get_args, get_origin

from raftbook.vocabulary.commands import COMMAND_CLASSES
from raftbook.vocabulary.events import EVENT_CLASSES, OrderState
from raftbook.vocabulary.fields import Items, Nested, Orders, Text, Unit, hints_of
from raftbook.vocabulary.records import RECORDS
from raftbook.vocabulary.types import Number, Reason, SelfTradePrevention

if TYPE_CHECKING:
    from collections.abc import Mapping

    from mypy_extensions import i64

INTEGER: Final = 1
PRICE: Final = 2
QUANTITY: Final = 3
PEAK: Final = 4
NOTIONAL: Final = 5
PERCENT: Final = 6
FILLED: Final = 7
"""The filled quantity of an order."""
AVERAGED: Final = 8
"""The notional of an order. If the order has traded, its JSON is followed by the average price."""
TEXT: Final = 9
ESCAPED: Final = 10
"""Text without control characters. `"` and `\\` need an escape."""
SYMBOL: Final = 11
FLAG: Final = 12
TEXTS: Final = 13
INLINE: Final = 14
"""A record inside an event. Its fields are flattened into the event, except a symbol that the event already has."""
ORDER: Final = 15
"""An order, as a nested object."""
COMMAND: Final = 16
"""The refused command."""
NUMBER: Final = 17
"""A decimal number, stored as a mantissa and a count of decimals. It may be negative."""
FEE: Final = 18
"""A fee rate in percent. It may be negative."""

# The next four kinds are used only for the fields of commands.
ANY_INTEGER: Final = 19
"""An integer that may be negative, or have more than 63 bits."""
NOT_AFTER: Final = 20
DETAIL: Final = 21
"""Text that may need any escape."""

ORDERS: Final = 22
"""The orders of an order list."""

JOINED: Final = 23
"""An enum field whose JSON is part of the preceding enum field's precomputed text."""

BOUND: Final = 24
"""A tick size, floor price or cap price. Unlike other prices, it is not relative to a floor. It may be negative."""
ITEMS: Final = 25
"""An array, such as the phases of a schedule or the answers of a question."""
LINES: Final = 26
"""A text that may have line feeds and tabs."""

NESTED: Final = 27
"""A record as a nested object, or an array of such records."""
HIDDEN: Final = 28
"""The result of a node's search for a reference, or a digest of terms. Neither means anything to a client."""

WORD: Final = 32
"""The base of the kinds for words: a field of kind WORD + n takes its texts from `WORDS[n]`."""

QUOTED: Final = (PRICE, QUANTITY, PEAK, NOTIONAL, PERCENT, FILLED, AVERAGED, TEXT, ESCAPED, SYMBOL, NUMBER, FEE, BOUND)

_UNITS: Final = {
    Unit.PRICE: PRICE,
    Unit.TICK: BOUND,
    Unit.BOUND: BOUND,
    Unit.QUANTITY: QUANTITY,
    Unit.PEAK: PEAK,
    Unit.NOTIONAL: NOTIONAL,
    Unit.PERCENT: PERCENT,
    Unit.FEE: FEE,
}

_OF_TRADES: Final = {"filled_quantity": FILLED, "notional": AVERAGED}
_LOG_INDEX: Final = b',"log_index":'

WORDS: Final[list[list[bytes]]] = []
"""For each enum field: the JSON of the field's name and value, indexed by the value's number.

Adjacent enum fields that are always present share one list of combined texts. An index into that list has three bits
for each field's value.
"""


@final
class Shape:
    """Says how to write the fields of a class as JSON.

    `names` has the text before each value, such as `,"name":`, with the opening quote if the value has one. `kinds` has
    a code for each value's type.
    """

    __slots__ = ("kinds", "names", "place_index", "second")

    def __init__(self, names: list[bytes], kinds: bytes, second: Shape | None) -> None:
        self.names = names
        self.kinds = kinds
        self.second = second
        """The shape of the record that is nested in this event, such as an order. None if there is no such record."""
        self.place_index: i64 = names.index(_LOG_INDEX) if _LOG_INDEX in names else 0
        """The index of the field `log_index`. The timestamp follows it."""


def _kind(name: str, hint: object, integer: int) -> int:
    """Returns the kind of a field from its type hint. `integer` is the kind to use for a plain integer."""
    if name in ("searched_index", "found_terms", "terms"):
        return HIDDEN
    optional = False
    if get_origin(hint) in (Union, UnionType):
        parts = [part for part in get_args(hint) if part is not NoneType]
        if len(parts) > 1:
            return COMMAND
        hint, optional = parts[0], True
    if get_origin(hint) is Annotated:
        hint, declared, *_ = get_args(hint)
        if isinstance(declared, Unit):
            return _OF_TRADES.get(name) or _UNITS[declared]
        if isinstance(declared, Items):
            return ITEMS
        if isinstance(declared, Nested):
            return NESTED
        if isinstance(declared, Orders):
            return ORDERS
        if isinstance(declared, Text) and declared.pattern.search('"\\'):
            return LINES if declared.allows("\n") else ESCAPED
    if hint is str:
        return {"detail": DETAIL, "symbol": SYMBOL}.get(name, TEXT)
    if hint is Reason:
        return TEXT
    if hint is int:
        return NOT_AFTER if name == "not_after" else integer
    if hint is bool:
        return FLAG
    if hint is Number:
        return NUMBER
    if hint is OrderState:
        return ORDER if optional else INLINE
    if hint in RECORDS:
        return INLINE
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return _words(name, hint, hides_none=hint is SelfTradePrevention and not optional)
    assert get_origin(hint) is tuple, f"{name}: no JSON for {hint}"
    return TEXTS


def _words(name: str, enum: type[IntEnum], *, hides_none: bool) -> int:
    """Adds an enum field's JSON texts to WORDS, and returns the field's kind.

    With `hides_none`, the self-trade prevention mode `none` is left out of the JSON. Records leave it out, but commands
    show it.
    """
    words = {int(member): member.name.lower() for member in enum}
    if hides_none:
        del words[int(SelfTradePrevention.NONE)]
    texts = [f',"{name}":"{words[n]}"'.encode() if n in words else b"" for n in range(max(8, max(words) + 1))]
    WORDS.append(texts)
    return WORD + len(WORDS) - 1


def _join_words(kinds: list[int], hints: list[object]) -> None:
    """Merges adjacent enum fields that are always present, so that one precomputed text covers them."""
    for at in range(len(kinds) - 2, 0, -1):
        if all(kinds[place] >= WORD and isinstance(hints[place], type) for place in (at, at + 1)):
            first, second = WORDS[kinds[at] - WORD], WORDS[kinds[at + 1] - WORD]
            assert len(first) == 8, "three bits are enough for its number"
            WORDS.append([one + other for one in first for other in second])
            kinds[at], kinds[at + 1] = WORD + len(WORDS) - 1, JOINED


def _shape_of(kind: type, names: Mapping[str, str], integer: int) -> Shape:
    hints = {names.get(name, name): hint for name, hint in hints_of(kind).items()}
    kinds = [_kind(name, hint, integer) for name, hint in hints.items()]
    _join_words(kinds, list(hints.values()))
    second = next((hint for hint, number in zip(hints.values(), kinds, strict=True) if number == INLINE), None)
    return Shape(
        [
            f',"{name}":{chr(34) if number in QUOTED else ""}'.encode()
            for name, number in zip(hints, kinds, strict=True)
        ],
        bytes([*kinds, 0]),
        SHAPES[second] if isinstance(second, type) else None,
    )


SHAPES: Final[dict[type, Shape]] = {}
for _record in (OrderState, *RECORDS, *dict.fromkeys(EVENT_CLASSES)):
    SHAPES[_record] = _shape_of(_record, {"kind": "event"}, INTEGER)

EVENT_SHAPES: Final = [SHAPES[kind] for kind in EVENT_CLASSES]
"""The shapes of events, indexed by the number of their kind."""

COMMAND_SHAPES: Final = [_shape_of(kind, {"status": "requested_status"}, ANY_INTEGER) for kind in COMMAND_CLASSES]
"""The shapes of commands, indexed by type number. `status` is renamed, since a refusal has its own `status`."""
