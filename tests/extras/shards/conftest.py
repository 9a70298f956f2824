"""Two shards, each a node in memory, and a gateway in front of both, in one process and without a socket."""

from typing import TYPE_CHECKING, Final, NamedTuple

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.extras.shards.gateway import ShardGateway
from raftbook.extras.shards.map_file import GatewayFile
from raftbook.extras.shards.shard_map import Shard, ShardMap
from raftbook.extras.shards.shards import ShardUpstream
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME

if TYPE_CHECKING:
    from collections.abc import Iterable

SYMBOLS: Final = {"north": ("ACME", "AJAX"), "south": ("BETA",)}


class Link(httpx2.ASGITransport):
    """The way to a shard's node, which can be cut."""

    is_cut = False

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if self.is_cut:
            raise httpx2.ConnectError("cut", request=request)
        return await super().handle_async_request(request)


class Market(NamedTuple):
    """`services` are the shards' nodes, `links` what leads to each, by name; `gateway` leads to the gateway."""

    services: dict[str, MemoryNode]
    links: dict[str, Link]
    gateway: httpx2.ASGITransport
    http: httpx2.AsyncClient


async def add_instruments(http: httpx2.AsyncClient, symbols: Iterable[str] = ("ACME", "AJAX", "BETA")) -> None:
    for symbol in symbols:
        added = await http.post("/v1/instruments", json={**ACME, "symbol": symbol})
        assert added.status_code == 200, added.text


@pytest.fixture
def symbols():
    return SYMBOLS


@pytest.fixture
async def market(symbols):
    services = {name: MemoryNode(make_config(f"{name}:1")) for name in SYMBOLS}
    links = {name: Link(NodeApp(service)) for name, service in services.items()}
    shards = [Shard(name, (f"http://{name}:1",), own, cluster="test") for name, own in symbols.items()]
    file = GatewayFile(ShardMap("test", shards), LimitsConfig(), SecurityConfig())
    app = ShardGateway(file, "127.0.0.1:8100", lambda shard: ShardUpstream.of_shard(shard, transport=links[shard.name]))
    gateway = httpx2.ASGITransport(app)
    async with httpx2.AsyncClient(transport=gateway, base_url="http://localhost") as http:
        await add_instruments(http)
        yield Market(services, links, gateway, http)
    await app.aclose()


@pytest.fixture
async def client(market):
    """One that takes the gateway for a node."""
    async with RaftbookClient("http://localhost", transport=market.gateway) as client:
        yield client
