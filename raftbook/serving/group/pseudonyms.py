"""Accounts that tell nothing about their owners.

A plain hash would not do, since anybody could try the names of a class. These hashes need the secret of the admin key,
which never reaches a node. So nothing needs to be stored: the same roster and key give the same pseudonyms again.
"""

from __future__ import annotations

import hmac
import re
from typing import Final

_DIGITS: Final = 10
PSEUDONYM: Final = re.compile(rf"trader-[0-9a-f]{{{_DIGITS}}}")


def secret_hash(secret: bytes, text: str) -> str:
    return hmac.digest(secret, f"raftbook-pseudonym-v1\n{text}".encode(), "sha256").hex()


def pseudonym_of(secret: bytes, account: str) -> str:
    """A pseudonym stays as it is, so that a roster can name a person's old account."""
    if PSEUDONYM.fullmatch(account):
        return account
    return f"trader-{secret_hash(secret, account.casefold())[:_DIGITS]}"
