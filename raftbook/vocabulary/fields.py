"""The kinds of fields that commands, records and events have. Each is declared once, with its range and description.

Everything else about a field follows from its type: its form in the log and in JSON, the checks, the error messages and
the JSON Schema. For example, this declares an optional price of a command:

    price: Annotated[Number, Amount("The limit price, a multiple of the tick size.", "100.25")] | None
"""

import re
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from functools import cache
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Final,
    NamedTuple,
    TypeAlias,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from msgspec import Meta, ValidationError, convert

from raftbook.vocabulary.types import (
    ADDRESS_PATTERN,
    ALL_ACCOUNTS,
    CLIENT_LIST_ID_PATTERN,
    CLIENT_ORDER_ID_PATTERN,
    DAY_S,
    IDENTIFIER_PATTERN,
    INVITATION_PATTERN,
    KEY_ID_PATTERN,
    KEY_NAME_PATTERN,
    LONG_REFERENCE_PATTERN,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_ACCOUNTS_OF_KEY,
    MOST_ANSWERS,
    MOST_CANCEL_AFTER_S,
    MOST_LIST_ORDERS,
    NODE_ID_PATTERN,
    NOTE_PATTERN,
    ORIGIN_PATTERN,
    PUBLIC_KEY_PATTERN,
    REACHABLE_ADDRESS_PATTERN,
    SYMBOL_PATTERN,
    TIME_ZONE_PATTERN,
    TITLE_PATTERN,
    VENUE_LEVEL,
    TradingStatus,
    Weekday,
)

# --- In commands -----------------------------------------------------------------------------------------------------


class Text(NamedTuple):
    """A text field. For error messages, `allowed` describes `pattern` in words, and `noun` names such a text."""

    pattern: re.Pattern[str]
    allowed: str
    example: str
    noun: str = ""
    expected: str = ""
    """Describes a valid JSON value in error messages. If empty, they say "a string of" followed by `allowed`."""
    at_level_1: Text | None = None
    """A stricter rule for the log at feature level 1, if there is one."""
    in_json: re.Pattern[str] | None = None
    """Another pattern for JSON, if there is one."""
    most_bytes: int = 0
    """The size limit in UTF-8 bytes, for a pattern that allows more than ASCII."""
    at_level_6: Text | None = None
    """A stricter rule for the log up to feature level 6, if there is one."""

    def allows(self, text: str) -> bool:
        return self.pattern.fullmatch(text) is not None and not 0 < self.most_bytes < len(text.encode())


class Whole(NamedTuple):
    """An integer. `unit` says what it counts."""

    lowest: int
    highest: int = MAX_INTEGER
    unit: str = ""


ANY_NUMBER: Final = -MAX_INTEGER


class Amount(NamedTuple):
    """An exact decimal number (types.Number). It must be positive, unless `lowest` is 0 or ANY_NUMBER."""

    description: str
    example: str
    lowest: int = 1
    unit: str = "a decimal number"
    is_price: bool = False
    """Marks an order's price. From VENUE_LEVEL on, the log allows any number here, because contracts need that."""

    def lowest_at(self, feature_level: int) -> int:
        return ANY_NUMBER if self.is_price and feature_level >= VENUE_LEVEL else self.lowest


class Word:
    """An enum field that allows these members. The log stores the member's number, and JSON its label.

    `fault` is the error for any other member in the log. `at_level_3` is a stricter rule up to feature level 3.
    """

    __slots__ = ("at_level_3", "fault", "labels", "members")

    def __init__(self, members: Iterable[Any], fault: str = "", at_level_3: Word | None = None) -> None:
        self.at_level_3 = at_level_3
        self.members: tuple[Any, ...] = tuple(members)
        self.labels: dict[str, Any] = {member.label: member for member in self.members}
        self.fault = fault


class Flag(NamedTuple):
    """True or false.

    `is_true_or_unset` marks a flag that was added later. False is then stored as no value. So a command that does not
    set the flag keeps its bytes.
    """

    is_true_or_unset: bool = False


class Accounts(NamedTuple):
    """The accounts that an API key may use: in rising order, or ALL_ACCOUNTS alone."""


class Orders(NamedTuple):
    """The new orders of a list. Each has the symbol and the account of the list, and no `not_after`."""


class Nested(NamedTuple):
    """A record that declares its fields as a command does. With `most`, it is an array of 1 to `most` records."""

    record: Any
    noun: str
    most: int = 0


class Encoded(NamedTuple):
    """A nested command, encoded as in the log."""


class Items(NamedTuple):
    """An array of 1 to `most` values of the type `item`. `example` is one of them in JSON."""

    item: Any
    most: int
    noun: str
    example: str
    at_level_6: Items | None = None
    """A stricter rule for the log up to feature level 6, if there is one. The field is required at those levels."""

    @property
    def checked(self) -> Any:
        """The type with which msgspec checks the array."""
        array: Any = tuple
        return Annotated[array[self.item, ...], Meta(min_length=1, max_length=self.most)]

    def read(self, values: object) -> tuple[Any, ...]:
        """Converts and checks the plain values from the log. Raises ValueError."""
        try:
            items: tuple[Any, ...] = convert(values, self.checked)
        except ValidationError as error:
            raise ValueError(str(error)) from error
        return items


Kind: TypeAlias = Text | Whole | Amount | Word | Flag | Accounts | Orders | Nested | Encoded | Items


class Added(NamedTuple):
    """Marks a field that was added in a later release. `level` is the first feature level that has the field.

    In the field's annotation, this marker comes after the kind, such as Text. layouts.py says how records, events and
    rows store such a field.
    """

    level: int
    description: str = ""
    """The field's description for OpenAPI and the command line. An Amount has its own."""
    is_paired: bool = False
    """Whether the field is stored, even if None, whenever the field before it is set.

    NodeRecord's format needs this.
    """


def schema(kind: Kind) -> Meta:
    """The JSON Schema of a Text, Word, Whole or Accounts. msgspec does not check values against it."""
    if isinstance(kind, Text):
        pattern = kind.in_json or kind.pattern
        return Meta(extra_json_schema={"pattern": pattern_of(pattern.pattern), "examples": [kind.example]})
    if isinstance(kind, Word):
        return Meta(extra_json_schema={"enum": list(kind.labels)})
    if isinstance(kind, Whole):
        bounds: dict[str, object] = {"minimum": kind.lowest, "maximum": kind.highest}
        return Meta(extra_json_schema=bounds | ({"description": f"{kind.unit.capitalize()}."} if kind.unit else {}))
    assert isinstance(kind, Accounts), kind
    account = {"type": "string", "pattern": pattern_of(IDENTIFIER_PATTERN.pattern)}
    several = {"items": account, "maxItems": MOST_ACCOUNTS_OF_KEY, "uniqueItems": True}
    every = {"items": {"const": ALL_ACCOUNTS}, "maxItems": 1}
    return Meta(extra_json_schema={"allOf": [{"anyOf": [every, several]}]})  # A bare `anyOf` would hide the type.


def pattern_of(full_match: str) -> str:
    """Converts a pattern for Python's `fullmatch` into a JSON Schema pattern."""
    return f"^{full_match}$"


_IDENTIFIER: Final = "1 to 36 of A-Z a-z 0-9 . _ : -"
_SYMBOL: Final = Text(SYMBOL_PATTERN, "1 to 24 of A-Z a-z 0-9 . _ -", "ACME", "symbol")
_ACCOUNT: Final = Text(IDENTIFIER_PATTERN, _IDENTIFIER, "alice", "identifier")
_CLIENT_ORDER_ID: Final = Text(
    CLIENT_ORDER_ID_PATTERN,
    "1 to 64 printable ASCII characters without spaces",
    "a1",
    "identifier",
    at_level_1=_ACCOUNT,
)
_CLIENT_LIST_ID: Final = Text(
    CLIENT_LIST_ID_PATTERN, "1 to 62 printable ASCII characters without spaces", "b1", "identifier"
)
LABEL: Final = Text(CLIENT_ORDER_ID_PATTERN, "1 to 64 printable ASCII characters without spaces", "grid", "label")
_KEY_ID: Final = Text(KEY_ID_PATTERN, "8 to 32 of a-z 0-9", "k3m9x2p7")
_KEY_NAME: Final = Text(KEY_NAME_PATTERN, "1 to 64 of A-Z a-z 0-9 . _ : @ -", "alice@desk-1")
_PUBLIC_KEY: Final = Text(
    PUBLIC_KEY_PATTERN,
    "32 bytes as base64url without padding",
    "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo",
    expected="43 characters: the 32 bytes of an Ed25519 public key as base64url without padding",
)
_NODE_ID: Final = Text(NODE_ID_PATTERN, "1 to 32 of a-z 0-9 -, starting with a letter or digit", "n4")
_ADDRESS: Final = Text(
    ADDRESS_PATTERN,
    "HOST:PORT",
    "10.0.0.4:7101",
    expected='HOST:PORT with a port from 1 to 65535, such as "10.0.0.4:7101" or "[::1]:7101"',
    in_json=REACHABLE_ADDRESS_PATTERN,
)
_ASSET: Final = Text(SYMBOL_PATTERN, "1 to 24 of A-Z a-z 0-9 . _ -", "USD", "asset")
_REFERENCE: Final = Text(
    CLIENT_ORDER_ID_PATTERN,
    "1 to 64 printable ASCII characters without spaces",
    "w1",
    "reference",
    expected='1 to 255 printable ASCII characters without spaces, such as "w1"',
    in_json=LONG_REFERENCE_PATTERN,
)
_INVITATION: Final = Text(INVITATION_PATTERN, "16 of 0-9 a-f", "3f9c2a7be01d4468")
_ORIGIN: Final = Text(ORIGIN_PATTERN, "1 to 64 of A-Z a-z 0-9 . _ : -", "n1.3")
TITLE: Final = Text(
    TITLE_PATTERN, "1 to 200 bytes without control characters", "Will it rain on 1 May?", "title", most_bytes=200
)
_EXPLANATION: Final = TITLE._replace(example="The price was mistyped.", noun="explanation")
_QUESTION: Final = _SYMBOL._replace(example="RACE", noun="name")
ANSWER: Final = _SYMBOL._replace(example="ANN", noun="name")
ANSWER_TEXT: Final = Text(
    re.compile(r"[^\x00-\x20\x7f-\x9f](?:[^\x00-\x1f\x7f-\x9f]{0,78}[^\x00-\x20\x7f-\x9f])?"),
    "1 to 80 characters, without control characters or spaces at the ends",
    "New York",
    "answer",
    at_level_6=ANSWER,
)
_RULES: Final = Text(
    re.compile(r"[^\x00-\x08\x0b-\x1f\x7f-\x9f]{1,3000}"),
    "1 to 3000 bytes without control characters, except line feeds and tabs",
    "The airport's weather report decides.",
    "text",
    most_bytes=3000,
)
_TIME_ZONE: Final = Text(
    TIME_ZONE_PATTERN,
    "1 to 64 of A-Z a-z 0-9 _ + - /",
    "Europe/Berlin",
    "time zone",
    'an IANA name, such as "Europe/Berlin"',
)
DURATION: Final = Whole(1, DAY_S, unit="seconds")
_POSITIVE: Final = Whole(1)
_INDEX: Final = Whole(0)
_DECIMALS: Final = Whole(0, MAX_DECIMALS)
_TIME: Final = Whole(0, unit="nanoseconds since the epoch")
_TIMEOUT: Final = Whole(0, MOST_CANCEL_AFTER_S, unit="seconds")

Symbol = Annotated[str, _SYMBOL, schema(_SYMBOL)]
Account = Annotated[str, _ACCOUNT, schema(_ACCOUNT)]
ClientOrderId = Annotated[str, _CLIENT_ORDER_ID, schema(_CLIENT_ORDER_ID)]
ClientListId = Annotated[str, _CLIENT_LIST_ID, schema(_CLIENT_LIST_ID)]
KeyId = Annotated[str, _KEY_ID, schema(_KEY_ID)]
KeyName = Annotated[str, _KEY_NAME, schema(_KEY_NAME)]
PublicKey = Annotated[str, _PUBLIC_KEY, schema(_PUBLIC_KEY)]
KeyAccounts = Annotated[tuple[str, ...], Accounts(), schema(Accounts())]
NodeId = Annotated[str, _NODE_ID, schema(_NODE_ID)]
Address = Annotated[str, _ADDRESS, schema(_ADDRESS)]
Invitation = Annotated[str, _INVITATION, schema(_INVITATION)]
Asset = Annotated[str, _ASSET, schema(_ASSET)]
Reference = Annotated[str, _REFERENCE, schema(_REFERENCE)]
Origin = Annotated[str, _ORIGIN, schema(_ORIGIN)]
Note = Annotated[str, Text(NOTE_PATTERN, "1 to 512 ASCII characters", "no such side")]
OrderId = Annotated[int, _POSITIVE, schema(_POSITIVE)]
Index = Annotated[int, _INDEX, schema(_INDEX)]
Count = Annotated[int, _POSITIVE, schema(_POSITIVE)]
Decimals = Annotated[int, _DECIMALS, schema(_DECIMALS)]
Time = Annotated[int, _TIME, schema(_TIME)]
Timeout = Annotated[int, _TIMEOUT, schema(_TIMEOUT)]
Title = Annotated[str, TITLE, schema(TITLE)]
Explanation = Annotated[str, _EXPLANATION, schema(_EXPLANATION)]
Question = Annotated[str, _QUESTION, schema(_QUESTION)]
Answer = Annotated[str, ANSWER, schema(ANSWER)]
AnswerText = Annotated[str, ANSWER_TEXT, schema(ANSWER_TEXT)]
Rules = Annotated[str, _RULES, schema(_RULES)]
TimeZone = Annotated[str, _TIME_ZONE, schema(_TIME_ZONE)]
Duration = Annotated[int, DURATION, schema(DURATION)]

PHASE_STATUS: Final = Word(
    (TradingStatus.TRADING, TradingStatus.CLOSED, TradingStatus.AUCTION),
    "status behind an uncross must be trading, closed or auction",
    Word((TradingStatus.TRADING, TradingStatus.CLOSED), "status behind an uncross must be trading or closed"),
)
"""The statuses that a phase of a schedule can have. An uncross leads to one of them too."""
StatusAfterAuction = Annotated[TradingStatus, PHASE_STATUS]

MOST_OFFSET_S: Final = 18 * 60 * 60
LAST_OFFSET_FROM_S: Final = 2**32 - 1
LAST_DAY: Final = 65_378
"""31 December 2148, in days since 1970. This and the two bounds above keep a schedule within a command's size limit."""


class Phase(NamedTuple):
    """From `at` seconds after local midnight on, an instrument has this status.

    `every_s` repeats an auction's uncross.
    """

    at: Annotated[int, Meta(ge=0, lt=DAY_S)]
    status: TradingStatus
    every_s: Annotated[int, Meta(ge=DURATION.lowest, le=DURATION.highest)] | None = None


class Offset(NamedTuple):
    """From `from_s` seconds since the epoch on, local time is `offset_s` ahead of UTC."""

    from_s: Annotated[int, Meta(ge=0, le=LAST_OFFSET_FROM_S)]
    offset_s: Annotated[int, Meta(ge=-MOST_OFFSET_S, le=MOST_OFFSET_S)]


DAYS: Final = Items(Weekday, len(Weekday), "days", '"mon"')
HOLIDAYS: Final = Items(Annotated[int, Meta(ge=0, le=LAST_DAY)], 64, "dates from 1970 to 2148", '"2027-03-26"')
"""The log stores each holiday as the number of days since 1 January 1970."""
PHASES: Final = Items(Phase, 16, "phases", '{"at": "09:00", "status": "trading"}')
OFFSETS: Final = Items(Offset, 48, "offsets", '{"from_s": 1806195600, "offset_s": 7200}')
ANSWERS: Final = Items(Annotated[str, Meta(pattern=rf"\A{SYMBOL_PATTERN.pattern}\Z")], MOST_ANSWERS, "names", '"ANN"')
ANSWER_TEXTS: Final = Items(
    Annotated[str, Meta(pattern=rf"\A{ANSWER_TEXT.pattern.pattern}\Z")], MOST_ANSWERS, "answers", '"New York"', ANSWERS
)

AnswerTexts = Annotated[tuple[str, ...], ANSWER_TEXTS]
Answers = Annotated[tuple[str, ...], ANSWERS]
Days = Annotated[tuple[Weekday, ...], DAYS]
Holidays = Annotated[tuple[int, ...], HOLIDAYS]
Phases = Annotated[tuple[Phase, ...], PHASES]
Offsets = Annotated[tuple[Offset, ...], OFFSETS]


class Field(NamedTuple):
    """One field of a command. `type` is the type of its value."""

    name: str
    kind: Kind
    is_optional: bool
    type: Any
    added: Added | None = None


@cache
def hints_of(record: type) -> Mapping[str, Any]:
    """Returns each field's declared type, by name. Cached, since it is slow and many modules call it at import."""
    return get_type_hints(record, include_extras=True)


def fields_of(command: type) -> tuple[Field, ...]:
    """The fields of a class of commands, in their order in the log."""
    return tuple(_field(command, name) for name in hints_of(command))


@cache
def _field(command: type, name: str) -> Field:
    hint, is_optional = without_none(hints_of(command)[name])
    kind, added = _kind_of(hint), added_in(hint)
    if added is not None and isinstance(kind, Flag):
        kind = Flag(is_true_or_unset=True)
    if added is not None and isinstance(kind, Text | Whole):
        hint = Annotated[hint, schema(kind)]
    return Field(name, kind, is_optional, hint, added)


def added_in(declared: Any) -> Added | None:
    """The `Added` in the type of a field. None if the field has none."""
    marks = getattr(without_none(declared)[0], "__metadata__", ())
    return next((mark for mark in marks if isinstance(mark, Added)), None)


def without_none(hint: Any) -> tuple[Any, bool]:
    """The type of a field's value, and whether the field may be None."""
    if get_origin(hint) not in (Union, UnionType):
        return hint, False
    only, *others = [part for part in get_args(hint) if part is not NoneType]
    return (hint, False) if others else (only, True)


def _kind_of(hint: Any) -> Kind:
    if get_origin(hint) is Annotated:
        kind: Kind = get_args(hint)[1]
        return kind
    return Flag() if hint is bool else Word(hint)


def alternatives(words: Iterable[str]) -> str:
    """Joins the words as `a, b or c`."""
    *first, last = words
    return f"{', '.join(first)} or {last}" if first else last


def expected(kind: Kind) -> str:
    """Describes a valid JSON value for such a field, for error messages."""
    if isinstance(kind, Text):
        return kind.expected or f"a string of {kind.allowed}"
    if isinstance(kind, Whole):
        highest = "2**63 - 1" if kind.highest == MAX_INTEGER else kind.highest
        return f"an integer from {kind.lowest} to {highest}{kind.unit and f', in {kind.unit}'}"
    if isinstance(kind, Amount):
        above = "" if kind.lowest < 0 else " above zero" if kind.lowest else " of zero or more"
        return f'{kind.unit}{above}, such as "{kind.example}"'
    if isinstance(kind, Word):
        return alternatives(kind.labels)
    if isinstance(kind, Flag):
        return "true or false"
    if isinstance(kind, Items):
        return f"an array of 1 to {kind.most} {kind.noun}, such as [{kind.example}]"
    if isinstance(kind, Nested):
        return f"an array of 1 to {kind.most} {kind.noun}" if kind.most else kind.noun
    if isinstance(kind, Orders):
        return f"an array of 2 or {MOST_LIST_ORDERS} orders"
    return f'an array of at most {MOST_ACCOUNTS_OF_KEY} accounts, or ["{ALL_ACCOUNTS}"] for all'


# --- In records and events -------------------------------------------------------------------------------------------


class Unit(Enum):
    """The unit of an integer field that JSON shows as a decimal string."""

    PRICE = auto()
    """10**-price_decimals. In a contract, it counts from the floor."""
    TICK = auto()
    """10**-price_decimals: a distance between prices."""
    BOUND = auto()
    """10**-price_decimals: the floor or the cap of a contract. It counts from zero, and may be negative."""
    QUANTITY = auto()
    """10**-quantity_decimals."""
    PEAK = auto()
    """A quantity that JSON shows only for iceberg orders, after their `display_quantity`."""
    NOTIONAL = auto()
    """10**-(price_decimals + quantity_decimals)."""
    PERCENT = auto()
    """Hundredths of a percent."""
    FEE = auto()
    """Ten-thousandths of a percent. It may be negative."""


Price = Annotated[int, Unit.PRICE]
TickSize = Annotated[int, Unit.TICK]
Bound = Annotated[int, Unit.BOUND]
Quantity = Annotated[int, Unit.QUANTITY]
Peak = Annotated[int, Unit.PEAK]
Notional = Annotated[int, Unit.NOTIONAL]
Percent = Annotated[int, Unit.PERCENT]
Fee = Annotated[int, Unit.FEE]
