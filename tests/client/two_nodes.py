"""Two addresses of one node, the first of which can be cut off: what a client sees when the node that it uses dies.

Both lead to the same state, as two nodes of a cluster do that have applied the same entries.
"""

from contextlib import asynccontextmanager, nullcontext
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import free_listener, serve, url_of
from tests.support.virtual_loop import Listener, virtual_loop

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Mapping

PATIENCE_S = 20.0
"""For whatever must happen in the end."""


class NodeView:
    """The service as one of the nodes that stand for it; with `stale_since` this one is cut off from the others."""

    def __init__(self, service: MemoryNode) -> None:
        self._service = service
        self.stale_since: int | None = None

    def __getattr__(self, name: str) -> object:
        return False if name == "ready" and self.stale_since is not None else getattr(self._service, name)


class TwoNodes(NamedTuple):
    """`service` is behind both; `link` leads to the first: `link.cut(refuse=True)` is its death."""

    service: MemoryNode
    first: str
    second: str
    link: Listener | TcpProxy
    views: tuple[NodeView, NodeView]

    @property
    def urls(self) -> tuple[str, str]:
        return self.first, self.second

    def kill_first(self) -> None:
        self.link.cut(refuse=True)


@asynccontextmanager
async def two_nodes(limits_of_second: Mapping[str, int] | None = None, **limits: int) -> AsyncIterator[TwoNodes]:
    listeners = free_listener(), free_listener()
    port = listeners[0].getsockname()[1]
    with nullcontext(listeners[0]) if virtual_loop() else TcpProxy(0, port) as link:
        first, second = f"http://127.0.0.1:{port if virtual_loop() else link.listen_port}", url_of(listeners[1])
        service = MemoryNode(make_config(first.removeprefix("http://"), second.removeprefix("http://"), **limits))
        views = NodeView(service), NodeView(service)
        if limits_of_second:
            views[1].config = replace(service.config, limits=replace(service.config.limits, **limits_of_second))
        async with serve(NodeApp(views[0]), listeners[0]), serve(NodeApp(views[1]), listeners[1]):
            yield TwoNodes(service, first, second, link, views)
