"""Measures recovery times: after the loss of a leader, after restarts, and for a node that must catch up."""

import asyncio
import contextlib
import json
import math
import time
import uuid
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from itertools import count, islice, pairwise
from typing import Any, Final, NamedTuple

from raftbook.basics.garbage_collector import tune_garbage_collector
from raftbook.client import RaftbookClient
from raftbook.cluster.offline import StoredNode
from raftbook.engine import Command
from raftbook.extras.bench.kit.measurement import (
    SEED,
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    milliseconds,
    percentiles,
    resting_orders,
)
from raftbook.extras.bench.kit.processes import DEADLINE_S, cpu_seconds, fill, leader_of, memory_bytes, three_nodes
from raftbook.extras.local_cluster.interfaces import HttpInterface
from raftbook.extras.local_cluster.ledger import Ledger
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.extras.local_cluster.log_check import check_logs, read_log
from raftbook.extras.simulator.workload import OrderFlow

CLIENTS: Final = 6
BATCH: Final = 10
PATIENCE_S: Final = 15.0
"""A command counts as failed if it has no definite answer after this time."""
COUNTED_AS: Final = {"definite": "answered", "refused": "refused", "unknown": "in doubt"}
SNAPSHOT_S: Final = 1_800.0


class Batch(NamedTuple):
    """When a batch was first sent, last sent and answered, in seconds."""

    began_at: float
    sent_at: float
    answered_at: float


class Clients:
    """Clients that trade at all nodes in turn, and repeat a batch until each of its commands has a definite answer.

    `commands` counts commands by outcome: "answered", "failed", "refused", or "in doubt" (sent, but not answered).
    """

    def __init__(self, cluster: LocalCluster, node_ids: Sequence[str], ledger: Ledger) -> None:
        self.batches: list[Batch] = []
        self.commands: Counter[str] = Counter()
        self._interface, self._node_ids = HttpInterface(cluster, ledger, busy_timeout_s=0), node_ids
        self._is_ending = False

    @contextlib.asynccontextmanager
    async def trading(self) -> AsyncIterator[None]:
        """Runs the clients during the block, and then waits for all answers."""
        async with self._interface, asyncio.TaskGroup() as tasks:
            for number in range(CLIENTS):
                tasks.create_task(self._trade(number))
            try:
                yield
            finally:
                self._is_ending = True

    async def wait_for(self, batches: int) -> None:
        until = len(self.batches) + batches
        async with asyncio.timeout(2 * PATIENCE_S):
            while len(self.batches) < until:
                await asyncio.sleep(0.005)

    def times_s(self, start: float, end: float) -> list[float]:
        """Returns the latencies of the batches that were answered between `start` and `end`."""
        return [batch.answered_at - batch.began_at for batch in self.batches if start <= batch.answered_at < end]

    async def _trade(self, number: int) -> None:
        name, node_numbers = uuid.uuid4().hex[:8], count(number)
        flow = OrderFlow(SEED + number, accounts=[f"{name}-a", f"{name}-b"], client_order_id_prefix=f"{name}-")
        while not self._is_ending:
            records, began_at = self._interface.ledger.add(islice(flow, BATCH)), time.monotonic()
            while records and time.monotonic() < began_at + PATIENCE_S:
                attempts = await self._interface.send(self._node_ids[next(node_numbers) % len(self._node_ids)], records)
                self.commands.update(COUNTED_AS[attempt.outcome] for attempt in attempts)
                if not (records := [record for record in records if not record.is_settled]):
                    self.batches.append(Batch(began_at, attempts[0].sent_at, time.monotonic()))
                await asyncio.sleep(0.02)
            self.commands["failed"] += len(records)


class Recovery:
    """The recovery benchmarks, run in order on one cluster. Each returns figures; its docstring is its description."""

    def __init__(self, bench: Bench, cluster: LocalCluster) -> None:
        self._bench, self._cluster, self._ledger = bench, cluster, Ledger()
        self._absent = ""

    def _clients(self) -> Clients:
        return Clients(self._cluster, [one for one in self._cluster.node_ids if one != self._absent], self._ledger)

    async def failover_under_load(self) -> dict[str, float]:
        """The leader gets SIGKILL while 6 clients trade at all nodes. Time until a newly sent order is answered"""
        clients, times_s = self._clients(), []
        async with clients.trading():
            for _ in range(self._bench.repetitions):
                leader = await leader_of(self._cluster)
                await clients.wait_for(10 * CLIENTS)
                killed_at = time.monotonic()
                await asyncio.to_thread(self._cluster.kill, leader)
                while not (later := [one.answered_at for one in clients.batches[-500:] if one.sent_at > killed_at]):
                    await clients.wait_for(1)
                times_s.append(min(later) - killed_at)
                await clients.wait_for(10 * CLIENTS)
                self._cluster.start(leader)
        return {
            **percentiles(times_s),
            "min_ms": milliseconds(min(times_s)),
            "repetitions": self._bench.repetitions,
            "commands_answered": clients.commands["answered"],
            "commands_resubmitted": clients.commands["in doubt"],
            "commands_failed": clients.commands["failed"],
        }

    async def rolling_restart(self) -> dict[str, float]:
        """Each node in turn gets SIGTERM and restarts while 6 clients trade. Answers are checked against the logs"""
        clients, absences_s, gaps_s = self._clients(), [], []
        async with clients.trading():
            for node_id in self._cluster.node_ids * math.ceil(self._bench.repetitions / 5):
                await leader_of(self._cluster)
                await clients.wait_for(10 * CLIENTS)
                began_at, first = time.monotonic(), len(clients.batches) - 1
                await self._cluster.terminate(node_id)
                self._cluster.start(node_id)
                await leader_of(self._cluster)
                absences_s.append(time.monotonic() - began_at)
                await clients.wait_for(CLIENTS)
                gaps_s += [later.answered_at - one.answered_at for one, later in pairwise(clients.batches[first:])]
        index, digest = await self._cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
        logs = {node_id: read_log(self._cluster.data_folder(node_id)) for node_id in self._cluster.node_ids}
        if problems := check_logs(logs, dict.fromkeys(logs, digest), index, self._ledger).problems:
            raise BenchmarkFailedError(f"the logs contradict the answers: {'; '.join(problems)}")
        return {
            "commands_answered": clients.commands["answered"],
            "commands_failed": clients.commands["failed"],
            "commands_in_doubt": clients.commands["in doubt"],
            "commands_refused_and_sent_elsewhere": clients.commands["refused"],
            "longest_gap_between_answers_ms": milliseconds(max(gaps_s)),
            "longest_absence_of_a_node_ms": milliseconds(max(absences_s)),
            "restarts": len(absences_s),
        }

    async def leader_killed(self) -> dict[str, float]:
        """SIGKILL to the leader of an idle cluster. Time until another node has executed an order sent right then"""
        return await self._fail_over(self._cluster.kill, self._cluster.start)

    async def leader_hangs(self) -> dict[str, float]:
        """An idle leader gets SIGSTOP, so connections stay open as in a power loss. Time until an order is executed"""
        return await self._fail_over(self._cluster.pause, self._cluster.resume)

    async def _fail_over(self, strike: Callable[[str], None], bring_back: Callable[[str], None]) -> dict[str, float]:
        times_s = []
        order = {"op": "new", "symbol": SYMBOL, "account": "bench", "side": "buy", "price": "1", "quantity": "1"}
        for repetition in range(self._bench.repetitions):
            leader = await leader_of(self._cluster)
            survivors = [url for node_id, url in self._cluster.urls.items() if node_id != leader]
            async with RaftbookClient(survivors) as client:
                node = client.at(survivors[repetition % 2])
                await node.submit_once([order], wait_s=DEADLINE_S)
                struck_at = time.perf_counter()
                strike(leader)
                [report] = await node.submit_once([order], wait_s=DEADLINE_S)
                times_s.append(time.perf_counter() - struck_at)
            bring_back(leader)
            if report["status"] != "accepted":
                raise BenchmarkFailedError(f"an order was not executed after the leader was lost: {report}")
        return {**percentiles(times_s), "min_ms": milliseconds(min(times_s)), "repetitions": self._bench.repetitions}

    async def catching_up_from_the_log(self) -> dict[str, float]:
        """A node starts after many commands were executed without it. Time until it has applied them all from the
        leader's log, while clients trade at the other two nodes
        """
        await self._leave_behind(OrderFlow(SEED))
        return await self._come_back()

    async def replay(self) -> dict[str, float]:
        """The log of a stopped node is read, checked and executed by the state machine, without a snapshot"""
        index, digest = await self._cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
        self._cluster.kill(*self._cluster.node_ids)  # A clean stop could leave a snapshot for the next step.
        tune_garbage_collector()  # As a node does.
        began_at, cpu_began_at = time.perf_counter(), time.thread_time()
        with StoredNode.open(self._cluster.data_folder("n1")) as node:
            read_s, read_cpu_s = time.perf_counter() - began_at, time.thread_time() - cpu_began_at
            replay = node.replay(index, after=0)
            is_equal = replay.finish().chain_digest.hex() == digest
        elapsed_s, cpu_s = time.perf_counter() - began_at, time.thread_time() - cpu_began_at
        if not is_equal:
            raise BenchmarkFailedError("the replay of a log has another digest than its node")
        return {
            "commands_per_s": round(replay.command_count / elapsed_s),
            "commands_per_cpu_s": round(replay.command_count / cpu_s),
            "read_cpu_us_per_command": round(1e6 * read_cpu_s / replay.command_count, 2),
            "commands": replay.command_count,
            "entries": index,
            "read_ms": milliseconds(read_s),
            "apply_ms": milliseconds(elapsed_s - read_s),
        }

    async def restart(self) -> dict[str, float]:
        """All nodes restart from a long log, without a snapshot. Time until all have applied it and are ready"""
        began_at = time.perf_counter()
        self._cluster.start()
        await leader_of(self._cluster)
        return {"ready_ms": milliseconds(time.perf_counter() - began_at)}

    async def snapshot(self) -> dict[str, float]:
        """Two nodes write a snapshot of many resting orders while clients trade. They log their own stalls"""
        await self._leave_behind(resting_orders())
        leader = await self._cluster.wait_for_leader(deadline_s=DEADLINE_S)
        others = [node_id for node_id in self._cluster.node_ids if node_id != self._absent]
        filled_index = max(status["applied_index"] for status in (await self._statuses()).values())
        clients, written = self._clients(), dict[str, dict[str, float]]()
        async with asyncio.timeout(SNAPSHOT_S), clients.trading():
            while len(written) < len(others):
                await clients.wait_for(1)
                events = {node_id: self._logged(node_id, "snapshot written") for node_id in others}
                written = {
                    one: found[-1] for one, found in events.items() if found and found[-1]["index"] >= filled_index
                }
        (follower,) = written.keys() - {leader}
        return {
            "leader_longest_stall_ms": written[leader]["longest_stall_ms"],
            "follower_longest_stall_ms": written[follower]["longest_stall_ms"],
            "fork_cpu_ms": max(event["fork_cpu_ms"] for event in written.values()),
            "child_took_s": max(event["took_s"] for event in written.values()),
            "size_bytes": written[leader]["size_bytes"],
            **percentiles(clients.times_s(0, math.inf), "clients_"),
        }

    async def catching_up_by_snapshot(self) -> dict[str, float]:
        """A node catches up from the leader's snapshot, since the log it needs is deleted. Time until it is ready"""
        before = sum(len(self._logged(node_id, "peer_disconnected")) for node_id in self._cluster.node_ids)
        figures = await self._come_back()
        after = sum(len(self._logged(node_id, "peer_disconnected")) for node_id in self._cluster.node_ids)
        return {**figures, "connections_lost": after - before}

    async def restore(self) -> dict[str, float]:
        """One node starts from a snapshot of many resting orders, without the others. Time until it answers"""
        orders, absent = self._bench.backlog, self._absent
        await self._cluster.terminate()
        began_at = time.perf_counter()
        self._cluster.start(absent)
        await self._cluster.wait_until(
            lambda statuses: statuses[absent], deadline_s=SNAPSHOT_S, awaited="a node to answer"
        )
        took_s, process_id = time.perf_counter() - began_at, self._cluster.process_id(absent)
        cpu_s, peak_bytes = cpu_seconds(process_id), memory_bytes(process_id, "VmHWM")
        self._cluster.start(*(node_id for node_id in self._cluster.node_ids if node_id != absent))
        return {
            "orders": orders,
            "restore_ms": milliseconds(took_s),
            "restore_cpu_s": round(cpu_s, 2),
            "restore_cpu_us_per_order": round(1e6 * cpu_s / orders, 2),
            "peak_memory_mb": round(peak_bytes / 2**20),
        }

    async def _leave_behind(self, commands: Iterable[Command]) -> None:
        """Stops a follower, and has the others execute `backlog` commands."""
        leader = await leader_of(self._cluster)
        self._absent = next(node_id for node_id in self._cluster.node_ids if node_id != leader)
        await self._cluster.terminate(self._absent)
        await fill(self._cluster.url(leader), islice(commands, self._bench.backlog))

    async def _come_back(self) -> dict[str, float]:
        """Restarts the stopped follower while clients trade at the other nodes, and measures its catching up."""
        clients, absent = self._clients(), self._absent
        async with clients.trading():
            await clients.wait_for(10 * CLIENTS)
            began_at = time.monotonic()
            await asyncio.sleep(self._bench.seconds)
            started_at = time.monotonic()
            self._cluster.start(absent)
            await leader_of(self._cluster)
            ended_at = time.monotonic()
        before_s, meanwhile_s = clients.times_s(began_at, started_at), clients.times_s(started_at, ended_at)
        stalls_ms = {node_id: status["longest_stall_ms"] for node_id, status in (await self._statuses()).items()}
        return {
            "commands_behind": self._bench.backlog,
            "caught_up_s": round(ended_at - started_at, 3),
            "its_longest_stall_ms": stalls_ms.pop(absent),
            "others_longest_stall_ms": max(stalls_ms.values()),
            "others_orders_per_s_before": round(BATCH * len(before_s) / (started_at - began_at)),
            "others_orders_per_s_meanwhile": round(BATCH * len(meanwhile_s) / (ended_at - started_at)),
            **percentiles(before_s, "others_before_"),
            **percentiles(meanwhile_s, "others_meanwhile_"),
        }

    async def _statuses(self) -> dict[str, dict[str, Any]]:
        async with self._cluster.http_client() as client:
            return {node_id: status for node_id, status in (await self._cluster.statuses(client)).items() if status}

    def _logged(self, node_id: str, event: str) -> list[dict[str, Any]]:
        with self._cluster.log_path(node_id).open("rb") as file:
            return [json.loads(line) for line in file if f'"{event}"'.encode() in line and line.endswith(b"}\n")]


Step = Callable[[Recovery], Awaitable[dict[str, float]]]
STEPS: Final[dict[str, Step]] = {
    "failover under load": Recovery.failover_under_load,
    "rolling restart under load": Recovery.rolling_restart,
    "failover, leader killed": Recovery.leader_killed,
    "failover, leader hangs": Recovery.leader_hangs,
    "catching up from the log": Recovery.catching_up_from_the_log,
    "replay of a log": Recovery.replay,
    "restart of all nodes": Recovery.restart,
    "snapshot of a large book": Recovery.snapshot,
    "catching up by snapshot": Recovery.catching_up_by_snapshot,
    "restore of a snapshot": Recovery.restore,
}
WITH_SNAPSHOTS: Final = 3
"""The number of final steps that need snapshots. The earlier steps run on a cluster that keeps its whole log."""


async def measure_recovery(bench: Bench, names: Collection[str] = STEPS) -> list[Measurement]:
    measured, steps = [], list(STEPS.items())
    for entries, some in ((1 << 40, steps[:-WITH_SNAPSHOTS]), (max(50, bench.backlog // 500), steps[-WITH_SNAPSHOTS:])):
        limits = {"snapshot_entries": entries, "log_retain_entries": entries // 4}
        async with three_nodes(bench.folder / f"recovery-{len(some)}", **limits) as cluster:
            recovery = Recovery(bench, cluster)
            for name, step in (one for one in some if one[0] in names):
                bench.announce(name)
                figures = await step(recovery)
                spread = {"p50_ms": (figures["min_ms"], figures["max_ms"])} if "min_ms" in figures else {}
                measured.append(Measurement(name, " ".join((step.__doc__ or "").split()), figures, spread=spread))
    return measured
