# Compiled with mypyc.
"""The latest reports of a session, and their outgoing FIX sequence numbers.

Report numbers start at 1 and are never reset. The node's own messages, such as heartbeats, share the outgoing numbers
with them, but are not in the log. The node logs a *mark* before it switches between sending reports and its own
messages. So every node knows which report had which number.
"""

from bisect import bisect_left
from collections import deque
from typing import TYPE_CHECKING, final

from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import after_fields, decode_report, integer_at
from raftbook.vocabulary.types import MOST_OWN_MESSAGES

if TYPE_CHECKING:
    from raftbook.vocabulary.events import SessionReport


def _log_index_of(report: bytes) -> int:
    """Returns an encoded report's log index, which is the field after the kind."""
    log_index: int = integer_at(report, after_fields(report, 1, 1))
    return log_index


@final
class Outbox:
    """Stores a session's encoded reports, numbered from `first` up to but excluding `end`.

    The last mark says what is sent from the outgoing number `mark_number` on: reports if `sends_reports` is set, or
    else the node's own messages. `mark_report` is the first report after the mark. Without a connection, `mark_number`
    and `mark_report` are where the next connection starts. A mark for reports covers at most `most_numbered` reports,
    or all if that is None.

    `spans` records how earlier marks numbered the stored reports. Each span is (first outgoing number, first report
    number, count). `lost_below` is the outgoing number after the last span that was dropped.
    """

    __slots__ = (
        "_dropped",
        "_reports",
        "end",
        "first",
        "lost_below",
        "mark_number",
        "mark_report",
        "most_numbered",
        "sends_reports",
        "spans",
    )

    def __init__(self) -> None:
        self._reports: list[bytes] = []
        """A list, because a deque is slow to index in the middle. The first `_dropped` slots are empty."""
        self._dropped = 0
        self.first = 1
        self.end = 1
        self.most_numbered: int | None = None
        self.mark_number = 1
        self.mark_report = 1
        self.sends_reports = False
        self.spans: deque[tuple[int, int, int]] = deque()
        self.lost_below = 1

    # Read-only methods that the FIX acceptor uses.

    @property
    def count(self) -> int:
        return self.end - self.first

    def all_reports(self) -> list[bytes]:
        """Returns a copy of the stored reports, oldest first."""
        return self._reports[self._dropped :]

    @property
    def limit(self) -> int:
        """The first outgoing number that the last mark does not allow."""
        if not self.sends_reports:
            return self.mark_number + MOST_OWN_MESSAGES
        count, most = self.end - self.mark_report, self.most_numbered
        return self.mark_number + (count if most is None else min(count, most))

    def raw(self, report_number: int) -> bytes:
        """The bytes of a report that is kept."""
        return self._reports[self._dropped + report_number - self.first]

    def joined(self, first: int, end: int) -> bytes:
        """Returns the joined bytes of the reports from `first` up to but excluding `end`. All must still be stored."""
        shift = self._dropped - self.first
        return b"".join(self._reports[first + shift : end + shift])

    def report(self, report_number: int) -> SessionReport | None:
        """Returns the decoded report, or None if it was dropped or does not exist yet."""
        return decode_report(self.raw(report_number)) if self.first <= report_number < self.end else None

    def numbered_from(self, number: int) -> tuple[int, int] | None:
        """Returns (outgoing number, report number) of the first report with an outgoing number of at least `number`.

        Any outgoing numbers in between belong to the node's own messages. If the last mark is for reports, the reports
        that are not sent yet count too. The result is valid only if `number` is at least `first_resendable`. O(log
        marks).
        """
        spans = self.spans
        at = bisect_left(spans, (number, 0, 0))
        if at > 0 and number < spans[at - 1][0] + spans[at - 1][2]:
            at -= 1
        if at < len(spans):
            first_number, first_report, _ = spans[at]
        elif self.sends_reports and max(number, self.mark_number) < self.limit:
            first_number, first_report = self.mark_number, self.mark_report
        else:
            return None
        skipped = max(0, number - first_number)
        return first_number + skipped, first_report + skipped

    @property
    def first_resendable(self) -> int:
        """The lowest outgoing number from which all numbered reports are still stored."""
        if self.spans:
            number, report, _ = self.spans[0]
        elif self.sends_reports:
            number, report = self.mark_number, self.mark_report
        else:
            return self.lost_below
        return min(number + self.first - report, self.limit) if report < self.first else self.lost_below

    def event_of_fill(self, log_index: int, trade_id: int, is_maker: bool) -> int | None:
        """Returns the event number of a trade, or None if this side's report is not stored.

        O(log reports + reports of that entry).
        """
        reports = self._reports
        at = bisect_left(reports, log_index, self._dropped, key=_log_index_of)
        while at < len(reports) and _log_index_of(reports[at]) == log_index:
            report = decode_report(reports[at])
            fill = report.fill
            if report.kind == TRADE and fill is not None and fill.trade_id == trade_id and fill.is_maker == is_maker:
                return report.event_number
            at += 1
        return None

    def may_have_dropped(self, log_index: int) -> bool:
        """Whether a report of the entry at `log_index` may have been dropped."""
        return self.first > 1 and (self.count == 0 or _log_index_of(self.raw(self.first)) >= log_index)

    # Counts and flags that are shown to operators.

    @property
    def waiting_count(self) -> int:
        """How many of the kept reports have no outgoing number yet."""
        return self.end - max(self._first_waiting, self.first)

    @property
    def resendable_count(self) -> int:
        """How many of the kept reports have an outgoing number."""
        oldest = self.spans[0][1] if self.spans else self.mark_report
        return self.end - max(oldest, self.first) - self.waiting_count

    @property
    def has_lost_waiting(self) -> bool:
        """Whether a report was dropped before it had a number."""
        return self._first_waiting < self.first

    @property
    def _first_waiting(self) -> int:
        return self.mark_report + (self.limit - self.mark_number if self.sends_reports else 0)

    # Read-only methods that pools.py uses.

    @property
    def owed_count(self) -> int:
        """The number of reports after the last mark, or 0 if any of them was dropped."""
        return self.end - self.mark_report if self.mark_report >= self.first else 0

    def oldest_time(self) -> int:
        """Returns the log time of the oldest report, which is the field after the kind and the log index."""
        raw = self.raw(self.first)
        time: int = integer_at(raw, after_fields(raw, 1, 2))
        return time

    # Methods that change the outbox, and the check that precedes a new mark.

    def allows(self, next_outgoing: int) -> bool:
        """Whether the last mark allows a node to have reached this outgoing number."""
        return self.mark_number <= next_outgoing <= self.limit

    def add(self, report: bytes) -> None:
        self._reports.append(report)
        self.end += 1

    def mark(self, next_outgoing: int, sends_reports: bool, most_numbered: int | None = None) -> None:
        """Ends the last mark and starts a new one at `next_outgoing`. The caller has checked `allows`."""
        count = next_outgoing - self.mark_number
        if self.sends_reports and count > 0:
            self.spans.append((self.mark_number, self.mark_report, count))
            self.mark_report += count
            self._drop_spans()
        self.mark_number = next_outgoing
        self.sends_reports = sends_reports
        self.most_numbered = most_numbered if sends_reports else None

    def reset(self) -> None:
        """Restarts the outgoing sequence numbers at 1. Call `mark` first.

        Reports that have no outgoing number yet are sent after the reset. But if any such report was dropped, none of
        them is sent.
        """
        self.spans.clear()
        self.mark_number = self.lost_below = 1
        if self.mark_report < self.first:
            self.mark_report = self.end

    def drop_oldest(self) -> None:
        """Drops the oldest report. Amortized O(1)."""
        self._reports[self._dropped] = b""
        self._dropped += 1
        if 2 * self._dropped > len(self._reports):
            self._reports = self._reports[self._dropped :]
            self._dropped = 0
        self.first += 1
        self._drop_spans()

    def _drop_spans(self) -> None:
        spans = self.spans
        while spans and spans[0][1] + spans[0][2] <= self.first:
            number, _, count = spans.popleft()
            self.lost_below = number + count
