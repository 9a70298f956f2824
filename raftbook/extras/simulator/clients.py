"""Clients of a simulated cluster: they trade, and write down what they sent and what they were told.

A client has an account or two of its own. It sends a few commands as a call, a pipeline or a session, and waits for
their outcomes. The senders of raftbook.client decide what is sent again, and to which node.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import count, islice
from random import Random
from typing import Final, NamedTuple

from raftbook.client.policy.nodes import Nodes
from raftbook.client.sending.numbering import Numbering
from raftbook.client.sending.planner import CallSettings
from raftbook.client.sending.sender import Mode
from raftbook.errors import BusyError, MajorityNeededError, NotEnabledError, StorageFullError
from raftbook.extras.simulator.adjustment_workload import AdjustmentFlow
from raftbook.extras.simulator.client_link import ClientLink
from raftbook.extras.simulator.client_shells import BatchShell, SessionShell
from raftbook.extras.simulator.ledger_workload import LedgerFlow
from raftbook.extras.simulator.mistakes import mistake
from raftbook.extras.simulator.mix import Feature, Mix, random_of
from raftbook.extras.simulator.sending_checks import Call, Traced, check_calls
from raftbook.extras.simulator.venue_workload import VenueFlow
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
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
from raftbook.vocabulary.types import ADJUSTMENTS_LEVEL, LEDGER_LEVEL, STOPS_LEVEL, VENUE_LEVEL, Number

BACKED: Final = ("COIN",)
"""The symbols whose orders need funds. Clients trade them once their node's feature level supports balances."""


class _Use(NamedTuple):
    """The feature level that a simulated feature needs, and the chance that a command is drawn from that feature."""

    level: int
    share: float


_USES: Final = {
    Feature.MISTAKES: _Use(VENUE_LEVEL, 0.2),
    Feature.LEDGER: _Use(LEDGER_LEVEL, 0.5),
    Feature.ADJUSTMENTS: _Use(ADJUSTMENTS_LEVEL, 0.15),
    Feature.ACCOUNT_LIMITS: _Use(FIRST_LEVELS[SetAccountLimits], 0.02),
    Feature.VENUE: _Use(VENUE_LEVEL, 0.4),
    Feature.LISTS: _Use(FIRST_LEVELS[NewList], 0.3),
    Feature.MONEY: _Use(FIRST_LEVELS[AddAsset], 1.0),
}

WAIT_S: Final = 6.0
TIMEOUT_S: Final = 1.5
MODES: Final = (*(Mode.CALL, Mode.PIPELINE, Mode.SESSION) * 3, Mode.ONCE)
"""The ways in which a client sends commands. Repeated entries are drawn more often."""
FAULT_SHARES: Final = (0.0, 0.02, 0.1)
UNSTAMPED_SHARE: Final = 0.2
"""The share of clients that never add deduplication stamps to their commands."""
MOMENTS_S: Final = (0.0, 0.002, 0.03, 0.3)
"""The possible delays before a client sends the second part of its commands, or cancels its call."""
BATCH_SIZES: Final = (1, 1, 2, 5, 20)
CARELESS_SHARE: Final = 0.03
"""The share of orders, cancels and replaces that a client sends without checking that they can succeed."""
LEVEL_9_SHARE: Final = 0.3
"""The share of replaces that have an id, and of lists that have `legacy_rules`."""
ODD_SHARE: Final = 0.03
"""The share of commands from outside the order flow: new instruments, mass cancels and ticks."""


class SimulatedClient:
    """A client that trades for the account `name`, from `start` until `stop`."""

    def __init__(
        self, cluster: SimulatedCluster, name: str, pause_s: float, mix: Mix, valid_for_s: float | None
    ) -> None:
        """`pause_s` is the mean time between an answer and the next request."""
        self.name = name
        self._cluster = cluster
        self._pause_s = pause_s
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
        self._ledger = LedgerFlow(self._random, name, is_tiny=cluster.settings.closed_orders_kept == 1)
        self._is_stopped = False
        self.link = ClientLink(cluster, name)
        self._fault_share = self._random.choice(FAULT_SHARES)
        self._valid_for_s = valid_for_s
        # All clients number their senders from 1, to test that deduplication keeps different API keys apart.
        self._numbering = None if self._random.random() < UNSTAMPED_SHARE else Numbering(count(1).__next__)
        self._numbers = count(1)
        self._calls: list[Call] = []
        self._open: Call | None = None

    def start(self) -> None:
        self._is_stopped, self.link.fault_share = False, self._fault_share
        self.link.after(self._random.uniform(0.0, self._pause_s), self._send_next)

    def stop(self) -> None:
        """Stops making new calls, and turns off the faults on this client's link. A call in progress continues."""
        self._is_stopped, self.link.fault_share = True, 0.0

    @property
    def is_idle(self) -> bool:
        return self._open is None

    def check(self) -> None:
        check_calls(self._cluster.checks, self._calls)

    def check_progress(self) -> None:
        """Checks that this client still gets reports from a healthy cluster, even if one response is lost."""
        self.link.context = self.link.context._replace(nodes=Nodes(self._urls))
        for loses_reports in (False, True):
            self.link.loses_next_reports = loses_reports
            call = self._call(self._random.choice((Mode.CALL, Mode.PIPELINE, Mode.SESSION)), [Tick(), Tick()])
            self._cluster.wait(lambda: self.is_idle)
            for one in call.commands:
                require(one.report, f"{one.name} gets no report from a healthy cluster: {one.error!r}")

    @property
    def _urls(self) -> list[str]:
        return [node.machine for node in self._cluster.members]

    @property
    def _node(self) -> SimulatedNode:
        return self._cluster.nodes[self.link.context.nodes.current]

    def _send_next(self) -> None:
        if self.is_idle and not self._is_stopped:
            size = self._random.choice(BATCH_SIZES)
            commands = careful(iter(self._draw_command, None), self._node, self._random)
            self._call(self._random.choice(MODES), [self._next_command(commands) for _ in range(size)])

    def _call(self, mode: Mode, commands: list[Command]) -> Call:
        link, draw = self.link, self._random
        link.context.nodes.learn(self._urls)
        traced = [Traced(f"{self.name}/{next(self._numbers)}", one, self._valid_for_s) for one in commands]
        call = self._open = Call(mode, traced)
        self._calls.append(call)
        self._cluster.note(f"{mode} begins with {traced[0].name}")
        at_once = draw.randint(1, len(traced)) if mode in (Mode.PIPELINE, Mode.SESSION) else len(traced)
        rest = traced[at_once:]

        def on_idle() -> None:
            if self._open is call and not rest:
                self._open = None
                link.after(draw.expovariate(1 / self._pause_s), self._send_next)

        def add_rest() -> None:
            rest.clear()
            shell.add(traced[at_once:])

        shell = self._shell(mode, len(traced), on_idle)
        shell.add(traced[:at_once])
        if rest:
            link.after(draw.choice(MOMENTS_S), add_rest)
        if link.has_fault(2.0):
            link.after(draw.choice(MOMENTS_S), shell.cancel)
        return call

    def _shell(self, mode: Mode, size: int, on_idle: Callable[[], None]) -> BatchShell | SessionShell:
        if mode is Mode.SESSION:
            return SessionShell(self.link, self._numbering, WAIT_S, on_idle)
        batch = 1 + size // 3 if mode is Mode.PIPELINE else size
        numbering, wait_s = (None, self._random.choice((0.0, 1.0))) if mode is Mode.ONCE else (self._numbering, WAIT_S)
        return BatchShell(self.link, numbering, CallSettings(mode, batch, wait_s, TIMEOUT_S, TIMEOUT_S), on_idle)

    def _next_command(self, commands: Iterator[Command]) -> Command:
        if self._wants(Feature.MISTAKES):
            return mistake(self._random, self.name, f"mistake-{next(self._mistakes)}")
        if self._wants(Feature.LEDGER):
            return self._ledger.command(self._cluster.scheduler.time_ns, self._node.state.exchange.feature_level)
        if self._wants(Feature.ADJUSTMENTS):
            return self._adjustments.command(self._node.state.exchange)
        return self._with_level_9(next(commands))

    def _with_level_9(self, command: Command) -> Command:
        """Gives some commands the optional fields of level 9. Replaces share a few ids, so that some are in use."""
        if self._node.state.exchange.feature_level < STOPS_LEVEL or self._random.random() > LEVEL_9_SHARE:
            return command
        if isinstance(command, ReplaceOrder):
            return command._replace(replace_id=self._random.choice("abc"))
        return command._replace(legacy_rules=True) if isinstance(command, NewList) else command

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
        """Returns a command that sets limits for all accounts or this one. Most are low enough to refuse orders."""
        choice = self._random.choice
        return SetAccountLimits(choice((None, self.name)), choice((None, 0, 10, 20)), choice((None, 0, 1, 1, 10)))


def careful(commands: Iterable[Command], node: SimulatedNode, draw: Random) -> Iterator[Command]:
    """Yields the commands, but drops most of those that the node would refuse, since a refusal tests little.

    A cancel of an order that is gone may be redirected to an open order, so that the books stay small.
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
    """Submits all commands, and returns the first sequence number, or None if refused. Runs in the node's process."""
    node.checks.submissions += len(commands)
    try:
        return node.enter(commands)
    except BusyError, StorageFullError, NotEnabledError, MajorityNeededError:
        return None


def flood(cluster: SimulatedCluster, node: SimulatedNode, size: int, number: int, mix: Mix) -> None:
    """Submits `size` commands in the node's process, and ignores the answers. `number` makes their ids unique."""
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
