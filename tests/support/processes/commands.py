"""Runs commands against real nodes, and reads their orders and logs."""

import asyncio
import json

from raftbook import RaftbookClient
from tests.support.waiting import until
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S, SystemCluster


def order(name: str, side: str = "buy", price: str = "1.00") -> dict[str, object]:
    fields = {"symbol": "ACME", "account": side, "client_order_id": name, "side": side, "price": price}
    return {"op": "new", "quantity": "1", **fields}


async def run(cluster: SystemCluster, *arguments: str, node_id: str | None = None):
    """Runs the command, with the configuration of that node."""
    where = () if node_id is None else ("--config", str(cluster.config_path(node_id)), "--id", node_id)
    return await asyncio.to_thread(raftbook, *arguments, *where, "-o", "json", folder=cluster.folder)


async def done(cluster: SystemCluster, *arguments: str, node_id: str | None = None):
    result = await run(cluster, *arguments, node_id=node_id)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


async def open_orders(url: str, **options) -> list[str]:
    async with RaftbookClient(url, **options) as client:
        return [found["client_order_id"] for found in await client.orders(account="buy", consistency="linearizable")]


async def wait_for_log(cluster: SystemCluster, node_id: str, words: str) -> None:
    log = cluster.log_path(node_id)
    await until(lambda: words in log.read_text(), f"{words!r} in the log of {node_id}", deadline_s=DEADLINE_S)


ORDER = {"op": "new", "symbol": "ACME", "account": "alice", "side": "buy", "price": "1", "quantity": "1"}
