"""Measures the Python client's own cost per order, for each way of sending."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import islice
from typing import Final

from raftbook.client import RaftbookClient
from raftbook.client.sending.sender import DEFAULT_WAIT_S
from raftbook.client.sending.session import MAX_OUTSTANDING
from raftbook.client.values.arguments import as_document
from raftbook.extras.bench.kit.load import PREFIX
from raftbook.extras.bench.kit.measurement import SEED, Bench, Measurement
from raftbook.extras.bench.kit.processes import leader_of, three_nodes
from raftbook.extras.simulator.workload import OrderFlow

Orders = Sequence[Mapping[str, object]]


async def _over_http(client: RaftbookClient, orders: Orders) -> None:
    for order in orders:
        await client.submit_once([order], wait_s=DEFAULT_WAIT_S)


async def _submit(client: RaftbookClient, orders: Orders) -> None:
    for order in orders:
        await client.submit(order)


async def _session(client: RaftbookClient, orders: Orders) -> None:
    async with client.session() as session:
        for first in range(0, len(orders), MAX_OUTSTANDING):
            await asyncio.gather(*map(session.send, orders[first : first + MAX_OUTSTANDING]))


async def _pipeline(client: RaftbookClient, orders: Orders) -> None:
    async for _ in client.pipeline(orders):
        pass


WAYS: Final[dict[str, tuple[Callable[[RaftbookClient, Orders], Awaitable[None]], int, str]]] = {
    "one at a time over HTTP": (_over_http, 20, "`submit_once`"),
    "one at a time, binary": (_submit, 50, "`submit`"),
    "session": (_session, 2_000, f"`Session.send`, {MAX_OUTSTANDING} at a time; binary if compiled"),
    "pipeline": (_pipeline, 2_000, "`pipeline`, over HTTP"),
}
"""Maps the name of each way of sending to (function, orders per round, description of the client call)."""


async def measure_client(bench: Bench) -> list[Measurement]:
    """Measures each way of sending. The ways alternate, so that the machine's load affects them equally."""
    flow = map(as_document, OrderFlow(SEED, client_order_id_prefix=PREFIX.decode()))
    cpu_s, elapsed_s, rounds = dict.fromkeys(WAYS, 0.0), dict.fromkeys(WAYS, 0.0), 0
    async with (
        three_nodes(bench.folder / "client") as cluster,
        RaftbookClient(cluster.url(await leader_of(cluster))) as client,
    ):
        bench.announce("the Python client")
        await _submit(client, list(islice(flow, 10)))
        while sum(elapsed_s.values()) < bench.seconds:
            rounds += 1
            for name, (send, count, _) in WAYS.items():
                orders = list(islice(flow, count))
                began_at, cpu_began_at = time.perf_counter(), time.thread_time()
                await send(client, orders)
                cpu_s[name] += time.thread_time() - cpu_began_at
                elapsed_s[name] += time.perf_counter() - began_at
    costs_s = {name: cpu_s[name] / (rounds * count) for name, (_, count, _) in WAYS.items()}
    return [
        Measurement(
            name,
            f"{called}, at the leader of three nodes with fsync",
            {
                "client_cpu_us_per_order": round(1e6 * costs_s[name], 1),
                "client_cpu_to_http": round(costs_s[name] / next(iter(costs_s.values())), 3),
                "orders_per_s": round(rounds * count / elapsed_s[name]),
            },
        )
        for name, (_, count, called) in WAYS.items()
    ]
