"""How long Binance's WebSockets stay open in a sandbox, in virtual time."""

import asyncio
import json
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import httpx2
import pytest
from websockets.asyncio.client import connect
from websockets.frames import Opcode

from raftbook.extras.binance.api import binance_api
from raftbook.extras.sandbox.market.rate_limits import USUAL_LIMITS
from raftbook.extras.sandbox.nodes.connection_rules import ConnectionRules
from raftbook.extras.sandbox.nodes.layer import Layer
from raftbook.extras.sandbox.nodes.limits import BinanceLimits
from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode
from tests.support.server import serve, with_binance

pytestmark = pytest.mark.quick

API = "/ws-api/v3"


def new_layer(*, is_enforced=True):
    """A node behind the layer of a sandbox. Nobody has an account, so it needs no play money."""
    layer, node = Layer(None), MemoryNode()
    limits = BinanceLimits(
        USUAL_LIMITS,
        is_enforced=is_enforced,
        clock=lambda: 0.0,
        new_trades=list,
        note_unknown=layer.note_unknown,
        note_ban=layer.note_ban,
    )
    with_binance(node)
    submissions = SimpleNamespace(play_money=list, refusals=[])
    service = SimpleNamespace(submissions=submissions, submit_own=lambda _: asyncio.sleep(0, result=True))
    layer.open(NodeApp(node, new_binance_api=partial(binance_api, limits=limits)), service, limits, 0)
    return layer


@asynccontextmanager
async def sandbox(**options):
    """Yields what connects to a path. That client sends no pings."""
    async with serve(new_layer(**options)) as url:
        yield lambda path: connect(url.replace("http", "ws", 1) + path, ping_interval=None)


def answer_pings(client, answer):
    """`answer` gets the payload of each ping, and the client sends no pong by itself."""
    send_frame = client.protocol.send_frame
    client.protocol.send_frame = lambda frame: answer(frame.data) if frame.opcode is Opcode.PONG else send_frame(frame)


def send_pong(client, payload):
    client.transport.write(bytes([0x8A, 0x80 | len(payload), 0, 0, 0, 0]) + payload)


async def end_of(client, within_s):
    """After how many seconds it is closed, with the code and the reason. None if it stays open."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    try:
        await asyncio.wait_for(client.wait_closed(), within_s)
    except TimeoutError:
        return None
    return round(loop.time() - began), client.close_code, client.close_reason


@pytest.mark.parametrize("path", ["/ws", API])
async def test_unsolicited_pongs_do_not_keep_a_connection_open(path):
    async with sandbox() as connected, connected(path) as client:
        pings = []
        answer_pings(client, pings.append)
        for at_s in range(5, 80, 10):
            asyncio.get_running_loop().call_later(at_s, send_pong, client, b"")
        assert await end_of(client, 200) == (80, 1008, "Pong timeout")
        assert len({*map(bytes, pings)}) == 3


@pytest.mark.parametrize(("delay_s", "end"), [(59, None), (61, (80, 1008, "Pong timeout"))])
async def test_a_connection_is_closed_if_a_pong_takes_longer_than_a_minute(delay_s, end):
    async with sandbox() as connected, connected("/ws") as client:
        answer_pings(client, partial(asyncio.get_running_loop().call_later, delay_s, send_pong, client))
        assert await end_of(client, 200) == end


async def test_a_connection_ends_after_24_hours():
    """It has no node, whose own timers would make a day slow."""
    loop, hearing = asyncio.get_running_loop(), []
    began, ended = loop.time(), loop.create_future()
    socket = SimpleNamespace(
        take_over_pings=hearing.append,
        ping=lambda payload: loop.call_soon(hearing[0], payload),
        end=lambda code, _: ended.set_result(code),
    )
    rules = ConnectionRules(socket, limits_messages=True)
    assert (await asyncio.wait_for(ended, 90_000), round(loop.time() - began)) == (1001, 86_400)
    rules.stop()


@pytest.mark.parametrize(
    ("path", "is_enforced", "is_closed"), [("/ws", True, True), (API, True, False), ("/ws", False, False)]
)
async def test_pings_and_pongs_count_toward_the_message_limit_of_a_stream(path, is_enforced, is_closed):
    async with sandbox(is_enforced=is_enforced) as connected, connected(path) as client:
        for _ in range(3):
            await client.ping()
            await client.pong()
        assert await end_of(client, 5) == ((0, 1008, "Too many requests") if is_closed else None)


async def test_an_ip_ban_closes_websocket_api_connections_after_the_418_answer():
    async with sandbox() as connected, connected(API) as client, connected(API) as idle, connected("/ws") as stream:
        status = 200
        while status != 418:
            await client.send(json.dumps({"id": 1, "method": "depth", "params": {"symbol": "X", "limit": 5_000}}))
            status = json.loads(await client.recv())["status"]
        assert [await end_of(one, 5) for one in (client, idle, stream)] == [(0, 1008, "IP banned")] * 2 + [None]


async def test_a_listen_key_request_gets_410_gone():
    layer = new_layer()
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(layer), base_url="https://api.binance.us") as client:
        answers = [await client.request(method, "/api/v3/userDataStream") for method in ("POST", "PUT", "DELETE")]
    assert {(one.status_code, one.text[:6], len(one.content)) for one in answers} == {(410, "<html>", 136)}
    assert "POST api.binance.us/api/v3/userDataStream" in layer.unknown_requests
