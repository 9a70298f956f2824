"""The traders, the network and the faults of one run: drawn from a seed, or fixed in a scenario."""

import os
import random
import zlib
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.extras.local_cluster.recorded_flow import read_commands
from raftbook.formats.json import command_to_json
from raftbook.vocabulary.commands import CancelOrder, NewOrder
from tests.system.chaos.participants import makers
from tests.system.chaos.participants.program import STEPS, WAYS, Trader
from tests.system.chaos.schedule import LEADER, REMOVALS, WRONG_CLOCKS_S, Fault, FaultKind

FOLLOWER: Final = "follower"
"""As a target: the first node that does not lead, in the order in which the participants name the nodes."""
BUSIEST: Final = "busiest node"
"""As a target: the node to which the proxy sends the most traders."""
NETWORKS: Final = ("direct", "HAProxy", "150 ms")
FAULTS_PER_SEED: Final = 4
BRIEF_S: Final = 3.0
"""A shorter fault ends on time. Any other lasts until the traders have shown that they can go on in spite of it."""
OPERATOR: Final = "operator"

_OF_PROCESS: Final = (FaultKind.KILL, FaultKind.TERMINATE, FaultKind.PAUSE, FaultKind.ISOLATE)
_INSTANCES: Final = ("alice", "bob", "carol")
_INSTANCE_OF: Final = dict.fromkeys(WAYS, "alice") | {"pipeline": "bob", "submit_once": "carol"}
"""The ways that leave pending commands have their own instances, so that the wait for these excuses nobody else."""
_TRADERS: Final = (
    *(Trader(way, way) for way in WAYS),
    *(Trader(f"{instance}-{way}", way, instance) for way, instance in _INSTANCE_OF.items()),
    Trader(OPERATOR, "submit", steps=("halted", "trading")),
    *makers.TRADERS,
)


class Plan(NamedTuple):
    """The faults come one after the other. Participants name the node `first` before the others."""

    faults: tuple[Fault, ...]
    traders: tuple[Trader, ...] = _TRADERS
    network: str = "direct"
    first: str = LEADER
    seed: int = 0
    is_timed: bool = False
    """Whether calls and live books must be back within 5 s, unless their node hangs."""

    @property
    def instances(self) -> list[str]:
        return sorted({trader.instance for trader in self.traders} - {None})

    @property
    def compares(self) -> bool:
        return any(trader.is_of_last_release for trader in self.traders)

    def __str__(self) -> str:
        return f"{len(self.traders)} traders, {self.network}, {self.first} first: {', '.join(map(named, self.faults))}"


def named(fault: Fault) -> str:
    return " ".join((fault.kind, *fault.targets)) + (f" by {fault.amount:+g} s" if fault.amount else "")


def fault_of(kind: FaultKind, *targets: str, duration_s: float = 6.0, amount: float = 0.0) -> Fault:
    """By default, it lasts longer than a live book may take to notice it."""
    return Fault(0.0, kind, targets, duration_s, amount)


def draw_plan(seed: int) -> Plan:
    draw = random.Random(f"{seed}/participants")
    faults = []
    for _ in range(FAULTS_PER_SEED):
        of_node = (draw.choice((*_OF_PROCESS, FaultKind.UNPLUG, FaultKind.STRAND)), draw.choice((LEADER, FOLLOWER)))
        of_instance = (draw.choice(_OF_PROCESS), draw.choice(_INSTANCES))
        of_all = (draw.choice((FaultKind.KILL_ALL, FaultKind.PAUSE_ALL)),)
        (chosen,) = draw.choices((of_node, of_instance, of_all), (6, 3, 1))
        faults.append(fault_of(*chosen, duration_s=draw.uniform(0.0, 9.0)))
    first, clock_of, removed = (draw.choice((LEADER, FOLLOWER)) for _ in range(3))
    clock = fault_of(FaultKind.WRONG_CLOCK, clock_of, amount=draw.choice(WRONG_CLOCKS_S))
    faults.insert(draw.randint(0, len(faults)), clock)
    if draw.random() < 0.5:  # It comes last, since two nodes survive no further fault.
        faults.append(fault_of(draw.choice(REMOVALS), removed, duration_s=draw.uniform(0.0, 6.0)))
    return Plan(tuple(faults), _TRADERS, NETWORKS[seed % len(NETWORKS)], first, seed)


def short() -> list[Plan]:
    cut, freeze = fault_of(FaultKind.ISOLATE, LEADER), fault_of(FaultKind.PAUSE, "alice")
    brief = fault_of(FaultKind.PAUSE, "alice", duration_s=3.5)  # It must cost no connection.
    return [Plan((cut, brief, freeze, fault_of(FaultKind.KILL, "alice", duration_s=0.0)))]


def outages() -> list[Plan]:
    """A node dies with pending orders, and then the venue is down for over a minute."""
    return [Plan((fault_of(FaultKind.STRAND, LEADER), fault_of(FaultKind.KILL_ALL, duration_s=65.0)))]


def outside() -> list[Plan]:
    """Programs, instances and the command line reach only HAProxy. Each node is killed, which hits every trader."""
    traders = (*_TRADERS, Trader("pipe", "pipe", pause_s=0.01), Trader("command", "command", steps=("rest", "cancel")))
    kills = (fault_of(FaultKind.KILL, node_id) for node_id in ("n1", "n2", "n3"))
    faults = (*kills, fault_of(FaultKind.TERMINATE, BUSIEST), fault_of(FaultKind.PAUSE, BUSIEST))
    return [Plan(faults, traders, "HAProxy", is_timed=True)]


def clocks_and_removal() -> list[Plan]:
    """The leader's clock is behind, and then ahead. Then the leader is removed in its absence, and comes back."""
    clocks = [fault_of(FaultKind.WRONG_CLOCK, LEADER, duration_s=BRIEF_S, amount=one) for one in WRONG_CLOCKS_S]
    frozen, cut_off, killed = (fault_of(kind, LEADER, duration_s=BRIEF_S) for kind in REMOVALS)
    return [Plan((*clocks, frozen)), Plan((*clocks, killed), network="HAProxy"), Plan((cut_off,))]


def six_traders() -> list[Plan]:
    """Six traders with default settings trade without a pause. The leader stops, is killed, or hangs."""
    steps = ("rest", "replace", "trade", "cancel_all")
    traders = tuple(
        Trader(account, way, instance, steps, pause_s=0.0, stall_timeout_s=None)
        for way, name in zip(("submit", "session", "pipeline"), _INSTANCES, strict=True)
        for account, instance in ((way, None), (f"{name}-{way}", name))
    )
    return [Plan((fault_of(kind, LEADER),), traders) for kind in (FaultKind.TERMINATE, FaultKind.KILL, FaultKind.PAUSE)]


def last_release() -> list[Plan]:
    """Each trader has a twin that uses the last release, also for its instance. Each pair meets a fault at one step."""
    ours = [
        Trader(f"{instance or 'direct'}-{way}-{STEPS[place]}", way, instance, rests_before=place)
        for way in ("submit", "session", "pipeline")
        for instance in (None, _INSTANCE_OF[way])
        for place in map(STEPS.index, ("replace", "trade", "cancel", "cancel_all"))
    ]
    # The search for the leader runs in the background, so chance would take twins to different nodes.
    ours = [replace(one, prefer_leader=False, pause_s=1.0) for one in ours]
    twins = [
        replace(one, account=twin(one.account), instance=one.instance and twin(one.instance), is_of_last_release=True)
        for one in ours
    ]
    traders = (*ours, *twins)
    # Otherwise the end of the pause would race with the time limits.
    patient = tuple(replace(one, patience_s=30.0, stall_timeout_s=None) for one in traders)
    return [
        *(Plan((fault_of(kind, LEADER),), traders) for kind in _OF_PROCESS),
        Plan((fault_of(FaultKind.PAUSE, FOLLOWER),), traders, first=FOLLOWER),
        Plan((fault_of(FaultKind.PAUSE_ALL, duration_s=4.5),), patient),
    ]


def twin(name: str) -> str:
    return f"old-{name}"


def main_job() -> list[Plan]:
    """Three participants send the new orders and cancels of a recorded day to their instances, behind HAProxy."""
    folder = Path(os.environ.get("RAFTBOOK_TEST_DATA") or PROJECT_FOLDER.parent / "shared" / "data")
    flows = {name: [] for name in _INSTANCES}
    for command in read_commands(folder / "AMZN_flow_5.csv.gz", symbol="ACME", account="any", tell=print):
        if isinstance(command, NewOrder | CancelOrder):
            name = _INSTANCES[zlib.crc32(command.client_order_id.encode()) % len(_INSTANCES)]
            flows[name].append(command_to_json(command._replace(account=name)))
    traders = tuple(
        Trader(name, way, name, ("flow",), pause_s=0.1, patience_s=60.0, flow=tuple(flows[name]))
        for name, way in zip(_INSTANCES, ("submit_many", "session", "pipeline"), strict=True)
    )
    faults = tuple(fault_of(kind, LEADER) for kind in (FaultKind.KILL, FaultKind.PAUSE, FaultKind.ISOLATE))
    return [Plan(faults, traders, "HAProxy")]


SCENARIOS: Final = {
    plans.__name__.replace("_", "-"): plans
    for plans in (short, outages, outside, clocks_and_removal, six_traders, last_release, main_job)
}
