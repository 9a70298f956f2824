"""A server whose node can leave."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator

from raftbook.serving.process.node_app import server_of
from raftbook.serving.server.server import BoundedServer
from tests.support.memory_node import MemoryNode
from tests.support.server import free_listener


@contextlib.asynccontextmanager
async def serving(
    service: MemoryNode | None = None,
) -> AsyncIterator[tuple[BoundedServer, socket.socket]]:
    listener = free_listener()
    server = server_of(service or MemoryNode())
    task = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        async with asyncio.timeout(20):
            while not server.started:  # noqa: ASYNC110 (the server tells nobody)
                await asyncio.sleep(0.002)
            yield server, listener
    finally:
        server.should_exit = True
        await task
