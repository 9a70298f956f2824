"""Sends the history's messages to the node. A state is sent only when it changes."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from raftbook.basics.jobs import Job
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import (
    Fault,
    FromHistory,
    JobResult,
    Missing,
    Notice,
    Progress,
    SpaceUsed,
    frame,
)

_PROGRESS_S: Final = 1.0
_REMOVALS_S: Final = 60.0


@dataclass
class Reporter:
    _write: Callable[[bytes], None]
    _limits: Limits
    _clock: Callable[[], float]
    fault: str = ""
    """Why the history is unavailable. Empty while it works."""
    _failing: set[Job] = field(default_factory=set)
    _filled: SpaceUsed = field(default=SpaceUsed(0.0))
    _next_progress_at: float = 0.0
    _next_removals_at: float = 0.0

    def send(self, message: FromHistory) -> None:
        self._write(frame(message))

    def set_fault(self, reason: str) -> None:
        if reason != self.fault:
            self.fault = reason
            self.send(Fault(reason))

    def is_failing(self, job: Job) -> bool:
        return job in self._failing

    def job(self, job: Job, cause: str = "") -> None:
        """Reports a job's failure to the node or, without a `cause`, its recovery."""
        if cause or job in self._failing:
            self._failing = self._failing | {job} if cause else self._failing - {job}
            self.send(JobResult(job.name, cause))

    def progress(self) -> None:
        """Tells the node that the history is catching up, so that the node delays log compaction."""
        # Send nothing if the disk is nearly full: the node should then stop waiting for the history.
        if (now := self._clock()) >= self._next_progress_at and self._limits.has_room():
            self._next_progress_at = now + _PROGRESS_S
            self.send(Progress())

    def filled(self, filled: SpaceUsed) -> None:
        if filled != self._filled:
            self._filled = filled
            self.send(filled)

    def missing(self, missing: Missing) -> None:
        if missing.is_urgent:
            self._filled = SpaceUsed(0.0)  # The node assumes a gap until the next report.
        self.send(missing)

    def removals_if_due(self) -> None:
        if self._clock() >= self._next_removals_at:
            self.removals()

    def removals(self) -> None:
        for setting, span in self._limits.removals.items():
            self._next_removals_at = self._clock() + _REMOVALS_S
            details: dict[str, int | str] = {"first_index": span.after + 1, "last_index": span.up_to, "why": setting}
            self.send(Notice("the oldest part of the history is removed", details, is_warning=False))
        self._limits.removals.clear()
