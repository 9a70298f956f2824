"""A command's time limit counts from its arrival at the gateway, however long the link to its shard is frozen.

The link is a real TCP proxy. Time passes when a test says so. The log time of a node in memory is years behind the
machine's clock, so a limit that came from the gateway's own clock would never pass.
"""

import asyncio
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass, field

import httpx2
import pytest

from raftbook.client.sending import planner
from raftbook.client.transport import authentication
from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from raftbook.extras.shards import shards
from raftbook.extras.shards.gateway import ShardGateway
from raftbook.extras.shards.map_file import GatewayFile
from raftbook.extras.shards.shard_map import Shard, ShardMap
from raftbook.serving.forwarding import channel, upstream
from raftbook.serving.process.node_app import NodeApp
from tests.extras.shards.conftest import add_instruments
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import order
from tests.support.server import free_listener, serve
from tests.support.stream_client import open_stream

pytestmark = pytest.mark.real_loop

NEW = {"op": "new", **order()}
CANCEL = {"op": "cancel", "account": "alice", "order_id": 1}
"""It names no symbol, so the gateway first asks the shard for the order."""


@dataclass
class FreezingShards:
    node: MemoryNode
    link: TcpProxy
    http: httpx2.AsyncClient = field(init=False)
    url: str = ""
    now_ns: int = 0
    arrived: asyncio.Event = field(default_factory=asyncio.Event)

    def note_arrival(self) -> int:
        self.arrived.set()
        return self.now_ns

    def pass_time(self, duration_s: float) -> None:
        self.now_ns += int(duration_s * 1e9)
        self.node.pass_time(int(duration_s * 1e9))

    async def frozen(self, duration_s: float, asking):
        """The answer to `asking`, if the link is frozen from before its arrival until `duration_s` after it."""
        self.link.cut()
        self.arrived.clear()
        answer = asyncio.ensure_future(asking)
        await asyncio.wait_for(self.arrived.wait(), 30)
        self.pass_time(duration_s)
        self.link.heal()
        return await answer

    async def post(self, path: str, body: object, **query: object):
        return (await self.http.post(path, json=body, params=query)).json()

    @property
    def open_orders(self) -> int:
        return len(self.node.state.exchange.orders())


@pytest.fixture
async def venue(monkeypatch):
    """The gateway has not talked to its shard yet."""
    async with AsyncExitStack() as opened:
        listener = free_listener()
        link = opened.enter_context(TcpProxy(0, listener.getsockname()[1]))
        venue = FreezingShards(MemoryNode(make_config(f"127.0.0.1:{link.listen_port}")), link)
        assert time.time_ns() - venue.node.log_time_now > 3600e9
        monkeypatch.setattr(authentication, "steady_ns", lambda: venue.now_ns)
        for module in (channel, upstream, shards):
            monkeypatch.setattr(module, "steady_ns", venue.note_arrival)
        node_app = NodeApp(venue.node)
        await opened.enter_async_context(serve(node_app, listener))
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(node_app), base_url="http://localhost") as direct:
            await add_instruments(direct, ["ACME"])
        shard_map = ShardMap(
            "test", [Shard("north", (f"http://127.0.0.1:{link.listen_port}",), ("ACME",), cluster="test")]
        )
        gateway = ShardGateway(GatewayFile(shard_map, LimitsConfig(), SecurityConfig()), "127.0.0.1:8100")
        opened.push_async_callback(gateway.aclose)
        venue.url = await opened.enter_async_context(serve(gateway))
        venue.http = httpx2.AsyncClient(transport=httpx2.ASGITransport(gateway), base_url="http://localhost")
        await opened.enter_async_context(venue.http)
        yield venue


@pytest.mark.parametrize("is_connected", [False, True])
async def test_an_order_over_http_is_not_executed_after_its_limit(venue, is_connected):
    if is_connected:
        await venue.post("/v1/orders", order("first"))
    report = await venue.frozen(8.5, venue.post("/v1/orders", order()))
    assert (report["code"], venue.open_orders) == ("submission_expired", int(is_connected))


async def test_an_order_that_does_not_wait_for_its_report_still_expires_at_its_time_limit(venue):
    await venue.post("/v1/orders", order("first"))
    pending = await venue.frozen(8.5, venue.post("/v1/orders", order(), wait="pending"))
    report = (await venue.http.get(pending["next"], params={"wait_s": 30})).json()
    assert (report["reason"], venue.open_orders) == ("submission_expired", 1)


async def test_time_spent_finding_an_order_counts_toward_each_commands_time_limit(venue):
    await venue.post("/v1/orders", order("first"))
    patient = {"op": "new", **order("patient"), "valid_for_s": 9}
    own_limit = {"op": "new", **order("own"), "not_after": venue.node.log_time_now + 9 * 10**9}
    reports = await venue.frozen(8.5, venue.post("/v1/commands", [CANCEL, NEW, patient, own_limit]))
    assert [report.get("reason") for report in reports] == ["submission_expired", "submission_expired", None, None]


async def test_a_streamed_order_that_waits_for_a_shard_connection_expires_at_its_time_limit(venue):
    async with open_stream(venue.url) as client:
        answer = await venue.frozen(3, client.ask("new", **order(), valid_for_s=2))
        assert (answer["report"]["reason"], venue.open_orders) == ("submission_expired", 0)


async def test_a_streamed_order_delayed_on_the_way_to_its_shard_expires_at_its_time_limit(venue):
    async with open_stream(venue.url) as client:
        await client.ask("new", **order("first"))
        assert (await venue.frozen(4, client.ask("new", **order("in-time"))))["report"]["status"] == "accepted"
        answer = await venue.frozen(8.5, client.ask("new", **order()))
        assert (answer["report"]["reason"], venue.open_orders) == ("submission_expired", 2)


async def test_streamed_commands_that_cannot_be_sent_in_time_get_503(venue):
    async with open_stream(venue.url) as client:
        await client.ask("new", **order("first"))
        await venue.frozen(8.5, client.say(**CANCEL))
        error = (await client.hear())["error"]
        assert (error["status"], error["code"], venue.open_orders) == (503, "shard_unreachable", 1)
        assert (await client.ask(**NEW))["report"]["status"] == "accepted"


async def test_an_order_over_http_that_cannot_be_sent_gets_503(venue):
    venue.link.cut(refuse=True)
    problem = await venue.post("/v1/orders", order())
    assert (problem["status"], problem["code"]) == (503, "shard_unreachable")


async def test_unanswered_orders_get_504_and_do_nothing_when_they_arrive_late(venue, monkeypatch):
    async with open_stream(venue.url) as client:
        await client.ask("new", **order("first"))
        taken = venue.node.taken
        monkeypatch.setattr(planner, "ANSWER_S", 0.05)
        venue.link.cut()
        streamed = (await client.ask("new", **order("streamed"), wait_s=0.05))["error"]
        posted = await venue.post("/v1/commands", [NEW, NEW], wait_s=0.05)
        assert {(problem["status"], problem["code"]) for problem in (streamed, posted)} == {(504, "outcome_unknown")}
        venue.pass_time(8.5)
        venue.link.heal()
        await venue.node.has_taken(taken + 3)
        venue.node.cluster_nodes.run()
        assert venue.open_orders == 1


async def test_the_gateway_refreshes_its_cached_log_time_so_that_time_limits_stay_accurate(venue):
    async with open_stream(venue.url) as client:
        await client.ask("new", **order("first"))
        venue.now_ns += 2 * upstream.LOG_TIME_KEPT_NS
        answer = await venue.frozen(3, client.ask("new", **order(), valid_for_s=2))
        assert answer["report"]["reason"] == "submission_expired"
