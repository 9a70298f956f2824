"""Measures what payments cost one node as their references pile up. Linux only. It needs 2 GB of disk.

python tools/payments_at_scale.py [MILLIONS]    5 by default, which takes some ten minutes

A client sends transfers with random references among 10,000 accounts. Each stretch ends when the index of references
has caught up. Processor time and memory are those of all the node's processes.
"""

# ruff: noqa: T201
import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from raftbook.client import RaftbookClient
from raftbook.extras.bench.kit.measurement import Bench, Measurement
from raftbook.extras.local_cluster.local_cluster import LocalCluster

ACCOUNTS = [f"user-{number}" for number in range(10_000)]
Command = dict[str, object]
draw = Random(1)  # noqa: S311 (it makes no secret)


def leg() -> Command:
    return {"op": "transfer", "asset": "USD", "amount": "1.25", "to_account": draw.choice(ACCOUNTS)}


def named() -> Command:
    return {"account": draw.choice(ACCOUNTS), "reference": draw.randbytes(16).hex(), "valid_for_s": 60}


def transfer() -> list[Command]:
    return [leg() | named()]


def hold_and_capture() -> list[Command]:
    name = named()
    return [leg() | name | {"op": "hold"}, name | {"op": "capture"}]


def list_of_ten() -> list[Command]:
    return [named() | {"op": "transfer_list", "legs": [leg() for _ in range(10)]}]


def processes(process_id: int) -> Iterator[Path]:
    yield (folder := Path(f"/proc/{process_id}"))
    for file in folder.glob("task/*/children"):
        for child in file.read_text().split():
            yield from processes(int(child))


def processor_s(node: int) -> float:
    ticks = [one.joinpath("stat").read_text().rpartition(")")[2].split()[11:15] for one in processes(node)]
    return sum(int(count) for counts in ticks for count in counts) / os.sysconf("SC_CLK_TCK")


def memory_mib(node: int) -> int:
    texts = [one.joinpath("smaps_rollup").read_text() for one in processes(node)]
    return sum(int(text.partition("Pss:")[2].split()[0]) for text in texts) >> 10


async def stretch(client: RaftbookClient, node: int, make: Callable[[], list[Command]], count: int) -> str:
    """Runs so many payments, and waits until the node is idle."""
    began_s, used_s = time.monotonic(), processor_s(node)
    async for _, report in client.pipeline(command for _ in range(count) for command in make()):
        assert report["status"] == "accepted", report
    await client.transfers(limit=1)
    before_s = 0.0
    while (now_s := processor_s(node)) > before_s + 0.05:
        before_s, took_s = now_s, time.monotonic() - began_s
        await asyncio.sleep(1.5)
    cost_us = (now_s - used_s) / count * 1e6
    return f"{make.__name__}: {count / took_s:,.0f} a second, {cost_us:.0f} µs each, {memory_mib(node)} MiB"


@asynccontextmanager
async def funded_node(folder: Path) -> AsyncIterator[tuple[RaftbookClient, int, Path]]:
    """Yields a client, the node's process id, and the folder of its history."""
    with LocalCluster(folder, node_count=1) as cluster:
        cluster.start()
        await cluster.wait_for_ready("n1", deadline_s=60)
        async with RaftbookClient(cluster.url("n1"), timeout_s=60) as client:
            await client.add_asset("USD", 2)
            deposit = {"op": "deposit", "asset": "USD", "amount": 10**9, "reference": "first"}
            async for _ in client.pipeline({**deposit, "account": account} for account in ACCOUNTS):
                pass
            yield client, cluster.process_id("n1"), cluster.data_folder("n1") / "history"


def bytes_for_each(history: Path, count: int) -> dict[str, float]:
    sizes = {
        name: [file.stat().st_size for file in history.glob(f"{name}.sqlite")] for name in ("history", "references")
    }
    return {f"{name}_bytes": sum(found) / count for name, found in sizes.items()}


async def measure_disk(bench: Bench) -> list[Measurement]:
    """The part of `make figures`."""
    async with funded_node(bench.folder) as (client, node, history):
        await stretch(client, node, transfer, bench.trades)
        how = f"{bench.trades:,} transfers with random references of 32 characters"
        return [Measurement("a transfer", how, bytes_for_each(history, bench.trades + len(ACCOUNTS)))]


async def measure(folder: Path, millions: int) -> None:
    async with funded_node(folder) as (client, node, history):
        done = 0
        for end in (300_000, 500_000, *range(1_000_000, millions * 1_000_000 + 1, 1_000_000)):
            print(f"up to {end:,}, {await stretch(client, node, transfer, end - done)}", flush=True)
            done = end
        print(bytes_for_each(history, done))
        for make in (transfer, hold_and_capture, list_of_ten):
            print(await stretch(client, node, make, 100_000), flush=True)


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        asyncio.run(measure(Path(temporary), int(sys.argv[1]) if sys.argv[1:] else 5))
