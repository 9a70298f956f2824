"""A running client learns of new nodes without polling."""

import asyncio
from contextlib import nullcontext

import pytest

from raftbook.client.transport.membership import LEARN_AGAIN_S
from raftbook.formats.json import command_from_fields
from tests.client.commands import new

NODE = {"op": "add_node", "node_id": "n3", "peer_address": "127.0.0.1:7103", "api_address": "127.0.0.1:8103"}
URL = "http://127.0.0.1:8103"


def requests_of(client):
    fetch, paths = client._connection.http._fetch, []
    client._connection.http._fetch = lambda url, request: paths.append(request.url.path) or fetch(url, request)
    return paths


@pytest.fixture
def add_node(nodes):
    return lambda: nodes.service.execute(command_from_fields("add_node", NODE))


@pytest.mark.parametrize("part", ["reads", "orders", "session", "book"])
async def test_each_part_of_a_client_notices_a_new_node_with_one_request(client, add_node, part):
    async with {"session": client.session(), "book": client.local_book("ACME")}.get(part, nullcontext()):
        await client.submit(new("a"))
        await client.submit(new("b"))  # This opens the WebSocket for orders.
        paths = requests_of(client)
        add_node()
        for _ in range(60):
            await (client.assets() if part == "reads" else asyncio.sleep(0))
            await asyncio.sleep(1)
    assert (URL in client.urls, paths.count("/v1/cluster")) == (True, 1)


async def test_the_clients_of_a_crowded_node_ask_later(client, nodes, add_node):
    async with client.session():
        client._connection.http.crowded.add(nodes.first)
        add_node()
        await asyncio.sleep(LEARN_AGAIN_S[0])
        assert URL not in client.urls
        await asyncio.sleep(LEARN_AGAIN_S[1])
        assert URL in client.urls
