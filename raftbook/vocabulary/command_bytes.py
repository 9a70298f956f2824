# Compiled with mypyc.
"""Encodes and decodes a command: canonical CBOR of `[1, type, field, …]`. fields.py defines each field's form.

Fields that were added later come after `not_after`. They are left out if none of them is set (FIELD_COUNTS), so
commands of older releases are still valid. A form that is longer than needed is refused.
"""

from functools import cache
from itertools import pairwise
from typing import Any, Final, cast, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from raftbook.vocabulary.cbor import ARRAY, NULL, UNSIGNED, decode_item, encode_item, load, write_head, write_item
from raftbook.vocabulary.commands import (
    COMMAND_CLASSES,
    FIRST_LEVELS,
    FIRST_SESSION_TYPE,
    FROZEN_FIELDS,
    NO_QUANTITY,
    SESSION_COMMANDS,
    TAIL,
    UNKNOWN_TYPE,
    AddQuestion,
    Capture,
    Command,
    CorrectQuestion,
    CreateKey,
    EditQuestion,
    Hold,
    LoggedCommand,
    Malformed,
    NewList,
    NewOrder,
    Release,
    ReplaceOrder,
    SessionCommand,
    SessionControl,
    SessionLogon,
    SessionRequest,
    SettleQuestion,
    TransferList,
    Uncross,
    field_counts,
)
from raftbook.vocabulary.fields import (
    Accounts,
    Amount,
    Encoded,
    Field,
    Flag,
    Items,
    Nested,
    Orders,
    Text,
    Whole,
    Word,
    fields_of,
)
from raftbook.vocabulary.key_bytes import after_mark
from raftbook.vocabulary.layouts import layout_of, stored
from raftbook.vocabulary.payment_bytes import read_payment
from raftbook.vocabulary.records import MONEY_AMOUNT, HoldRecord, Leg
from raftbook.vocabulary.stamp_bytes import (
    REFUSED,
    AdmissionRefusal,
    decode_refusal,
    decode_stamped,
    encode_stamp,
    is_stamped,
)
from raftbook.vocabulary.stamps import Stamped
from raftbook.vocabulary.types import (
    ALL_ACCOUNTS,
    ESCROW_LEVEL,
    FROM_HEADER,
    IDENTIFIER_PATTERN,
    LEDGER_LEVEL,
    LONG_COMMANDS_LEVEL,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_ACCOUNTS_OF_KEY,
    MOST_LIST_ORDERS,
    NEWEST_LEVEL,
    RETRIES_LEVEL,
    STOPS_LEVEL,
    VENUE_LEVEL,
    WORDING_LEVEL,
    LegType,
    Number,
    Role,
    TradingStatus,
    TransferType,
)

COMMAND_VERSION: Final = 1

MAX_COMMAND_BYTES: Final = 1024
"""The size limit of an encoded command. Every valid order list fits."""
_MAX_BYTES_WITHOUT_LISTS: Final = 512
MAX_QUESTION_BYTES: Final = 5_000
"""The size limit of a command that adds or edits a question, from WORDING_LEVEL on.

As JSON, it still fits a request.
"""
MAX_TRANSFER_LIST_BYTES: Final = 12_200
"""The size limit of a list of transfers. Every valid one fits."""
_MAX_BYTES_OF_PLAIN_LEGS: Final = 12_000
_TRANSFER_LIST: Final = encode_item(COMMAND_CLASSES.index(TransferList))
_LONG_TYPES: Final = [encode_item(COMMAND_CLASSES.index(kind)) for kind in [AddQuestion, EditQuestion]]
WITH_ANSWERS: Final[list[Any]] = [AddQuestion, SettleQuestion, CorrectQuestion]
"""The commands that contain answers. Below WORDING_LEVEL, an answer must be a name, not free text."""
WITH_RECORDS: Final[list[Any]] = [TransferList, Hold, Capture, Release]
"""The commands that contain legs or a hold. These have more fields from ESCROW_LEVEL on."""

_MAX_COMMAND_DEPTH: Final = 4
_NO_QUANTITY: Final = [0, 0]
COMMAND_FIELDS: Final = [() if kind is Malformed else fields_of(kind) for kind in COMMAND_CLASSES]
"""The fields of each command type, indexed by its number."""
_ORDER_FIELDS: Final = fields_of(NewOrder)
_AMOUNTS_AT: Final = [NewOrder._fields.index(name) for name in ("spend", "proceeds")]
_NEW_LIST: Final[i64] = COMMAND_CLASSES.index(NewList)


@final
class _Form:
    """A command type's number, and the field counts that its encoding may have, in ascending order."""

    __slots__ = ("counts", "nested_at", "number")

    def __init__(self, number: int, counts: list[int]) -> None:
        self.number = number
        self.counts = counts
        nested = [at for at, field in enumerate(COMMAND_FIELDS[number]) if isinstance(field.kind, Nested)]
        self.nested_at: i64 = nested[0] if nested else -1
        """The index of the field with legs or a hold, or -1."""

    def count_of(self, fields: tuple[Any, ...]) -> i64:
        least: i64 = self.counts[0]
        count: i64 = len(fields)
        while count > least and fields[count - 1] is None:
            count -= 1
        for possible in self.counts:
            if possible >= count:
                return possible
        return count


_FORMS: Final = {kind: _Form(number, [*field_counts(kind)]) for number, kind in enumerate(COMMAND_CLASSES)}


def field_count(command: Command) -> int:
    """Returns the number of fields in the command's encoding. Fields added later count only if one is set."""
    return _FORMS[type(command)].count_of(command)


def with_short_orders(command: NewList) -> tuple[Any, ...]:
    """Returns a list's fields for encoding. Each order is cut to the field count that it would have alone."""
    orders: list[tuple[Any, ...]] = [*command.orders]
    short = [order[: _FORMS[NewOrder].count_of(order)] for order in orders]
    fields: tuple[Any, ...] = command
    return (*fields[:4], short, *fields[5 : field_count(command)])


def with_short_records(command: Command) -> tuple[Any, ...]:
    """Returns a command's fields for encoding. Its legs, or its hold, lack the later fields that are unset."""
    fields: tuple[Any, ...] = command
    at = _FORMS[type(command)].nested_at
    return fields if at < 0 or fields[at] is None else (*fields[:at], stored(fields[at]), *fields[at + 1 :])


def encode_command(command: Command, default_not_after: int | None = None) -> bytes:
    """Canonical CBOR of a command whose fields have the right types and ranges. O(size).

    `default_not_after` is used if the command has no `not_after`. A Malformed must not be passed.
    """
    form = _FORMS[type(command)]
    assert form.number > 0, "a Malformed has no encoding"
    fields: tuple[Any, ...] = command
    if form.number == _NEW_LIST:
        fields = with_short_orders(cast("NewList", command))
    elif form.nested_at >= 0:
        fields = with_short_records(command)
    count = form.count_of(fields)
    not_after_at: i64 = form.counts[0] - 1
    out = BytesWriter()
    write_head(out, ARRAY, 2 + count)
    out.append(COMMAND_VERSION)
    write_head(out, UNSIGNED, form.number)
    for index in range(count):
        field: object = fields[index]
        write_item(out, default_not_after if field is None and index == not_after_at else field)
    return out.getvalue()


def decode_command(raw: bytes, feature_level: int = NEWEST_LEVEL) -> Command:
    """Decodes a command, or returns a Malformed with a fixed text that says what is wrong. Never raises. O(size).

    `encode_command(decode_command(raw)) == raw` for every result that is not Malformed. At a lower `feature_level`, it
    decodes the bytes as releases of that level did.
    """
    payment: Command | None = read_payment(raw, COMMAND_VERSION) if feature_level >= LEDGER_LEVEL else None
    return decode_any(raw, feature_level) if payment is None else payment


def decode_any(raw: bytes, feature_level: int) -> Command:
    """As `decode_command`, without the shortcut for payments."""
    most_bytes = MAX_COMMAND_BYTES if feature_level >= LONG_COMMANDS_LEVEL else _MAX_BYTES_WITHOUT_LISTS
    if len(raw) > most_bytes and feature_level >= WORDING_LEVEL and raw[2:4] in _LONG_TYPES:
        most_bytes = MAX_QUESTION_BYTES
    if len(raw) > most_bytes and feature_level >= LEDGER_LEVEL and raw[2:4] == _TRANSFER_LIST:
        most_bytes = MAX_TRANSFER_LIST_BYTES if feature_level >= ESCROW_LEVEL else _MAX_BYTES_OF_PLAIN_LEGS
    if len(raw) > most_bytes:
        return Malformed(f"longer than {most_bytes} bytes")
    try:
        items = load(raw, _MAX_COMMAND_DEPTH)
    except Exception:  # noqa: BLE001 - cbor2 may raise anything on arbitrary bytes.
        return Malformed("not CBOR, or CBOR with tags, indefinite lengths or deep nesting")
    if type(items) is not list or len(items) < 2:
        return Malformed("not an array of version, type and fields")
    version, number, *values = items
    if type(version) is not int or version != COMMAND_VERSION:
        return Malformed("unknown version")
    if type(number) is not int or not 0 < number < len(COMMAND_CLASSES):
        return UNKNOWN_TYPE
    fields = COMMAND_FIELDS[number]
    kind = COMMAND_CLASSES[number]
    fault = fault_of_form(kind, len(values), feature_level)
    if fault is not None:
        return fault
    try:
        read: list[Any] = [
            _read(field, value, values, feature_level) for field, value in zip(fields, values, strict=False)
        ]
    except _InvalidFieldError as error:
        return Malformed(str(error))
    command = kind(*read)
    if encode_command(command) != raw:
        return Malformed("not canonical, or bytes after the end")
    return command


_SESSION_CLASSES: Final[list[Any]] = [*SESSION_COMMANDS.values()]
_SESSION_TYPES: Final = {kind: number for number, kind in enumerate(_SESSION_CLASSES, FIRST_SESSION_TYPE)}
_SESSION_FIELDS: Final = [fields_of(kind) for kind in _SESSION_CLASSES]
REQUEST_HEAD: Final = encode_item([COMMAND_VERSION, _SESSION_TYPES[SessionRequest], *SessionRequest._fields])[:4]
"""The first bytes of every encoded SessionRequest."""
CONTROL_TYPE: Final = _SESSION_TYPES[SessionControl]
_ONE_BYTE_FOLLOWS: Final = 0x18
"""The first byte of an integer from 24 to 255."""


def encode_logged(command: LoggedCommand) -> bytes:
    """As `encode_command`, but also for stamped commands and session commands. Session commands store every field."""
    if isinstance(command, Stamped):
        return encode_stamp(*command.stamp) + command.content
    fields: Any = command
    number = _SESSION_TYPES.get(type(command))
    return encode_command(fields) if number is None else encode_item([COMMAND_VERSION, number, *fields])


def encode_step(step: SessionCommand, request: Command | None, not_after: int) -> bytes:
    """Encodes a session command. `request`, if given, becomes the inner command of a SessionRequest.

    `not_after` is the time limit for that inner command, or for a logon.
    """
    if request is None:
        return encode_logged(step._replace(not_after=not_after) if isinstance(step, SessionLogon) else step)
    fields: tuple[Any, ...] = step
    out = BytesWriter()
    out.write(REQUEST_HEAD)
    for at in range(3):
        write_head(out, UNSIGNED, fields[at])
    write_item(out, encode_command(request, not_after))
    for at in range(4, len(fields)):  # Use an index, since slicing a NamedTuple is slow.
        field: object = fields[at]
        if field is None:
            out.append(NULL)
        else:
            write_item(out, field)
    return out.getvalue()


def is_of_session(raw: bytes, begin: i64, end: i64) -> bool:
    """Whether the encoded command in `raw[begin:end]` has the type of a session command."""
    if end - begin < 4 or raw[begin + 1] != COMMAND_VERSION or raw[begin + 2] != _ONE_BYTE_FOLLOWS:
        return False
    return ARRAY + 2 <= raw[begin] < ARRAY + 24 and 0 <= raw[begin + 3] - FIRST_SESSION_TYPE < len(_SESSION_CLASSES)


def decode_logged(raw: bytes) -> LoggedCommand:
    """As `decode_command`, but also for stamped and session commands. Use it for the log, never for client input.

    It leaves out the key's mark, which changes no result.
    """
    raw = raw[after_mark(raw, 0, len(raw)) :]
    return decode_stamped(raw) if is_stamped(raw, 0, len(raw)) else _decode_unstamped(raw)


def without_stamp(command: LoggedCommand | AdmissionRefusal) -> Command | SessionCommand | AdmissionRefusal:
    """Returns the content of a stamped command, and any other command as it is. Never raises."""
    if not isinstance(command, Stamped):
        return command
    return decode_refusal(command.content) if command.content[0] == REFUSED else _decode_unstamped(command.content)


def _decode_unstamped(raw: bytes) -> Command | SessionCommand:
    return decode_of_session(raw) if is_of_session(raw, 0, len(raw)) else decode_command(raw)


def decode_of_session(raw: bytes) -> SessionCommand | Malformed:
    """Decodes bytes for which `is_of_session` holds. The command in a request stays encoded. Never raises. O(size)."""
    if len(raw) > MAX_COMMAND_BYTES:
        return Malformed(f"longer than {MAX_COMMAND_BYTES} bytes")
    try:
        items = cast("list[object]", decode_item(raw))
    except ValueError:
        return Malformed("not canonical, or bytes after the end")
    place = raw[3] - FIRST_SESSION_TYPE
    fields, values = _SESSION_FIELDS[place], items[2:]
    if len(values) != len(fields):
        return Malformed("wrong number of fields for this command type")
    try:
        for at, value in enumerate(values):
            field = fields[at]
            if value is not None or not field.is_optional:
                values[at] = _read_value(field, value, values, NEWEST_LEVEL, field.is_optional)
    except _InvalidFieldError as error:
        return Malformed(str(error))
    command: SessionCommand = _SESSION_CLASSES[place](*values)
    return command


def fault_of_form(kind: type[Command], count: int, feature_level: int) -> Malformed | None:
    """Returns a Malformed if this feature level lacks the command type or this number of fields, or else None."""
    if feature_level < FIRST_LEVELS.get(kind, 1):
        return UNKNOWN_TYPE
    if count not in field_counts(kind, feature_level):
        return Malformed("wrong number of fields for this command type")
    return None


def fault_of_tail(order: Command) -> Malformed | None:
    """Returns a Malformed if the new order's tail has an invalid value, or else None. The types must be right."""
    fields: tuple[Any, ...] = order
    for field, value in zip(TAIL, fields[FROZEN_FIELDS:], strict=True):
        as_decoded = list(value) if isinstance(value, tuple) else getattr(value, "value", value)
        try:
            _read(field, as_decoded, [], NEWEST_LEVEL)
        except _InvalidFieldError as error:
            return Malformed(str(error))
    return None


def at_level(command: Command, feature_level: int) -> Command:
    """Returns the command as a node logs it at this feature level, which may lack one of these optional fields.

    `legacy_rules` asks for the only rules that older levels have. A header must not make a replace fail there.
    """
    if feature_level < RETRIES_LEVEL and isinstance(command, ReplaceOrder):
        return command._replace(replace_id=None) if (command.replace_id or "").startswith(FROM_HEADER) else command
    if feature_level < STOPS_LEVEL and isinstance(command, NewList):
        return command._replace(legacy_rules=None)
    return command


def first_level(command: Command) -> int:
    """Returns the lowest feature level that accepts this command."""
    if type(command) in WITH_ANSWERS and type(decode_command(encode_command(command), WORDING_LEVEL - 1)) is Malformed:
        return WORDING_LEVEL
    if isinstance(command, CreateKey) and command.role is Role.MONEY:
        return LEDGER_LEVEL
    if isinstance(command, TransferList) and not all(leg.is_plain for leg in command.legs):
        return ESCROW_LEVEL
    least = max(FIRST_LEVELS.get(type(command), 1), VENUE_LEVEL if _has_value_of_venue(command) else 1)
    for level in range(NEWEST_LEVEL, max(2, least), -1):
        if field_count(command) not in field_counts(type(command), level - 1):
            return level
    name = getattr(command, "client_order_id", None)
    if name is not None and IDENTIFIER_PATTERN.fullmatch(name) is None:
        return max(2, least)
    return least


def _has_value_of_venue(command: Command) -> bool:
    """Whether the command has a price or a status that is allowed only from VENUE_LEVEL on."""
    for name in ("price", "stop_price"):
        price: Any = getattr(command, name, None)
        if price is not None and price[0] <= 0:
            return True
    status: Any = getattr(command, "status", None)
    return status is TradingStatus.ENDED or (status is TradingStatus.AUCTION and isinstance(command, Uncross))


class _InvalidFieldError(Exception):
    """An invalid field. The message becomes `Malformed.detail`, which the digest covers, so it must never change."""


def _read(field: Field, value: object, values: list[object], feature_level: int) -> object:
    name, is_optional = field.name, field.is_optional
    if name == "order_id":
        # `values` begins with account, order_id and client_order_id.
        if (value is None) == (values[2] is None):
            raise _InvalidFieldError("exactly one of order_id and client_order_id must name the order")
        is_optional = is_optional and value is None
    if name == "quantity" and (amount := _amount_in(values)):
        if value != _NO_QUANTITY:
            raise _InvalidFieldError(f"quantity must be [0, 0] in an order with {amount}")
        return NO_QUANTITY
    kind = field.kind
    if feature_level < WORDING_LEVEL and isinstance(kind, Items) and kind.at_level_6 is not None:
        return _read_items(name, kind.at_level_6, value)
    if value is None and is_optional:
        return None
    return _read_value(field, value, values, feature_level, is_optional)


def _read_value(field: Field, value: object, values: list[object], feature_level: int, is_optional: bool) -> object:
    name, kind = field.name, field.kind
    if isinstance(kind, Whole):
        if type(value) is not int or not kind.lowest <= value <= kind.highest:
            highest = "2**63 - 1" if kind.highest == MAX_INTEGER else str(kind.highest)
            or_null = "null or " if is_optional else ""
            raise _InvalidFieldError(f"{name} must be {or_null}an integer from {kind.lowest} to {highest}")
        return value
    if isinstance(kind, Text):
        if feature_level == 1 and kind.at_level_1 is not None:
            kind = kind.at_level_1
        if feature_level < WORDING_LEVEL and kind.at_level_6 is not None:
            kind = kind.at_level_6
        if type(value) is not str or not kind.allows(value):
            raise _InvalidFieldError(f"{name} must be {kind.allowed}")
        return value
    if isinstance(kind, Items):
        return _read_items(name, kind, value)
    if isinstance(kind, Encoded):
        if type(value) is not bytes:
            raise _InvalidFieldError(f"{name} must be bytes")
        return value
    if isinstance(kind, Word):
        return _read_word(name, kind, value, feature_level)
    if isinstance(kind, Amount):
        return _read_number(name, kind.lowest_at(feature_level), value)
    if isinstance(kind, Flag):
        if kind.is_true_or_unset and value is not True:
            raise _InvalidFieldError(f"{name} must be null or true")
        if type(value) is not bool:
            raise _InvalidFieldError(f"{name} must be true or false")
        return value
    if isinstance(kind, Nested):
        return _read_nested(name, kind, value, feature_level)
    if isinstance(kind, Orders):
        return _read_orders(value, values, feature_level)
    assert isinstance(kind, Accounts)
    return _read_accounts(value)


def _amount_in(values: list[object]) -> str:
    """Returns "spend" or "proceeds" if the new order has that field instead of a quantity, or else ""."""
    for at in _AMOUNTS_AT:
        if len(values) == at + 1 or (len(values) > at and values[at] is not None):
            return _ORDER_FIELDS[at].name
    return ""


def _read_orders(items: object, of_list: list[object], feature_level: int) -> tuple[NewOrder, ...]:
    """Reads a list's orders. Each may have the quantity [0, 0]. `of_list` begins with the symbol and the account."""
    if type(items) is not list or not 0 < len(items) <= MOST_LIST_ORDERS:
        raise _InvalidFieldError(f"orders must be an array of at most {MOST_LIST_ORDERS} orders")
    orders = []
    for values in items:
        if type(values) is not list or len(values) not in field_counts(NewOrder, feature_level):
            raise _InvalidFieldError("wrong number of fields for an order of a list")
        read: list[Any] = []
        for field, value in zip(_ORDER_FIELDS, values, strict=False):
            has_none = field.name == "quantity" and value == _NO_QUANTITY
            read.append(NO_QUANTITY if has_none else _read(field, value, values, feature_level))
        order = NewOrder(*read)
        if not belongs_to_list(order, of_list[0], of_list[1]):
            raise _InvalidFieldError(NOT_OF_ITS_LIST)
        orders.append(order)
    return tuple(orders)


def _read_nested(name: str, kind: Nested, value: object, feature_level: int) -> object:
    items = value if kind.most else [value]
    if type(items) is not list or not 0 < len(items) <= max(1, kind.most):
        raise _InvalidFieldError(f"{name} must be an array of 1 to {kind.most} {kind.noun}")
    fields = (_NESTED_FIELDS if feature_level >= ESCROW_LEVEL else _NESTED_AT_LEVEL_9)[kind.record]
    least, records = layout_of(kind.record).least, []
    for values in items:
        if type(values) is not list or not least <= len(values) <= len(fields):
            raise _InvalidFieldError(f"wrong number of fields in {name}")
        record = kind.record(*[_read(fields[at], values[at], [], NEWEST_LEVEL) for at in range(len(values))])
        if kind.record is Leg:
            record = record._replace(op=LegType(record.op))
            if (fault := fault_of_leg(record)) is not None:
                raise _InvalidFieldError(fault[1])
        records.append(record)
    return tuple(records) if kind.most else records[0]


def fault_of_leg(leg: Leg) -> tuple[str, str] | None:
    """Returns a field that does not fit the leg's `op`, and the reason. Returns None for a valid leg."""
    needed, allowed = FIELDS_OF_LEGS[leg.op]
    for name, value in zip(Leg._fields[2:], leg[2:], strict=True):
        if name in needed if value is None else name not in needed and name not in allowed:
            if name == "to_account" and leg.op <= LegType.TRANSFER:
                return name, ONLY_TRANSFERS_PAY
            return name, f"a leg with the op {leg.op.label} {'needs' if value is None else 'takes no'} {name}"
    if leg.op is LegType.CAPTURE and leg.amount is not None and leg.amount.mantissa == 0:
        return "amount", "the amount of a capture must be above 0; to pay nothing, release the hold"
    if leg.keep_rest and leg.amount is None:
        return "amount", "a capture with keep_rest needs the amount to pay"
    return None


def _plain_leg_fields() -> tuple[Field, ...]:
    op, account, asset, amount, to_account = fields_of(Leg)[:5]
    required = asset._replace(is_optional=False), amount._replace(is_optional=False, kind=MONEY_AMOUNT)
    return op._replace(kind=Word(TransferType)), account, *required, to_account


FIELDS_OF_LEGS: Final[dict[LegType, tuple[list[str], list[str]]]] = {
    LegType.DEPOSIT: (["asset", "amount"], []),
    LegType.WITHDRAW: (["asset", "amount"], []),
    LegType.TRANSFER: (["asset", "amount", "to_account"], []),
    LegType.CAPTURE: (["hold"], ["amount", "keep_rest"]),
    LegType.RELEASE: (["hold"], []),
    LegType.EXTEND: (["hold", "expire_time"], []),
}
"""The fields that each leg needs, and those that it may also have."""
_NESTED_FIELDS: Final[dict[Any, tuple[Field, ...]]] = {record: fields_of(record) for record in [Leg, HoldRecord]}
_NESTED_AT_LEVEL_9: Final[dict[Any, tuple[Field, ...]]] = {
    Leg: _plain_leg_fields(),
    HoldRecord: fields_of(HoldRecord)[: layout_of(HoldRecord).least],
}
ONLY_TRANSFERS_PAY: Final = "a transfer must have a to_account, and a deposit or a withdrawal must not"
NOT_OF_ITS_LIST: Final = "each order must have the symbol and the account of its list, and no not_after"


def belongs_to_list(order: Any, symbol: object, account: object) -> bool:
    """Whether the order has the list's symbol and account, and no `not_after`. `order` may be a snapshot row."""
    return bool(order.symbol == symbol and order.account == account and order.not_after is None)


@cache
def _members_of(enum: Any) -> dict[int, Any]:
    return {int(member): member for member in enum}


def _read_items(name: str, kind: Items, value: object) -> object:
    try:
        return kind.read(value)
    except ValueError:
        raise _InvalidFieldError(f"{name} must be an array of 1 to {kind.most} {kind.noun}") from None


def no_word(name: str) -> str:
    return f"{name} is none of the numbers that version 1 knows"


def _read_word(name: str, kind: Word, value: object, feature_level: int) -> object:
    enum: Any = type(kind.members[0])
    member = _members_of(enum).get(value) if type(value) is int else None
    if member is None or (feature_level < VENUE_LEVEL and member is TradingStatus.ENDED):
        raise _InvalidFieldError(no_word(name))
    if feature_level < LEDGER_LEVEL and member is Role.MONEY:
        raise _InvalidFieldError(no_word(name))
    if feature_level < VENUE_LEVEL and kind.at_level_3 is not None:
        kind = kind.at_level_3
    if member not in kind.members:
        raise _InvalidFieldError(kind.fault)
    return member


def _read_number(name: str, lowest: int, value: object) -> Number:
    if type(value) is list and len(value) == 2:
        mantissa, decimals = value
        if (
            type(mantissa) is int
            and type(decimals) is int
            and lowest <= mantissa <= MAX_INTEGER
            and 0 <= decimals <= MAX_DECIMALS
        ):
            return Number(mantissa, decimals)
    least = "-2**63 + 1" if lowest < 0 else lowest
    raise _InvalidFieldError(f"{name} must be [mantissa from {least} to 2**63 - 1, decimals from 0 to 18]")


def _read_accounts(value: object) -> tuple[str, ...]:
    """Reads the accounts of a key. They must be sorted, so that the same accounts always have the same bytes."""
    if value == [ALL_ACCOUNTS]:
        return (ALL_ACCOUNTS,)
    if type(value) is not list or len(value) > MOST_ACCOUNTS_OF_KEY:
        raise _InvalidFieldError("accounts must be an array of at most 8 accounts, or of * alone")
    for account in value:
        if type(account) is not str or IDENTIFIER_PATTERN.fullmatch(account) is None:
            raise _InvalidFieldError("account must be 1 to 36 of A-Z a-z 0-9 . _ : -")
    if any(former >= latter for former, latter in pairwise(value)):
        raise _InvalidFieldError("accounts must be in rising order, each once")
    return tuple(value)
