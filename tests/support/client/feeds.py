"""A feed whose messages a test writes."""

import asyncio
import json
from contextlib import asynccontextmanager

from websockets.asyncio.server import serve as serve_websocket

from tests.client.two_nodes import PATIENCE_S


async def taken(feed, count):
    """The next messages of the feed."""
    async with asyncio.timeout(PATIENCE_S):
        return [await anext(feed) for _ in range(count)]


def sequences(messages):
    return [message["sequence"] for message in messages]


@asynccontextmanager
async def scripted(*answers):
    """A server that answers each `subscribe` with the next of `answers`, and pings as any node does; yields (URL, the
    subscriptions that it got).
    """
    subscriptions = []
    waiting = iter(answers)

    async def handle(connection):
        async for frame in connection:
            if json.loads(frame)["op"] == "ping":
                await connection.send(frame.replace('"op":"ping"', '"type":"pong"'))
                continue
            subscriptions.append(json.loads(frame))
            for message in next(waiting):
                if isinstance(message, int):
                    await connection.close(message)
                else:
                    await connection.send(json.dumps(message))

    async with serve_websocket(handle, "127.0.0.1", 0) as server:
        host, port = server.sockets[0].getsockname()[:2]
        yield f"http://{host}:{port}", subscriptions


def said(kind, sequence, **fields):
    return {"channel": "book", "type": kind, "symbol": "ACME", "sequence": sequence, **fields}


def snapshot(sequence, *bids):
    return said("snapshot", sequence, bids=[list(bid) for bid in bids], asks=[])
