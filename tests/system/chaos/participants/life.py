"""One run with participants. Each fault is followed by the checks of checks.py, while it lasts and after it has healed.

In the end the market is quiet, all books must agree, and the logs are compared with what the traders were told.
"""

import asyncio
import json
import statistics
import time
from typing import TYPE_CHECKING, Final

from raftbook.cluster.offline import StoredNode
from raftbook.extras.local_cluster.interfaces import HttpInterface
from raftbook.formats.json import command_from_fields
from tests.support import quoting
from tests.system.chaos.chaos import Chaos
from tests.system.chaos.life import judging
from tests.system.chaos.observer import Observer
from tests.system.chaos.outcome import Outcome
from tests.system.chaos.packet_filter import losing
from tests.system.chaos.participants import checks, makers
from tests.system.chaos.participants.plans import BRIEF_S, BUSIEST, FOLLOWER, OPERATOR, named, twin
from tests.system.chaos.participants.program import OFFER
from tests.system.chaos.participants.traders import Traders
from tests.system.chaos.participants.venue import HOUSE, ClusterWithInstances
from tests.system.chaos.removals import broken_promises
from tests.system.chaos.schedule import LEADER, FaultKind, lacking_for
from tests.system.chaos.watching import watching
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from tests.support.earlier_release import EarlierRelease
    from tests.system.chaos.capabilities import Capabilities
    from tests.system.chaos.participants.plans import Plan
    from tests.system.chaos.participants.program import Trader
    from tests.system.chaos.schedule import Fault
    from tests.system.stopped_nodes import ReplayedLog

PARTICIPANTS: Final = "participants"
STRANDING_S: Final = 1.0
QUIET_S: Final = checks.STALE_S + 1
KEPT_CONNECTION_S: Final = 4.0
"""A live book marks a silence after 3 s. Its pings give up the connection after 5 s at the earliest."""
SILENT: Final = (FaultKind.PAUSE, FaultKind.UNPLUG, FaultKind.REMOVE_FROZEN)
MAX_ELECTIONS: Final = 5
REPETITIONS: Final = 2


async def live_with_participants(
    plan: Plan, folder: Path, capabilities: Capabilities, *, release: EarlierRelease, is_strict: bool
) -> Outcome:
    """With `is_strict`, no trader may see an error while only one node fails. Only twins need the `release`.

    Twins can differ by chance, as when the ping of one finds a frozen node just before its call. So after a difference,
    the plan runs again. A trader is worse than before if it is so in each run.
    """
    outcome = await _live(plan, folder, capabilities, release, is_strict)
    for number in range(REPETITIONS):
        if outcome.regressions:
            again = await _live(plan, folder / f"again-{number + 1}", capabilities, release, is_strict)
            outcome.violations += again.violations
            for account in sorted(outcome.regressions.keys() - again.regressions.keys()):
                outcome.results.append(f"  not in every run: {outcome.regressions.pop(account)}")
    outcome.violations += [f"worse than before, {found}" for found in outcome.regressions.values()]
    return outcome


async def _live(
    plan: Plan, folder: Path, capabilities: Capabilities, release: EarlierRelease, is_strict: bool
) -> Outcome:
    outcome = Outcome(plan.seed, PARTICIPANTS)
    with ClusterWithInstances(folder, plan, capabilities, release) as venue, judging(venue, outcome):
        traders = Traders(venue)
        async with (
            venue.opened() as leader,
            HttpInterface(venue, traders.ledger, api_key=venue.keys[OPERATOR]) as operator,
        ):
            if any("trade" in trader.steps for trader in plan.traders):
                await offer_shares(operator, leader)
            chaos = ParticipantChaos(venue, Observer(leader), capabilities, outcome, traders, is_strict=is_strict)
            try:
                async with traders.running():
                    await chaos.run_plan()
                    await chaos.check_books(operator)
                    await chaos.check_fills(operator)
            finally:
                chaos.sum_up()
            await venue.terminate(*plan.instances)
            logs = await check_against_logs(venue, operator)
            outcome.violations += broken_promises(venue, logs)
            chaos.check_makers(next(log for log in logs if log.is_whole))
    return outcome


async def offer_shares(operator: HttpInterface, node_id: str) -> None:
    order = {"symbol": "ACME", "account": HOUSE, "side": "sell", "price": OFFER, "quantity": "1000000"}
    records = operator.ledger.add([command_from_fields("new", {**order, "client_order_id": "offer"})])
    (attempt,) = await operator.send(node_id, records, wait_s=DEADLINE_S)
    assert attempt.answer.is_accepted


class ParticipantChaos(Chaos):
    """Afflicts instances too, and keeps a fault up until it knows whether the traders can go on."""

    def __init__(
        self,
        venue: ClusterWithInstances,
        observer: Observer,
        capabilities: Capabilities,
        outcome: Outcome,
        traders: Traders,
        *,
        is_strict: bool,
    ) -> None:
        super().__init__(venue, observer, capabilities, outcome, traders.ledger)
        self._venue, self._plan, self._traders, self._is_strict = venue, venue.plan, traders, is_strict
        self._ours = [trader for trader in self._plan.traders if not trader.is_of_last_release]
        self._outages: list[tuple[float, float]] = []
        self._unguarded: dict[str, set[int]] = {
            one.account: set() for one in self._ours if one.account in makers.SYMBOLS
        }
        """By maker, the log indexes at which its guard may fire, since all nodes or its instance had failed."""
        self._held |= {name: asyncio.Lock() for name in self._plan.instances}

    async def run_plan(self) -> None:
        async with watching(self._venue, self._traders.ledger, self._observer, interval_s=1.0):
            if self._plan.compares:
                await self._traders.rest()  # Otherwise chance would decide which calls the fault hits.
            else:
                await self._check_progress("before any fault", without=())
            for fault in self._plan.faults:
                if lacking_for(fault.kind, self._capabilities) is not None:
                    self._outcome.lacking[fault.kind] += 1
                else:
                    await self._go_through(fault)

    async def _go_through(self, planned: Fault) -> None:
        leader = await self._venue.wait_for_leader(deadline_s=DEADLINE_S)
        nodes = {LEADER: leader, FOLLOWER: self._venue.others(leader)[0]}
        if BUSIEST in planned.targets:
            nodes[BUSIEST] = statistics.mode(await self._venue.nodes_in_use())
        fault = planned._replace(targets=tuple(nodes.get(target, target) for target in planned.targets))
        began, first_index = time.monotonic(), self._traders.ledger.last_index
        self.tell(f"{named(fault)}; {leader} leads")
        assert await self._afflict(fault, fault.targets), f"{named(fault)}: it does not run"
        self._outcome.faults[fault.kind] += 1
        healed = time.monotonic()
        self.tell(f"over: {named(fault)}")
        await self._check_progress(f"after {named(fault)}", without=())
        self._outcome.liveness_s = max(self._outcome.liveness_s, time.monotonic() - healed)
        self._check_calls(planned, began)
        for trader in self._ours:
            if trader.account in self._unguarded and (not fault.targets or trader.instance in fault.targets):
                self._unguarded[trader.account].update(range(first_index, self._traders.ledger.last_index))
        if fault.kind is FaultKind.PAUSE and healed - began < KEPT_CONNECTION_S:
            self._check(
                f"truth, {named(fault)}",
                lambda one: checks.needless_reconnection(self._traders.looks_since(one, began)),
                [trader for trader in self._ours if trader.instance in fault.targets],
            )

    # ---------------------------------------------------------------- faults

    async def _afflict(self, fault: Fault, targets: tuple[str, ...]) -> bool:
        venue = self._venue
        match fault.kind:
            case FaultKind.ISOLATE if targets[0] in self._plan.instances:
                with venue.cutting_off(*targets):
                    await self._endure(fault)
            case FaultKind.UNPLUG:
                port = venue.config.node(*targets).api.port
                with losing(port, "to"), losing(port, "from"):
                    await self._isolate(fault, *targets)
            case FaultKind.STRAND:
                with venue.refusing_connections(*targets):
                    await asyncio.sleep(STRANDING_S)
                    return await self._kill(fault, *targets)
            case FaultKind.PAUSE_ALL:
                for node_id in venue.node_ids:
                    venue.pause(node_id)
                await self._endure(fault)
                for node_id in venue.node_ids:
                    venue.resume(node_id)
            case _:
                return await super()._afflict(fault, targets)
        return True

    async def _endure(self, fault: Fault) -> None:
        began = time.monotonic()
        if not fault.targets:
            self._outages.append((began, began + fault.duration_s))
            self._traders.trade()
        elif fault.duration_s >= BRIEF_S and fault.targets[0] in self._venue.node_ids:
            failed = () if fault.kind is FaultKind.WRONG_CLOCK else fault.targets
            await self._check_progress(f"during {named(fault)}", without=failed)
        await asyncio.sleep(began + fault.duration_s - time.monotonic())

    # ---------------------------------------------------------------- checks

    def _check(self, name: str, check: Callable[[Trader], str | None], traders: Sequence[Trader]) -> None:
        self._outcome.violations += [f"{name}: {one.account}: {found}" for one in traders if (found := check(one))]

    async def _check_progress(self, when: str, *, without: Sequence[str]) -> None:
        """Waits until each trader has done all its steps, or has failed. It counts anew after another election."""
        calls, term = self._traders.calls, await self._venue.wait_for_service(without=without)
        self._traders.trade()

        def failure(trader):
            return checks.lack_of_progress(trader, calls[trader.account], since)

        def is_decided(trader):
            return failure(trader) or len(checks.due_calls(trader, calls[trader.account], since)) >= len(trader.steps)

        for _ in range(MAX_ELECTIONS):
            since = time.monotonic()
            self.tell(f"a majority works in term {term}")
            await self._traders.wait_for(f"through all steps {when}", is_decided)
            if not any(map(failure, self._ours)):
                return
            before, term = term, await self._venue.wait_for_service(without=without)
            if term == before:
                break
        self._check(f"progress {when}", failure, self._ours)

    def _check_calls(self, fault: Fault, began: float) -> None:
        calls = {one.account: self._traders.calls_since(one, began) for one in self._plan.traders}

        def count(accounts):
            return f"{sum(not checks.first_error(calls[account]) for account in accounts)} of {len(accounts)}"

        name, accounts = named(fault), [trader.account for trader in self._ours]
        result = f"{name}: {count(accounts)} traders went on without an error"
        if self._plan.compares:
            result += f"; with the last release, {count([*map(twin, accounts)])}"
            for account in accounts:
                if found := checks.regression(calls[account], calls[twin(account)]):
                    self._outcome.regressions[account] = f"{name}: {account}: {found}"
        self._outcome.results.append(result)
        if self._is_strict and {*fault.targets} - {*self._plan.instances}:
            hangs = self._plan.network == "HAProxy" and fault.kind in SILENT
            resending = [trader for trader in self._ours if trader.way != "submit_once"]
            self._check(f"error, {name}", lambda one: checks.first_error(calls[one.account], hangs=hangs), resending)
            if self._plan.is_timed and not hangs:
                looks_since, changes = self._traders.looks_since, self._traders.changes
                timed = [one for one in resending if one.way != "command"]  # Its calls include the start of Python.
                self._check(f"delay, {name}", lambda one: checks.slow_call(calls[one.account]), timed)
                self._check(
                    f"delay, {name}", lambda one: checks.late_book(looks_since(one, began), changes), self._ours
                )

    async def check_books(self, operator: HttpInterface) -> None:
        """All nodes, instances and live books come to the same book, which does not go stale in a quiet market."""
        traders, venue = self._traders, self._venue
        await traders.rest()
        await venue.wait_for_rest()
        book = await operator.at(self.leader).book("ACME")
        depth = [book["bids"], book["asks"]]
        assert all(depth), "empty books would agree too easily"

        def agrees(trader):
            look = traders.looks[trader.account][-1]
            return look.depth == depth and not look.is_stale

        await traders.wait_for("the venue's book", agrees, self._ours)
        orders = await operator.at(self.leader).book("ACME", level=3)
        for name in self._plan.instances:
            async with venue.client_of(name) as client:
                own = await client.book("ACME", level=3, at_least=traders.ledger.last_index)
            assert (own["bids"], own["asks"]) == (orders["bids"], orders["asks"]), f"{name} has another book"
        self.tell(
            f"all books agree: {len(orders['bids']) + len(orders['asks'])} orders, {traders.ledger.trades} trades"
        )
        since = time.monotonic()
        await asyncio.sleep(QUIET_S)
        self._check("truth, quiet market", lambda one: checks.false_alarm(traders.looks_since(one, since)), self._ours)

    async def check_fills(self, operator: HttpInterface) -> None:
        """Compares the history with the fills that each instance has checked since its last start."""
        venue, leader = self._venue, operator.at(self.leader)
        for name in sorted({trader.instance for trader in self._ours} - {None}):
            async with venue.client_of(name) as client:
                found = (await client.get("/v1/instance")).document["found_fills"]
            lines = venue.log_path(name).read_bytes()[venue.lives[name].log_offset :].splitlines()
            log = [json.loads(line) for line in lines if line.startswith(b"{")]
            first = next(line["log_index"] for line in log if line["event"] == "books taken")
            made = 0
            for account in (trader.account for trader in self._ours if trader.instance == name):
                fills = await leader.fills(account=account, limit="all")
                made += len({fill["trade_id"] for fill in fills if fill["log_index"] > first})
            self.tell(f"{name} has checked {found} of {made} own fills")
            if lost := checks.lost_fills(made, found, log):
                self._outcome.violations.append(f"fills: {name}: {lost}")

    def check_makers(self, log: ReplayedLog) -> None:
        """Replays the log again, since `log.executed` lacks the events of timers."""
        if not self._unguarded:
            return
        with StoredNode.open(self._venue.data_folder(log.node_id)) as node:
            entries = node.replay(log.state.index, after=0)
            events = [event for _, executions in entries for one in executions for event in one.events]
        for account, indexes in self._unguarded.items():
            dealings = self._traders.dealings[account]
            self.tell(f"{account} has seen {len(dealings.fills)} fills")
            self._outcome.violations += quoting.broken_promises(dealings, events, indexes.__contains__)

    def sum_up(self) -> None:
        """Checks what must hold throughout, and completes the outcome. It also serves a run that was cut short."""
        traders, outcome, observer = self._traders, self._outcome, self._observer

        def ended(trader):
            return "; ".join(f"{end.what} ({end.reason})" for end in traders.ends if end.account == trader.account)

        def falsely_fresh(trader):
            return checks.false_freshness(traders.looks[trader.account], traders.changes, self._outages)

        self._check("ended for good", ended, self._ours)
        self._check("a valid request", lambda one: checks.false_blame(traders.calls[one.account]), self._ours)
        self._check("truth", falsely_fresh, self._ours)
        for calls in traders.calls.values():
            for call in calls:
                if call.outcome != "accepted":
                    self.tell(f"  {call.account}: {checks.described(call)}", at=call.ended)
        outcome.story.sort(key=lambda line: float(line.split()[0]))
        outcome.violations += observer.violations
        outcome.observations, outcome.fresh_reads = observer.observations, observer.fresh_reads
        outcome.submissions = len(traders.ledger.records)
        outcome.failed_orders = sum(not record.is_settled for record in traders.ledger.records)
        outcome.longest_gap_s = traders.ledger.longest_gap_s(self._began, time.monotonic())
