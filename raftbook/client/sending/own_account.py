"""The account that a client fills in where a call names none: its `account`, or else the only account of its key."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any, Final, cast

from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.slots import SharedRequest
from raftbook.client.values.answers import Answer, document_of
from raftbook.client.values.arguments import texts
from raftbook.client.values.own_ids import IdLike
from raftbook.errors import ConfigError, ProblemError, RaftbookError
from raftbook.formats.json.fields import expected_of
from raftbook.vocabulary.commands import OF_TRADERS, TABLE
from raftbook.vocabulary.types import ALL_ACCOUNTS, IDENTIFIER_PATTERN

_OPERATIONS: Final = tuple(row.op for row in TABLE if row.kind in OF_TRADERS)
type Get = Callable[[str], Awaitable[Answer]]
type Fill = Callable[[Sequence[Mapping[str, object]]], Awaitable[Sequence[Mapping[str, object]]]]


def lacks_account(document: Mapping[str, object]) -> bool:
    """Whether a result of `as_document` is a trader's command that needs the default account filled in.

    It is False for a forwarded command, which is a subclass of dict.
    """
    return document.get("account") is None and document.get("op") in _OPERATIONS and type(document) is dict


class OwnAccount:
    """The client's default account. Unless one is given, it fetches the key's accounts when a call first needs them."""

    def __init__(self, account: IdLike | None = None, *, has_key: bool = False) -> None:
        self.given = self._name = None if account is None else texts(account=account)["account"]
        if self.given is not None and not IDENTIFIER_PATTERN.fullmatch(self.given):
            raise ConfigError(f"account: this name is not valid; expected {expected_of('account')}")
        self.is_known = account is not None or not has_key
        self._asking = PerLoop(SharedRequest[None])
        self._waiting = 0

    async def name(self, get: Get) -> str | None:
        """Returns the default account, or None without one. Concurrent callers resume in the order of their calls."""
        if self._waiting or not self.is_known:
            self._waiting += 1
            try:
                await self._asking.get().result(partial(self._ask, get))
            finally:
                self._waiting -= 1
        return self._name

    async def _ask(self, get: Get) -> None:
        if self.is_known:
            return
        try:
            accounts = cast("dict[str, Any]", document_of(await get("/v1/key"))).get("accounts", ())
        except ProblemError as problem:
            if problem.code not in ("no_keys", "no_such_endpoint"):
                raise
        else:
            self._name = accounts[0] if len(accounts) == 1 and ALL_ACCOUNTS not in accounts else None
        self.is_known = True

    def filled(self, document: Mapping[str, object]) -> Mapping[str, object]:
        return {**document, "account": self._name} if self._name and lacks_account(document) else document

    def must_wait(self, documents: Sequence[Mapping[str, object]]) -> bool:
        """Whether the account must be looked up first: for these commands, or for earlier calls that still wait."""
        return self._waiting > 0 or (not self.is_known and any(map(lacks_account, documents)))

    async def learn_for(self, get: Get, documents: Sequence[Mapping[str, object]]) -> None:
        """Looks the account up. It raises only if one of the commands needs it."""
        with nullcontext() if not self.is_known and any(map(lacks_account, documents)) else suppress(RaftbookError):
            await self.name(get)

    def all_filled(self, documents: Sequence[Mapping[str, object]]) -> Sequence[Mapping[str, object]]:
        return [self.filled(one) for one in documents] if self._name else documents
