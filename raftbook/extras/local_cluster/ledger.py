"""Records which commands the test traders sent to which node, and the responses. log_check.py checks the record."""

import time
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, Literal, NamedTuple

import msgspec

from raftbook.extras.fix.codec.codec import Outgoing
from raftbook.vocabulary.commands import Command

Report = Mapping[str, Any]


class DefiniteAnswer(NamedTuple):
    """The parts of a command's final report that the log check compares. Fields that an API lacks are None.

    `submission` is (origin, sequence), the id that the receiving node assigned. `fingerprint` hashes the whole report.
    `is_duplicate` marks Binance's "Duplicate order sent.", the only answer that accepts an order without its id.
    """

    is_accepted: bool
    order_id: int | None
    filled_quantity: str | None
    submission: tuple[str, int] | None = None
    log_index: int | None = None
    fingerprint: int | None = None
    is_duplicate: bool = False


@dataclass(slots=True)
class Attempt:
    """One attempt to send one command. Times are monotonic seconds.

    If `node_id` is None, the client library chose the node, and may have sent copies with the same `not_after`.
    `outcome` is "refused" if the node did not take the command, and "unknown" if the response was lost or pending.
    """

    node_id: str | None
    sent_at: float
    answered_at: float = 0.0
    outcome: Literal["definite", "refused", "unknown"] = "unknown"
    answer: DefiniteAnswer | None = None
    report: Report | None = None


@dataclass(slots=True)
class Record:
    """A trader's command, and the attempts to send it, oldest first."""

    command: Command
    attempts: list[Attempt] = field(default_factory=list)

    @property
    def is_settled(self) -> bool:
        return any(attempt.answer is not None for attempt in self.attempts)


class Ledger:
    """The record of all commands that the test traders sent to one cluster, and of the responses.

    With `keeps="reports"`, it stores whole reports, not only a DefiniteAnswer for each.
    """

    expects_answers = True
    """Whether the traders repeat each command until it has a definite answer."""

    def __init__(self, keeps: Literal["answers", "reports"] = "answers") -> None:
        self._keeps = keeps
        self.records: list[Record] = []
        self.commands = 0
        self.trades = 0
        self.resubmitted = 0
        self.outcomes: Counter[str] = Counter()
        self.barriers: int | None = None
        """The number of linearizable reads tried, or None if not counted. Each adds at most one Tick to the log."""
        self.last_index = 0
        """The highest log index in any response to a trader."""
        self.growth_times: list[float] = []
        """The times at which `last_index` grew, which is when the traders saw a commit."""
        self.fix_reports: dict[str, list[Outgoing]] = {}
        """Maps each account to the messages that its FIX trading session has received."""

    def add(self, commands: Iterable[Command]) -> list[Record]:
        records = [Record(command) for command in commands]
        self.commands += len(records)
        self.records += records
        return records

    def attempt(self, record: Record, node_id: str | None) -> Attempt:
        """Records that the command of `record` is being sent now, and returns the new attempt."""
        self.resubmitted += bool(record.attempts)
        record.attempts.append(Attempt(node_id, time.monotonic()))
        return record.attempts[-1]

    def reported(self, attempt: Attempt, report: Report) -> None:
        """Records a report. Unless it is pending, it becomes the attempt's definite answer."""
        is_pending = report["status"] == "pending"
        attempt.report = report if is_pending or self._keeps == "reports" else None
        if not is_pending:
            self.trades += sum(event["event"] == "trade" for event in report["events"])
            self.answered(attempt, self.answer_of(report))

    def answered(self, attempt: Attempt, answer: DefiniteAnswer) -> None:
        attempt.outcome, attempt.answer, attempt.answered_at = "definite", answer, time.monotonic()
        self.outcomes["accepted" if answer.is_accepted else "rejected"] += 1
        if answer.log_index is not None and answer.log_index > self.last_index:
            self.last_index = answer.log_index
            self.growth_times.append(attempt.answered_at)

    def answer_of(self, report: Report) -> DefiniteAnswer:
        """Converts a final report to a DefiniteAnswer. For an order list, it uses the first order."""
        order = report.get("order") or next(iter(report.get("orders", ())), None) or {}
        return DefiniteAnswer(
            report["status"] == "accepted",
            order.get("order_id"),
            order.get("filled_quantity"),
            (report["origin"], report["origin_sequence"]),
            report["log_index"],
            hash(msgspec.json.encode(report, order="sorted")),
        )

    def longest_gap_s(self, start: float, end: float) -> float:
        """Returns the longest gap between two successive commits, among the gaps that overlap `start` to `end`."""
        gaps = (after - before for before, after in pairwise(self.growth_times) if before < end and after > start)
        return max(gaps, default=0.0)
