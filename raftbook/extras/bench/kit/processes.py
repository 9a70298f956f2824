"""Processes that benchmarks start and watch."""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from multiprocessing.pool import AsyncResult
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
import uvloop

from raftbook.basics.child_processes import spawning, with_import_path
from raftbook.basics.listening import free_ports
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import BinanceConfig, FixConfig, LimitsConfig
from raftbook.engine import Command
from raftbook.extras.bench.kit.measurement import BenchmarkFailedError
from raftbook.extras.local_cluster.local_cluster import ACME, LocalCluster
from raftbook.vocabulary.commands import AddAsset, Deposit
from raftbook.vocabulary.types import Number

DEADLINE_S: Final = 60.0
_LOOK_S: Final = 0.04
_REST_S: Final = 0.4
"""The longest time that a node takes to begin a snapshot that is due."""
_IDLE_CORES: Final = 0.25
"""Below this processor usage, a cluster counts as idle. Its heartbeats take less."""


async def in_process[ResultT](function: Callable[..., Coroutine[Any, Any, ResultT]], *arguments: object) -> ResultT:
    """Runs a coroutine in a process of its own, so that it shares no interpreter with what it measures."""
    with spawning() as new, new.Pool(1, signal.signal, (signal.SIGINT, signal.SIG_IGN)) as pool:
        result: AsyncResult[ResultT] = pool.apply_async(_run, (function, arguments))
        while not result.ready():
            await asyncio.sleep(0.01)
        return result.get()


def _run[ResultT](function: Callable[..., Coroutine[Any, Any, ResultT]], arguments: Sequence[object]) -> ResultT:
    return uvloop.run(function(*arguments))


@contextlib.asynccontextmanager
async def started(*command: str, log: Path) -> AsyncIterator[int]:
    """Runs a program until the block ends, and yields its process id."""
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
    """Returns the CPU time of a node's history database process: its oldest child. Later children write snapshots."""
    children = _children(node_process_id)
    return cpu_seconds(children[0]) if children else 0.0


def _children(process_id: int) -> list[int]:
    return [*map(int, Path(f"/proc/{process_id}/task/{process_id}/children").read_text().split())]


def memory_bytes(process_id: int, field: str = "VmRSS") -> int:
    """Resident memory of a process; with VmHWM, its peak (`man 5 proc_pid_status`)."""
    status = Path(f"/proc/{process_id}/status").read_text()
    return 1024 * int(status.partition(f"{field}:")[2].split(maxsplit=1)[0])


def three_nodes(folder: Path, *symbols: str, **limits: int) -> AbstractAsyncContextManager[LocalCluster]:
    """Runs a three-node cluster with fsync. On exit, checks that all nodes have the same state."""
    instruments = [ACME._replace(symbol=symbol) for symbol in symbols or ("ACME",)]
    return _running(LocalCluster(folder, name="bench", instruments=instruments, limits=LimitsConfig(**limits)))


def one_node(folder: Path) -> AbstractAsyncContextManager[LocalCluster]:
    return _running(LocalCluster(folder, name="bench", node_count=1))


def spot_market(
    folder: Path, symbol: str, accounts: Sequence[str], *, has_fix: bool = False
) -> AbstractAsyncContextManager[LocalCluster]:
    """Runs a three-node cluster with one spot instrument, funded `accounts`, and the Binance API enabled."""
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
    """Runs a three-node cluster with these symbols, and the FIX acceptor enabled."""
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
    """A process under load. `log_folder` is set only for a raftbook node, and enables the figures about its log."""

    process_id: int
    address: str = ""
    log_folder: Path | None = None
    fix_address: str = ""


async def nodes_of(cluster: LocalCluster) -> list[Node]:
    """Waits for a leader, and returns all nodes, the leader first."""
    leader = await leader_of(cluster)
    return [
        Node(cluster.process_id(node.id), node.api_address, cluster.data_folder(node.id), node.fix_address or "")
        for node in map(cluster.config.node, sorted(cluster.node_ids, key=lambda node_id: node_id != leader))
    ]


async def until_at_rest(nodes: Sequence[Node]) -> float:
    """Waits until the nodes and their child processes are idle. Returns the `perf_counter` time when work ended.

    The children (history database, snapshot writer) have a low priority, so they fall behind under load.
    """
    try:
        async with asyncio.timeout(5 * DEADLINE_S):
            await asyncio.gather(*(_until_in_history(node) for node in nodes if node.log_folder))
            worked_at = time.perf_counter()
            used_s, working = _activity(nodes)
            while time.perf_counter() < worked_at + _REST_S:
                before_s, were_working, before_at = used_s, working, time.perf_counter()
                await asyncio.sleep(_LOOK_S)
                used_s, working = _activity(nodes)
                added_s = sum(time_s - before_s.get(process_id, 0) for process_id, time_s in used_s.items())
                if working & were_working or added_s > _IDLE_CORES * (time.perf_counter() - before_at):
                    worked_at = time.perf_counter()
            return worked_at
    except TimeoutError:
        raise BenchmarkFailedError("the nodes still work long after the load; is the machine overloaded?") from None


async def _until_in_history(node: Node) -> None:
    """Waits until the node's history database has caught up with the log. Only then does it answer this query."""
    while True:
        reader, writer = await asyncio.open_connection(*node.address.rsplit(":", 1))
        with contextlib.closing(writer):
            writer.write(b"GET /v1/history?consistency=linearizable HTTP/1.1\r\nhost: localhost\r\n\r\n")
            answer = await reader.read(600)
        if answer.startswith(b"HTTP/1.1 200"):
            return
        if not answer.startswith((b"HTTP/1.1 503", b"HTTP/1.1 504")):
            raise BenchmarkFailedError(f"a node answered {answer!r}")
        await asyncio.sleep(_LOOK_S)


def _activity(nodes: Sequence[Node]) -> tuple[dict[int, float], set[int]]:
    """Returns ({pid: CPU seconds} for the nodes and their children, pids of the children that are not sleeping)."""
    used_s, working = {node.process_id: cpu_seconds(node.process_id) for node in nodes}, set()
    for child in (child for node in nodes for child in _children(node.process_id)):
        with contextlib.suppress(OSError):  # The child has just exited.
            used_s[child] = cpu_seconds(child)
            if Path(f"/proc/{child}/stat").read_text().rpartition(") ")[2][0] in "RD":
                working.add(child)
    return used_s, working


async def fill(url: str, commands: Iterable[Command]) -> str:
    """Submits the commands at a node, and waits for their execution. Returns the `origin` of the last report."""
    async with RaftbookClient(url) as client:
        return [str(report["origin"]) async for _, report in client.pipeline(commands)][-1]


async def leader_of(cluster: LocalCluster) -> str:
    """Waits until all nodes are ready and agree on the leader, and returns its id."""

    def found(statuses: dict[str, dict[str, Any] | None]) -> str | None:
        leaders = {status["leader"] if status and status["ready"] else None for status in statuses.values()}
        return leaders.pop() if len(leaders) == 1 else None

    return await cluster.wait_until(found, deadline_s=15 * DEADLINE_S, awaited="all nodes to be ready")
