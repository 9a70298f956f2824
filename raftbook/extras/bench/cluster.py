"""Benchmarks a three-node cluster. For comparison, sends the same orders as bytes to etcd and unmodified PySyncObj."""

import asyncio
import contextlib
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from itertools import chain, groupby, islice
from pathlib import Path
from typing import Any, Final, NamedTuple

import httpx2

from raftbook.basics.file_names import HISTORY_FOLDER
from raftbook.basics.listening import free_ports
from raftbook.client import RaftbookClient
from raftbook.errors import ConfigError
from raftbook.extras.bench.kit.load import Load, Result, run_load, run_round
from raftbook.extras.bench.kit.measurement import (
    SEED,
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    milliseconds,
    over_rounds,
    percentiles,
    resting_orders,
    with_ratios,
)
from raftbook.extras.bench.kit.processes import (
    DEADLINE_S,
    Node,
    fill,
    in_process,
    leader_of,
    memory_bytes,
    nodes_of,
    started,
    three_nodes,
    until_at_rest,
)
from raftbook.extras.bench.kit.stock_node import run_node
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.vocabulary import encode_command

PLACES: Final = ("the leader", "a follower", "all nodes", "observers")
VOTERS: Final = 3
OBSERVERS: Final = 2
"""The default number of observers, for loads whose orders enter at observers."""
STREAMS: Final = 9
LOADS: Final = {
    "one at a time over HTTP": Load("http"),
    "one at a time": Load("websocket"),
    "64 outstanding": Load("websocket", STREAMS, 64),
    "512 outstanding": Load("websocket", STREAMS, 512),
    "batches of 10": Load("http", 12, 12, 10),
    "batches of 100": Load("http", 12, 12, 100),
    "batches of 1,000": Load("http", 6, 6, 1_000),
}
LARGE_BOOK: Final = "512 outstanding with 50,000 resting orders"
RESTING_ORDERS: Final = 50_000
LASTING: Final = "a lasting run"
LONG_RUN: Final = 10
"""The duration of the long run, as a multiple of `Bench.seconds`. By default it takes 100 s."""
RESTARTS: Final = 3
"""After the long run, the cluster is restarted this many times by a kill, and as many times by a clean stop."""
TO_ETCD: Final = {"rate_to_etcd": ("orders_per_s", "etcd_orders_per_s"), "p50_to_etcd": ("p50_ms", "etcd_p50_ms")}
IN_ROUNDS: Final = ("orders_per_s", "p50_ms", "p99_ms", "leader_cpu_us_per_order", "follower_cpu_us_per_order")
"""The figures that a comparison with etcd reports for both systems."""
STOCK_SETTINGS: Final[dict[str, dict[str, Any]]] = {
    "at once": {"appendEntriesUseBatch": False},
    "every 5 ms": {"appendEntriesUseBatch": True, "appendEntriesPeriod": 0.005},
    "by default": {},
}
COMPARED: Final = {
    ("stock", "at once"): ("one at a time", "64 outstanding", "512 outstanding", "batches of 100"),
    ("stock", "every 5 ms"): ("one at a time", "512 outstanding", "batches of 100"),
    ("stock", "by default"): ("one at a time", "512 outstanding"),
    ("etcd", "at its leader"): ("one at a time", "64 outstanding", "512 outstanding"),
}
"""Maps (other system, its setting) to the names of the loads with which it is measured."""


class Scenario(NamedTuple):
    """A system and its load. `place` says which nodes get the orders. For PySyncObj, it is a key of STOCK_SETTINGS."""

    system: str
    place: str
    kind: str
    load: Load

    @property
    def name(self) -> str:
        names = {"raftbook": f"{self.kind} at {self.place}{self.suffix}", "etcd": f"etcd, {self.kind}"}
        return names.get(self.system, f"stock {self.place}, {self.kind}")

    @property
    def suffix(self) -> str:
        return ", binary" if self.load.is_binary else ""

    @property
    def group(self) -> str:
        return f"at {self.place}" if self.system == "raftbook" else f"{self.system}, {self.place}"


def choose_scenarios(against: Sequence[str], words: Sequence[str], rates: Sequence[int]) -> list[Scenario]:
    """Returns the scenarios that the options select. Raises ConfigError if there is nothing to measure or compare."""
    loads = {f"{rate:,} orders/s": Load("websocket", STREAMS, rate=rate) for rate in rates} or LOADS
    every = [Scenario("raftbook", place, kind, load) for place in PLACES for kind, load in loads.items()]
    every = [one for one in every if one.place == "the leader" or "HTTP" not in one.kind]
    if not rates:
        every += [one._replace(load=_in_binary(one.load)) for one in every if "HTTP" not in one.kind]
        every.sort(key=lambda one: PLACES.index(one.place))
        after_leader = sum(one.place == "the leader" for one in every)
        every.insert(after_leader, Scenario("raftbook", "the leader", LARGE_BOOK, LOADS["512 outstanding"]))
        every.append(Scenario("raftbook", "the leader", LASTING, LOADS["512 outstanding"]))
    for word in words:
        if not any(word.lower() in one.name.lower() for one in every):
            raise ConfigError(f"--scenario {word} matches none of: {'; '.join(one.name for one in every)}")
    chosen = [one for one in every if not words or any(word.lower() in one.name.lower() for word in words)]
    kinds = {one.kind for one in chosen}
    for (system, place), compared in COMPARED.items():
        if system in against:
            chosen += [Scenario(system, place, kind, LOADS[kind]) for kind in compared if kind in kinds]
    for system in against:
        if all(one.system != system for one in chosen):
            raise ConfigError(f"--against {system} cannot measure {', '.join(sorted(kinds))}; leave it out")
    if "etcd" in against and shutil.which("etcd") is None:
        raise BenchmarkFailedError("etcd is not installed; on Debian, run: apt-get install etcd-server")
    return chosen


def _in_binary(load: Load) -> Load:
    return load._replace(protocol="websocket", is_binary=True)


def count_cluster_steps(bench: Bench, scenarios: Sequence[Scenario]) -> int:
    return len(scenarios) + bench.rounds * len(_sides_with_etcd(scenarios))


async def measure_cluster(bench: Bench, scenarios: Sequence[Scenario], folder: Path) -> list[Measurement]:
    """Measures the scenarios. The long run and the comparison with etcd get new clusters."""
    measured = await _measure_loads(bench, [one for one in scenarios if one.kind != LASTING], folder)
    measured += [await measure_lasting(bench, folder / "lasting") for one in scenarios if one.kind == LASTING]
    return measured + await compare_with_etcd(bench, scenarios, folder / "rounds")


async def measure_lasting(bench: Bench, folder: Path, *, has_short_runs: bool = True) -> Measurement:
    """Measures a long run on one cluster, in rounds, and then times that cluster's restarts.

    For comparison, a short run on a new cluster precedes each round. Rates are computed over all rounds together, since
    a median would hide the rounds with snapshots.
    """
    name, round_s = f"{LASTING} at the leader", max(bench.round_s, LONG_RUN * bench.seconds / bench.rounds)
    bench.announce(name)

    async def load(cluster: LocalCluster, seconds: float) -> Result:
        nodes = await nodes_of(cluster)
        return await run_round(seconds, LOADS["512 outstanding"], [(nodes[0].address, SYMBOL)], nodes)

    began_at = time.perf_counter()
    async with three_nodes(folder / "long") as cluster:
        await _first_order(cluster)
        start_s = time.perf_counter() - began_at
        shorts, longs = [], []
        for number in range(bench.rounds):
            if has_short_runs:
                async with three_nodes(folder / f"short-{number}") as new:
                    shorts.append(await load(new, bench.round_s))
            longs.append(await load(cluster, round_s))
        sizes = _sizes(await nodes_of(cluster))
        logs = [cluster.log_path(node_id).read_bytes() for node_id in cluster.node_ids]
        sizes["snapshots"] = sum(log.count(b'"snapshot written"') for log in logs)
        restarts = await _restarts(cluster, min(RESTARTS, bench.rounds))
    times_s = [time_s for long in longs for time_s in long.times_s]
    figures = {"orders_per_s": round(_rate(*longs)), **percentiles(times_s)}
    rounds = [{"orders_per_s": round(_rate(long)), **percentiles(long.times_s)} for long in longs]
    how = (
        f"Three nodes get 512 outstanding orders in {bench.rounds} rounds. Each has {round_s:g} s of load, and lasts "
        "until all work is done. Then the nodes are killed and started, and then stopped and started. A start lasts "
        "until all nodes are ready and an order is accepted. The first start turns off `founding_wait_s`, which is 2 s "
        "by default"
    )
    ratios = {}
    if has_short_runs:
        ratios["rate_to_short_run"] = ("orders_per_s", "short_run_orders_per_s")
        figures["short_run_orders_per_s"] = round(_rate(*shorts))
        for of_round, short in zip(rounds, shorts, strict=True):
            of_round["short_run_orders_per_s"] = round(_rate(short))
        how += f". Before each round, three new nodes get the load for {bench.round_s:g} s"
    figures = with_ratios(figures, ratios) | {"orders": sum(long.commands for long in longs), **sizes}
    figures |= {"load_s": bench.rounds * round_s, "turn_s": round_s}
    figures |= {"start_s": round(start_s, 2), **restarts.figures}
    spread = {**over_rounds(name, how, rounds, ratios).spread, **restarts.spread}
    return Measurement(name, how, figures, LASTING, LASTING, times_s, spread, ratios)


def _sizes(nodes: Sequence[Node]) -> dict[str, float]:
    """Returns three sizes in MiB, each the largest among the nodes: memory, log with snapshots, history database."""
    folders = [node.log_folder for node in nodes if node.log_folder]
    of_history = [_bytes_in(folder / HISTORY_FOLDER) for folder in folders]
    others = [_bytes_in(folder) - size for folder, size in zip(folders, of_history, strict=True)]
    return {
        "node_memory_mib": round(max(memory_bytes(node.process_id, "VmHWM") for node in nodes) / 2**20),
        "log_and_snapshots_mib": round(max(others) / 2**20),
        "history_mib": round(max(of_history) / 2**20),
    }


def _bytes_in(folder: Path) -> int:
    size = 0
    for path in folder.rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # The node may have just replaced the file.
            size += path.stat().st_size
    return size


async def _restarts(cluster: LocalCluster, times: int) -> Measurement:
    """Times restarts. Kills come first, since a clean stop can leave a snapshot that speeds up every later start."""

    async def start() -> float:
        began_at = time.perf_counter()
        cluster.start()
        await _first_order(cluster)
        took_s = round(time.perf_counter() - began_at, 2)
        await until_at_rest(await nodes_of(cluster))
        return took_s

    rounds, stops_s = [], []
    for _ in range(times):
        cluster.kill(*cluster.node_ids)
        rounds.append({"restart_after_kill_s": await start()})
    for one in rounds:
        began_at = time.perf_counter()
        if any((codes := await cluster.terminate(timeout_s=2 * DEADLINE_S)).values()):
            raise BenchmarkFailedError(f"the nodes did not stop cleanly; their exit codes are {codes}")
        stops_s.append(round(time.perf_counter() - began_at, 2))
        one["restart_s"] = await start()
    measured = over_rounds("", "", rounds)
    return measured._replace(figures={**measured.figures, "first_stop_s": stops_s[0]})


async def _first_order(cluster: LocalCluster) -> None:
    order = {"op": "new", "symbol": SYMBOL, "account": "bench", "side": "buy", "price": "1", "quantity": "1"}
    async with RaftbookClient(cluster.url(await leader_of(cluster))) as client:
        [report] = await client.submit_once([order], wait_s=DEADLINE_S)
    if report["status"] != "accepted":
        raise BenchmarkFailedError(f"the first order after a start was not accepted: {report}")


def _rate(*results: Result) -> float:
    commands = sum(result.commands for result in results)
    if not commands:
        raise BenchmarkFailedError("nothing was answered during the measurement; try again with more --seconds")
    return commands / sum(result.elapsed_s for result in results)


def _sides_with_etcd(scenarios: Sequence[Scenario]) -> dict[Scenario, list[Scenario]]:
    """Maps each etcd scenario to the scenarios that send the same kind of load to raftbook's leader."""
    at_leader = [one for one in scenarios if (one.system, one.place) == ("raftbook", "the leader")]
    sides = {one: [own for own in at_leader if own.kind == one.kind] for one in scenarios if one.system == "etcd"}
    return {other: own for other, own in sides.items() if own}


async def compare_with_etcd(bench: Bench, scenarios: Sequence[Scenario], folder: Path) -> list[Measurement]:
    """Runs each load on raftbook and on etcd in turn, so that changes in the machine's speed affect both."""
    if not (sides := _sides_with_etcd(scenarios)):
        return []
    measured, how = [], f"raftbook and etcd alternate. {bench.about_rounds}. A ratio is that of two medians"
    for system in ("raftbook", "etcd"):
        (folder / system).mkdir(parents=True)
    run = partial(run_round, bench.round_s)
    async with (
        _raftbook(bench, folder / "raftbook", [*chain(*sides.values())], run) as run_own,
        _etcd(bench, folder / "etcd", (), run) as run_etcd,
    ):
        for other, own in sides.items():
            rounds: dict[Scenario, list[dict[str, float]]] = {one: [] for one in own}
            for number in range(bench.rounds):
                bench.announce(f"{other.kind}, beside etcd, round {number + 1}")
                ours = {one: _of_round(await run_own(one)) for one in own}
                theirs = {f"etcd_{name}": value for name, value in _of_round(await run_etcd(other)).items()}
                for one, figures in ours.items():
                    rounds[one].append(dict.fromkeys(TO_ETCD, 0.0) | figures | theirs)
            measured += [over_rounds(f"{one.name}, to etcd", how, found, TO_ETCD) for one, found in rounds.items()]
    return measured


def _of_round(result: Result) -> dict[str, float]:
    figures = _figures(result)
    found = {name: figures[name] for name in (*IN_ROUNDS, "log_bytes_per_order") if name in figures}
    return found | {"finishing_s": round(result.finishing_s, 2)}


async def _measure_loads(bench: Bench, scenarios: Sequence[Scenario], folder: Path) -> list[Measurement]:
    """Starts one cluster per system, and measures each of its loads in turn."""
    measured = []
    for system, alike in groupby(scenarios, key=lambda scenario: scenario.system):
        chosen = list(alike)
        start, how = SYSTEMS[system]
        (folder / system).mkdir(parents=True)
        async with start(bench, folder / system, chosen) as run:
            for one in chosen:
                bench.announce(one.name)
                result, load = await run(one), one.load
                sent = (
                    f"{load.rate:,} orders a second on schedule, each timed from when it was due"
                    if load.rate
                    else f"requests open at a time: {load.outstanding}, orders in each: {load.batch:,}"
                )
                figures, kind = _figures(result), one.kind + one.suffix
                measured.append(Measurement(one.name, f"{how}; {sent}", figures, one.group, kind, result.times_s))
    return measured


def _figures(result: Result) -> dict[str, float]:
    """Returns a load's figures. The follower and observer figures are those of the busiest such node."""
    leader, *followers = result.usage[:VOTERS]
    observers = result.usage[VOTERS:]
    orders, elapsed_s = max(1, result.commands), result.elapsed_s
    cpu_s = {
        "leader": leader["cpu_s"],
        "follower": max(follower["cpu_s"] for follower in followers),
        **({"observer": max(observer["cpu_s"] for observer in observers)} if observers else {}),
        **({"history": max(node["history_cpu_s"] for node in result.usage)} if "history_cpu_s" in leader else {}),
        "all_nodes": sum(node["cpu_s"] + node.get("history_cpu_s", 0) for node in result.usage),
    }
    figures = {"orders_per_s": round(result.commands / elapsed_s), **percentiles(result.times_s)}
    figures["refused_percent"] = round(100 * result.refused / orders, 1)
    figures["not_taken_percent"] = round(100 * result.busy / (orders + result.busy), 1)
    for name, used_s in cpu_s.items():
        figures[f"{name}_cpu_us_per_order"] = round(1e6 * used_s / orders, 1)
    cpu_s["load_generator"] = result.own_cpu_s
    for name in ("leader", "follower", "load_generator"):
        figures[f"{name}_cpu"] = round(cpu_s[name] / elapsed_s, 2)
    if "entry_submissions_count" in leader:
        syncs, entries = leader["log_sync_seconds_count"], leader["entry_submissions_count"]
        log_bytes = sum(size for name, size in leader.items() if name.startswith("log-"))
        figures |= {
            "log_bytes_per_order": round(log_bytes / max(1, leader["entry_submissions_sum"])),
            "fsyncs_per_s": round(syncs / leader["at_s"]),
            "fsync_mean_ms": milliseconds(leader["log_sync_seconds_sum"] / max(1, syncs)),
            "orders_per_entry": round(leader["entry_submissions_sum"] / max(1, entries), 1),
            "entries_per_fsync": round(entries / max(1, syncs), 2),
        }
    return figures


# ---------------------------------------------------------------- the systems

Run = Callable[[Scenario], Awaitable[Result]]
Send = Callable[[Load, Sequence[tuple[str, str]], Sequence[Node]], Awaitable[Result]]
"""A function that sends a load to its targets and measures it. The default is `_load_and_rest`."""


@contextlib.asynccontextmanager
async def _raftbook(
    bench: Bench, folder: Path, scenarios: Sequence[Scenario], send: Send | None = None
) -> AsyncIterator[Run]:
    """Runs a raftbook cluster with one symbol per scenario, and yields a function that measures a scenario.

    The limit on unanswered orders allows for a stall of 20 s at a fixed rate. Observers are started on first use.
    """
    symbols = [f"BENCH{number}" for number in range(len(scenarios))]
    due = 20 * max(scenario.load.rate for scenario in scenarios) // STREAMS
    async with three_nodes(folder, *symbols, max_outstanding_per_connection=max(1_000, due)) as cluster:

        async def run(scenario: Scenario) -> Result:
            nodes = await nodes_of(cluster)
            wanted = bench.observers or (OBSERVERS if scenario.place == "observers" else 0)
            while len(nodes) < VOTERS + wanted:
                await cluster.join()
                nodes = await nodes_of(cluster)
            entered = {
                "the leader": nodes[:1],
                "a follower": nodes[1:2],
                "all nodes": nodes,
                "observers": nodes[VOTERS:],
            }[scenario.place]
            symbol = symbols[scenarios.index(scenario)]
            if scenario.kind == LARGE_BOOK:
                orders = islice(resting_orders(), RESTING_ORDERS)
                await fill(f"http://{nodes[0].address}", (order._replace(symbol=symbol) for order in orders))
            targets = [(node.address, symbol) for node in entered]
            return await (send or partial(_load_and_rest, bench))(scenario.load, targets, nodes)

        yield run


async def _load_and_rest(bench: Bench, load: Load, targets: Sequence[tuple[str, str]], nodes: Sequence[Node]) -> Result:
    """Runs a load and waits until the nodes are idle, so that the next load does not pay for leftover work."""
    result = await run_load(bench, load, targets, nodes)
    await until_at_rest(nodes)
    return result


@contextlib.asynccontextmanager
async def _etcd(
    bench: Bench, folder: Path, _scenarios: Sequence[Scenario], send: Send | None = None
) -> AsyncIterator[Run]:
    ports = free_ports(6)
    peers, clients = [f"http://127.0.0.1:{port}" for port in ports[:3]], [f"127.0.0.1:{port}" for port in ports[3:]]
    cluster = ",".join(f"{number}={peer}" for number, peer in enumerate(peers))
    async with contextlib.AsyncExitStack() as stack:
        nodes = []
        for number, (peer, client) in enumerate(zip(peers, clients, strict=True)):
            urls = (
                f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --listen-client-urls=http://{client}"
            )
            command = f"etcd --name={number} {urls} --advertise-client-urls=http://{client} --initial-cluster={cluster}"
            node = started(*command.split(), f"--data-dir={folder / str(number)}", log=folder / f"{number}.log")
            nodes.append(Node(await stack.enter_async_context(node)))

        async def run(scenario: Scenario) -> Result:
            leader = await _etcd_leader(clients)
            load = scenario.load._replace(protocol="grpc")
            return await (send or partial(_load_and_rest, bench))(
                load, [(clients[leader], "")], [nodes[leader], *nodes[:leader], *nodes[leader + 1 :]]
            )

        yield run


async def _etcd_leader(addresses: Sequence[str]) -> int:
    async with asyncio.timeout(DEADLINE_S), httpx2.AsyncClient(trust_env=False) as client:
        while True:
            for number, address in enumerate(addresses):
                with contextlib.suppress(httpx2.HTTPError):
                    answer = await client.post(f"http://{address}/v3/maintenance/status", json={})
                    status = answer.raise_for_status().json()
                    if status["header"]["member_id"] == status.get("leader"):
                        return number
            await asyncio.sleep(0.1)


@contextlib.asynccontextmanager
async def _stock(bench: Bench, folder: Path, _scenarios: Sequence[Scenario]) -> AsyncIterator[Run]:
    """Runs the original PySyncObj, with a new cluster for each load."""
    payload = [encode_command(command) for command in islice(OrderFlow(SEED), 5_000)]

    async def run(scenario: Scenario) -> Result:
        addresses, batch = [f"127.0.0.1:{port}" for port in free_ports(3)], scenario.load.batch
        plan = {
            "addresses": addresses,
            "folder": folder,
            "settings": STOCK_SETTINGS[scenario.place],
            "batches": [payload[at : at + batch] for at in range(0, len(payload), batch)],
            "outstanding": scenario.load.outstanding,
            "warm_up_s": bench.warm_up_s,
            "seconds": bench.seconds,
        }
        nodes = [asyncio.create_task(in_process(run_node, address, plan)) for address in addresses]
        leading, others = await asyncio.wait(nodes, return_when=asyncio.FIRST_COMPLETED)
        for node in others:
            node.cancel()
        await asyncio.wait(others)
        return Result(**leading.pop().result())

    yield run


SYSTEMS: Final[dict[str, tuple[Callable[..., AbstractAsyncContextManager[Run]], str]]] = {
    "raftbook": (_raftbook, "Three nodes on loopback with fsync, which answer an order after its execution"),
    "stock": (
        _stock,
        "Three nodes of PySyncObj on loopback, without sync, which get the same orders as bytes within the leader",
    ),
    "etcd": (_etcd, "Three nodes of etcd on loopback with fsync, which store the same orders as bytes over gRPC"),
}
