"""Tracks how a client's commands have ended, for the views of `watch` and for `cancel_all`. Pure."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Final, NamedTuple, Protocol

from raftbook.vocabulary.commands import Trait, ops_with
from raftbook.vocabulary.stamps import Stamp
lazy from raftbook.formats.json.documents.accounts import Report

MOST_ACCOUNTS: Final = 1_000
"""The most accounts that one sender's unknown outcomes name. With more, they count for all accounts."""
ORPHAN_KEPT_NS: Final = 60 * 10**9
"""How long after its time limit an orphan is remembered, for a `cancel_all` whose report is late."""
_OF_OWN_ACCOUNTS: Final = ops_with(Trait.OWN_ACCOUNTS)
_ACCOUNT_FIELDS: Final = ("account", "to_account", "maker_account", "taker_account")


class Doubt(NamedTuple):
    """Commands with an unknown outcome: their highest stamp number, their latest time limit, and their accounts."""

    number: int
    not_after: int
    accounts: frozenset[str] | None = None
    """None stands for all accounts."""


_NO_DOUBT: Final = Doubt(0, 0, frozenset())


class Orphan(NamedTuple):
    """A new order or list that may still run, though its caller waits no longer. Without a stamp, it has no sender."""

    sender: int | None
    number: int
    not_after: int
    document: Mapping[str, object]


class Listener(Protocol):
    """The state of one `watch` loop."""

    account: str
    settled_index: int
    """Each of the account's commands that was in doubt has either run by this log index, or will never run."""
    wake: Callable[[], None]
    """Tells the loop of a report, or of a change of its unknown outcomes. Any thread may call it."""

    def expect(self, report: Report) -> None: ...


def accounts_in(document: Mapping[str, object]) -> set[str]:
    """Returns the accounts that a command or an event names."""
    return {account for field in _ACCOUNT_FIELDS if isinstance(account := document.get(field), str)}


class Outcomes:
    """Passes reports to the listeners of their accounts, and remembers which commands without a report may still run.

    It remembers them even without a listener, since a program may start a new loop after the error. Threads share this
    object, so it iterates over copies, and holds `lock` while it changes an entry. The lock must be reentrant, since
    the garbage collector may end a loop.
    """

    def __init__(self, lock: AbstractContextManager[object]) -> None:
        self._lock = lock
        self.listeners: dict[str, list[Listener]] = {}
        self.doubts: dict[int | None, Doubt] = {}
        """The unknown outcomes by sender, with the key None for commands without a stamp."""
        self.orphans: deque[Orphan] = deque()
        self._fences: dict[int | None, tuple[int, Report]] = {}
        """For each sender, the stamp number and the report of the command that last ended its unknown outcomes."""
        self._settled_index = 0
        """The highest `settled_index` of any account. A new listener starts with it."""

    def add(self, listener: Listener) -> None:
        with self._lock:
            self.listeners.setdefault(listener.account, []).append(listener)
            listener.settled_index = self._settled_index

    def remove(self, listener: Listener) -> None:
        with self._lock:
            (listeners := self.listeners[listener.account]).remove(listener)
            if not listeners:
                del self.listeners[listener.account]

    def _listeners_of(self, accounts: Iterable[str] | None) -> list[Listener]:
        """None stands for all accounts."""
        accounts = list(self.listeners) if accounts is None else accounts
        return [listener for account in accounts for listener in tuple(self.listeners.get(account, ()))]

    def reported(self, reports: list[Report]) -> list[Report]:
        for report in reports if self.listeners else ():
            for listener in self._listeners_of(set[str]().union(*map(accounts_in, report["events"]))):
                listener.expect(report)
                listener.wake()
        return reports

    def doubt(self, stamp: Stamp | None, not_after: int, command: Mapping[str, object] | None = None) -> None:
        sender, number = (None, 0) if stamp is None else (stamp.sender, stamp.number)
        is_own = command and command.get("op") in _OF_OWN_ACCOUNTS and isinstance(command.get("account"), str)
        with self._lock:
            before, accounts = self.doubts.get(sender, _NO_DOUBT), None
            if command and is_own and before.accounts is not None and len(before.accounts) < MOST_ACCOUNTS:
                accounts = before.accounts | accounts_in(command)
            self.doubts[sender] = Doubt(max(number, before.number), max(not_after, before.not_after), accounts)
            if command and command.get("op") in ("new", "new_list"):
                self.orphans.append(Orphan(sender, number, not_after, command))
        for listener in self._listeners_of(accounts):
            listener.wake()

    def doubts_of(self, account: str) -> dict[int | None, Doubt]:
        doubts = self.doubts.copy().items()
        return {sender: one for sender, one in doubts if one.accounts is None or account in one.accounts}

    def fence(self, stamp: Stamp, report: Report) -> None:
        """Notes that a stamped command has run. No lower number of its sender runs after it."""
        if (doubt := self.doubts.get(stamp.sender)) is not None and doubt.number < stamp.number:
            self._fences[stamp.sender] = stamp.number, report
            self.settle({stamp.sender: doubt}, report["log_index"] or 0)

    def forget_orphans(self, now_ns: int) -> None:
        with self._lock:
            while self.orphans and self.orphans[0].not_after + ORPHAN_KEPT_NS < now_ns:
                self.orphans.popleft()

    def may_run_after(self, orphan: Orphan, reports: Sequence[Report]) -> bool:
        """Whether an orphan may run after the first of these commands, which were executed in order with one sender."""
        number, fence = self._fences.get(orphan.sender, (0, None))
        if reports[0].get("timestamp", 0) > orphan.not_after:
            return False
        if fence is None or number <= orphan.number:
            return True
        is_earlier = (fence["log_index"] or 0) < (reports[0]["log_index"] or 0)
        return not (is_earlier or any(one is fence for one in reversed(reports)))

    def expired(self, account: str, now_ns: int) -> dict[int | None, Doubt]:
        return {sender: doubt for sender, doubt in self.doubts_of(account).items() if doubt.not_after < now_ns}

    def settle(self, doubts: dict[int | None, Doubt], log_index: int) -> None:
        """Forgets the unknown outcomes in `doubts`, whose commands cannot run after `log_index`.

        If a sender has had a newer unknown outcome since, its entry stays.
        """
        with self._lock:
            self._settled_index = max(self._settled_index, log_index)
            for sender, doubt in doubts.items():
                for listener in self._listeners_of(doubt.accounts):
                    listener.settled_index = max(listener.settled_index, log_index)
                    listener.wake()
                if self.doubts.get(sender) is doubt:
                    self.doubts.pop(sender, None)
