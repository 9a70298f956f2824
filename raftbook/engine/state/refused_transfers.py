# Compiled with mypyc.
"""The refused payments, from level 9 on. They have their own table, so they take no room from accepted ones."""

from collections import OrderedDict
from typing import Final, final

from sortedcontainers import SortedList

from raftbook.vocabulary.snapshot_rows import IdempotencyRecord
from raftbook.vocabulary.types import TRANSFERS_KEPT_NS

_OF_EACH_ACCOUNT: Final = 100
"""An account can store so many refusals even if the table is full."""
_MOST_FORGOTTEN: Final = 100
"""One refusal forgets at most so many old ones, which limits its work."""


@final
class RefusedTransfers:
    """`rows` has the refusals by account and reference, oldest first."""

    __slots__ = ("_by_size", "_references", "rows")

    def __init__(self) -> None:
        self.rows: OrderedDict[tuple[str, str], IdempotencyRecord] = OrderedDict()
        self._references: dict[str, OrderedDict[str, None]] = {}
        """The references of each account, oldest first."""
        self._by_size = SortedList()
        """(minus the number of its refusals, account)."""

    def add(self, row: IdempotencyRecord) -> None:
        self.rows[row.account, row.reference] = row
        own = self._references.setdefault(row.account, OrderedDict())
        if own:
            self._by_size.remove((-len(own), row.account))
        own[row.reference] = None
        self._by_size.add((-len(own), row.account))

    def find_room(self, account: str, most: int, now: int) -> bool:
        """Returns whether the account may store another refusal. If the table is full, it first forgets old ones."""
        for _ in range(_MOST_FORGOTTEN):
            if len(self.rows) < most or not self._forget_if_old(now):
                break
        has_few = len(self._references.get(account, ())) < _OF_EACH_ACCOUNT
        return len(self.rows) < (2 * most if has_few else most)

    def make_room(self, most: int, now: int) -> None:
        """At level 9, a full table forgets a refusal that is 30 days old, or else one of the largest account."""
        if len(self.rows) >= most and not self._forget_if_old(now):
            self._forget_oldest_of(self._by_size[0][1])

    def _forget_if_old(self, now: int) -> bool:
        oldest = next(iter(self.rows.values()))
        is_old = now > oldest.time + TRANSFERS_KEPT_NS
        if is_old:
            self._forget_oldest_of(oldest.account)
        return is_old

    def _forget_oldest_of(self, account: str) -> None:
        own = self._references[account]
        self._by_size.remove((-len(own), account))
        del self.rows[account, own.popitem(last=False)[0]]
        if own:
            self._by_size.add((-len(own), account))
        else:
            del self._references[account]
