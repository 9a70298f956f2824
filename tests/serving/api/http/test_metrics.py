"""GET /metrics, the log of requests, and the id by which each can be found."""

import asyncio
import json
import logging
import sys

import httpx2
import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.cluster.node.measurements import Histogram
from raftbook.formats.json import command_from_fields
from raftbook.security.logs import configure_logs
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.server.figures import RequestCounts
from raftbook.serving.server.request_log import RequestLog
from raftbook.vocabulary.types import Role
from tests.support.api_keys import KeyAuth, creation_of, key_of
from tests.support.keyed_venue import READER
from tests.support.memory_node import MemoryNode
from tests.support.money import MONEY
from tests.support.sample_orders import order


async def samples(http) -> dict[str, float]:
    """Name and labels -> value."""
    response = await http.get("/metrics")
    assert response.headers["content-type"].startswith("text/plain; version=0.0.4")
    return {
        sample.name + json.dumps(sample.labels, sort_keys=True) * bool(sample.labels): sample.value
        for family in text_string_to_metric_families(response.text)
        for sample in family.samples
    }


async def test_metrics_agree_with_the_status_of_the_node(http, service):
    service.stall()
    entering = asyncio.create_task(http.post("/v1/orders", json=order("a1")))
    await service.has_taken(2)
    service.wait(0.5)
    service.resume()
    await entering

    found = await samples(http)

    status = service.status()
    assert found["raftbook_has_leader"] == found["raftbook_is_leader"] == found["raftbook_ready"] == 1
    assert found["raftbook_leader_changes_total"] == 1
    assert found["raftbook_term"] == status.term
    assert found["raftbook_applied_index"] == found["raftbook_commit_index"] == status.applied_index
    assert found["raftbook_disk_free_bytes"] == status.storage_free_bytes > 0
    assert found["raftbook_intake_submissions"] == found["raftbook_proposals_pending"] == 0
    assert found["raftbook_submissions_executed_total"] == 5  # Feature level, node, limits, instrument and order.
    assert found["raftbook_submit_to_report_seconds_count"] == 2
    assert found["raftbook_submit_to_report_seconds_sum"] == pytest.approx(0.5)
    assert found["raftbook_log_sync_seconds_count"] >= 2
    assert found["raftbook_entry_submissions_sum"] == 5
    if sys.platform == "linux":  # It comes from /proc.
        assert found["process_resident_memory_bytes"] > 1 << 20
    assert found["raftbook_feed_subscribers"] == found["raftbook_feed_dropped_subscribers_total"] == 0


async def test_requests_are_counted_by_route_and_status_so_clients_cannot_add_labels(http):
    def counted(found, route, status, method="GET"):
        labels = json.dumps({"method": method, "route": route, "status": str(status)})
        return found.get(f"raftbook_http_requests_total{labels}", 0)

    before = await samples(http)
    for _ in range(2):
        await http.get("/v1/book/ACME")
    for number in range(20):
        assert (await http.get(f"/v1/book/NOPE{number}")).status_code == 404
        assert (await http.get(f"/made/up/{number}")).status_code == 404
        assert (await http.request(f"MADE{number}", "/v1/orders")).status_code == 405

    found = await samples(http)

    assert counted(found, "/v1/book/{symbol}", 200) == 2
    assert counted(found, "/v1/book/{symbol}", 404) == 20
    assert counted(found, "none", 404, "other") == 20
    assert len(found) - len(before) < 20
    assert found['raftbook_http_request_seconds_count{"route": "/v1/book/{symbol}"}'] == 22


@pytest.mark.wide
async def test_the_counter_of_500_answers_starts_at_zero_before_the_first_error():
    """Of a counter that is there before it: Prometheus sees no increase in one that begins at 1."""
    service = MemoryNode()
    transport = httpx2.ASGITransport(NodeApp(service))
    name = 'raftbook_http_requests_total{"method": "GET", "route": "/v1/book/{symbol}", "status": "500"}'
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as http:
        assert (await samples(http))[name] == 0
        service.submissions.wait_applied = "which nobody can call"
        assert (await http.get("/v1/book/ACME?at_least=99")).status_code == 500
        assert (await samples(http))[name] == 1


async def test_only_a_key_for_all_accounts_sees_total_deposits(service):
    of_all = key_of(Role.READ, "reader03")
    commands = [command_from_fields(command["op"], command) for command in MONEY]
    await service.submissions.submit([*commands, creation_of(READER), creation_of(of_all, "*")], wait_s=10)
    service.config = msgspec.structs.replace(service.config, security=SecurityConfig(require_keys=True))
    transport = httpx2.ASGITransport(NodeApp(service))
    deposited = []
    for key in (READER, of_all):
        auth = KeyAuth(key, service.origin)
        async with httpx2.AsyncClient(transport=transport, base_url="http://localhost", auth=auth) as http:
            found = await samples(http)
            assert found["raftbook_ready"] == 1
            deposited.append(found.get('raftbook_deposited{"asset": "USD"}'))
    assert deposited == [None, 1000]


def test_a_histogram_counts_each_value_in_the_first_bucket_that_holds_it():
    histogram = Histogram((1, 2, 4))

    for value, times in ((0.5, 1), (1, 1), (1.5, 3), (4, 1), (5, 2)):
        histogram.observe(value, times)

    assert histogram.counts == [2, 3, 1, 2]
    assert histogram.total == 20
    family = histogram.family("x_seconds", "…")
    assert [(sample.labels.get("le"), sample.value) for sample in family.samples] == [
        ("1.0", 2),
        ("2.0", 5),
        ("4.0", 6),
        ("+Inf", 8),
        (None, 8),
        (None, 20),
    ]


# ---------------------------------------------------------------- the log of requests


@pytest.fixture
def logged(tmp_path):
    """Sets the level; the lines that were logged since."""
    path = tmp_path / "log"
    streams = []

    def begin(level):
        streams.append(path.open("w"))
        configure_logs("n1", {"RAFTBOOK_LOG_LEVEL": level}, streams[-1])
        return lambda: [json.loads(line) for line in path.read_text().splitlines() if '"request"' in line]

    yield begin
    logging.getLogger().handlers = []
    for stream in streams:
        stream.close()


async def test_an_answer_has_the_clients_request_id_or_a_generated_one(http):
    given = await http.get("/v1/node", headers={"X-Request-Id": "desk-7:42"})
    made = [(await http.get("/v1/node")).headers["x-request-id"] for _ in range(2)]

    assert given.headers["x-request-id"] == "desk-7:42"
    assert len(set(made)) == 2
    for bad in ("a b", "x" * 65, "a\tb", "é".encode()):
        assert (await http.get("/v1/node", headers={"X-Request-Id": bad})).headers["x-request-id"] != bad


async def test_at_level_debug_every_request_is_logged(http, logged):
    lines = logged("debug")

    await http.get("/v1/book/ACME?depth=1", headers={"X-Request-Id": "r1"})

    (line,) = lines()
    assert (line["request_id"], line["method"], line["path"], line["status"]) == ("r1", "GET", "/v1/book/ACME", 200)
    assert line["level"] == "debug"
    assert line["client"].startswith("127.0.0.1:")
    assert line["key_id"] is None
    assert 0 < line["took_ms"] < 10_000


async def test_at_level_info_only_server_errors_are_logged(http, service, logged):
    lines = logged("info")

    await http.get("/v1/book/ACME")
    await http.get("/v1/book/NOPE")
    service.draining = True
    await http.get("/readyz", headers={"X-Request-Id": "r2"})

    (line,) = lines()
    assert (line["request_id"], line["status"], line["level"]) == ("r2", 503, "info")


async def test_a_request_that_takes_long_is_logged(logged):
    lines = logged("info")
    times = iter((100.0, 111.0))
    app = RequestLog(NodeApp(MemoryNode()), RequestCounts(), clock=lambda: next(times))

    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as http:
        await http.get("/healthz")

    (line,) = lines()
    assert (line["path"], line["took_ms"]) == ("/healthz", 11_000)
