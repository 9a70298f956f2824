"""A search in the history ends when its client is gone."""

import asyncio
import json
from urllib.parse import urlsplit

import pytest
from websockets.asyncio.client import connect

from raftbook.formats.json import command_from_json, dumps
from tests.support.memory_node import MemoryNode
from tests.support.money import MONEY
from tests.support.raw_http import everything_from
from tests.support.server import serve, with_binance
from tests.support.waiting import until


class SlowNode(MemoryNode):
    """Its history answers when `may_answer` is set."""

    def __init__(self) -> None:
        super().__init__()
        for document in MONEY:
            self.execute(command_from_json(dumps(document)))
        self.may_answer = asyncio.Event()
        self.searches = 0
        ask = self.history.ask

        async def ask_slowly(question, kind, *, timeout_s):
            self.searches += 1
            try:
                await self.may_answer.wait()
            finally:
                self.searches -= 1
            return await ask(question, kind, timeout_s=timeout_s)

        self.history.ask = ask_slowly


@pytest.fixture(autouse=True)
def probes_at_once(monkeypatch):
    monkeypatch.setattr("raftbook.serving.server.http_protocol.PROBE_S", 0.01)


async def searching(node: SlowNode, url: str, path: str):
    reader, writer = await asyncio.open_connection(urlsplit(url).hostname, urlsplit(url).port)
    writer.write(f"GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
    await until(lambda: node.searches)
    return reader, writer


@pytest.mark.real_loop
@pytest.mark.parametrize("path", ["/v1/trades", "/api/v3/klines?symbol=SPOT&interval=1m"])
async def test_a_client_that_closes_its_connection_ends_its_search(path):
    node = SlowNode()
    async with serve(with_binance(node)) as url:
        _, writer = await searching(node, url, path)
        writer.close()
        await until(lambda: not node.searches)


@pytest.mark.real_loop
async def test_a_client_that_half_closes_its_connection_still_gets_its_answer():
    node = SlowNode()
    async with serve(with_binance(node)) as url:
        reader, writer = await searching(node, url, "/v1/trades")
        writer.write_eof()
        heard = await reader.readexactly(3)
        node.may_answer.set()
        heard += await everything_from(reader)
        writer.close()
    assert heard.startswith(b"HTTP/1.1 200 OK\r\n")
    assert heard.endswith(b"\r\n\r\n[]")


async def test_closing_a_websocket_cancels_its_searches():
    node = SlowNode()
    async with serve(with_binance(node)) as url:
        async with connect(f"{url.replace('http', 'ws')}/ws-api/v3") as connection:
            await connection.send(json.dumps({"method": "klines", "params": {"symbol": "SPOT", "interval": "1m"}}))
            await until(lambda: node.searches)
        await until(lambda: not node.searches)
