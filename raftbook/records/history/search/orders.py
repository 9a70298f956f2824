"""Finds when given orders were accepted, changed, last traded and ended."""

from bisect import bisect_right
from collections.abc import Callable, Iterable
from itertools import islice
from operator import attrgetter
from typing import Final

from raftbook.records.history.blocks import block_of_order, next_first_order, read_block, read_fresh
from raftbook.records.history.items import ACCEPTED, MARK_BEGINS, Head, head_of
from raftbook.records.history.lookups import (
    Acceptances,
    Find,
    FindAcceptances,
    FindChanges,
    FindEnds,
    FindLastTrades,
    FoundItem,
    Page,
)
from raftbook.records.history.postings import orders_changed_by
from raftbook.records.history.search.filters import ends_in, fills_in
from raftbook.records.history.search.scan import Steps, needles_of, pieces_of_order
from raftbook.records.history.sections import HistoryBlocks, blocks_of_order
from raftbook.records.history.store import Reader
from raftbook.vocabulary.event_bytes import of_kind
from raftbook.vocabulary.types import MAX_INTEGER

_ORDERS_PER_STEP: Final = 16
_order_id_of: Final[Callable[[Head], int]] = attrgetter("number")


class AcceptanceTimes:
    """Looks up when orders were accepted. Caches each block's acceptance records, since lookups tend to cluster."""

    def __init__(self, reader: Reader) -> None:
        self._connection, self._gaps = reader.connection, reader.extent.gaps
        self._fresh = _marks(read_fresh(reader.connection, [MARK_BEGINS]))
        self._first_ids: list[int] = []
        self._blocks: list[tuple[int, list[Head]]] = []
        """The cached blocks, parallel to `_first_ids`. Each is (end of its range of order ids, acceptance records)."""

    def mark_of(self, order_id: int) -> Head | None:
        """Returns the ACCEPTED item of the entry that accepted the order, or None if that is unknown."""
        marks = self._fresh
        if not marks or order_id < _order_id_of(marks[0]):
            marks = self._marks_for(order_id)
        place = bisect_right(marks, order_id, key=_order_id_of)
        if not place:
            return None
        mark = marks[place - 1]
        gap = next((gap for gap in self._gaps if gap.up_to > mark.log_index), None) if self._gaps else None
        if gap is not None and order_id != mark.number:
            following = marks[place:] or self._marks_after(order_id)
            if not following or following[0].log_index > gap.up_to:
                return None  # The order may have been accepted during log entries that the history lacks.
        return mark

    def _marks_for(self, order_id: int) -> list[Head]:
        """Returns the ACCEPTED items of the block that records the order's acceptance, or of an earlier block."""
        place = bisect_right(self._first_ids, order_id)
        if place and order_id < self._blocks[place - 1][0]:
            return self._blocks[place - 1][1]
        block = block_of_order(self._connection, order_id)
        marks = self._marks_in(block)
        if marks and (first_id := _order_id_of(marks[0])) <= order_id:
            next_id = next_first_order(self._connection, order_id, block)
            self._first_ids.insert(place, first_id)
            self._blocks.insert(place, (next_id or MAX_INTEGER, marks))
        return marks

    def _marks_in(self, number: int) -> list[Head]:
        return _marks(read_block(self._connection, number, [MARK_BEGINS]))

    def _marks_after(self, order_id: int) -> list[Head]:
        """Returns the next batch of acceptance records after the block in which this order was accepted."""
        found = next_first_order(self._connection, order_id, block_of_order(self._connection, order_id))
        return self._marks_for(found) if found else [mark for mark in self._fresh if _order_id_of(mark) > order_id]


def _acceptance_times(reader: Reader, order_ids: Iterable[int]) -> Steps[list[int]]:
    accepted = AcceptanceTimes(reader)
    times = []
    for count, order_id in enumerate(order_ids, 1):
        times.append(0 if (mark := accepted.mark_of(order_id)) is None else mark.timestamp)
        if count % _ORDERS_PER_STEP == 0:
            yield
    return times


def with_acceptances(reader: Reader, ends: list[tuple[bytes, int]]) -> Steps[list[FoundItem]]:
    """Attaches each order's acceptance time to its final event. `ends` has (item, order id) pairs."""
    times = yield from _acceptance_times(reader, (order_id for _, order_id in ends))
    return [FoundItem(item, time) for (item, _), time in zip(ends, times, strict=True)]


def find_acceptances(reader: Reader, question: FindAcceptances) -> Steps[Acceptances]:
    return Acceptances((yield from _acceptance_times(reader, question.order_ids)))


def find_ends(reader: Reader, question: FindEnds) -> Steps[Page]:
    connection, wanted = reader.connection, {*question.order_ids}
    of_account = Find("orders", 0, accounts=None if question.account is None else (question.account,))
    parts = needles_of(of_account)
    ends: dict[int, bytes] = {}

    def look_at(items: list[bytes]) -> None:
        found = ends_in(items, of_account)
        ends.update((end.note, end.item) for end in found if end.note in wanted)

    look_at(read_fresh(connection, parts))
    for order_id in wanted:
        if order_id not in ends:
            # An order's final event is in the last block that mentions the order.
            accepted_in = block_of_order(connection, order_id)
            within = HistoryBlocks(accepted_in, MAX_INTEGER, newest_first=True)
            for number in islice(blocks_of_order(connection, reader.newest, order_id, accepted_in, within), 1):
                look_at(read_block(connection, number, parts))
            yield
    if rest := wanted - ends.keys():
        within = HistoryBlocks(block_of_order(connection, min(rest)), MAX_INTEGER)
        for number in reader.with_large_blocks((), of_account.accounts, within):
            look_at(read_block(connection, number, parts))
            if len(ends) == len(wanted):
                break
            yield
    answers = yield from with_acceptances(reader, [(ends[order_id], order_id) for order_id in sorted(ends)])
    return Page(reader.extent.complete_from, answers)


def find_changes(reader: Reader, question: FindChanges) -> Steps[Page]:
    fresh, answers = read_fresh(reader.connection), []
    for order_id in question.order_ids:
        for items in pieces_of_order(reader, order_id, fresh, newest_first=False):
            answers += [FoundItem(item, order_id) for item in items if order_id in orders_changed_by(item)]
            yield
    return Page(reader.extent.complete_from, answers)


def find_last_trades(reader: Reader, question: FindLastTrades) -> Steps[Page]:
    fresh, answers = read_fresh(reader.connection), []
    for order_id in question.order_ids:
        for items in pieces_of_order(reader, order_id, fresh, newest_first=True):
            yield
            if fills := [*fills_in(items, Find("fills", 0, order_id=order_id))]:
                answers.append(FoundItem(fills[-1].item, order_id))
                break
    return Page(reader.extent.complete_from, answers)


def _marks(items: list[bytes]) -> list[Head]:
    return [*map(head_of, of_kind(items, ACCEPTED))]
