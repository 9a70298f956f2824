"""The server of a node in the loop of the test: on a free loopback port, or in memory if the loop is virtual."""

import socket
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from msgspec.structs import replace

from raftbook.cluster.config.cluster import BinanceConfig, LimitsConfig
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.server.server import BoundedServer
from tests.support.virtual_loop import virtual_loop

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from starlette.types import ASGIApp


def with_binance(service) -> NodeApp:
    """The interfaces of a node that also serves Binance's API."""
    service.config = replace(service.config, binance=BinanceConfig(enabled=True))
    return NodeApp(service)


def free_listener() -> socket.socket:
    loop = virtual_loop()
    return socket.create_server(("127.0.0.1", 0)) if loop is None else loop.new_listener()


def connected_to(port: int) -> socket.socket:
    """A client for which the system buffers little."""
    if loop := virtual_loop():
        return loop.connect(port)
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.connect(("127.0.0.1", port))
    connection.setblocking(False)
    return connection


def url_of(listener: socket.socket) -> str:
    host, port = listener.getsockname()
    return f"http://{host}:{port}"


@asynccontextmanager
async def serve(app: ASGIApp, listener: socket.socket | None = None) -> AsyncIterator[str]:
    """Serves `app` inside the context, and yields its URL. Connections that are open at the end are cut."""
    listener = listener or free_listener()
    server = BoundedServer(lambda _: app, LimitsConfig())
    server.start([listener])
    try:
        yield url_of(listener)
    finally:
        for connection in tuple(server.server_state.connections):
            connection.transport.abort()
        await server.shutdown()
        listener.close()
