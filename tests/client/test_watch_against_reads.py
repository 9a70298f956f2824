"""The views of `watch` equal the venue's own reads, after random commands and lost connections."""

from collections import Counter
from decimal import Decimal
from itertools import islice
from operator import itemgetter

import pytest

import raftbook
from tests.support.client.watching import Dice, assert_money_equals_reads, cut, fund, without
from tests.tiers import seeds

NOT_KEPT = ("average_price", "visible_quantity", "trigger_price", "maker_fee", "taker_fee", "legacy_rules")


@pytest.mark.wide
@pytest.mark.parametrize("money", [pytest.param(False, marks=pytest.mark.long), True])
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 9))])
def test_streamed_account_views_match_queried_orders_and_fills_under_random_trading_and_disconnects(seed, money):
    compare(seed, steps=300, money=money)


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(8, quick=1, first=1))
def test_account_views_match_queried_orders_and_fills_with_tiny_pages(monkeypatch, seed):
    monkeypatch.setattr("raftbook.client.watch._ROWS_PER_PAGE", 2 + seed // 2)
    monkeypatch.setattr("raftbook.client.reads.ORDERS_PER_PAGE", 7)
    monkeypatch.setattr("raftbook.client.paging.ROWS_PER_PAGE", 7)
    compare(seed, steps=40, money=False, bust_share=0.5)


def compare(seed, *, steps, money, bust_share=0.0):
    """`bust_share` of the steps also bust one of the account's fills, of any age."""
    dice, earlier, trade_ids, orders, fills, busts = Dice(seed), [], [0], [], [], []

    def submit(size):
        commands = [dice.command(exchange.log_time_now, orders, trade_ids[-1], earlier) for _ in range(size)]
        for report in exchange.submit_many(commands):
            trade_ids.extend(event["trade_id"] for event in report["events"] if event["event"] == "trade")

    def current_view():
        for view in islice(views, 500):
            fills.extend(view.fills)
            busts.extend(view.busts)
            if not view.is_stale:
                return view
        pytest.fail("the views stay stale")

    with raftbook.in_memory({"limits": {"feed_events_kept": 4}}) as exchange:
        fund(exchange)
        submit(100)
        views = exchange.watch(account="amy", from_sequence=0 if seed % 2 else None, wait_s=0.01, money=money)
        view = current_view()
        start = 0 if seed % 2 else view.log_index
        for _ in range(steps):
            exchange.advance(0.25)
            if is_cut := dice.random() < 0.25:
                cut(exchange)
            if bust_share and fills and dice.random() < bust_share:
                exchange.correct_trade(dice.choice(fills)["trade_id"], explanation="a mistake", allow_debt=True)
            if is_cut:
                for _ in range(dice.randint(0, 6)):  # These push the missed events out of the feed.
                    submit(1)
            submit(dice.choice([1, 1, 1, 1, 2, 3, 5, 30]))
            view = current_view()
            orders = view.orders
            assert orders == without(exchange.orders(account="amy"), *NOT_KEPT)
            if money:
                assert_money_equals_reads(view, exchange.balances(account="amy"), exchange.positions(account="amy"))
        place, net = itemgetter("trade_id", "liquidity"), Counter()
        rows = sorted(
            (row for row in exchange.fills(account="amy", limit="all") if row["log_index"] > start), key=place
        )
    assert fills == without(rows, "corrected")
    assert sorted(busts, key=place) == without([row for row in rows if "corrected" in row], "corrected") != []
    for row in rows:
        net[row["symbol"]] += Decimal(row["quantity"]) * (
            0 if "corrected" in row else 1 if row["side"] == "buy" else -1
        )
    assert view.net_bought == dict(net)
