"""A large batch is entered in parts, so that others' orders come between them."""

from __future__ import annotations

import httpx
import pytest

from raftbook.errors import BusyError
from raftbook.formats.json import command_from_fields
from raftbook.serving.desk.entry import PART
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order

ORDERS = 3 * PART + 10
BATCH = [{"op": "new", **order(f"a{number}")} for number in range(ORDERS)]


class Market(MemoryNode):
    """`before` is called before each submission, with how many commands it has."""

    def __init__(self):
        super().__init__()
        self.sizes = []
        self.before = lambda: None

    async def submit(self, commands, *, wait_s):
        self.before()
        self.sizes.append(len(commands))
        return await super().submit(commands, wait_s=wait_s)


@pytest.fixture
async def market():
    market = Market()
    market.execute(command_from_fields("add_instrument", ACME))
    return market


@pytest.fixture
async def http(market):
    transport = httpx.ASGITransport(NodeApp(market))
    async with httpx.AsyncClient(transport=transport, base_url="http://localhost") as client:
        yield client


async def test_others_come_between_its_parts_and_its_reports_keep_their_order(http, market):
    others = iter(["other-1", "other-2", "other-3", "other-4"])
    market.before = lambda: market.execute(command_from_fields("new", order(next(others))))

    reports = (await http.post("/v1/commands", json=BATCH)).json()

    assert market.sizes == [PART, PART, PART, 10]
    assert [report["order"]["client_order_id"] for report in reports] == [f"a{number}" for number in range(ORDERS)]
    assert reports[PART]["order"]["order_id"] == PART + 3


async def test_who_does_not_wait_gets_consecutive_numbers(http, market):
    reports = (await http.post("/v1/commands", json=BATCH, params={"wait": "pending"})).json()

    assert market.sizes == [ORDERS]
    assert [report["origin_sequence"] for report in reports] == list(range(2, 2 + ORDERS))


async def test_when_the_node_leaves_the_rest_is_entered_at_once(http, market):
    def leave():
        market.draining = bool(market.sizes)

    market.before = leave
    reports = (await http.post("/v1/commands", json=BATCH)).json()

    assert market.sizes == [PART, PART, PART + 10]
    assert all(report["status"] == "accepted" for report in reports)


async def test_a_node_that_is_busy_half_way_says_that_some_was_taken(http, market):
    def fill():
        if market.sizes:
            raise BusyError("the intake is full")

    market.before = fill
    response = await http.post("/v1/commands", json=BATCH)

    assert (response.status_code, response.json()["code"]) == (503, "outcome_unknown")
    assert f"the first {PART} commands were taken" in response.json()["detail"]

    market.before = lambda: None
    reports = (await http.post("/v1/commands", json=BATCH)).json()
    assert [report.get("duplicate", False) for report in reports] == [True] * PART + [False] * (ORDERS - PART)
