"""An earlier ticker is reused only while it is still right."""

import pytest

from raftbook.queries.markets import ticker_of
from tests.records.history.money_market import _AdjustedFlow
from tests.records.history.played import Played


@pytest.mark.parametrize("seed", range(3))
def test_a_reused_ticker_equals_a_new_one_through_orders_settlements_and_busts(seed):
    flow = _AdjustedFlow(seed)
    played = flow.played = Played(seed, 0, flow=flow)
    earlier, reused = {}, 0
    for _ in range(600):
        played.play(1)
        for symbol in played.exchange.books:
            ticker = ticker_of(played, symbol, earlier.get(symbol))
            assert ticker == ticker_of(played, symbol)
            reused += ticker is earlier.get(symbol)
            earlier[symbol] = ticker
    assert reused
