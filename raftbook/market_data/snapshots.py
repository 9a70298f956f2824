"""Writes and checks the snapshots of market data: nested lists of integers, strings, booleans and None."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from raftbook.errors import SnapshotError

VERSION: Final = 1
Whole = Annotated[int, msgspec.Meta(ge=0)]
Positive = Annotated[int, msgspec.Meta(ge=1)]
Unsigned = list[Whole | str | bool | None]
"""A row without negative numbers.

The engine's records declare no ranges, so their rows are also checked as this type.
"""


def plain(*values: object) -> list[Any]:
    """Turns records into lists, and enums into numbers."""
    return msgspec.json.decode(msgspec.json.encode(values), type=list[Any])


def read(data: object, form: object, name: str) -> Any:
    """Returns `data` as the type `form`. Raises SnapshotError if it does not fit."""
    try:
        return msgspec.convert(data, form)
    except msgspec.ValidationError as error:
        raise SnapshotError(f"market data: {name} must have the form that to_snapshot gives: {error}") from error


def require(is_true: bool, fault: str) -> None:
    if not is_true:
        raise SnapshotError(f"market data: {fault}")


def after_version(data: object) -> list[Any]:
    version, *fields = read(data, list, "a snapshot") or [None]
    require(version == VERSION, f"version {version!r} is not {VERSION}")
    return fields
