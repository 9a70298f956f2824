"""Account names that reveal nothing about their owners.

A plain hash is not enough, since anybody could try the names of a class. So the hashes are keyed with the secret of the
admin key, which never reaches a node. Nothing needs to be stored: the same roster and key always give the same
pseudonyms.
"""

import hmac
import re
from collections.abc import Mapping
from typing import Final

_DIGITS: Final = 10
PSEUDONYM: Final = re.compile(rf"trader-[0-9a-f]{{{_DIGITS}}}")


class GivenHashes:
    """Stands in for the secret at a node, which must not see it. It holds hashes that the operator's page has computed.

    `missing` collects the texts whose hashes the page must still supply.
    """

    def __init__(self, known: Mapping[str, str]) -> None:
        self._known = known
        self.missing: set[str] = set()

    def of(self, text: str) -> str:
        """Returns the hash of `text`.

        A missing hash gets a placeholder, so that one pass can collect many missing ones.
        """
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
    """Returns the account's pseudonym.

    If `account` already is a pseudonym, it is returned unchanged. So a roster can name an existing account.
    """
    if PSEUDONYM.fullmatch(account):
        return account
    return f"trader-{secret_hash(secret, account.casefold())[:_DIGITS]}"
