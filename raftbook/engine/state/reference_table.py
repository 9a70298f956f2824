# Compiled with mypyc.
"""The references of payments that the exchange remembers, so that each counts once."""

from collections import OrderedDict, deque
from itertools import chain
from operator import attrgetter
from typing import final

from raftbook.engine.state.open_holds import OpenHolds
from raftbook.engine.state.refused_transfers import RefusedTransfers
from raftbook.vocabulary.records import HoldRecord
from raftbook.vocabulary.references import terms_of_hold
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord
from raftbook.vocabulary.types import TRANSFERS_KEPT_NS


def digest_row(
    account: str, reference: str, terms: int, hold: HoldRecord | None, time: int, log_index: int | None
) -> IdempotencyRecord:
    """Returns the row of a list or a hold, which has only the digest of its terms."""
    return IdempotencyRecord(
        account, reference, None, None, None, None, time, log_index=log_index, terms=terms, hold=hold
    )


@final
class ReferenceTable:
    """`by_account` has the answered payments by account and reference, oldest first.

    From feature level 4 on, `queue` has those of all accounts, in the order in which they are forgotten; below that
    level it is None. `asset_uses` counts the accepted ones by asset. `last_move` changes with each accepted one. Only
    caches read it.

    From level 9 on, these have only accepted payments and ended holds, and an asset's count never falls. LedgerRow
    describes the other fields.
    """

    __slots__ = (
        "_open_holds",
        "asset_uses",
        "by_account",
        "forgotten",
        "last_move",
        "queue",
        "raised_index",
        "refusals",
        "waived_index",
    )

    def __init__(self, open_holds: OpenHolds) -> None:
        self.by_account: dict[str, OrderedDict[str, IdempotencyRecord]] = {}
        self.queue: deque[IdempotencyRecord] | None = None
        self.asset_uses: dict[str, int] = {}
        self.last_move = object()
        self.refusals = RefusedTransfers()
        self.forgotten = (0, 0)
        self.raised_index = self.waived_index = 0
        self._open_holds = open_holds

    def known(self, account: str, reference: str) -> IdempotencyRecord | None:
        """What the exchange itself knows of a reference: a payment, a hold, a refusal, or nothing. O(1)."""
        of_account = self.by_account.get(account)
        if of_account is not None and reference in of_account:
            return of_account[reference]
        hold = self._open_holds.get(account, reference)
        if hold is not None:
            return digest_row(account, reference, terms_of_hold(hold), hold, 0, None)
        return self.refusals.rows.get((account, reference))

    def remember(self, record: IdempotencyRecord) -> None:
        of_account = self.by_account.get(record.account)
        if of_account is None:
            of_account = self.by_account[record.account] = OrderedDict()
        of_account[record.reference] = record
        if self.queue is not None:
            self.queue.append(record)
        if record.reason is None:
            self.last_move = record
            if record.asset is not None:
                self.note_use(record.asset)

    def note_use(self, asset: str) -> None:
        self.asset_uses[asset] = self.asset_uses.get(asset, 0) + 1

    def index_of(self, record: IdempotencyRecord) -> int:
        """The log index that a search must reach to cover this reference."""
        return self.raised_index if record.log_index is None else record.log_index

    def forget_oldest(self) -> None:
        """From level 9 on: leaves the oldest reference to the histories."""
        assert self.queue is not None
        oldest = self.queue.popleft()
        self._drop(oldest)
        self.forgotten = self.index_of(oldest), oldest.time

    def forget(self, record: IdempotencyRecord) -> None:
        self._drop(record)
        if record.reason is None and record.asset is not None:
            self.asset_uses[record.asset] -= 1

    def _drop(self, record: IdempotencyRecord) -> None:
        of_account = self.by_account[record.account]
        del of_account[record.reference]
        if not of_account:
            del self.by_account[record.account]

    def set_refusals_apart(self, log_index: int) -> None:
        """Moves the refusals to their own table, as level 9 requires. O(references)."""
        if self.queue:
            self.raised_index = log_index
            for record in self.queue:
                if record.reason is not None:
                    self._drop(record)
                    self.refusals.add(record)
            self.queue = deque([record for record in self.queue if record.reason is None])

    def forget_old(self, account: str, now: int, kept: int) -> None:
        """At feature level 3: forget the account's old transfers, except its last `kept`. O(1) for each one."""
        of_account = self.by_account.get(account)
        while of_account is not None and len(of_account) > kept:
            oldest = next(iter(of_account.values()))
            if now <= oldest.time + TRANSFERS_KEPT_NS:
                break
            self.forget(oldest)

    def share(self, now: int, kept: int) -> None:
        """Put all accounts' transfers into one queue, as feature level 4 requires. O(n log n).

        The queue is sorted by time, and then by account.
        """
        if self.queue is None:
            for account in self.by_account:
                self.forget_old(account, now, kept)
            self.queue = deque(sorted(self.rows(), key=attrgetter("time")))

    def rows(self) -> list[IdempotencyRecord]:
        """All remembered transfers, in the order in which a snapshot stores them."""
        if self.queue is not None:
            return list(self.queue)
        return list(chain.from_iterable([self.by_account[account].values() for account in sorted(self.by_account)]))
