"""Runs a sandbox: starts its nodes, drives the market, and carries out the requests to /sandbox."""

import asyncio
import contextlib
import math
import os
import sys
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

import msgspec

from raftbook.basics.garbage_collector import without_looks
from raftbook.basics.near_names import check_symbol
from raftbook.cluster.config.cluster_file import dumps
from raftbook.errors import NoQuorumError, ProblemError, RaftbookError
from raftbook.extras.local_cluster.local_cluster import ended_at_once
from raftbook.extras.local_cluster.peer_network import PeerNetwork
from raftbook.extras.sandbox.beginning import write_beginning
from raftbook.extras.sandbox.cluster import Nodes
from raftbook.extras.sandbox.faults import OF_STREAMS, Fault, Faults, Visitor
from raftbook.extras.sandbox.market.markets import Markets
from raftbook.extras.sandbox.market.prices import Playback, Prices, checked_price
from raftbook.extras.sandbox.options import Options
from raftbook.extras.sandbox.plan import Plan, plan_of
from raftbook.security.logs import configure_logs, wants_short_form
from raftbook.security.terminal_log import narrator

_STEP_S: Final = 1.0
"""The interval at which the simulated traders act."""
_TICK_S: Final = 0.25
"""The interval between price updates while recorded prices are played, or while a price moves gradually."""
_DOWN_S: Final = 3.0
"""How long a killed leader stays down, unless the fault says otherwise."""
_POLL_S: Final = 0.02
_ELECTION_S: Final = 30.0
_CALLS: Final = ("describe", "set_price", "reset", "add_fault", "take_fault", "end_faults")


@contextlib.asynccontextmanager
async def running(
    options: Options, markets: Markets | None = None, commands_per_s: float = math.inf
) -> AsyncIterator[Director]:
    """Runs a sandbox in a temporary folder. Raises a RaftbookError, also if a node fails later.

    `markets` replace the default markets. The simulated traders send at most `commands_per_s`.
    """
    with tempfile.TemporaryDirectory(prefix="raftbook-sandbox-", ignore_cleanup_errors=True) as folder:
        with ended_at_once():  # A large file of prices takes minutes.
            plan = plan_of(options, Path(folder), markets)
        try:
            async with asyncio.TaskGroup() as tasks:
                director = Director(plan, Path(folder), tasks, commands_per_s, has_limits=options.limits == "binance")
                try:
                    await director.start()
                    yield director
                finally:
                    director.stop()
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None


class Director:
    def __init__(
        self, plan: Plan, folder: Path, tasks: asyncio.TaskGroup, commands_per_s: float, *, has_limits: bool
    ) -> None:
        self.urls = {node.id: plan.config.url(node.id) for node in plan.config.nodes}
        self.plan = plan
        self._beginning = folder / "beginning"
        self._tasks = tasks
        self._commands_per_s = commands_per_s
        self._has_limits = has_limits
        self._network = PeerNetwork(plan.config.nodes)
        self._nodes = Nodes(folder, tasks, {name: getattr(self, name) for name in _CALLS}, self._network)
        self._lock = asyncio.Lock()
        """Held to trade, to reset, to kill a node and to add a fault, so that these never overlap."""
        self._resets = 0
        self._narration: asyncio.Task[None] | None = None
        self._life: asyncio.Task[None] | None = None
        self._return: asyncio.Task[None] | None = None
        """The task that brings back a leader that was killed or cut off."""
        self._returns_now = asyncio.Event()
        self._begin()

    def _begin(self) -> None:
        plan = self.plan
        self._faults = Faults()
        self._prices = Prices(plan.pairs, plan.values, plan.seed)
        self._prices.fixed = {symbol: plan.prices[symbol] for symbol in plan.recordings}
        self._playbacks = {symbol: Playback(recording.path()) for symbol, recording in plan.recordings.items()}
        self._gaps: set[str] = set()
        """The symbols with a recorded price gap that has not been traded yet. A halt or a failover can delay it."""
        self._steps_at = time.monotonic() + _STEP_S

    async def start(self) -> None:
        for node_id in self.urls:
            await self._nodes.start(node_id)
        with ended_at_once(), without_looks():
            write_beginning(self.plan, self._beginning)  # Meanwhile, the nodes do their imports.
        await self._open(*self.urls, beginning=self._beginning)
        if not self.plan.is_still:
            self._life = self._tasks.create_task(self._live())

    async def _open(self, *node_ids: str, beginning: Path | None) -> None:
        plan, source = self.plan, beginning and str(beginning)
        await self._nodes.call(node_ids, "expect_faults", bool(self._faults.waiting(time.monotonic())))
        settings = dumps(plan.config), plan.values, plan.seed, plan.rate_limits, self._has_limits
        await self._nodes.call(node_ids, "open", *settings, plan.has_play_money, self._resets, source)
        self._nodes.serving.update(node_ids)

    def stop(self) -> None:
        for task in (self._life, self._return, self._narration):
            if task is not None:
                task.cancel()
        self._nodes.kill_all()
        self._network.close()

    def announcement(self) -> dict[str, Any]:
        urls = [*self.urls.values()]
        fix = [node.fix_address for node in self.plan.config.nodes]
        return {"url": urls[0], "urls": urls, "fix_address": fix[0], "fix_addresses": fix, "seed": self.plan.seed}

    async def describe(self) -> dict[str, object]:
        reports = await self._nodes.call_all("report")
        return self.announcement() | {
            "still": self.plan.is_still,
            "faults": self._faults.waiting(time.monotonic()),
            "cut_off": self._nodes.cut_off,
            "unused_faults": self._faults.unused(time.monotonic()),
            "orders": reports[0][0] if reports else [],
            "refusals": [refusal for _, refusals in reports for refusal in refusals],
            "unknown_requests": sum(map(Counter, await self._nodes.call_all("unknown_requests")), Counter[str]()),
        }

    def narrate(self) -> None:
        """Starts logging faults, resets and leader changes for the user, if standard error is a terminal."""
        if wants_short_form(os.environ, sys.stderr):
            configure_logs("sandbox", os.environ)
            self._narration = self._tasks.create_task(self._narrate_leaders())

    async def _narrate_leaders(self) -> None:
        named = None
        while len(self.urls) > 1:
            async with self._lock:
                with contextlib.suppress(RaftbookError):  # The node has just ended.
                    leader = (await self._nodes.call_one("status"))["leader"]
                    if leader in self._nodes.connected and leader != named:
                        narrator.info("%s is the leader", leader)
                        named = leader
            await asyncio.sleep(_TICK_S)

    # The market.

    async def _live(self) -> None:
        played_at = time.monotonic()
        while True:
            await asyncio.sleep(_TICK_S if self._playbacks else max(_POLL_S, self._steps_at - time.monotonic()))
            async with self._lock:
                # Cap the elapsed time, so that playback pauses if the machine was suspended or is too slow.
                played_s, played_at = min(time.monotonic() - played_at, _STEP_S), time.monotonic()
                for symbol, playback in self._playbacks.items():
                    for price, is_gap in playback.advance(played_s * self.plan.speed):
                        self._prices.set(symbol, price)
                        if is_gap:
                            self._gaps.add(symbol)
                        await self._follow(symbol)
                if time.monotonic() >= self._steps_at:
                    await self._step()

    async def _step(self) -> None:
        prices, command_count = self._prices, 0
        prices.wander(_STEP_S * (1 if self.plan.recordings else self.plan.speed))
        with contextlib.suppress(RaftbookError):  # There is no leader just now.
            free = {symbol: price for symbol, price in prices.all().items() if symbol not in prices.fixed}
            pushed, command_count = await self._nodes.call_one("live", free)
            for symbol, price in pushed.items():
                prices.set(symbol, price)
        for symbol in prices.fixed:
            await self._follow(symbol)
        self._steps_at = time.monotonic() + max(_STEP_S, command_count / self._commands_per_s)

    async def _follow(self, symbol: str) -> None:
        """Makes the simulated traders move the symbol to its target price. Does nothing if it cannot trade now."""
        with contextlib.suppress(RaftbookError):
            await self._nodes.call_one("move", symbol, self._prices.of(symbol), symbol in self._gaps)
            self._gaps.discard(symbol)

    async def set_price(self, symbol: str, text: str, over_s: float) -> dict[str, str]:
        check_symbol(symbol, self.plan.pairs)
        instrument = next(one for one in self.plan.config.instruments if one.symbol == symbol)
        target = checked_price(Decimal(text), instrument, self.plan.prices[symbol])
        async with self._lock:
            resets, began_at = self._resets, time.monotonic()
            first = (await self._nodes.call_one("status"))["prices"].get(symbol, target)
        while True:
            await asyncio.sleep(max(0.0, min(_TICK_S, began_at + over_s - time.monotonic())))
            async with self._lock:
                if resets != self._resets:
                    raise ProblemError(409, "price_not_reached", "the sandbox was reset while the price moved")
                left = max(0.0, 1 - (time.monotonic() - began_at) / over_s) if over_s else 0.0
                await self._move(symbol, target + left * (first - target))
            if not left:
                return {"symbol": symbol, "price": f"{Decimal(text):.{instrument.price_decimals}f}"}

    async def _move(self, symbol: str, price: float) -> None:
        """Moves the symbol's price and its cross rates. Stops its recorded prices, and delays the traders by a step."""
        index = await self._nodes.call_one("move", symbol, price)
        self._playbacks.pop(symbol, None)
        for other, wanted in self._prices.move(symbol, price).items():
            try:
                index = await self._nodes.call_one("move", other, wanted)
            except ProblemError as problem:
                if problem.code != "not_trading":
                    raise
        await self._nodes.call(self._nodes.connected, "catch_up", index)
        self._steps_at = time.monotonic() + _STEP_S

    async def reset(self) -> dict[str, int]:
        async with self._lock:
            await self._bring_back()
            serving, self._nodes.serving = self._nodes.serving, set()
            await self._nodes.call(serving, "close")
            self._resets += 1
            self._begin()
            await self._open(*self.urls, beginning=self._beginning)
            self._steps_at = time.monotonic() + _STEP_S
        narrator.info("the sandbox was reset")
        return {"resets": self._resets}

    # Faults.

    async def add_fault(self, document: Mapping[str, object], asked_at: str = "") -> dict[str, object]:
        """Starts a fault. `asked_at` is the node that got the request; if it must be killed, it answers first."""
        fault = msgspec.convert(document, Fault)
        if fault.kind == "kill_leader":
            return {**document, "killed": await self.kill_leader(fault.seconds, asked_at)}
        if fault.kind == "partition":
            return {**document, "cut_off": await self._partition(fault.seconds)}
        async with self._lock:
            if fault.kind == "disconnect":
                await self._nodes.call_all("disconnect", fault.path or "")
            elif fault.kind in OF_STREAMS:
                if not any(await self._nodes.call_all("disturb_streams", fault)):
                    detail = "no WebSocket of Binance's API is open at this path; connect first, then start the fault"
                    raise ProblemError(409, "no_stream", detail)
            else:
                self._faults.add(fault, time.monotonic())
                await self._nodes.call_all("expect_faults", True)
        narrator.info("fault: %s", fault.kind)
        return {**document}

    async def take_fault(self, visitor: Mapping[str, object]) -> Fault | None:
        return self._faults.take(msgspec.convert(visitor, Visitor), time.monotonic())

    async def end_faults(self) -> dict[str, object]:
        self._faults = Faults()
        await self._nodes.call_all("calm_streams")
        await self._bring_back()
        return {"faults": []}

    async def kill_leader(self, down_s: float | None = None, asked_at: str = "") -> str:
        if len(self.urls) == 1:
            raise ProblemError(409, "one_node", "this sandbox has one node; start it with --nodes 3 to kill leaders")
        async with self._lock:
            leader = await self._leader_to_fail()
            narrator.info("fault: the leader %s is killed", leader)
            if leader == asked_at:
                self._nodes.expect_end(leader)
            else:
                self._nodes.kill(leader)
            self._returns_now = asyncio.Event()
            self._return = self._tasks.create_task(self._restart(leader, _DOWN_S if down_s is None else down_s))
        return leader

    async def _partition(self, seconds: float | None) -> str:
        if len(self.urls) < 3:
            detail = "a partition needs three nodes, so that two can trade on; start the sandbox with --nodes 3"
            raise ProblemError(409, "one_node" if len(self.urls) == 1 else "majority_needed", detail)
        async with self._lock:
            leader = self._nodes.cut_off = await self._leader_to_fail()
            self._network.cut(leader)
            narrator.info("fault: the leader %s is cut off from the other nodes", leader)
            self._returns_now = asyncio.Event()
            self._return = self._tasks.create_task(self._heal(leader, seconds))
        return leader

    async def _heal(self, node_id: str, after_s: float | None) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._returns_now.wait(), after_s)
        self._network.heal()
        await self._nodes.call([node_id], "rejoin")
        self._nodes.cut_off = None
        narrator.info("%s is connected again", node_id)

    async def _leader_to_fail(self) -> str:
        """Waits until all nodes agree on the leader, and returns it. Raises a 409 if a node is down or cut off."""
        if len(self._nodes.connected) < len(self.urls):
            away = f"{self._nodes.cut_off} is cut off" if self._nodes.cut_off else "a killed leader is not back yet"
            raise ProblemError(409, "majority_needed", f"{away}; wait, or bring it back with DELETE /sandbox/faults")
        deadline = time.monotonic() + _ELECTION_S
        while time.monotonic() < deadline:
            leaders = {status["leader"] for status in await self._nodes.call_all("status")}
            if len(leaders) == 1 and (leader := leaders.pop()) is not None:
                return str(leader)
            await asyncio.sleep(_POLL_S)
        raise NoQuorumError("the nodes have no leader; try again")

    async def _restart(self, node_id: str, down_s: float) -> None:
        returns_at = time.monotonic() + down_s
        await self._nodes.await_end(node_id)
        self._nodes.kill(node_id)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._returns_now.wait(), returns_at - time.monotonic())
        await self._nodes.start(node_id)
        await self._open(node_id, beginning=None)
        narrator.info("%s is running again", node_id)
        # Tell the restarted node whether faults are pending: it missed any that were added while it started.
        await self._nodes.call([node_id], "expect_faults", bool(self._faults.waiting(time.monotonic())))

    async def _bring_back(self) -> None:
        if self._return is not None:
            self._returns_now.set()
            await asyncio.wait([self._return])
