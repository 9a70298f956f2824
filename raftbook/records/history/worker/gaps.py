"""Asks peers for the entries in the history's gaps, and runs the copies that fill, repair or shrink its file."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from raftbook.basics.jobs import Job
from raftbook.errors import StorageError
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import Items
from raftbook.records.history.retained_totals import RetainedTotals
from raftbook.records.history.store import Store
from raftbook.records.history.worker import quarantine
from raftbook.records.history.worker.adopted import ADOPTED_NAME, with_adopted
from raftbook.records.history.worker.gap_fill import GapFill
from raftbook.records.history.worker.history_file import HistoryFile, SuppliedPage
from raftbook.records.history.worker.limits import Limits
from raftbook.records.history.worker.messages import Missing, Notice, Supply
from raftbook.records.history.worker.reference_searches import ReferenceSearches
from raftbook.records.history.worker.repair import Repair
from raftbook.records.history.worker.reports import Reporter

_FETCH_RETRY_S: Final = 2.0
"""The pause between two requests to other nodes for log entries that this history lacks."""
_COPY_RETRY_S: Final = 60.0
"""The retry delay after a copy of the file has failed, or has filled no gap."""


@dataclass
class Gaps:
    _file: HistoryFile
    _reporter: Reporter
    _limits: Limits
    _repair: Repair
    _references: ReferenceSearches
    _clock: Callable[[], float]
    _gap_fill: GapFill | None = None
    _next_step_at: float = 0.0
    _next_remains_request_at: float = 0.0
    _gaps_asked: int = 0
    _asked_up_to: int = 0
    """The log index at which the oldest gap ends. Set when peers are asked to fill that gap."""
    _adoption_fault: str = ""

    @property
    def is_copying(self) -> bool:
        return self._gap_fill is not None

    def note_repair(self) -> None:
        self._asked_up_to = 0

    def record(self, store: Store, gaps: list[Span]) -> None:
        if gaps:
            self.stop()
            self._references.distrust(store, gaps)
            store.add_gaps(gaps)
            event = "the history lacks trades, as after its files were copied while a node ran; it names a gap"
            self._reporter.send(Notice(event, {"after": gaps[0].after, "up_to": gaps[-1].up_to}))

    def delays_retention(self, store: Store) -> bool:
        """Whether retention should wait for one attempt to fetch the oldest missing entries from peers.

        If retention removed that log range first, the all-time totals of fees and transfers would lack the missing
        entries.
        """
        gaps = store.extent.gaps
        if not gaps or self._file.is_stalled:
            return False
        is_tried = gaps[0].up_to == self._asked_up_to and self._file.missing is None and self._gap_fill is None
        return not is_tried and store.retention.may_remove_next(gaps[0]) and self._limits.has_room()

    def step(self, store: Store) -> bool:
        """Runs one step of asking peers for missing log entries, or of copying them in. True if more remains."""
        gap_fill, gaps = self._gap_fill, store.extent.gaps
        if self._file.missing is not None:
            return False
        if gap_fill is None:
            if self._clock() < self._next_step_at:
                return False
            self._next_step_at = self._clock() + _FETCH_RETRY_S
            if self._repair.damage or self._limits.needs_copy(store):
                self._begin(store, Span(0, 0))
            elif not gaps:
                self._reporter.job(Job.HISTORY_COPY)
                self._reporter.job(Job.HISTORY_ADOPTION)
                self._adoption_fault = ""
            if self._gap_fill is None:
                self._ask_for_lacking(store)
        elif gap_fill.is_overtaken:
            self.stop(_FETCH_RETRY_S)
        elif self._limits.is_copy_full(gap_fill.copy) and gap_fill.copy.retention.remove_oldest():
            pass
        elif gap_fill.step():
            self._replace_file(store, gap_fill)
        elif gap_fill.missing is not None:
            self._file.ask_for(gap_fill.missing)
        return self._gap_fill is not None

    def _ask_for_lacking(self, store: Store) -> None:
        removed, gaps = store.extent.removed_up_to, store.extent.gaps
        if self._clock() >= self._next_remains_request_at and not store.has_whole_retained_totals:
            self._next_remains_request_at = self._clock() + _COPY_RETRY_S
            self._file.ask_for(Missing(removed, removed, 0, is_urgent=False, removed_up_to=removed))
        elif gaps:
            self._gaps_asked += 1
            gap = gaps[0] if self.delays_retention(store) else gaps[-self._gaps_asked % len(gaps)]
            if gap == gaps[0]:
                self._asked_up_to = gap.up_to
            self._file.ask_for(Missing(*gap, 0, is_urgent=False, removed_up_to=removed))

    def with_adopted(self, store: Store, supply: Supply) -> Items:
        """Returns the reply, or the items of the operator's backup if those serve better."""
        if supply.missing.is_urgent:
            return supply.items
        path, items, fault = self._file.path.with_name(ADOPTED_NAME), supply.items, ""
        try:
            items = with_adopted(path, supply.missing, items, supply.watermarks, store.terms)
        except StorageError as error:
            fault = str(error)
        if fault != self._adoption_fault:
            self._adoption_fault = fault
            self._reporter.job(Job.HISTORY_ADOPTION, fault)
        return items

    def supplied(self, store: Store, missing: Missing, page: SuppliedPage) -> None:
        self._file.stop_asking()
        if self._gap_fill is not None:
            self._gap_fill.supplied((page.through, page.items) if page.is_next else None)
        elif page.remains is not None and missing.after == store.extent.removed_up_to:
            self._begin(store, Span(page.remains.up_to, missing.up_to), page.remains)
        elif missing.after == missing.up_to:
            pass  # The request was only for the totals and daily candles of deleted entries, and no peer has them.
        elif page.is_next:
            self._begin(store, Span(missing.after, missing.up_to))
        elif page.complete_from <= missing.up_to:
            self._file.ask_for(Missing(page.complete_from - 1, missing.up_to, 0, is_urgent=False))

    def _begin(self, store: Store, gap: Span, remains: RetainedTotals | None = None) -> None:
        size_bytes = self._limits.copy_bytes(store)
        if self._limits.has_room(size_bytes):
            remains = remains or store.read_retained_totals()
            self._gap_fill = GapFill(store, self._file.open_store(self._file.copy_path, like=store), gap, remains)
        else:
            self._next_step_at = self._clock() + _COPY_RETRY_S
            event = "the history needs room for a copy of its file, to fill a gap or to get smaller"
            needs = f"the disk needs {self._limits.needed_bytes(size_bytes):,} free bytes for that; free some space"
            self._reporter.send(Notice(event, {"size_bytes": size_bytes, "fix": needs}))
            self._reporter.job(Job.HISTORY_COPY, needs)

    def give_up(self, cause: str) -> None:
        """Deletes an unfinished copy, and reports why."""
        if self._gap_fill is not None:
            self.stop(_COPY_RETRY_S)
            self._reporter.job(Job.HISTORY_COPY, cause)

    def stop(self, pause_s: float = 0.0) -> None:
        if self._gap_fill is not None:
            self._gap_fill.copy.close()
            self._gap_fill = None
            quarantine.delete(self._file.copy_path)
        if not self._file.is_fetching:
            self._file.stop_asking()
        self._next_step_at = self._clock() + pause_s

    def _replace_file(self, store: Store, gap_fill: GapFill) -> None:
        self._references.secure(gap_fill.copy.extent.removed_up_to)
        if gap_fill.hidden_gaps:
            self._references.distrust(store, gap_fill.hidden_gaps)
        gap_fill.copy.file.checkpoint()  # The checkpoint syncs the copy to the disk.
        is_checkpointed = store.file.checkpoint()
        removed = max(store.extent.removed_up_to, gap_fill.inherited.up_to)
        self._limits.note_removal("max_bytes", removed, gap_fill.copy.extent.removed_up_to)
        gap_fill.copy.close()
        self._gap_fill = None
        if not is_checkpointed:
            self._repair.note_file_aside()
        self._file.replace_by_copy(is_checkpointed=is_checkpointed)
        self._reporter.job(Job.HISTORY_COPY)
        if self._repair.damage:
            self._repair.end(self._repair.damage)
        elif gap_fill.gap.after < gap_fill.gap.up_to and not gap_fill.hidden_gaps:
            self._reporter.send(Notice("a gap of the history is filled", gap_fill.gap._asdict()))
        else:
            self._next_step_at = self._clock() + _COPY_RETRY_S
