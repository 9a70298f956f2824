"""The order flow of AMZN on Nasdaq, 2012-06-21, followed for its first hours: the same book at every command."""

from typing import TYPE_CHECKING

import pytest

from raftbook.engine import Entry, Exchange, Run
from tests.market_data.following import Subscriber, assert_equal_market
from tests.support.recorded_flow import INSTRUMENT, read_recorded_flow

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.campaign

FLOW = "AMZN_flow_5.csv.gz"
LEVELS = 5
LAST_ROW = 45_000
COMMANDS_PER_WHOLE_BOOK = 2_500


def test_the_feed_book_matches_the_engine_for_recorded_nasdaq_orders(order_flow_data: Path):
    exchange = Exchange()
    subscriber = Subscriber(exchange)
    recorded = read_recorded_flow(order_flow_data / FLOW, "nasdaq", LAST_ROW)
    commands = [INSTRUMENT, *(line.command for line in recorded)]
    trade_count = 0

    for index, command in enumerate(commands, 1):
        result = exchange.execute_entry(index, Entry(index * 10**8, (Run("test", index, (command,)),)))
        [update] = subscriber.follow(result)
        trade_count += len(update.trades)
        market = subscriber.markets["AMZN"]
        depth = market.level2.depth(LEVELS)
        assert tuple([level[:2] for level in side] for side in depth) == exchange.depth("AMZN", LEVELS), update
        if index % COMMANDS_PER_WHOLE_BOOK == 0 or index == len(commands):
            assert_equal_market(market, exchange)
        if index == len(commands) * 7 // 8:
            exchange = Exchange.from_snapshot(exchange.to_snapshot())
            subscriber = Subscriber(exchange)

    assert trade_count == sum(line.expected_maker is not None for line in recorded) > 500
