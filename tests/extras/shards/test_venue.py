"""Schedules and contracts through a gateway."""

import pytest

from raftbook.client import RaftbookClient, paging
from raftbook.formats.json import command_from_fields
from tests.support.contracts import CONTRACTS, RACE, XETRA, trade


@pytest.fixture
def symbols():
    return {"north": ("ACME", "AJAX", "RAIN"), "south": ("BETA", "SNOW", "RACE-ANN", "RACE-BEN", "RACE-CAT")}


async def test_commands_go_to_their_shard_and_pages_from_all_shards_are_merged(market, monkeypatch):
    monkeypatch.setattr(paging, "ROWS_PER_PAGE", 1)
    asset, rain, _, *deposits = CONTRACTS
    for shard, symbol in (("north", "RAIN"), ("south", "SNOW")):
        for fields in (asset, {**rain, "symbol": symbol}, *deposits):
            market.services[shard].execute(command_from_fields(str(fields["op"]), fields))
    async with RaftbookClient("http://localhost", transport=market.gateway) as gateway:
        await gateway.set_schedule("BETA", **XETRA)
        assert (await gateway.schedule("BETA"))["steps"][0]["local_time"].endswith("08:50:00+01:00")
        assert (await gateway.clear_book("ACME"))["status"] == "accepted"
        await gateway.submit_many([*trade("RAIN", "0.70", "10"), *trade("SNOW", "0.70", "10")])

        positions = [(one["account"], one["symbol"]) for one in await gateway.positions()]
        assert positions == [(account, symbol) for account in ("alice", "bob") for symbol in ("RAIN", "SNOW")]
        assert len(await gateway.positions(symbol="SNOW")) == 2
        assert [one["account"] for one in await gateway.accounts()] == ["alice", "alice", "bob", "bob", "fees", "fees"]
        assert [one["collateral"] for one in await gateway.money()] == ["10.00", "10.00"]
        assert (await gateway.payout("SNOW", 1))["long_amount"] == "10.00"

        await gateway.submit_many([{"op": "set_status", "symbol": one, "status": "halted"} for one in ("RAIN", "SNOW")])
    needs = (await market.http.get("/v1/attention")).json()
    assert [(need["shard"], need["symbol"]) for need in needs] == [("north", "RAIN"), ("south", "SNOW")]
    value = "/v1/accounts/alice/value?asset=USD"
    found = (await market.http.get(f"{value}&shard=south")).json()
    assert (found["positions"], found["profit"]) == ({"SNOW": "7.00"}, "-0.06"), "she has paid a fee"
    assert (await market.http.get(value)).json()["field"] == "shard"


async def test_account_limits_are_set_in_all_shards_and_counted_per_shard(market):
    async with RaftbookClient("http://localhost", transport=market.gateway) as gateway:
        assert (await gateway.set_account_limits("alice", max_open_orders=1))["status"] == "accepted"
        reports = [await gateway.buy(symbol, 1, price=10, account="alice") for symbol in ("ACME", "AJAX", "BETA")]
        usage = [(row["shard"], row["open_orders"], row["max_open_orders"]) for row in await gateway.usage()]
    assert [report.get("reason") for report in reports] == [None, "too_many_open_orders", None]
    assert usage == [("north", 1, 1), ("south", 1, 1)]


async def test_requests_without_a_symbol_are_refused_with_advice_to_use_a_shard_node(market):
    http = market.http
    for answer in (
        await http.post("/v1/trades/1/correction", json={"explanation": "mistyped"}),
        await http.get("/v1/dry-run?op=correct_trade&trade_id=1"),
        await http.get("/v1/adjustments"),
    ):
        assert "at a node of the shard" in answer.json()["detail"]
    tried = await http.get("/v1/dry-run?op=correct_settlement&symbol=BETA&price=1")
    assert tried.json()["reason"] == "invalid_instrument"
    for fields in (CONTRACTS[0], RACE, {**RACE, "question": "UNMAPPED"}):
        market.services["south"].execute(command_from_fields(str(fields["op"]), fields))
    assert [one["question"] for one in (await http.get("/v1/questions")).json()] == ["RACE"]
