"""A table is whole, or says that it is not."""

from functools import partial

import pytest
from typer.testing import CliRunner

import raftbook
from cli.main import app
from raftbook.client import Answer, IncompleteWarning, paging, reads
from raftbook.errors import ProblemError
from raftbook.serving.api.http.market import MAX_BOOK_DEPTH, MAX_BOOK_ORDERS
from tests.client.commands import new


@pytest.fixture(scope="module")
def exchange():
    with raftbook.in_memory("spot") as exchange:
        for _ in range(8):
            for _ in range(3):
                exchange.sell("BTCUSDT", "0.001", price=60_000, account="bob")
            exchange.buy("BTCUSDT", "0.003", account="alice")
            exchange.advance(120)
        yield exchange


@pytest.fixture(params=["fills", "ledger", "trades", "candles"])
def read(request, exchange):
    method = getattr(exchange, request.param)
    return partial(method, account="alice") if request.param in ("fills", "ledger") else partial(method, "BTCUSDT")


@pytest.mark.parametrize("size", [4, 7])
def test_paged_results_equal_a_single_large_page(read, size, monkeypatch):
    whole = read(limit=999)
    for name in ("ROWS", "TRADES", "CANDLES"):
        monkeypatch.setattr(paging, f"{name}_PER_PAGE", size)
    assert len(whole) > size
    assert read(limit="all") == whole


def test_a_table_reports_whether_its_limit_truncated_it(read):
    count = len(read(limit="all"))
    assert [read(limit=limit).is_cut for limit in (count - 1, count, "all")] == [True, False, False]
    for wrong in (0, -1, "ALL", 10**6):
        with pytest.raises(ProblemError, match="limit"):
            read(limit=wrong)


@pytest.mark.parametrize("name", ["fills", "ledger"])
def test_the_list_of_an_account_is_whole_without_a_limit(name):
    with raftbook.in_memory("spot") as exchange:
        exchange.sell("BTCUSDT", "0.15", price=60_000, account="bob")
        exchange.submit_many([new(f"a{n}", symbol="BTCUSDT", price=60_000, quantity="0.001") for n in range(150)])
        whole = getattr(exchange, name)(account="alice", from_time=0)
        assert (len(whole) >= 150, whole.is_cut) == (True, False)
        assert whole == getattr(exchange, name)(account="alice", limit=999)


@pytest.mark.parametrize("name", ["trades", "candles"])
def test_a_truncated_table_warns_only_if_the_caller_gave_no_limit(exchange, name, monkeypatch):
    read = partial(getattr(exchange, name), "BTCUSDT")
    read().to_pandas()
    for kind in ("TRADES", "CANDLES"):
        monkeypatch.setattr(paging, f"DEFAULT_{kind}", 5)
    read(limit=5).to_pandas()
    with pytest.warns(IncompleteWarning, match='limit="all"') as told:
        assert len(read().to_pandas()) == 5
    assert told[0].filename == __file__


def test_a_query_with_a_limit_returns_the_newest_rows_by_default(exchange):
    assert [trade["trade_id"] for trade in exchange.trades("BTCUSDT", limit=2)] == [23, 24]
    assert [trade["trade_id"] for trade in exchange.trades("BTCUSDT", limit=2, from_trade_id=3)] == [3, 4]
    assert exchange.candles("BTCUSDT", limit=2) == exchange.candles("BTCUSDT")[-2:]


def test_closed_orders_are_fetched_across_pages(exchange, monkeypatch):
    monkeypatch.setattr(reads, "ORDERS_PER_PAGE", 5)
    assert len(exchange.orders(status="closed")) == 32


async def test_reading_all_rows_warns_if_the_history_has_a_gap(client):
    async def ask(read, **parameters):
        answer = await client._connection.read("/v1/trades/ACME", read, **parameters)
        answer.headers["Raftbook-Complete-From"] = "7"
        return answer

    with pytest.warns(IncompleteWarning, match="before log index 7"):
        assert (await paging.trades(ask, {}, "all", None)).complete_from == 7


@pytest.mark.parametrize(
    ("filters", "last_index", "is_cut", "warns"),
    [
        ({}, None, False, True),
        ({}, 9, False, True),
        ({}, 9, True, False),
        ({}, 5, True, True),
        ({"sort": "oldest"}, 9, True, True),
    ],
)
async def test_a_page_warns_if_it_reaches_a_missing_part(recwarn, filters, last_index, is_cut, warns):
    async def ask(_read, **_):
        headers = {"Raftbook-Complete-From": "7", **({"Raftbook-Next-Cursor": "5-0"} if is_cut else {})}
        return Answer("", [{"log_index": last_index}] if last_index else [], headers)

    await paging.history_rows(partial(ask, **filters), {}, 1, None)
    assert [one.category for one in recwarn] == [IncompleteWarning] * warns


@pytest.mark.parametrize("limit", [None, "all"])
async def test_candles_report_the_time_from_which_they_are_complete(client, limit):
    async def ask(read, **parameters):
        answer = await client._connection.read("/v1/candles/ACME", read, **parameters)
        answer.document["known_from"] = 7
        return answer

    assert (await client.candles("ACME", limit=limit)).known_from is None
    assert (await paging.candles(ask, {}, limit, partial(client._connection.read, "/v1/trades/ACME"))).known_from == 7


async def test_a_book_truncated_at_the_default_depth_warns(client, monkeypatch):
    assert reads.DEFAULT_DEPTHS == {2: MAX_BOOK_DEPTH, 3: MAX_BOOK_ORDERS}
    monkeypatch.setitem(reads.DEFAULT_DEPTHS, 2, 1)
    await client.submit(new("a0"))
    (await client.book("ACME", depth=1)).to_pandas()
    with pytest.warns(IncompleteWarning, match="default depth"):
        (await client.book("ACME")).to_pandas()


@pytest.mark.parametrize("status", ["trading", "auction"])
async def test_a_full_depth_book_has_the_same_format_as_a_limited_book(client, status, monkeypatch):
    await client.set_status("ACME", status)
    await client.submit_many([new("a0"), new("a1"), new("a2"), new("b0", side="sell", account="bob")])
    whole = [await client.book("ACME", level=level) for level in (2, 3)]
    monkeypatch.setattr(reads, "DEFAULT_DEPTHS", {2: 1, 3: 1})
    monkeypatch.setattr("raftbook.serving.api.http.market.MAX_BOOK_ORDERS", 1)
    assert [await client.book("ACME", level=level, depth="all") for level in (2, 3)] == whole


async def test_a_whole_book_comes_from_another_node_if_the_first_dies_midway(client, nodes, monkeypatch):
    await client.submit_many([new("a0"), new("a1")])
    whole, at = await client.book("ACME", level=3), client._connection.at

    def after_a_death(url):
        if url == nodes.first:
            nodes.kill_first()
        return at(url)

    monkeypatch.setattr(client._connection, "at", after_a_death)
    monkeypatch.setattr(reads, "DEFAULT_DEPTHS", {3: 1})
    monkeypatch.setattr("raftbook.serving.api.http.market.MAX_BOOK_ORDERS", 1)
    assert (await client.book("ACME", level=3, depth="all"), client.url) == (whole, nodes.second)


def test_the_command_line_says_when_more_rows_exist(served, monkeypatch):
    monkeypatch.setattr(paging, "DEFAULT_TRADES", 2)
    with raftbook.connect(served.first) as client:
        client.submit_many([new(f"{side}{n}", side=side, account=side) for n in range(3) for side in ("buy", "sell")])
    for options, rows in (((), 2), (("--limit", "2"), 2), (("--limit", "all"), 3)):
        result = CliRunner().invoke(app, ["trades", "ACME", "--url", served.first, "-o", "csv", *options])
        assert len(result.stdout.splitlines()) == 1 + rows
        assert ("--limit all" in result.stderr) == (not options)
    monkeypatch.setattr("cli.commands.trading.history.TABLE_ROWS", 2)
    for output, is_cut in ("csv", False), ("json", False), ("table", True):
        result = CliRunner().invoke(app, ["fills", "--account", "buy", "--url", served.first, "-o", output])
        assert (result.stdout.count("ACME"), "--limit all" in result.stderr) == (2 if is_cut else 3, is_cut)


def test_the_command_line_says_that_a_book_has_more_levels(served):
    with raftbook.connect(served.first) as client:
        client.submit_many([new(f"deep{n}", price=str(n)) for n in range(1, 13)])
    for options, rows in (((), 10), (("--depth", "10"), 10), (("--depth", "all"), 12)):
        result = CliRunner().invoke(app, ["book", "ACME", "--url", served.first, "-o", "csv", *options])
        assert len(result.stdout.splitlines()) == 1 + rows
        assert ("--depth all" in result.stderr) == (not options)
