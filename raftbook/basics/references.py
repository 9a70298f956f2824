"""The form in which the exchange stores the reference of a payment. Pure."""

from __future__ import annotations

from hashlib import sha256


def stored_reference(reference: str) -> str:
    """Returns a reference as reports, the ledger and the history show it.

    Up to 64 characters stay as they are. A longer one becomes its first 31 characters, `~`, and the first 32
    hexadecimal digits of its SHA-256. This formula never changes.
    """
    return reference if len(reference) <= 64 else f"{reference[:31]}~{sha256(reference.encode()).hexdigest()[:32]}"
