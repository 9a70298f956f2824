"""No request ignores its body."""

import cbor2
import pytest

from tests.support.sample_orders import ACME, order


@pytest.fixture
async def http(http):
    await http.post("/v1/instruments", json={**ACME, "symbol": "OTHER"})
    for fields in (order("buy"), order("sell", side="sell", price="900"), order("other", symbol="OTHER")):
        assert (await http.post("/v1/orders", json=fields)).status_code == 200
    return http


async def open_orders(http):
    return [found["client_order_id"] for found in (await http.get("/v1/orders")).json()]


@pytest.mark.parametrize(
    ("body", "left"),
    [
        ({"json": {"symbol": "ACME"}}, ["other"]),
        ({"json": {"account": "alice", "side": "buy"}}, ["sell"]),
        (
            {"content": cbor2.dumps({"symbol": "OTHER"}), "headers": {"content-type": "application/cbor"}},
            ["buy", "sell"],
        ),
        ({"content": b"{ }"}, []),
        ({"content": b"null"}, []),
        ({"content": b"[]"}, []),
    ],
)
async def test_the_body_of_a_delete_filters_which_orders_are_canceled(http, body, left):
    assert (await http.request("DELETE", "/v1/orders?account=alice", **body)).status_code == 200
    assert await open_orders(http) == left


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("/v1/orders?account=alice", {"json": {"account": "bob"}}, 400),
        ("/v1/orders?account=alice", {"json": {"order_id": 1}}, 400),
        ("/v1/orders?account=alice", {"json": {"symbols": ["ACME"]}}, 400),
        ("/v1/orders?account=alice", {"json": [1, 2]}, 400),
        ("/v1/orders?account=alice", {"data": {"symbol": "ACME"}}, 415),
        ("/v1/orders/1?account=alice", {"json": {"symbol": "OTHER"}}, 409),
        ("/v1/orders/1?account=alice", {"json": {"quantity": "1"}}, 400),
    ],
)
async def test_a_delete_with_an_invalid_body_cancels_nothing(http, path, body, status):
    assert (await http.request("DELETE", path, **body)).status_code == status
    assert await open_orders(http) == ["buy", "sell", "other"]


@pytest.mark.parametrize("symbol", ["OTHER", "X" * 100])
async def test_a_read_with_a_body_is_refused(http, symbol):
    problem = (await http.request("GET", "/v1/orders", json={"symbol": symbol})).json()
    assert problem["detail"] == "body: a GET request takes no body; put its parameters into the query of the URL"


async def test_a_read_may_have_an_empty_body(http):
    for body in (b"{}", b"[]", b'""', b"null", cbor2.dumps({}), cbor2.dumps(None)):
        assert (await http.request("GET", "/v1/orders", content=body)).status_code == 200, body
