# Compiled with mypyc.
"""The holds that have not ended."""

from typing import final

from sortedcontainers import SortedList

from raftbook.vocabulary.records import HoldRecord


@final
class OpenHolds:
    """`by_account` has the open holds by account and reference, oldest first. They are never forgotten.

    `names` serves reads. It has ("", account, reference) of each hold, and the same with its payee in front.
    """

    __slots__ = ("_expiries", "by_account", "names", "next_expiry")

    def __init__(self) -> None:
        self.by_account: dict[str, dict[str, HoldRecord]] = {}
        self.names = SortedList()
        self._expiries = SortedList()
        self.next_expiry: int | None = None

    def get(self, account: str, reference: str) -> HoldRecord | None:
        own = self.by_account.get(account)
        return None if own is None else own.get(reference)

    def add(self, hold: HoldRecord) -> None:
        self.by_account.setdefault(hold.account, {})[hold.reference] = hold
        self.names.add(("", hold.account, hold.reference))
        if hold.to_account is not None:
            self.names.add((hold.to_account, hold.account, hold.reference))
        self._move_expiry(hold, None, hold.due_time)

    def change(self, hold: HoldRecord, changed: HoldRecord) -> None:
        """Replaces an open hold, which keeps its place."""
        self.by_account[hold.account][hold.reference] = changed
        self._move_expiry(hold, hold.due_time, changed.due_time)

    def remove(self, hold: HoldRecord) -> None:
        own = self.by_account[hold.account]
        del own[hold.reference]
        if not own:
            del self.by_account[hold.account]
        self.names.remove(("", hold.account, hold.reference))
        if hold.to_account is not None:
            self.names.remove((hold.to_account, hold.account, hold.reference))
        self._move_expiry(hold, hold.due_time, None)

    def _move_expiry(self, hold: HoldRecord, old: int | None, new: int | None) -> None:
        if old == new:
            return
        if old is not None:
            self._expiries.remove((old, hold.account, hold.reference))
        if new is not None:
            self._expiries.add((new, hold.account, hold.reference))
        self.next_expiry = self._expiries[0][0] if self._expiries else None

    def due(self, time: int) -> HoldRecord | None:
        """The first hold that expires by `time`, or None. A tie goes to the lower account, and then reference."""
        if self.next_expiry is None or self.next_expiry > time:
            return None
        _, account, reference = self._expiries[0]
        return self.by_account[account][reference]

    def records(self) -> list[HoldRecord]:
        """All open holds, sorted by account, and then oldest first."""
        return [hold for account in sorted(self.by_account) for hold in self.by_account[account].values()]
