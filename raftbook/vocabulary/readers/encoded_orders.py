# Compiled with mypyc.
"""Validates an encoded order, so that it can enter the log without being decoded.

The checks follow from the declared fields (commands.py). They accept nothing that `decode_command` rejects.
"""

from itertools import pairwise
from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from raftbook.vocabulary.cbor import (
    ARRAY,
    FALSE,
    HEAD_SIZES,
    NULL,
    TEXT,
    TRUE,
    UNSIGNED,
    CborReader,
    head_at,
    size_of_string,
)
from raftbook.vocabulary.command_bytes import COMMAND_FIELDS, COMMAND_VERSION, decode_command
from raftbook.vocabulary.commands import (
    COMMAND_CLASSES,
    FROZEN_FIELDS,
    CancelOrder,
    Command,
    NewOrder,
    ReplaceOrder,
    field_counts,
)
from raftbook.vocabulary.fields import Amount, Field, Flag, Text, Whole, Word
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, TextCheck

ORDER_COMMANDS: Final = (NewOrder, CancelOrder, ReplaceOrder)
_NUMBER: Final = ARRAY + 2
_FIELDS_AT: Final = 3
"""The offset of the first field, after the array head, the version and the type."""
_CANCEL: Final = COMMAND_CLASSES.index(CancelOrder)
_REPLACE: Final = COMMAND_CLASSES.index(ReplaceOrder)


@final
@mypyc_attr(acyclic=True)
class EncodedOrder:
    """A validated new order, cancel or replace that is kept as bytes. `account` is the command's account."""

    __slots__ = ("_not_after_at", "_raw", "account")

    def __init__(self, raw: bytes, account: str, not_after_at: i64) -> None:
        self._raw = raw
        self.account = account
        self._not_after_at = not_after_at

    @property
    def is_cancel(self) -> bool:
        return self._raw[_FIELDS_AT - 1] == _CANCEL

    def decoded(self) -> Command:
        return decode_command(self._raw)

    def encoded(self, default_not_after: bytes) -> bytes:
        """Like `encode_command`, but `default_not_after` is already encoded as CBOR."""
        raw, at = self._raw, self._not_after_at
        return raw if raw[at] != NULL else raw[:at] + default_not_after + raw[at + 1 :]


Submission = Command | EncodedOrder | AdmissionRefusal
"""Everything that can be submitted to a node."""


@final
class _FieldCheck:
    """Validates one encoded field.

    `alone` is a table indexed by byte. It is true if that single byte is a valid value: null, a flag or an enum.
    """

    __slots__ = ("alone", "highest", "is_amount", "is_whole", "lowest", "text")

    def __init__(self, field: Field) -> None:
        kind = field.kind
        alone = [NULL] if field.is_optional else []
        if isinstance(kind, Flag):
            alone += [FALSE, TRUE]
        if isinstance(kind, Word):
            alone += [int(member) for member in kind.members]
        self.alone = bytes([byte in alone for byte in range(256)])
        self.text = TextCheck(kind.pattern) if isinstance(kind, Text) else None
        self.is_amount = isinstance(kind, Amount)
        self.is_whole = isinstance(kind, Whole)
        self.lowest: i64 = kind.lowest if isinstance(kind, (Amount, Whole)) else 0
        self.highest: i64 = kind.highest if isinstance(kind, Whole) else MAX_INTEGER

    def end(self, raw: bytes, at: i64) -> i64:
        """Returns the offset after the value at `at`. Raises ValueError or IndexError if it is not valid."""
        first: i64 = raw[at]
        if self.alone[first]:
            return at + 1
        if self.text is not None:
            end = at + size_of_string(raw, at, TEXT)
            if self.text.allows(raw[at + HEAD_SIZES[first] : end]):
                return end
        elif self.is_whole:
            if self.lowest <= head_at(raw, at, UNSIGNED) <= self.highest:
                return at + HEAD_SIZES[first]
        elif self.is_amount and first == _NUMBER and head_at(raw, at + 1, UNSIGNED) >= self.lowest:
            decimals_at: i64 = at + 1 + HEAD_SIZES[raw[at + 1]]
            if raw[decimals_at] <= MAX_DECIMALS:
                return decimals_at + 1
        raise ValueError("not a valid value")


@final
class _Form:
    """The checks for a command form with `count` fields. The next shorter form has `shorter` fields.

    `later` and `names` are bit masks, with one bit for each field.
    """

    __slots__ = ("account", "checks", "later", "names", "not_after")

    def __init__(self, fields: tuple[Field, ...], count: int, shorter: int) -> None:
        names = [field.name for field in fields]
        self.checks = [_FieldCheck(field) for field in fields[:count]]
        self.account = self.checks[names.index("account")]
        self.not_after = self.checks[names.index("not_after")]
        self.later: i64 = (1 << count) - (1 << shorter)
        """At least one of these fields must be set. Otherwise the shorter form should have been used."""
        self.names: i64 = 3 << names.index("order_id") if "order_id" in names else 0
        """The bits of `order_id` and `client_order_id`, of which exactly one must be set. 0 for a new order."""


_FORMS: Final = {
    (ARRAY + 2 + count) << 16 | COMMAND_VERSION << 8 | number: _Form(COMMAND_FIELDS[number], count, shorter)
    for number in map(COMMAND_CLASSES.index, ORDER_COMMANDS)
    for shorter, count in pairwise([0, *field_counts(COMMAND_CLASSES[number])])
    if count < FROZEN_FIELDS and COMMAND_FIELDS[number][count - 1].added is None
}
"""The forms, by their first three bytes. Those with `spend` or added fields are omitted: they need more checks."""


def read_submission(raw: bytes) -> Command | EncodedOrder:
    """Like `decode_command`, but the usual orders stay encoded. Never raises. O(size)."""
    try:
        return _read_order(raw, _FORMS[raw[0] << 16 | raw[1] << 8 | raw[2]])
    except LookupError, ValueError:
        return decode_command(raw)


def _read_order(raw: bytes, form: _Form) -> EncodedOrder:
    at: i64 = _FIELDS_AT
    not_after_at: i64 = 0
    bit: i64 = 1
    given: i64 = 0
    account = b""
    for check in form.checks:
        end = check.end(raw, at)
        if raw[at] != NULL:
            given |= bit
        if check is form.account:
            account = raw[at + HEAD_SIZES[raw[at]] : end]
        elif check is form.not_after:
            not_after_at = at
        at = end
        bit <<= 1
    names = given & form.names
    if at != len(raw) or given & form.later == 0 or (form.names != 0 and names in (0, form.names)):
        raise ValueError("not a valid order")
    return EncodedOrder(raw, account.decode(), not_after_at)


def changed_order(raw: bytes) -> tuple[bool, str | None] | None:
    """For a cancel or replace, returns (whether it is a cancel, its client order id). Otherwise None.

    It is faster than `decode_command`, and also reads a command whose later fields are not valid.
    """
    reader = CborReader(raw, HEAD_SIZES[raw[0]] + 1)
    number = reader.head(UNSIGNED)
    if number not in (_CANCEL, _REPLACE):
        return None
    reader.text_bytes()
    has_name = raw[reader.at] == NULL
    return number == _CANCEL, CborReader(raw, reader.at + 1).text_bytes().decode() if has_name else None
