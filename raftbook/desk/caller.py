"""Who sends a request, or has a connection, and what this caller may do."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from starlette.types import Scope

from raftbook.errors import ProblemError
from raftbook.vocabulary.commands import OF_TRADERS, AddNode, Command
from raftbook.vocabulary.records import KeyRecord, NodeRecord
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role

_SCOPE_KEY: Final = "raftbook.caller"


@dataclass(slots=True, eq=False)
class Caller:
    """The checks raise a 403 problem. If `record` is None, no keys are required, and everybody may do everything."""

    record: KeyRecord | None
    count_requests: Callable[[int], None] = lambda _count: None
    """Counts further requests. One has been counted already."""
    check_current: Callable[[], object] = lambda: None
    """Raises a 401 problem if the key has been revoked. Call it after a wait."""

    @property
    def sees_all(self) -> bool:
        """Whether the caller may see the orders of all accounts."""
        return self.record is None or ALL_ACCOUNTS in self.record.accounts

    def is_for(self, account: str) -> bool:
        return self.record is None or self.record.is_for(account)

    def check_role(self, role: Role) -> None:
        record = self.record
        if record is not None and record.role < role:
            article = "an" if role is Role.ADMIN else "a"
            raise _forbidden(
                f"key {record.key_id} ({record.name}) is a {record.role.label} key, but this request needs "
                f"{article} {role.label} key; an administrator can create one with `raftbook account create`"
            )

    def check_account(self, account: str) -> None:
        record = self.record
        if record is not None and not record.is_for(account):
            accounts = ", ".join(record.accounts) or "no account"
            raise _forbidden(
                f"key {record.key_id} ({record.name}) is for {accounts}, not for {account}; use a key for that account"
            )

    def accounts_for(self, account: str | None) -> tuple[str, ...] | None:
        """The accounts that an answer may have: `account`, or all of the caller's key. None means every account.

        Raises a 403 problem if the key is not for `account`.
        """
        if account is not None:
            self.check_account(account)
            return (account,)
        return None if self.record is None or self.sees_all else self.record.accounts

    def check_command(self, command: Command) -> None:
        """Checks that the caller may submit `command`."""
        if self.record is None:
            return
        if isinstance(command, OF_TRADERS):
            self.check_role(Role.TRADE)
            self.check_account(command.account)
        else:
            self.check_role(Role.ADMIN)

    def check_certificate(self, node: NodeRecord) -> None:
        """Checks that the caller may get a certificate for `node`."""

    def count_commands(self, count: int) -> None:
        """Counts a request with `count` commands as that many requests."""
        if count > 1:
            self.count_requests(count - 1)

    def keep_in(self, scope: Scope) -> None:
        scope[_SCOPE_KEY] = self


class JoiningCaller(Caller):
    """A machine with a join token. It may add one new node, and get what this node needs until it is removed."""

    __slots__ = ("_invitation",)

    def __init__(
        self, invitation: str, count_requests: Callable[[int], None], check_current: Callable[[], object]
    ) -> None:
        record = KeyRecord(invitation, "join token", Role.READ, (), "", 0)
        super().__init__(record, count_requests, check_current)
        self._invitation = invitation

    def check_command(self, command: Command) -> None:
        self.check_current()  # Its node may have been removed while the body arrived.
        if not isinstance(command, AddNode) or command.is_voter or command.invitation != self._invitation:
            raise _forbidden("this token is for one new node without a vote")

    def check_certificate(self, node: NodeRecord) -> None:
        if node.invitation != self._invitation:
            raise _forbidden(f"this token has not added {node.node_id}")


EVERYBODY: Final = Caller(None)
"""Sends all requests to a gateway to shards, which has no keys."""


def caller_of(scope: Scope) -> Caller:
    """The caller of a request. A KeyError means that the route has no access control, which is a bug."""
    caller = scope[_SCOPE_KEY]
    assert isinstance(caller, Caller)
    return caller


def _forbidden(detail: str) -> ProblemError:
    return ProblemError(403, "forbidden", detail)


def key_id_in(scope: Scope) -> str | None:
    """The id of the key of the request, or None."""
    caller = scope.get(_SCOPE_KEY)
    return caller.record.key_id if isinstance(caller, Caller) and caller.record is not None else None
