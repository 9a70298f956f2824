"""With `money=True`, the views of `watch` have the venue's own balances and positions."""

from contextlib import closing
from itertools import islice

import pytest

import raftbook
from raftbook.client.live.account_state import AccountState, Money
from raftbook.client.live.feed import Feed
from tests.support.client.watching import cut, fund


@pytest.fixture
def exchange():
    with raftbook.in_memory({}, account="amy") as exchange:
        fund(exchange)
        yield exchange


@pytest.fixture
def views(exchange):
    with closing(exchange.watch(money=True, wait_s=0.01)) as views:
        current(views)
        yield views


def current(views):
    return next(view for view in islice(views, 500) if not view.is_stale)


def trade(exchange, symbol, price, buyer="amy", seller="ben"):
    exchange.sell(symbol, 10, price=price, account=seller)
    return exchange.buy(symbol, 10, price=price, account=buyer)


def test_a_base_asset_fee_is_deducted_from_the_balance_but_not_from_net_bought(exchange, views):
    trade(exchange, "RECEIVED", 5)
    view = current(views)
    assert (view.net_bought["RECEIVED"], view.balances[0]["balance"]) == (10, "1000000009.990000")


def test_a_view_shows_the_restored_balances_after_a_bust_of_an_earlier_fill(exchange):
    before = list(exchange.balances())
    trade(exchange, "SPOT", 5)
    with closing(exchange.watch(money=True, wait_s=0.01)) as views:
        assert current(views).balances != before
        exchange.correct_trade(1, explanation="a mistake")
        assert current(views).balances == before


def test_a_view_with_money_still_unpacks_into_six_fields(views):
    assert len(next(views)) == 6


def test_reading_balances_without_the_money_option_raises_an_error_that_names_it(exchange, monkeypatch):
    monkeypatch.setattr(Money, "__init__", None)
    with closing(exchange.watch()) as views, pytest.raises(AttributeError, match=r"only with watch\(money=True\)"):
        _ = next(views).balances


def test_trades_and_cancels_update_a_view_without_resubscribing_to_any_feed(exchange, views, monkeypatch):
    monkeypatch.setattr(Feed, "resubscribe", None)
    for symbol in "PLAIN", "SPOT", "POWER":
        trade(exchange, symbol, 5)
        exchange.cancel(exchange.buy(symbol, 1, price=1))
        assert all(not view.is_stale for view in islice(views, 5, 80))


def test_a_view_recovers_from_a_feed_gap_in_which_no_balance_changed():
    with raftbook.in_memory({"limits": {"feed_events_kept": 4}}, account="amy") as exchange:
        fund(exchange)
        with closing(exchange.watch(money=True, wait_s=0.01)) as views:
            current(views)
            cut(exchange)
            for _ in range(5):
                exchange.buy("PLAIN", 1, price=1)
            assert len(current(views).orders) == 5


def test_an_older_snapshot_is_ignored():
    money = Money()
    money.take(7, [{"asset": "USD"}])
    money.take(6, [])
    assert (money.index, money.rows) == (7, [{"asset": "USD"}])


@pytest.mark.parametrize(
    ("symbol", "due"),
    [("PLAIN", []), ("SPOT", ["balances"]), ("POWER", ["balances", "positions"])],
)
def test_after_a_fill_a_watch_waits_only_for_the_channels_that_the_fill_can_change(exchange, symbol, due):
    state = AccountState("nobody", 0, has_money=True)
    (state.instruments[symbol],) = exchange.instruments(symbol=symbol)
    state.update(9, [{"event": "trade", "symbol": symbol, "trade_id": 1}], [])
    assert [channel for channel, money in state.money.items() if money.due_index == 9] == due


@pytest.mark.parametrize(("field", "is_change"), [("value", False), ("profit", False), ("quantity", True)])
def test_a_change_in_only_the_value_or_profit_of_a_position_does_not_wake_a_watch(field, is_change):
    money = Money()
    money.take(7, [{field: "1"}])
    money.take(7, [{field: "2"}])
    assert (money.version, money.rows) == (1 + is_change, [{field: "2"}])


@pytest.mark.parametrize(
    ("event", "due"),
    [
        ({"event": "trade", "maker_account": "amy"}, ["orders"]),
        ({"event": "trade", "taker_account": "amy"}, ["orders"]),
        ({"event": "deposited", "account": "amy"}, ["balances"]),
        ({"event": "deposited", "account": "ben"}, []),
        ({"event": "position_settled", "account": "amy", "symbol": "POWER"}, ["balances", "positions"]),
    ],
)
def test_after_a_report_a_watch_waits_only_for_the_channels_that_it_affects(event, due):
    state = AccountState("amy", 0, has_money=True)
    state.expect({"events": [event | {"log_index": 9}, event | {"log_index": 8}]})
    assert [channel for channel, one in {"orders": state, **state.money}.items() if one.due_index == 9] == due


def test_after_an_order_snapshot_a_watch_waits_for_balances_and_positions():
    state = AccountState("amy", 0, has_money=True)
    state.reset(9, [], [])
    assert [money.due_index for money in state.money.values()] == [9, 9]
