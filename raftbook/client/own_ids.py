"""Lets a program name accounts, orders and payments by the keys of its own database. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from numbers import Integral, Real
from typing import Any, Final, TypeAlias
from uuid import UUID

from raftbook.formats.json.typed.spellings import field_named

IdLike: TypeAlias = str | int | UUID
"""An account, a client order id or a reference. The client sends it as text, and answers hold that text."""

ID_NAMES: Final = frozenset(
    {"account", "to_account", "from_account", "fee_account", "client_order_id", "client_list_id", "reference"}
)


def id_text(value: Any) -> Any:
    """Returns an integer or a UUID as text. A boolean or a float stays one, and is refused later."""
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, bool) or not isinstance(value, Real):
        return value
    return str(int(value)) if isinstance(value, Integral) else float(value)


def with_text_ids(fields: Mapping[str, object]) -> Mapping[str, object]:
    for name, value in fields.items():
        if type(value) is not str and _names_id(name):
            return {name: id_text(value) if _names_id(name) else value for name, value in fields.items()}
    return fields


@lru_cache(256)
def _names_id(name: object) -> bool:
    return name in ID_NAMES or field_named(str(name)) in ID_NAMES
