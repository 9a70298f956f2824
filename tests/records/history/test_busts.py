"""Candles leave out busted trades, whenever and however the history learns of the bust."""

from contextlib import closing
from random import Random

import pytest

from raftbook.market_data.candles import HOUR_NS, MINUTE_NS, SECOND_NS
from raftbook.market_data.minutes import minutes_of
from raftbook.records.history.block_table import BlockTable
from raftbook.records.history.items import log_index_of
from raftbook.records.history.lookups import FindCandles
from raftbook.records.history.store import Store
from raftbook.vocabulary.codes import FILL_CORRECTED, TRADE
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, of_kind
from raftbook.vocabulary.types import DAY_NS, Side
from tests.records.history.counted import terms, trade
from tests.support.direct_history import answered

pytestmark = pytest.mark.usefixtures("tiny_blocks")

START_NS = 20_000 * DAY_NS
SYMBOLS = ("ACME", "ACMEX")
LENGTHS = {"1s": SECOND_NS, "1m": MINUTE_NS, "1h": HOUR_NS, "1d": DAY_NS}


def bust(index, time, trade_id, symbol="ACME") -> bytes:
    return encode_plain((FILL_CORRECTED, index, time, 1, symbol, trade_id, "m", 1, "a", Side.BUY, (1, 0), (5, 0), "No"))


def market(numbers: Random, count: int):
    """Returns one item for each log index, and the log index of the bust of each busted trade."""
    items, busted_at, symbols, time = [], {}, [], START_NS
    for index in range(1, count + 1):
        time += numbers.choices([1, 20 * SECOND_NS, 25 * MINUTE_NS, 9 * HOUR_NS], [8, 8, 2, 1])[0]
        standing = [one for one in range(1, len(symbols) + 1) if one not in busted_at]
        if standing and numbers.random() < 0.2:
            trade_id = numbers.choice(standing[-numbers.choice([1, 4, 100]) :])
            busted_at[trade_id] = index
            items.append(bust(index, time, trade_id, symbols[trade_id - 1]))
        else:
            symbols.append(numbers.choice(SYMBOLS))
            items.append(trade(index, len(symbols), time=time, price=numbers.randint(1, 99), symbol=symbols[-1]))
    return items, busted_at


def check(store, items, busted_at, intervals=LENGTHS):
    trades = map(decode_trade, of_kind([one for one in items if log_index_of(one) <= store.index], TRADE))
    standing = [one for one in trades if busted_at.get(one.trade_id, 10**9) > store.index]
    for symbol in SYMBOLS:
        for interval in intervals:
            found = answered(store, FindCandles(symbol, interval, 1_000)).candles
            assert found == minutes_of(standing, LENGTHS[interval]).get(symbol, []), (symbol, interval, store.index)


@pytest.mark.parametrize("seed", range(4))
def test_candles_equal_those_of_the_standing_trades_through_cuts_restarts_and_retention(tmp_path, seed):
    numbers = Random(seed)
    items, busted_at = market(numbers, 120)
    store = Store(tmp_path / "history", is_durable=False, terms=terms())
    while store.index < len(items):
        end = min(len(items), store.index + numbers.randint(1, 12))
        store.add(end, items[store.index : end])
        check(store, items, busted_at)
        if numbers.random() < 0.3:
            store.cut(max(0, end - numbers.randint(1, 9)))
            check(store, items, busted_at)
        elif numbers.random() < 0.3:
            while not store.upkeep.is_packed:
                store.upkeep.pack()
            store.close()
            store = Store(tmp_path / "history", is_durable=False, terms=terms())
    with closing(store):
        while store.retention.remove_oldest():
            check(store, items, busted_at, ["1d"])


def test_a_day_whose_first_trades_are_deleted_keeps_its_candle(tmp_path):
    with closing(Store(tmp_path / "history", is_durable=False, terms=terms())) as store:
        store.add(16, [trade(index, time=START_NS + index * HOUR_NS, price=index) for index in range(1, 17)])
        store.retention.remove_oldest()
        store.add(17, [bust(17, START_NS + 17 * HOUR_NS, 16)])
        (day,), hours = (answered(store, FindCandles("ACME", name, 100)).candles for name in ("1d", "1h"))
        assert (day.open, day.trade_count, hours[-1].close) == (1, 16, 15)


@pytest.mark.parametrize("seed", range(4))
def test_a_recount_takes_out_the_busts_that_an_earlier_release_neither_indexed_nor_counted(tmp_path, monkeypatch, seed):
    items, busted_at = market(Random(seed), 160)
    with monkeypatch.context() as earlier, closing(Store(tmp_path / "history", is_durable=False, terms=terms())) as old:
        earlier.setattr("raftbook.records.history.postings.FILL_CORRECTED", None)
        earlier.setattr(BlockTable, "_take_busts", lambda _self, _blocks, rest: rest)
        old.add(120, items[:120])
        old.upkeep.note_scan()
    monkeypatch.setattr("raftbook.records.history.upkeep._BLOCKS_RECOUNTED_AT_ONCE", 3)
    with closing(Store(tmp_path / "history", is_durable=False, terms=terms())) as store:
        store.add(121, items[120:121])
        with pytest.raises(AssertionError):
            check(store, items, busted_at)
        while not store.upkeep.is_recounted:
            store.upkeep.recount()
        check(store, items, busted_at)
    with closing(Store(tmp_path / "history", is_durable=False, terms=terms())) as store:
        assert store.upkeep.is_scanned
        assert store.upkeep.is_recounted
        store.add(160, items[121:])  # Counting a minute again must not bring an old bust's trade back.
        check(store, items, busted_at)
        store.cut(100)
        check(store, items, busted_at)
