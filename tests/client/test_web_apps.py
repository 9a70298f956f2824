"""What a web app gives the client and needs from it: its own ids, its own queries, and pages."""

import inspect
import threading
from uuid import UUID

import numpy as np
import pydantic
import pytest

import raftbook
from raftbook.client import Asset
from raftbook.client.values.arguments import Forwarded, as_document
from raftbook.errors import InvalidCommandError, ProblemError
from tests.client.commands import new, numbered
from tests.support.large_reads import read_by_children

UUID_7 = UUID(int=7)


@pytest.fixture
def exchange():
    with raftbook.in_memory("spot") as exchange:
        for account in "alice", "7", str(UUID_7):
            exchange.deposit(account, "USDT", 10_000, reference="start")
        yield exchange


@pytest.mark.parametrize("key", [7, np.int64(7), UUID_7])
def test_an_integer_or_a_uuid_is_sent_as_text_in_each_call(exchange, key):
    text = str(key)
    assert exchange.deposit(key, "USDT", 5, reference=key)["events"][0]["reference"] == text
    assert raftbook.stored_reference(key) == text
    exchange.transfer("bob", key, "USDT", 1, reference=key)
    order = exchange.buy("BTCUSDT", 1, price=10, account=key, client_order_id=key)["order"]
    assert (order["account"], order["client_order_id"]) == (text, text)
    (report,) = exchange.submit_many(
        [{"symbol": "BTCUSDT", "op": "replace", "account": key, "cl_ord_id": key, "price": 9}]
    )
    assert report["order"] == exchange.order(account=key, client_order_id=key)
    assert report["order"] == exchange.order(order_id=order["order_id"], client_order_id=key)
    assert [one["order_id"] for one in exchange.orders(account=key)] == [order["order_id"]]
    assert [one["order_id"] for one in next(exchange.watch(account=key)).orders] == [order["order_id"]]
    assert {one["account"] for one in exchange.balances(account=key)} == {exchange.account(key)["account"]} == {text}
    assert exchange.cancel(key, client_order_id=key)["status"] == exchange.cancel_all(key)["status"] == "accepted"


@pytest.mark.parametrize("key", [True, np.True_, 7.0, np.float64(7), np.float32(7)])
def test_a_boolean_or_a_float_is_no_id(exchange, key):
    with pytest.raises(TypeError, match="account: expected text"):
        exchange.orders(account=key)
    with pytest.raises(TypeError, match="reference: expected text"):
        raftbook.stored_reference(key)
    order = new("a", symbol="BTCUSDT", account=key)
    for report in exchange.submit(order), *(report for _, report in exchange.pipeline(iter([order]))):
        assert report["status"] == "rejected"
    assert not exchange.orders()


ARGUMENTS = {
    **dict.fromkeys(["symbol", "asset", "status", "reference", "to_account", "client_order_id", "list_type"], "A"),
    **dict.fromkeys(["quantity", "amount", "credit_limit", "trade_id", "timeout_s"], 1),
    "orders": [],
    "legs": [],
    "what": "fills",
}
WITH_ACCOUNT = [
    name
    for name, method in inspect.getmembers(raftbook.SyncClient, inspect.isfunction)
    if "account" in inspect.signature(method).parameters and name not in ("__init__", "set_account_limits")
]


@pytest.mark.parametrize("name", WITH_ACCOUNT)
def test_an_account_of_none_raises_in_each_call(served, name):
    with raftbook.connect(served.first, account="alice") as client:
        method, log_index = getattr(client, name), served.service.state.index
        arguments = {one: ARGUMENTS[one] for one in inspect.signature(method).parameters if one in ARGUMENTS}
        with pytest.raises(TypeError, match=r"^account: .*got None"):
            next(iter(method(account=None, **arguments)))
    assert served.service.state.index == log_index


def test_an_account_of_none_raises_in_a_mapping_unless_it_means_the_venue(exchange):
    order = new("a", symbol="BTCUSDT", account=None)
    with exchange.session() as session:
        for call in exchange.submit, session.send, lambda one: exchange.dry_run_many([one]):
            with pytest.raises(InvalidCommandError, match="account: got None"):
                call(order)
    assert not exchange.orders()
    assert exchange.set_account_limits(None, max_open_orders=5)["status"] == "accepted"
    assert exchange.submit({"op": "set_account_limits", "account": None, "allowance": 5})["status"] == "accepted"


def test_an_instance_passes_a_number_on_for_the_node_to_refuse():
    assert as_document(Forwarded(new(7), None))["client_order_id"] == 7


class Query:
    """Like a Django QuerySet, it reads its rows when the iteration begins."""

    def __init__(self) -> None:
        self.threads = []

    def __iter__(self):
        self.threads.append(threading.current_thread())
        return iter([new("a", account="query")])


@pytest.mark.parametrize("call", ["submit_many", "submit_once", "pipeline"])
def test_a_query_is_read_during_the_call_and_in_the_callers_thread(served, call):
    with raftbook.connect(served.first) as client:
        reports = getattr(client, call)(query := Query())
        assert (query.threads, len(list(reports))) == ([threading.current_thread()], 1)


@pytest.mark.parametrize(
    ("read", "filters"),
    [
        ("orders", {}),
        ("orders", {"status": "closed"}),
        ("orders", {"sort": "newest"}),
        ("orders", {"sort": "newest", "status": "all"}),
        ("orders", {"sort": "newest", "status": "filled"}),
        ("fills", {}),
        ("ledger", {}),
    ],
)
def test_each_list_continues_from_the_cursor_of_a_page(exchange, read, filters):
    exchange.deposit("bob", "BTC", 5, reference="start")
    exchange.sell("BTCUSDT", 5, price=100, account="bob")
    exchange.submit_many([new(f"a{n}", symbol="BTCUSDT", price=99 + n % 2, quantity=1) for n in range(10)])

    def page(**options):
        return getattr(exchange, read)(account="alice", **filters, **options)

    pages = [page(limit=2)]
    while pages[-1].next_cursor is not None:
        pages.append(page(limit=2, cursor=pages[-1].next_cursor))
    assert (len(pages) > 2, [row for one in pages for row in one]) == (True, page())
    assert page(cursor=pages[0].next_cursor) == page()[2:]
    for wrong in "order-x", "nonsense":
        with pytest.raises(ProblemError) as caught:
            page(limit=2, cursor=wrong)
        assert caught.value.status == 400
    for others in {}, {"account": "bob"}:
        with pytest.raises(ProblemError, match="give the same filters as for the first page"):
            getattr(exchange, read)(**others, **filters, cursor=pages[0].next_cursor)
    assert page(cursor=pages[0].next_cursor.partition("~")[0]) == page()[2:], "a node's own cursor"


@pytest.mark.parametrize(
    "filters", [{}, {"account": "alice"}, {"status": "all"}, {"side": "buy", "status": "canceled"}]
)
def test_orders_come_oldest_first_unless_the_newest_are_asked_for(exchange, filters):
    exchange.submit_many([new(f"a{n}", symbol="BTCUSDT", account=["alice", "7"][n % 2]) for n in range(8)])
    for name in "a2", "a4":
        exchange.cancel("alice", client_order_id=name)

    def ids(**options):
        return [order["order_id"] for order in exchange.orders(**filters, **options)]

    assert sorted(ids()) == ids() == ids(sort="oldest") == ids(sort="newest")[::-1]
    assert ids(sort="newest", limit=1) == ids()[-1:] != ids()[:1]


def test_pydantic_heeds_the_configuration_of_a_document(monkeypatch):
    monkeypatch.setattr(Asset, "__pydantic_config__", pydantic.ConfigDict(extra="allow"), raising=False)
    newer = {"asset": "USD", "decimals": 2, "newer": 1}
    assert pydantic.TypeAdapter(Asset).validate_python(newer) == newer


async def test_the_first_page_of_the_venues_open_orders_does_not_fork_the_node(client, monkeypatch):
    await client.submit_many(numbered(100))
    children = read_by_children(monkeypatch, largest_copy=5)
    page = await client.orders(limit=3)
    assert ([one["client_order_id"] for one in page], children) == (["a0", "a1", "a2"], [])
    assert (len(await client.orders(limit=3, cursor=page.next_cursor)), len(children)) == (3, 1)
