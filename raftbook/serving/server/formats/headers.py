# Compiled with mypyc.
"""Looks up a request's header fields by their lower-case names. Starlette's class for them is slow."""

from starlette.types import Scope


def header_of(scope: Scope, name: bytes) -> str | None:
    """Returns the value of the first header with this name, or None."""
    fields: list[tuple[bytes, bytes]] = scope["headers"]
    for field, value in fields:
        if field == name:
            return value.decode("latin-1")
    return None


def list_header_of(scope: Scope, name: bytes) -> str:
    """Returns the values of all headers with this name, joined with commas."""
    fields: list[tuple[bytes, bytes]] = scope["headers"]
    return b",".join([value for field, value in fields if field == name]).decode("latin-1")
