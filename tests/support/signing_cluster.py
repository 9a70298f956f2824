"""Nodes in memory that require keys and have entered their signing keys, each behind its own server."""

from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING
from unittest.mock import patch

from msgspec.structs import replace

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.security.signing import format_key
from raftbook.serving.process.node_app import NodeApp
from tests.support.keyed_venue import ALICES_READER, KEYS
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from starlette.types import ASGIApp

    from raftbook.security.signing import ApiKey


class SigningCluster:
    """`leader` is n1. Requests for a path in `instead[node_id]` get that answer in place of the node's."""

    def __init__(self, leader: MemoryNode, urls: dict[str, str], opened: AsyncExitStack) -> None:
        self.leader, self.nodes, self.urls = leader, leader.cluster_nodes, urls
        self.instead: dict[str, dict[str, ASGIApp]] = {node_id: {} for node_id in urls}
        self.servers = {node_id: AsyncExitStack() for node_id in urls}
        self._opened = opened

    def client(self, key: ApiKey = ALICES_READER, url: str | None = None) -> RaftbookClient:
        """It knows only one URL, by default that of n1."""
        client = RaftbookClient(url or self.urls["n1"], api_key=format_key(key))
        self._opened.push_async_callback(client.aclose)
        return client

    async def close(self, *node_ids: str) -> None:
        """Clients cannot reach these nodes any more."""
        for node_id in node_ids:
            await self.servers[node_id].aclose()

    async def stop(self, *node_ids: str) -> None:
        """Neither clients nor nodes can reach these nodes any more."""
        await self.close(*node_ids)
        self.leader.disconnect(*node_ids)

    def app_of(self, node_id: str) -> ASGIApp:
        own = NodeApp(self.nodes[node_id])

        async def app(scope, receive, send):
            await self.instead[node_id].get(scope["path"], own)(scope, receive, send)

        return app


@asynccontextmanager
async def signing_cluster(count: int = 3, *, is_upgraded: bool = True) -> AsyncIterator[SigningCluster]:
    listeners = {f"n{number}": free_listener() for number in range(1, count + 1)}
    urls = {node_id: url_of(listener) for node_id, listener in listeners.items()}
    config = make_config(*(url.removeprefix("http://") for url in urls.values()))
    leader = MemoryNode(replace(config, security=SecurityConfig(require_keys=True)), is_upgraded=is_upgraded)
    leader.execute(*KEYS)
    leader.enter_keys()
    async with AsyncExitStack() as opened:
        # Log time moves only with entries here, so clients must not let it go on by their own clocks.
        opened.enter_context(patch("raftbook.client.transport.authentication.steady_ns", lambda: 0))
        cluster = SigningCluster(leader, urls, opened)
        for node_id, listener in listeners.items():
            server = await opened.enter_async_context(cluster.servers[node_id])
            await server.enter_async_context(serve(cluster.app_of(node_id), listener))
        yield cluster
