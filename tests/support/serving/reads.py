"""A request for each read, and the work that it takes."""

import sys
from contextlib import contextmanager
from dataclasses import dataclass

from msgspec.structs import replace

from raftbook.cluster.config.cluster import RankingConfig
from raftbook.extras.sandbox.memory.history import MemoryHistory
from raftbook.formats.json import command_from_json, dumps
from raftbook.vocabulary.types import Role
from tests.engine.script_commands import parse_command
from tests.support.api_keys import creation_of, key_of
from tests.support.memory_node import ORIGIN, MemoryNode, make_config
from tests.support.money import SPOT
from tests.support.sample_orders import order, sell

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
