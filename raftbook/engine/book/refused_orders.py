# Compiled with mypyc.
"""Refused new orders and replaces, remembered so that no late copy of one is accepted.

A client sends an order again if its node failed or did not answer. Each copy is a submission of its own, and the log
may have them in any order. Without a memory, a late copy could be accepted after the book has changed. The order would
then rest, although its owner thinks it was refused. So a copy of a remembered order gets the same refusal, and changes
nothing.

A copy has the same account, client order id and content. The content is all fields except `not_after`, and 100.5 is the
same price as 100.50. An order with other content under the same id is a new order, and is checked as one. A
list is remembered as a whole, under the client order id of its first order. A replace is remembered only if it has a
`replace_id`.

**How long.** A refusal is remembered until log time passes the latest `not_after` of the copies that were answered. So
a copy with a later `not_after` prolongs the memory. When the memory ends, all these copies are late, and log time never
goes back. This guarantees:

    Once a submission is refused, no copy whose `not_after` is at most as late as its own is ever accepted.

Two refusals need no memory. After `submission_expired`, these copies are late already. (A copy with a later `not_after`
is a new attempt, which the client asks for.) After `duplicate_client_order_id`, the order that has the id is remembered
itself, for much longer than copies are in flight. But if the refused order has a higher `generation`, it could be
accepted once the existing order has ended. So this refusal is remembered.

**Limits.**

- The engine knows only the copies that it has seen. After the memory has ended, it may accept a copy whose `not_after`
  is later than all of theirs. A client that gives all copies of an order the same `not_after` is always safe.
- If nodes fill in `not_after`, it is a fixed time after the copy came in. Copies that came in before the answered one
  are refused if the nodes' clocks differ by less than the time between the attempts. A copy that came in later has an
  answer of its own, and the answer to the last attempt counts.
- A copy without `not_after` may come at any time. So an order without `not_after` is not remembered, and such a copy
  does not prolong the memory.
- If an account has more refused orders than its limit, its oldest is forgotten first. From feature level 2 on, there is
  also a limit for all accounts together. Above it, the refusal that expires first is forgotten early.
- If an order with other content is accepted under the id, the refusals under this id are forgotten, except those of
  a higher `generation`. From then on, copies are refused with `duplicate_client_order_id`.

O(1) to find, O(log remembered) to remember and to forget. Without refused orders it costs nothing.
"""

from collections import OrderedDict
from typing import TYPE_CHECKING, Protocol

from sortedcontainers import SortedDict

from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.types import MAX_INTEGER, with_lowest_terms

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raftbook.vocabulary.types import Reason


type Refusable = NewOrder | NewList | ReplaceOrder


class RefusedOrder:
    """A refused order and its answer, remembered until the log time `not_after` (ns).

    `content` comes from `content_of`. An older refusal has a lower `number`.
    """

    __slots__ = ("content", "detail", "not_after", "number", "reason")

    def __init__(self, content: Refusable, reason: Reason, detail: str | None, not_after: int, number: int) -> None:
        self.content = content
        self.reason = reason
        self.detail = detail
        self.not_after = not_after
        self.number = number


class SortedByExpiry(Protocol):
    """The methods of sortedcontainers.SortedDict that are used here. That package ships no type information."""

    def __len__(self) -> int: ...
    def __setitem__(self, key: tuple[int, int], refused: RefusedOrder, /) -> None: ...
    def __delitem__(self, key: tuple[int, int], /) -> None: ...
    def get(self, key: tuple[int, int], /) -> RefusedOrder | None: ...
    def peekitem(self, index: int, /) -> tuple[tuple[int, int], RefusedOrder]: ...


class RefusedOrders:
    """All remembered refusals. `accounts` has only accounts with refusals, so it is usually empty."""

    __slots__ = ("accounts", "by_expiry", "by_generation", "by_id", "last_number")

    def __init__(self) -> None:
        # Each account's refusals by number, oldest first.
        self.accounts: dict[str, OrderedDict[int, RefusedOrder]] = {}
        # The refusals by (account, client order id), and then by content. Every new order is looked up here.
        self.by_id: dict[tuple[str, bytes], dict[Refusable, RefusedOrder]] = {}
        # The refusals sorted by (not_after, number). Clients choose `not_after`, so an older one may expire later.
        self.by_expiry: SortedByExpiry = SortedDict()
        # The refusals sorted by (account, client order id, generation, number). So `forget_id` visits only those that
        # it removes.
        self.by_generation = SortedDict()
        self.last_number = 0

    def under_id(self, account_name: str, client_order_id: bytes) -> dict[Refusable, RefusedOrder] | None:
        """The account's refusals under this client order id, by their content; None if there are none. O(1)."""
        return self.by_id.get((account_name, client_order_id))

    def remember(
        self,
        content: Refusable,
        reason: Reason,
        detail: str | None,
        *,
        not_after: int,
        limit_per_account: int,
        limit: int,
    ) -> None:
        """Add a refusal that is not remembered yet. If there are too many, another one is forgotten."""
        account = self.accounts.get(content.account)
        if account is None:
            account = self.accounts[content.account] = OrderedDict()
        self.last_number += 1
        refused = RefusedOrder(content, reason, detail, not_after, self.last_number)
        self.by_id.setdefault(id_of(content), {})[content] = refused
        account[refused.number] = refused
        self.by_expiry[not_after, refused.number] = refused
        self.by_generation[_place(refused)] = refused
        if len(account) > limit_per_account:
            self.forget(next(iter(account.values())))
        elif len(self.by_expiry) > limit:
            self.forget(self.by_expiry.peekitem(0)[1])

    def prolong(self, refused: RefusedOrder, not_after: int) -> None:
        """Keep the refusal at least until `not_after`. Call it when a copy with that deadline was answered."""
        if not_after > refused.not_after:
            del self.by_expiry[refused.not_after, refused.number]
            refused.not_after = not_after
            self.by_expiry[not_after, refused.number] = refused

    def forget_id(self, account_name: str, client_order_id: bytes, generation: int) -> int:
        """Forget this id's refusals up to `generation`, since an order has taken the id.

        Returns how many there were.
        """
        if self.under_id(account_name, client_order_id) is None:
            return 0
        first = account_name, client_order_id
        places = list(self.by_generation.irange(first, (*first, generation, MAX_INTEGER)))
        for place in places:
            self.forget(self.by_generation[place])
        return len(places)

    def forget_expired(self, time: int, most: int) -> None:
        """Forget up to `most` refusals whose `not_after` is before `time`. O(log remembered) for each."""
        for _ in range(min(most, len(self.by_expiry))):
            (not_after, _), refused = self.by_expiry.peekitem(0)
            if not_after >= time:
                return
            self.forget(refused)

    def forget(self, refused: RefusedOrder) -> None:
        content = refused.content
        account = self.accounts[content.account]
        key = id_of(content)
        under_id = self.by_id[key]
        del under_id[content]
        if not under_id:
            del self.by_id[key]
        del account[refused.number]
        if not account:
            del self.accounts[content.account]
        del self.by_expiry[refused.not_after, refused.number]
        del self.by_generation[_place(refused)]

    def __iter__(self) -> Iterator[RefusedOrder]:
        """Every refusal, sorted by account, each account's oldest first. O(n)."""
        for _, account in sorted(self.accounts.items()):
            yield from account.values()


def id_of(content: Refusable) -> tuple[str, bytes]:
    """The key in `RefusedOrders.by_id`. That of a replace begins with a space, which no client order id has."""
    name = f" {content.replace_id}" if isinstance(content, ReplaceOrder) else orders_of(content)[0].client_order_id
    return content.account, name.encode()


def _place(refused: RefusedOrder) -> tuple[str, bytes, int, int]:
    account, name = id_of(refused.content)
    return account, name, generation_of(refused.content), refused.number


def generation_of(content: Refusable) -> int:
    return NONE if isinstance(content, ReplaceOrder) else orders_of(content)[0].generation or NONE


def orders_of(content: Refusable) -> tuple[NewOrder, ...]:
    if isinstance(content, ReplaceOrder):
        return ()
    return content.orders if isinstance(content, NewList) else (content,)


def content_of(command: Refusable) -> Refusable:
    """Normalize a command, so that its copies compare equal: no `not_after`, and numbers in lowest terms. O(1)."""
    if isinstance(command, NewList):
        orders = tuple([_content_of(order) for order in command.orders])
        return command._replace(orders=orders, not_after=None, legacy_rules=None)
    if isinstance(command, ReplaceOrder):
        return ReplaceOrder._make(with_lowest_terms(command._replace(not_after=None)))
    return _content_of(command)


def _content_of(order: NewOrder) -> NewOrder:
    return NewOrder._make(with_lowest_terms(order._replace(not_after=None)))
