"""Where keys are required: whose orders one sees and changes, and what is told of others."""

import json

import cbor2
import pytest

from tests.support.keyed_venue import (
    ADMIN,
    ALICE,
    ALICES_READER,
    BOB,
    BOBS_ORDER,
    BOTH,
    KEYS,
    READER,
    assert_refused,
)
from tests.support.sample_orders import order, sell


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v1/orders", sell("b2")),
        ("DELETE", "/v1/orders?account=bob", None),
        ("DELETE", "/v1/orders/by-client-id/bob/b1", None),
        ("DELETE", "/v1/orders/1?account=bob", None),
        ("GET", "/v1/sent-by?order_id=1&account=bob", None),
        ("PATCH", "/v1/orders/by-client-id/bob/b1", {"quantity": "1"}),
        ("PATCH", "/v1/orders/1", {"account": "bob", "quantity": "1"}),
        ("PATCH", "/v1/orders/1?account=bob", {"quantity": "1"}),
        ("GET", "/v1/orders?account=bob", None),
        ("GET", "/v1/orders/by-client-id/bob/b1", None),
        ("GET", "/v1/orders/by-client-id/bob/no-such-order", None),
        ("GET", "/v1/orders/1?account=bob", None),
    ],
)
async def test_access_to_another_accounts_orders_is_forbidden(venue, alice, bobs_order, method, path, body):
    before = venue.service.state.exchange.orders(open_only=False)
    response = await alice.request(method, path, json=body)
    assert_refused(response, 403, "forbidden")
    assert "is for alice, not for" in response.json()["detail"]
    assert venue.service.state.exchange.orders(open_only=False) == before


@pytest.mark.parametrize("method", ["GET", "DELETE", "PATCH"])
async def test_another_accounts_order_id_looks_like_an_id_that_never_existed(alice, bobs_order, method):
    body = {"quantity": "1"} if method == "PATCH" else None
    answers = []
    for order_id in (bobs_order["order"]["order_id"], 999):
        path = f"/v1/orders/{order_id}?account=alice"
        response = await alice.request(method, path, json=body)
        answers.append((response.status_code, response.json()["code"]))
    assert answers[0] == answers[1]
    assert answers[0][1] == "unknown_order"
    # By its id alone as well.
    if method == "GET":
        assert_refused(await alice.get("/v1/orders/1"), 404, "unknown_order")


async def test_listing_orders_defaults_to_the_accounts_of_the_key(venue, alice, bob, admin, bobs_order):
    await alice.post("/v1/orders", json=order(price="99.00"))
    await bob.post("/v1/orders", json=sell("b2", price="101.00"))

    async def listed(key, query=""):
        async with venue.client(key) as client:
            return [found["client_order_id"] for found in (await client.get(f"/v1/orders{query}")).json()]

    assert await listed(ALICE) == await listed(ALICES_READER) == ["a1"]
    assert await listed(BOB) == ["b1", "b2"]
    assert await listed(BOTH) == await listed(ADMIN) == ["b1", "a1", "b2"]
    assert await listed(BOTH, "?limit=1&from_order_id=2") == ["a1"]
    assert await listed(BOTH, "?account=bob") == ["b1", "b2"]
    assert await listed(READER) == []


@pytest.mark.parametrize("media_type", ["application/json", "application/cbor"])
async def test_a_batch_rejects_only_the_commands_that_the_key_may_not_send(venue, alice, bobs_order, media_type):
    commands = [
        {"op": "new", **order()},
        {"op": "new", **sell("b9")},
        {"op": "cancel", **BOBS_ORDER},
        {"op": "cancel", "account": "bob", "order_id": 1},
        {"op": "cancel_all", "account": "bob"},
        {"op": "replace", **BOBS_ORDER, "quantity": "1"},
        {"op": "set_status", "symbol": "ACME", "status": "halted"},
        {"op": "add_instrument", "symbol": "EVIL", "price_decimals": 2, "quantity_decimals": 0},
        {"op": "uncross", "symbol": "ACME"},
        {"op": "tick"},
        {"op": "revoke_key", "key_id": ADMIN.key_id},
        {"op": "create_key", "key_id": "evil0001", "name": "evil", "role": "admin", "public_key": KEYS[0].public_key},
        {"op": "cancel", "account": "alice", "client_order_id": "a1"},
    ]
    content = json.dumps(commands).encode() if media_type == "application/json" else cbor2.dumps(commands)
    headers = {"content-type": media_type, "accept": media_type}
    response = await alice.post("/v1/commands", content=content, headers=headers)
    reports = response.json() if media_type == "application/json" else cbor2.loads(response.content)
    assert reports[0]["status"] == "accepted"
    assert {(report["status"], report["reason"]) for report in reports[1:-1]} == {("rejected", "forbidden")}
    assert reports[-1]["reason"] == "unknown_order"  # It is filled.
    assert all(report["log_index"] is None for report in reports[1:-1])
    exchange = venue.service.state.exchange
    assert exchange.order(1).leaves_quantity == 0  # What alice bought of it is all that became of bob's order.
    assert set(exchange.instruments) == {"ACME"}
    assert set(exchange.api_keys.records) == {key.key_id for key in KEYS}


async def test_a_report_hides_other_accounts_and_their_private_events(venue, alice, bob, admin):
    """Bob's iceberg and stop are his own business, also where alice's order makes them move."""
    await bob.post("/v1/orders", json=sell("b1", quantity="9", display_quantity="2"))
    stop = order("b2", account="bob", order_type="stop_limit", stop_price="100", price="90")
    assert (await bob.post("/v1/orders", json=stop)).json()["status"] == "accepted"
    taken = (await alice.post("/v1/orders", json=order(quantity="5"))).json()
    kinds = [event["event"] for event in taken["events"]]
    assert kinds == ["order_accepted", "trade", "trade", "trade"]
    for event in taken["events"][1:]:
        assert event["taker_account"] == "alice"
        assert event["taker_client_order_id"] == "a1"
        assert not any(name in event for name in ("maker_account", "maker_client_order_id"))
    assert "bob" not in json.dumps(taken)
    where = f"/v1/submissions/{taken['origin']}/{taken['origin_sequence']}"
    assert (await alice.get(where)).json() == taken
    whole = [event["event"] for event in (await admin.get(where)).json()["events"]]
    assert whole.count("order_restated") == 2
    assert "order_triggered" in whole
    # And neither may bob read the report, which would tell him of alice.
    assert_refused(await bob.get(where), 404, "not_held")
    assert_refused(await alice.get(f"/v1/submissions/{taken['origin']}/1"), 404, "not_held")
    assert_refused(await alice.get(f"/v1/submissions/{taken['origin']}/1?count=3"), 404, "not_held")


async def test_reports_of_rejections_and_mass_cancels_are_visible_only_to_their_account(alice, bob):
    refused = (await alice.post("/v1/orders", json=order(price="0.001"))).json()["report"]
    canceled = (await alice.delete("/v1/orders?account=alice")).json()
    for report in (refused, canceled):
        where = f"/v1/submissions/{report['origin']}/{report['origin_sequence']}"
        assert (await alice.get(where)).json() == report
        assert_refused(await bob.get(where), 404, "not_held")


async def test_the_owner_of_a_refused_list_does_not_learn_what_another_payer_has(venue, alice, admin):
    await admin.post("/v1/assets", json={"asset": "GOLD", "decimals": 0})
    for payer, status in (("alice", 200), ("bob", 404)):
        leg = {"op": "withdraw", "account": payer, "asset": "GOLD", "amount": "1"}
        refused = await admin.post("/v1/transfer-lists", json={"account": "alice", "reference": payer, "legs": [leg]})
        report = refused.json()["report"]
        assert report["detail"] == f"leg 1 of 1, for {payer}: only 0 GOLD is free"
        where = f"/v1/submissions/{report['origin']}/{report['origin_sequence']}"
        assert (await alice.get(where)).status_code == status
        async with venue.client(BOTH) as both:
            assert (await both.get(where)).json() == report


async def test_a_trader_can_poll_a_report_that_is_still_pending(venue, alice):
    venue.service.stall()
    pending = (await alice.post("/v1/orders", json=order(), params={"wait": "pending"})).json()
    assert (await alice.get(pending["next"], params={"wait_s": 0})).json()["status"] == "pending"
    venue.service.resume()


async def test_trades_name_only_the_accounts_of_the_callers_key(venue, alice, bob, admin, bobs_order):
    await alice.post("/v1/orders", json=order())

    async def names_seen(key):
        async with venue.client(key) as client:
            [trade] = (await client.get("/v1/trades/ACME")).json()
            return {value for name, value in trade.items() if "account" in name or "client_order_id" in name}

    assert await names_seen(READER) == set()
    assert await names_seen(ALICE) == {"alice", "a1"}
    assert await names_seen(BOB) == {"bob", "b1"}
    assert await names_seen(BOTH) == await names_seen(ADMIN) == {"alice", "a1", "bob", "b1"}


async def test_the_book_does_not_show_who_owns_the_orders(venue, bobs_order):
    async with venue.client(READER) as reader:
        for level in (2, 3):
            text = (await reader.get(f"/v1/book/ACME?level={level}")).text
            assert "bob" not in text
            assert "b1" not in text


@pytest.mark.wide
@pytest.mark.parametrize("key", [ALICE, ALICES_READER, READER])
async def test_no_read_names_an_account_that_the_key_is_not_for(venue, alice, admin, bobs_order, key):
    assert (await alice.post("/v1/orders", json=order("a1", quantity="1"))).json()["order"]["status"] == "filled"
    paths = [path for path, methods in (await admin.get("/openapi.json")).json()["paths"].items() if "get" in methods]
    paths = [path.replace("{symbol}", "ACME").replace("{order_id}", "1") for path in paths if path != "/openapi.json"]

    async def naming_bob(key):
        async with venue.unchecked_client(key) as client:
            return {path for path in paths if "{" not in path and '"bob"' in (await client.get(path)).text}

    assert await naming_bob(ADMIN) >= {"/v1/orders", "/v1/orders/1", "/v1/fills", "/v1/trades"}
    assert await naming_bob(key) == set()


async def test_a_refused_value_of_an_account_named_like_an_asset_advises_the_parameter(alice, admin):
    await admin.post("/v1/commands", json=[{"op": "add_asset", "asset": "USD", "decimals": 2}])
    for name, advice in (("USD", 'pass asset="USD"'), ("usd", 'pass asset="USD"'), ("bob", "a key for that account")):
        answer = await alice.get(f"/v1/accounts/{name}/value")
        assert_refused(answer, 403, "forbidden")
        assert answer.json()["detail"].endswith(advice)
