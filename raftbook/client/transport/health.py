"""Tells a node that has failed from a venue that pauses, by asking the other nodes whether they are ready."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.nodes import Nodes
from raftbook.errors import RaftbookError

SUSPECT_S: Final = 1.0
"""The client asks the other nodes once a command has waited this long."""
READY_TIMEOUT_S: Final = 1.0
ASK_AGAIN_S: Final = 0.25


async def is_ready(http: HttpExchange, url: str) -> bool:
    """Whether the node answers promptly, belongs to the client's cluster, and works with a majority."""
    try:
        async with asyncio.timeout(READY_TIMEOUT_S):
            return http.is_own_cluster((await http.ask_ready(url)).headers)
    except (RaftbookError, TimeoutError):
        return False


async def another_ready_node(http: HttpExchange, nodes: Nodes, url: str) -> str:
    """Waits until a node other than `url` is ready, and returns its URL."""
    while True:
        for other in nodes.round():
            if other != url and await is_ready(http, other):
                return other
        await asyncio.sleep(ASK_AGAIN_S)


@asynccontextmanager
async def leaving_if_failed(http: HttpExchange, nodes: Nodes) -> AsyncIterator[None]:
    """Moves the client to a ready node if the block waits long at one that is not ready. The block itself goes on."""

    async def watch(url: str) -> None:
        await asyncio.sleep(SUSPECT_S)
        while nodes.current == url:
            other = await another_ready_node(http, nodes, url)
            if not await is_ready(http, url):
                nodes.move_on(url, to=other)
            await asyncio.sleep(ASK_AGAIN_S)

    task = asyncio.create_task(watch(nodes.current), name="watch the node") if len(nodes) > 1 else None
    try:
        yield
    finally:
        if task is not None:
            task.cancel()
