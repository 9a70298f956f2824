"""What accounts had at the end of a block of the history.

Items have no balances, and a history may lack some of its items. So a balance is summed from a known starting point:

| from | this needs |
|---|---|
| zero, at the beginning of the log | all items up to that moment |
| the balance that the exchange has now | all items after it |

The sections of the index have the sums of their blocks. So a sum reads at most half of the blocks of a section at each
end, however long the history is. The generators yield between steps, to let other searches run.
"""

from collections import Counter
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from functools import partial
from hashlib import blake2b
from itertools import batched, islice
from typing import Final

from raftbook.records.history.blocks import block_at, read_block, read_fresh, row_of_block
from raftbook.records.history.items import log_index_of
from raftbook.records.history.money.sums import COLLECTED, Sums, is_account
from raftbook.records.history.postings import add_money
from raftbook.records.history.sections import (
    SUMS,
    HistoryBlocks,
    Section,
    leaves,
    row_in,
    rows_of_sums,
    split_by_sections,
)
from raftbook.records.history.store import Reader
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import MAX_INTEGER

Amounts = Counter[tuple[str, str]]
"""Amounts with 18 decimals, by account and asset."""
_Rows = Iterable[tuple[str, bytes]]

MOST_LARGE_BLOCKS: Final = 128
"""Read at most this many of an earlier release's blocks for one sum. They lack subtotals, so summing is slow."""
FRESH: Final = MAX_INTEGER
"""A pseudo block number for the items that are not in a block yet."""
ROWS_PER_STEP: Final = 500
_SUMS_OF_BLOCKS: Final[dict[tuple[bytes, frozenset[str]], _Rows]] = {}
"""Caches some accounts' sums of a block, since both ways and all nearby pages of a ledger need the same blocks.

The key has a hash of the block's bytes, so no repair or other file can make an entry wrong.
"""
_MOST_SUMS_OF_BLOCKS: Final = 8_192


class PastAmounts:
    """Sums for `accounts`, or for all if that is None. `blocks_in` finds the blocks that may change their money."""

    def __init__(
        self,
        reader: Reader,
        accounts: Collection[str] | None,
        blocks_in: Callable[[HistoryBlocks], Iterable[int]],
        *,
        has_fee_account: bool,
    ) -> None:
        self._reader, self._blocks_in, newest = reader, blocks_in, reader.newest
        self._accounts = None if accounts is None else {*accounts}
        self.names = None if has_fee_account or accounts is None else tuple(accounts)
        """The names that an item must contain. None with a fee account, since trades do not say who gets their fees."""
        self._rows = None if accounts is None else frozenset((*accounts, *[COLLECTED] * has_fee_account))
        # The writer goes on adding to the sums of the newest blocks, so copy them now.
        self._newest = HistoryBlocks(newest.first, newest.first + newest.block_count - 1)
        parts = newest.sums, newest.transfer_sums
        self._newest_rows = [(name, sums.row_of(name)) for sums in parts for name in self._rows or ()]

    def items_in(self, number: int) -> list[bytes]:
        """Returns the items of a block, without most of those that cannot concern the accounts."""
        connection, parts = self._reader.connection, None if self.names is None else [*map(encode_plain, self.names)]
        return read_fresh(connection, parts) if number == FRESH else read_block(connection, number, parts)

    def from_start(self, block: int) -> Generator[None, None, Amounts | None]:
        """Adds up all changes up to the end of `block`. Returns None if too many blocks would have to be read."""
        return self._change_in(HistoryBlocks(0, block))

    def from_now(self, block: int, now: Amounts, index: int) -> Generator[None, None, Amounts | None]:
        """Like `from_start`, but undoes the later changes in `now`, the balances at log index `index`."""
        since = yield from self._change_in(HistoryBlocks(block + 1, FRESH))
        if since is None:
            return None
        ahead = Sums()  # The history may be ahead of `index`.
        first = block_at(self._reader.connection, "last_index", index + 1) or FRESH
        for number in self._blocks_in(HistoryBlocks(first, FRESH)):
            add_money(ahead, [item for item in self.items_in(number) if log_index_of(item) > index])
            yield
        yield from self.add_sums(now, ahead)
        for batch in batched(since.items(), ROWS_PER_STEP, strict=False):
            now.subtract(dict(batch))
            yield
        return now

    def add_sums(self, amounts: Amounts, sums: Sums, sign: int = 1) -> Generator[None]:
        """Adds the accounts' part of `sums` to `amounts`, or subtracts it if `sign` is -1. It uses up `sums`."""
        names = sums.rows if self._rows is None else self._rows & sums.rows.keys()
        for batch in batched(names, ROWS_PER_STEP, strict=False):
            part = Sums()
            part.rows = {name: sums.rows[name] for name in batch}
            part.fold(self._reader.terms.of({symbol for name in batch for symbol in part.symbols(name)}))
            for name in filter(is_account if self._accounts is None else self._accounts.__contains__, part.rows):
                for asset, amount in part.amounts(name).items():
                    key = name, asset
                    amounts[key] = amounts.get(key, 0) + sign * amount
            yield

    def _change_in(self, within: HistoryBlocks) -> Generator[None, None, Amounts | None]:
        amounts, added, taken = Amounts(), Sums(), Sums()
        if within.first > within.last:
            return amounts
        if any(islice(self._reader.with_large_blocks((), self.names, within), MOST_LARGE_BLOCKS, None)):
            return None
        whole, rest = split_by_sections(self._reader.connection, within)
        for section in whole:
            yield from _add_rows(added, self._rows_in(section))
        for first, last, _ in rest:
            unread = first
            for leaf, rows in self._mostly_within(HistoryBlocks(first, last)):
                yield from _add_rows(added, rows())
                yield from self._add_blocks(added, unread, leaf.first - 1)
                yield from self._add_blocks(taken, leaf.first, first - 1)
                yield from self._add_blocks(taken, last + 1, leaf.last)
                unread = leaf.last + 1
            yield from self._add_blocks(added, unread, last)
        yield from self.add_sums(amounts, added)
        yield from self.add_sums(amounts, taken, -1)
        return amounts

    def _mostly_within(self, within: HistoryBlocks) -> Iterator[tuple[HistoryBlocks, Callable[[], _Rows]]]:
        """Yields the leaf sections for which it is less work to take the blocks outside of `within` from their sums."""
        connection, extent = self._reader.connection, self._reader.extent
        if extent.gaps or within.first > within.last:
            return
        found: list[tuple[HistoryBlocks, Callable[[], _Rows]]] = [
            (section.blocks, partial(self._rows_in, section)) for section in leaves(connection, within, lambda _: True)
        ]
        if self._rows is not None:
            found.append((self._newest, self._newest_rows.copy))
        for leaf, rows in found:
            inside = min(leaf.last, within.last) - max(leaf.first, within.first) + 1
            # The sums still count what retention has removed, and those in memory may count later blocks.
            needed = (leaf.first - 1, leaf.last) if extent.removed_up_to else (leaf.last,)
            if 2 * inside > leaf.last - leaf.first + 1 and all(map(self._has_block, needed)):
                yield leaf, rows

    def _has_block(self, number: int) -> bool:
        return bool(self._reader.connection.execute("SELECT 1 FROM blocks WHERE number = ?", (number,)).fetchone())

    def _rows_in(self, section: Section) -> _Rows:
        connection = self._reader.connection
        if self._rows is None:
            return (row for row in rows_of_sums(connection, section) if row[0] == COLLECTED or is_account(row[0]))
        return ((name, row) for name in self._rows if (row := row_in(connection, section, SUMS + name)))

    def _add_blocks(self, sums: Sums, first: int, last: int) -> Generator[None]:
        for number in self._blocks_in(HistoryBlocks(first, last)) if first <= last else ():
            if self._rows is not None and (block := row_of_block(self._reader.connection, number)):
                for name, row in self._sums_of(number, block[-1], self._rows):
                    sums.add_row(name, row)
            else:
                add_money(sums, self.items_in(number))
            yield

    def _sums_of(self, number: int, content: object, names: frozenset[str]) -> _Rows:
        key = blake2b(content if isinstance(content, bytes) else b"", digest_size=16).digest(), names
        if (rows := _SUMS_OF_BLOCKS.get(key)) is None:
            add_money(sums := Sums(), self.items_in(number))
            if len(_SUMS_OF_BLOCKS) >= _MOST_SUMS_OF_BLOCKS:
                _SUMS_OF_BLOCKS.clear()
            rows = _SUMS_OF_BLOCKS[key] = [(name, sums.row_of(name)) for name in names & sums.rows.keys()]
        return rows


def _add_rows(sums: Sums, rows: _Rows) -> Generator[None]:
    for batch in batched(rows, ROWS_PER_STEP, strict=False):
        for name, row in batch:
            sums.add_row(name, row)
        yield
