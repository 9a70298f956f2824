"""Finds the balances of some or all accounts just before a time."""

import heapq
from bisect import bisect_left
from collections.abc import Iterator
from functools import partial
from itertools import batched, groupby, takewhile
from sqlite3 import Connection
from typing import Final

import msgspec

from raftbook.formats.json import decimal_text, dumps
from raftbook.records.history.blocks import read_block, read_fresh, rows_from
from raftbook.records.history.items import place_of
from raftbook.records.history.lookups import Balances, Find, FindBalances
from raftbook.records.history.money.sums import Sums
from raftbook.records.history.past_amounts import FRESH, ROWS_PER_STEP, Amounts, PastAmounts
from raftbook.records.history.postings import ADJUSTED, PAYOUTS, SETTLED, TRANSFERS, add_money
from raftbook.records.history.search.scan import Steps, block_range
from raftbook.records.history.search.totals import ALL_FEES
from raftbook.records.history.sections import HistoryBlocks, Wanted, blocks_with
from raftbook.records.history.store import Reader
from raftbook.vocabulary.records import BalanceRecord
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, POWERS_OF_TEN, fine_units

_decode_balances: Final = msgspec.msgpack.Decoder(list[BalanceRecord]).decode


def find_balances(reader: Reader, question: FindBalances) -> Steps[Balances]:
    """Sums them in both ways of past_amounts.py, as far as the history allows. The sums must agree."""
    connection, extent, time = reader.connection, reader.extent, question.before
    blocks_in = partial(_blocks_in, reader, question)
    past = PastAmounts(reader, question.accounts, blocks_in, has_fee_account=question.has_fee_account)
    block = block_range(connection, Find("transfers", 1, from_time=time)).first
    last_before, first_after = _indexes_around(connection, time, block)
    counted: list[Amounts | None] = []
    if not extent.removed_up_to and all(first_after <= gap.after for gap in extent.gaps):
        counted.append((yield from past.from_start(block)))
    if last_before >= extent.complete_from:
        now = Amounts()
        for batch in batched(question.balances, ROWS_PER_STEP, strict=False):
            for one in (one for encoded in batch for one in _decode_balances(encoded)):
                now[one.account, one.asset] = fine_units(*one.balance)
            yield
        counted.append((yield from past.from_now(block, now, question.index)))
    known = [amounts for amounts in counted if amounts is not None]
    if not known or extent.index < question.index:
        return Balances(None)
    items = past.items_in(block)
    for amounts in known:
        add_money(later := Sums(), items[bisect_left(items, time, key=lambda item: place_of(item).timestamp) :])
        yield from past.add_sums(amounts, later, -1)
    return Balances((yield from _rows(known[0], known[-1], question)))


def _rows(amounts: Amounts, others: Amounts, question: FindBalances) -> Steps[list[bytes] | None]:
    """Encodes the amounts that are not zero. Returns None if `others` differs, or an asset cannot have its amount."""
    rows = []
    # Unlike a set, the dict keeps the sorted runs of the index. That makes the sort, which is one step, much shorter.
    for batch in batched(sorted({**amounts, **others}), ROWS_PER_STEP, strict=False):
        for name in batch:
            account, asset = name
            amount, other = amounts.get(name, 0), others.get(name, 0)
            if (amount or other) and question.asset in (None, asset):
                decimals = question.assets[asset].decimals
                units, rest = divmod(amount, POWERS_OF_TEN[MAX_DECIMALS - decimals])
                if rest or amount != other:
                    return None
                rows.append(dumps({"account": account, "asset": asset, "balance": decimal_text(units, decimals)}))
        yield
    return rows


def _blocks_in(reader: Reader, question: FindBalances, within: HistoryBlocks) -> Iterator[int]:
    connection, accounts = reader.connection, question.accounts
    if accounts is None:
        yield from takewhile(
            lambda number: number <= within.last, (row[0] for row in rows_from(connection, within.first))
        )
    else:
        own = Wanted(accounts, None, (SETTLED, TRANSFERS, ADJUSTED, PAYOUTS))
        wanted = (own, ALL_FEES) if question.has_fee_account else (own,)
        found = heapq.merge(*(blocks_with(connection, reader.newest, one, within) for one in wanted))
        names = None if question.has_fee_account else accounts
        yield from reader.with_large_blocks((number for number, _ in groupby(found)), names, within)
    if within.last == FRESH:
        yield FRESH


def _indexes_around(connection: Connection, time: int, block: int) -> tuple[int, int]:
    """Returns the log indexes of the last item before `time` (or 0) and of the next item (or MAX_INTEGER)."""
    (previous,) = connection.execute("SELECT max(number) FROM blocks WHERE number < ?", (block,)).fetchone()
    items = [] if previous is None else read_block(connection, previous)[-1:]
    items += read_fresh(connection) if block == FRESH else read_block(connection, block)
    places = [*map(place_of, items)]
    return (
        max((place.log_index for place in places if place.timestamp < time), default=0),
        min((place.log_index for place in places if place.timestamp >= time), default=MAX_INTEGER),
    )
