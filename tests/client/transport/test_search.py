"""The choice of an address: behind a proxy, after a failure, and when a node is only slow."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.search import LOOK_AGAIN_S
from raftbook.errors import ProblemError, UnreachableError
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from raftbook.vocabulary.commands import AddNode
from raftbook.vocabulary.types import Role
from tests.client.commands import new
from tests.support.api_keys import creation_of, key_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener, serve, url_of

KEY = key_of(Role.TRADE, "alice001")


class Address:
    """A server before one of the nodes. It notes the paths of requests, and may answer with a `page` of its own."""

    page_body = b"no route"
    page_prefix = "/"

    def __init__(self):
        self.link = free_listener()
        self.url = url_of(self.link)
        self.node, self.page, self.paths, self.delays_s = None, None, [], {}

    def lead_to(self, node):
        self.node, self._app = node, NodeApp(node)

    def break_connections(self):
        self.link.cut(refuse=True)
        self.link.heal()

    def hang_for(self, seconds):
        self.link.hang()
        asyncio.get_running_loop().call_later(seconds, self.link.heal)

    async def __call__(self, scope, receive, send):
        self.paths.append(scope["path"])
        await asyncio.sleep(self.delays_s.get(scope["path"], 0))
        if self.page is None or not scope["path"].startswith(self.page_prefix):
            await self._app(scope, receive, send)
        else:
            kind = "http" if scope["type"] == "http" else "websocket.http"
            await send({"type": f"{kind}.response.start", "status": self.page, "headers": []})
            await send({"type": f"{kind}.response.body", "body": self.page_body})


@pytest.fixture
async def venue():
    """A proxy's address, and those of the three nodes."""
    proxy, *own = addresses = [Address() for _ in range(4)]
    first = MemoryNode(make_config(*(one.url.removeprefix("http://") for one in own)))
    async with AsyncExitStack() as stack:
        for address, name in zip(addresses, ("n1", "n1", "n2", "n3"), strict=True):
            address.lead_to(first.cluster_nodes[name])
            await stack.enter_async_context(serve(address, address.link))
        async with RaftbookClient(proxy.url) as client:
            await client.add_instrument(ACME)
            await client.submit(creation_of(KEY, "alice"))
        yield proxy, own
        for address in addresses:
            address.link.heal()


@pytest.fixture
async def outside(venue):
    for address in venue[1]:
        address.link.hang()
    return venue


@pytest.mark.parametrize(("outage_s", "next_node", "within_s"), [(0, 1, 0.1), (0, 0, 0.4), (4, 1, 4.4)])
async def test_a_session_reconnects_as_soon_as_its_proxy_recovers(outside, outage_s, next_node, within_s):
    proxy, own = outside
    async with RaftbookClient(proxy.url) as client, client.session() as session:
        proxy.link.cut(refuse=True)
        proxy.lead_to(own[next_node].node)
        asyncio.get_running_loop().call_later(outage_s, proxy.link.heal)
        async with asyncio.timeout(within_s):
            assert (await session.submit(new("a1")))["status"] == "accepted"


@pytest.mark.parametrize("call", [lambda client: client.submit(new("a1")), lambda client: client.book("ACME")])
async def test_a_call_succeeds_as_soon_as_its_proxy_recovers(outside, call):
    proxy, _ = outside
    async with RaftbookClient(proxy.url) as client:
        await client.cluster()
        proxy.link.cut(refuse=True)
        asyncio.get_running_loop().call_later(0.4, proxy.link.heal)
        async with asyncio.timeout(0.7):
            await call(client)
        assert client.url == proxy.url


async def test_a_client_bypasses_a_dead_proxy_and_sends_only_health_checks_to_unresponsive_nodes(venue):
    proxy, (*silent, working) = venue
    async with RaftbookClient(proxy.url) as client:
        await client.cluster()
        proxy.link.cut(refuse=True)
        for address in silent:
            address.hang_for(1)
        async with asyncio.timeout(0.7):
            assert (await client.submit(new("a1")))["status"] == "accepted"
        await asyncio.sleep(2)
    assert {path for address in silent for path in address.paths} <= {"/readyz"}
    assert working.paths == ["/readyz", "/v1/commands"]


async def test_discovered_nodes_are_shuffled_and_configured_urls_keep_their_order(venue):
    proxy, own = venue
    orders = Counter()
    while len(orders) < 2 and orders.total() < 50:
        async with RaftbookClient(proxy.url, own[2].url, prefer_leader=False) as client:
            await client.cluster()
            orders[client.urls] += 1
    assert [order[:2] for order in orders] == [(proxy.url, own[2].url)] * 2


async def test_a_reconnect_does_not_wait_for_the_list_of_new_members(venue):
    _, (first, second, third) = venue
    async with RaftbookClient(first.url, second.url) as client, client.session() as session:
        first.node.execute(AddNode("n4", "new:7101", "new:8101"))
        second.paths.clear()
        first.link.cut(refuse=True)
        await session.submit(new("a1"))
        await asyncio.sleep(0.1)
        assert (second.paths, third.paths) == (["/v1/stream", "/v1/cluster"], [])
        assert "http://new:8101" in client.urls


async def test_the_discovery_after_a_reconnect_contacts_no_other_node(venue):
    _, (first, second, third) = venue
    async with RaftbookClient(first.url, second.url, third.url) as client:
        async with client.session() as session:
            first.break_connections()
            await session.submit(new("a1"))
            for address in (first, second, third):
                address.paths.clear()
            await asyncio.sleep(31)
        assert (first.paths, second.paths, third.paths) == ([], ["/v1/cluster"], [])
        for _ in range(2):  # The first request starts the search for the leader.
            await client.book("ACME")
            await asyncio.sleep(1)
        assert client.url == first.url


async def read(client):
    await client.book("ACME")


async def connect(client):
    async with client.session():
        pass


@pytest.mark.parametrize("has_learnt", [False, True])
@pytest.mark.parametrize("call", [read, connect])
async def test_a_slow_address_gets_the_whole_timeout_if_no_other_works(outside, call, has_learnt):
    proxy, _ = outside
    async with RaftbookClient(proxy.url, api_key=format_key(KEY), timeout_s=30) as client:
        if has_learnt:
            await client.cluster()
        proxy.hang_for(20)
        async with asyncio.timeout(21):
            await call(client)


async def test_a_new_client_retries_when_the_proxy_drops_a_hung_connection(outside):
    proxy, _ = outside
    proxy.link.hang()
    asyncio.get_running_loop().call_later(5, proxy.break_connections)
    async with RaftbookClient(proxy.url, api_key=format_key(KEY)) as client:
        assert (await client.submit(new("a1")))["status"] == "accepted"


@pytest.mark.parametrize(("drawn", "place"), [(0.1, 2), (0.9, 1)])
async def test_on_failover_a_random_share_of_clients_skips_a_slow_node(venue, monkeypatch, drawn, place):
    _, own = venue
    monkeypatch.setattr("random.SystemRandom.random", lambda _: drawn)
    own[0].delays_s["/v1/stream"] = own[1].delays_s["/v1/stream"] = 2
    async with RaftbookClient(one.url for one in own) as client, client.session() as session:
        assert session.url == own[0].url
        own[0].link.cut(refuse=True)
        await session.submit(new("a1"))
        assert session.url == own[place].url


async def test_a_websocket_still_connects_if_every_node_has_a_slow_handshake(venue):
    for address in venue[1]:
        address.delays_s["/v1/stream"] = 4
    async with RaftbookClient(venue[1][0].url) as client:
        await asyncio.wait_for(connect(client), 11)


async def test_a_nearby_node_that_refuses_commands_is_not_preferred_to_distant_nodes(venue):
    _, (near, *distant) = venue
    for address in distant:
        address.delays_s["/readyz"] = 0.6
    async with RaftbookClient(near.url) as client:
        await client.cluster()
        near.page, near.page_prefix = 503, "/v1/commands"
        near.page_body = b'{"type":"urn:raftbook:problem:draining","status":503,"code":"draining"}'
        assert (await client.submit_once([new("a1")], wait_s=1))[0]["status"] == "accepted"
        assert client.url != near.url


async def test_a_slow_node_gets_another_try_if_the_others_are_down(venue):
    _, (slow, dead, _) = venue
    slow.hang_for(5)
    dead.link.cut(refuse=True)
    async with RaftbookClient(slow.url, dead.url) as client:
        await read(client)
        assert client.url == slow.url


@pytest.mark.parametrize("call", [read, connect])
async def test_the_client_fails_over_from_a_hung_node_after_three_seconds_despite_a_longer_timeout(venue, call):
    _, (hanging, *_) = venue
    async with RaftbookClient(hanging.url, api_key=format_key(KEY), timeout_s=30) as client:
        await client.cluster()
        hanging.link.hang()
        async with asyncio.timeout(3.1):
            await call(client)


async def test_if_all_addresses_are_silent_the_error_lists_them(outside):
    proxy, _ = outside
    async with RaftbookClient(proxy.url) as client:
        await client.cluster()
        proxy.link.hang()
        with pytest.raises(UnreachableError) as caught:
            await asyncio.wait_for(read(client), 13)
        assert {*caught.value.reasons} == {*client.urls}


@pytest.mark.parametrize("page", [200, 302, 403, 404, 502])
async def test_an_established_websocket_reconnects_after_a_proxy_error_page(venue, page):
    proxy, own = venue
    for address in own:
        address.link.cut(refuse=True)
    async with RaftbookClient(proxy.url) as client, client.session() as session, client.local_book("ACME") as book:
        proxy.page = page
        proxy.break_connections()
        async with RaftbookClient(proxy.url) as newcomer:
            with pytest.raises(ProblemError, match="is not a raftbook node"):
                await asyncio.wait_for(connect(newcomer), 0.1)
        await asyncio.sleep(3)
        proxy.page = None
        report = await session.submit(new("a1"))
        await asyncio.sleep(2)
        assert book.log_index == report["log_index"]


@pytest.mark.parametrize("readers", [1, 2])
async def test_a_polling_client_fails_over_from_a_stale_node_once_another_node_is_current(venue, readers):
    async def poll(seconds):
        for _ in range(round(seconds)):
            await asyncio.gather(asyncio.sleep(1), *(client.book("ACME") for _ in range(readers)))

    async with RaftbookClient([one.url for one in venue[1]], prefer_leader=False) as client:
        for address in venue[1]:
            address.node.stale_since = 1
        await poll(2 * LOOK_AGAIN_S)
        cut_off = client.url
        for address in (one for one in venue[1] if one.url != cut_off):
            assert address.paths.count("/v1/book/ACME") <= 2 * readers, "it pauses between its searches"
            address.node.stale_since = None
        await poll(LOOK_AGAIN_S + 1)
        assert (client.stale_since, client.url != cut_off) == (None, True)


async def test_two_waiting_calls_succeed_at_the_only_node_that_recovers_while_the_others_hang(outside):
    proxy, own = outside
    async with RaftbookClient(proxy.url) as client:
        await client.cluster()
        proxy.link.cut(refuse=True)
        asyncio.get_running_loop().call_later(2, own[2].link.heal)
        report, _ = await asyncio.gather(client.submit(new("a1")), client.book("ACME"))
        assert (report["status"], client.url) == ("accepted", own[2].url)


async def test_a_session_reconnects_through_a_proxy_with_one_health_check_and_one_handshake(venue, monkeypatch):
    proxy, own = venue
    loop = asyncio.get_running_loop()
    connect = loop.sock_connect

    async def connect_slowly_to_nodes(sock, address):
        await asyncio.sleep(0 if address == proxy.link.getsockname() else 0.01)
        await connect(sock, address)

    monkeypatch.setattr(loop, "sock_connect", connect_slowly_to_nodes)
    for address in own:
        address.link.cut(refuse=True)
    async with RaftbookClient(proxy.url, api_key=format_key(KEY)) as client, client.session() as session:
        proxy.lead_to(own[1].node)
        proxy.paths, proxy.delays_s = [], {"/readyz": 0.1}
        proxy.break_connections()
        assert (await session.submit(new("a1")))["status"] == "accepted"
        assert proxy.paths == ["/readyz", "/v1/stream"]


async def test_a_read_ends_in_time_if_all_addresses_are_ready_but_answer_it_with_429(venue, monkeypatch):
    monkeypatch.setattr("raftbook.client.policy.pacing.LONGEST_THROTTLE_S", 0.3)
    proxy, own = venue
    async with RaftbookClient(proxy.url, timeout_s=1) as client:
        await client.cluster()
        for address in (proxy, *own):
            address.page, address.page_prefix = 429, "/v1/book"
        clock, request, deadlines = asyncio.get_running_loop().time, HttpExchange.request, []

        def noted(http, url, method, path, *arguments, **options):
            if path.startswith("/v1/book"):
                deadlines.append(clock() + options["busy_timeout_s"])
            return request(http, url, method, path, *arguments, **options)

        monkeypatch.setattr(HttpExchange, "request", noted)
        with pytest.raises(ProblemError, match=r"has too many requests \(status 429\)"):
            async with asyncio.timeout(1.5):
                await client.book("ACME")
        assert max(deadlines) == pytest.approx(deadlines[0], abs=0.01), "all addresses share one time limit"
