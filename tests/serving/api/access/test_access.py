"""Where keys are required: which role each route needs, and what no copied or altered request can do."""

import time

import httpx2
import pytest
from starlette.responses import Response
from starlette.routing import Route

from raftbook.errors import ProblemError
from raftbook.security.signing import (
    KEY_HEADER,
    NODE_HEADER,
    NONCE_HEADER,
    SIGNATURE_HEADER,
    TIMESTAMP_HEADER,
    format_key,
    signed_headers,
)
from raftbook.serving.api.http.commands import COMMAND_ENDPOINTS
from raftbook.serving.api.routes import api_with
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import TABLE, CancelAll
from raftbook.vocabulary.types import Role
from tests.support.api_keys import KeyAuth, creation_of, headers_for, key_of
from tests.support.keyed_venue import (
    ADMIN,
    ALICE,
    BOTH,
    READER,
    assert_refused,
    config_with_keys,
    venue_of,
)
from tests.support.memory_node import ORIGIN, MemoryNode
from tests.support.sample_orders import order

# --- Every route and every role --------------------------------------------------------------------------------------

MONEY = key_of(Role.MONEY, "money001")
NEEDED = {
    "GET /": None,
    "GET /admin": None,
    "GET /assets/{name:path}": None,
    "GET /docs": None,
    "GET /healthz": None,
    "GET /metrics": Role.READ,
    "GET /openapi.json": None,
    "GET /questions": None,
    "GET /ranking": None,
    "GET /readyz": None,
    "GET /v1/stream": None,
    "GET /v1/accounts/{account}": Role.READ,
    "GET /v1/accounts/{account}/value": Role.READ,
    "GET /v1/attention": Role.READ,
    "GET /v1/needs": Role.READ,
    "GET /v1/assets": Role.READ,
    "GET /v1/fee-accounts": Role.READ,
    "GET /v1/balances": Role.READ,
    "GET /v1/book/{symbol}": Role.READ,
    "GET /v1/candles": Role.READ,
    "GET /v1/candles/{symbol}": Role.READ,
    "GET /v1/checkpoint": Role.READ,
    "GET /v1/cluster": Role.READ,
    "GET /v1/fills": Role.READ,
    "GET /v1/fix/sessions": Role.READ,
    "GET /v1/history": Role.READ,
    "GET /v1/holds": Role.READ,
    "GET /v1/ended-holds": Role.READ,
    "GET /v1/past-balances": Role.READ,
    "GET /v1/payment": Role.READ,
    "GET /v1/sent-by": Role.READ,
    "GET /v1/keys/{key_id}/activity": Role.ADMIN,
    "POST /v1/repeats": Role.MONEY,
    "GET /v1/instruments": Role.READ,
    "GET /v1/instruments/{symbol}/payout": Role.READ,
    "GET /v1/instruments/{symbol}/schedule": Role.READ,
    "GET /v1/key": Role.READ,
    "GET /v1/ledger": Role.READ,
    "GET /v1/history/rows": Role.READ,
    "GET /v1/settlements": Role.READ,
    "GET /v1/node": Role.READ,
    "GET /v1/orders": Role.READ,
    "GET /v1/orders/by-client-id/{account}/{client_order_id}": Role.READ,
    "GET /v1/orders/{order_id}": Role.READ,
    "GET /v1/questions": Role.READ,
    "GET /v1/ranking": Role.READ,
    "GET /v1/receipts/balance": Role.READ,
    "GET /v1/receipts/fill": Role.READ,
    "GET /v1/submissions/{origin}/{sequence}": Role.READ,
    "GET /v1/tape/blocks": Role.READ,
    "GET /v1/positions": Role.READ,
    "GET /v1/usage": Role.READ,
    "GET /v1/tickers": Role.READ,
    "GET /v1/trades": Role.READ,
    "GET /v1/trades/{symbol}": Role.READ,
    "GET /v1/transfers": Role.READ,
    "GET /v1/voters": Role.READ,
    "POST /v1/commands": Role.TRADE,
    "DELETE /v1/fix/sessions/{sender}/{target}": Role.ADMIN,
    "GET /v1/cluster/configured-limits": Role.ADMIN,
    "GET /v1/cluster/invitation": Role.ADMIN,
    "GET /v1/cluster/nodes/{node_id}/certificate": Role.ADMIN,
    "GET /v1/accounts": Role.ADMIN,
    "GET /v1/money": Role.ADMIN,
    "GET /v1/adjustments": Role.ADMIN,
    "GET /v1/dry-run": Role.ADMIN,
    "POST /v1/dry-run": Role.ADMIN,
    "GET /v1/keys": Role.ADMIN,
    "GET /v1/keys/{key_id}/hmac-secret": Role.ADMIN,
    "POST /v1/cluster/leader": Role.ADMIN,
    "POST /v1/fix/sessions/{sender}/{target}/end": Role.ADMIN,
    "POST /v1/fix/sessions/{sender}/{target}/reset": Role.ADMIN,
    "POST /v1/roster": Role.ADMIN,
    **{
        f"{one.method} {one.path}".replace(":path", ""): row.role
        for row in TABLE
        for one in COMMAND_ENDPOINTS
        if one.command == row.op
    },
}
"""The role that each route needs; None: open. tests/vocabulary/commands.txt records the roles of commands."""

IN_PATHS = {
    "symbol": "ACME",
    "account": "alice",
    "client_order_id": "a1",
    "order_id": "1",
    "origin": ORIGIN,
    "sequence": "1",
    "key_id": "nosuch01",
    "node_id": "n4",
    "sender": "alice",
    "target": "RAFTBOOK",
    "name:path": "nothing",
}


def routes_of(app) -> list[str]:
    return sorted(
        f"{method} {route.path}" for route in app.interfaces[-1].routes for method in route.methods - {"HEAD"}
    )


async def test_every_route_is_in_the_table_of_required_roles(venue):
    assert routes_of(venue.app) == sorted(NEEDED)


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("key", "role"),
    [(None, None), (READER, Role.READ), (ALICE, Role.TRADE), (MONEY, Role.MONEY), (ADMIN, Role.ADMIN)],
    ids=["nobody", "read", "trade", "money", "admin"],
)
async def test_a_route_serves_only_keys_with_the_required_role(venue, key, role):
    await venue.submit(creation_of(MONEY, "*"))
    # The status of a MemoryNode is not all that OpenAPI says.
    async with venue.unchecked_client(key) as client:
        for route in routes_of(venue.app):
            method, path = route.split()
            for name, value in IN_PATHS.items():
                path = path.replace(f"{{{name}}}", value)
            query = "?account=alice" if path.startswith("/v1/orders") and "by-client-id" not in path else ""
            query = "?asset=USD" if path.endswith("/value") else query
            response = await client.request(method, path + query)
            needed = NEEDED[route]
            if needed is not None and role is None:
                assert_refused(response, 401, "unauthenticated")
            elif needed is not None and not role.includes(needed):
                assert_refused(response, 403, "forbidden")
                assert "but this request needs a" in response.json()["detail"]
            elif path.startswith(("/v1/orders", "/v1/accounts")) and role is Role.READ:
                assert_refused(response, 403, "forbidden")  # The key has the role, and not the account.
                assert "is for no account, not for alice" in response.json()["detail"]
            else:
                assert response.status_code not in (401, 403), (route, response.text)
            assert response.headers[NODE_HEADER] == venue.node


async def test_a_route_without_an_access_rule_fails_at_startup():
    async def endpoint(_):
        return Response()

    with pytest.raises(AssertionError, match="/v1/secrets: say who may use it"):
        api_with([Route("/v1/secrets", endpoint)], lambda app: app)


async def test_the_desk_refuses_an_unauthenticated_caller_even_if_a_interface_does_not_check(venue):
    exchange_service = venue.app.exchange_service
    caller = exchange_service.admit("127.0.0.1")
    assert (caller.sees_all, caller.is_for("alice")) == (False, False)
    with pytest.raises(ProblemError, match="requires an API key"):
        caller.accounts_for(None)
    with pytest.raises(ProblemError, match="requires an API key"):
        await exchange_service.submit(caller, [CancelAll("alice")], 1.0)


async def test_requests_need_no_key_when_keys_are_not_required():
    service = MemoryNode()
    async with httpx2.AsyncClient(
        transport=httpx2.ASGITransport(NodeApp(service)), base_url="http://localhost"
    ) as client:
        assert await client.post("/v1/instruments", json={"symbol": "A", "price_decimals": 2, "quantity_decimals": 0})
        assert (await client.post("/v1/orders", json=order(symbol="A"))).status_code == 200
        assert (await client.get("/v1/orders")).json()[0]["account"] == "alice"
        assert (await client.get("/v1/keys")).json() == []


# --- What is no good request -----------------------------------------------------------------------------------------


def request_with(alice, **changes) -> httpx2.Request:
    given = {"method": "POST", "url": "/v1/orders?wait=committed", "json": order()} | changes
    return alice.build_request(**given)


async def send(client, request, headers) -> httpx2.Response:
    request.headers.update(headers)
    return await client.send(request, auth=None)


async def test_a_replayed_signed_request_is_refused(venue, alice):
    request = request_with(alice)
    headers = headers_for(ALICE, venue.node, request)
    assert (await send(alice, request, headers)).status_code == 200
    assert_refused(await send(alice, request, headers), 401, "replayed")
    taken = venue.service.taken
    assert_refused(await send(alice, request_with(alice), headers), 401, "replayed")
    assert venue.service.taken == taken


async def test_a_signed_request_is_invalid_at_another_node_or_after_a_restart(venue, alice):
    request = request_with(alice)
    for other in ("n2.1", f"{venue.node}2", "direct-2"):
        refused = await send(alice, request, headers_for(ALICE, other, request))
        assert_refused(refused, 401, "signature_invalid")
        assert venue.node in refused.json()["detail"]
        assert refused.headers[NODE_HEADER] == venue.node
    assert venue.service.state.exchange.orders("alice") == []


@pytest.mark.parametrize(
    ("changes", "headers"),
    [
        ({"json": order(quantity="6")}, {}),
        ({"json": order(), "url": "/v1/orders?wait=pending"}, {}),
        ({"url": "/v1/orders"}, {}),
        ({"url": "/v1/commands?wait=committed"}, {}),
        ({"method": "DELETE", "url": "/v1/orders?account=alice", "json": None}, {}),
        ({}, {TIMESTAMP_HEADER: "now+1"}),
        ({}, {NONCE_HEADER: "another-nonce-of-16"}),
        ({}, {KEY_HEADER: BOTH.key_id}),
        ({}, {KEY_HEADER: ADMIN.key_id}),
        ({}, {SIGNATURE_HEADER: "A" * 86}),
    ],
    ids=lambda value: "-".join(map(str, value)) or "same",
)
async def test_a_request_altered_after_signing_is_refused(venue, alice, changes, headers):
    signed = headers_for(ALICE, venue.node, request_with(alice))
    if headers.get(TIMESTAMP_HEADER):
        headers = {TIMESTAMP_HEADER: str(int(signed[TIMESTAMP_HEADER]) + 1)}
    taken = venue.service.taken
    response = await send(alice, request_with(alice, **changes), signed | headers)
    assert_refused(response, 401, "signature_invalid")
    assert venue.service.taken == taken


@pytest.mark.parametrize(("off_s", "words"), [(-6, "6.0 s behind"), (6, "6.0 s ahead of"), (-3600, "behind")])
async def test_a_request_with_a_timestamp_outside_the_window_is_refused(venue, alice, off_s, words):
    request = request_with(alice)
    headers = signed_headers(
        ALICE,
        venue.node,
        "POST",
        "/v1/orders?wait=committed",
        body=request.content,
        timestamp=time.time_ns() + int(off_s * 1e9),
        nonce="a-nonce-of-16-chars",
    )
    response = await send(alice, request, headers)
    assert_refused(response, 401, "timestamp_outside_window")
    assert words in response.json()["detail"]


@pytest.mark.parametrize(
    ("headers", "words"),
    [
        ({KEY_HEADER: ALICE.key_id}, "missing: Raftbook-Timestamp, Raftbook-Nonce, Raftbook-Signature"),
        ({"Authorization": "Basic YTpi"}, "Authorization must be `Bearer"),
        ({"Authorization": "Bearer"}, "Authorization must be `Bearer"),
        ({"Authorization": "Bearer nonsense"}, "this is not an API key"),
        ({"Authorization": f"Bearer {format_key(READER)[:-1]}"}, "is incomplete or was changed"),
        (
            {"Authorization": f"Bearer {format_key(READER._replace(key_id='nosuch01'))}"},
            "the read key nosuch01 does not exist",
        ),
        ({"Authorization": f"Bearer {format_key(READER._replace(secret=bytes(32)))}"}, "or its secret is wrong"),
        ({"Authorization": f"Bearer {format_key(ALICE)}"}, "revoke it: raftbook account revoke alice001"),
        (
            {"Authorization": f"Bearer {format_key(ALICE._replace(role=Role.READ))}"},
            "the read key alice001 does not exist",
        ),
    ],
)
async def test_invalid_credentials_are_refused_with_a_helpful_message(venue, alice, headers, words):
    response = await send(alice, alice.build_request("GET", "/v1/orders"), headers)
    assert_refused(response, 401, "unauthenticated")
    assert words in response.json()["detail"]
    assert format_key(ALICE).rsplit("_", 1)[1] not in response.text


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({KEY_HEADER: "nosuch01"}, "there is no key 'nosuch01'"),
        ({KEY_HEADER: READER.key_id}, "a read key cannot sign"),
        ({TIMESTAMP_HEADER: "soon"}, "nanoseconds since the epoch"),
        ({TIMESTAMP_HEADER: "9" * 19}, "nanoseconds since the epoch"),
        ({NONCE_HEADER: "short"}, "16 to 64 characters of"),
    ],
)
async def test_invalid_signature_headers_are_refused_with_a_helpful_message(venue, alice, changes, words):
    request = request_with(alice)
    response = await send(alice, request, headers_for(ALICE, venue.node, request) | changes)
    assert_refused(response, 401, "unauthenticated")
    assert words in response.json()["detail"]


async def test_the_body_of_a_request_with_an_unknown_key_is_not_read(venue, alice):
    async def endless():
        yield b"["
        pytest.fail("the node reads what nobody has signed")

    request = alice.build_request("POST", "/v1/commands", content=endless())
    headers = signed_headers(
        ALICE._replace(key_id="nosuch01"), venue.node, "POST", "/v1/commands", timestamp=time.time_ns(), nonce="n" * 16
    )
    assert_refused(await send(alice, request, headers), 401, "unauthenticated")


async def test_a_signed_body_that_is_too_large_is_refused_before_it_is_all_read(venue, alice):
    response = await alice.post("/v1/orders", content=b"x" * (venue.service.config.limits.max_body_bytes + 1))
    assert_refused(response, 413, "body_too_large")


@pytest.mark.parametrize("key", [ADMIN, READER], ids=["signature", "token"])
async def test_a_node_with_an_empty_log_answers_not_caught_up_instead_of_unknown_key(key):
    empty = MemoryNode.without_log(config_with_keys())
    transport = httpx2.ASGITransport(NodeApp(empty))
    auth = KeyAuth(key, empty.origin)
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost", auth=auth) as client:
        answer = await client.get("/v1/cluster")
    assert (answer.status_code, answer.json()["code"]) == (503, "not_caught_up")
    assert "knows no keys; start the other nodes" in answer.json()["detail"]


async def test_a_ready_node_without_any_key_refuses_a_key_as_unauthenticated():
    node = MemoryNode(config_with_keys())
    transport, auth = httpx2.ASGITransport(NodeApp(node)), KeyAuth(READER, node.origin)
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost", auth=auth) as client:
        assert (await client.get("/v1/cluster")).status_code == 401


async def test_a_node_without_a_leader_still_accepts_its_keys_for_reads():
    venue = await venue_of(config_with_keys("127.0.0.1:1", "127.0.0.1:2"))
    venue.service.lose_majority()
    for key in (ALICE, READER):
        async with venue.client(key) as client:
            assert (await client.get("/v1/book/ACME")).status_code == 200


async def test_a_trader_does_not_learn_who_has_debts(admin, alice):
    payment = {"asset": "GOLD", "amount": "3", "from_account": "bob", "to_account": "bank", "reference": "p"}
    await admin.post("/v1/assets", json={"asset": "GOLD", "decimals": 0})
    await admin.post("/v1/payments", json={**payment, "explanation": "typo", "allow_debt": True})
    assert "bob owes 3" in (await admin.get("/v1/needs")).text
    assert (await alice.get("/v1/needs")).json() == []
