"""No read holds a node for long: its work is counted in a market, and in one with ten times as much of everything.

The work is the number of Python lines that run, in the gateway, the engine and the history.
"""

import sys
from contextlib import contextmanager
from dataclasses import dataclass

import httpx2
import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster import RankingConfig
from raftbook.cluster.node.timers import Timers
from raftbook.extras.binance.handlers import list_reads
from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.extras.sandbox.memory.history import MemoryHistory
from raftbook.formats.json import command_from_json, dumps
from raftbook.records.feed.channels import MARKET_CHANNELS, AccountBalances, AccountOrders, MarketChannel
from raftbook.serving.api.http.endpoint import EndpointRoute
from raftbook.serving.api.http.order_reads import NEXT_HEADER
from raftbook.serving.server.formats import slices
from raftbook.vocabulary.types import Role
from tests.engine.script_commands import parse_command
from tests.extras.binance.signing import Trader
from tests.support.api_keys import creation_of, key_of
from tests.support.large_reads import read_by_children
from tests.support.memory_node import ORIGIN, MemoryNode, make_config
from tests.support.money import SPOT
from tests.support.sample_orders import order, sell
from tests.support.server import with_binance

SIZE = 10

IN_PATHS = {
    "symbol": "S0",
    "asset": "A0",
    "account": "alice",
    "order_id": "1",
    "client_order_id": "bid0",
    "origin": ORIGIN,
    "sequence": "1",
    "key_id": "key00000",
    "node_id": "n1",
}
QUERIES = {
    "/v1/book/{symbol}": ["", "depth=5", "level=3", "level=3&depth=5"],
    "/v1/trades/{symbol}": ["", "limit=5"],
    "/v1/candles": ["symbol=S0"],
    "/v1/orders": ["", "account=alice", "account=u0", "status=all", "status=closed", "status=closed&limit=5"],
    "/v1/balances": ["", "account=u0"],
    "/v1/positions": ["", "symbol=RAIN"],
    "/v1/instruments/{symbol}/payout": ["price=1"],
    "/v1/accounts/{account}/value": ["asset=USD"],
    "/v1/dry-run": ["op=pay_dividend&asset=USD&amount=0.01&paid_asset=USD&from_account=bob&reference=r"],
    "/v1/ranking": ["asset=USD"],
    "/v1/fills": ["", "limit=5"],
    "/v1/trades": ["", "limit=5"],
    "/v1/settlements": ["", "limit=5"],
    "/v1/transfers": ["", "limit=5"],
    "/v1/ledger": ["account=alice&limit=1000", "account=u0", "account=venue&limit=5", "account=alice&asset=A0&limit=5"],
    "/v1/past-balances": ["before={later}", "before={later}&account=u0"],
    "/v1/payment": ["account=alice&reference=w1"],
    "/v1/sent-by": ["order_id=1"],
    "/v1/receipts/fill": ["account=alice&trade_id=1"],
    "/v1/receipts/balance": ["account=alice"],
    "/v1/history": ["", "checksum_from=1"],
    "/v1/cluster/nodes/{node_id}/certificate": ["request=x"],
    "/api/v3/exchangeInfo": ["", "symbol=S0"],
    "/api/v3/ticker/24hr": ["", "symbol=S0"],
    "/api/v3/ticker": ["symbol=S0&windowSize=7d"],
    "/api/v3/ticker/tradingDay": ["symbol=S0&timeZone=5:45"],
    "/api/v3/executionRules": ["", "symbol=S0"],
    "/api/v3/referencePrice": ["symbol=S0"],
    "/api/v3/referencePrice/calculation": ["symbol=S0"],
    "/api/v3/historicalBlockTrades": ["symbol=S0&fromId=1"],
    "/api/v3/ticker/price": ["", "symbol=S0"],
    "/api/v3/ticker/bookTicker": ["", "symbol=S0"],
    "/api/v3/depth": ["symbol=S0", "symbol=S0&limit=5"],
    "/api/v3/order": ["symbol=S0&orderId=1"],
    "/api/v3/orderList": ["origClientOrderId=list"],
    "/api/v3/klines": ["symbol=S0&interval=1m", "symbol=S0&interval=1s", "symbol=S0&interval=1d&timeZone=5:45"],
    "/api/v3/aggTrades": ["symbol=S0", "symbol=S0&fromId=3&limit=5"],
    "/api/v3/uiKlines": ["symbol=S0&interval=1m"],
    **{
        f"/api/v3/{name}": ["symbol=S0"] for name in ("trades", "historicalTrades", "avgPrice", "allOrders", "myTrades")
    },
    **{f"/api/v3/{name}": ["symbol=S0"] for name in ("account/commission", "myAllocations", "myFilters")},
    **{f"/api/v3/{name}": ["symbol=S0&orderId=1"] for name in ("order/amendments", "myPreventedMatches")},
}
"""A path that is not here is read without a query."""
REFUSED = ("/certificate", "/hmac-secret")
"""This node has no secrets. Neither answer depends on the market."""
NO_REFERENCE_PRICE = ("/referencePrice", "/calculation")
"""These instruments have no price band. Neither answer depends on the market."""
NO_KEY = "/v1/key"
"""This node requires no keys."""

UNKNOWN = ("/v1/book/NONE", "/v1/orders/by-client-id/alice/none")
SEARCHES = {
    "/metrics": "has a line for each asset, which is little of its answer",
    "/v1/attention": "looks at each instrument, in slices",
    "/v1/needs": "looks at each instrument, in slices",
    "/v1/orders/by-client-id/alice/none": "compares the id with at most 64 others",
    "/api/v3/openOrderList": "looks at the open orders of the account",
}
"""Reads that look at more than they answer, and what bounds that."""
COUNTED_MODULES = ("raftbook.", "sortedcontainers", "difflib")


def status_of(path: str) -> int:
    if path.endswith((*NO_REFERENCE_PRICE, NO_KEY)):
        return 400
    return 404 if path in UNKNOWN else 409 if path.endswith(REFUSED) else 200


async def market(size: int) -> MemoryNode:
    """So many instruments, assets, accounts, keys and price levels, and a few times as many orders and trades."""
    numbers = range(size)
    much = {"amount": "1000000000", "op": "deposit"}
    steps = [
        [{"op": "add_asset", "asset": asset, "decimals": 2} for asset in ("USD", *(f"A{n}" for n in numbers))],
        [{"op": "add_instrument", **SPOT, "symbol": f"S{n}", "base_asset": f"A{n}"} for n in numbers],
        [{**much, "account": "bob", "asset": f"A{n}", "reference": f"r{n}"} for n in numbers],
        [
            {**much, "account": name, "asset": "USD", "reference": "r"}
            for name in ("alice", *(f"u{n}" for n in numbers))
        ],
        [{"op": "new", **order(f"bid{n}", symbol="S0", price=str(n + 1))} for n in numbers],
        [{"op": "new", **order(f"own{n}", symbol=f"S{n}", account=f"u{n}", price="1")} for n in numbers],
        *(
            [
                {"op": "new", **side(f"{name}{n}", symbol=symbol(n), price="900")}
                for n in numbers
                for side in (sell, order)
            ]
            for name, symbol in (("first", lambda _: "S0"), ("each", lambda n: f"S{n}"))
        ),
    ]
    entries = [[command_from_json(dumps(document)) for document in step] for step in steps]
    entries.append([creation_of(key_of(Role.ADMIN, f"key{n:05}"), "*") for n in numbers])
    entries.append([parse_command("alice oto S0 id=list [buy 1 @ 1, sell @ 999]")])
    units = "price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1"
    entries.append([parse_command(f"instrument RAIN {units} quote=USD floor=0 cap=1")])
    entries.append(
        [parse_command(f"{who} 1 RAIN @ 0.50 id=r{n}") for n in numbers for who in (f"u{n} buy", "alice sell")]
    )
    service = MemoryNode(config=replace(make_config(), ranking=RankingConfig(enabled=True)))
    entries.append([service.config.nodes[0].to_command()._replace(signing_key=service.signer.logged_key)])
    for commands in entries:
        assert all(report.execution.accepted for report in await service.submissions.submit(commands, wait_s=1))
    assert service.state.exchange.writer.last_trade_id == 3 * size
    return service


@dataclass
class Work:
    node_lines: int = 0
    history_lines: int = 0
    """A node leaves these to the process of its history."""
    answer_bytes: int = 0


@contextmanager
def counted(works: dict[str, Work], name: str):
    work = works[name] = Work()
    history_calls = 0

    def on_call(frame, _event, _argument):
        nonlocal history_calls
        if frame.f_code is MemoryHistory.ask.__code__:
            history_calls += 1
            return until_answered
        return on_line if frame.f_globals.get("__name__", "").startswith(COUNTED_MODULES) else None

    def until_answered(_frame, event, _argument):
        nonlocal history_calls
        history_calls -= event == "return"
        return until_answered

    def on_line(_frame, _event, _argument):
        if history_calls:
            work.history_lines += 1
        else:
            work.node_lines += 1
        return on_line

    before = sys.gettrace()
    sys.settrace(on_call)
    try:
        yield work
    finally:
        sys.settrace(before)


async def work_of_reads(size: int) -> dict[str, Work]:
    """Every GET of both APIs, and the snapshot of every channel."""
    service = await market(size)
    service.pass_time(1)
    later = service.log_time_now
    service.execute(parse_command("alice buy 1 S0 @ 1 id=later"))
    service.history.store  # noqa: B018 (it is written now, and not for the first read)
    app = with_binance(service)
    routes = app.interfaces[-1].routes
    paths = [route.path for route in routes if isinstance(route, EndpointRoute) and route.declared.method == "GET"]
    paths += [request.path for request in REQUESTS if request.method == "GET"]
    assert set(QUERIES) <= set(paths)
    signed = {request.path for request in REQUESTS if request.role is not None}
    works: dict[str, Work] = {}
    transport = httpx2.ASGITransport(app)
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as http:
        signature = Trader(http, service, "alice").signed()
        for path in (*paths, *UNKNOWN):
            for query in QUERIES.get(path, [""]):
                in_path = IN_PATHS | {"symbol": "RAIN"} if path.endswith("/payout") else IN_PATHS
                target = f"{path.format(**in_path)}?{query.format(later=later)}&{signature if path in signed else ''}"
                with counted(works, f"{path}?{query}".removesuffix("?")) as work:
                    answer = await http.get(target, headers={"X-MBX-APIKEY": "alice"})
                assert answer.status_code == status_of(path), f"{target}: {answer.text}"
                work.answer_bytes = len(answer.content)
    channels = [MarketChannel(name, "S0") for name in MARKET_CHANNELS]
    for channel in (*channels, AccountOrders("alice"), AccountBalances("bob")):
        with counted(works, f"channel {channel.key[0]}") as work:
            message, lists = channel.snapshot(service.feed)
            work.answer_bytes = len(dumps([message, *(list(map(write, values)) for values, write in lists.values())]))
    return works


@pytest.mark.interpreted
@pytest.mark.campaign
@pytest.mark.real_loop
async def test_the_cost_of_a_read_grows_at_most_linearly_with_the_market_and_its_answer_size(monkeypatch):
    monkeypatch.setattr(Timers, "_on_timer", lambda *_: None)  # Its work would count for a read, on a slow machine.
    small, large = await work_of_reads(SIZE), await work_of_reads(10 * SIZE)
    faster_than_the_market, without_the_answer = set(), set()
    for name, before in small.items():
        after = large[name]
        if after.node_lines > 11 * before.node_lines or after.history_lines > 11 * before.history_lines:
            faster_than_the_market.add(name)
        if after.node_lines > 1.2 * before.node_lines and after.answer_bytes < 1.5 * before.answer_bytes:
            without_the_answer.add(name)
    assert (faster_than_the_market, without_the_answer) == (set(), set(SEARCHES))


@pytest.mark.wide
async def test_a_child_process_gives_the_same_answers_as_the_event_loop(monkeypatch):
    service = await market(SIZE)
    service.execute(parse_command("alice oto S0 id=other [buy 1 @ 1, sell @ 999]"))
    since = {"symbol": "S0", "startTime": 1, "limit": 7}
    of_binance = (
        ("openOrders", {}),
        ("allOrders", {"symbol": "S0", "limit": 7}),
        ("allOrders", {"symbol": "S0", "orderId": 2, "limit": 7}),
        ("allOrders", since),
        ("allOrders", since | {"orderId": 2}),
        ("openOrderList", {}),
        ("allOrderList", {"startTime": 1}),
        ("orderList", {"origClientOrderId": "list"}),
    )
    of_v1 = (
        "orders",
        "orders?account=alice&limit=3",
        "orders?status=all&from_order_id=5",
        "checkpoint?books=true",
        "book/S0",
        "book/S0?level=3",
    )
    transport = httpx2.ASGITransport(with_binance(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as http:

        async def answers():
            found = [await Trader(http, service, "alice").get(path, **query) for path, query in of_binance]
            assert all(found)
            for path in of_v1:
                answer = (await http.get(f"/v1/{path}")).raise_for_status()
                found.append((answer.text, answer.headers["raftbook-log-index"], answer.headers.get(NEXT_HEADER)))
            return found

        expected = await answers()
        children = read_by_children(monkeypatch)
        monkeypatch.setattr(slices, "PART", 1)
        monkeypatch.setattr(list_reads, "_GLANCED_AT_ONCE", 0)
        assert await answers() == expected
        assert len(children) == len(expected)
