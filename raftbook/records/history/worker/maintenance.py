"""Runs the file's upkeep (upkeep.py) between queries, and scans it once for missing trades (boundaries.py)."""

from bisect import bisect_right
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from raftbook.basics.jobs import Job
from raftbook.records.history.boundaries import BlockBoundaries
from raftbook.records.history.extent import Span
from raftbook.records.history.items import log_index_of
from raftbook.records.history.search.copies import page_of_items
from raftbook.records.history.search.scan import result_of
from raftbook.records.history.store import Store
from raftbook.records.history.worker.gaps import Gaps
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import Notice
from raftbook.records.history.worker.reports import Reporter
from raftbook.records.history.worker.searches import Searches

_INDEX_RETRY_S: Final = 60.0
"""The retry delay after index maintenance has failed or lacked space."""


class BoundaryScan:
    """A scan for missing trades that resumes after a failed step. The store may grow or be trimmed between steps."""

    def __init__(self) -> None:
        self._boundaries, self._place = BlockBoundaries(), (0, 0)

    def step(self, store: Store) -> list[Span] | None:
        """Scans one page. Returns None until the scan is complete, and then the unrecorded gaps that it found."""
        after, offset = max(self._place, (store.extent.removed_up_to, 0))
        with closing(store.open_reader()) as reader:
            through, items = result_of(page_of_items(reader, after, store.index, offset))
        self._boundaries.add(items)
        begun = len(items) - bisect_right(items, through, key=log_index_of)
        self._place = through, begun + (offset if through == after else 0)
        return self._boundaries.hidden_gaps(store.extent) if through >= store.index else None


@dataclass
class Maintenance:
    _reporter: Reporter
    _limits: Limits
    _searches: Searches
    _gaps: Gaps
    _clock: Callable[[], float]
    _scan: BoundaryScan = field(default_factory=BoundaryScan)
    _next_step_at: float = 0.0
    _conversion_notice: str = ""

    def restart_scan(self) -> None:
        self._scan = BoundaryScan()

    def retry_at_once(self) -> None:
        self._next_step_at = 0.0

    def step(self, store: Store) -> bool:
        """Runs one step of indexing, scanning for lost trades or busts, or converting. True if more remains."""
        now = self._clock()
        if now < self._next_step_at:
            return False
        self._next_step_at = now + _INDEX_RETRY_S  # Set the retry delay first, in case the step raises.
        if not store.upkeep.is_packed:
            store.upkeep.pack()
        elif not store.upkeep.is_scanned:
            if (gaps := self._scan.step(store)) is not None:
                self._gaps.record(store, gaps)
                store.upkeep.note_scan()
        elif store.upkeep.is_converted and not store.upkeep.is_recounted:
            store.upkeep.recount()
        elif store.upkeep.is_converted or self._searches.running or self._gaps.is_copying:
            if store.upkeep.is_converted:
                self._reporter.job(Job.HISTORY_INDEX)
            self._next_step_at = now
            return False
        elif self._limits.allows(needs := self._limits.conversion_needs(store)):
            self._report_conversion("the history of an earlier release is being converted")
            if store.upkeep.convert():
                self._report_conversion("the history is converted")
        else:
            fix = "raise max_bytes in [history] to this value, and have free_bytes free on the disk"
            self._report_conversion(
                "the conversion of the history waits for room; nothing is lost", **needs._asdict(), fix=fix
            )
            wanted = f"`max_bytes = {needs.max_bytes}` under [history], and {needs.free_bytes:,} free bytes on the disk"
            self._reporter.job(Job.HISTORY_INDEX, f"the file of an earlier release needs {wanted}")
            return False
        self._reporter.job(Job.HISTORY_INDEX)
        self._next_step_at = now
        return True

    def _report_conversion(self, event: str, **details: int | str) -> None:
        if event != self._conversion_notice:
            self._conversion_notice = event
            self._reporter.send(Notice(event, details))
