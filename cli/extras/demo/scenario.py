"""Runs a market on real local nodes for a limited time, and then checks their logs."""

import asyncio
import contextlib
import itertools
import math
import re
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, NamedTuple

import httpx2

from cli.display.errors import tell
from cli.extras.demo.partition import ACCOUNTS, Partition, cut_and_heal
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import TRIAL_HISTORY, LimitsConfig
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.local_cluster.interfaces import HttpInterface, InstanceInterface
from raftbook.extras.local_cluster.ledger import Ledger
from raftbook.extras.local_cluster.local_cluster import LocalCluster, funded_market
from raftbook.extras.local_cluster.log_check import LogCheck, check_logs, read_log
from raftbook.extras.local_cluster.peer_network import PeerNetwork
from raftbook.extras.local_cluster.recorded_flow import read_commands
from raftbook.extras.local_cluster.traders import Trader
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.notary.receipts import check_receipt
from raftbook.vocabulary.commands import AddInstrument, Command, NewOrder
from raftbook.vocabulary.types import Number

NODES: Final = 3
TRADERS_PER_NODE: Final = 2
INSTANCE: Final = "instance"
"""The name of the process and folder of the demo's "instance": a participant's own replica of the books."""
AT_INSTANCE: Final = NODES * TRADERS_PER_NODE
"""The index of the trader who sends orders through the participant's instance instead of a node."""
START_DEADLINE_S: Final = 60.0
RETURN_DEADLINE_S: Final = 60.0
DOWN_S: Final = 1.0
"""How long a killed node stays down once there is another leader."""
ANSWER_S: Final = 10.0
REFRESH_S: Final = 0.5
BOOK_DEPTH: Final = 5
RESERVE_BYTES: Final = 1 << 20
"""The disk space that each node sets aside for a full disk. It is small, since a failed demo keeps its files."""


def money_market() -> dict[str, Any]:
    """Returns the arguments of LocalCluster for a market in which all traders have play money."""
    return funded_market(itertools.chain(ACCOUNTS, *map(accounts_of, range(AT_INSTANCE + 1))))


def accounts_of(trader: int) -> list[str]:
    return [f"trader-{trader}-{name}" for name in "abcd"]


class Failover(NamedTuple):
    """The times of one failover, in monotonic seconds."""

    killed: str
    successor: str
    killed_at: float
    back_at: float


@dataclass
class Run:
    """The state of a running demo. `phase` names its current step."""

    cluster: LocalCluster
    network: PeerNetwork
    ledger: Ledger
    started_at: float = field(default_factory=time.monotonic)
    phase: str = "starting three nodes"
    traders: list[Trader] = field(default_factory=list)
    failovers: list[Failover] = field(default_factory=list)
    partition: Partition | None = None
    statuses: Mapping[str, dict[str, Any] | None] = field(default_factory=dict)
    book: dict[str, Any] | None = None
    recent_rate: float = 0.0
    """Commands per second, answered since the last refresh."""

    @property
    def symbol(self) -> str:
        """The symbol whose book the demo displays."""
        return self.cluster.config.instruments[0].symbol

    def interface(self) -> HttpInterface:
        return HttpInterface(self.cluster, self.ledger, collects=True, timeout_s=ANSWER_S)

    def add_traders(
        self, at_nodes: HttpInterface, at_instance: HttpInterface, seed: int, commands_per_s: float
    ) -> None:
        """Adds traders for each node, and one for the participant's instance. They share the rate `commands_per_s`."""
        homes = [(at_nodes, node_id) for node_id in self.cluster.node_ids for _ in range(TRADERS_PER_NODE)]
        homes.append((at_instance, INSTANCE))
        for number, (interface, home) in enumerate(homes):
            flow = OrderFlow(seed + number, (self.symbol,), accounts_of(number), client_order_id_prefix=f"{number}-")
            self.traders.append(Trader(interface, home, flow, commands_per_s / len(homes)))

    async def cut_leader_off(self) -> None:
        def say(phase: str) -> None:
            self.phase = phase

        async with HttpInterface(self.cluster, self.ledger, timeout_s=ANSWER_S) as interface:
            self.partition = await cut_and_heal(self.network, interface, self.symbol, say)

    async def fail_over(self, *, in_order: bool = False) -> None:
        """Kills the leader. Returns when another node leads, and the killed node is back and has caught up.

        With `in_order`, all traders first switch to other nodes, so that no command has to be resent.
        """
        cluster = self.cluster
        leader = await cluster.wait_for_leader(deadline_s=START_DEADLINE_S)
        if in_order:
            await asyncio.gather(*(trader.leave(leader) for trader in self.traders))
        self.phase = f"leader {leader} is killed"
        killed_at = time.monotonic()
        await asyncio.to_thread(cluster.kill, leader)
        successor = await cluster.wait_for_leader(deadline_s=START_DEADLINE_S, other_than=leader)
        self.phase = f"{successor} leads, {leader} is down"
        await asyncio.sleep(DOWN_S)
        cluster.start(leader)
        self.phase = f"{successor} leads, {leader} starts again"
        await cluster.wait_for_ready(leader, deadline_s=RETURN_DEADLINE_S)
        for trader in self.traders:
            if trader.home == leader and not in_order:
                trader.node_id = leader
        self.failovers.append(Failover(leader, successor, killed_at, time.monotonic()))
        self.phase = "trading"

    @contextlib.asynccontextmanager
    async def shown(self, show: Callable[[Run], None]) -> AsyncIterator[None]:
        """While the block runs, polls the nodes for their state and calls `show`."""
        watching = asyncio.create_task(self._watch(show))
        try:
            yield
        finally:
            watching.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await watching

    async def _watch(self, show: Callable[[Run], None]) -> None:
        answered, at = 0, time.monotonic()
        async with self.cluster.http_client() as http:
            for round_number in itertools.count():
                self.statuses = await self.cluster.statuses(http)
                alive = [node_id for node_id, status in self.statuses.items() if status is not None]
                if alive:
                    url = f"{self.cluster.url(alive[round_number % len(alive)])}/v1/book/{self.symbol}"
                    with contextlib.suppress(httpx2.HTTPError):  # It was just killed. The next round asks another.
                        response = await http.get(url, params={"depth": BOOK_DEPTH}, timeout=1.0)
                        self.book = response.json() if response.is_success else self.book
                now = time.monotonic()
                total = self.ledger.outcomes.total()
                self.recent_rate = (total - answered) / max(now - at, 1e-3)
                answered, at = total, now
                show(self)
                await asyncio.sleep(REFRESH_S)


MINIMUM_FAILOVERS: Final = 2
MAX_COMMANDS: Final = 500_000
"""The most commands that the demo generates. The final check needs the whole log, so the log must stay small."""
SNAPSHOT_ENTRIES: Final = 100
"""Log entries between snapshots. The number is small, so that a killed node restarts quickly."""
KEPT_ENTRIES: Final = 1 << 40
QUIESCE_DEADLINE_S: Final = 60.0
RECORDED_LIFETIME_NS: Final = 600 * 10**9
"""How long a replayed command stays valid. It must outlast any failover, since later commands depend on it."""


class Plan(NamedTuple):
    """The demo's options. `data` is a file of recorded order flow to replay; `seconds` may then be inf."""

    seconds: float
    kill_leader_every_s: float
    seed: int
    data: Path | None
    commands_per_s: float
    """The command rate of all generated traders together. The replay of `data` has no rate limit."""


class OwnCheck(NamedTuple):
    """The results of a participant's audit with its own replica: signed market data, the book, and a fill's receipt."""

    confirmed_blocks: int
    has_same_book: bool
    trade_id: int | None
    """The trade whose receipt was checked, or None if nothing has traded."""
    signed_by: tuple[str, ...]


class DemoResult(NamedTuple):
    seconds: float
    ledger: Ledger
    failovers: list[Failover]
    log_index: int
    digests: dict[str, str]
    check: LogCheck
    own_check: OwnCheck
    partition: Partition | None
    """None if the demo replayed recorded order flow, which runs without a partition."""
    books: Mapping[str, Mapping[str, Any]]
    """Maps the name of each node, and of the participant's instance, to its best bids and asks."""

    @property
    def longest_gap_s(self) -> float:
        """The longest time between two commits around a kill."""
        gaps = (self.ledger.longest_gap_s(failover.killed_at, failover.back_at) for failover in self.failovers)
        return max(gaps, default=0.0)

    @property
    def problems(self) -> list[str]:
        found = list(self.check.problems)
        if self.partition is not None:
            found += self.partition.problems
        if len(set(self.digests.values())) != 1:
            found.append(f"the digests at index {self.log_index} differ")
        if not self.own_check.has_same_book:
            found.append("the books of the nodes and of the instance differ")
        if len(self.failovers) < MINIMUM_FAILOVERS:
            found.append(f"only {len(self.failovers)} failovers took place")
        return found


async def run_scenario(plan: Plan, folder: Path, show: Callable[[Run], None]) -> DemoResult:
    """Runs the demonstration in `folder`. Calls `show` about twice a second."""
    recorded = []
    if plan.data is not None:
        # If the file names no symbol, take it from the file name: AMZN_flow_5.csv.gz gives AMZN.
        symbol = re.sub(r"[^A-Za-z0-9-]", "", plan.data.name.split("_")[0].split(".")[0])[:24] or "ACME"
        recorded = read_commands(plan.data, symbol=symbol, account="recorded", tell=tell)
    # Recorded order flow has no balances, so its market has no money.
    market = {"instruments": _instruments_of(recorded)} if recorded else money_market()
    limits = LimitsConfig(
        snapshot_entries=SNAPSHOT_ENTRIES, log_retain_entries=KEPT_ENTRIES, storage_reserve_bytes=RESERVE_BYTES
    )
    cluster = LocalCluster(folder, name="demo", limits=limits, history=TRIAL_HISTORY, **market)
    with contextlib.closing(PeerNetwork(cluster.config.nodes)) as network, cluster:
        cluster.module = peer_routes.__name__
        cluster.node_environments = {node_id: network.environment(node_id) for node_id in cluster.node_ids}
        run = Run(cluster, network, Ledger())
        cluster.start()
        async with run.shown(show):
            await cluster.wait_for_leader(deadline_s=START_DEADLINE_S)
            run.phase = "starting a participant's instance"
            instance_url = cluster.start_instance(INSTANCE)
            await cluster.wait_for_instance(instance_url, deadline_s=START_DEADLINE_S)
            await _trade(plan, recorded, run, instance_url)
            run.phase = "the instance checks the venue"
            own_check = await _check_as_participant(run, instance_url)
            books = await _books(run, instance_url, depth=BOOK_DEPTH)
            await cluster.terminate(INSTANCE)
            run.phase = "waiting until all nodes stand at one index"
            index, _ = await cluster.wait_for_equal_state(deadline_s=QUIESCE_DEADLINE_S)
        seconds = time.monotonic() - run.started_at
        digests = await _digests_at(cluster, index)
        await cluster.terminate()
        run.phase = "replaying the logs"
        show(run)
        logs = {node_id: read_log(cluster.data_folder(node_id)) for node_id in cluster.node_ids}
    check = check_logs(logs, digests, index, run.ledger)
    return DemoResult(seconds, run.ledger, run.failovers, index, digests, check, own_check, run.partition, books)


async def _trade(plan: Plan, recorded: Sequence[Command], run: Run, instance_url: str) -> None:
    """Runs traders and failovers at the same time, until the time is up or the recorded flow has ended."""
    run.phase = "trading"
    stop = asyncio.Event()
    at_instance = InstanceInterface(run.cluster, run.ledger, instance_url, timeout_s=ANSWER_S)
    async with run.interface() as interface, at_instance:
        if recorded:
            flow = (command._replace(not_after=time.time_ns() + RECORDED_LIFETIME_NS) for command in recorded)
            # Node n2 is probably a follower, which is fine: every node takes orders.
            run.traders.append(Trader(interface, "n2", flow, math.inf))
        else:
            run.add_traders(interface, at_instance, plan.seed, min(plan.commands_per_s, MAX_COMMANDS / plan.seconds))
        trading = asyncio.gather(*(trader.run(stop) for trader in run.traders))
        killing = asyncio.create_task(_fail_leaders(plan, run, trading))
        try:
            await asyncio.wait((trading, killing), return_when=asyncio.FIRST_COMPLETED)
            await killing
            stop.set()
            run.phase = "waiting for the last answers"
            await trading
        finally:
            for task in (killing, trading):
                task.cancel()
            await asyncio.gather(killing, trading, return_exceptions=True)


async def _books(run: Run, instance_url: str, **options: Any) -> dict[str, Mapping[str, Any]]:
    """Reads the current bids and asks from each node and from the instance."""
    books: dict[str, Mapping[str, Any]] = {}
    for name, url in {**run.cluster.urls, INSTANCE: instance_url}.items():
        async with RaftbookClient(url) as client:
            book = await client.at(url).book(run.symbol, consistency="linearizable", **options)
        books[name] = {"bids": book["bids"], "asks": book["asks"]}
    return books


async def _check_as_participant(run: Run, instance_url: str) -> OwnCheck:
    """Waits until the voters have signed all data of the participant's replica, then checks books and a receipt."""
    cluster = run.cluster
    books = await _books(run, instance_url, level=3, depth="all")
    async with RaftbookClient(instance_url) as own:
        status = await cluster.wait_for_instance(instance_url, deadline_s=QUIESCE_DEADLINE_S)
        trade_id, signers = None, tuple[str, ...]()
        for trade in await own.trades(run.symbol, limit=1):
            trade_id = trade["trade_id"]
            receipt = await own.fill_receipt(trade_id, trade["taker_account"])
            signers = check_receipt(receipt, (cluster.folder / INSTANCE / "voters").read_text()).signers
    is_same = all(book == books[INSTANCE] for book in books.values())
    return OwnCheck(status["confirmed"]["size"], is_same, trade_id, signers)


async def _fail_leaders(plan: Plan, run: Run, trading: asyncio.Future[Any]) -> None:
    """Cuts the leader off once, then kills leaders at intervals until the end, at least MINIMUM_FAILOVERS times."""
    began_at = time.monotonic()
    end = began_at + plan.seconds
    every_s = min(plan.kill_leader_every_s, plan.seconds / (MINIMUM_FAILOVERS + 1))
    if plan.data is None:
        await asyncio.sleep(every_s / 4)
        await run.cut_leader_off()
    while True:
        is_enough = len(run.failovers) >= MINIMUM_FAILOVERS
        next_kill = began_at + (len(run.failovers) + 1) * every_s
        if is_enough and (trading.done() or max(next_kill, time.monotonic()) >= end):
            break
        await asyncio.wait((trading,), timeout=max(0.0, next_kill - time.monotonic()))
        if trading.done() and (trading.exception() is not None or is_enough):
            break
        # A resent replace would cost an order its queue position, and so change a recorded market. To avoid resends,
        # the client of a recording switches to another node before the leader is killed.
        await run.fail_over(in_order=plan.data is not None)
    await asyncio.wait((trading,), timeout=max(0.0, end - time.monotonic()))


def _instruments_of(commands: Iterable[Command]) -> list[AddInstrument]:
    """Returns an AddInstrument for each symbol in the orders, busiest first, with the decimals that the orders need."""
    orders = [command for command in commands if isinstance(command, NewOrder)]
    decimals = {symbol: [0, 0] for symbol, _ in Counter(order.symbol for order in orders).most_common()}
    for order in orders:
        for place, number in enumerate((order.price, order.quantity)):
            if number is not None:
                decimals[order.symbol][place] = max(decimals[order.symbol][place], number.decimals)
    return [
        AddInstrument(symbol, price, quantity, Number(1, price), Number(1, quantity))
        for symbol, (price, quantity) in decimals.items()
    ]


async def _digests_at(cluster: LocalCluster, index: int) -> dict[str, str]:
    async with RaftbookClient(cluster.url("n1")) as client:
        digests = {}
        for node_id, url in cluster.urls.items():
            node = await client.at(url).node(digest_at=index)
            digests[node_id] = str(node["digest_at"]["digest"])
        return digests
