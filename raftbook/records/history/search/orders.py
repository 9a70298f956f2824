"""Finds what happened to given orders: when they were accepted, changed, traded last and ended."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from itertools import islice

from raftbook.records.history.conversion import large_blocks_with
from raftbook.records.history.items import ACCEPTED, MARK_BEGINS, head_of
from raftbook.records.history.postings import orders_changed_by
from raftbook.records.history.questions import (
    Acceptances,
    Find,
    FindAcceptances,
    FindChanges,
    FindEnds,
    FindLastTrades,
    FoundItem,
    Page,
)
from raftbook.records.history.search.blocks import Steps, block_of_order, needles_of, pieces_of_order
from raftbook.records.history.search.filters import ends_in, fills_in
from raftbook.records.history.sections import Blocks, blocks_of_order
from raftbook.records.history.store import Reader, read_block, read_fresh
from raftbook.vocabulary.event_bytes import of_kind
from raftbook.vocabulary.types import MAX_INTEGER


class _AcceptanceTimes:
    """When orders were accepted."""

    def __init__(self, reader: Reader) -> None:
        self._connection, self._gaps = reader.connection, reader.extent.gaps
        self._blocks: dict[int, list[bytes]] = {}
        self._fresh = _marks(read_fresh(reader.connection, [MARK_BEGINS]))

    def of(self, order_id: int) -> int:
        """When the order was accepted, in ns. 0 if that is not known."""
        marks = self._fresh
        if not marks or order_id < _order_id_of(marks[0]):
            marks = self._marks_in(block_of_order(self._connection, order_id))
        place = bisect_right(marks, order_id, key=_order_id_of)
        if not place:
            return 0
        mark = head_of(marks[place - 1])
        gap = next((gap for gap in self._gaps if gap.up_to > mark.log_index), None)
        if gap is not None and order_id != mark.number:
            following = marks[place:] or self._marks_after(order_id)
            if not following or head_of(following[0]).log_index > gap.up_to:
                return 0  # It may have been accepted in the gap.
        return mark.timestamp

    def _marks_in(self, number: int) -> list[bytes]:
        if number not in self._blocks:
            self._blocks[number] = _marks(read_block(self._connection, number, [MARK_BEGINS]))
        return self._blocks[number]

    def _marks_after(self, order_id: int) -> list[bytes]:
        """The marks of the next block that has any, or else the fresh ones."""
        sql = "SELECT number FROM blocks WHERE first_order_id > ? ORDER BY first_order_id LIMIT 1"
        found = self._connection.execute(sql, (order_id,)).fetchone()
        return self._marks_in(found[0]) if found else [mark for mark in self._fresh if _order_id_of(mark) > order_id]


def _acceptance_times(reader: Reader, order_ids: Iterable[int]) -> Steps[list[int]]:
    accepted = _AcceptanceTimes(reader)
    times = []
    for order_id in order_ids:
        times.append(accepted.of(order_id))
        yield
    return times


def with_acceptances(reader: Reader, ends: list[tuple[bytes, int]]) -> Steps[list[FoundItem]]:
    """Notes on each end when its order was accepted. `ends` are items with the ids of their orders."""
    times = yield from _acceptance_times(reader, (order_id for _, order_id in ends))
    return [FoundItem(item, time) for (item, _), time in zip(ends, times, strict=True)]


def find_acceptances(reader: Reader, question: FindAcceptances) -> Steps[Acceptances]:
    return Acceptances((yield from _acceptance_times(reader, question.order_ids)))


def find_ends(reader: Reader, question: FindEnds) -> Steps[Page]:
    connection, wanted = reader.connection, {*question.order_ids}
    of_account = Find("orders", 0, accounts=(question.account,))
    parts = needles_of(of_account)
    ends: dict[int, bytes] = {}

    def look_at(items: list[bytes]) -> None:
        found = ends_in(items, of_account)
        ends.update((order_id, item) for _, item, order_id in found if order_id in wanted)

    look_at(read_fresh(connection, parts))
    for order_id in wanted:
        if order_id not in ends:
            # An order ends in the last of its blocks.
            accepted_in = block_of_order(connection, order_id)
            within = Blocks(accepted_in, MAX_INTEGER, newest_first=True)
            for number in islice(blocks_of_order(connection, reader.newest, order_id, accepted_in, within), 1):
                look_at(read_block(connection, number, parts))
            yield
    if reader.has_large_blocks and (rest := wanted - ends.keys()):
        within = Blocks(block_of_order(connection, min(rest)), MAX_INTEGER)
        for number in large_blocks_with(connection, of_account.accounts, within):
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


def _marks(items: list[bytes]) -> list[bytes]:
    return of_kind(items, ACCEPTED)


def _order_id_of(mark: bytes) -> int:
    return head_of(mark).number or 0
