"""The forms in which the exchange stores a program's own ids, such as the reference of a payment. Pure."""

from hashlib import sha256
from numbers import Integral, Real
from typing import Any
from uuid import UUID


def id_text(value: Any) -> Any:
    """Returns an integer or a UUID as text. A boolean or a float stays one, and is refused later."""
    if type(value) is int or isinstance(value, UUID):
        return str(value)
    if isinstance(value, bool) or not isinstance(value, Real):
        return value
    return str(int(value)) if isinstance(value, Integral) else float(value)


def stored_reference(reference: str | int | UUID) -> str:
    """Returns a reference as reports, the ledger and the history show it. It takes what `deposit` takes.

    Up to 64 characters stay as they are. A longer one becomes its first 31 characters, `~`, and the first 32
    hexadecimal digits of its SHA-256. This formula never changes.
    """
    if not isinstance(text := reference if isinstance(reference, str) else id_text(reference), str):
        raise TypeError(f"reference: expected text, an integer or a UUID; got {reference!r}")
    return text if len(text) <= 64 else f"{text[:31]}~{sha256(text.encode()).hexdigest()[:32]}"
