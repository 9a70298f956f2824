"""Checks that the accounts of a roster are free, or already belong to the same people.

The name of a roster's key ends with *marks*: short hashes of the person's name, e-mail address and id. A later import
uses them to distinguish the same person from another who asks for the same account. With pseudonyms, these hashes are
keyed with a secret.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from hashlib import sha256
from typing import Final, NamedTuple

from anyascii import anyascii

from raftbook.extras.classroom.pseudonyms import Secret, secret_hash
from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.vocabulary.types import DEFAULT_FEE_ACCOUNT

_PREFIX: Final = "roster:"
_MARK_DIGITS: Final = 6
"""The length of each mark, chosen so that the name of a key stays within its limit of 64 characters."""


class Marks(NamedTuple):
    """The hashes of a person's name, e-mail address and id. A hash is empty if the roster lacks that value."""

    name: str = ""
    email: str = ""
    id: str = ""

    def contradict(self, other: Marks) -> bool:
        """Whether these are different people. The e-mail address decides first, then the id, then the name.

        So a later roster can correct a name.
        """
        name, email, own_id = (one == two if one and two else None for one, two in zip(self, other, strict=True))
        if email or (own_id and (name or email is None)):
            return False
        return False in (name, email, own_id)

    def confirm(self, other: Marks) -> bool:
        """Whether the e-mail address or the id matches. A name alone is not enough, since two people may share it."""
        return any(one and one == two for one, two in zip(self[1:], other[1:], strict=True))


class KnownKey(NamedTuple):
    key_id: str
    name: str
    may_trade: bool
    accounts: Collection[str]
    is_revoked: bool


def key_name(account: str, name: str, email: str, own_id: str, secret: Secret | None = None) -> str:
    """Returns the name of a person's key. Word order and accents in the person's name do not affect it."""
    words = " ".join(sorted(re.findall(r"\w+", anyascii(name).lower())))
    # Normalize the id: programs that treat it as a number drop its leading zeros, or add decimals.
    texts = (words, email.casefold(), own_id.casefold().lstrip("#0").removesuffix(".0"))

    def hashed(text: str) -> str:
        return sha256(text.encode()).hexdigest() if secret is None else secret_hash(secret, text)

    marks = (text and hashed(f"{account}\n{text}")[:_MARK_DIGITS] for text in texts)
    return f"{_PREFIX}{account}@{'.'.join(marks)}"


def marks_in(name: str, account: str) -> Marks | None:
    """Parses the marks from a key's name. Returns None if it is not a roster's key for `account`.

    Keys from release 0.3 have empty marks.
    """
    match = re.fullmatch(rf"{_PREFIX}{re.escape(account)}(?:@(\w*)\.(\w*)\.(\w*))?", name)
    return None if match is None else Marks(*match.groups(""))


class Owners:
    """What an exchange knows about the owners of its accounts.

    `funded` are the accounts that have a balance. `paid` has (account, reference) for each deposit of a roster.
    """

    def __init__(
        self,
        fee_accounts: Iterable[str | None],
        keys: Iterable[KnownKey],
        funded: Iterable[str],
        paid: Iterable[tuple[str, str]] = (),
    ) -> None:
        self._fee_accounts = {DEFAULT_FEE_ACCOUNT, *fee_accounts}
        self._funded = set(funded)
        self._given: dict[str, list[tuple[KnownKey, Marks]]] = defaultdict(list)
        """The keys that rosters have created, by account."""
        self._others: dict[str, KnownKey] = {}
        """For each account, one valid trading key that no roster has created."""
        self.valid_key_count = 0
        for key in keys:
            self.valid_key_count += not key.is_revoked
            for account in key.accounts:
                if (marks := marks_in(key.name, account)) is not None:
                    self._given[account].append((key, marks))
                elif key.may_trade and not key.is_revoked:
                    self._others[account] = key
        self.imported = {*self._given, *(account for account, _ in paid)}
        """The accounts that earlier rosters have imported."""

    def lost_key(self, account: str) -> bool:
        """Whether a roster gave the account a key, and that was revoked: to replace a card, or to hand it over."""
        return bool(self._given[account]) and not self.has_key(account)

    def is_new(self, account: str) -> bool:
        return not (self._given[account] or account in self._funded)

    def has_key(self, account: str) -> bool:
        """Whether a roster has given the account a key that is still valid."""
        return any(not key.is_revoked for key, _ in self._given[account])

    def fault(self, account: str, name_of_key: str) -> str:
        """Returns the reason why this person must not get the account, or ""."""
        another = "give this person another one in a column account"
        if account in self._fee_accounts:
            return f"the account {account} collects the fees of the exchange; {another}"
        if account == DEFAULT_ACCOUNT:
            return f"the account {account} gets all orders that name no account; {another}"
        own = marks_in(name_of_key, account) or Marks()
        for key, marks in self._given[account]:
            if not key.is_revoked and marks.contradict(own):
                return (
                    f"an earlier roster gave the account {account} to somebody with another name, e-mail address or "
                    f"id; {another}, or, if it is the same person, revoke the key {key.key_id} and import again"
                )
        if (other := self._others.get(account)) is not None and not self._given[account]:
            return (
                f"the account {account} belongs to the key {other.name!r}; {another}, or revoke the key "
                f"{other.key_id} to hand the account over"
            )
        return ""

    def doubt(self, account: str, name_of_key: str, *, has_newcomers: bool) -> str:
        """Returns the reason why the account may belong to somebody else, or "".

        `has_newcomers` says whether the roster has any new account. If not, it is usually a repeated import. Then it is
        not suspicious that no e-mail address or id confirms the owner.
        """
        own = marks_in(name_of_key, account) or Marks()
        known = [marks for _, marks in self._given[account] if any(marks)]
        if self.is_new(account) or (known and known[-1].confirm(own) and not known[-1].contradict(own)):
            return ""
        if not known:
            return "the account is in use already, and the exchange does not know by whom"
        if known[-1].contradict(own):
            return "the account was given to somebody with another name, e-mail address or id before"
        return "an earlier roster has the account too, and no e-mail address or id shows whose it is" * has_newcomers
