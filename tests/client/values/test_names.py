"""Slow name servers and dead addresses, for the client and for the connections between nodes."""

import asyncio
import socket

import pytest

from raftbook.basics.dialling import DialError, Dialler
from raftbook.client import RaftbookClient
from raftbook.cluster.replication.network.transport import TcpPeerTransport
from raftbook.errors import UnreachableError
from tests.support.peer_callbacks import EMPTY_NODE
from tests.support.raw_http import serving
from tests.support.sample_orders import ACME
from tests.support.waiting import until

GOOD, DEAD = "127.0.0.1", "127.0.0.9"


class Resolver:
    """Every name has `addresses` after `delay_s`. Packets to DEAD are lost."""

    def __init__(self):
        self.loop = asyncio.get_running_loop()
        self.addresses, self.delay_s, self.lookups = [GOOD], 0, 0
        self._connect = self.loop.sock_connect
        self.loop.getaddrinfo, self.loop.sock_connect = self._look_up, self._sock_connect

    async def _look_up(self, _host, port):
        self.lookups += 1
        await asyncio.sleep(self.delay_s)
        if not self.addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)) for address in self.addresses]

    async def _sock_connect(self, sock, address):
        await asyncio.sleep(1000 if address[0] == DEAD else 0)
        await self._connect(sock, address)


@pytest.mark.parametrize(("delay_s", "addresses"), [(15, [GOOD]), (0, [DEAD] * 20 + [GOOD])], ids=["slow", "dead"])
async def test_http_and_websocket_connect_despite_slow_dns_or_dead_addresses(delay_s, addresses):
    network = Resolver()
    network.delay_s, network.addresses = delay_s, addresses
    async with serving() as (_, (_, port)), RaftbookClient(f"http://localhost:{port}") as client:
        node = client.at(client.url)
        await node.node()
        await node.add_instrument(ACME)
        async with node.feed("book", "ACME") as feed:
            assert (await anext(feed))["type"] == "snapshot"


@pytest.mark.parametrize(
    ("delay_s", "addresses", "reason"),
    [
        (0, [], "the lookup of n1.test failed: Name or service not known"),
        (99, [GOOD], "the lookup of n1.test got no answer within 30 s"),
        (0, [DEAD], f"no TCP connection within 10 s at {DEAD}"),
        (0, [GOOD], "no answer to the TLS handshake in time"),
    ],
)
async def test_a_connection_error_names_the_step_that_failed(delay_s, addresses, reason):
    network = Resolver()
    network.delay_s, network.addresses = delay_s, addresses
    with network.loop.new_listener() as silent:
        async with RaftbookClient(f"https://n1.test:{silent.getsockname()[1]}") as client:
            with pytest.raises(UnreachableError) as failure:
                await client.node()
    assert list(failure.value.reasons.values()) == [reason]


async def test_a_slow_dns_lookup_is_shared_and_its_result_cached():
    network, dialler = Resolver(), Dialler()
    network.addresses = [DEAD]
    with network.loop.new_listener() as listener:
        port = listener.getsockname()[1]
        for _ in range(4):
            with pytest.raises(DialError, match=DEAD):
                await dialler.connect("n1.test", port, 1)
            network.delay_s, network.addresses = 5, [GOOD]
        assert network.lookups == 2
        await asyncio.sleep(5)
        (await dialler.connect("n1.test", port, 1)).close()


@pytest.mark.parametrize("delay_s", [0, 1000], ids=["fails", "is silent"])
async def test_nodes_connect_after_slow_dns_and_reconnect_when_dns_is_down(delay_s):
    network = Resolver()
    network.delay_s = 5
    listeners = {node_id: network.loop.new_listener() for node_id in ("n1", "n2")}
    nodes = [
        TcpPeerTransport(
            node_id=own,
            cluster="c",
            start=1,
            listen_address=listeners[own].getsockname(),
            listener=listeners[own],
            peers={peer: (f"{peer}.test", listeners[peer].getsockname()[1])},
        )
        for own, peer in (("n1", "n2"), ("n2", "n1"))
    ]
    for node in nodes:
        await node.start(EMPTY_NODE)
    await until(lambda: nodes[0].connected)
    network.delay_s, network.addresses = delay_s, []
    listeners["n2"].cut(refuse=True)
    await asyncio.sleep(4)
    assert not nodes[0].connected
    listeners["n2"].heal()
    await until(lambda: nodes[0].connected, deadline_s=1)
    for node in nodes:
        await node.stop()
