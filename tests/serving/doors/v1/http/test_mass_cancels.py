"""A `cancel_all` of very many orders: in parts, with the one report that it always has."""

from __future__ import annotations

import httpx
import pytest

from raftbook.formats.json import command_from_fields
from raftbook.serving.desk import mass_cancels
from raftbook.serving.desk.mass_cancels import AT_ONCE, PART
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order, sell
from tests.support.stream_client import open_stream
from tests.support.stream_market import open_stream_market

ORDERS = PART + 3 * AT_ONCE


class Market(MemoryNode):
    """Notes how many orders each submission has canceled; `between` is called before each."""

    def __init__(self):
        super().__init__()
        self.canceled = []
        self.between = lambda: None

    async def submit(self, commands, *, wait_s):
        self.between()
        reports = await super().submit(commands, wait_s=wait_s)
        events = [event.kind.label for report in reports if report.execution for event in report.execution.events]
        self.canceled.append(events.count("order_canceled"))
        return reports


@pytest.fixture
async def market():
    return Market()


@pytest.fixture
async def http(market):
    transport = httpx.ASGITransport(NodeApp(market))
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        await client.post("/v1/instruments", json=ACME)
        orders = [{"op": "new", **order(f"a{number}")} for number in range(ORDERS)]
        await client.post("/v1/commands", json=[*orders, {"op": "new", **sell(price="200")}])
        market.canceled.clear()
        yield client


async def open_orders(http):
    return [found["client_order_id"] for found in (await http.get("/v1/orders")).json()]


@pytest.mark.parametrize("wait", ["committed", "pending"])
async def test_the_report_has_all_orders_in_their_order(http, market, wait):
    response = await http.delete("/v1/orders", params={"account": "alice", "wait": wait})

    assert response.status_code == 200
    report = response.json()
    assert (report["status"], report["order"]) == ("accepted", None)
    *canceled, last = report["events"]
    assert [event["client_order_id"] for event in canceled] == [f"a{number}" for number in range(ORDERS)]
    assert {event["event"] for event in canceled} == {"order_canceled"}
    assert (last["event"], last["canceled_count"]) == ("mass_canceled", ORDERS)
    assert market.canceled == [PART, 2 * AT_ONCE, AT_ONCE]
    assert await open_orders(http) == ["b1"]


async def test_an_order_that_comes_meanwhile_is_canceled_as_well(http, market):
    names = iter(["new-1", "new-2"])

    def enter():
        if (name := next(names, None)) is not None:
            market.execute(command_from_fields("new", order(name)))

    market.between = enter
    report = (await http.delete("/v1/orders", params={"account": "alice"})).json()

    assert report["events"][-1]["canceled_count"] == ORDERS + 2
    assert await open_orders(http) == ["b1"]


async def test_only_what_it_names_goes(http, market):
    await http.post("/v1/commands", json=[{"op": "new", **order("s1", side="sell", price="201")}])
    market.canceled.clear()

    report = (await http.delete("/v1/orders", params={"account": "alice", "side": "buy", "symbol": "ACME"})).json()

    assert report["events"][-1]["canceled_count"] == ORDERS
    assert len(market.canceled) == 3
    assert await open_orders(http) == ["b1", "s1"]


async def test_commands_before_it_in_a_batch_still_find_the_orders(http, market):
    replace = {"op": "replace", "account": "alice", "client_order_id": "a7", "quantity": "3"}
    reports = (await http.post("/v1/commands", json=[replace, {"op": "cancel_all", "account": "alice"}])).json()

    assert [report["status"] for report in reports] == ["accepted", "accepted"]
    assert reports[-1]["events"][-1]["canceled_count"] == ORDERS


async def test_an_order_of_another_account_before_it_in_a_batch_trades_with_the_first_in_line(http):
    commands = [{"op": "new", **sell("b2", price="100")}, {"op": "cancel_all", "account": "alice"}]
    entered, canceled = (await http.post("/v1/commands", json=commands)).json()

    assert (await http.get("/v1/orders/by-client-id/alice/a0")).json()["status"] == "filled"
    assert entered["order"]["status"] == "filled"
    assert canceled["events"][-1]["canceled_count"] == ORDERS - 1


async def test_one_that_comes_too_late_for_the_rest_says_what_went(http, market):
    not_after = market.log_time_now + 10**9
    steps = iter([0, 0, 2 * 10**9])
    market.between = lambda: market.pass_time(next(steps))
    command = {"op": "cancel_all", "account": "alice", "not_after": not_after}

    (report,) = (await http.post("/v1/commands", json=[command])).json()

    assert (report["status"], report["reason"]) == ("rejected", "submission_expired")
    words = f"{ORDERS - AT_ONCE} orders were canceled before that; send it again to cancel the rest; log time was"
    assert report["detail"].startswith(words)
    assert len(await open_orders(http)) == AT_ONCE + 1


async def test_without_a_majority_it_is_pending_like_any_command(http, market):
    market.stall()

    response = await http.delete("/v1/orders", params={"account": "alice", "wait": "pending"})

    assert (response.status_code, response.json()["status"]) == (202, "pending")
    market.resume()
    assert await open_orders(http) == ["b1"]


async def test_over_the_stream_what_follows_it_is_done_after_it():
    async with (
        open_stream_market(subscriber_backlog_bytes=1 << 24) as market,
        open_stream(market.url, max_size=None) as client,
    ):
        await market.enter(*(order(f"a{number}") for number in range(ORDERS)))
        await client.say("cancel_all", account="alice", request_id=1)
        await client.say("new", **order("later"), request_id=2)
        canceled, entered = await client.hear(), await client.hear()

        assert (canceled["request_id"], entered["request_id"]) == (1, 2)
        *events, last = canceled["report"]["events"]
        assert [event["client_order_id"] for event in events] == [f"a{number}" for number in range(ORDERS)]
        assert last["canceled_count"] == ORDERS
        assert await open_orders(market.http) == ["later"]


async def test_an_order_that_waits_behind_it_does_not_enter_a_node_that_has_begun_to_leave():
    async with open_stream_market() as market, open_stream(market.url, max_size=None) as client:
        await market.enter(*(order(f"a{number}") for number in range(AT_ONCE + 1)))
        node = market.service
        node.stall()
        taken = node.taken
        await client.say("cancel_all", account="alice", request_id=1)
        await client.say("new", **order("later"), request_id=2)
        await node.has_taken(taken + 1)
        node.draining = True
        node.resume()
        answers = {answer["request_id"]: answer for answer in (await client.hear(), await client.hear())}

        assert (answers[1]["report"]["status"], answers[2]["error"]["code"]) == ("accepted", "draining")
        assert node.state.exchange.orders() == []


async def test_of_very_many_orders_it_names_the_first_and_counts_all(http, market, monkeypatch):
    monkeypatch.setattr(mass_cancels, "MOST_NAMED", ORDERS - 1)

    *canceled, last = (await http.delete("/v1/orders", params={"account": "alice"})).json()["events"]

    assert [event["client_order_id"] for event in canceled] == [f"a{number}" for number in range(1_000)]
    assert (last["canceled_count"], market.canceled) == (ORDERS, [1_000])
