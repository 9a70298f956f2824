"""Tests as a user writes them. test_fixture.py runs them, and .ci/try-installs does so outside the checkout."""

import pytest


@pytest.mark.parametrize("number", range(6))
def test_each_test_finds_the_market_as_it_began(raftbook_sandbox, number):
    client = raftbook_sandbox.client()
    assert client.trades("BTCUSDT")[-1]["price"] == "60000.00"
    assert client.orders(account="bot") == []
    client.sell("BTCUSDT", "0.5", price=70_000, account="bot", client_order_id="same")
    raftbook_sandbox.set_price("BTCUSDT", 50_000 + number)
    raftbook_sandbox.fail("unavailable", count=100)


def test_that_fails(raftbook_sandbox):
    client = raftbook_sandbox.client()
    client.buy("BTCUSDT", "0.5", price=59_000, account="bot", client_order_id="waits")
    assert client.buy("BTCUSDT", "5", price=59_000, account="bot", client_order_id="large")["status"] == "accepted"
