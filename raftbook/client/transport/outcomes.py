"""Tracks how a client's commands have ended, so that `watch` knows what a current view must show. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from raftbook.formats.json.documents.accounts import Report
    from raftbook.vocabulary.stamps import Stamp


class Doubt(NamedTuple):
    """Commands with an unknown outcome: their highest stamp number, and their latest time limit."""

    number: int
    not_after: int


_NO_DOUBT: Final = Doubt(0, 0)


class Outcomes:
    """Passes reports to the `listeners`, and remembers which commands without a report may still run.

    It remembers them even without a listener, since a program may start a new loop after the error.
    """

    def __init__(self) -> None:
        self.listeners: list[Callable[[Report], None]] = []
        self.doubts: dict[int | None, Doubt] = {}
        """The unknown outcomes by sender, with the key None for commands without a stamp.

        Threads share it, so iterate over a copy.
        """
        self.settled_index = 0
        """Every command that was removed from `doubts` has either run by this log index, or will never run."""

    def reported(self, reports: list[Report]) -> list[Report]:
        for listener in tuple(self.listeners):
            for report in reports:
                listener(report)
        return reports

    def doubt(self, stamp: Stamp | None, not_after: int) -> None:
        sender, number = (None, 0) if stamp is None else (stamp.sender, stamp.number)
        before = self.doubts.get(sender, _NO_DOUBT)
        self.doubts[sender] = Doubt(max(number, before.number), max(not_after, before.not_after))

    def fence(self, stamp: Stamp, log_index: int) -> None:
        """Notes that a stamped command has run. No lower number of its sender runs after it."""
        if (doubt := self.doubts.get(stamp.sender)) is not None and doubt.number < stamp.number:
            self.settle({stamp.sender: doubt}, log_index)

    def expired(self, now_ns: int) -> dict[int | None, Doubt]:
        return {sender: doubt for sender, doubt in self.doubts.copy().items() if doubt.not_after < now_ns}

    def settle(self, doubts: dict[int | None, Doubt], log_index: int) -> None:
        """Forgets the unknown outcomes in `doubts`, whose commands cannot run after `log_index`.

        If a sender has had a newer unknown outcome since, its entry stays.
        """
        self.settled_index = max(self.settled_index, log_index)
        for sender, doubt in doubts.items():
            if self.doubts.get(sender) is doubt:
                self.doubts.pop(sender, None)
