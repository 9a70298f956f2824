"""The order flow of AMZN on Nasdaq, 2012-06-21, followed for its first hours: the same book at every command."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.engine import Entry, Exchange, Run, Side
from tests.market_data.following import Folds, assert_equal_market
from tests.support.recorded_flow import INSTRUMENT, read_recorded_flow

if TYPE_CHECKING:
    from pathlib import Path

FLOW = "AMZN_flow_5.csv.gz"
LEVELS = 5
LAST_ROW = 45_000
COMMANDS_PER_WHOLE_BOOK = 2_500


def test_nasdaqs_order_flow_is_followed(order_flow_data: Path):
    exchange = Exchange()
    followers = {"from the beginning": Folds()}
    recorded = read_recorded_flow(order_flow_data / FLOW, "nasdaq", LAST_ROW)
    commands = [INSTRUMENT, *(line.command for line in recorded)]

    for index, command in enumerate(commands, 1):
        executions = exchange.apply(index, Entry(index * 10**8, (Run("test", index, (command,)),)))
        expected_depth = exchange.depth("AMZN", LEVELS)
        for folds in followers.values():
            [update] = folds.apply(executions)
            depth = folds["AMZN"].market.level2.depth(LEVELS)
            assert tuple([level[:2] for level in side] for side in depth) == expected_depth, update
        if index % COMMANDS_PER_WHOLE_BOOK == 0:
            for folds in followers.values():
                assert_equal_market(folds["AMZN"].market, exchange)
        if index == len(commands) * 7 // 8:
            followers["from the exchange"] = Folds.of_exchange(exchange)

    for folds in followers.values():
        assert_equal_market(folds["AMZN"].market, exchange)
    whole = followers["from the beginning"]["AMZN"].market
    trades = sum(line.expected_maker is not None for line in recorded)
    assert len(followers["from the beginning"].trades["AMZN"]) == trades > 500
    assert len(whole.level3) == sum(1 for side in Side for _ in whole.level3.orders(side))
