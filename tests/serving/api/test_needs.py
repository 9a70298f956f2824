"""GET /v1/needs: any node lists what each node needs, also without a majority."""

import re
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial

import pytest
from msgspec.structs import replace

from raftbook.basics.jobs import Job, Jobs
from raftbook.cluster.config.cluster import HistoryConfig, LimitsConfig
from raftbook.security.tls import NodeTls
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.process.running import reload_tls
from raftbook.serving.server.server import BoundedServer
from raftbook.vocabulary.commands import Tick
from raftbook.vocabulary.types import DAY_NS
from tests.serving.api.conftest import open_market
from tests.support.certificates import files_of, make_certificates
from tests.support.keyed_venue import ALICE, config_with_keys, venue_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import sell
from tests.support.server import connected_to, free_listener
from tests.support.waiting import until

pytestmark = pytest.mark.quick

THREE = ("127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103")


def with_interfaces(leader: MemoryNode) -> MemoryNode:
    """A node answers its peers when it has its interfaces."""
    for node in leader.cluster_nodes.values():
        NodeApp(node)
    return leader


@pytest.fixture
async def service() -> MemoryNode:
    return with_interfaces(MemoryNode(make_config(*THREE)))


async def needs(http) -> list[tuple[str, str | None]]:
    return [(need["reason"], need.get("node", need.get("symbol"))) for need in (await http.get("/v1/needs")).json()]


async def test_node_and_quorum_problems_are_listed_before_market_problems(service, http):
    assert await needs(http) == []
    await http.post("/v1/commands", json=[{"op": "set_status", "symbol": "ACME", "status": "halted"}])
    service.disconnect("n3")
    assert await needs(http) == [("unreachable", None), ("halted", "ACME")]
    service.lose_majority()
    assert await needs(http) == [("no_quorum", None), ("halted", "ACME")]
    assert [need["symbol"] for need in (await http.get("/v1/attention")).json()] == ["ACME"]


async def test_a_schedule_with_outdated_time_zone_rules_is_listed_until_it_is_set_again(http):
    schedule = {"op": "set_schedule", "symbol": "ACME", "time_zone": "Asia/Tokyo"}
    await http.post("/v1/commands", json=[{**schedule, "offsets": [{"from_s": 0, "offset_s": 8 * 3_600}]}])
    assert await needs(http) == [("zone_changed", "ACME")]
    await http.post("/v1/commands", json=[schedule])
    assert await needs(http) == []


async def test_a_log_time_that_is_ahead_of_the_node_clocks_is_listed_as_one_wrong_clock_problem(service, http):
    service.pass_time(3_600 * 10**9)
    await http.post("/v1/commands", json=[{"op": "tick"}])
    service.pass_time(-3_600 * 10**9)
    assert await needs(http) == [("wrong_clock", "n1")]


async def test_problems_known_only_to_another_node_are_listed(service, http):
    second, third = service.cluster_nodes["n2"], service.cluster_nodes["n3"]
    second.fill_disk(free_bytes=600 << 20)
    third.stale_since = 1
    assert await needs(http) == [("disk_filling", "n2"), ("lagging", "n3")]
    assert "n2 has 600 MiB free, and the node takes no orders below 256 MiB; free" in (await http.get("/v1/needs")).text


async def test_a_single_node_warns_of_its_disk_before_it_refuses_new_orders():
    node = MemoryNode()
    async with open_market(node) as http:
        node.fill_disk(free_bytes=450 << 20)
        assert await needs(http) == [("disk_filling", "n1")]
        assert "no new orders below 384 MiB, and no cancels below 256 MiB" in (await http.get("/v1/needs")).text
        node.fill_disk(free_bytes=300 << 20)
        assert await needs(http) == [("disk_filling", "n1"), ("orders_refused", "n1")]


async def test_with_prefer_trading_a_node_low_on_disk_warns_that_it_will_delete_old_trades():
    node = MemoryNode(replace(make_config(), history=HistoryConfig(prefer_trading=True)))
    async with open_market(node) as http:
        node.fill_disk(free_bytes=300 << 20)
        assert await needs(http) == [("disk_filling", "n1")]
        assert "removes its oldest trades below 512 MiB" in (await http.get("/v1/needs")).text


async def test_a_peer_that_refuses_new_orders_is_listed_as_a_problem_with_its_cause(service, http):
    service.cluster_nodes["n2"]._member.space.history_fault = "its history is locked"
    assert await needs(http) == [("orders_refused", "n2")]
    assert "its history is locked" in (await http.get("/v1/needs")).text


async def test_a_broken_link_between_two_other_nodes_is_listed_as_a_problem(service, http):
    second = service.cluster_nodes["n2"]
    second.transport.connected = ("n1",)
    assert await needs(http) == [("not_connected", "n2")]


async def test_a_peer_that_does_not_report_its_needs_is_listed_as_unchecked(service, http):
    service.cluster_nodes["n2"].on_message = lambda _peer, _message: None
    service.cluster_nodes["n3"].on_message = lambda _peer, _message: None
    assert await needs(http) == [("unchecked", "n2"), ("unchecked", "n3")]


async def test_a_certificate_that_expires_within_thirty_days_is_listed_as_a_problem(service, http, tmp_path):
    files = files_of(make_certificates(tmp_path, ["n2"]), "n2")
    tls = service.cluster_nodes["n2"].tls = NodeTls.load(files, "n2", hosts=[], now=datetime.now(UTC))

    async def at(days: int, before: datetime) -> list[str]:
        service.pass_time(int(before.timestamp()) * 10**9 - days * DAY_NS - service.log_time_now)
        return [need["detail"].partition(" on ")[0] for need in (await http.get("/v1/needs")).json()]

    assert await at(31, tls.expires_at) == []
    assert await at(29, tls.expires_at) == ["the certificate of n2 expires"]
    assert await at(29, tls.ca_expires_at) == ["the certificate of n2 expired", "the CA of n2 expires"]


async def test_a_gap_in_the_history_is_listed_as_a_problem():
    node = MemoryNode()
    async with open_market(node) as http:
        with node.by_snapshot():
            await http.post("/v1/orders?wait=pending", json=sell())
            node.cluster_nodes.run()
        await http.get("/v1/history?wait_s=30")  # It first asks the other nodes for what it has missed.
        assert await needs(http) == [("history_gaps", "n1")]
        assert "history/adopted.sqlite" in (await http.get("/v1/needs")).text


@pytest.mark.parametrize("warns", [True, False])
async def test_a_nearly_full_history_is_listed_as_a_problem_unless_the_warning_is_disabled(warns):
    history = HistoryConfig(max_bytes=100_000, warn_when_filling=warns)  # The empty tables take more.
    async with open_market(with_interfaces(MemoryNode(replace(make_config(*THREE), history=history)))) as http:
        assert await needs(http) == [("history_filling", node) for node in ("n1", "n2", "n3") if warns]


async def test_without_a_limit_the_history_is_nearly_full_when_its_disk_is():
    node = MemoryNode()
    assert node.config.history.max_bytes is None
    async with open_market(node) as http:
        assert await needs(http) == []
        node.fill_disk(free_bytes=(384 << 20) + 10_000)  # The empty tables take more than four times as much.
        assert ("history_filling", "n1") in await needs(http)
        assert "When it fills the disk, the node takes no new orders" in (await http.get("/v1/needs")).text


async def test_a_disk_that_hangs_is_named_until_it_writes_again(service, http):
    node = service.cluster_nodes["n2"]
    node.stall()
    await service.submissions.submit([Tick()], wait_s=1.0)
    node.wait(0.3)
    assert await needs(http) == []
    node.wait(1.3)
    assert ("slow_disk", "n2") in await needs(http)
    node.resume()
    assert ("slow_disk", "n2") not in await needs(http)


@pytest.mark.parametrize("limit", ["max_connections", "max_connections_per_address"])
async def test_a_node_near_its_connection_limit_is_listed_as_a_problem(service, http, limit):
    node, listener = service.cluster_nodes["n2"], free_listener()
    server = BoundedServer(partial(NodeApp, node), LimitsConfig(**{limit: 10}))
    server.start([listener])
    with listener, ExitStack() as connections:
        for count in range(1, 8):
            assert await needs(http) == []
            connections.enter_context(connected_to(listener.getsockname()[1]))
            await until(lambda count=count: server.figures().connections == count)
        assert await needs(http) == [("connections_filling", "n2")]
        connections.close()
        await server.shutdown()
    assert await needs(http) == []


async def test_an_unfinished_upgrade_is_listed_as_a_problem():
    async with open_market(MemoryNode(is_upgraded=False)) as http:
        assert await needs(http) == [("upgrade_unfinished", None)]


async def test_a_client_with_a_key_gets_the_alert_of_each_founder_that_lacks_the_cluster_id():
    venue = await venue_of(replace(config_with_keys(), nodes=make_config(*THREE).nodes))
    for node_id in ("n2", "n3"):
        NodeApp(venue.service.cluster_nodes[node_id])
    async with venue.client(ALICE) as http:
        assert await needs(http) == [("cluster_id_unset", node_id) for node_id in ("n1", "n2", "n3")]
        for node in venue.service.cluster_nodes.values():
            node.config = replace(node.config, cluster=replace(node.config.cluster, id=node.cluster_id))
        assert await needs(http) == []


async def test_a_job_that_fails_at_another_node_is_listed_with_its_cause_until_it_succeeds(service, http, tmp_path):
    files, jobs = files_of(make_certificates(tmp_path, ["n2"]), "n2"), service.cluster_nodes["n2"].jobs
    tls = NodeTls.load(files, "n2", hosts=[], now=datetime.now(UTC))
    moved = files.key_file.rename(tmp_path / "moved")
    reload_tls(tls, jobs)
    assert await needs(http) == [("job_fails", "n2")]
    assert re.search(r"n2 could not reload its certificate: .*n2\.key", (await http.get("/v1/needs")).text)
    moved.rename(files.key_file)
    reload_tls(tls, jobs)
    assert await needs(http) == []


def test_a_job_that_tolerates_brief_failures_is_listed_as_a_problem_only_while_it_keeps_failing():
    now = 0
    jobs, listed = Jobs(lambda: now), []
    for pause_s in (0, 61, 59):
        now += pause_s
        jobs.failed(Job.ACCEPTING, "why")
        listed.append(jobs.failing())
    now += 61
    assert [*listed, jobs.failing()] == [[], [], ["could not accept connections: why"], []]


async def test_metrics_count_the_listed_needs_without_asking_peers(service, http, tmp_path):
    files = files_of(make_certificates(tmp_path, ["n1"]), "n1")
    tls = service.tls = NodeTls.load(files, "n1", hosts=[], now=datetime.now(UTC))
    await http.post("/v1/commands", json=[{"op": "set_status", "symbol": "ACME", "status": "halted"}])
    service.pass_time(int(tls.expires_at.timestamp()) * 10**9 - DAY_NS - service.log_time_now)
    service.jobs.failed(Job.SNAPSHOT, "why")
    service.disconnect("n3")
    listed = {reason for reason, _ in await needs(http)}
    service.cluster_nodes["n2"].on_message = lambda _peer, _message: None
    text = (await http.get("/metrics")).text
    counted = set(re.findall(r'raftbook_needs{reason="(\w+)"} 1', text))
    assert counted == listed == {"unreachable", "certificate_expires", "job_fails", "halted"}
    assert float(re.findall(r'{certificate="own"} (.*)', text)[0]) == tls.expires_at.timestamp()
