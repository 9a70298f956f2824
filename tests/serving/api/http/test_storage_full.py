"""What clients are told by a node whose disk has too little room."""

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order


@pytest.fixture
async def transport():
    service = MemoryNode()
    service.fill_disk(free_bytes=1_000)
    return httpx2.ASGITransport(NodeApp(service))


@pytest.fixture
async def http(transport):
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        yield client


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v1/orders", order()),
        ("POST", "/v1/commands", [{"op": "new", **order()}]),
        ("POST", "/v1/commands", [{"op": "correct_trade", "trade_id": 1, "explanation": "mistyped"}]),
        ("POST", "/v1/instruments", ACME),
        ("DELETE", "/v1/orders?account=alice", None),
    ],
)
async def test_a_command_gets_507_with_retry_after_and_advice(http, method, path, body):
    response = await http.request(method, path, json=body)

    assert response.status_code == 507
    assert response.headers["content-type"] == "application/problem+json"
    assert int(response.headers["retry-after"]) == 5
    problem = response.json()
    assert (problem["code"], problem["title"]) == ("storage_full", "Storage full")
    assert "storage_reserve_bytes" in problem["detail"]
    assert problem["detail"].endswith("; free some space there")
    assert (await http.get("/v1/node")).json()["intake_items"] == 0


async def test_reads_still_work_and_show_the_free_disk_space(http):
    for path in ("/v1/instruments", "/v1/orders", "/healthz", "/readyz"):
        assert (await http.get(path)).status_code == 200
    node = (await http.get("/v1/node")).json()
    assert node["storage_full"] is True
    assert node["storage_free_bytes"] == 1_000
    (member,) = (await http.get("/v1/cluster")).json()["nodes"]
    assert member["storage_full"] is True


async def test_a_linearizable_read_gets_507(http):
    response = await http.get("/v1/instruments", params={"consistency": "linearizable"})
    assert (response.status_code, response.json()["code"]) == (507, "storage_full")


async def test_the_client_does_not_retry_after_a_507(transport):
    async with RaftbookClient("http://localhost", transport=transport) as client:
        with pytest.raises(ProblemError) as refused:
            await client.submit({"op": "new", **order()})
    assert (refused.value.status, refused.value.code, refused.value.retry_after_s) == (507, "storage_full", 5.0)
