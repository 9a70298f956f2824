"""Lets a program name accounts, orders and payments by the keys of its own database. Pure."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Final, TypeAlias
from uuid import UUID

from msgspec import UnsetType

from raftbook.basics.references import id_text
from raftbook.formats.json.typed.spellings import field_named

IdLike: TypeAlias = str | int | UUID
"""An account, a client order id or a reference. The client sends it as text, and answers hold that text."""
AccountLike: TypeAlias = IdLike | UnsetType
"""An account, or `msgspec.UNSET` if it is left out. None raises TypeError, since it may be a missing user's id."""

ID_NAMES: Final = frozenset(
    {
        "account",
        "to_account",
        "from_account",
        "fee_account",
        "client_order_id",
        "client_list_id",
        "reference",
        "hold",
        "owner",
    }
)
ONLY_TEXT: Final = frozenset({str})


def with_text_ids(fields: Mapping[str, object]) -> Mapping[str, object]:
    if ONLY_TEXT.issuperset(map(type, map(fields.__getitem__, filter(_names_id, fields)))):
        return fields
    return {name: id_text(value) if _names_id(name) else value for name, value in fields.items()}


@lru_cache(256)
def _names_id(name: object) -> bool:
    return name in ID_NAMES or field_named(str(name)) in ID_NAMES
