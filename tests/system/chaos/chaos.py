"""The hand that does to a cluster what a schedule says, and sets right afterwards what does not heal by itself."""

import asyncio
import time
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Final

from raftbook.extras.local_cluster.interfaces import HttpInterface
from raftbook.formats.json import command_from_fields
from tests.support.waiting import until
from tests.system.chaos.packet_filter import delaying, losing
from tests.system.chaos.removals import Removal
from tests.system.chaos.schedule import LEADER, REMOVALS, Fault, FaultKind, Schedule, lacking_for
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

    from raftbook.extras.local_cluster.ledger import Ledger
    from tests.system.chaos.capabilities import Capabilities
    from tests.system.chaos.chaos_cluster import ChaosCluster
    from tests.system.chaos.observer import Observer
    from tests.system.chaos.outcome import Outcome

MINDING_S: Final = 0.05
STORM_PAUSE_S: Final = 0.25
LEADER_AWAY_S: Final = 0.5


class Chaos:
    """Does to the cluster what the schedule says, at its times, and restarts what ended because of it."""

    def __init__(
        self,
        cluster: ChaosCluster,
        observer: Observer,
        capabilities: Capabilities,
        outcome: Outcome,
        ledger: Ledger,
    ) -> None:
        self._ledger = ledger
        self._cluster = cluster
        self._observer = observer
        self._capabilities = capabilities
        self._outcome = outcome
        self._held = {node.id: asyncio.Lock() for node in cluster.config.nodes}
        """By whatever stops, starts or pauses a node's process at the moment."""
        self._leaving: str | None = None
        """The node that is being removed in its absence. It is held for so long that nothing may wait for it."""
        self.disks_and_votes = asyncio.Lock()
        """Held while a node loses its disk, gets its vote or loses it: one at a time, or no majority might be left."""
        self._began = time.monotonic()
        self._actions: dict[FaultKind, Callable[[Fault, str], Awaitable[bool]]] = {
            FaultKind.KILL: self._kill,
            FaultKind.KILL_STORM: self._kill_storm,
            FaultKind.PAUSE: self._pause,
            FaultKind.TERMINATE: self._terminate,
            FaultKind.WIPE: self._wipe,
            FaultKind.REBUILD: self._rebuild,
            FaultKind.ISOLATE: self._isolate,
            FaultKind.BREAK_CONNECTIONS: self._break_connections,
            FaultKind.LOSE_CLIENT_PACKETS: self._lose_client_packets,
            FaultKind.FULL_DISK: self._fill_disk,
            FaultKind.SYNC_ERROR: self._fail_syncs,
            FaultKind.WRITE_ERROR: self._fail_writes,
            FaultKind.SLOW_SYNC: self._delay_syncs,
            FaultKind.CLOCK_JUMP: self._jump_clock,
            FaultKind.WRONG_CLOCK: self._set_wrong_clock,
            **dict.fromkeys(REMOVALS, self._remove_absent),
        }
        """What afflicts one node: each is told its id, and whether it did anything."""

    async def run(self, schedule: Schedule) -> None:
        """Returns when the last fault is over."""
        self._began = time.monotonic()
        async with asyncio.TaskGroup() as tasks:
            for fault in schedule.faults:
                await self.wait_until(fault.at_s)
                tasks.create_task(self.inflict(fault, spared=schedule.witness), name=str(fault))

    async def wait_until(self, at_s: float) -> None:
        """Returns at that time of the schedule, or at once if it has passed."""
        await asyncio.sleep(self._began + at_s - time.monotonic())

    async def kill_leader(self, *, spared: str | None) -> None:
        """A witness must be spared. It would come back to a snapshot, in place of its whole log."""
        await self.inflict(Fault(0.0, FaultKind.KILL, (LEADER,), LEADER_AWAY_S, 0.0), spared)

    @property
    def leader(self) -> str:
        """Whom a node named last."""
        return self._observer.leader

    def heal(self) -> None:
        """What faults left behind when they were over: wrong clocks, and nodes that are down."""
        self.tell("everything heals")
        for faults in self._cluster.faults.values():
            faults.set_clock_ahead(0.0)
        for node_id in tuple(self._cluster.node_ids):
            self._mind(node_id)

    @asynccontextmanager
    async def minding_nodes(self) -> AsyncIterator[None]:
        """As long as this lasts, nodes that ended by themselves are judged and started again."""
        async with asyncio.TaskGroup() as tasks:
            minding = tasks.create_task(self._keep_minding())
            try:
                yield
            finally:
                minding.cancel()

    async def _keep_minding(self) -> None:
        while True:
            for node_id in tuple(self._cluster.node_ids):
                self._mind(node_id)
            await asyncio.sleep(MINDING_S)

    def _mind(self, node_id: str) -> None:
        is_ours = self._held[node_id].locked() or self._cluster.is_disk_afflicted(node_id)
        if not is_ours and self._cluster.judge_if_ended(node_id):
            self.tell(f"{node_id} had ended and is started again")
            self._cluster.start(node_id)

    async def inflict(self, fault: Fault, spared: str | None) -> None:
        if lacking_for(fault.kind, self._capabilities) is not None:
            self._outcome.lacking[fault.kind] += 1
            return
        targets = tuple(self.leader if target == LEADER else target for target in fault.targets)
        may_be = spared not in targets and {*targets} <= {*self._cluster.node_ids}
        afflicted = may_be and await self._afflict(fault, targets)
        (self._outcome.faults if afflicted else self._outcome.passed_over)[fault.kind] += 1
        self.tell(f"{'over' if afflicted else 'passed over'}: {fault._replace(targets=targets)}")

    async def _afflict(self, fault: Fault, targets: tuple[str, ...]) -> bool:
        match fault.kind:
            case FaultKind.KILL_ALL:
                return await self._kill_all(fault)
            case FaultKind.SPLIT:
                others = self._cluster.others(*targets)
                return await self._cut(fault, [(one, other) for one in targets for other in others], is_both=True)
            case FaultKind.CUT_ONE_WAY:
                return await self._cut(fault, [(targets[0], targets[1])], is_both=False)
            case FaultKind.CUT_LINK:
                return await self._cut(fault, [(targets[0], targets[1])], is_both=True)
            case FaultKind.SLOW_LINK:
                with self._cluster.slow_link(*targets, delay_s=fault.amount):
                    await self._endure(fault)
            case FaultKind.LOSE_PACKETS | FaultKind.DROP_PACKETS | FaultKind.RESET_BY_PACKETS:
                is_reset = fault.kind is FaultKind.RESET_BY_PACKETS
                with self._cluster.losing_packets(*targets, probability=fault.amount or 1.0, reset=is_reset):
                    await self._endure(fault)
            case FaultKind.DELAY_PACKETS:
                return await self._delay_packets(fault)
            case _:
                return await self._actions[fault.kind](fault, targets[0])
        return True

    async def _endure(self, fault: Fault) -> None:
        """Returns when the fault is to end."""
        await asyncio.sleep(fault.duration_s)

    def tell(self, text: str, *, at: float | None = None) -> None:
        """`at` is a moment on the monotonic clock, by default the present one."""
        self._outcome.story.append(f"{(at or time.monotonic()) - self._began:6.2f} s  {text}")

    # ---------------------------------------------------------------- processes

    @asynccontextmanager
    async def _holding(self, node_id: str) -> AsyncIterator[bool]:
        """Whether the node runs and nothing else is done to its process; if so, it is ours while this lasts."""
        if self._held[node_id].locked() or not self._cluster.is_running(node_id):
            yield False
            return
        async with self._held[node_id]:
            yield True

    def _start(self, node_id: str) -> None:
        """Unless its disk is at fault; then it is started when that is over."""
        if not self._cluster.is_disk_afflicted(node_id):
            self._cluster.start(node_id)

    async def _kill(self, fault: Fault, node_id: str) -> bool:
        async with self._holding(node_id) as is_ours:
            if is_ours:
                self._cluster.kill(node_id)
                await self._endure(fault)
                self._start(node_id)
            return is_ours

    async def _kill_storm(self, fault: Fault, node_id: str) -> bool:
        async with self._holding(node_id) as is_ours:
            if is_ours:
                for number in range(int(fault.amount)):
                    if not self._cluster.is_running(node_id):
                        break
                    self._cluster.kill(node_id)
                    self._start(node_id)
                    await asyncio.sleep(fault.duration_s + number * STORM_PAUSE_S)
            return is_ours

    async def _kill_all(self, fault: Fault) -> bool:
        async with AsyncExitStack() as held:
            ours = []
            for node_id in tuple(self._cluster.node_ids):
                if node_id != self._leaving:
                    await held.enter_async_context(self._held[node_id])
                    ours.append(node_id)
            running = list(filter(self._cluster.is_running, ours))
            self._cluster.kill(*running)
            await self._endure(fault)
            for node_id in running:
                self._start(node_id)
            return bool(running)

    async def _pause(self, fault: Fault, node_id: str) -> bool:
        async with self._holding(node_id) as is_ours:
            if is_ours:
                self._cluster.pause(node_id)
                await self._endure(fault)
                self._cluster.resume(node_id)
            return is_ours

    async def _terminate(self, fault: Fault, node_id: str) -> bool:
        async with self._holding(node_id) as is_ours:
            if is_ours:
                await self._cluster.terminate(node_id)
                await self._endure(fault)
                self._start(node_id)
            return is_ours

    async def _wipe(self, fault: Fault, node_id: str) -> bool:
        async with self._giving_up_disk(node_id) as is_ours:
            if is_ours:
                self._cluster.wipe(node_id)
                await self._endure(fault)
            return is_ours

    async def _rebuild(self, _fault: Fault, node_id: str) -> bool:
        async with self._giving_up_disk(node_id) as is_ours:
            if is_ours:
                await self._cluster.rebuild(node_id)
            return is_ours

    @asynccontextmanager
    async def _giving_up_disk(self, node_id: str) -> AsyncIterator[bool]:
        """The node is down while this lasts, and may lose its disk: a majority of others has a log and a vote."""
        async with self.disks_and_votes, self._holding(node_id) as is_ours:
            majority = len(self._cluster.node_ids) // 2 + 1
            others = self._cluster.others(node_id)
            may_go = is_ours and not self._cluster.is_disk_afflicted(node_id)
            if not may_go or sum(map(self._cluster.is_durably_voter, others)) < majority:
                yield False
                return
            self._cluster.kill(node_id)
            yield True
            self._start(node_id)

    # ---------------------------------------------------------------- removals

    async def _remove_absent(self, fault: Fault, node_id: str) -> bool:
        """Returns when the node has come back and has ended. Meanwhile a client keeps sending an order to it."""
        cluster = self._cluster
        await until(lambda: all(map(cluster.is_durably_voter, cluster.node_ids)), "all votes", deadline_s=DEADLINE_S)
        async with asyncio.TaskGroup() as tasks:
            self._leaving = node_id
            async with self._held[node_id]:
                cluster.lives[node_id].was_removed = True
                with self._absent(fault.kind, node_id):
                    await cluster.operate("remove-node", node_id, "--accept-history-loss", without=node_id)
                    cluster.removals.append(removal := await self._applied_removal(node_id))
                    self.tell(f"all others have applied the removal of {node_id}, by entry {removal.last_index}")
                    tasks.create_task(self._insist_on(node_id))
                    await self._endure(fault)
            self._leaving = None
            await self.wait_for_end(node_id)
        return True

    @contextmanager
    def _absent(self, kind: FaultKind, node_id: str) -> Iterator[None]:
        cluster = self._cluster
        if kind is FaultKind.REMOVE_CUT_OFF:
            peers = cluster.others(node_id)
            with cluster.cutting(*(way for peer in peers for way in ((node_id, peer), (peer, node_id)))):
                yield
        elif not cluster.is_running(node_id):
            yield
        elif kind is FaultKind.REMOVE_FROZEN:
            cluster.pause(node_id)
            yield
            cluster.resume(node_id)
        else:
            cluster.kill(node_id)
            yield
            self._start(node_id)

    async def _applied_removal(self, node_id: str) -> Removal:
        """Call it once the list of voters without the node is committed."""
        committed = None

        def applied(statuses):
            nonlocal committed
            others = [statuses[other] for other in self._cluster.others(node_id)]
            if None in others:
                return None
            committed = committed or max(status["commit_index"] for status in others)
            if min(status["applied_index"] for status in others) < committed:
                return None
            return Removal(node_id, max(one["last_index"] for one in others), min(one["term"] for one in others))

        return await self._cluster.wait_until(applied, deadline_s=DEADLINE_S, awaited=f"the removal of {node_id}")

    async def wait_for_end(self, node_id: str) -> None:
        """Returns when a removed node has stopped with `node_removed`."""

        def has_left():
            self._mind(node_id)
            return node_id not in self._cluster.node_ids

        await until(has_left, f"the end of {node_id}, which was removed", deadline_s=DEADLINE_S)

    async def _insist_on(self, node_id: str) -> None:
        """Sends an order to the removed node until that ends, and then to the others. The ledger gets each answer."""
        cluster = self._cluster
        order = {"symbol": "ACME", "account": cluster.probe_account, "side": "buy", "price": "1", "quantity": "1"}
        (record,) = self._ledger.add([command_from_fields("new", {**order, "client_order_id": f"late-{node_id}"})])
        async with HttpInterface(cluster, self._ledger, api_key=cluster.admin_key) as interface:
            while not record.is_settled:
                others = cluster.node_ids
                await interface.send(
                    node_id if node_id in others else others[len(record.attempts) % len(others)], [record]
                )
                await asyncio.sleep(MINDING_S)

    # ---------------------------------------------------------------- links and packets

    async def _cut(self, fault: Fault, ways: list[tuple[str, str]], *, is_both: bool) -> bool:
        if is_both:
            ways = ways + [(target, source) for source, target in ways]
        with self._cluster.cutting(*ways):
            await self._endure(fault)
        return True

    async def _isolate(self, fault: Fault, node_id: str) -> bool:
        return await self._cut(fault, [(node_id, other) for other in self._cluster.others(node_id)], is_both=True)

    async def _break_connections(self, fault: Fault, node_id: str) -> bool:
        with self._cluster.refusing_connections(node_id):
            await self._endure(fault)
        return True

    async def _lose_client_packets(self, fault: Fault, node_id: str) -> bool:
        config = self._cluster.config
        with ExitStack() as rules:
            for address in (config.node(node_id).api, config.fix_address(node_id)):
                rules.enter_context(losing(address.port, "to", probability=fault.amount))
                rules.enter_context(losing(address.port, "from", probability=fault.amount))
            await self._endure(fault)
        return True

    async def _delay_packets(self, fault: Fault) -> bool:
        with delaying(fault.amount):
            await self._endure(fault)
        return True

    # ---------------------------------------------------------------- disks and clocks

    async def _fill_disk(self, fault: Fault, node_id: str) -> bool:
        if self._cluster.is_disk_afflicted(node_id):
            return False
        with self._cluster.full_disk(node_id):
            await self._endure(fault)
        return True

    async def _fail_syncs(self, fault: Fault, node_id: str) -> bool:
        return await self._injure_disk(fault, node_id, self._cluster.faults[node_id].fail_syncs)

    async def _fail_writes(self, fault: Fault, node_id: str) -> bool:
        return await self._injure_disk(fault, node_id, self._cluster.faults[node_id].fail_writes)

    async def _delay_syncs(self, fault: Fault, node_id: str) -> bool:
        """No reason for a node to end, so its disk does not count as afflicted."""
        faults = self._cluster.faults[node_id]
        faults.delay_syncs(fault.amount)
        await self._endure(fault)
        faults.delay_syncs(0.0)
        return True

    async def _injure_disk(self, fault: Fault, node_id: str, injure: Callable[[], None]) -> bool:
        if self._cluster.is_disk_afflicted(node_id):
            return False
        with self._cluster.afflicting_disk(node_id):
            injure()
            try:
                await self._endure(fault)
            finally:
                self._cluster.faults[node_id].heal_disk()
        return True

    async def _set_wrong_clock(self, fault: Fault, node_id: str) -> bool:
        await self._jump_clock(fault, node_id)
        await self._endure(fault)
        self._cluster.faults[node_id].set_clock_ahead(0.0)
        return True

    async def _jump_clock(self, fault: Fault, node_id: str) -> bool:
        self._cluster.faults[node_id].set_clock_ahead(fault.amount)
        return True
