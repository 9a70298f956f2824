"""Run `pytest` in this folder. Each test gets a sandbox in which bitcoin costs 60,000 USDT."""

import time

from bot import PAIR, buy_with_stop_loss


def test_the_stop_loss_sells_in_a_crash(raftbook_sandbox):
    exchange = raftbook_sandbox.ccxt("bot")
    stop = buy_with_stop_loss(exchange, 0.1)

    raftbook_sandbox.set_price(PAIR, 58_000)
    assert exchange.fetch_order(stop["id"], PAIR)["status"] == "open"

    raftbook_sandbox.set_price(PAIR, 42_000)
    sold = exchange.fetch_order(stop["id"], PAIR)
    assert (sold["status"], sold["filled"]) == ("closed", 0.0999)
    assert 56_900 < sold["average"] < 57_100


def test_a_lost_answer_does_not_buy_twice(raftbook_sandbox):
    exchange = raftbook_sandbox.ccxt("bot")
    # The order is executed, but the bot gets an error.
    raftbook_sandbox.fail("lost_answer", path="/order", method="POST")

    buy_with_stop_loss(exchange, 0.1)

    orders = exchange.fetch_orders(PAIR)
    assert [(order["side"], order["status"]) for order in orders] == [("buy", "closed"), ("sell", "open")]


def test_the_bot_waits_at_a_rate_limit(raftbook_sandbox, monkeypatch):
    exchange = raftbook_sandbox.ccxt("bot")
    raftbook_sandbox.fail("rate_limit", path="/order", count=2, seconds=30)
    waits = []
    monkeypatch.setattr(time, "sleep", waits.append)

    buy_with_stop_loss(exchange, 0.1)

    assert waits == [30, 30]
    assert [order["side"] for order in exchange.fetch_orders(PAIR)] == ["buy", "sell"]
