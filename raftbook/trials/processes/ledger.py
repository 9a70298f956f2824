"""What traders sent, where they sent it, and what they were told. log_check.py compares it with the logs."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, Literal, NamedTuple

import msgspec

from raftbook.formats.fix.codec import Outgoing
from raftbook.vocabulary.commands import Command

Report = Mapping[str, Any]


class DefiniteAnswer(NamedTuple):
    """The parts of a definite answer that the check needs. Fields that a protocol lacks are left out.

    `submission` is (origin, sequence). `fingerprint` is a hash of the whole report.
    """

    is_accepted: bool
    order_id: int | None
    filled_quantity: str | None
    submission: tuple[str, int] | None = None
    log_index: int | None = None
    fingerprint: int | None = None


@dataclass(slots=True)
class Attempt:
    """One sending of one command. Times are in seconds, monotonic.

    Without a `node_id`, the client library chose the node, and may have sent copies with the same `not_after`.
    `outcome` is "refused" if the node took nothing, and "unknown" if the answer was lost or pending.
    """

    node_id: str | None
    sent_at: float
    answered_at: float = 0.0
    outcome: Literal["definite", "refused", "unknown"] = "unknown"
    answer: DefiniteAnswer | None = None
    report: Report | None = None


@dataclass(slots=True)
class Record:
    """One command of a trader, and its attempts in their order."""

    command: Command
    attempts: list[Attempt] = field(default_factory=list)

    @property
    def is_settled(self) -> bool:
        return any(attempt.answer is not None for attempt in self.attempts)


class Ledger:
    """The records of all traders of one cluster.

    `keeps` says what is stored: only "answers", or also whole "reports". `unknown_field` is a field of orders
    that some nodes do not tell, because they run an earlier release.
    """

    expects_answers = True
    """Whether the traders repeat each command until it has a definite answer."""

    def __init__(self, keeps: Literal["answers", "reports"] = "answers", *, unknown_field: str | None = None) -> None:
        self._keeps = keeps
        self._unknown_field = unknown_field
        self.records: list[Record] = []
        self.commands = 0
        self.trades = 0
        self.resubmitted = 0
        self.outcomes: Counter[str] = Counter()
        self.barriers: int | None = None
        """The number of linearizable reads tried, or None if not counted. Each logs at most one tick."""
        self.last_index = 0
        """The highest log index that a trader was told."""
        self.growth_times: list[float] = []
        """The times at which `last_index` grew, which is when the traders saw a commit."""
        self.fix_reports: dict[str, list[Outgoing]] = {}
        """What the FIX trading session of each account has received."""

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
        """Extracts the definite answer from a report. For a list, it takes the first order."""
        order = report.get("order") or next(iter(report.get("orders", ())), None) or {}
        whole = report if self._unknown_field is None else _without(self._unknown_field, report)
        return DefiniteAnswer(
            report["status"] == "accepted",
            order.get("order_id"),
            order.get("filled_quantity"),
            (report["origin"], report["origin_sequence"]),
            report["log_index"],
            hash(msgspec.json.encode(whole, order="sorted")),
        )

    def longest_gap_s(self, start: float, end: float) -> float:
        """The longest time between two successive commits, if it overlaps the time from `start` to `end`."""
        gaps = (after - before for before, after in pairwise(self.growth_times) if before < end and after > start)
        return max(gaps, default=0.0)


def _without(name: str, value: object) -> object:
    if isinstance(value, Mapping):
        return {key: _without(name, inner) for key, inner in value.items() if key != name}
    return [_without(name, inner) for inner in value] if isinstance(value, list) else value
