# Compiled with mypyc.
"""The identity of a client, and the checks of its rights and rate limits."""

import time
from collections.abc import Callable
from typing import Any, Final

from raftbook.errors import ProblemError
from raftbook.formats.json.fields import DEFAULT_ACCOUNT
from raftbook.security.rate_limits import RecentRequests, RequestLimit
from raftbook.security.rights import why_all_accounts
from raftbook.serving.service.payees import NewPayees
from raftbook.vocabulary.commands import (
    OF_MONEY,
    OF_TRADERS,
    AddNode,
    NewList,
    Transfer,
    TransferList,
)
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, Submission
from raftbook.vocabulary.records import KeyRecord, NodeRecord
from raftbook.vocabulary.stamp_bytes import AdmissionRefusal
from raftbook.vocabulary.types import ALL_ACCOUNTS, Role

NO_KEY: Final = "this server requires an API key; send `authenticate` first"


class Rules:
    """The rate limits and the key lookup that all callers of a service share. A limit of 0 means no limit.

    `current` returns the latest record of a key, or raises a 401 problem. If `current` is None, no keys are required.
    """

    def __init__(
        self,
        address_requests_per_s: int = 0,
        key_requests_per_s: int = 0,
        current: Callable[[KeyRecord], KeyRecord] | None = None,
        clock: Callable[[], float] = time.monotonic,
        payees: NewPayees | None = None,
    ) -> None:
        self.of_addresses = RequestLimit("address", address_requests_per_s, clock)
        self.of_keys = RequestLimit("key", key_requests_per_s, clock)
        self.recent = RecentRequests(clock)
        self.current = current
        self.payees = payees


class Caller:
    """The client of a request or a connection: its address, its API key and its rights.

    If no keys are required, a caller may do everything. Otherwise it may do nothing until it has signed in. The checks
    raise a 401, 403 or 429 problem.
    """

    def __init__(self, rules: Rules, address: str) -> None:
        self.rules = rules
        self.address = address
        self.record: KeyRecord | None = None
        self.has_submitted = False

    @property
    def name(self) -> str:
        """The id of the caller's key, or the caller's address if the caller has not signed in."""
        return self.address if self.record is None else self.record.key_id

    @property
    def key_id(self) -> str:
        """The id of the caller's key, or the empty string."""
        return "" if self.record is None else self.record.key_id

    @property
    def account(self) -> str:
        """The account of a trader's command that names none."""
        return DEFAULT_ACCOUNT if self.record is None else self.record.only_account or DEFAULT_ACCOUNT

    # Authentication: recording the caller's API key, and checking that it is still valid.

    def sign_in(self, record: KeyRecord) -> None:
        """Gives the caller a key that keys.py has verified, and counts one request against the key's rate limit."""
        self.rules.recent.add(record.key_id, 1)
        self.rules.of_keys.take(record.key_id)
        self.record = record

    def sign_in_connection(self, record: KeyRecord) -> None:
        """Records the caller's key like `sign_in`, but does not count a request against its rate limit."""
        self.record = record

    @property
    def lacks_key(self) -> bool:
        return self.record is None and self.rules.current is not None

    def check_has_key(self) -> None:
        if self.lacks_key:
            raise ProblemError(401, "unauthenticated", NO_KEY)

    def check_current(self) -> None:
        """Checks that the key has not been revoked since it was last looked up."""
        if self.record is not None and self.rules.current is not None:
            self.record = self.rules.current(self.record)

    # Counting requests and orders against the caller's rate limits.

    def note_requests(self, count: int) -> None:
        """Adds to the key's request count of the last minute. Call it first, so that refused requests count too."""
        if self.record is not None:
            self.rules.recent.add(self.record.key_id, count)

    def count_request(self) -> None:
        """Counts one request of a connection against the rate limits, and checks that the key is still valid."""
        self.note_requests(1)
        self.check_current()
        self.take_request()

    def take_request(self) -> None:
        """Takes one request from the rate limits. It must have been noted, and the key checked."""
        self.rules.of_addresses.take(self.address)
        if self.record is not None:
            self.rules.of_keys.take(self.record.key_id)

    def count_more(self, count: int) -> None:
        """Charges `count` extra requests to the rate limits. It never raises, even if this overdraws them."""
        if count > 0:
            self.note_requests(count)
            self.rules.of_addresses.charge(self.address, count)
            if self.record is not None:
                self.rules.of_keys.charge(self.record.key_id, count)

    def count_batch(self, size: int) -> None:
        """Charges a batch of `size` commands to the rate limits. The first command was counted when the request began.

        A batch may exceed the limit, but is refused if the limit is already exceeded. Otherwise a client could open
        many requests within the limit, and only then send a large batch in each.
        """
        if size > 1:
            self.rules.of_addresses.check_not_overdrawn(self.address)
            if self.record is not None:
                self.rules.of_keys.check_not_overdrawn(self.record.key_id)
            self.count_more(size - 1)

    def count_payees(self, command: object) -> None:
        """Charges a payment its new payees. Raises a 409 problem, and charges none, if they are too many."""
        record, payees = self.record, self.rules.payees
        if isinstance(command, (Transfer, TransferList)) and record and payees and not self.sees_all:
            self.check_command(command)
            payees.take(record, command)

    def count_orders(self, command: object) -> None:
        """Charges a list one request per order or leg. The command itself must already have been counted once."""
        if isinstance(command, NewList):
            self.count_more(len(command.orders) - 1)
        elif isinstance(command, TransferList):
            self.count_more(len(command.legs) - 1)

    # Authorization: checking which roles and accounts the caller's key allows.

    @property
    def is_unrestricted(self) -> bool:
        """Whether `count_request` and `check_command` can be skipped, since no keys or rate limits apply."""
        return self.rules.current is None and not self.rules.of_addresses.is_set

    @property
    def sees_all(self) -> bool:
        """Whether the caller may see the orders of all accounts."""
        return not self.lacks_key if self.record is None else ALL_ACCOUNTS in self.record.accounts

    @property
    def may_submit(self) -> bool:
        """Whether the caller is an administrator, or may trade for some account."""
        record = self.record
        if record is None:
            return not self.lacks_key
        return record.role is not Role.READ and len(record.accounts) > 0

    def is_for(self, account: str) -> bool:
        return not self.lacks_key if self.record is None else self.record.is_for(account)

    def check_role(self, role: Role) -> None:
        self.check_has_key()
        record = self.record
        if record is not None and not record.role.includes(role):
            article = "an" if role is Role.ADMIN else "a"
            raise _forbidden(
                f"key {record.key_id} ({record.name}) is a {record.role.label} key, but this request needs "
                f"{article} {role.label} key; an administrator can create one with `raftbook account create`"
            )

    def check_account(self, account: str) -> None:
        self.check_has_key()
        record = self.record
        if record is not None and not record.is_for(account):
            accounts = ", ".join(record.accounts) or "no account"
            raise _forbidden(
                f"key {record.key_id} ({record.name}) is for {accounts}, not for {account}; use a key for that account"
            )

    def check_sees_digests(self) -> None:
        """Checks that the caller may see digests and checksums. They could be used to guess private events."""
        self.check_has_key()
        if not self.sees_all:
            raise _forbidden(
                "digests and checksums are shown only to keys for all accounts; an administrator can create one with "
                "`raftbook account create NAME --role read --accounts '*'`"
            )

    def accounts_for(self, account: str | None) -> tuple[str, ...] | None:
        """Returns the accounts that an answer may cover, or None for every account.

        If `account` is given, the key must allow it, and it is the only result. Otherwise the result is the key's
        accounts.
        """
        self.check_has_key()
        if account is not None:
            self.check_account(account)
            return (account,)
        return None if self.record is None or self.sees_all else self.record.accounts

    def check_command(self, command: Submission) -> None:
        """Checks that the caller may submit `command`."""
        if self.rules.current is None:
            return
        if isinstance(command, EncodedOrder) or isinstance(command, OF_TRADERS):  # noqa: SIM101 (compiled, the first is quick)
            self.check_role(Role.TRADE)
            self.check_account(command.account)
        elif isinstance(command, OF_MONEY):
            self._check_payment(command)
        else:
            self.check_role(Role.TRADE if isinstance(command, AdmissionRefusal) else Role.ADMIN)

    def _check_payment(self, command: Any) -> None:
        self.check_role(Role.MONEY)
        if self.sees_all:
            return
        if (why := why_all_accounts(command)) is not None:
            raise _forbidden(
                f"{why}, so this needs a key for all accounts; an administrator can create one with "
                "`raftbook account create NAME --role money --accounts '*'`"
            )
        for payer in (command, *getattr(command, "legs", ())):
            self.check_account(payer.account)

    def check_certificate(self, _: NodeRecord, /) -> None:
        """Checks that the caller may get a certificate for this node."""
        self.check_role(Role.ADMIN)


class JoiningCaller(Caller):
    """A caller with a join token. It may add one node, and get that node's certificate until the node is removed."""

    def __init__(self, caller: Caller, invitation: str, check_unspent: Callable[[], None]) -> None:
        super().__init__(caller.rules, caller.address)
        self.record = KeyRecord(invitation, "join token", Role.READ, (), "", 0)
        self._invitation = invitation
        self._check_unspent = check_unspent

    def check_current(self) -> None:
        self._check_unspent()

    def check_command(self, command: Submission) -> None:
        # Check the join token again: the node that it added may have been removed while the request's body arrived.
        self.check_current()
        if not isinstance(command, AddNode) or command.is_voter or command.invitation != self._invitation:
            raise _forbidden("this token is for one new node without a vote")

    def check_certificate(self, node: NodeRecord, /) -> None:
        if node.invitation != self._invitation:
            raise _forbidden(f"this token has not added {node.node_id}")


def _forbidden(detail: str) -> ProblemError:
    return ProblemError(403, "forbidden", detail)
