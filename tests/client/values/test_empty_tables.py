"""The data frame of a table without rows."""

import inspect
from typing import get_origin

import pytest

import raftbook

pytestmark = pytest.mark.wide

READS = [
    name
    for name, method in inspect.getmembers(raftbook.RaftbookClient, inspect.iscoroutinefunction)
    if get_origin(method.__annotations__["return"]) is raftbook.client.Table and not name.startswith("_")
]


@pytest.fixture(scope="module")
def traded():
    with raftbook.in_memory("spot", account="alice") as exchange:
        exchange.sell("BTCUSDT", 0.1, price=60_000, account="bob")
        exchange.buy("BTCUSDT", 0.2, price=60_000)
        yield exchange


def check_columns_without_rows(table):
    full = table.to_pandas()
    table.clear()
    empty = table.to_pandas()
    assert len(empty) == 0 < len(empty.columns)
    assert set(full) <= set(empty)
    for name in {"price", "quantity", "fee", "timestamp"} & set(full):
        assert empty[name].dtype == full[name].dtype


@pytest.mark.parametrize("read", READS)
def test_an_empty_table_keeps_its_columns(traded, read):
    needed = {"trades": ["BTCUSDT"], "candles": ["BTCUSDT"], "key_activity": ["0123456789abcdef"]}.get(read, [])
    check_columns_without_rows(getattr(traded, read)(*needed, **({"order_id": 2} if read == "sent_by" else {})))


@pytest.mark.parametrize("what", ["fills", "orders", "trades", "transfers", "ledger", "settlements"])
def test_an_empty_history_page_keeps_its_columns(traded, what):
    (page,) = traded.history(what, **({} if what == "trades" else {"account": "bob"}))
    check_columns_without_rows(page)


@pytest.mark.parametrize("level", [2, 3])
def test_an_empty_book_keeps_its_columns(traded, level):
    full, empty = (traded.book(symbol, level=level).to_pandas() for symbol in ("BTCUSDT", "ETHUSDT"))
    assert (len(full), len(empty), list(empty)) == (1, 0, list(full))
