# Compiled with mypyc.
"""Assigns the outgoing MsgSeqNums of a replicated session. See "Marks" in engine/SEMANTICS.md.

A mark is a log command that says: from this MsgSeqNum on come reports (or else session messages, such as heartbeats).
"""

from typing import Final

from raftbook.extras.fix.codec.codec import Numbered
from raftbook.extras.fix.protocol.reports import Reports
from raftbook.extras.fix.protocol.service import Log, ReportsLostError
from raftbook.extras.fix.protocol.session import SessionProtocol
from raftbook.extras.fix.protocol.steps import Steps
from raftbook.queries.kept_session import KeptSession, reports_of_a_mark
from raftbook.queries.venue import instruments_of
from raftbook.vocabulary.commands import SessionMark
from raftbook.vocabulary.types import MOST_OWN_MESSAGES

REPORTS_LOST: Final = (
    "a report that this session lacks is no longer kept; log on with MsgSeqNum 1, and ask for the open orders (35=AF)"
)

MARKS_A_WINDOW: Final = 20
"""A mark reserves MsgSeqNums for N reports. We renew it every N / MARKS_A_WINDOW reports, before it runs out."""


class LogNumbers:
    """Hands out one connection's outgoing MsgSeqNums, once a `SessionMark` in the Raft log has reserved them.

    Call `follow` before each poll to refresh `kept`, which goes stale when the node installs a Raft snapshot.
    """

    def __init__(self, session: SessionProtocol, kept: KeptSession, log: Log, steps: Steps) -> None:
        self.kept = kept
        self.next_outgoing, self.next_report = kept.last_mark
        self._marked_from = self.next_outgoing
        self.holds_reports = False
        self._session = session
        self._log = log
        self._instruments = instruments_of(log.state)
        self.reports = Reports(kept)
        self._steps = steps
        self._sends_reports = False
        self._mark_step = self._progress_step = 0
        self._reports_a_mark = max(1, reports_of_a_mark(log.state) // MARKS_A_WINDOW)

    @property
    def has_lost_reports(self) -> bool:
        return self.next_report < self.kept.first_report

    @property
    def unsent_count(self) -> int:
        return self.kept.end_of_reports - self.next_report

    def follow(self, kept: KeptSession) -> None:
        self.kept, self._instruments = kept, instruments_of(self._log.state)

    def mark(self, *, sends_reports: bool) -> None:
        """Submits a `SessionMark` command, unless the last one already covers the next outgoing message."""
        is_used_up = not sends_reports and self.next_outgoing - self._marked_from >= MOST_OWN_MESSAGES
        if sends_reports != self._sends_reports or is_used_up:
            self._sends_reports = sends_reports
            self._mark_step = self._add_mark()

    def _add_mark(self) -> int:
        self._marked_from = self.next_outgoing
        numbers = self._session.next_incoming, self.next_outgoing
        return self._steps.add(SessionMark(self.kept.session_id, self.kept.connection, *numbers, self._sends_reports))

    def take_own(self) -> int | None:
        return self._take(sends_reports=False)

    def take_report(self) -> Numbered | None:
        kept = self.kept
        if not kept.first_report <= self.next_report < kept.end_of_reports or self.holds_reports:
            return None
        is_due = self._sends_reports and self.next_outgoing - self._marked_from >= self._reports_a_mark
        if is_due and self._progress_step <= self._steps.executed_count:
            self._progress_step = self._add_mark()  # Tells the engine that the earlier reports were sent.
        number = self._take(sends_reports=True)
        if number is None:
            return None
        self.next_report += 1
        return self._numbered(number, self.next_report - 1)

    def first_report(self, first: int, last: int, /) -> Numbered | None:
        kept = self.kept
        if first < kept.first_resendable:
            raise ReportsLostError(REPORTS_LOST)
        found = kept.numbered_from(first)
        return None if found is None or found[0] > last else self._numbered(*found)

    def _take(self, *, sends_reports: bool) -> int | None:
        self.mark(sends_reports=sends_reports)
        if self._mark_step > self._steps.executed_count or self.next_outgoing >= self.kept.outgoing_limit:
            return None
        self.next_outgoing += 1
        return self.next_outgoing - 1

    def _numbered(self, number: int, report_number: int) -> Numbered:
        """Builds a report's message. The caller has checked that the engine still stores the report."""
        return self.reports.numbered(number, self.kept, report_number, self._instruments)
