"""Schedules, contracts and what an operator reads. Every answer is also held against OpenAPI."""

from decimal import Decimal

import pytest

from raftbook.formats.json import command_from_fields
from raftbook.queries.contracts import Positions
from raftbook.serving.api.venue import pages
from raftbook.vocabulary.types import DAY_NS
from tests.serving.api.conftest import open_market
from tests.support.contracts import CONTRACTS, XETRA, trade
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import order
from tests.support.serving.venue import NEXT, enter, read

SCHEDULE = "/v1/instruments/ACME/schedule"


async def test_a_schedule_gets_time_zone_offsets_and_lists_its_next_steps(http, service):
    # The node begins on Tuesday, 14 November 2023, at 22:13 UTC.
    changed, closed = (await http.post(SCHEDULE, json=XETRA)).json()["events"]
    assert [offset["offset_s"] for offset in changed["offsets"][:3]] == [3600, 7200, 3600]
    assert (closed["status"], closed["reason"]) == ("closed", "schedule")
    found = await read(http, SCHEDULE)
    assert (found["phase"], len(found["steps"])) == ("closed", 5 * 4)
    assert found["steps"][0] == {
        "time": 1700034600 * 10**9,
        "local_time": "2023-11-15T08:50:00+01:00",
        "status": "auction",
    }
    assert (await read(http, "/v1/instruments"))[0]["next_step"] == {"time": 1700034600 * 10**9, "status": "auction"}

    assert "warning" not in (await http.post(SCHEDULE, json=found["schedule"])).json()
    moved = (await http.post(SCHEDULE, json={**found["schedule"], "time_zone": "Asia/Tokyo"})).json()
    assert "the offsets are not those of Asia/Tokyo" in moved["warning"]
    assert "days have no effect without phases" in (await http.post(SCHEDULE, json={"days": ["mon"]})).json()["warning"]
    problem = (await http.post(SCHEDULE, json={"time_zone": "Berlin"})).json()
    assert (problem["code"], problem["field"]) == ("malformed", "time_zone")
    both = [{"op": "set_schedule", "symbol": "ACME", "time_zone": zone} for zone in ("Berlin", "Asia/Tokyo")]
    assert [report.get("reason") for report in (await http.post("/v1/commands", json=both)).json()] == [
        "malformed",
        None,
    ]

    await http.post(SCHEDULE, json={"phases": [{"at": "00:00", "status": "auction", "every_s": 60}]})
    service.pass_time(DAY_NS // 24)  # An idle node logs nothing, so its log time stands still.
    assert (await read(http, "/v1/instruments"))[0]["next_step"]["time"] > service.log_time_now
    await http.post(SCHEDULE, json={})
    assert "schedule" not in await read(http, SCHEDULE)


async def test_an_account_value_includes_positions_and_an_unsettled_contract_needs_attention(http):
    await enter(http, *CONTRACTS, *trade("RAIN", "0.70", "10"))
    found = await read(http, "/v1/accounts/alice/value", asset="USD")
    assert (found["positions"], found["unpriced"]) == ({"RAIN": "7.00"}, [])
    assert Decimal(found["value"]) == Decimal(found["balances"]["USD"]) + 7
    await enter(http, {"op": "add_asset", "asset": "EUR", "decimals": 2})
    found = await read(http, "/v1/accounts/alice/value", asset="EUR")
    assert [*found.values()][:6] == ["alice", "EUR", "0.00", ["USD"], {"USD": None}, {"RAIN": None}]
    assert (await http.get("/v1/accounts/alice/value?asset=YEN")).json()["code"] == "unknown_asset"

    assert await read(http, "/v1/attention") == []
    await enter(http, {"op": "set_status", "symbol": "RAIN", "status": "ended"})
    assert [(need["symbol"], need["reason"]) for need in await read(http, "/v1/attention")] == [("RAIN", "not_settled")]


async def test_a_schedule_set_over_the_stream_gets_time_zone_offsets(client):
    await client.say("set_schedule", symbol="ACME", **XETRA)
    assert (await client.hear())["report"]["events"][0]["offsets"]
    await client.say("set_schedule", symbol="ACME", time_zone="Berlin")
    assert (await client.hear())["error"]["code"] == "malformed"


@pytest.mark.wide
async def test_reads_show_a_contract_correctly_from_its_first_trade_to_its_payout(http):
    terms = {"op": "new", "symbol": "POWER", "quantity": "1", "account": "alice"}
    trailing = {**terms, "client_order_id": "t", "side": "sell", "order_type": "stop", "trailing_percent": "10"}
    await enter(http, *CONTRACTS)
    await enter(
        http, *trade("POWER", "-20", "2"), *trade("RAIN", "0.70", "10"), {**terms, "side": "buy", "price": "-30"}
    )
    await enter(http, trailing, {**terms, "account": "bob", "side": "sell", "price": "0"})

    assert (await read(http, "/v1/orders/by-client-id/alice/t"))["trigger_price"] == "-68.00"
    ticker = (await read(http, "/v1/tickers"))["tickers"][-1]
    assert (ticker["best_bid"][0], ticker["best_ask"][0], ticker["last_price"]) == ("-30.00", "0.00", "-20.00")
    assert ticker["day"]["notional"] == "-40.00"
    assert await read(http, "/v1/positions", account="alice", symbol="RAIN") == [
        {"account": "alice", "symbol": "RAIN", "quantity": "10", "paid": "7.06", "value": "7.00", "profit": "-0.06"}
    ]
    (totals,) = await read(http, "/v1/money")
    assert [*totals.values()] == ["USD", "100000.00", "90990.00", "9010.00", "0.00", "0.06", "0.06"]
    await enter(http, {"op": "withdraw", "account": "fees", "asset": "USD", "amount": "0.04", "reference": "out"})
    assert [(one["fee_balances"], one["fees_earned"]) for one in await read(http, "/v1/money")] == [("0.02", "0.06")]
    payout = await read(http, "/v1/instruments/POWER/payout", price="-100")
    assert [*payout.values()] == ["POWER", "-100.00", "USD", 2, "2", "400.00", "4100.00", "800.00", "8200.00"]
    for symbol, price, code in (
        ("RAIN", "2", "price_outside_range"),
        ("RAIN", "0.001", "price_too_precise"),
        ("RAIN", "1e99", "out_of_range"),
        ("RAIN", "yes", "malformed"),
        ("ACME", "1", "invalid_instrument"),
    ):
        assert (await http.get(f"/v1/instruments/{symbol}/payout", params={"price": price})).json()["code"] == code

    assert (await http.post("/v1/instruments/RAIN/settle", json={"price": "1"})).json()["code"] == "instrument_open"
    for symbol in ("ACME", "RAIN", "POWER"):
        await http.patch(f"/v1/instruments/{symbol}", json={"status": "ended"})
    assert (await http.post("/v1/instruments/RAIN/settle", json={"price": "1"})).status_code == 200
    assert [one["symbol"] for one in await read(http, "/v1/instruments")] == ["POWER"]
    assert (await read(http, "/v1/instruments", all="true"))[1]["settlement_price"] == "1.00"
    assert (await http.get("/v1/instruments/RAIN/payout?price=0")).json()["code"] == "already_settled"


async def test_pagination_returns_each_position_and_account_exactly_once(http, service, monkeypatch):
    monkeypatch.setattr(pages, "SLICE_NAMES", 2)
    names = ["b-1", "b", "Z", "b.1", "a"]
    await enter(http, *CONTRACTS, {"op": "set_account_status", "account": "mallory", "status": "blocked"})
    await enter(http, *({"op": "set_credit", "account": name, "asset": "USD", "credit_limit": "900"} for name in names))
    await enter(
        http, *(one for name in names for symbol in ("RAIN", "POWER") for one in trade(symbol, "0.5", "1", name))
    )
    await http.post("/v1/orders", json={**order(), "symbol": "RAIN", "price": "0.5", "account": "broke"})

    async def all_pages(path):
        rows, cursor = [], {}
        while True:
            response = await http.get(path, params={"limit": 5, **cursor})
            rows += response.json()
            if NEXT not in response.headers:
                return rows
            cursor = {"cursor": response.headers[NEXT]}

    listed = [(one["account"], one["symbol"]) for one in await all_pages("/v1/positions")]
    assert listed == [(one.account, one.symbol) for one in service.state.exchange.positions()]
    accounts = {one["account"]: one for one in await all_pages("/v1/accounts")}
    assert [*accounts] == sorted([*names, "alice", "bob", "fees", "mallory"])
    assert (accounts["mallory"]["status"], accounts["a"]["balances"][0]["credit_limit"]) == ("blocked", "900.00")
    assert [one["quantity"] for one in accounts["bob"]["positions"]] == ["-5", "-5"]

    # A page also has the positions that are opened while it waits in the queue.
    positions = Positions(service.state, "RAIN")
    earlier = positions.all_names()
    for number, fields in enumerate(trade("RAIN", "0.5", "1")):
        service.execute(command_from_fields("new", {**fields, "client_order_id": f"late-{number}"}))
    assert [*positions.new_names()] == ["alice,RAIN"]
    assert "alice,RAIN" not in earlier


async def test_a_trader_sees_only_its_own_positions(admin, alice):
    await enter(admin, *CONTRACTS, *trade("RAIN", "0.70", "10"))
    assert [one["account"] for one in await read(alice, "/v1/positions")] == ["alice"]
    for path in ("/v1/positions?account=bob", "/v1/accounts", "/v1/money"):
        assert (await alice.get(path)).status_code == 403
    (report,) = (await alice.post("/v1/commands", json=[{"op": "set_schedule", "symbol": "ACME", **XETRA}])).json()
    assert report["reason"] == "forbidden"
    assert (await read(admin, "/v1/accounts"))[0]["key_ids"] == ["alice001", "both0001", "reader02"]


async def test_a_large_book_is_cleared_in_one_command_from_level_4_on():
    service = MemoryNode(is_upgraded=False)
    async with open_market(service) as http:
        await enter(http, *({"op": "new", **order(f"a{n}", account=f"t{n % 2}")} for n in range(300)))
        problem = (await http.delete("/v1/instruments/ACME/orders")).json()
        assert "raftbook cluster upgrade" in problem["detail"]
        assert len(service.state.exchange.orders()) == 300

        service.execute(command_from_fields("raise_level", {"level": 4}))
        *canceled, last = (await http.delete("/v1/instruments/ACME/orders")).json()["events"]
        assert [event["reason"] for event in canceled] == ["book_cleared"] * 300
        assert (last["event"], last["canceled_count"]) == ("book_cleared", 300)
        await http.post("/v1/instruments/ACME/limits", json={"max_quantity": "1"})
        assert (await http.post("/v1/orders", json=order("x", quantity="2"))).json()["code"] == "quantity_too_large"
