"""The node names the trades from which the engine gets the last price after a correction."""

import pytest

from raftbook.queries import markets
from raftbook.serving.service import other_trades
from tests.engine.script_commands import parse_command
from tests.serving.api.conftest import open_market
from tests.support.engine.broken_trades import trade_at
from tests.support.memory_node import MemoryNode


@pytest.fixture(autouse=True)
def small_books_and_pages(monkeypatch):
    monkeypatch.setattr(markets, "TRADES_KEPT", 1)
    monkeypatch.setattr(other_trades, "_PAGE", 2)


def trade(service, *prices):
    service.execute(*(order for price in prices for order in trade_at(price, price)))


async def last_prices(http, *trade_ids):
    """After each correction of one batch."""
    commands = [{"op": "correct_trade", "trade_id": one, "explanation": "mistyped"} for one in trade_ids]
    events = [one for report in (await http.post("/v1/commands", json=commands)).json() for one in report["events"]]
    return [one.get("last_price") for one in events if one["event"] == "trade_broken"]


async def test_the_last_price_after_a_correction_is_found_among_trades_made_at_level_6():
    service = MemoryNode(is_upgraded=False)
    async with open_market(service) as http:
        service.execute(parse_command("level 6"))
        trade(service, 1, 2)
        trade(service, 3, 4, 5, 6, 7, 8)
        assert await last_prices(http, 3, 4, 8) == []
        service.execute(parse_command("level 7"))
        assert await last_prices(http, 6, 7, 5, 1, 2) == ["7.00", "5.00", "2.00", "2.00", None]
        again = {"explanation": "mistyped", "symbol": "ACME"}
        assert (await http.post("/v1/trades/5/correction", json=again)).json()["events"][0]["duplicate"]


async def test_the_last_price_is_never_taken_from_before_a_gap_in_the_history(monkeypatch):
    service = MemoryNode(is_upgraded=False)
    async with open_market(service) as http:
        service.execute(parse_command("level 6"))
        trade(service, 1)
        monkeypatch.setattr(service.history, "restored", lambda: service.history.store.skip(service.state.index, []))
        with service.by_snapshot():
            trade(service, 2)
        trade(service, 3, 4)
        service.execute(parse_command("level 7"))
        assert await last_prices(http, 4, 3) == ["3.00", None]


async def test_a_later_gap_in_the_history_does_not_hide_the_last_price(monkeypatch):
    service = MemoryNode(is_upgraded=False)
    async with open_market(service) as http:
        service.execute(parse_command("level 6"))
        trade(service, 1, 2)
        monkeypatch.setattr(service.history, "restored", lambda: service.history.store.skip(service.state.index, []))
        with service.by_snapshot():
            service.execute(parse_command("level 7"))
        assert await last_prices(http, 2) == ["1.00"]


@pytest.mark.parametrize(("prices", "last_price"), [((1,), None), ((1, 2, 3), "2.00")])
async def test_a_correction_needs_no_history_if_the_book_keeps_the_trades(
    http, service, monkeypatch, prices, last_price
):
    monkeypatch.setattr(markets, "TRADES_KEPT", 2)
    trade(service, *prices)
    monkeypatch.setattr(service.history, "ask", None)
    assert await last_prices(http, len(prices)) == [last_price]
