"""The log indexes whose references an index has. Pure."""

from collections.abc import Iterable
from functools import reduce
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from raftbook.records.history.extent import Extent, Span, without
from raftbook.vocabulary.types import MAX_INTEGER, TRANSFERS_KEPT_NS


def outside(spans: Iterable[Span], taken: Iterable[Span]) -> tuple[Span, ...]:
    return reduce(without, taken, tuple(spans))


def common(spans: Iterable[Span], others: Iterable[Span]) -> tuple[Span, ...]:
    return outside(spans, outside([Span(0, MAX_INTEGER)], others))


def parts_of(extent: Extent) -> tuple[Span, ...]:
    """The log indexes that a history has."""
    return outside([Span(extent.removed_up_to, extent.index)], [*extent.gaps, Span(0, 0)])


class Hole(NamedTuple):
    """Log indexes whose references are unknown. No payment among them is later than `time`."""

    span: Span
    time: int = MAX_INTEGER


class Waiver(NamedTuple):
    """Log indexes that all members lacked. They are waived once the log has a `waive_references` after `after`."""

    span: Span
    after: int


class Coverage(Struct, frozen=True, array_like=True):
    """An index has the references up to the log index `through`, except in the sorted `holes`."""

    through: int = 0
    holes: tuple[Hole, ...] = ()
    waivers: tuple[Waiver, ...] = ()

    def lost(self, now: int) -> tuple[Span, ...]:
        """The holes that may have payments of the last 30 days."""
        return tuple(span for span, time in self.holes if now <= time + TRANSFERS_KEPT_NS)

    def missing(self, now: int, waived_index: int) -> tuple[Span, ...]:
        """The lost parts that are not waived. They stop payments."""
        return outside(self.lost(now), (span for span, after in self.waivers if after < waived_index))

    def reaching(self, index: int) -> Coverage:
        """Adds a hole from `through` up to `index`."""
        if index <= self.through:
            return self
        return Coverage(index, (*self.holes, Hole(Span(self.through, index))), self.waivers)

    def with_read(self, *spans: Span) -> Coverage:
        coverage = self.reaching(max((span.up_to for span in spans), default=0))
        return Coverage(
            coverage.through,
            tuple(Hole(rest, time) for span, time in coverage.holes for rest in outside([span], spans)),
            tuple(Waiver(rest, after) for span, after in coverage.waivers for rest in outside([span], spans)),
        )

    def with_history(self, extent: Extent) -> Coverage:
        """The coverage once the index has read all of this history."""
        return self.reaching(extent.index).with_read(*parts_of(extent))

    def with_holes(self, spans: Iterable[Span]) -> Coverage:
        new = outside(common(spans, [Span(0, self.through)]), (hole.span for hole in self.holes))
        return replace(self, holes=tuple(sorted([*self.holes, *map(Hole, new)])))

    def dated(self, up_to: int, time: int) -> Coverage:
        """Notes that no payment up to the log index `up_to` is later than `time`. 0 means that there is none."""
        holes = (Hole(span, min(time, old) if span.up_to <= up_to else old) for span, old in self.holes)
        return replace(self, holes=tuple(holes)).since(1)

    def since(self, time: int) -> Coverage:
        """Drops the holes that have no payment from `time` on."""
        return self.with_read(*(hole.span for hole in self.holes if hole.time < time))

    def with_waiver(self, spans: Iterable[Span], after: int, waived_index: int) -> Coverage:
        """Prepares a waiver. It replaces those that were prepared before, and have never come into force."""
        in_force = (waiver for waiver in self.waivers if waiver.after < waived_index)
        return replace(self, waivers=(*in_force, *(Waiver(span, after) for span in spans)))

    def gains_from(self, other: Coverage, now: int, waived_index: int) -> bool:
        """Whether a merge with `other` would fill, date or waive a part of a hole."""
        merged = self.merged(other)
        fills = outside(self.lost(now), merged.lost(now))
        return bool(fills or outside(self.missing(now, waived_index), merged.missing(now, waived_index)))

    def merged(self, other: Coverage) -> Coverage:
        """The coverage of both indexes together. It has only the holes that both have, and the waivers of either."""
        through = max(self.through, other.through)
        holes = tuple(
            Hole(span, min(own.time, theirs.time))
            for own in self.reaching(through).holes
            for theirs in other.reaching(through).holes
            for span in common([own.span], [theirs.span])
        )
        waivers = tuple(sorted({*self.waivers, *other.waivers}))
        return Coverage(through, holes, waivers).with_read(*outside([Span(0, through)], (one.span for one in holes)))
