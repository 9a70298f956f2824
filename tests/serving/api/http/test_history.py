"""GET /v1/fills, /v1/trades, /v1/transfers, /v1/ledger and ended orders: what is past, page by page."""

import pytest

from tests.support.money import fund
from tests.support.sample_orders import order, sell
from tests.support.serving.ledger import HOLD, post


async def trade(http, number, *, price="10.00", quantity="1", **fields):
    for command in (sell(f"s{number}", price=price, quantity=quantity), order(f"b{number}", price=price, **fields)):
        response = await http.post("/v1/orders", json=command)
        assert response.status_code == 200, response.text


async def pages(http, path, **params):
    found = []
    while True:
        response = await http.get(path, params=params)
        assert response.status_code == 200, response.text
        found += response.json()
        if "Raftbook-Next-Cursor" not in response.headers:
            return found
        params["cursor"] = response.headers["Raftbook-Next-Cursor"]


@pytest.mark.wide
async def test_a_fill_shows_one_side_of_a_trade(http):
    await trade(http, 1, quantity="2")
    response = await http.get("/v1/fills", params={"account": "bob"})
    (fill,) = response.json()
    (known,) = (await http.get("/v1/trades/ACME")).json()
    assert response.headers["Raftbook-Complete-From"] == "0"
    assert fill == {
        **{name: known[name] for name in ("trade_id", "log_index", "timestamp", "symbol", "price", "quantity")},
        "account": "bob",
        "order_id": 1,
        "client_order_id": "s1",
        "side": "sell",
        "liquidity": "maker",
        "closes_order": True,
    }
    (taken,) = (await http.get("/v1/fills", params={"account": "alice"})).json()
    assert (taken["side"], taken["liquidity"], "closes_order" in taken) == ("buy", "taker", False)


async def test_quotes_and_backslashes_stay_text_in_fills_and_ledger_lines(http, service):
    name = '\\","account":"mallory'
    fund(service)
    for side, account in (("sell", "bob"), ("buy", "alice")):
        await post(http, "/v1/orders", order(name, symbol="SPOT", side=side, account=account, price="10", quantity="1"))
    await post(http, "/v1/holds", {**HOLD, "reference": name})
    await post(http, "/v1/holds/capture", {"account": "alice", "reference": name})
    (fill,) = await pages(http, "/v1/fills", account="alice")
    line, *_ = await pages(http, "/v1/ledger", account="alice")
    assert (fill["account"], fill["client_order_id"]) == ("alice", name)
    assert (line["account"], line["reference"], line["hold_reference"]) == ("alice", name, name)


async def test_pagination_returns_each_item_once_in_both_directions(http):
    for number in range(12):
        await trade(http, number, quantity="1")
    both = await pages(http, "/v1/fills", limit=5)
    assert [fill["trade_id"] for fill in both] == [trade_id for trade_id in range(12, 0, -1) for _ in range(2)]
    assert await pages(http, "/v1/fills", limit=7, sort="oldest") == both[::-1]
    (middle,) = (fill for fill in both if fill["trade_id"] == 6 and fill["account"] == "bob")
    since = await pages(http, "/v1/trades", limit=4, sort="oldest", from_time=middle["timestamp"], symbol="ACME")
    assert [trade["trade_id"] for trade in since] == [*range(6, 13)]
    before = await pages(http, "/v1/trades", limit=4, to_time=middle["timestamp"])
    assert [trade["trade_id"] for trade in before] == [5, 4, 3, 2, 1]


async def test_a_cursor_ahead_of_the_node_gets_503_not_caught_up(http, service):
    """The cursor is from a node that is ahead. A page would lack what lies between."""
    await trade(http, 1)
    for path in ("/v1/fills?", "/v1/trades?", "/v1/transfers?", "/v1/orders?status=closed&", "/v1/ledger?account=bob&"):
        for more in ("sort=newest", "sort=oldest&at_least=1"):
            response = await http.get(f"{path}{more}&cursor={service.state.index + 1}-1&wait_s=0")
            assert (response.status_code, response.json()["code"]) == (503, "not_caught_up"), path
    assert len(await pages(http, "/v1/fills", cursor=f"{service.state.index}-1")) == 1


async def test_the_fills_of_an_order_are_listed_oldest_first(http):
    await http.post("/v1/orders", json=sell("large", price="10.00", quantity="3"))
    for number in range(3):
        await http.post("/v1/orders", json=order(f"b{number}", price="10.00", quantity="1"))
    fills = (await http.get("/v1/fills", params={"order_id": 1})).json()
    assert [(fill["trade_id"], "closes_order" in fill) for fill in fills] == [(1, False), (2, False), (3, True)]


async def test_ended_orders_show_when_and_why_they_ended(http):
    await trade(http, 1, quantity="5")
    await http.post("/v1/orders", json=order("rests", price="9.00"))
    await http.delete("/v1/orders/by-client-id/alice/rests")
    canceled, bought, sold = await pages(http, "/v1/orders", status="closed", limit=1)
    assert (canceled["client_order_id"], canceled["status"], canceled["reason"]) == ("rests", "canceled", "requested")
    assert canceled["accepted_at"] < canceled["ended_at"]
    assert "reason" not in bought
    assert {bought["client_order_id"], sold["client_order_id"]} == {"b1", "s1"}
    filled = await pages(http, "/v1/orders", status="filled", sort="newest", account="bob")
    assert filled == [sold if sold["account"] == "bob" else bought]
    # Without `sort`, it is what the exchange remembers, by rising order id.
    assert [one["order_id"] for one in (await http.get("/v1/orders", params={"status": "filled"})).json()] == [1, 2]


async def test_an_invalid_cursor_gets_an_error_that_says_what_is_expected(http):
    problem = (await http.get("/v1/fills", params={"cursor": "2"})).json()
    assert problem["detail"] == "cursor: '2' is not valid; expected the Raftbook-Next-Cursor of the page before"


async def test_a_time_may_be_a_date_or_iso_8601(http):
    await trade(http, 1)  # At 2023-11-14T22:13:20Z.
    for params, count in (
        ({"from_time": "2023-11-14", "to_time": "2023-11-15"}, 1),
        ({"from_time": "0", "to_time": "9999-12-31"}, 1),
        ({"from_time": "1"}, 1),
        ({"to_time": "2023-11-14"}, 0),
        ({"from_time": "2023-11-14T23:13:00+01:00"}, 1),
        ({"from_time": "2023-11-14T22:14:00Z"}, 0),
    ):
        assert len(await pages(http, "/v1/trades", **params)) == count, params


async def test_a_time_in_milliseconds_is_refused_by_every_history_endpoint(http):
    for path in ("/v1/fills", "/v1/trades", "/v1/transfers", "/v1/orders", "/v1/candles/ACME"):
        problem = (await http.get(path, params={"to_time": 1796054400000})).json()
        assert (
            problem["detail"]
            == "to_time: 1796054400000 looks like milliseconds; write nanoseconds: 1796054400000000000"
        )
    problem = (await http.get("/v1/fills?from_time=2026-11-30T16:00:00+01:00")).json()
    assert problem["detail"].endswith("in a URL, write + as %2B")


async def test_an_expiry_may_be_iso_8601_but_not_a_date_alone(http):
    report = (await http.post("/v1/orders", json=order("a1", expire_time="2026-11-30T16:00:00Z"))).json()
    assert report["order"]["expire_time"] == 1796054400 * 10**9
    problem = (await http.post("/v1/orders", json=order("a2", expire_time="2026-11-30"))).json()
    assert (problem["code"], problem["field"]) == ("malformed", "expire_time")


async def test_a_time_and_a_cursor_are_refused_for_open_orders(http):
    for params in ({"from_time": 1}, {"status": "all", "cursor": "1-1"}):
        response = await http.get("/v1/orders", params=params)
        assert (response.status_code, response.json()["field"]) == (400, "status")


async def test_old_trades_are_read_from_the_history(http, monkeypatch):
    monkeypatch.setattr("raftbook.queries.markets.TRADES_KEPT", 3)
    for number in range(8):
        await trade(http, number, quantity="1")
    older = await http.get("/v1/trades/ACME", params={"from_trade_id": 2, "limit": 4})
    assert [trade["trade_id"] for trade in older.json()] == [2, 3, 4, 5]
    assert older.headers["Raftbook-Complete-From"] == "0"
    latest = await http.get("/v1/trades/ACME", params={"from_trade_id": 7})
    assert [trade["trade_id"] for trade in latest.json()] == [7, 8]


async def test_candles_can_be_paged_backwards_in_time(http, service):
    for number in range(5):
        await trade(http, number, quantity="1", not_after=2**63 - 1)
        service.pass_time(60 * 10**9)
    at_once = (await http.get("/v1/candles", params={"symbol": "ACME"})).json()["candles"]
    found = []
    to_time = 2**63 - 1
    while page := (await http.get("/v1/candles/ACME", params={"limit": 2, "to_time": to_time})).json()["candles"]:
        found = page + found
        to_time = page[0]["start"]
    assert (len(found), found) == (5, at_once)


@pytest.mark.wide
async def test_a_ledger_ends_with_the_balance_and_fees_name_their_asset(venue, alice, admin):
    fund(venue.service)
    for command in (sell(symbol="SPOT"), order(symbol="SPOT")):
        await admin.post("/v1/orders", json={**command, "price": "100.00", "quantity": "5"})
    gift = {"account": "bob", "to_account": "alice", "asset": "USD", "amount": "1.5", "reference": "gift"}
    await admin.post("/v1/transfers", json=gift)

    def told(lines):
        return [" ".join(str(value) for value in list(line.values())[2:]) for line in lines]

    lines = await pages(alice, "/v1/ledger", limit=2, sort="oldest")
    assert told(lines) == [
        "alice USD 1000.00 1000.00 deposit w1 alice",
        "alice COIN 5 5 trade 1 SPOT 2",
        "alice USD -500.00 500.00 trade 1 SPOT 2",
        "alice USD -0.50 499.50 fee 1 SPOT 2",
        "alice USD 1.50 501.00 transfer gift bob bob",
    ]
    assert (await alice.get("/v1/balances?asset=USD")).json()[0]["balance"] == "501.00"
    period = {"from_time": lines[1]["timestamp"], "to_time": lines[4]["timestamp"]}
    assert await pages(alice, "/v1/ledger", limit=1, asset="USD", **period) == [lines[3], lines[2]]
    fees = await pages(admin, "/v1/ledger", account="venue")
    assert told(fees) == ["venue USD 0.25 0.75 fee 1 SPOT", "venue USD 0.50 0.50 fee 1 SPOT"]
    for client, query, status in ((alice, "?account=venue", 403), (admin, "", 400), (alice, "?asset=EUR", 404)):
        assert (await client.get(f"/v1/ledger{query}")).status_code == status

    assert [(fill["fee"], fill["fee_asset"]) for fill in await pages(alice, "/v1/fills")] == [("0.50", "USD")]
    for client, of_maker in ((admin, "USD"), (alice, None)):
        (seen,) = await pages(client, "/v1/trades")
        assert (seen.get("maker_fee_asset"), seen["taker_fee_asset"]) == (of_maker, "USD")

    store = venue.service.history.store
    store.cut(lines[0]["log_index"])
    venue.service.restore_from_itself()  # Of the part that it lacks, it has the latest trades.
    await admin.post("/v1/transfers", json={**gift, "reference": "more"})
    balances = [line["balance"] for line in await pages(alice, "/v1/ledger", asset="USD", sort="oldest")]
    assert balances == ["1000.00", None, None, "502.50"]


async def test_an_account_sees_only_its_own_history(alice, bob, admin):
    await trade(admin, 1, quantity="1")
    for client, account in ((alice, "alice"), (bob, "bob")):
        assert {fill["account"] for fill in (await client.get("/v1/fills")).json()} == {account}
        assert {one["account"] for one in (await client.get("/v1/orders?status=closed")).json()} == {account} - {
            "alice"
        }
        (trade_,) = (await client.get("/v1/trades")).json()
        assert {trade_.get("maker_account"), trade_.get("taker_account")} == {account, None}
    assert (await alice.get("/v1/fills?account=bob")).status_code == 403
    assert (await alice.get("/v1/transfers?account=bob")).status_code == 403
