"""Turns the values of numpy and pandas, and times, into those of JSON. Pure.

It imports neither library: a caller that has such a value has imported it already.
"""

import sys
from collections.abc import Collection, Mapping
from datetime import date, timedelta
from math import isfinite
from typing import Any, Final

from msgspec import Raw

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.forms import refuses_empty
from raftbook.formats.json.typed.iso_times import parse_time
from raftbook.formats.json.typed.spellings import field_named, value_of

_READY: Final = frozenset({str, int, bool, type(None), Raw})
_EXACT_UP_TO: Final = 2**53
"""The limit below which a whole float is converted to an integer.

A larger float may have lost the last digits of an integer.
"""


def plain(value: Any) -> Any:
    """Converts a number, boolean or string of numpy to Python's own type. Any other value stays as it is.

    A float keeps the digits that numpy shows, so a float32 of 0.1 is 0.1. A whole one becomes an integer, since pandas
    stores integers as floats if a column has gaps.
    """
    numpy = sys.modules.get("numpy")
    if numpy is None or not isinstance(value, numpy.generic):
        return value
    if value.dtype.kind == "f":
        number = float(numpy.format_float_scientific(value))
        return int(number) if number.is_integer() and abs(number) < _EXACT_UP_TO else number
    return value.item() if value.dtype.kind in "biuU" else value


def plain_fields(fields: Mapping[str, object]) -> Mapping[str, object]:
    """The fields of a command with plain values, and times in nanoseconds. Raises InvalidCommandError."""
    if _READY.issuperset(map(type, fields.values())):
        return fields
    return {name: _plain_field(name, value) for name, value in fields.items()}


def _plain_field(name: str, given: object) -> object:
    value = plain(given)
    if isinstance(value, date) or _is_of("numpy", "datetime64", value):
        try:
            return parse_time(value.isoformat() if isinstance(value, date) else str(value))
        except ValueError as error:
            raise InvalidCommandError(f"{name}: {error}", name) from error
    if isinstance(value, timedelta) or _is_of("numpy", "timedelta64", value):
        advice = "give its total_seconds()" if name.endswith("_s") else "give a time: datetime.now(UTC) + duration"
        raise InvalidCommandError(f"{name}: a timedelta is a duration; {advice}", name)
    # Refuse NaN, infinity and NA. JSON would have null in their place, which means that the field is not given.
    if (isinstance(value, float) and not isfinite(value)) or type(value).__name__ == "NAType":
        raise InvalidCommandError(f"{name}: {value} is not a number; give a number, or leave the field out", name)
    return value


def is_frame(value: object) -> bool:
    return _is_of("pandas", "DataFrame", value)


def rows_of(frame: Any, fields: Collection[str], *, are_legs: bool = False) -> list[dict[str, object]]:
    """Returns the rows of a data frame as dicts, without empty cells.

    An index becomes a field if its name is in `fields` or means the account, and no column has that field. Raises
    InvalidCommandError for an empty cell whose default could move other money.
    """
    missing = set(fields) - set(map(_field_of, frame.columns))
    if indexes := [name for name in frame.index.names if _field_of(name) in missing]:
        frame = frame.reset_index(indexes)
    if not frame.columns.is_unique:
        name = str(frame.columns[frame.columns.duplicated()][0])
        raise InvalidCommandError(f"{name}: the data frame has several columns of this name; keep one of them", name)
    rows: list[dict[str, object]] = [{} for _ in range(len(frame))]
    for name, column in frame.items():
        # Iterating over the column itself would widen a float32 to a float64, which adds spurious digits.
        values = column.to_numpy() if column.dtype.kind == "f" else column
        for row, value, is_given in zip(rows, values, column.notna(), strict=True):
            if is_given:
                row[str(name)] = value
    ops = [_op_of(row) for row in rows]
    has_cancels = any(op.startswith("cancel") for op in ops)
    columns = {str(name): str(_field_of(name)).casefold().replace(" ", "_") for name in frame.columns}
    needed = {op: [one for one in columns if refuses_empty(op, columns[one], is_leg=are_legs)] for op in {*ops}}
    for label, row, op in zip(frame.index, rows, ops, strict=True):
        for name in needed[op]:
            if name not in row and (field := columns[name]) not in map(columns.get, row):
                if not has_cancels:
                    detail = f"{field}: the cell in row {label} of the data frame is empty; fill it in, or drop the row"
                    raise InvalidCommandError(detail, field)
                row[name] = ""  # The node refuses only this row, so that the cancels go through.
    return rows


def _op_of(row: Mapping[str, object]) -> str:
    return next((value_of("op", str(value)) for name, value in row.items() if field_named(name) == "op"), "new")


def _field_of(name: object) -> object:
    return "account" if field_named(str(name)) == "account" else name


def _is_of(library: str, kind: str, value: object) -> bool:
    return isinstance(value, getattr(sys.modules.get(library), kind, ()))
