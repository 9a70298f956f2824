"""Simulates a large venue's payments, while the references get lost in every way. The table keeps only 50 of them.

- No payment counts twice, unless no member could find it when a waiver was accepted.
- No command is called a duplicate unless this log has its payment.
- While a majority runs and one node has all references, every running node takes payments within `BACK_S`.
"""

import asyncio
import shutil
import sqlite3
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, cast

from raftbook.basics.file_names import HISTORY_NAME, REFERENCES_NAME
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import new_cluster_id
from raftbook.errors import InvalidCommandError, NotReadyError
from raftbook.extras.simulator.accident_checks import AccidentChecks
from raftbook.extras.simulator.accidents import result_of
from raftbook.extras.simulator.clients import hand_in
from raftbook.extras.simulator.ledger_workload import LedgerFlow
from raftbook.extras.simulator.life import DEFAULT_STEPS, LifeResult
from raftbook.extras.simulator.mix import NO_FOCUS, Focus, random_of
from raftbook.extras.simulator.workload import MONEY
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.history import SimulatedHistory
from raftbook.extras.simulator.world.machine import CLUSTER_NAME, Machine
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
from raftbook.extras.simulator.world.settings import ClusterSettings, founders_of
from raftbook.extras.simulator.world.surroundings import Surroundings
from raftbook.records.history.lookups import FindReferences, KnownReferences
from raftbook.serving.service.reference_search import prepare_waiver, to_search, with_searches
from raftbook.vocabulary.commands import Command, Deposit, WaiveReferences
from raftbook.vocabulary.events import Event, HoldEvent, TransferEvent, TransferListEvent
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import Number

BACK_S: Final = 8.0
STEPS_PER_FAULT: Final = 10
"""Each fault is followed by a wait for payments, so a run has fewer faults than other runs have steps."""
_PAUSE_S: Final = 0.1
_HANG_S: Final = 10.0

type Name = tuple[str, str]


class PaymentChecks(AccidentChecks):
    def __init__(self, cluster: Surroundings[Machine]) -> None:
        super().__init__(cluster)
        self.used_at: dict[Name, list[int]] = {}
        """The log indexes at which each reference has counted, in the log that runs now."""
        self.waived_at: dict[Name, int] = {}
        """For each reference that was lost everywhere, the log index before the waiver. It may count once more."""
        self._checked_index = 0

    def go_back(self, index: int) -> None:
        """Forgets what a restore has abandoned, or what the restored node will apply again."""
        self._checked_index = index
        self.used_at = {
            name: kept for name, all_ in self.used_at.items() if (kept := [at for at in all_ if at <= index])
        }

    def entry_applied(self, node: Machine, index: int, result: EntryResult) -> None:
        super().entry_applied(node, index, result)
        if index > self._checked_index:
            self._checked_index = index
            for execution in result:
                self._check_payment(index, execution.events)

    def _check_payment(self, index: int, events: tuple[Event, ...]) -> None:
        event = next((one for one in events if isinstance(one, TransferListEvent)), events[0] if events else None)
        if isinstance(event, TransferListEvent):
            name, is_use = (event.account, event.reference), True
        elif isinstance(event, TransferEvent):
            name, is_use = (event.list_account or event.account, event.reference), not event.captured
        elif isinstance(event, HoldEvent):
            name, is_use = (event.hold.account, event.hold.reference), event.hold.ended_at is None
        else:
            return
        if event.duplicate:
            require(name in self.used_at, f"a duplicate was never paid: {event}")
        elif is_use:
            earlier = self.used_at.setdefault(name, [])
            require(not earlier or earlier[-1] <= self.waived_at.get(name, 0), f"a payment counted twice: {event}")
            self.recoveries["a waived payment counts again"] += bool(earlier)
            earlier.append(index)


class PaymentFaults:
    """Keeps paying, and injects one fault after another."""

    def __init__(self, cluster: SimulatedCluster, checks: PaymentChecks, backup: Path) -> None:
        self._cluster, self._checks, self._random, self._backup = cluster, checks, cluster.random, backup
        self._flows = [LedgerFlow(random_of(cluster.seed, account), account) for account in ("ann", "bob")]
        self._probes = count()
        self._backed_up: tuple[SimulatedNode, dict[str, bytes]] | None = None
        self._older_rows: dict[SimulatedNode, list[tuple[int, bytes]]] = {}
        self.longest_wait_s = 0.0
        self.counts: Counter[str] = Counter()
        self.menu: dict[str, Callable[[SimulatedNode], bool | None]] = {
            "hang a history": lambda node: _history_of(node).hang(_HANG_S),
            "lose a history": lambda node: node.kill_history(loses_file=True),
            "lose all histories": self._lose_all_histories,
            "stale pages": self._make_pages_stale,
            "kill": self._kill,
            "replace all machines": self._replace_all,
            "restore": self._restore,
            "waive": self._waive,
        }

    def keep_paying(self) -> None:
        flow, now = self._random.choice(self._flows), self._cluster.scheduler.time_ns
        commands = [one for _ in range(4) if not isinstance(one := flow.command(now), WaiveReferences)]
        node = self._random.choice(self._nodes)
        self._start(node, self._submit, node, commands)
        self._cluster.scheduler.after(self._random.expovariate(1 / _PAUSE_S), self.keep_paying)

    def suffer(self, name: str) -> None:
        cluster, victim = self._cluster, self._random.choice(self._nodes)
        cluster.run_for(self._random.uniform(0.5, 3.0))
        self._keep_copies()
        cluster.run_for(self._random.uniform(0.5, 2.0))
        for node in self._nodes:  # Retention is short.
            node.run(partial(_history_of(node).trim, cluster.scheduler.time_ns - 10**8))
        cluster.run_for(0.1)
        cluster.note(f"{name}: {victim.machine}")
        if self.menu[name](victim) is not False:
            self.counts[name] += 1
        if name != "lose all histories" and (len(self._nodes) > 1 or name in ("restore", "waive")):
            self._require_payments(name)
        for node in self._nodes:
            if not node.is_running:
                node.start()
        self._wait_until_whole()

    # Payments.

    @property
    def _nodes(self) -> list[SimulatedNode]:
        return [*self._cluster.nodes.values()]

    def _start(self, node: SimulatedNode, work: Callable[..., Coroutine[Any, Any, None]], *arguments: object) -> None:
        node.run(lambda: asyncio.create_task(work(*arguments)))

    def _call[T](self, node: SimulatedNode, work: Callable[[], Awaitable[T]]) -> T | None:
        """Runs `work` in the node's process, and waits for it. Returns None if it is refused."""
        results: list[T | None] = []

        async def run() -> None:
            try:
                results.append(await work())
            except InvalidCommandError, NotReadyError:
                results.append(None)

        self._start(node, run)
        self._cluster.wait(lambda: bool(results), timeout_s=30.0)
        return results[0]

    async def _submit(self, node: SimulatedNode, commands: list[Command]) -> None:
        service = cast("Any", node.service)
        with suppress(NotReadyError):
            if places := to_search(service, commands):
                searched = dict(zip(places, await with_searches(service, [commands[at] for at in places]), strict=True))
                commands = [searched.get(at, command) for at, command in enumerate(commands)]
                found = any(getattr(one, "found_terms", None) for one in commands)
                self._checks.recoveries["a search finds a repeated payment"] += found
                self._checks.recoveries["a peer searches for a node"] += service.references.is_failing
            hand_in(node, commands)

    def _require_payments(self, after: str) -> None:
        cluster, used_at = self._cluster, self._checks.used_at
        began_at, probes = cluster.scheduler.now, {node: f"{next(self._probes)}" for node in cluster.running}
        while waiting := {node: name for node, name in probes.items() if ("probe", name) not in used_at}:
            late = ", ".join(node.machine for node in waiting)
            require(cluster.scheduler.now - began_at < BACK_S, f"{late} takes no payments after: {after}")
            for node, name in waiting.items():
                self._start(node, self._submit, node, [Deposit("probe", MONEY, Number(1, 0), name)])
            cluster.run_for(0.25)
        self.longest_wait_s = max(self.longest_wait_s, cluster.scheduler.now - began_at)

    def _is_whole(self, node: SimulatedNode) -> bool:
        """Whether the node has its vote and can read all references, so that no later fault finds hidden damage."""
        is_up = node.is_durably_trusted and node.service.ready and node.node_id in node.raft.voters
        if not is_up or self._found_at(node) is None:
            return False
        return self._call(node, lambda: node.service.references.missing(None, 2.0)) == ()

    def _found_at(self, node: SimulatedNode) -> set[Name] | None:
        """Searches the node's own index for every reference of the log."""
        names = sorted(self._checks.used_at)
        question = FindReferences(node.state.index, names, 0, node.service.log_time_now)
        known = self._call(node, lambda: node.service.references.ask(None, question, KnownReferences, 2.0))
        return None if known is None else {name for name, found in zip(names, known.found, strict=True) if found}

    def _wait_until_whole(self) -> None:
        """Waits until each node has all references again. If they are lost everywhere, the operator waives them."""
        deadline = self._cluster.scheduler.now + 60.0
        while not all(map(self._is_whole, self._nodes)):
            require(self._cluster.scheduler.now < deadline, "a node does not get the references back")
            self._waive(self._random.choice(self._nodes))
            self._cluster.run_for(0.5)

    # Faults.

    def _waive(self, node: SimulatedNode) -> bool:
        async def prepare() -> bool:
            await prepare_waiver(cast("Any", node.service))
            return True

        lost, index = {*self._checks.used_at}, node.state.index
        if not self._call(node, prepare):
            self._checks.recoveries["a waiver is refused"] += 1
            return False
        for one in self._nodes:
            lost -= self._found_at(one) or set()
        self._checks.waived_at |= dict.fromkeys(lost, index)
        self._checks.recoveries["a waiver is accepted"] += 1
        node.run(lambda: hand_in(node, [WaiveReferences()]))
        return True

    def _kill(self, node: SimulatedNode) -> None:
        node.kill()

    def _lose_all_histories(self, _: SimulatedNode) -> None:
        for node in self._nodes:
            node.kill_history(loses_file=True)

    def _replace_all(self, _: SimulatedNode) -> bool:
        if len(self._nodes) < 3:
            return False
        for node in self._nodes:
            self._wait_until_whole()
            node.kill()
            node.wipe()
            node.start()
            self._require_payments(f"{node.machine} is replaced")
        return True

    def _keep_copies(self) -> None:
        """Notes each index's rows for `_make_pages_stale`, and sometimes makes a backup."""
        for node in self._nodes:
            with closing(sqlite3.connect(Path(node.history_path()) / REFERENCES_NAME)) as index:
                self._older_rows[node] = index.execute("SELECT * FROM buckets WHERE number >= 0").fetchall()
        if self._backed_up is None or self._random.random() < 0.3:
            self._backed_up = (node := self._random.choice(self._nodes)), node.disk.contents()
            _copy_databases(Path(node.history_path()), self._backup)

    def _make_pages_stale(self, node: SimulatedNode) -> None:
        rows = self._older_rows[node]
        with closing(sqlite3.connect(Path(node.history_path()) / REFERENCES_NAME)) as index, index:
            index.executemany("REPLACE INTO buckets VALUES (?, ?)", self._random.sample(rows, 1 + len(rows) // 2))

    def _restore(self, _: SimulatedNode) -> None:
        """Starts one node from the backup, as its only voter. The others lose everything, and join it."""
        assert self._backed_up is not None
        restored, files = self._backed_up
        for node in self._nodes:
            node.kill()
            node.wipe()
        for name, data in files.items():
            restored.disk.put(name, data)
        shutil.copytree(self._backup, restored.history_path(), dirs_exist_ok=True)
        folder = StorageFolder(restored.disk, CLUSTER_NAME, restored.node_id, restored.wall_clock_ns())
        folder.begin_anew(new_cluster_id(self._random), (restored.node_id,))
        self._checks.go_back(folder.state.index)
        restored.start()
        self._cluster.wait(lambda: restored.service.ready)
        for node in self._cluster.others(restored):
            node.start()


def _history_of(node: SimulatedNode) -> SimulatedHistory:
    assert isinstance(node.service.history, SimulatedHistory)
    return node.service.history


def _copy_databases(source: Path, target: Path) -> None:
    for name in (HISTORY_NAME, REFERENCES_NAME):
        (target / name).unlink(missing_ok=True)
        with closing(sqlite3.connect(source / name)) as database, closing(sqlite3.connect(target / name)) as copy:
            database.backup(copy)


def live_with_payments(
    seed: int, *, steps: int = DEFAULT_STEPS, focus: Focus = NO_FOCUS, story: list[str] | None = None
) -> LifeResult:
    """Runs one simulation of payments, and appends its trace to `story`."""
    draw = random_of(seed, "settings")
    member_count = focus.member_count or draw.choice((3, 3, 3, 1))
    settings = ClusterSettings(
        member_count=member_count,
        founders=founders_of(member_count),
        snapshot_entries=draw.choice((10, 30)),
        closed_orders_kept=1,
        history_pause_s=draw.choice((0.01, 0.25)),
    )
    with (
        TemporaryDirectory(prefix="raftbook-simulation-") as backup,
        SimulatedCluster(seed=seed, settings=settings, checks=PaymentChecks) as cluster,
    ):
        cluster.story, checks = story, cluster.checks
        assert isinstance(checks, PaymentChecks)
        faults = PaymentFaults(cluster, checks, Path(backup))
        cluster.settle()
        faults.keep_paying()
        cluster.run_for(3.0)
        for name in draw.choices(focus.faults or [*faults.menu], k=max(1, steps // STEPS_PER_FAULT)):
            faults.suffer(name)
        return replace(
            result_of(seed, cluster, checks),
            recovery_s=faults.longest_wait_s,
            faults=faults.counts,
            recoveries=+checks.recoveries,
        )
