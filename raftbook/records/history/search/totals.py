"""Finds the total fees and net transfers of the whole log, including the entries that retention has removed."""

from collections.abc import Callable
from typing import Final

from raftbook.records.history.blocks import read_block, read_fresh
from raftbook.records.history.folding import ALL_TRANSFERS, add_transfers, is_folded
from raftbook.records.history.items import place_of
from raftbook.records.history.lookups import Find, FindNetDeposits, Totals
from raftbook.records.history.money.sums import COLLECTED, NET_DEPOSITS, Sums
from raftbook.records.history.postings import ADJUSTED, add_money
from raftbook.records.history.retained_totals import SUMS, are_whole, removed_sums
from raftbook.records.history.search.scan import Steps, block_range
from raftbook.records.history.sections import HistoryBlocks, Wanted, blocks_with, split_by_sections, sums_in
from raftbook.records.history.store import Reader
from raftbook.vocabulary.codes import BUY, SELL
from raftbook.vocabulary.types import MAX_INTEGER

ALL_FEES: Final = Wanted((COLLECTED,), None, (BUY, SELL, ADJUSTED))


def find_fees(reader: Reader) -> Steps[Totals]:
    if reader.has_large_blocks:
        return Totals(None)
    sums = yield from _total(reader, COLLECTED, ALL_FEES, add_money, reader.extent.index)
    if sums is None:
        return Totals(None)
    sums.rows = {COLLECTED: sums.rows.get(COLLECTED, {})}
    sums.fold(reader.terms.of(sums.symbols(COLLECTED)))
    return Totals(None if sums.symbols(COLLECTED) else sums.row_of(COLLECTED))


def find_net_deposits(reader: Reader, question: FindNetDeposits) -> Steps[Totals]:
    sums = yield from _total(reader, NET_DEPOSITS, ALL_TRANSFERS, add_transfers, question.up_to)
    return Totals(None if sums is None else sums.row_of(NET_DEPOSITS))


def _total(
    reader: Reader, name: str, wanted: Wanted, add: Callable[[Sums, list[bytes]], None], up_to: int
) -> Steps[Sums | None]:
    """Totals the fees or the transfers (`name`) up to log index `up_to`. None if the history is incomplete."""
    # Use the index's subtotals where possible. Read the remaining blocks that match `wanted`, and sum them with `add`.
    connection, extent, after = reader.connection, reader.extent, reader.extent.removed_up_to
    if extent.gaps or not after <= up_to <= extent.index or not are_whole(connection, extent, SUMS):
        return None
    sums = removed_sums(connection, extent, name)
    first, last = (block_range(connection, Find("trades", 0, cursor=(at + 1, 0))).first for at in (after, up_to))
    first = first if after else 0
    for edge in {first, last}:
        items = read_fresh(connection) if edge == MAX_INTEGER else read_block(connection, edge)
        add(sums, [item for item in items if after < place_of(item).log_index <= up_to])
    if first == last:
        return sums
    within = HistoryBlocks(first + 1, last - 1)
    whole, rest = split_by_sections(connection, within)
    for section in whole:
        if name == COLLECTED or is_folded(connection, section):
            sums_in(connection, section, (name,), sums)
        else:
            rest.append(section.blocks)
        yield
    numbers = (number for blocks in rest for number in blocks_with(connection, reader.newest, wanted, blocks))
    for number in reader.with_large_blocks(numbers, None, within):
        add(sums, read_block(connection, number))
        yield
    return sums
