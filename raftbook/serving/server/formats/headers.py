# Compiled with mypyc.
"""Looks up a request's header fields by their lower-case names. Starlette's class for them is slow."""

from __future__ import annotations

from starlette.types import Scope


def header_of(scope: Scope, name: bytes) -> str | None:
    """The value of the first field of this name."""
    fields: list[tuple[bytes, bytes]] = scope["headers"]
    for field, value in fields:
        if field == name:
            return value.decode("latin-1")
    return None


def list_header_of(scope: Scope, name: bytes) -> str:
    """The values of all fields of this name, as one list with commas."""
    fields: list[tuple[bytes, bytes]] = scope["headers"]
    return b",".join([value for field, value in fields if field == name]).decode("latin-1")
