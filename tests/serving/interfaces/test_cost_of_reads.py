"""No read holds a node for long: its work is counted in a market, and in one with ten times as much of everything.

The work is the number of Python lines that run, in the gateway, the engine and the history.
"""

import httpx2
import pytest

from raftbook.cluster.node.timers import Timers
from raftbook.extras.binance.handlers import list_reads
from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.formats.json import dumps
from raftbook.records.feed.channels import MARKET_CHANNELS, AccountBalances, AccountOrders, MarketChannel
from raftbook.serving.api.http.endpoint import EndpointRoute
from raftbook.serving.api.http.order_reads import NEXT_HEADER
from raftbook.serving.server.formats import slices
from tests.engine.script_commands import parse_command
from tests.extras.binance.signing import Trader
from tests.support.large_reads import read_by_children
from tests.support.server import with_binance
from tests.support.serving.reads import IN_PATHS, QUERIES, UNKNOWN, Work, counted, market, status_of

SIZE = 10


SEARCHES = {
    "/metrics": "has a line for each asset, which is little of its answer",
    "/v1/attention": "looks at each instrument, in slices",
    "/v1/needs": "looks at each instrument, in slices",
    "/v1/orders/by-client-id/alice/none": "compares the id with at most 64 others",
    "/api/v3/openOrderList": "looks at the open orders of the account",
}
"""Reads that look at more than they answer, and what bounds that."""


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
