"""The book of a still sandbox, and of an exchange in memory, while a program trades."""

import pytest

import raftbook

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("still sandbox")]


def test_the_book_of_a_static_sandbox_is_refilled_and_gives_the_same_fills_after_a_reset(sandbox, bot):
    def seen():
        found = []
        for side in ("BUY", "SELL") * 10:
            order = bot.order(side, "MARKET", quantity="1").json()
            depth = bot.http.get("/api/v3/depth", params={"symbol": "BTCUSDT"}).json()
            assert order["status"] == "FILLED"
            assert min(len(depth["bids"]), len(depth["asks"])) >= 20
            found.append((order["orderId"], order["fills"], depth["bids"], depth["asks"]))
        return found

    first = seen()
    sandbox.reset()
    assert seen() == first


def test_the_book_in_memory_is_refilled_while_the_clock_stands_still():
    with raftbook.in_memory(traders=True) as exchange:
        for trade in (exchange.buy, exchange.sell) * 10:
            assert trade("BTCUSDT", "0.5", account="alice")["order"]["status"] == "filled"
