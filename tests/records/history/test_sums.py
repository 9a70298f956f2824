"""The last candle of a full page is whole, also if its trades lie in several blocks."""

from contextlib import closing

import pytest

from raftbook.records.history.lookups import FindCandles
from raftbook.records.history.store import Store
from raftbook.vocabulary.types import SECOND_NS
from tests.records.history.counted import digest_of, time_of, trade
from tests.support.direct_history import answered

pytestmark = pytest.mark.quick


@pytest.mark.parametrize("from_time", [0, None], ids=["oldest", "latest"])
def test_one_second_candles_are_not_split_at_page_or_block_boundaries(tmp_path, monkeypatch, from_time):
    monkeypatch.setattr("raftbook.records.history.block_table.ITEMS_PER_BLOCK", 4)
    with closing(Store(tmp_path / "history.sqlite", is_durable=False)) as store:
        for index in range(1, 29):
            store.add(index, [trade(index, time=time_of(1) + (index - 1) // 7 * SECOND_NS)], digest_of(index))
            store.upkeep.pack()
        for limit in range(1, 5):
            candles = answered(store, FindCandles("ACME", "1s", limit, from_time=from_time)).candles
            assert [candle.volume for candle in candles] == [7 * 5] * limit
