# Compiled with mypyc.
"""The refused payments, from level 9 on. They have their own table, so they take no room from accepted ones."""

from __future__ import annotations

from collections import OrderedDict
from typing import final

from sortedcontainers import SortedList

from raftbook.vocabulary.snapshot_rows import AnsweredTransfer
from raftbook.vocabulary.types import TRANSFERS_KEPT_NS


@final
class RefusedTransfers:
    """`rows` has the refusals by account and reference, oldest first."""

    __slots__ = ("_by_size", "_references", "rows")

    def __init__(self) -> None:
        self.rows: OrderedDict[tuple[str, str], AnsweredTransfer] = OrderedDict()
        self._references: dict[str, OrderedDict[str, None]] = {}
        """The references of each account, oldest first."""
        self._by_size = SortedList()
        """(minus the number of its refusals, account)."""

    def add(self, row: AnsweredTransfer) -> None:
        self.rows[row.account, row.reference] = row
        own = self._references.setdefault(row.account, OrderedDict())
        if own:
            self._by_size.remove((-len(own), row.account))
        own[row.reference] = None
        self._by_size.add((-len(own), row.account))

    def make_room(self, most: int, now: int) -> None:
        """If the table is full, forgets one refusal: one that is 30 days old, or else one of the largest account."""
        if len(self.rows) < most:
            return
        oldest = next(iter(self.rows.values()))
        account: str = oldest.account if now > oldest.time + TRANSFERS_KEPT_NS else self._by_size[0][1]
        own = self._references[account]
        self._by_size.remove((-len(own), account))
        del self.rows[account, own.popitem(last=False)[0]]
        if own:
            self._by_size.add((-len(own), account))
        else:
            del self._references[account]
