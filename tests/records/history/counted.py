"""A history that can be counted by hand: the entry at log index N has trade N, with a fee of 1. A day has four."""

import sqlite3
from contextlib import closing
from itertools import groupby

from raftbook.records.history.conversion import FIRST_NEW_BLOCK
from raftbook.records.history.items import trade_id_of
from raftbook.records.history.lookups import Find, FindCandles, FindFees
from raftbook.records.history.money.sums import fees_in
from raftbook.records.history.money.terms import MoneyTerms, TermsCache
from raftbook.records.history.proofs import Proof
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import AppliedEntries
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import DAY_NS, Side, fine_units
from tests.support.direct_history import answered

TRADES = Find("trades", 100_000)
DAYS = FindCandles("ACME", "1d", 100)
ORIGIN = "n1.1"


def terms() -> TermsCache:
    return TermsCache(lambda symbols: [(MoneyTerms(0, 0, "ACME", "USD", "fees", None, 0, 0, 0), symbols)])


def time_of(index: int) -> int:
    return 20_000 * DAY_NS + (index - 1) * DAY_NS // 4 + 1


def digest_of(index: int) -> bytes:
    return b"d%d" % index


def trade(index, trade_id=None, *, time=None, price=10, symbol="ACME", is_auction=False) -> bytes:
    sides = 1, "m", "a", 2, "t", "b", Side.BUY, is_auction, (0, 0), (1, 0)
    return encode_plain((TRADE, symbol, 1, index, time or time_of(index), trade_id or index, price, 5, *sides))


def trades(after, up_to, **fields) -> list[bytes]:
    return [trade(index, **fields) for index in range(after + 1, up_to + 1)]


def told(after, up_to, items=None, *, has_changes=False) -> AppliedEntries:
    items = trades(after, up_to) if items is None else items
    return AppliedEntries(
        after, up_to, digest_of(up_to), len(items), items, 0, b"", has_changes, Proof(ORIGIN, up_to, up_to)
    )


def filled(path, up_to, *, gaps=(), removals=0) -> Store:
    """It has a proof at every tenth entry, and at the end of each part."""
    store = Store(path, is_durable=False, terms=terms())
    for end, next_begin in (*gaps, (up_to, None)):
        while (index := min(end, store.index // 10 * 10 + 10)) > store.index:
            store.add(index, trades(store.index, index), digest_of(index), Proof(ORIGIN, index, index))
        if next_begin:
            store.skip(next_begin)
    while not store.upkeep.is_packed:
        store.upkeep.pack()
    for _ in range(removals):
        store.retention.remove_oldest()
    return store


def ranges(items) -> str:
    """The ids of these trades, such as "1-8 13-20"."""
    runs = ([one for _, one in run] for _, run in groupby(enumerate(map(trade_id_of, items)), lambda x: x[1] - x[0]))
    return " ".join(f"{run[0]}-{run[-1]}" for run in runs)


def trades_of(store) -> str:
    return ranges(answer.item for answer in answered(store, TRADES).answers)


def fees_of(store) -> int | None:
    row = answered(store, FindFees()).row
    return row and fees_in(row)["USD"] // fine_units(1, 0)


def days_of(store) -> list[int]:
    """The number of trades in each daily candle."""
    return [day.trade_count for day in answered(store, DAYS).candles]


def block(index: int) -> str:
    """The condition for the block with this entry, in a history of tiny blocks without gaps."""
    return f"WHERE number = {FIRST_NEW_BLOCK + (index - 1) // 4}"


def bad_block(index: int) -> str:
    return f"UPDATE blocks SET items = CAST(x'01' || items AS BLOB) {block(index)}"


def change(path, sql: str) -> None:
    with closing(sqlite3.connect(path)) as file:
        file.executescript(f"PRAGMA synchronous=OFF; {sql}")
