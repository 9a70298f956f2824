"""Accounts that tell nothing about their owners.

A plain hash would not do, since anybody could try the names of a class. These hashes need the secret of the admin key,
which never reaches a node. So nothing needs to be stored: the same roster and key give the same pseudonyms again.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Mapping
from typing import Final

_DIGITS: Final = 10
PSEUDONYM: Final = re.compile(rf"trader-[0-9a-f]{{{_DIGITS}}}")


class GivenHashes:
    """Stands for the secret at a node. The operator's page made these hashes, and is asked for the `missing` ones."""

    def __init__(self, known: Mapping[str, str]) -> None:
        self._known = known
        self.missing: set[str] = set()

    def of(self, text: str) -> str:
        """A missing hash gets a placeholder, so that one reading finds many of them."""
        if text in self._known:
            return self._known[text]
        self.missing.add(text)
        return secret_hash(b"", text)


Secret = bytes | GivenHashes


def secret_hash(secret: Secret, text: str) -> str:
    if isinstance(secret, GivenHashes):
        return secret.of(text)
    return hmac.digest(secret, f"raftbook-pseudonym-v1\n{text}".encode(), "sha256").hex()


def pseudonym_of(secret: Secret, account: str) -> str:
    """A pseudonym stays as it is, so that a roster can name a person's old account."""
    if PSEUDONYM.fullmatch(account):
        return account
    return f"trader-{secret_hash(secret, account.casefold())[:_DIGITS]}"
