"""A gateway trades only at the cluster that its map names."""

from contextlib import AsyncExitStack

import pytest
from msgspec.structs import replace

from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from raftbook.extras.shards.map_file import parse_gateway_file
from raftbook.extras.shards.shards import ShardUpstream
from raftbook.serving.process.node_app import NodeApp
from tests.support.gateway import GATEWAY, ShardNodes, serving
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener, serve, url_of

pytestmark = pytest.mark.system


async def test_a_cluster_with_another_name_gets_nothing_until_the_map_names_it():
    async with AsyncExitStack() as stack:
        text, nodes = GATEWAY, {}
        for shard, cluster, symbol in (("north", "north", "ACME"), ("south", "stray", "BETA")):
            url = url_of(listener := free_listener())
            config = make_config(url.removeprefix("http://"))
            nodes[shard] = MemoryNode(replace(config, cluster=replace(config.cluster, name=cluster)))
            await stack.enter_async_context(serve(NodeApp(nodes[shard]), listener))
            async with RaftbookClient(url) as direct:
                await direct.add_instrument({**ACME, "symbol": symbol})
            text += f'[[shards]]\nname = "{shard}"\nnodes = ["{url}"]\nsymbols = ["{symbol}"]\n'
        links = ShardNodes()
        links.connect = ShardUpstream.of_shard
        gateway, url = await stack.enter_async_context(serving(parse_gateway_file(text, file="map"), links))
        client = await stack.enter_async_context(RaftbookClient(url, account="ann"))
        taken, line = nodes["south"].taken, 'cluster = "stray"'

        async def follow():
            async for _ in client.feed("book", "BETA"):
                break

        for _ in ("over HTTP", "over a WebSocket"):
            assert (await client.buy("ACME", 1, price=1))["status"] == "accepted"
            for attempt in (lambda: client.buy("BETA", 1, price=1), lambda: client.book("BETA"), follow):
                with pytest.raises(ProblemError, match=f"add the line `{line}` to its"):
                    await attempt()
        assert nodes["south"].taken == taken

        gateway.take(parse_gateway_file(text + line, file="map").shard_map)
        async with RaftbookClient(url, account="ann") as later:
            assert (await later.buy("BETA", 1, price=1))["status"] == "accepted"
