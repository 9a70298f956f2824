"""The past through the Python client: pages, and lists that are tables."""

import json
from datetime import date

import pytest

from raftbook.client import Table
from tests.support.sample_orders import order, sell


@pytest.fixture
async def traded(client, monkeypatch):
    """Five trades of one each."""
    monkeypatch.setattr("raftbook.client.paging.ROWS_PER_PAGE", 3)
    orders = [make(f"{make.__name__}{number}", quantity="1") for number in range(5) for make in (sell, order)]
    await client.submit_many([{"op": "new", **fields} for fields in orders])
    return client


async def test_fills_returns_the_newest_rows_and_history_pages_through_all(traded):
    fills = await traded.fills(account="alice", limit=2)
    assert [fill["trade_id"] for fill in fills] == [5, 4]
    assert fills.complete_from == 0
    for what, count in (("fills", 10), ("trades", 5), ("orders", 10), ("transfers", 0)):
        pages = [page async for page in traded.history(what)]
        assert sum(map(len, pages)) == count
        assert all(len(page) <= 3 for page in pages)
    assert [fill["trade_id"] async for page in traded.history("fills", account="bob") for fill in page] == [
        1,
        2,
        3,
        4,
        5,
    ]


async def test_candles_aggregate_trades_and_respect_the_time_range(traded):
    (candle,) = await traded.candles("ACME", "1h")
    assert (candle["trade_count"], candle["volume"]) == (5, "5")
    assert await traded.candles("ACME", "1h", to_time=candle["start"]) == []
    assert await traded.candles("ACME", "1h", to_time=date.max) == [candle]
    assert await traded.fills(from_time=date.max) == [] != await traded.fills(to_time=date.max)


async def test_query_results_are_json_serializable_and_render_as_html_tables(traded):
    await traded.submit({"op": "new", **order("a9", price="99.00")})
    orders = await traded.orders()
    assert type(orders) is Table
    assert json.loads(json.dumps(orders)) == orders
    assert "<td>a9</td>" in orders._repr_html_()
    assert "<td>&lt;b&gt;</td>" in Table([{"name": "<b>"}])._repr_html_()
    book = await traded.book("ACME")
    assert json.loads(json.dumps(book))["bids"] == [["99.00", "5"]]
    assert "<td>buy</td><td>99.00</td><td>5</td>" in book._repr_html_()
    assert (await traded.book("ACME", level=3))._repr_html_() == book._repr_html_()
    async with traded.local_book("ACME") as live:
        assert live._repr_html_() == book._repr_html_()


@pytest.mark.wide
async def test_data_frames_have_numeric_and_timestamp_columns(traded):
    await traded.submit({"op": "new", **order("77", price="99.00", quantity="3")})
    fills = (await traded.fills(account="bob")).to_pandas()
    assert fills["quantity"].sum() == 5.0
    assert str(fills["timestamp"].dtype) == "datetime64[ns, UTC]"
    assert list((await traded.orders()).to_pandas()["client_order_id"]) == ["77"]
    book = (await traded.book("ACME", level=3)).to_pandas()
    assert book[["side", "price", "quantity"]].values.tolist() == [["buy", 99.0, 3.0]]
    assert len((await traded.fills(account="nobody")).to_pandas()) == 0
    expires = Table([{"expire_time": 1_750_000_000_123_456_789}, {}]).to_pandas()["expire_time"]
    assert (expires[0].value, expires.isna().tolist()) == (1_750_000_000_123_456_789, [False, True])
