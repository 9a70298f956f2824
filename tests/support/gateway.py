"""A gateway's process in the test's loop."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import httpx2

from raftbook.extras.shards.gateway import ShardGateway, make_server
from raftbook.extras.shards.map_file import GatewayFile
from raftbook.extras.shards.shard_map import Shard
from raftbook.extras.shards.shards import ShardUpstream
from raftbook.security.tls import NodeTls
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener

GATEWAY = '[gateway]\nname = "test"\n'


class ShardNodes:
    """The shards' nodes, and what the gateway made to reach them."""

    def __init__(self) -> None:
        self.apps = {name: NodeApp(MemoryNode(make_config(f"{name}:1"))) for name in ("north", "south")}
        self.connected: list[str] = []

    def connect(self, shard: Shard) -> ShardUpstream:
        self.connected.append(shard.name)
        return ShardUpstream.of_shard(shard, transport=httpx2.ASGITransport(self.apps[shard.name]))


@contextlib.asynccontextmanager
async def serving(
    file: GatewayFile, nodes: ShardNodes, tls: NodeTls | None = None
) -> AsyncIterator[tuple[ShardGateway, str]]:
    listener = free_listener()
    host, port = listener.getsockname()
    server, gateway = make_server(file, f"{host}:{port}", tls, nodes.connect)
    task = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        async with asyncio.timeout(20):
            while not server.started:  # noqa: ASYNC110 (the server tells nobody)
                await asyncio.sleep(0.002)
        yield gateway, f"{'http' if tls is None else 'https'}://{host}:{port}"
    finally:
        server.should_exit = True
        await task
        await gateway.aclose()
