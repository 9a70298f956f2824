"""A node that has the only copy of past trades refuses new orders before it would lose them. All else goes on."""

import asyncio

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import HistoryConfig
from raftbook.errors import ProblemError
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddNode
from tests.serving.api.conftest import open_market
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import bracket, order
from tests.support.server import serve

pytestmark = pytest.mark.quick

LOW = 300 << 20
CANCEL = {"op": "cancel", "account": "alice", "client_order_id": "a1"}


@pytest.fixture
async def low(service, http):
    """The node has the order a1, and then too little room."""
    await http.post("/v1/orders", json=order())
    service.fill_disk(free_bytes=LOW)


def new(name):
    return {"op": "new", **order(name)}


def stamped(service):
    return {"stamp": f"7.1.0.{service.log_time_now + 90 * 10**9}"}


async def test_new_orders_are_refused_with_the_cause_and_the_log_does_not_grow(service, http, low):
    index = service.state.index
    for answer in (
        await http.post("/v1/orders", json=order("a2")),
        await http.post("/v1/order-lists", json=bracket()),
        await http.post("/v1/commands", json=[{**CANCEL, "op": "replace", "quantity": "9"}]),
        await http.post("/v1/commands", json=[new("a2"), new("a3")], params=stamped(service)),
    ):
        assert (answer.status_code, answer.json()["code"]) == (409, "orders_refused")
        assert answer.json()["detail"].endswith("its disk is nearly full")
    assert service.state.index == index


async def test_halts_and_reads_still_work_while_orders_are_refused(http, low):
    assert (await http.patch("/v1/instruments/ACME", json={"status": "halted"})).status_code == 200
    for path in ("/readyz", "/v1/instruments?consistency=linearizable"):
        assert (await http.get(path)).status_code == 200


@pytest.mark.parametrize("has_stamp", [False, True])
async def test_a_cancel_in_a_batch_runs_while_its_new_orders_are_refused(service, http, low, has_stamp):
    batch = [new("a2"), {"op": "nonsense"}, CANCEL, new("a3")]
    reports = (await http.post("/v1/commands", json=batch, params=stamped(service) if has_stamp else {})).json()
    outcomes = [report.get("reason") or report["status"] for report in reports]
    assert outcomes == ["orders_refused", "malformed", "accepted", "orders_refused"]
    assert not service.state.exchange.orders("alice")


async def test_a_batch_of_malformed_commands_gets_its_own_errors_while_orders_are_refused(http, low):
    reports = (await http.post("/v1/commands", json=[{"op": "nonsense"}] * 2)).json()
    assert [report["reason"] for report in reports] == ["malformed"] * 2


async def test_a_cancel_between_two_refused_orders_in_a_session_is_accepted(service, low):
    async with serve(NodeApp(service)) as url, RaftbookClient(url) as client, client.session() as session:
        sent = [session.send(command) for command in (new("a2"), CANCEL, new("a3"))]
        first, canceled, last = await asyncio.gather(*sent, return_exceptions=True)
    assert [(type(error), error.code) for error in (first, last)] == [(ProblemError, "orders_refused")] * 2
    assert canceled["status"] == "accepted"


async def test_an_order_gets_507_when_free_space_is_below_the_reserve(service, http, low):
    service.fill_disk(free_bytes=1_000)
    assert (await http.post("/v1/orders", json=order("a2"))).status_code == 507


@pytest.mark.parametrize(
    ("config", "commands"),
    [
        (make_config("a:1", "b:2", "c:3"), ()),
        (make_config(), (AddNode("n2", "127.0.0.1:7102", "127.0.0.1:8102"),)),
        (replace(make_config(), history=HistoryConfig(prefer_trading=True)), ()),
    ],
    ids=["voters", "observer", "prefer_trading"],
)
async def test_low_disk_space_does_not_refuse_orders_if_the_node_has_peers_or_prefers_trading(config, commands):
    node = MemoryNode(config)
    async with open_market(node) as http:
        if commands:
            node.execute(*commands)
        node.fill_disk(free_bytes=LOW)
        assert (await http.post("/v1/orders", json=order())).status_code == 200


async def test_the_start_and_end_of_refusing_orders_are_each_logged_once(service):
    with capture_logs() as lines:
        for free_bytes in (LOW, LOW - 1, 1_000, LOW, 450 << 20, 451 << 20):
            service.fill_disk(free_bytes=free_bytes)
    assert [line["event"] for line in lines if "new orders" in line["event"]] == [
        "new orders are refused",
        "new orders are taken again",
    ]
