"""A feed that has outlasted a fault handles the next one on the same connection as it would the first."""

import asyncio
import random
from contextlib import contextmanager, suppress
from itertools import product
from unittest.mock import patch

import pytest

from raftbook.client import RaftbookClient
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.service.feeds import staleness
from tests.client.commands import new
from tests.client.two_nodes import NodeView
from tests.support.keyed_venue import ACME
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of
from tests.support.virtual_loop import virtual_loop

SEED = 1
SINCE = 1_800_000_000_000_000_000


class Link:
    """Relays to a node. Its faults are context managers: `hung`, `dead`, `slow` and `stale`."""

    def __init__(self) -> None:
        self.listener, self.target = free_listener(), free_listener()
        self.url = url_of(self.listener)
        self.view = None
        self.tasks = []
        self._delay_s = 0.0
        self._node_gate = self._open_gate()
        self._feed_gates = []

    @staticmethod
    def _open_gate():
        (gate := asyncio.Event()).set()
        return gate

    async def relay(self, reader, writer):
        far_reader, far_writer = await asyncio.open_connection(*self.target.getsockname())
        queue, gate, clock = asyncio.Queue(), self._open_gate(), asyncio.get_running_loop().time

        async def forward():
            while data := await reader.read(1 << 16):
                if data.startswith(b"GET /v1/stream"):
                    self._feed_gates.append(gate)
                far_writer.write(data)

        async def receive():
            while data := await far_reader.read(1 << 16):
                queue.put_nowait((clock() + self._delay_s, data))
            queue.put_nowait((0.0, b""))

        async def deliver():
            while (item := await queue.get())[1]:
                await asyncio.sleep(item[0] - clock())
                await gate.wait()
                await self._node_gate.wait()
                writer.write(item[1])

        tasks = [asyncio.create_task(part()) for part in (forward, deliver, receive)]
        self.tasks += (asyncio.current_task(), *tasks)
        with suppress(asyncio.CancelledError):
            await asyncio.wait(tasks[:2], return_when=asyncio.FIRST_COMPLETED)
        writer.transport.abort()
        far_writer.transport.abort()

    @contextmanager
    def _closed(self, gates):
        for gate in gates:
            gate.clear()
        yield
        for gate in gates:
            gate.set()

    def hung(self):
        return self._closed([self._node_gate])

    def dead(self):
        """Only the open feeds get nothing. The node answers other requests."""
        return self._closed(list(self._feed_gates))

    @contextmanager
    def slow(self):
        self._delay_s = 1.2
        yield
        self._delay_s = 0.0

    @contextmanager
    def stale(self):
        self.view.stale_since = SINCE
        yield
        self.view.stale_since = None


class TwoAddresses:
    """Two addresses of one node. The first is behind `link`."""

    def __init__(self) -> None:
        self.link, self.listener = Link(), free_listener()
        self.urls = self.link.url, url_of(self.listener)
        service = MemoryNode(make_config(*(url.removeprefix("http://") for url in self.urls)))
        service.execute(ACME)
        self.link.view, self.second = NodeView(service), NodeView(service)

    async def without_other_node(self, fault, duration_s):
        self.second.ready = False
        await lasting(getattr(self.link, fault), duration_s)
        await asyncio.sleep(3 if fault == "slow" else 0.3)  # What was delayed arrives.
        del self.second.ready


async def lasting(fault, duration_s):
    with fault():
        await asyncio.sleep(duration_s)


async def blocked_program(_venue):
    virtual_loop().stand_still(6)


LEAVES_WITHIN_S = {"hung": 4.5, "dead": 7.5, "slow": 5.0, "stale": 1.0}
"""For each fault, the time after which a feed is at the other node."""
OUTLASTED = {
    "no fault": lambda _: asyncio.sleep(0),
    "a short hang": lambda venue: lasting(venue.link.hung, 2.1),
    "a short silence": lambda venue: lasting(venue.link.dead, 2.6),
    "a blocked program": blocked_program,
    **{
        f"{fault} without another node": lambda venue, fault=fault: venue.without_other_node(fault, 6)
        for fault in LEAVES_WITHIN_S
    },
}
"""The faults after which a feed still has its connection."""


@pytest.fixture
async def venue(monkeypatch, without_loop_errors):
    monkeypatch.setattr("random._urandom", random.Random(SEED).randbytes)
    monkeypatch.setattr(staleness, "SPREAD_S", 1e9)  # A stale node does not send the feed away, so the feed must leave.
    venue = TwoAddresses()
    link = venue.link
    async with serve(NodeApp(link.view), link.target), serve(NodeApp(venue.second), venue.listener):
        server = await asyncio.start_server(link.relay, sock=link.listener)
        yield venue
        server.close()
        for task in link.tasks:
            task.cancel()
        await asyncio.gather(*link.tasks, return_exceptions=True)


@pytest.fixture
async def client(venue):
    async with RaftbookClient(*venue.urls) as client:
        yield client


@pytest.fixture
async def book(client):
    async with client.local_book("ACME") as book:
        await asyncio.sleep(0.1)
        yield book


async def assert_moves_within(duration_s, venue, client, book):
    assert (book.url, book.resumptions) == (venue.urls[0], 0), "the feed still has its first connection"
    await client.at(venue.urls[1]).submit(new("a1"))
    await asyncio.sleep(duration_s)
    assert (book.url, book.stale_since, len(book.bids)) == (venue.urls[1], None, 1)


@pytest.mark.parametrize("calm_s", [2, pytest.param(12, marks=pytest.mark.wide)])
@pytest.mark.parametrize(("earlier", "fault"), list(product(OUTLASTED, LEAVES_WITHIN_S)))
async def test_a_feed_leaves_a_faulty_node_in_time_after_each_earlier_fault(
    venue, client, book, earlier, fault, calm_s
):
    await OUTLASTED[earlier](venue)
    await asyncio.sleep(calm_s)
    with getattr(venue.link, fault)():
        await assert_moves_within(LEAVES_WITHIN_S[fault], venue, client, book)


@pytest.mark.parametrize("fault", ["hung", "stale"])
async def test_a_feed_that_has_searched_and_stayed_leaves_when_its_node_gets_worse(venue, client, book, fault):
    with venue.link.dead():
        await asyncio.sleep(2.6)
        with getattr(venue.link, fault)():
            await assert_moves_within(LEAVES_WITHIN_S["hung"], venue, client, book)


@pytest.mark.parametrize("fault", OUTLASTED)
async def test_a_feed_outlasts_the_same_fault_again_and_again(venue, client, book, fault):
    for count in (1, 2, 3):
        await OUTLASTED[fault](venue)
        await client.at(venue.urls[1]).submit(new(f"a{count}", price=str(count)))
        await asyncio.sleep(12)
        assert (book.url, book.resumptions, book.stale_since, len(book.bids)) == (venue.urls[0], 0, None, count)
    async with client.local_book("ACME", level=3):
        assert len(client._connection.http.streams) == 1, "a new feed shares the connection"


@pytest.mark.parametrize("fault", LEAVES_WITHIN_S)
async def test_a_feed_stops_probing_other_nodes_each_time_that_a_fault_ends(venue, client, book, fault):
    venue.second.ready = False
    with patch.object(client._connection.http, "ask_ready", wraps=client._connection.http.ask_ready) as probe:
        for _ in range(2):
            await lasting(getattr(venue.link, fault), 6)
            await asyncio.sleep(4)
            assert probe.called
            probe.reset_mock()
            await asyncio.sleep(10)
            assert (probe.called, book.resumptions) == (False, 0)


@pytest.mark.parametrize("faults", list(product(["hung", "dead", "stale"], repeat=2)), ids=", then ".join)
async def test_a_book_with_one_address_is_stale_during_each_fault_and_fresh_after_it(venue, client, faults):
    async with client.at(venue.urls[0]).local_book("ACME") as book:
        for fault in faults:
            with getattr(venue.link, fault)():
                await asyncio.sleep(4.6)
                assert book.stale_since is not None
            await asyncio.sleep(3)
            assert (book.stale_since, book.problem, book.resumptions) == (None, None, 0)
