"""Clients of a simulated cluster: they trade, and write down what they sent and what they were told.

A client has an account or two of its own, sends a few commands at a time to one node, and waits for all the answers.
If an answer does not come in time, the client sends the same command, with the same client order id, to another node.
It does so until it has a definite answer or loses patience.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import count, islice
from random import Random
from typing import Final, NamedTuple

from raftbook.errors import BusyError, MajorityNeededError, NotEnabledError, StorageFullError
from raftbook.trials.simulation.adjustment_workload import AdjustmentFlow
from raftbook.trials.simulation.mistakes import mistake
from raftbook.trials.simulation.mix import Feature, Mix, random_of
from raftbook.trials.simulation.venue_workload import VenueFlow
from raftbook.trials.simulation.workload import OrderFlow
from raftbook.trials.simulation.world.cluster import SimulatedCluster
from raftbook.trials.simulation.world.node import SimulatedNode
from raftbook.vocabulary.commands import (
    FIRST_LEVELS,
    AddAsset,
    AddInstrument,
    CancelAll,
    CancelOrder,
    Command,
    NewList,
    NewOrder,
    ReplaceOrder,
    SetAccountLimits,
    Tick,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import ADJUSTMENTS_LEVEL, VENUE_LEVEL, Number

BACKED: Final = ("COIN",)
"""Instruments with money. Clients trade in them as soon as their node has the feature level for that."""


class _Use(NamedTuple):
    """The feature level that a feature needs, and its share of the remaining commands."""

    level: int
    share: float


_USES: Final = {
    Feature.MISTAKES: _Use(VENUE_LEVEL, 0.2),
    Feature.ADJUSTMENTS: _Use(ADJUSTMENTS_LEVEL, 0.15),
    Feature.ACCOUNT_LIMITS: _Use(FIRST_LEVELS[SetAccountLimits], 0.02),
    Feature.VENUE: _Use(VENUE_LEVEL, 0.4),
    Feature.LISTS: _Use(FIRST_LEVELS[NewList], 0.3),
    Feature.MONEY: _Use(FIRST_LEVELS[AddAsset], 1.0),
}

ANSWER_DELAY_S: Final = (0.0001, 0.001)
PATIENCE_S: Final = 1.5
MAX_ATTEMPTS: Final = 6
LIFETIME_NS: Final = 5_000_000_000
BATCH_SIZES: Final = (1, 1, 2, 5, 20)
CARELESS_SHARE: Final = 0.03
"""The share of orders, cancels and replaces that a client sends without a look at the market."""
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

    def __init__(self, cluster: SimulatedCluster, name: str, pause_s: float, mix: Mix, *, sets_not_after: bool) -> None:
        """`pause_s` is the mean time between an answer and the next request."""
        self.name = name
        self._cluster = cluster
        self._pause_s = pause_s
        self._sets_not_after = sets_not_after
        self._random = random_of(cluster.seed, name)
        self._mix = mix
        self._mistakes = count(1)
        exotic_share = mix.exotic_share
        seed, clock = self._random.randrange(1 << 30), lambda: cluster.scheduler.time_ns
        flow = partial(OrderFlow, seed, accounts=(name, f"{name}-2"), exotic_share=exotic_share, clock=clock)
        self._flow = flow(client_order_id_prefix=f"{name}-")
        self._flow_with_money = flow(client_order_id_prefix=f"{name}-money-", backed=BACKED)
        self._venue = VenueFlow(seed + 1, (name, f"{name}-2"), f"{name}-venue-", exotic_share, clock)
        self._adjustments = AdjustmentFlow(self._random, name)
        self._is_stopped = False
        self._node = self._random.choice(list(cluster.nodes.values()))
        self._open: list[_Request] = []

    def start(self) -> None:
        self._is_stopped = False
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
        commands = careful(iter(self._draw_command, None), self._node, self._random)
        request = _Request([self._next_command(commands) for _ in range(size)])
        self._open.append(request)
        self._send(request)

    def _next_command(self, commands: Iterator[Command]) -> Command:
        if self._wants(Feature.MISTAKES):
            return mistake(self._random, self.name, f"mistake-{next(self._mistakes)}")
        if self._wants(Feature.ADJUSTMENTS):
            return self._adjustments.command(self._node.state.exchange)
        command = next(commands)
        if self._sets_not_after and isinstance(command, NewOrder | NewList):
            return command._replace(not_after=self._cluster.scheduler.time_ns + LIFETIME_NS)
        return command

    def _draw_command(self) -> Command:
        if self._random.random() < ODD_SHARE:
            known = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))
            return self._random.choice((known, CancelAll(self.name), Tick()))
        if self._wants(Feature.ACCOUNT_LIMITS):
            return self._limits()
        if self._wants(Feature.VENUE):
            return self._venue.command(self._node.state.exchange.statuses)
        if self._wants(Feature.LISTS):
            return self._flow_with_money.linked()
        return next(self._flow_with_money if self._wants(Feature.MONEY) else self._flow)

    def _wants(self, feature: Feature) -> bool:
        return _has(self._mix, feature, self._node) and self._random.random() < _USES[feature].share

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


def careful(commands: Iterable[Command], node: SimulatedNode, draw: Random) -> Iterator[Command]:
    """These commands, without most of those that the node would refuse now. A refused command tests little.

    A cancel of an order that is gone becomes one of an open order, so that the books stay small.
    """
    exchange, canceled = node.state.exchange, set[str | None]()
    for command in commands:
        if not isinstance(command, NewOrder | NewList | CancelOrder | ReplaceOrder) or draw.random() < CARELESS_SHARE:
            yield command
        elif isinstance(command, NewOrder | NewList):
            if exchange.refusal_of(command) is None:
                yield command
        else:
            name = command.client_order_id
            names = [one.client_order_id.decode() for one in exchange.registry.open_orders(command.account)]
            names = [one for one in names if one not in canceled]
            if isinstance(command, CancelOrder):
                name = draw.choice(names) if names and name not in names and draw.random() < 0.5 else name
                canceled.add(name)
            if name in names:
                yield command._replace(client_order_id=name)


def hand_in(node: SimulatedNode, commands: list[Command]) -> int | None:
    """In the node's process: its desk takes all of these commands, and numbers them from the result on, or none."""
    node.checks.submissions += len(commands)
    try:
        return node.enter(commands)
    except (BusyError, StorageFullError, NotEnabledError, MajorityNeededError):
        return None


def flood(cluster: SimulatedCluster, node: SimulatedNode, size: int, number: int, mix: Mix) -> None:
    """In the node's process: someone enters `size` commands at once, and goes away without the answers.

    `number` keeps the ids of several floods apart.
    """
    name, backed = f"flood-{number}", BACKED if _has(mix, Feature.MONEY, node) else ()
    flow = OrderFlow(
        number,
        accounts=(name,),
        client_order_id_prefix=f"{name}-",
        exotic_share=mix.exotic_share,
        clock=lambda: cluster.scheduler.time_ns,
        backed=backed,
    )
    hand_in(node, list(islice(careful(flow, node, cluster.random), size)))


def _has(mix: Mix, feature: Feature, node: SimulatedNode) -> bool:
    return feature in mix.features and node.state.exchange.feature_level >= _USES[feature].level
