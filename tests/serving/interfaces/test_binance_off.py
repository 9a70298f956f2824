"""A node whose Binance API is off says how to switch it on."""

import httpx2
import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from raftbook.serving.process.node_app import NodeApp
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import serve

SETTING = "[binance] enabled"


async def test_the_paths_of_binances_api_name_the_setting_and_other_paths_do_not():
    async with serve(NodeApp(MemoryNode(make_config()))) as url, httpx2.AsyncClient(base_url=url) as http:
        for method, path in (("GET", "/api/v3/ping"), ("POST", "/api/v3/order"), ("GET", "/sapi/v1/system/status")):
            answer = await http.request(method, path)
            assert (answer.status_code, SETTING in answer.json()["detail"]) == (404, True)
        for path in ("/ws-api/v3", "/ws/acme@trade", "/stream?streams=acme@trade"):
            with pytest.raises(InvalidStatus) as refused:
                await connect(url.replace("http", "ws") + path)
            assert SETTING.encode() in refused.value.response.body
        assert SETTING not in (await http.get("/nothing")).text
