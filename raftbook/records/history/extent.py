"""The ranges of log indexes that a history covers. Pure."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from msgspec import Struct

NO_HISTORY_LIMIT: Final = 1 << 50
"""The size limit in bytes of a history that has none. No disk reaches it."""


class Span(NamedTuple):
    """The log indexes after `after` and up to `up_to`."""

    after: int
    up_to: int


def without(spans: Iterable[Span], taken: Span) -> tuple[Span, ...]:
    parts = (
        part
        for span in spans
        for part in (Span(span.after, min(span.up_to, taken.after)), Span(max(span.after, taken.up_to), span.up_to))
    )
    return tuple(part for part in parts if part.after < part.up_to)


class Extent(Struct, frozen=True, array_like=True):
    """The log indexes that a history covers: all up to `index`, with two exceptions.

    Retention has removed the entries up to `removed_up_to`. The sorted `gaps` are missing, and are requested from other
    nodes. Some items of either range may still be in the file.
    """

    index: int = 0
    removed_up_to: int = 0
    gaps: tuple[Span, ...] = ()

    @property
    def complete_from(self) -> int:
        """The log index from which the history is complete, or 0 if nothing is missing at all."""
        last = self.gaps[-1].up_to if self.gaps else self.removed_up_to
        return last + 1 if last else 0

    def lacks(self, index: int) -> bool:
        return index <= self.removed_up_to or any(gap.after < index <= gap.up_to for gap in self.gaps)

    def next_part(self, after: int) -> Span:
        """Returns the first gap-free range that ends after log index `after`."""
        # If there is no gap-free range after `after`, return the newest stored range, which may be empty.
        begin = self.removed_up_to
        for gap in self.gaps:
            if gap.after > max(begin, after):
                return Span(begin, gap.after)
            begin = gap.up_to
        return Span(begin, self.index)

    def skipped(self, index: int) -> Extent:
        """Returns the extent with a gap from its end up to `index`."""
        if index == self.index:
            return self
        if self.gaps and self.gaps[-1].up_to == self.index:
            return Extent(index, self.removed_up_to, (*self.gaps[:-1], Span(self.gaps[-1].after, index)))
        return Extent(index, self.removed_up_to, (*self.gaps, Span(self.index, index)))

    def with_gap(self, lost: Span) -> Extent:
        """Returns the extent with the gap `lost` added. Adjacent or overlapping gaps are merged."""
        gaps: list[Span] = []
        for gap in sorted((*self.gaps, *without([lost], Span(-1, self.removed_up_to)))):
            before = gaps.pop() if gaps and gaps[-1].up_to >= gap.after else gap
            gaps.append(Span(before.after, max(before.up_to, gap.up_to)))
        return Extent(self.index, self.removed_up_to, tuple(gaps))

    def removed(self, index: int) -> Extent:
        return Extent(self.index, max(self.removed_up_to, index), without(self.gaps, Span(0, index)))

    def ending_at(self, index: int) -> Extent:
        return Extent(index, min(self.removed_up_to, index), without(self.gaps, Span(index, max(index, self.index))))
