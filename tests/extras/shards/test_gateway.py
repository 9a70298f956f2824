"""The gateway over HTTP: every request reaches the shard that it concerns, and what comes back is that shard's word."""

from typing import TYPE_CHECKING

import cbor2
import pytest

from raftbook.client import RaftbookClient
from raftbook.client.policy.nodes import may_have_been_taken
from raftbook.client.values.arguments import path_of_order
from raftbook.errors import BusyError, OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.extras.shards.shards import problem_from
from raftbook.security.signing import format_key
from tests.extras.shards.conftest import Link
from tests.support.keyed_venue import ALICE
from tests.support.long_reports import ORDERS, followed, sell_many, shorten_reports
from tests.support.memory_node import ORIGIN
from tests.support.money import fund
from tests.support.sample_orders import ACME, bracket, order, sell
from tests.support.sample_sessions import AS_JSON

if TYPE_CHECKING:
    import httpx2

IN_CBOR = {"Content-Type": "application/cbor"}


def beta(client_order_id="b1", **fields):
    return order(client_order_id, symbol="BETA", **fields)


def command(op, fields):
    return {"op": op, **fields}


async def placed(market, *orders):
    for fields in orders:
        answer = await market.http.post("/v1/orders", json=fields)
        assert answer.status_code == 200, answer.text


class TestCommands:
    async def test_an_order_is_executed_by_the_shard_of_its_symbol_and_by_no_other(self, market):
        before = {name: service.taken for name, service in market.services.items()}
        report = (await market.http.post("/v1/orders", json=beta())).json()
        assert (report["status"], report["shard"], report["origin"]) == ("accepted", "south", f"south:{ORIGIN}")
        assert market.services["north"].taken == before["north"]
        assert market.services["south"].taken == before["south"] + 1
        assert market.services["south"].state.exchange.order_by_client_id("alice", "b1") is not None

    async def test_a_stamped_batch_is_refused(self, market):
        stamp = f"7.1.0.{market.services['south'].log_time_now + 10**10}"
        response = await market.http.post("/v1/commands", json=[{"op": "new", **beta()}], params={"stamp": stamp})
        assert (response.status_code, response.json()["code"]) == (409, "stamp_refused")

    async def test_a_batch_whose_retry_would_cancel_its_own_orders_is_refused(self, market):
        batch = [command("cancel_all", {"account": "alice"}), command("new", beta())]
        response = await market.http.post("/v1/commands", json=batch, headers={"Idempotency-Key": "k1"})
        assert (response.status_code, response.json()["field"]) == (400, "Idempotency-Key")
        assert market.services["south"].state.exchange.registry.last_order_id == 0

    async def test_the_newest_orders_are_paged_within_one_shard(self, market):
        async with RaftbookClient("http://localhost", transport=market.gateway) as client:
            await client.submit_many([command("new", beta(f"b{number}")) for number in range(3)])
            first = await client.orders(symbol="BETA", sort="newest", limit=2)
            rest = await client.orders(symbol="BETA", sort="newest", cursor=first.next_cursor)
            assert [order["client_order_id"] for order in [*first, *rest]] == ["b2", "b1", "b0"]
            with pytest.raises(ProblemError, match="each shard has its own order ids"):
                await client.orders(sort="newest")

    async def test_a_batch_is_split_and_answered_in_its_own_order(self, market):
        batch = [
            command("new", order("a1")),
            command("new", beta("b1")),
            command("cancel", {"account": "alice", "client_order_id": "b1"}),
            "no command",
            command("new", sell("a2")),
            command("new", order("x1", symbol="NONE")),
        ]
        answer = await market.http.post("/v1/commands", json=batch)
        reports = answer.json()
        assert answer.status_code == 200
        assert [report["status"] for report in reports] == [
            *("accepted", "accepted", "accepted", "rejected", "accepted", "rejected")
        ]
        assert [report.get("shard") for report in reports] == ["north", "south", "south", None, "north", None]
        assert reports[4]["order"]["status"] == "filled"
        assert reports[5]["reason"] == "unknown_symbol"

    async def test_cbor_commands_are_answered_in_cbor(self, market):
        one = await market.http.post("/v1/orders", content=cbor2.dumps(beta(price=100.25, quantity=5)), headers=IN_CBOR)
        assert one.headers["content-type"] == "application/cbor"
        report = cbor2.loads(one.content)
        assert (report["shard"], report["order"]["price"], report["order"]["quantity"]) == ("south", "100.25", "5")
        batch = [
            command("new", order("a1")),
            "no command",
            command("cancel", {"account": "alice", "client_order_id": "b1"}),
            command("new", order("a2", price=float("nan"))),
            command("new", order("a3", account=b"alice")),
            command("new", order("a4", price={"mantissa": 1})),
        ]
        several = await market.http.post("/v1/commands", content=cbor2.dumps(batch), headers=IN_CBOR)
        reports = cbor2.loads(several.content)
        assert [report["status"] for report in reports] == ["accepted", "rejected", "accepted", *["rejected"] * 3]
        assert [report["field"] for report in reports[3:]] == ["price", "account", "price"]
        assert market.services["north"].state.exchange.registry.last_order_id == 1
        fault = await market.http.post("/v1/orders", content=cbor2.dumps(beta(account=b"alice")), headers=IN_CBOR)
        assert (fault.status_code, fault.json()["field"]) == (400, "account")

    async def test_a_resent_order_is_executed_only_once(self, market):
        await placed(market, beta())
        again = (await market.http.post("/v1/orders", json=beta())).json()
        assert again["duplicate"]
        assert again["order"]["order_id"] == 1

    async def test_a_shards_rejection_is_passed_on_to_the_client(self, market):
        answer = await market.http.post("/v1/orders", json=beta(price="1.001"))
        assert (answer.status_code, answer.json()["code"]) == (409, "price_too_precise")
        assert answer.json()["report"]["shard"] == "south"
        answer = await market.http.post("/v1/orders", json=beta(quantity={}))
        assert (answer.status_code, answer.json()["code"]) == (400, "malformed")
        assert answer.json()["field"] == "quantity"

    @pytest.mark.parametrize(
        ("body", "status", "code"),
        [
            ('{"op":"cancel","symbol":"ACME"}', 400, "malformed"),
            ("[]", 400, "malformed"),
            ('{"symbol":"NONE"}', 404, "unknown_symbol"),
            ("{", 400, "malformed"),
        ],
    )
    async def test_an_unroutable_order_is_refused_by_the_gateway_itself(self, market, body, status, code):
        before = sum(service.taken for service in market.services.values())
        answer = await market.http.post("/v1/orders", content=body, headers={"Content-Type": "application/json"})
        assert (answer.status_code, answer.json()["code"]) == (status, code)
        assert sum(service.taken for service in market.services.values()) == before

    async def test_a_wrong_content_type_or_an_oversized_batch_is_refused(self, market):
        answer = await market.http.post("/v1/orders", content=b"{}", headers={"Content-Type": "text/plain"})
        assert (answer.status_code, answer.json()["code"]) == (415, "unsupported_media_type")
        many = [{"op": "tick"}] * 10_001
        answer = await market.http.post("/v1/commands", json=many)
        assert (answer.status_code, answer.json()["code"]) == (400, "malformed")

    async def test_an_order_is_found_by_client_order_id_in_any_shard(self, market):
        await placed(market, order("a1"), beta("b1"))
        changed = await market.http.patch("/v1/orders/by-client-id/alice/b1", json={"quantity": "3"})
        assert (changed.status_code, changed.json()["order"]["quantity"]) == (200, "3")
        canceled = await market.http.delete("/v1/orders/by-client-id/alice/a1")
        assert (canceled.json()["shard"], canceled.json()["order"]["status"]) == ("north", "canceled")

    async def test_a_client_order_id_used_in_two_shards_needs_a_symbol(self, market):
        await placed(market, order("a1"), beta("a1"))
        unclear = await market.http.delete("/v1/orders/by-client-id/alice/a1")
        assert (unclear.status_code, unclear.json()["code"]) == (409, "ambiguous_order")
        assert unclear.json()["shards"] == ["north", "south"]
        clear = await market.http.delete("/v1/orders/by-client-id/alice/a1?symbol=BETA")
        assert (clear.status_code, clear.json()["shard"]) == (200, "south")
        unknown = await market.http.delete("/v1/orders/by-client-id/alice/nobody")
        assert (unknown.status_code, unknown.json()["code"]) == (404, "unknown_order")

    async def test_an_order_id_is_enough_if_only_one_shard_has_it_for_the_account(self, market):
        await placed(market, order("a1"), beta("b1", account="bob"))
        for account, shard in (("alice", "north"), ("bob", "south")):
            changed = await market.http.patch(f"/v1/orders/1?account={account}", json={"quantity": "4"})
            assert (changed.status_code, changed.json()["shard"]) == (200, shard)
            canceled = await market.http.delete(f"/v1/orders/1?account={account}")
            assert (canceled.json()["order"]["status"], canceled.json()["shard"]) == ("canceled", shard)
        unknown = await market.http.delete("/v1/orders/1?account=carol")
        assert (unknown.status_code, unknown.json()["code"]) == (404, "unknown_order")

    async def test_a_symbol_that_does_not_match_the_order_is_refused(self, market):
        await placed(market, order("a1"))
        answer = await market.http.delete("/v1/orders/1?account=alice&symbol=AJAX")
        assert (answer.status_code, answer.json()["code"]) == (409, "unknown_order")
        assert "is in ACME, not in AJAX" in answer.json()["detail"]
        assert (await market.http.get("/v1/orders/1?symbol=AJAX")).json()["code"] == "unknown_order"

    @pytest.mark.parametrize("way", ["once", "until it is answered"])
    async def test_valid_for_s_is_enforced_through_the_gateway(self, market, way):
        wait = "?wait=pending" if way == "once" else ""
        market.services["south"].entry_takes_ns = 10**10
        for name, valid_for_s, status in (("b1", 1, "rejected"), ("b2", 30, "accepted")):
            report = (await market.http.post(f"/v1/orders{wait}", json=beta(name, valid_for_s=valid_for_s))).json()
            report = report.get("report", report)
            if way == "once":
                report = (await market.http.get(f"{report['next']}?wait_s=5")).json()
            assert report["status"] == status
        refused = await market.http.post(f"/v1/orders{wait}", json=beta("b3", valid_for_s=0))
        assert (refused.status_code, refused.json()["field"]) == (400, "valid_for_s")
        canceled = await market.http.delete("/v1/orders/by-client-id/alice/b2?valid_for_s=30")
        assert canceled.status_code == 200

    async def test_an_order_id_that_several_shards_have_needs_a_symbol_or_a_shard(self, market):
        await placed(market, order("a1"), beta("b1"))
        unclear = await market.http.delete("/v1/orders/1?account=alice")
        assert (unclear.status_code, unclear.json()["code"]) == (409, "ambiguous_order")
        assert "each have an order 1 of alice; add `symbol`: ACME or BETA" in unclear.json()["detail"]
        canceled = await market.http.delete("/v1/orders/1?account=alice&shard=south")
        assert canceled.json()["order"]["client_order_id"] == "b1"
        changed = await market.http.patch("/v1/orders/1?account=alice&symbol=ACME", json={"price": "99"})
        assert changed.json()["order"]["client_order_id"] == "a1"

    async def test_cancel_all_without_a_symbol_is_done_in_every_shard(self, market):
        await placed(market, order("a1"), beta("b1"), sell("s1", price="200"))
        report = (await market.http.delete("/v1/orders?account=alice")).json()
        assert (report["status"], report["log_index"]) == ("accepted", None)
        assert [part["shard"] for part in report["shards"]] == ["north", "south"]
        canceled = [event["client_order_id"] for event in report["events"] if event["event"] == "order_canceled"]
        assert canceled == ["a1", "b1"]
        (left,) = (await market.http.get("/v1/orders")).json()
        assert left["client_order_id"] == "s1"

    async def test_an_account_is_unknown_only_if_no_shard_knows_it(self, market):
        await placed(market, order("a1"))
        assert "warning" not in (await market.http.delete("/v1/orders?account=alice")).json()
        assert (
            "has not seen the account alcie" in (await market.http.delete("/v1/orders?account=alcie")).json()["warning"]
        )

    async def test_the_body_of_a_delete_filters_which_orders_are_canceled(self, market):
        await placed(market, order("a1"), beta("b1"))
        await market.http.request("DELETE", "/v1/orders?account=alice", json={"symbol": "BETA", "side": "buy"})
        assert [left["client_order_id"] for left in (await market.http.get("/v1/orders")).json()] == ["a1"]

    async def test_cancel_all_of_a_symbol_is_done_in_its_shard_alone(self, market):
        await placed(market, order("a1"), beta("b1"))
        report = (await market.http.delete("/v1/orders?account=alice&symbol=BETA")).json()
        assert report["shard"] == "south"
        assert [left["client_order_id"] for left in (await market.http.get("/v1/orders")).json()] == ["a1"]

    async def test_a_pending_order_can_be_polled_at_the_gateway(self, market):
        market.services["south"].stall()
        pending = await market.http.post("/v1/orders?wait=pending", json=beta())
        assert (pending.status_code, pending.json()["status"]) == (202, "pending")
        market.services["south"].resume()
        report = (await market.http.get(pending.headers["location"])).json()
        assert (report["status"], report["origin"], report["shard"]) == ("accepted", f"south:{ORIGIN}", "south")
        unknown = await market.http.get(f"/v1/submissions/{ORIGIN}/1")
        assert (unknown.status_code, unknown.json()["code"]) == (404, "not_held")

    async def test_key_commands_are_rejected_by_the_gateway(self, market):
        (report,) = (await market.http.post("/v1/commands", json=[{"op": "revoke_key", "key_id": "1f0c8a52"}])).json()
        assert (report["status"], report["reason"]) == ("rejected", "not_across_shards")


async def test_a_combined_list_has_the_oldest_stale_since_time_of_its_shards(market):
    market.services["north"].stale_since = 1_800_000_000_000_000_009
    market.services["south"].stale_since = 1_800_000_000_000_000_000
    for path in ("/v1/orders", "/v1/balances", "/v1/assets", "/v1/instruments", "/v1/tickers"):
        answer = await market.http.get(path)
        assert answer.headers["Raftbook-Stale-Since"] == "1800000000000000000", path


async def test_a_ledger_read_must_name_its_shard(market):
    fund(market.services["south"])
    answer = await market.http.get("/v1/ledger?account=alice&shard=south&asset=USD")
    assert ([line["balance"] for line in answer.json()], answer.headers["Raftbook-Complete-From"]) == (["1000.00"], "0")
    problem = (await market.http.get("/v1/ledger?account=alice")).json()
    assert problem["detail"] == (
        "shard: each shard has its own history; connect to a node of that shard; "
        "over HTTP, `shard` can also name one of north, south"
    )


async def test_a_client_gets_advice_if_it_uses_a_key_or_asks_for_voters_at_a_gateway(market, client):
    async with RaftbookClient("http://localhost", transport=market.gateway, api_key=format_key(ALICE)) as with_key:
        with pytest.raises(ProblemError, match="is a shard gateway, which takes no API keys; leave out the key"):
            await with_key.book("ACME")
    with pytest.raises(ProblemError, match="if it is a shard gateway, use a node of one shard"):
        await client.voters()


async def test_the_timeout_of_a_shard_read_covers_the_requested_wait_time(market, monkeypatch):
    timeouts_s, handle = [], Link.handle_async_request

    async def noted(link: Link, request: httpx2.Request) -> httpx2.Response:
        timeouts_s.append(request.extensions["timeout"]["read"])
        return await handle(link, request)

    monkeypatch.setattr(Link, "handle_async_request", noted)
    assert (await market.http.get("/v1/fills?shard=north&wait_s=30")).status_code == 200
    assert timeouts_s[-1] > 30


class TestUnavailableShard:
    async def test_other_shards_keep_working(self, market):
        market.links["south"].is_cut = True
        refused = await market.http.post("/v1/orders", json=beta())
        assert (refused.status_code, refused.json()["code"]) == (503, "shard_unreachable")
        assert refused.json()["shard"] == "south"
        assert (await market.http.post("/v1/orders", json=order())).status_code == 200
        assert (await market.http.get("/v1/book/ACME")).status_code == 200

    async def test_readyz_fails_and_names_the_shard(self, market):
        assert (await market.http.get("/readyz")).status_code == 200
        market.links["south"].is_cut = True
        answer = await market.http.get("/readyz")
        assert (answer.status_code, answer.json()["code"], answer.json()["shards"]) == (
            *(503, "shards_not_ready"),
            ["south"],
        )
        assert (await market.http.get("/healthz")).json() == {"status": "alive"}
        cluster = (await market.http.get("/v1/cluster")).json()
        assert [shard["cluster"] is None for shard in cluster["shards"]] == [False, True]
        assert not cluster["quorum"]

    async def test_a_cancel_without_a_symbol_fails_because_the_shard_may_have_the_order(self, market):
        await placed(market, order("a1"))
        market.links["south"].is_cut = True
        for name in ("a1", "nobody"):
            answer = await market.http.delete(f"/v1/orders/by-client-id/alice/{name}")
            assert (answer.status_code, answer.json()["code"]) == (503, "shard_unreachable")
        assert (await market.http.delete("/v1/orders/by-client-id/alice/a1?symbol=ACME")).status_code == 200

    async def test_only_the_unreachable_part_of_a_batch_is_rejected(self, market):
        market.links["south"].is_cut = True
        batch = [command("new", order("a1")), command("new", beta("b1"))]
        reports = (await market.http.post("/v1/commands", json=batch)).json()
        assert [report["status"] for report in reports] == ["accepted", "rejected"]
        assert reports[1]["reason"] == "shard_unreachable"

    async def test_lists_across_shards_fail_instead_of_being_incomplete(self, market):
        market.links["south"].is_cut = True
        for path in ("/v1/orders", "/v1/instruments", "/v1/tickers"):
            answer = await market.http.get(path)
            assert (answer.status_code, answer.json()["code"]) == (503, "shard_unreachable"), path
        assert (await market.http.get("/v1/orders?shard=north")).status_code == 200

    async def test_orders_for_a_stalled_shard_are_pending_or_unknown(self, market):
        market.services["south"].stall()
        batch = [command("new", order("a1")), command("new", beta("b1"))]
        answer = await market.http.post("/v1/commands?wait_s=0.1", json=batch)
        assert answer.status_code == 202
        assert [report["status"] for report in answer.json()] == ["accepted", "pending"]
        single = await market.http.post("/v1/orders?wait_s=0.1", json=beta("b2"))
        assert (single.status_code, single.json()["code"]) == (503, "outcome_unknown")
        assert single.json()["report"]["next"].startswith("/v1/submissions/south:")


class TestReads:
    async def test_a_read_of_one_symbol_is_answered_by_its_shard(self, market):
        await placed(market, beta("b1"), sell("s1", symbol="BETA", quantity="2"))
        for path in ("/v1/book/BETA?depth=1", "/v1/book/BETA?level=3", "/v1/trades/BETA", "/v1/candles/BETA"):
            answer = await market.http.get(path)
            assert (answer.status_code, answer.headers["raftbook-shard"]) == (200, "south"), path
            assert int(answer.headers["raftbook-log-index"]) == market.services["south"].state.index
        assert (await market.http.get("/v1/book/BETA")).json()["bids"] == [["100.25", "3"]]
        assert (await market.http.get("/v1/book/NONE")).json()["code"] == "unknown_symbol"
        assert (await market.http.get("/v1/book/BETA?depht=1")).json()["near"] == ["depth"]

    async def test_reads_of_all_symbols_combine_the_shards(self, market):
        await placed(market, order("a1"), beta("b1"))
        instruments = (await market.http.get("/v1/instruments")).json()
        assert [(found["symbol"], found["shard"]) for found in instruments] == [
            *(("ACME", "north"), ("AJAX", "north"), ("BETA", "south"))
        ]
        tickers = (await market.http.get("/v1/tickers")).json()
        assert [ticker["symbol"] for ticker in tickers["tickers"]] == ["ACME", "AJAX", "BETA"]
        assert tickers["orders_accepted"] == 2
        assert set(tickers["log_indexes"]) == {"north", "south"}

    async def test_a_read_filtered_by_symbol_needs_only_that_shard(self, market):
        market.links["north"].is_cut = True
        (listed,) = (await market.http.get("/v1/instruments?symbol=BETA")).json()
        (ticker,) = (await market.http.get("/v1/tickers?symbol=BETA")).json()["tickers"]
        assert (listed["shard"], ticker["symbol"]) == ("south", "BETA")
        assert (await market.http.get("/v1/instruments?symbol=NONE")).json()["code"] == "unknown_symbol"

    async def test_balances_name_their_shard(self, market):
        for shard, asset in (("north", "USD"), ("south", "EUR")):
            async with RaftbookClient(f"http://{shard}:1", transport=market.links[shard]) as node:
                await node.add_asset(asset, 2)
                await node.deposit("alice", asset, "5", reference="w1")
        balances = (await market.http.get("/v1/balances?account=alice")).json()
        assert [(one["asset"], one["balance"], one["shard"]) for one in balances] == [
            ("USD", "5.00", "north"),
            ("EUR", "5.00", "south"),
        ]
        assert (await market.http.get("/v1/balances?asset=EUR")).json() == balances[1:]
        assert [asset["shard"] for asset in (await market.http.get("/v1/assets")).json()] == ["north", "south"]
        blocked = await market.http.patch("/v1/accounts/alice", json={"status": "blocked"})
        assert [report["status"] for report in blocked.json()["shards"]] == ["accepted"] * 2

    async def test_symbols_that_the_shard_map_does_not_assign_to_their_shard_are_hidden(self, market):
        async with RaftbookClient("http://south:1", transport=market.links["south"]) as south:
            await south.add_instrument({**ACME, "symbol": "STRAY"})
        instruments = (await market.http.get("/v1/instruments")).json()
        assert [found["symbol"] for found in instruments] == ["ACME", "AJAX", "BETA"]

    async def test_a_minimum_log_index_is_refused_for_a_read_across_shards(self, market):
        answer = await market.http.get("/v1/orders?at_least=1")
        assert (answer.status_code, answer.json()["field"]) == (400, "at_least")
        assert (await market.http.get("/v1/orders?at_least=1&symbol=BETA")).status_code == 200
        assert (await market.http.get("/v1/orders?consistency=linearizable")).status_code == 200
        batch = await market.http.post("/v1/commands", json=[command("new", order("a1")), command("new", beta())])
        assert (batch.status_code, batch.headers.get("raftbook-log-index")) == (200, None)

    async def test_orders_are_paginated_one_shard_after_another(self, market, client):
        await placed(
            market, *(order(f"a{number}") for number in range(3)), *(beta(f"b{number}") for number in range(2))
        )
        pages, cursor = [], "north:0"
        while cursor:
            answer = await market.http.get("/v1/orders", params={"limit": 2, "from_order_id": cursor})
            pages.append([found["client_order_id"] for found in answer.json()])
            cursor = answer.headers.get("raftbook-next-order-id")
        assert pages == [["a0", "a1"], ["a2", "b0"], ["b1"]]
        assert [found["client_order_id"] for found in await client.orders()] == ["a0", "a1", "a2", "b0", "b1"]
        whole_shard = await market.http.get("/v1/orders?limit=3")
        assert whole_shard.headers["raftbook-next-order-id"] == "south:0"
        (one,) = (await market.http.get("/v1/orders?shard=south&from_order_id=2")).json()
        assert (one["client_order_id"], one["shard"]) == ("b1", "south")
        assert (await market.http.get("/v1/orders?from_order_id=2")).json()["field"] == "from_order_id"
        assert (await market.http.get("/v1/orders?from_order_id=west:2")).json()["code"] == "unknown_shard"

    async def test_an_order_can_be_read_by_order_id_or_client_order_id(self, market):
        await placed(market, order("a1"), beta("b1"))
        found = (await market.http.get("/v1/orders/1?symbol=BETA")).json()
        assert (found["client_order_id"], found["shard"]) == ("b1", "south")
        assert (await market.http.get("/v1/orders/by-client-id/alice/b1")).json()["shard"] == "south"
        assert (await market.http.get("/v1/orders/1")).json()["code"] == "ambiguous_order"
        assert (await market.http.get("/v1/orders/1?shard=west")).json()["code"] == "unknown_shard"
        assert (await market.http.get("/v1/orders/1?shard=north&symbol=ACME")).json()["field"] == "shard"

    async def test_a_client_order_id_with_special_characters_finds_its_order(self, market, client):
        name = '../b1//?account="bob"&%2F#'
        await placed(market, beta(name))
        assert (await client.order(account="alice", client_order_id=name))["shard"] == "south"
        path = path_of_order("alice", name)
        assert (await market.http.patch(path, json={"quantity": "3"})).json()["order"]["quantity"] == "3"
        assert (await client.cancel("alice", client_order_id=name))["order"]["status"] == "canceled"

    async def test_a_node_only_endpoint_gets_404_at_the_gateway(self, market):
        answer = await market.http.get("/v1/node")
        assert (answer.status_code, answer.json()["code"]) == (404, "no_such_endpoint")


class TestPythonClient:
    async def test_the_client_treats_the_gateway_as_a_node_and_keeps_its_url(self, market, client):
        report = await client.submit(command("new", beta()))
        assert report["status"] == "accepted"
        assert client.urls == ("http://localhost",)
        assert (await client.book("BETA"))["bids"] == [["100.25", "5"]]

    async def test_the_client_pipelines_commands_for_several_shards(self, market, client):
        orders = [command("new", (order if number % 3 else beta)(f"p{number}", quantity="1")) for number in range(30)]
        reports = [report async for _, report in client.pipeline(orders, window=20, batch=5)]
        assert [report["order"]["client_order_id"] for report in reports] == [f"p{number}" for number in range(30)]
        assert [report["shard"] for report in reports[:4]] == ["south", "north", "north", "south"]


@pytest.mark.parametrize(
    ("error", "status", "code"),
    [
        (ProblemError(401, "unauthenticated", "show a key"), 503, "gateway_not_let_in"),
        (UnreachableError("nobody there"), 503, "shard_unreachable"),
        (ProblemError(429, "busy", "full", retry_after_s=0.1), 429, "busy"),
        (ProblemError(403, "forbidden", "not this account's"), 403, "forbidden"),
        (BusyError("full"), 429, "busy"),
        (OutcomeUnknownError("lost", positions=[0]), 504, "outcome_unknown"),
    ],
)
def test_shard_errors_map_to_504_only_if_the_command_may_have_been_accepted(error, status, code):
    problem = problem_from("south", error)
    assert (problem.status, problem.code, problem.members["shard"]) == (status, code, "south")
    assert may_have_been_taken(problem) == (status == 504)


async def test_a_restored_shard_gets_no_orders_while_other_shards_keep_working(market):
    south = market.services["south"]
    await placed(market, beta("b1"))
    south.recover()
    taken = south.taken
    refused = await market.http.post("/v1/orders", json=beta("b2"))
    assert (refused.status_code, refused.json()["code"], refused.json()["shard"]) == (421, "wrong_cluster", "south")
    assert "restart the gateway" in refused.json()["detail"]
    both = await market.http.post("/v1/commands", json=[command("new", order("a1")), command("new", beta("b3"))])
    assert [report["status"] for report in both.json()] == ["accepted", "rejected"]
    assert south.taken == taken


async def test_an_order_list_and_its_following_cancel_go_to_the_shard_of_its_symbol(market):
    report = (await market.http.post("/v1/order-lists", json=bracket(symbol="BETA"))).json()
    assert (report["shard"], len(report["orders"])) == ("south", 3)
    cancel = {"op": "cancel", "account": "alice", "client_order_id": "l2-3"}
    reports = (await market.http.post("/v1/commands", json=[command("new_list", bracket("l2")), cancel])).json()
    assert [(one["shard"], one["status"], len(one["events"])) for one in reports] == [("north", "accepted", 3)] * 2
    assert len((await market.http.get("/v1/orders", params={"status": "inactive"})).json()) == 2


async def test_the_gateway_refuses_fix_session_commands(market):
    taken = [service.taken for service in market.services.values()]
    reports = (await market.http.post("/v1/commands", json=AS_JSON)).json()
    assert [(report["origin"], report["field"]) for report in reports] == [(None, "op")] * len(AS_JSON)
    for answer in (await market.http.get("/v1/fix/sessions"), await market.http.delete("/v1/fix/sessions/a/RAFTBOOK")):
        assert (answer.status_code, "ask a node of the shard" in answer.text) == (409, True)
    assert [service.taken for service in market.services.values()] == taken


async def test_the_orders_that_a_long_report_omits_are_read_through_the_gateway(market):
    shorten_reports(market.services["north"])
    sell_many(market.services["north"])
    report = (await market.http.delete("/v1/orders", params={"account": "bob"})).json()
    assert [one.get("omitted") for one in report["shards"]] == [report["omitted"], None]
    assert len(await followed(market.http, report["omitted"]["ended_orders"])) == ORDERS
