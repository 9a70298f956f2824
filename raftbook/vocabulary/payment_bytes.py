# Compiled with mypyc.
"""Reads the bytes of a usual payment in one pass. Every node does that for each payment, so it must be fast.

It takes only what `decode_command` would take at feature level 9. That function reads all else, and names each fault.
"""

from typing import Any, Final, final

from mypy_extensions import i64

from raftbook.vocabulary.cbor import ARRAY, NULL, UNSIGNED, CborReader
from raftbook.vocabulary.commands import COMMAND_CLASSES, OF_MONEY
from raftbook.vocabulary.fields import Amount, Field, Nested, Text, Whole, fields_of
from raftbook.vocabulary.records import Leg
from raftbook.vocabulary.types import MAX_DECIMALS, MOST_LEGS, LegType, Number, TextCheck, TransferType

_new_tuple: Final[Any] = tuple.__new__
_OPS: Final = {int(op): LegType(op) for op in TransferType}
_TRANSFER: Final = LegType.TRANSFER


@final
class _Reader:
    """Reads one field. Raises ValueError, IndexError or KeyError for an unusual value."""

    __slots__ = ("check", "is_amount", "is_legs", "is_optional", "is_whole")

    def __init__(self, field: Field) -> None:
        kind = field.kind
        self.is_optional = field.is_optional
        self.check = TextCheck(kind.pattern) if isinstance(kind, Text) else None
        self.is_amount, self.is_whole = isinstance(kind, Amount), isinstance(kind, Whole)
        self.is_legs = isinstance(kind, Nested) and kind.record is Leg

    def read(self, reader: CborReader) -> object:
        if self.is_optional and reader.raw[reader.at] == NULL:
            reader.at += 1
            return None
        if self.check is not None:
            if self.check.allows(text := reader.text_bytes()):
                return text.decode()
        elif self.is_whole:
            return reader.head(UNSIGNED)
        elif self.is_amount and reader.head(ARRAY) == 2:
            mantissa: i64 = reader.head(UNSIGNED)
            decimals: i64 = reader.head(UNSIGNED)
            if mantissa > 0 and decimals <= MAX_DECIMALS:
                return _new_tuple(Number, (mantissa, decimals))
        elif self.is_legs and 0 < (count := int(reader.head(ARRAY))) <= MOST_LEGS:
            return tuple([_read_leg(reader) for _ in range(count)])
        raise ValueError("an unusual value")


def _read_leg(reader: CborReader) -> object:
    if reader.head(ARRAY) != 1 + len(_OF_LEG):
        raise ValueError("not a leg")
    values: list[object] = [_OPS[reader.head(UNSIGNED)]]
    values += [field.read(reader) for field in _OF_LEG]
    if values[2] is None or values[3] is None or (values[0] is _TRANSFER) is (values[4] is None):
        raise ValueError("not the fields of its op")
    values += [None, None, None]
    return _new_tuple(Leg, values)


@final
class _Form:
    """The fields of one command. Its bytes have those before `searched_index`, or all of them."""

    __slots__ = ("fields", "kind", "short")

    def __init__(self, kind: Any) -> None:
        self.kind = kind
        self.fields = [_Reader(field) for field in fields_of(kind)]
        self.short: int = kind._fields.index("searched_index")


_OF_LEG: Final = [_Reader(field) for field in fields_of(Leg)[1:5]]
_FORMS: Final = {COMMAND_CLASSES.index(kind): _Form(kind) for kind in OF_MONEY}


def read_payment(raw: bytes, version: int) -> Any:
    """Returns the payment in these bytes, or None if they hold anything else."""
    reader = CborReader(raw, 0)
    try:
        count: int = reader.head(ARRAY) - 2
        form = _FORMS.get(reader.head(UNSIGNED)) if reader.head(UNSIGNED) == version else None
        if form is None or count not in (form.short, len(form.fields)):
            return None
        values = [form.fields[at].read(reader) if at < count else None for at in range(len(form.fields))]
    except ValueError, IndexError, KeyError:
        return None
    is_canonical = reader.at == len(raw) and (count == form.short or values[form.short] is not None)
    return _new_tuple(form.kind, values) if is_canonical else None
