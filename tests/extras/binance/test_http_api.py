"""How requests come in over HTTP, and what is refused, word for word as Binance does."""

import httpx2
import msgspec
import pytest

from raftbook.cluster.config.cluster import BinanceConfig, SecurityConfig
from raftbook.cluster.config.cluster_file import load_config
from raftbook.serving.process.node_app import server_of
from raftbook.vocabulary.types import Role
from tests.extras.binance.signing import Trader
from tests.support.api_keys import creation_of, key_of
from tests.support.binance import enter, get
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import order
from tests.support.server import free_listener, url_of, with_binance

SYMBOL = "Mandatory parameter 'symbol' was not sent, was empty/null, or malformed."


def both(code, msg):
    return {"code": code, "msg": msg}


@pytest.mark.parametrize(
    ("path", "status", "answer"),
    [
        ("depth", 400, both(-1102, SYMBOL)),
        ("depth?symbol=", 400, both(-1102, SYMBOL)),
        ("depth?symbol=NONE", 400, both(-1121, "Invalid symbol.")),
        ("depth?&symbol=NONE&", 400, both(-1121, "Invalid symbol.")),
        ("depth?symbol=SPOT&symbol=SPOT", 400, both(-1101, "Duplicate values for a parameter detected.")),
        ("depth?symbol=SPOT&limit=-1", 400, both(-1102, SYMBOL.replace("symbol", "limit"))),
        ("depth?symbol=SPOT&depth=5", 400, both(-1104, "Not all sent parameters were read.")),
        ("exchangeInfo?symbols=[1", 400, both(-1102, SYMBOL.replace("symbol", "symbols"))),
        ("exchangeInfo?symbols=[%22NONE%22]", 400, both(-1121, "Invalid symbol.")),
        ("ticker/price?symbol=SPOT&symbols=SPOT", 400, both(-1128, "Combination of optional parameters invalid.")),
        (
            "klines?symbol=SPOT&interval=1m&timeZone=15",
            400,
            both(-1102, SYMBOL.replace("symbol", "timeZone")),
        ),
        ("nothing", 404, both(-1020, "This operation is not supported.")),
        ("../../sapi/v1/margin/allPairs", 404, both(-1020, "This operation is not supported.")),
        ("../../fapi/v1/exchangeInfo", 404, both(-1020, "This operation is not supported.")),
    ],
)
async def test_invalid_requests_get_the_error_codes_and_messages_of_binance(node, path, status, answer):
    response = await node.get(f"/api/v3/{path}")
    assert (response.status_code, response.json()) == (status, answer)
    assert response.headers["content-type"] == "application/json"


async def test_any_body_is_parsed_as_a_form_and_query_parameters_override_its_fields(node):
    await enter(node, order(symbol="SPOT", price="0.01", quantity="1"))
    body = {"content": "symbol=SPOT&limit=NONE", "headers": {"Content-Type": "application/json"}}
    response = await node.request("GET", "/api/v3/depth?limit=5", **body)
    assert response.json()["bids"] == [["0.01", "1"]]
    nothing = await node.get("/api/v3/depth?symbol=SPOT", headers={"Content-Type": "application/json"})
    assert nothing.status_code == 200


async def test_binance_requests_share_the_address_rate_limit_with_other_requests():
    service = MemoryNode(make_config(address_requests_per_s=3, key_requests_per_s=1))  # It has no keys.
    app = with_binance(service)
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as client:
        assert (await get(client, "exchangeInfo"))["rateLimits"] == [
            {"rateLimitType": "REQUEST_WEIGHT", "interval": "SECOND", "intervalNum": 1, "limit": 3},
            {"rateLimitType": "REQUEST_WEIGHT", "interval": "MINUTE", "intervalNum": 1, "limit": 180},
        ]
        assert (await client.get("/v1/instruments")).status_code == 200
        headers = (await client.get("/api/v3/ping")).headers
        assert (headers["X-MBX-USED-WEIGHT-1S"], headers["X-MBX-USED-WEIGHT-1M"]) == ("3", "2")
        refused = await client.get("/api/v3/ping")
        assert (refused.status_code, refused.json()) == (429, both(-1003, "Too many requests queued."))
        assert refused.headers["Retry-After"] == "1"


async def test_a_key_sees_its_limit_and_how_much_of_it_is_used():
    config = make_config(key_requests_per_s=2)
    service = MemoryNode(msgspec.structs.replace(config, security=SecurityConfig(require_keys=True)))
    key = key_of(Role.TRADE, "0123456789abcdef")
    service.execute(creation_of(key, "alice"))
    transport = httpx2.ASGITransport(with_binance(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        second, ten = (await get(client, "exchangeInfo"))["rateLimits"]
        assert second == {"rateLimitType": "ORDERS", "interval": "SECOND", "intervalNum": 1, "limit": 2}
        assert ten == second | {"intervalNum": 10, "limit": 20}
        alice = Trader(client, service, key)
        for count in (1, 2):
            assert await alice.get("rateLimit/order") == [second | {"count": count}, ten | {"count": 0}]
        assert (await alice.ask("GET", "rateLimit/order")).status_code == 429


async def test_foreign_origins_and_hosts_are_refused(node):
    for headers in ({"Host": "evil.example"}, {"Origin": "http://evil.example"}):
        response = await node.post("/api/v3/order", headers=headers)
        assert response.status_code == 403
        assert response.json()["code"] == -1000


async def test_request_metrics_are_labeled_by_route(node):
    await node.get("/api/v3/ping")
    await node.get("/api/v3/nothing")
    metrics = (await node.get("/metrics")).text
    assert 'raftbook_http_requests_total{method="GET",route="/api/v3/ping",status="200"} 1.0' in metrics
    assert 'raftbook_http_requests_total{method="GET",route="/api/v3/depth",status="500"} 0.0' in metrics


@pytest.mark.parametrize("is_enabled", [True, False])
async def test_the_binance_api_is_served_only_if_it_is_enabled(is_enabled):
    config = make_config()
    config = type(config)(cluster=config.cluster, nodes=config.nodes, binance=BinanceConfig(enabled=is_enabled))
    listener = free_listener()
    server = server_of(MemoryNode(config))
    server.start([listener])
    try:
        async with httpx2.AsyncClient(base_url=url_of(listener), verify=False) as client:
            assert (await client.get("/api/v3/ping")).status_code == (200 if is_enabled else 404)
            assert (await client.get("/v1/instruments")).status_code == 200
    finally:
        await server.shutdown()
        listener.close()


def test_the_binance_api_is_enabled_in_the_shipped_spot_configurations():
    assert {name: load_config(name, {}).binance.enabled for name in ("spot", "spot-3", "local-3", "tls-3")} == {
        "spot": True,
        "spot-3": True,
        "local-3": False,
        "tls-3": False,
    }


async def test_head_is_answered_like_get_and_changes_nothing(node):
    whole, head = await node.get("/api/v3/ping"), await node.head("/api/v3/ping")
    assert (head.status_code, head.headers["content-length"]) == (200, whole.headers["content-length"])
    assert (await node.head("/api/v3/order/test")).status_code == (await node.get("/api/v3/order/test")).status_code
