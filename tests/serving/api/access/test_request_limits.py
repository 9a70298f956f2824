"""How often somebody may ask: limits of keys and of addresses."""

import httpx2
import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.serving.process.node_app import NodeApp
from tests.support.keyed_venue import (
    ALICE,
    BOB,
    assert_refused,
    config_with_keys,
    stream_of,
    venue_of,
)
from tests.support.memory_node import MemoryNode, make_config
from tests.support.raw_http import serving
from tests.support.sample_orders import bracket
from tests.support.server import serve


async def test_a_key_over_its_rate_limit_gets_429_with_retry_after():
    venue = await venue_of(config_with_keys(key_requests_per_s=2))
    async with venue.client(ALICE) as alice, venue.client(BOB) as bob:
        answers = [await alice.get("/v1/book/ACME") for _ in range(20)]
        assert [answer.status_code for answer in answers[:2]] == [200] * 2
        refused = answers[-1]
        assert_refused(refused, 429, "rate_limited")
        assert refused.headers["retry-after"] == "1"
        assert "key alice001 sent more than 2 requests in a second" in refused.json()["detail"]
        assert (await bob.get("/v1/book/ACME")).status_code == 200


async def test_each_command_of_a_batch_counts_toward_the_rate_limit():
    venue = await venue_of(config_with_keys(key_requests_per_s=20))
    commands = [{"op": "cancel_all", "account": "alice"}] * 200
    async with venue.client(ALICE) as alice:
        assert (await alice.post("/v1/commands", json=commands)).status_code == 200
        refused = await alice.get("/v1/book/ACME")
        assert_refused(refused, 429, "rate_limited")
        assert int(refused.headers["retry-after"]) >= 5


async def test_an_order_list_counts_as_one_request_per_order():
    venue = await venue_of(config_with_keys(key_requests_per_s=4))
    async with venue.unchecked_client(ALICE) as alice:
        assert (await alice.post("/v1/commands", json=[{"op": "new_list", **bracket()}])).status_code == 200
        assert [(await alice.get("/v1/book/ACME")).status_code for _ in range(2)] == [200, 429]


@pytest.mark.parametrize(
    ("key", "limit"),
    [(ALICE, "key_requests_per_s"), (ALICE, "address_requests_per_s"), (None, "address_requests_per_s")],
)
async def test_stream_commands_count_toward_the_rate_limit(key, limit):
    venue = await venue_of(make_config(**{limit: 2}) if key is None else config_with_keys(**{limit: 2}))
    async with stream_of(venue, key) as stream:
        for number in range(20):
            await stream.say("cancel_all", request_id=number, account="alice")
        answers = [await stream.hear() for _ in range(20)]
        limited = [answer["error"] for answer in answers if "error" in answer]
        assert 10 <= len(limited) <= 19  # The handshake counts as well; a slow machine has more time.
        assert {error["code"] for error in limited} == {"rate_limited"}
        assert all(0 < error["retry_after_s"] <= 1 for error in limited)


async def test_an_address_over_its_rate_limit_is_refused_before_authentication():
    venue = await venue_of(config_with_keys(address_requests_per_s=2))
    async with venue.client(None) as nobody:
        codes = [(await nobody.get("/v1/book/ACME")).json()["code"] for _ in range(20)]
    assert codes[0] == "unauthenticated"
    assert codes[-1] == "rate_limited"


async def test_the_address_limit_applies_when_no_keys_are_required():
    app = NodeApp(MemoryNode(make_config(address_requests_per_s=2)))
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as client:
        statuses = [(await client.get("/healthz")).status_code for _ in range(20)]
    assert statuses[:2] == [200] * 2
    assert statuses[-1] == 429


@pytest.mark.parametrize(
    ("method", "path", "status"), [("GET", "/made/up", 404), ("PUT", "/v1/orders", 405), ("OPTIONS", "/v1/orders", 204)]
)
async def test_unknown_paths_and_methods_count_toward_the_rate_limit(method, path, status):
    app = NodeApp(MemoryNode(make_config(address_requests_per_s=2)))
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as client:
        answers = [await client.request(method, path) for _ in range(20)]
    assert [answer.status_code for answer in answers[:2]] == [status] * 2
    assert_refused(answers[-1], 429, "rate_limited")
    assert answers[-1].headers["retry-after"] == "1"


@pytest.mark.parametrize("path", ["/v1/stream", "/made/up"])
async def test_websocket_handshakes_count_toward_the_rate_limit(path):
    app = NodeApp(MemoryNode(make_config(address_requests_per_s=2)))
    statuses = []
    async with serve(app) as url:
        for _ in range(20):
            try:
                async with connect(f"{url.replace('http', 'ws')}{path}", compression=None):
                    statuses.append(101)
            except InvalidStatus as refused:
                statuses.append(refused.response.status_code)
    assert statuses[0] == (101 if path == "/v1/stream" else 404)
    assert statuses[-1] == 429


async def statuses_with(forwarded_for, *, security=None):
    """Of as many requests as there are addresses, from one machine, at a server that lets each ask twice a second."""
    async with (
        serving(address_requests_per_s=2, security=security) as (_, (host, port)),
        httpx2.AsyncClient(verify=False) as http,
    ):
        url = f"http://{host}:{port}/healthz"
        return [(await http.get(url, headers={"X-Forwarded-For": one})).status_code for one in forwarded_for]


async def test_a_forwarding_header_does_not_bypass_the_rate_limit():
    """Not even from loopback, as long as the configuration trusts no proxy there."""
    security = SecurityConfig(proxy_has_login=True)
    assert 429 in await statuses_with([f"198.51.100.{number}" for number in range(20)], security=security)


async def test_behind_a_trusted_proxy_each_client_has_its_own_limit():
    security = SecurityConfig(trusted_proxies=("127.0.0.1",), proxy_has_login=True)
    assert await statuses_with([f"198.51.100.{number}" for number in range(20)], security=security) == [200] * 20
    assert 429 in await statuses_with([f"198.51.100.{n}, 203.0.113.9" for n in range(20)], security=security)
    assert 429 in await statuses_with([f"2001:db8:1:2{n:02}::1" for n in range(20)], security=security)


async def test_a_loopback_cluster_has_no_rate_limits_by_default():
    assert make_config().key_requests_per_s == make_config().address_requests_per_s == 0
    assert make_config("192.0.2.1:8101").key_requests_per_s == 5_000
    assert make_config("127.0.0.1:8101", "node.example.com:8101").address_requests_per_s == 10_000
    assert make_config("192.0.2.1:8101", key_requests_per_s=0).key_requests_per_s == 0
