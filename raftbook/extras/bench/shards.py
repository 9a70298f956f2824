"""Compares the CPU cost per order of one shard and of two, with and without a gateway.

The first shard has both symbols and the second has one of them, so the same orders can load one shard or two.
It measures CPU time and not throughput, so the result holds on a machine that is too small for six nodes.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from raftbook.basics.child_processes import module_command
from raftbook.basics.listening import free_ports
from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError
from raftbook.extras.bench.kit.load import Load, Result, run_round
from raftbook.extras.bench.kit.measurement import Bench, Measurement, over_rounds, percentiles
from raftbook.extras.bench.kit.processes import DEADLINE_S, Node, nodes_of, started, three_nodes

SYMBOLS: Final = ("BENCH0", "BENCH1")
LOAD: Final = Load("websocket", connections=2, rate=1_000, is_resting=True)
"""The load for all setups. It is light enough for two cores that run six nodes and a gateway."""


class Way(NamedTuple):
    shards: int
    has_gateway: bool

    @property
    def name(self) -> str:
        shards = "one shard" if self.shards == 1 else "two shards"
        return f"{shards}, through a gateway" if self.has_gateway else f"{shards}, at their leaders"


WAYS: Final = (Way(1, False), Way(2, False), Way(1, True), Way(2, True))


async def measure_shards(bench: Bench) -> list[Measurement]:
    results: dict[Way, list[Result]] = {way: [] for way in WAYS}
    async with contextlib.AsyncExitStack() as stack:
        shards = []
        for name, symbols in (("shard-1", SYMBOLS), ("shard-2", SYMBOLS[1:])):
            cluster = await stack.enter_async_context(three_nodes(bench.folder / name, *symbols))
            shards.append(await nodes_of(cluster))
        gateways = [await stack.enter_async_context(_gateway(bench.folder, shards[:count])) for count in (1, 2)]
        for number in range(bench.rounds):
            for way in WAYS:
                bench.announce(f"{way.name}, round {number + 1}")
                used, gateway = shards[: way.shards], gateways[way.shards - 1]
                entered = [gateway.address] if way.has_gateway else [leader.address for leader, *_ in used]
                targets = [(entered[at % len(entered)], symbol) for at, symbol in enumerate(SYMBOLS)]
                processes = [Node(one.process_id) for one in (*chain(*used), *[gateway] * way.has_gateway)]
                results[way].append(await run_round(bench.round_s, LOAD, targets, processes))
    how = (
        f"{LOAD.rate:,} new orders a second for two symbols, each over its own WebSocket. Processor time of the three "
        f"nodes of each shard, with fsync, divided by the number of all orders. {bench.about_rounds}"
    )
    return [over_rounds(way.name, how, [_figures(way, one) for one in found]) for way, found in results.items()]


def _figures(way: Way, result: Result) -> dict[str, float]:
    """Returns the rate, latencies and CPU times per order. Given enough cores, the busiest node would cap the rate."""
    orders = result.commands
    cpu_us = [1e6 * process["cpu_s"] / orders for process in result.usage]
    nodes_us, leaders_us = sum(cpu_us[: 3 * way.shards]), cpu_us[: 3 * way.shards : 3]
    figures = {
        "leader_cpu_us_per_order_of_its_shard": sum(leaders_us),
        "follower_cpu_us_per_order_of_its_shard": (nodes_us - sum(leaders_us)) / 2,
        "all_nodes_cpu_us_per_order": nodes_us,
        "busiest_node_cpu_us_per_order_of_all": max(leaders_us),
        "load_generator_cpu_us_per_order": 1e6 * result.own_cpu_s / orders,
    }
    if way.has_gateway:
        figures["gateway_cpu_us_per_order"] = cpu_us[-1]
    return {
        "orders_per_s": round(orders / result.elapsed_s),
        **percentiles(result.times_s),
        **{name: round(value, 1) for name, value in figures.items()},
    }


@contextlib.asynccontextmanager
async def _gateway(folder: Path, shards: Sequence[Sequence[Node]]) -> AsyncIterator[Node]:
    """Runs a gateway for one shard with both symbols, or for two with one each."""
    symbols = [SYMBOLS] if len(shards) == 1 else [SYMBOLS[:1], SYMBOLS[1:]]
    lines = ["[gateway]", f'name = "bench-{len(shards)}"']
    for number, (leader, *_) in enumerate(shards):
        lines += ["[[shards]]", f'name = "shard-{number + 1}"', f'nodes = ["http://{leader.address}"]']
        lines += [f"symbols = {list(symbols[number])}", 'cluster = "bench"']
    path, address = folder / f"gateway-{len(shards)}.toml", f"127.0.0.1:{free_ports(1)[0]}"
    path.write_text("\n".join(lines))
    command = (*module_command("cli"), "gateway", "start", "--shards", str(path), "--listen", address)
    async with started(*command, log=path.with_suffix(".log")) as process_id:
        async with asyncio.timeout(DEADLINE_S), RaftbookClient(f"http://{address}") as client:
            while True:
                with contextlib.suppress(RaftbookError):
                    await client.get("/readyz")
                    break
                await asyncio.sleep(0.05)
        yield Node(process_id, address)
