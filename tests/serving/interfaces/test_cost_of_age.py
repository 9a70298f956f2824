"""Work follows what is live. Each read is made with some ended instruments, and with ten times as many.

The work is how often an ended instrument is looked at. The engine counts this itself, so it works compiled too.
The reads come from the tables of endpoints and channels.
"""

import asyncio
from contextlib import asynccontextmanager
from typing import NamedTuple

import httpx2
import pytest

from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.extras.binance.streams import _KINDS
from raftbook.serving.api.http.endpoint import EndpointRoute
from raftbook.serving.api.stream.requests import _CHANNEL
from raftbook.serving.server.formats.long_lists import PART_ROWS
from tests.extras.binance.signing import Trader
from tests.support.contracts import CONTRACTS, RACE
from tests.support.old_venue import add_ended, named_trade
from tests.support.server import serve, with_binance
from tests.support.serving.reads import IN_PATHS, QUERIES, UNKNOWN, market, status_of
from tests.support.stream_client import open_stream

FEW = PART_ROWS // 10 + 1
"""Ten times as many need more than one part."""
MORE_QUERIES = {
    "/v1/instruments": ["all=true"],
    "/v1/questions": ["question=Q0"],
    "/v1/ranking": [""],
    "/v1/checkpoint": ["live_books=true"],  # All books are left to a child, here and in the channel `tape`.
    "/v1/dry-run": ["op=correct_trade&trade_id=1", "op=correct_question&question=Q0&winner=B"],
    "/api/v3/exchangeInfo": ["symbolStatus=TRADING"],
}
FULL_LISTS = {
    *("/v1/instruments?all=true", "/v1/tickers", "/v1/questions", "/v1/accounts/{account}"),
    *(
        f"/api/v3/{one}"
        for one in ("exchangeInfo", "executionRules", "ticker/24hr", "ticker/price", "ticker/bookTicker")
    ),
    "/sapi/v1/asset/tradeFee",
    "/v1/history/rows",
}
"""Their answers have rows about each ended instrument."""
WHOLE_BLOCKS = {"/v1/ledger?account=alice&limit=5"}
"""The history reads a whole block, with the terms of the account's trades in it. Both venues fit into one block."""
COMMANDS = {
    "an order": named_trade("RAIN", "0.10")[0],
    "an unknown symbol": named_trade("NONE", "0.10")[0],
    "a replace without a symbol": {"op": "replace", "account": "bob", "client_order_id": "none", "price": "1,500"},
    "a mass cancel": {"op": "cancel_all", "account": "bob"},
    "an instrument": {**CONTRACTS[1], "symbol": "NEW"},
    "a question": RACE,
}


class Work(NamedTuple):
    """`iterations` counts the iterations of the loop that had visits."""

    visits: int
    iterations: int


def reads_of(app) -> list[tuple[str, str]]:
    """The path and the query of each. Pages are short, so that both venues fill them."""
    declared = [route.declared for route in app.interfaces[-1].routes if isinstance(route, EndpointRoute)]
    names = {one.path.replace(":path", ""): {it.name for it in one.query} for one in declared if one.method == "GET"}
    names |= {one.path: {*one.parameters} for one in REQUESTS if one.method == "GET"}
    reads = [(path, "") for path in UNKNOWN]
    for path, known in names.items():
        queries = [*QUERIES.get(path, [""]), *MORE_QUERIES.get(path, ())]
        queries += ["ended=0", "ended=5"] if "ended" in known else []
        queries += ["symbol=C0"] if {"ended", "symbol"} <= known else []
        limit = {"limit": 5} if "limit" in known else {}
        reads += [(path, str(httpx2.QueryParams(query.format(later="2020-01-01")).merge(limit))) for query in queries]
    return [*dict.fromkeys(reads)]


async def work_with(ended: int) -> dict[str, Work]:
    service = await market(2)
    await add_ended(service, ended)
    service.history.store  # noqa: B018 (it is written now, and not for the first read)
    app, catalog, works = with_binance(service), service.state.exchange.catalog, {}

    @asynccontextmanager
    async def counted(name: str):
        seen = {catalog.ended_visits}

        async def watch():
            for _ in range(1_000):  # Virtual time stands still meanwhile.
                seen.add(catalog.ended_visits)
                await asyncio.sleep(0)

        watching = asyncio.create_task(watch())
        yield
        watching.cancel()
        works[name] = Work(catalog.ended_visits - min(seen), len(seen | {catalog.ended_visits}) - 1)

    signed = {request.path for request in REQUESTS if request.role is not None}
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as http:
        for path, query in reads_of(app):
            in_path = IN_PATHS | {"symbol": "RAIN"} if path.endswith("/payout") else IN_PATHS
            signature = Trader(http, service, "alice").signed() if path in signed else ""
            async with counted(f"{path}?{query}".removesuffix("?")):
                answer = await http.get(
                    f"{path.format(**in_path)}?{query}&{signature}", headers={"X-MBX-APIKEY": "alice"}
                )
            assert answer.status_code == status_of(path), f"{path}?{query}: {answer.text}"
        for name, command in COMMANDS.items():
            async with counted(name):
                assert (await http.post("/v1/commands", json=[command])).status_code in (200, 400)
    async with serve(app) as url:
        for channel in _CHANNEL[0].schema["enum"]:
            async with counted(f"channel {channel}"), open_stream(url, max_size=None) as stream:
                for fields in ({"books": "live"}, {}, {"symbol": "S0"}, {"account": "alice"}):
                    if (message := await stream.ask("subscribe", channel=channel, **fields))["type"] != "error":
                        break
                assert message["type"] == "snapshot"
        streams = "/".join(["!ticker@arr", "!ticker_1h@arr", "s0@depth", *(f"s0@{kind}" for kind in _KINDS)])
        async with (
            counted("Binance's streams"),
            open_stream(url, f"/stream?streams={streams.replace('+', '%2B')}") as stream,
        ):
            await stream.hear_until(lambda message: "kline" in message["stream"])
    return works


@pytest.mark.wide
async def test_only_full_lists_scan_all_ended_instruments_and_they_yield_to_the_loop():
    few, many = await work_with(FEW), await work_with(10 * FEW)
    assert {name for name in few if many[name].visits > few[name].visits} - WHOLE_BLOCKS == FULL_LISTS
    assert {name for name in FULL_LISTS if many[name].iterations <= few[name].iterations} == set()
