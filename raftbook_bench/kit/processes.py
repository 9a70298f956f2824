"""Processes that benchmarks start and watch."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from multiprocessing.pool import AsyncResult
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

import msgspec
import uvloop

from raftbook.basics.child_processes import spawning, with_import_path
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import BinanceConfig, FixConfig, LimitsConfig
from raftbook.engine import Command
from raftbook.trials.processes.local_cluster import ACME, LocalCluster, free_ports
from raftbook.vocabulary.commands import AddAsset, Deposit
from raftbook.vocabulary.types import Number

DEADLINE_S: Final = 60.0

ResultT = TypeVar("ResultT")


async def in_process(function: Callable[..., Coroutine[Any, Any, ResultT]], *arguments: object) -> ResultT:
    """Runs a coroutine in a process of its own, so that it shares no interpreter with what it measures."""
    with spawning() as new, new.Pool(1, signal.signal, (signal.SIGINT, signal.SIG_IGN)) as pool:
        result: AsyncResult[ResultT] = pool.apply_async(_run, (function, arguments))
        while not result.ready():
            await asyncio.sleep(0.01)
        return result.get()


def _run(function: Callable[..., Coroutine[Any, Any, ResultT]], arguments: Sequence[object]) -> ResultT:
    return uvloop.run(function(*arguments))


@contextlib.asynccontextmanager
async def started(*command: str, log: Path) -> AsyncIterator[int]:
    """The process id of a program, which ends with the block."""
    # Variables for raftbook and etcd would override our options.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("RAFTBOOK_", "ETCD_"))}
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            *command, env=with_import_path(environment), stdout=output, stderr=output, start_new_session=True
        )
    try:
        yield process.pid
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


def cpu_seconds(process_id: int) -> float:
    """Processor time of a process, in user and system mode (`man 3 clock_getcpuclockid`)."""
    return time.clock_gettime(~process_id << 3 | 2)


def history_cpu_seconds(node_process_id: int) -> float:
    """Processor time of a node's history, which is its oldest child. Later ones write snapshots."""
    children = Path(f"/proc/{node_process_id}/task/{node_process_id}/children").read_text().split()
    return cpu_seconds(int(children[0])) if children else 0.0


def memory_bytes(process_id: int, field: str = "VmRSS") -> int:
    """Resident memory of a process; with VmHWM the most that it had (`man 5 proc_pid_status`)."""
    status = Path(f"/proc/{process_id}/status").read_text()
    return 1024 * int(status.partition(f"{field}:")[2].split(maxsplit=1)[0])


def three_nodes(folder: Path, *symbols: str, **limits: int) -> AbstractAsyncContextManager[LocalCluster]:
    """A cluster with fsync. At the end, all nodes must have the same state."""
    instruments = [ACME._replace(symbol=symbol) for symbol in symbols or ("ACME",)]
    return _running(LocalCluster(folder, name="bench", instruments=instruments, limits=LimitsConfig(**limits)))


def one_node(folder: Path) -> AbstractAsyncContextManager[LocalCluster]:
    return _running(LocalCluster(folder, name="bench", node_count=1))


def spot_market(
    folder: Path, symbol: str, accounts: Sequence[str], *, has_fix: bool = False
) -> AbstractAsyncContextManager[LocalCluster]:
    """The same with orders that are backed by money, which `accounts` have. Binance's clients can trade there."""
    cluster = LocalCluster(
        folder,
        name="bench",
        assets=[AddAsset("COIN", 0), AddAsset("USD", 2)],
        instruments=[ACME._replace(symbol=symbol, base_asset="COIN", quote_asset="USD")],
        deposits=[
            Deposit(account, asset, Number(10**12, 0), asset) for account in accounts for asset in ("COIN", "USD")
        ],
    )
    cluster.config = msgspec.structs.replace(cluster.config, binance=BinanceConfig(enabled=True))
    if has_fix:
        cluster.enable_fix()
    return _running(cluster)


def fix_market(folder: Path, *symbols: str) -> AbstractAsyncContextManager[LocalCluster]:
    """As `three_nodes`. FIX clients can trade there."""
    cluster = LocalCluster(folder, name="bench", instruments=[ACME._replace(symbol=symbol) for symbol in symbols])
    nodes, replace = cluster.config.nodes, msgspec.structs.replace
    ports = free_ports(len(nodes), besides={address.port for node in nodes for address in (node.peer, node.api)})
    nodes = tuple(replace(node, fix_address=f"127.0.0.1:{port}") for node, port in zip(nodes, ports, strict=True))
    cluster.config = replace(cluster.config, nodes=nodes, fix=FixConfig(enabled=True))
    return _running(cluster)


@contextlib.asynccontextmanager
async def _running(cluster: LocalCluster) -> AsyncIterator[LocalCluster]:
    with cluster:
        cluster.start()
        yield cluster
        await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
        await cluster.terminate()


class Node(NamedTuple):
    """A process under load. A raftbook node also has figures of its log."""

    process_id: int
    address: str = ""
    log_folder: Path | None = None
    fix_address: str = ""


async def nodes_of(cluster: LocalCluster) -> list[Node]:
    """All nodes, the leader first."""
    leader = await leader_of(cluster)
    return [
        Node(cluster.process_id(node.id), node.api_address, cluster.data_folder(node.id), node.fix_address or "")
        for node in map(cluster.config.node, sorted(cluster.node_ids, key=lambda node_id: node_id != leader))
    ]


async def fill(url: str, commands: Iterable[Command]) -> str:
    """Has a node execute the commands. Returns the origin of their submissions."""
    async with RaftbookClient(url) as client:
        return [str(report["origin"]) async for _, report in client.pipeline(commands)][-1]


async def leader_of(cluster: LocalCluster) -> str:
    """The leader, once all nodes are ready and follow the same one."""

    def found(statuses: dict[str, dict[str, Any] | None]) -> str | None:
        leaders = {status["leader"] if status and status["ready"] else None for status in statuses.values()}
        return leaders.pop() if len(leaders) == 1 else None

    return await cluster.wait_until(found, deadline_s=15 * DEADLINE_S, awaited="all nodes to be ready")
