"""Clients of a simulated cluster: they trade, and write down what they sent and what they were told.

A client has an account or two of its own, sends a few commands at a time to one node, and waits for all the answers.
If an answer does not come in time, the client sends the same command, with the same client order id, to another node.
It does so until it has a definite answer or loses patience.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from raftbook.errors import BusyError, MajorityNeededError, NotEnabledError, StorageFullError
from raftbook.trials.simulation.fix_clients import FIRST_SEED_WITH_FIX
from raftbook.trials.simulation.venue_workload import VenueFlow
from raftbook.trials.simulation.workload import OrderFlow
from raftbook.trials.simulation.world.cluster import SimulatedCluster
from raftbook.trials.simulation.world.node import SimulatedNode
from raftbook.vocabulary.commands import (
    FIRST_LEVELS,
    AddAsset,
    AddInstrument,
    CancelAll,
    Command,
    NewList,
    NewOrder,
    SetAccountLimits,
    Tick,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import VENUE_LEVEL, Number

BACKED: Final = ("COIN",)
"""Instruments with money. Clients trade in them as soon as their node has the feature level for that."""
LEVEL_OF_MONEY: Final = FIRST_LEVELS[AddAsset]
FIRST_SEED_WITH_LISTS: Final = 301
"""The seeds of the remedies are lower (remedies.MAX_SEEDS). Other orders would change their lives."""
LINKED_SHARE: Final = 0.3
"""Of lists and conditional orders, as soon as the client's node has the feature level for them."""
FIRST_SEED_WITH_VENUE: Final = FIRST_SEED_WITH_FIX
VENUE_SHARE: Final = 0.4
"""Of commands about schedules and contracts, as soon as the client's node has the feature level for them."""
FIRST_SEED_WITH_LIMITS: Final = 7_001
LIMITS_SHARE: Final = 0.03
"""Of commands that set limits of accounts, as soon as the client's node has the feature level for them."""

ANSWER_DELAY_S: Final = (0.0001, 0.001)
PATIENCE_S: Final = 1.5
MAX_ATTEMPTS: Final = 6
LIFETIME_NS: Final = 5_000_000_000
BATCH_SIZES: Final = (1, 1, 2, 5, 20)
ODD_SHARE: Final = 0.03
"""Of commands other than an order flow's: new instruments, mass cancels, ticks."""


@dataclass(slots=True, eq=False)
class _Request:
    """Commands that were sent together. The answers to `current` are waited for, and to no earlier sending."""

    unanswered: list[Command]
    current: list[Command] | None = None
    times_sent: int = 0


class SimulatedClient:
    """`name` is its account's too. It starts to trade when `start` is called, and stops after `stop`."""

    def __init__(
        self, cluster: SimulatedCluster, name: str, pause_s: float, exotic_share: float, *, sets_not_after: bool
    ) -> None:
        """`pause_s` is the mean time between an answer and the next request. `exotic_share` is as in OrderFlow."""
        self.name = name
        self._cluster = cluster
        self._pause_s = pause_s
        self._sets_not_after = sets_not_after
        self._random = random.Random(f"{cluster.seed}/{name}")  # noqa: S311 (repeatable numbers are wanted)
        seed, clock = self._random.randrange(1 << 30), lambda: cluster.scheduler.time_ns
        flow = partial(OrderFlow, seed, accounts=(name, f"{name}-2"), exotic_share=exotic_share, clock=clock)
        self._flow = flow(client_order_id_prefix=f"{name}-")
        self._flow_with_money = flow(client_order_id_prefix=f"{name}-money-", backed=BACKED)
        self._venue = VenueFlow(seed + 1, (name, f"{name}-2"), f"{name}-venue-", exotic_share, clock)
        self._is_stopped = False
        self._node = self._random.choice(list(cluster.nodes.values()))
        self._open: list[_Request] = []

    def start(self) -> None:
        self._later(self._random.uniform(0.0, self._pause_s), self._send_next)

    def stop(self) -> None:
        """Sends nothing new, but still waits for open requests, and repeats them."""
        self._is_stopped = True

    @property
    def is_idle(self) -> bool:
        return not self._open

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        self._cluster.scheduler.after(delay_s, action)

    def _send_next(self) -> None:
        if self._is_stopped:
            return
        size = self._random.choice(BATCH_SIZES)
        request = _Request([self._next_command() for _ in range(size)])
        self._open.append(request)
        self._send(request)

    def _next_command(self) -> Command:
        if self._random.random() < ODD_SHARE:
            known = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))
            return self._random.choice((known, CancelAll(self.name), Tick()))
        exchange, seed = self._node.state.exchange, self._cluster.seed
        has_lists = exchange.feature_level >= FIRST_LEVELS[NewList] and seed >= FIRST_SEED_WITH_LISTS
        has_venue = exchange.feature_level >= VENUE_LEVEL and seed >= FIRST_SEED_WITH_VENUE
        has_limits = exchange.feature_level >= FIRST_LEVELS[SetAccountLimits] and seed >= FIRST_SEED_WITH_LIMITS
        if has_limits and self._random.random() < LIMITS_SHARE:
            return self._limits()
        if has_venue and self._random.random() < VENUE_SHARE:
            command = self._venue.command(exchange.statuses)
        elif has_lists and self._random.random() < LINKED_SHARE:
            command = self._flow_with_money.linked()
        else:
            command = next(self._flow_with_money if _has_money(self._node) else self._flow)
        if self._sets_not_after and isinstance(command, NewOrder | NewList):
            return command._replace(not_after=self._cluster.scheduler.time_ns + LIFETIME_NS)
        return command

    def _limits(self) -> SetAccountLimits:
        """Limits for the venue or for this client. Most are so small that orders are refused."""
        choice = self._random.choice
        return SetAccountLimits(choice((None, self.name)), choice((None, 0, 5, 20)), choice((None, 0, 1, 1, 10)))

    def _send(self, request: _Request) -> None:
        """Sends the commands without a definite answer to the current node."""
        request.times_sent += 1
        node = self._node
        commands = request.current = list(request.unanswered)
        self._later(self._random.uniform(*ANSWER_DELAY_S), lambda: self._arrive(node, request, commands))
        self._later(PATIENCE_S, lambda: self._try_elsewhere(request, commands))

    def _arrive(self, node: SimulatedNode, request: _Request, commands: list[Command]) -> None:
        if node.is_running:
            node.run(lambda: self._enter(node, request, commands))
        else:
            self._later(self._random.uniform(*ANSWER_DELAY_S), lambda: self._try_elsewhere(request, commands))

    def _enter(self, node: SimulatedNode, request: _Request, commands: list[Command]) -> None:
        """In the node's process."""
        first_sequence = hand_in(node, commands)
        if first_sequence is None:
            self._later(self._random.uniform(*ANSWER_DELAY_S), lambda: self._try_elsewhere(request, commands))
            return
        for sequence, command in enumerate(commands, first_sequence):

            def answer(execution: Execution, command: Command = command) -> None:
                # The report leaves the node here; that it arrives is not certain.
                node.later(
                    self._random.uniform(*ANSWER_DELAY_S), lambda: self._answered(request, commands, command, execution)
                )

            node.waiting[node.member.origin, sequence] = answer

    def _answered(self, request: _Request, commands: list[Command], command: Command, execution: Execution) -> None:
        if request.current is not commands:
            # The client has hung up.
            return
        self._cluster.checks.answers.append(execution)
        request.unanswered.remove(command)
        if not request.unanswered:
            self._done(request)

    def _try_elsewhere(self, request: _Request, commands: list[Command]) -> None:
        if request.current is not commands:
            return
        request.current = None
        self._node = self._random.choice(self._cluster.others(self._node) or [self._node])
        if request.times_sent < MAX_ATTEMPTS:
            self._later(self._random.uniform(0.01, 0.2), lambda: self._send(request))
        else:
            self._done(request)

    def _done(self, request: _Request) -> None:
        request.current = None
        self._open.remove(request)
        self._later(self._random.expovariate(1 / self._pause_s), self._send_next)


def hand_in(node: SimulatedNode, commands: list[Command]) -> int | None:
    """In the node's process: its desk takes all of these commands, and numbers them from the result on, or none."""
    node.checks.submissions += len(commands)
    try:
        return node.enter(commands)
    except (BusyError, StorageFullError, NotEnabledError, MajorityNeededError):
        return None


def flood(cluster: SimulatedCluster, node: SimulatedNode, count: int, number: int, exotic_share: float) -> None:
    """In the node's process: someone enters `count` commands at once, and goes away without the answers.

    `number` keeps the ids of several floods apart.
    """
    name, backed = f"flood-{number}", BACKED if _has_money(node) else ()
    flow = OrderFlow(
        number,
        accounts=(name,),
        client_order_id_prefix=f"{name}-",
        exotic_share=exotic_share,
        clock=lambda: cluster.scheduler.time_ns,
        backed=backed,
    )
    hand_in(node, list(islice(flow, count)))


def _has_money(node: SimulatedNode) -> bool:
    return node.state.exchange.feature_level >= LEVEL_OF_MONEY
