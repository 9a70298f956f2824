"""Lets pydantic take the documents on Python 3.11, where it refuses a TypedDict of `typing`.

The documents must stay such TypedDicts, since a program cannot combine its own with those of typing_extensions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, get_type_hints, is_typeddict


def offer_to_pydantic(things: Iterable[Any]) -> None:
    """Gives each TypedDict among `things` the hook with which pydantic asks for a schema."""
    for document in filter(is_typeddict, things):
        document.__get_pydantic_core_schema__ = staticmethod(_schema)


def _schema(document: Any, handler: Callable[[Any], object]) -> object:
    """Returns the schema of a twin that is made with typing_extensions."""
    import typing_extensions  # noqa: PLC0415 (only pydantic needs it)

    if "__twin__" not in vars(document):
        make: Any = typing_extensions.TypedDict
        twin = make(document.__name__, get_type_hints(document, include_extras=True), total=document.__total__)
        twin.__doc__, twin.__module__ = document.__doc__, document.__module__
        twin.__required_keys__, twin.__optional_keys__ = document.__required_keys__, document.__optional_keys__
        document.__twin__ = twin
    if (config := getattr(document, "__pydantic_config__", None)) is not None:
        document.__twin__.__pydantic_config__ = config
    return handler(document.__twin__)
