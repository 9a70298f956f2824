"""The client prefers the leader among the URLs that it was given. Three nodes, of which n1 leads at first."""

import asyncio
from contextlib import AsyncExitStack, suppress

import pytest
from starlette.responses import JSONResponse

from raftbook.client import RaftbookClient
from raftbook.client.transport.leader import AVOID_S, LOOK_EVERY_S, MOST_WAIT_S
from raftbook.errors import OutcomeUnknownError
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from tests.client.commands import new, numbered
from tests.support.keyed_venue import ACME, ALICE
from tests.support.server import free_listener, serve, url_of
from tests.support.signing_cluster import signing_cluster

pytestmark = pytest.mark.quick

ROUND_TRIP_S = 0.15


class NodesWithAliases:
    """Each node has a second address, which the cluster does not know. It notes requests, and takes `delays_s`."""

    def __init__(self, cluster, opened):
        self.cluster, self.nodes, self._opened = cluster, cluster.nodes, opened
        self.urls, self.requests, self.instead = {}, [], {}
        self.delays_s = dict.fromkeys(self.nodes, ROUND_TRIP_S)

    async def listen(self, name, node):
        own = NodeApp(node)

        async def app(scope, receive, send):
            self.requests.append((name, scope["path"], scope["query_string"].decode()))
            await asyncio.sleep(self.delays_s.get(name, 0))
            await self.instead.get((name, scope["path"]), own)(scope, receive, send)

        listener = free_listener()
        self.urls[name] = url_of(listener)
        await self._opened.enter_async_context(serve(app, listener))

    def client(self, names="n2 n3 n1", **settings):
        client = RaftbookClient([self.urls[name] for name in names.split()], api_key=format_key(ALICE), **settings)
        self._opened.push_async_callback(client.aclose)
        return client

    def asked(self, path):
        return [name for name, asked, _ in self.requests if asked == path]

    def depose(self, leader, *, comes_back=True):
        """Returns the id of the next leader."""
        self.nodes[leader].disconnect(leader)
        others = [node for node_id, node in self.nodes.items() if node_id != leader]
        for _ in range(30):
            for node in others:
                node.wait(0.05)
        if comes_back:
            self.nodes[leader].connect()
        (elected,) = [node for node in others if node.status().role == "leader"]
        elected.wait(0.1)
        return elected.node_id


@pytest.fixture
async def venue():
    async with signing_cluster() as cluster, AsyncExitStack() as opened:
        cluster.leader.execute(ACME)
        venue = NodesWithAliases(cluster, opened)
        for node_id, node in cluster.nodes.items():
            await venue.listen(node_id, node)
        yield venue


def taker_of(report):
    assert report["status"] == "accepted", report
    return report["origin"].partition(".")[0]


async def after_a_look(client):
    """A request begins the look, and the next one may move."""
    await asyncio.sleep(LOOK_EVERY_S + 1)
    await client.book("ACME")
    await asyncio.sleep(1)


async def timed(work):
    clock = asyncio.get_running_loop().time
    began = clock()
    return await work, clock() - began


@pytest.mark.wide
async def test_the_first_order_goes_to_the_leader_without_another_round_trip(venue):
    _, alone_s = await timed(venue.client("n1").submit(new("a0")))
    report, took_s = await timed(venue.client().submit(new("a1")))

    assert taker_of(report) == "n1"
    assert took_s == pytest.approx(alone_s, abs=ROUND_TRIP_S / 10)


async def test_orders_go_to_the_leader_whether_sent_by_submit_session_or_pipeline(venue):
    (once,) = await venue.client().submit_once([new("b1")], wait_s=1)
    async with venue.client().session() as session:
        in_session = await session.submit(new("b2"))
    piped = [report async for _, report in venue.client().pipeline(numbered(2))]

    assert {*map(taker_of, (once, in_session, *piped))} == {"n1"}


async def test_a_new_client_reads_from_the_leader(venue):
    """As two commands in a shell do."""
    await venue.client().orders(account="alice")
    assert venue.asked("/v1/orders") == ["n1"]


@pytest.mark.sweep
@pytest.mark.parametrize(("names", "settings"), [("n2", {}), ("n2 n3", {}), ("n2 n1", {"prefer_leader": False})])
async def test_the_client_can_be_configured_not_to_switch_to_the_leader(venue, names, settings):
    client = venue.client(names, **settings)
    await client.submit(new("a1"))
    await after_a_look(client)

    assert taker_of(await client.submit(new("a2"))) == "n2"
    assert bool(venue.asked("/readyz")) == (names == "n2 n3")


async def test_a_slow_leader_does_not_hold_up_the_first_order(venue):
    venue.delays_s["n1"] = 2.0
    _, alone_s = await timed(venue.client("n2").submit(new("a0")))
    report, took_s = await timed(venue.client().submit(new("a1")))

    assert taker_of(report) == "n2"
    assert took_s < alone_s + MOST_WAIT_S + ROUND_TRIP_S / 10


async def test_the_client_follows_a_new_leader_without_interrupting_its_feed(venue):
    client = venue.client()
    await client.submit(new("a1"))
    async with client.local_book("ACME") as book:
        leader = venue.depose("n1")
        await after_a_look(client)

        assert taker_of(await client.submit(new("a2"))) == leader
        await book.wait_until(lambda book: book.bids[0].quantity == "10")
        assert book.url == venue.urls["n1"]


async def test_a_client_at_the_leader_probes_no_other_node(venue):
    client = venue.client()
    await client.submit(new("a1"))
    venue.requests.clear()
    await after_a_look(client)
    await client.book("ACME")

    assert venue.asked("/readyz") == ["n1"]


async def test_a_linearizable_read_sends_no_minimum_log_index(venue):
    """Nodes refuse `at_least` together with `consistency`."""
    client = venue.client()
    await client.submit(new("a1"))
    leader = venue.depose("n1")
    await after_a_look(client)
    venue.requests.clear()

    assert len(await client.orders(account="alice", consistency="linearizable")) == 1
    await client.orders(account="alice")
    asked = [(name, "at_least" in query) for name, path, query in venue.requests if path == "/v1/orders"]
    assert asked == [(leader, False), (leader, True)]


@pytest.mark.wide
async def test_the_client_reads_its_own_writes_after_switching_to_a_lagging_node(venue):
    client = venue.client()
    await client.submit(new("a1"))
    leader = venue.depose("n1")
    await asyncio.sleep(LOOK_EVERY_S + 1)
    async with client.session() as session:
        await asyncio.sleep(1)  # The client finds the leader, which then misses an order.
        venue.depose(leader, comes_back=False)
        await session.submit(new("a2"))

    assert len(await client.orders(account="alice")) == 2
    assert venue.asked("/v1/orders")[0] == leader


@pytest.mark.sweep
@pytest.mark.parametrize(
    "under_way",
    ["session", "session left early", "timed out in a session", "canceled in a session", "pending", "unanswered"],
)
async def test_the_client_does_not_switch_to_the_leader_while_a_command_may_be_in_flight(venue, under_way):
    client = venue.client()
    await client.book("ACME")
    leader = venue.depose("n1")
    await asyncio.sleep(LOOK_EVERY_S + 1)
    async with AsyncExitStack() as stack:
        if under_way == "session":
            await stack.enter_async_context(client.session())
        elif under_way == "session left early":
            with suppress(KeyError):
                async with client.session() as session:
                    session.send(new("a1"))
                    raise KeyError
        elif under_way.endswith("in a session"):
            async with client.session() as session:
                venue.nodes["n1"].disconnect("n1")
                wait_s, patience_s = (0.5, 1) if under_way.startswith("timed out") else (1, 0.5)
                with pytest.raises(OutcomeUnknownError if wait_s < patience_s else TimeoutError):
                    await asyncio.wait_for(session.submit(new("a1"), wait_s=wait_s), patience_s)
            venue.nodes["n1"].connect()
            venue.nodes[leader].wait(0.1)
        elif under_way == "pending":
            venue.nodes["n1"].disconnect("n1")
            assert (await client.submit_once([new("a1")]))[0]["status"] == "pending"
            venue.nodes["n1"].connect()
            venue.nodes[leader].wait(0.1)
        else:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.submit(new("a1")), ROUND_TRIP_S / 2)
        await asyncio.sleep(1)  # The client finds the leader.
        assert taker_of(await client.submit(new("a2"))) == "n1"

    assert taker_of(await client.submit(new("a3"))) == leader


@pytest.mark.sweep
@pytest.mark.parametrize("count", [0, 1])
@pytest.mark.parametrize("way", ["session", "pipeline"])
async def test_after_a_timeout_the_client_switches_to_a_new_leader_only_once_another_command_succeeds(
    venue, way, count
):
    client = venue.client()
    await client.book("ACME")
    leader = venue.depose("n1")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(client.submit(new("a1")), ROUND_TRIP_S / 2)
    if way == "session":
        async with client.session() as session:
            reports = [await session.submit(command) for command in numbered(count)]
    else:
        reports = [report async for _, report in client.pipeline(numbered(count))]
    assert [*map(taker_of, reports)] == ["n1"] * count
    await after_a_look(client)

    assert taker_of(await client.submit(new("a2"))) == (leader if count else "n1")


@pytest.mark.wide
async def test_the_client_temporarily_avoids_a_leader_that_refuses_orders(venue):
    refusal = JSONResponse({"status": 507, "code": "storage_full"}, 507)
    venue.instead["n1", "/v1/commands"] = venue.cluster.instead["n1"]["/v1/commands"] = refusal
    client = venue.client("n2 n1")
    for first in (0, 2, 4):
        assert taker_of((await client.submit_many(numbered(2, first)))[0]) != "n1"
        await after_a_look(client)
    assert venue.asked("/v1/commands").count("n1") == 1

    venue.instead.clear()
    await asyncio.sleep(AVOID_S)
    await after_a_look(client)
    assert taker_of(await client.submit(new("b1"))) == "n1"


async def test_the_leader_of_another_cluster_is_not_used_although_it_answers_first(venue):
    async with signing_cluster(1) as other:
        await venue.listen("other", other.leader)
        client = venue.client("n2 other")

        assert taker_of(await client.submit(new("a1"))) == "n2"
        assert [path for name, path, _ in venue.requests if name == "other"] == ["/readyz"]


async def test_the_client_does_not_leave_an_instance_for_the_leader(venue):
    document = {"leader": "n1", "nodes": [{"id": "n1", "api_address": "n1:1"}], "is_instance": True}
    venue.instead["n2", "/v1/cluster"] = JSONResponse(document)
    client = venue.client()
    await client.book("ACME")
    await after_a_look(client)

    assert taker_of(await client.submit(new("a1"))) == "n2"


async def test_the_client_does_not_move_to_a_new_leader_while_its_latest_command_is_in_doubt(venue):
    client = venue.client()
    await client.book("ACME")
    venue.depose("n1")
    await asyncio.sleep(LOOK_EVERY_S + 1)

    async def give_up(name):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.submit_once([new(name)], wait_s=1), ROUND_TRIP_S / 4)

    await give_up("a1")
    await asyncio.gather(client.submit(new("a2")), give_up("a3"))
    await asyncio.sleep(1)  # The client finds the leader.

    assert taker_of(await client.submit(new("a4"))) == "n1"
