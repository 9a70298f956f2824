"""Benchmarks instances: servers that a participant runs locally. Does one keep up, and what do 100 cost a node?"""

import asyncio
import re
import time
from contextlib import AsyncExitStack, closing
from typing import Final

from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.extras.bench.kit.load import Load, run_load
from raftbook.extras.bench.kit.measurement import SYMBOL, Bench, BenchmarkFailedError, Measurement, milliseconds
from raftbook.extras.bench.kit.processes import DEADLINE_S, memory_bytes, nodes_of, three_nodes
from raftbook.instance.auditor import Auditor
from raftbook.instance.folder import InstanceFolder
from raftbook.serving.process.running import raise_descriptor_limit

HIGHEST: Final = Load("websocket", 6, 6, 1_000, is_binary=True)
STEADY: Final = Load("websocket", rate=300)
SLOW: Final = Load("websocket", rate=20)
"""The load with many instances. It is low because they all share one core, which would otherwise be the bottleneck."""
_SYMBOLS: Final = (SYMBOL, *(f"QUIET{number}" for number in range(19)))
COSTS: Final = (f"a client with {len(_SYMBOLS)} live books", "an instance")
_CONNECTIONS: Final = re.compile(r"^raftbook_open_connections (.+)$", re.MULTILINE)
_LOOK_AGAIN_S: Final = 0.01


def instance_steps(bench: Bench) -> dict[str, tuple[int, Load]]:
    """Maps each step's name to (number of instances, load). There is one instance per ten `Bench.subscribers`."""
    many = max(1, bench.subscribers // 10)
    return {
        "1 instance, the highest rate": (1, HIGHEST),
        "1 instance, 300 orders/s": (1, STEADY),
        f"{many} instances, 20 orders/s": (many, SLOW),
    }


async def measure_instances(bench: Bench) -> list[Measurement]:
    raise_descriptor_limit()
    how = (
        "Instances get the tape and its checkpoints from one follower of three nodes. They run in one "
        "process, without local clients. Catching up is the time from the last answer until all have the last entry"
    )
    measured = []
    for number, (name, (count, load)) in enumerate(instance_steps(bench).items()):
        bench.announce(name)
        with capture_logs():
            figures = await _measure(bench._replace(folder=bench.folder / f"instances-{number}"), count, load)
        measured.append(Measurement(name, how, figures, "instances", name))
    return measured


async def _measure(bench: Bench, count: int, load: Load) -> dict[str, float]:
    async with (
        three_nodes(bench.folder, max_connections_per_address=10 * count + 500) as cluster,
        AsyncExitStack() as stack,
    ):
        leader, source, other = await nodes_of(cluster)
        auditors = [await _start(stack, bench, f"http://{source.address}", number) for number in range(count)]
        await _until_confirmed(auditors)
        began_at, began_cpu_s = time.perf_counter(), time.process_time()
        result = await run_load(bench, load, [(leader.address, SYMBOL)], [source, other])
        ended_at, cpu_s = time.perf_counter(), time.process_time() - began_cpu_s
        async with RaftbookClient(f"http://{leader.address}") as client:
            last = (await client.node())["applied_index"]
        for reader in (auditor.tape_reader for auditor in auditors):
            await reader.reach(lambda reader=reader: reader.feed.index >= last, DEADLINE_S)  # type: ignore[misc]
        caught_up_at = time.perf_counter()
        await _until_confirmed(auditors)
        return {
            "orders_per_s": round(result.commands / result.elapsed_s),
            "catching_up_ms": milliseconds(caught_up_at - ended_at),
            "instances_without_a_gap": sum(not auditor.status()["unchecked"] for auditor in auditors),
            "each_instance_cpu": round(cpu_s / (ended_at - began_at) / count, 3),
            "sending_follower_cpu": round(result.usage[0]["cpu_s"] / result.elapsed_s, 2),
            "other_follower_cpu": round(result.usage[1]["cpu_s"] / result.elapsed_s, 2),
        }


async def measure_costs(bench: Bench) -> list[Measurement]:
    """Measures what each connected client or instance costs the nodes, by comparing with a run without any."""
    raise_descriptor_limit()
    how = (
        f"The growth at all three nodes together, divided by {bench.participants} participants. One book gets "
        f"{SLOW.rate:g} orders a second. The nodes have neither TLS nor keys"
    )
    measured: list[Measurement] = []
    for name in COSTS:
        bench.announce(name)
        with capture_logs():
            figures = await _cost(bench._replace(folder=bench.folder / f"cost-{len(measured)}"), name)
        measured.append(Measurement(name, how, figures))
    return measured


async def _cost(bench: Bench, name: str) -> dict[str, float]:
    async def usage() -> dict[str, float]:
        result = await run_load(bench, SLOW, [(nodes[0].address, SYMBOL)], nodes)
        async with cluster.http_client() as http:
            metrics = "".join([(await http.get(f"{url}/metrics")).text for url in cluster.urls.values()])
        return {
            "connections": sum(map(float, _CONNECTIONS.findall(metrics))),
            "cpu_each_second_ms": 1e3 * sum(one["cpu_s"] for one in result.usage) / result.elapsed_s,
            "memory_bytes": sum(memory_bytes(node.process_id) for node in nodes),
        }

    async with three_nodes(bench.folder, *_SYMBOLS) as cluster, AsyncExitStack() as stack:
        nodes = await nodes_of(cluster)
        before, url = await usage(), f"http://{nodes[1].address}"
        for number in range(bench.participants):
            if name == COSTS[1]:
                await _start(stack, bench, url, number)
            else:
                client = await stack.enter_async_context(RaftbookClient(url))
                for symbol in _SYMBOLS:
                    await stack.enter_async_context(client.local_book(symbol))
        growth = {figure: value - before[figure] for figure, value in (await usage()).items()}
    return {figure: round(value / bench.participants, 2) for figure, value in growth.items()}


async def _start(stack: AsyncExitStack, bench: Bench, url: str, number: int) -> Auditor:
    client = await stack.enter_async_context(RaftbookClient(url))
    auditor = Auditor(client, stack.enter_context(closing(InstanceFolder(bench.folder / f"instance-{number}"))))
    await auditor.read_voters()
    running = asyncio.create_task(auditor.run())
    stack.push_async_callback(asyncio.wait, [running])
    stack.callback(running.cancel)
    await auditor.tape_reader.reach(lambda: auditor.tape_reader.books is not None, DEADLINE_S)
    return auditor


async def _until_confirmed(auditors: list[Auditor]) -> None:
    give_up_at = time.monotonic() + DEADLINE_S
    for auditor in auditors:
        while auditor.stale_since is not None or auditor.status()["unconfirmed_blocks"]:
            if time.monotonic() > give_up_at:
                raise BenchmarkFailedError(f"an instance has not had its books confirmed: {auditor.status()}")
            await asyncio.sleep(_LOOK_AGAIN_S)
