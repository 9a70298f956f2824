"""Fills a gap in the middle of a history.

Blocks and candles can only grow at their end. So the history is copied into a second file, with the items of another
node in place of the gap. The first file answers queries meanwhile, and is replaced when the copy has caught up.
"""

from contextlib import closing
from functools import reduce

from raftbook.errors import SequenceGapError
from raftbook.records.history.boundaries import BlockBoundaries
from raftbook.records.history.extent import Extent, Span, without
from raftbook.records.history.items import log_index_of
from raftbook.records.history.retained_totals import RetainedTotals
from raftbook.records.history.search.copies import page_of_items
from raftbook.records.history.search.scan import result_of
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import Missing


class GapFill:
    """Copies `source` into the empty store `copy`, taking the log range `gap` from peers. `gap` may be empty."""

    def __init__(self, source: Store, copy: Store, gap: Span, totals: RetainedTotals | None = None) -> None:
        """With the retained `totals` of deleted entries, the copy starts after those entries."""
        self._source = source
        self.copy = copy
        self.gap = gap
        """The log range to fetch from peers. It is shortened if they stop answering."""
        copy.inherit(totals or source.read_retained_totals())
        self.inherited = Span(0, copy.index)
        self._first_gaps = without(source.extent.gaps, self.inherited)
        self._boundaries = BlockBoundaries()
        self.hidden_gaps: list[Span] = []
        """The log ranges in which the finished copy skips trade ids, as when a peer or a backup lacked trades."""

    @property
    def is_overtaken(self) -> bool:
        """Whether retention has removed items that were not copied yet, which makes the copy useless."""
        return self._source.extent.removed_up_to > self.copy.index

    @property
    def missing(self) -> Missing | None:
        """The request for the next page from peers, or None while the copy is outside the gap."""
        if not self.gap.after <= self.copy.index < self.gap.up_to:
            return None
        return Missing(self.copy.index, self.gap.up_to, len(self.copy.partial_entry), is_urgent=False)

    def supplied(self, page: tuple[int, list[bytes]] | None) -> None:
        """Stores the page requested by `missing`. If no peer has it, the rest of the gap stays unfilled."""
        try:
            if page is not None and self._has_own_entries(*page):
                self.copy.add_page(*page)
                self._boundaries.add(page[1])
                return
        except SequenceGapError:
            pass
        self.gap = Span(self.gap.after, self.copy.index)
        self.copy.skip(self.copy.index)

    def _has_own_entries(self, through: int, items: list[bytes]) -> bool:
        """Checks a peer's page for omissions: it must include every entry that the local file has in that range."""
        offered = [*map(log_index_of, (*self.copy.partial_entry, *items))]
        with closing(self._source.open_reader()) as reader:
            _, own = result_of(page_of_items(reader, self.copy.index, through, 0, len(offered) + 1))
        return set(offered).issuperset(map(log_index_of, own))

    def step(self) -> bool:
        """Copies one page, unless it must come from a peer. Returns whether the copy can replace the source."""
        source, copy = self._source, self.copy
        while not copy.upkeep.is_packed:
            copy.upkeep.pack()
        if self.missing is not None:
            return False
        up_to = self.gap.after if copy.index < self.gap.after else source.index
        with closing(source.open_reader()) as reader:
            through, items = result_of(page_of_items(reader, copy.index, up_to, len(copy.partial_entry)))
        copy.add_page(through, items, may_have_gaps=True)
        self._boundaries.add(items)
        if copy.index < source.index or self.missing is not None:
            return False
        gaps = without(without(source.extent.gaps, self.gap), self.inherited)
        extent = Extent(source.index, source.extent.removed_up_to, gaps).removed(copy.extent.removed_up_to)
        self.hidden_gaps = self._boundaries.hidden_gaps(extent)
        # Include the gaps that the source had when copying began. Retention may have dropped them from the source
        # since, but they still make the copy's totals incomplete.
        copied_gaps = (*gaps, *without(self._first_gaps, self.gap))
        copy.finish_copy(source, reduce(Extent.with_gap, self.hidden_gaps, extent), copied_gaps)
        copy.upkeep.note_scan()
        return True
