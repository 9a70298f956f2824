"""The life of one simulated cluster, from a seed: it trades, things go wrong, everything heals, and all is checked.

The seed decides the size of the cluster, its limits, which faults it meets and when, what its clients want, and every
delay. The same seed gives the same trace, byte for byte.
"""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.member.gossip import REPEAT_AFTER_S, SPREAD_AFTER_S
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.trials.simulation.clients import FIRST_SEED_WITH_LIMITS, SimulatedClient, hand_in
from raftbook.trials.simulation.faults import Nemesis, add_node
from raftbook.trials.simulation.fix_clients import CROWDED_ORDERS_KEPT, finish, fix_clients, is_crowded
from raftbook.trials.simulation.workload import OrderFlow
from raftbook.trials.simulation.world.cluster import SimulatedCluster
from raftbook.trials.simulation.world.node import SimulatedNode
from raftbook.trials.simulation.world.replay import require
from raftbook.trials.simulation.world.settings import FAST_SYNCS_S, ClusterSettings
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import CancelAll, SetAccountLimits
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, NEWEST_LEVEL

DEFAULT_STEPS: Final = 150
CONVERGENCE_S: Final = 20.0
"""Within this time after everything has healed, all nodes must have the same state and empty intakes."""
COMMIT_AGAIN_S: Final = 5.0
"""Within this time after everything has healed, whatever came before, some order must be executed."""
PROBE_AGAIN_S: Final = 0.1
COMMIT_S: Final = 3.0
"""Within this time a healthy cluster must execute an order, wherever it is entered."""
PROBE: Final = CancelAll("client-1")
NEVER: Final = 10**9


@dataclass(slots=True, kw_only=True)
class Figures:
    """What happened in a life, or in several."""

    virtual_s: float = 0.0
    entries: int = 0
    executed: int = 0
    attempts: int = 0
    answered: int = 0
    terms: int = 0
    messages: int = 0
    checks: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    crash_points: Counter[str] = field(default_factory=Counter)
    halts: Counter[str] = field(default_factory=Counter)
    beyond_help: Counter[str] = field(default_factory=Counter)
    """By cause, the lives in which an accident lost a command where no node could notice it (accident_checks.py)."""
    disk_operations: Counter[str] = field(default_factory=Counter)
    events: Counter[str] = field(default_factory=Counter)
    """By kind, and by reason where there is one, what the exchange told."""


@dataclass(slots=True, kw_only=True)
class Outcome(Figures):
    """One life, and how it ended."""

    seed: int
    recovery_s: float = 0.0
    convergence_s: float = 0.0
    trace_digest: str


class Life(Protocol):
    """`live`, or `accidents.live_with_accidents`."""

    def __call__(
        self, seed: int, *, steps: int = ..., member_count: int | None = ..., story: list[str] | None = ...
    ) -> Outcome: ...


def draw_settings(seed: int, member_count: int | None) -> ClusterSettings:
    """The cluster of that seed. It has 1, 3 or 5 members, unless `member_count` is given."""
    draw = random.Random(f"{seed}/settings")  # noqa: S311 (repeatable numbers are wanted, not secret ones)
    flow = OrderFlow(seed, exotic_share=draw_exotic_share(seed))
    peers_draw = random.Random(f"{seed}/peers")  # noqa: S311
    count = draw.choice((3, 3, 3, 5, 5, 1))
    count = member_count or count
    return ClusterSettings(
        member_count=count,
        raft=RaftSettings(
            append_limit_bytes=draw.choice((600, 1 << 20)),
            window_bytes=draw.choice((2_000, 8 << 20)),
            # Nothing takes any time here, so a slice is one entry or all of them.
            apply_slice_s=draw.choice((0.0, 0.005)),
        ),
        snapshot_entries=draw.choice((20, 100, NEVER)),
        retain_entries=draw.randrange(7),
        timers_late_s=draw.choice((0.01, 0.02, 0.05)),
        sequencer=SequencerLimits(
            max_in_flight=draw.choice((1, 3, 8)), max_entry_commands=draw.choice((3, 256)), max_entry_bytes=64 * 1024
        ),
        intake=IntakeLimits(
            max_items=draw.choice((60, 100_000)),
            account_max_items=draw.choice((40, 50_000)),
            peer_max_items=peers_draw.choice((20, 400_000, 400_000, 400_000)),
        ),
        founding_commands=tuple(encode_command(command) for command in flow.instruments()),
        founders=tuple(encode_command(add_node(f"n{number}", is_voter=True)) for number in range(1, count + 1)),
        earlier_releases=draw.choice((0, 0, 0, 0, 0, 0, 1, count)),
        segment_size_bytes=draw.choice((2_000, 20_000, 1 << 26)),
        longest_installation_s=draw.choice((0.0, 0.0, 0.5)),
        snapshot_log_bytes=draw.choice((NEVER, NEVER, 10_000)),
        retain_log_bytes=draw.choice((NEVER, 2_000)),
        clock_drift=draw.choice((0.0, 0.0, 0.001, 0.1)),
        closed_orders_kept=CROWDED_ORDERS_KEPT if is_crowded(seed) else CLOSED_ORDERS_KEPT,
    )


def draw_writing(seed: int, settings: ClusterSettings) -> ClusterSettings:
    """How the nodes of that seed write their logs.

    In every third life, they do as earlier releases: they write no zeros, and no commit notice waits. In half of the
    others, the disks are so fast that a node's loop writes small batches itself.
    """
    if seed % 3 == 0:
        return settings._replace(raft=settings.raft._replace(notice_wait_s=0.0))
    draw = random.Random(f"{seed}/writing")  # noqa: S311 (repeatable numbers are wanted)
    return settings._replace(
        raft=settings.raft._replace(notice_wait_s=draw.choice((settings.raft.notice_wait_s, 0.02))),
        sync_s=FAST_SYNCS_S if seed % 3 == 2 else settings.sync_s,
        zeros_bytes=draw.choice((1_000, 10_000)),
    )


def draw_founding(seed: int, settings: ClusterSettings) -> ClusterSettings:
    """Most lives with limits of accounts begin with small ones. Every fourth begins with the previous release."""
    if seed < FIRST_SEED_WITH_LIMITS:
        return settings
    if seed % 4:
        return settings._replace(founding_limits=(encode_command(SetAccountLimits(None, 30, 10)),))
    return settings._replace(earlier_releases=settings.member_count, earlier_level=NEWEST_LEVEL - 1)


def draw_exotic_share(seed: int) -> float:
    """The share of commands for other things than limit and market orders. If it is 0, nothing expires."""
    return random.Random(f"{seed}/orders").choice((0.0, 0.2, 0.5, 0.8))  # noqa: S311 (repeatable numbers are wanted)


def live(
    seed: int, *, steps: int = DEFAULT_STEPS, member_count: int | None = None, story: list[str] | None = None
) -> Outcome:
    """One life of a cluster. What happened, in words, is appended to `story`.

    Raises:
        AssertionError: a promise was broken (InvariantError), or the code's own assertion failed.
    """
    settings = draw_founding(seed, draw_writing(seed, draw_settings(seed, member_count)))
    with SimulatedCluster(seed=seed, settings=settings) as cluster:
        cluster.story = story
        random_source, exotic_share = cluster.random, draw_exotic_share(seed)
        nemesis = Nemesis(cluster, exotic_share)
        cluster.checks.wrong_clocks = nemesis.wrong_clocks
        pause_s = nemesis.pace_s * random_source.choice((1, 4, 12))
        sets_not_after = random_source.random() < 0.5
        clients = [
            SimulatedClient(cluster, f"client-{number}", pause_s, exotic_share, sets_not_after=sets_not_after)
            for number in range(1, 1 + random_source.randint(1, 4))
        ]
        cluster.note(f"faults: {', '.join(nemesis.names)}")
        if random_source.random() < 0.8:
            cluster.settle()
        for client in clients:
            client.start()
        of_fix = fix_clients(cluster)
        nemesis.act(steps)
        for fix_client in of_fix:
            fix_client.stop()
        for client in clients:
            client.stop()
        nemesis.heal_everything()
        recovery_s, convergence_s = _recover(cluster, clients)
        finish(cluster, of_fix)
        cluster.checks.finished()
        require(not cluster.protocol_errors or nemesis.counts["flip a bit"], "nodes broke their own protocol")
        checks = cluster.checks
        return Outcome(
            seed=seed,
            virtual_s=cluster.scheduler.now - cluster.started_at,
            entries=len(checks.decided),
            executed=len(checks.executed),
            attempts=checks.submissions,
            answered=len(checks.answers),
            terms=max(node.raft.term for node in cluster.members),
            messages=cluster.network.messages_sent,
            checks=checks.checks_made,
            recovery_s=recovery_s,
            convergence_s=convergence_s,
            trace_digest=cluster.trace_digest,
            faults=nemesis.counts,
            crash_points=cluster.crash_points,
            halts=checks.halts,
            disk_operations=sum((node.disk.operation_counts for node in cluster.nodes.values()), Counter[str]()),
            events=checks.events,
        )


def _recover(cluster: SimulatedCluster, clients: list[SimulatedClient]) -> tuple[float, float]:
    """How long it takes until an order is executed again, and until all nodes are at rest with the same state."""
    healed_at, executed_before = cluster.scheduler.now, len(cluster.checks.executed)
    for node in cluster.running:
        _probe(cluster, node)
    cluster.wait(lambda: len(cluster.checks.executed) > executed_before, timeout_s=COMMIT_AGAIN_S)
    recovered_at = cluster.scheduler.now

    def is_at_rest() -> bool:
        is_idle = cluster.is_healthy and all(client.is_idle for client in clients)
        return is_idle and not any(node.member.storage_full or node.has_work_left for node in cluster.members)

    # Some lives give a leader less room than its peers hold, which no configuration can. It takes the rest in rounds.
    rounds = sum(len(node.member.intake) for node in cluster.running) // cluster.settings.intake.peer_max_items
    cluster.wait(is_at_rest, timeout_s=CONVERGENCE_S + rounds * (SPREAD_AFTER_S + REPEAT_AFTER_S))
    converged_at = cluster.scheduler.now
    for node in cluster.members:
        # What is entered at this node is executed on all nodes soon.
        sequence, origin = hand_in(node, [PROBE]), node.member.origin
        assert sequence is not None
        cluster.wait(partial(_have_executed, cluster, origin, sequence), timeout_s=COMMIT_S)
    cluster.settle()
    return recovered_at - healed_at, converged_at - healed_at


def _have_executed(cluster: SimulatedCluster, origin: str, sequence: int) -> bool:
    return all(node.state.exchange.watermarks.get(origin, 0) >= sequence for node in cluster.members)


def _probe(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    """Enters an order, again and again while it is refused. A node notices late that its disk has room again."""

    def enter() -> None:
        if hand_in(node, [PROBE]) is None:
            cluster.scheduler.after(PROBE_AGAIN_S, lambda: _probe(cluster, node))

    node.run(enter)
