"""One simulation run (a "life") of a cluster: clients trade, faults happen, all faults heal, and the checks run.

The seed decides the run's features (mix.py), the timing of each fault, the clients' commands, and every delay. The same
seed gives the same trace, byte for byte.
"""

from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from raftbook.cluster.member.gossip import REPEAT_AFTER_S, SPREAD_AFTER_S
from raftbook.extras.simulator.clients import SimulatedClient, hand_in
from raftbook.extras.simulator.faults import Nemesis
from raftbook.extras.simulator.final_checks import check_clean_stop, check_histories, check_idle
from raftbook.extras.simulator.fix_clients import FixClient, finish, fix_clients
from raftbook.extras.simulator.heavy_trader import HeavyTrader
from raftbook.extras.simulator.instance import SimulatedInstance
from raftbook.extras.simulator.mix import NO_FOCUS, Feature, Focus, draw_mix
from raftbook.extras.simulator.reader import Reader
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import DAY_NS

DEFAULT_STEPS: Final = 150
CONVERGENCE_S: Final = 20.0
"""Within this time after all faults have healed, all nodes must have the same state and no queued commands."""
COMMIT_AGAIN_S: Final = 5.0
"""Within this time after all faults have healed, the cluster must execute a command again."""
READ_EVERY_STEPS: Final = 4
PROBE_AGAIN_S: Final = 0.1
COMMIT_S: Final = 3.0
"""Within this time a healthy cluster must execute an order, wherever it is entered."""
PROBE: Final = CancelAll("client-1")


@dataclass(slots=True, kw_only=True)
class Figures:
    """Statistics of one or more simulation runs."""

    virtual_s: float = 0.0
    entries: int = 0
    executed: int = 0
    attempts: int = 0
    answered: int = 0
    terms: int = 0
    messages: int = 0
    checks: int = 0
    features: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    crash_points: Counter[str] = field(default_factory=Counter)
    halts: Counter[str] = field(default_factory=Counter)
    recoveries: Counter[str] = field(default_factory=Counter)
    beyond_help: Counter[str] = field(default_factory=Counter)
    """Counts by cause the runs in which an operator mistake lost a command undetectably (accident_checks.py)."""
    disk_operations: Counter[str] = field(default_factory=Counter)
    commands: Counter[str] = field(default_factory=Counter)
    """Counts executed commands by op. A FIX request is counted both as itself and as the command that it wraps."""
    events: Counter[str] = field(default_factory=Counter)
    """The exchange's events by kind, and by reason where there is one."""


@dataclass(slots=True, kw_only=True)
class LifeResult(Figures):
    """The result of one simulation run."""

    seed: int
    recovery_s: float = 0.0
    convergence_s: float = 0.0
    honest_wait: int = 0
    """The most log entries for which another trader's order waited behind the heavy trader's batch."""
    trace_digest: str


class Life(Protocol):
    """A function that runs one simulation: `live` or `accidents.live_with_accidents`."""

    def __call__(
        self, seed: int, *, steps: int = ..., focus: Focus = ..., story: list[str] | None = ...
    ) -> LifeResult: ...


def live(
    seed: int, *, steps: int = DEFAULT_STEPS, focus: Focus = NO_FOCUS, story: list[str] | None = None
) -> LifeResult:
    """Runs one simulation of a cluster, and appends a readable trace to `story`.

    Raises AssertionError if an invariant is broken (InvariantError), or if an assertion in the product fails.
    """
    mix = draw_mix(seed, focus)
    with SimulatedCluster(seed=seed, settings=mix.settings) as cluster:
        cluster.story = story
        random_source, checks = cluster.random, cluster.checks
        nemesis = Nemesis(cluster, mix)
        checks.wrong_clocks, checks.is_unscripted = nemesis.wrong_clocks, True
        checks.check_each_step()
        checks.needs_pre_vote = mix.has_pre_vote
        pause_s = nemesis.pace_s * random_source.choice((1, 4, 12))
        valid_for_s = 60.0 if random_source.random() < 0.5 else None
        clients = [
            SimulatedClient(cluster, f"client-{number}", pause_s, mix, valid_for_s)
            for number in range(1, 1 + random_source.randint(1, 4))
        ]
        heavy = [HeavyTrader(cluster)] if Feature.HEAVY_TRADER in mix.features else []
        instances = [SimulatedInstance(cluster)] if Feature.INSTANCE in mix.features else []
        cluster.note(f"features: {', '.join(sorted(mix.features))}; faults: {', '.join(nemesis.names)}")
        if random_source.random() < 0.8:
            cluster.settle()
        of_fix = fix_clients(cluster, mix)
        reader = Reader(cluster, READ_EVERY_STEPS * nemesis.pace_s)
        traders: list[SimulatedClient | HeavyTrader | FixClient | Reader] = [*clients, *heavy, *of_fix, reader]
        for trader in traders:
            trader.start()
        _act(cluster, nemesis, steps, has_pre_vote=mix.has_pre_vote)
        for trader in traders:
            trader.stop()
        nemesis.heal_everything()
        recovery_s, convergence_s = recover(cluster, clients)
        finish(cluster, of_fix)
        honest_wait = max((trader.contest() for trader in heavy), default=0)
        if Feature.MONTHS in mix.features:
            _live_for_months(cluster, nemesis, clients, steps // 10)
        for client in clients:
            come_to_rest(cluster)
            client.check_progress()
        for check in (check_idle, check_clean_stop, check_histories):
            come_to_rest(cluster)
            check(cluster)
        come_to_rest(cluster)
        for instance in instances:
            instance.finish()
        for client in clients:
            client.check()
        checks.finished()
        require(not cluster.protocol_errors or nemesis.counts["flip a bit"], "nodes broke their own protocol")
        return LifeResult(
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
            honest_wait=honest_wait,
            trace_digest=cluster.trace_digest,
            features=Counter(feature.value for feature in mix.features),
            faults=nemesis.counts,
            crash_points=cluster.crash_points,
            halts=checks.halts,
            recoveries=checks.recoveries,
            disk_operations=sum((node.disk.operation_counts for node in cluster.nodes.values()), Counter[str]()),
            commands=checks.commands,
            events=checks.events,
        )


def _act(cluster: SimulatedCluster, nemesis: Nemesis, steps: int, *, has_pre_vote: bool) -> None:
    """Runs `steps` fault steps. Pre-vote may be off meanwhile, and is then restored so that the cluster can recover."""
    if not has_pre_vote:
        cluster.note("the network grants every pre-vote")
        cluster.checks.recoveries["a life runs without pre-vote"] += 1
    cluster.network.grants_pre_votes = not has_pre_vote
    nemesis.act(steps)
    cluster.network.grants_pre_votes = False


def _live_for_months(cluster: SimulatedCluster, nemesis: Nemesis, clients: list[SimulatedClient], steps: int) -> None:
    """Jumps weeks ahead three times, with trading and faults in between. Then waits for old instruments' archiving."""
    for client in clients:
        client.start()
    for _ in range(3):
        days = cluster.random.choice((16, 31, 45))
        cluster.note(f"{days} days pass")
        cluster.scheduler.skipped_ns += days * DAY_NS
        nemesis.act(steps)
    for client in clients:
        client.stop()
    nemesis.heal_everything()
    recover(cluster, clients)
    _let_stamps_expire(cluster, clients)
    exchange = cluster.settle().state.exchange
    cluster.wait(lambda: exchange.next_archiving is None or exchange.next_archiving > exchange.time)
    cluster.checks.recoveries["an instrument is archived"] += len(exchange.books) - len(exchange.catalog.unarchived())


def _let_stamps_expire(cluster: SimulatedCluster, clients: list[SimulatedClient]) -> None:
    """Tests very late duplicates: resends requests to a cut-off node, which rejoins only after three days."""
    leader = cluster.settle()
    if len(leader.raft.voters) < 3:
        return
    node = next(node for node in cluster.members if node is not leader)
    cluster.network.cut_off(node.machine)
    for client in clients:
        client.link.repeat_last(node, CONVERGENCE_S)
    later_ns = leader.service.log_time_now + 2 * DAY_NS
    cluster.scheduler.skipped_ns += 3 * DAY_NS
    cluster.wait(lambda: leader.service.log_time_now > later_ns)
    cluster.network.heal_all()
    come_to_rest(cluster)


def recover(cluster: SimulatedCluster, clients: list[SimulatedClient]) -> tuple[float, float]:
    """Waits for recovery. Returns the seconds until a command executes, and until all nodes are idle and equal."""
    healed_at, executed_before = cluster.scheduler.now, len(cluster.checks.executed)
    for node in cluster.running:
        _probe(cluster, node)
    cluster.wait(lambda: len(cluster.checks.executed) > executed_before, timeout_s=COMMIT_AGAIN_S)
    recovered_at = cluster.scheduler.now

    def is_at_rest() -> bool:
        is_idle = cluster.is_healthy and all(client.is_idle for client in clients)
        return is_idle and not any(_knows_full_disk(cluster, node) or node.has_work_left for node in cluster.members)

    # Some runs give the leader a tiny queue for forwarded commands, so allow time for several rounds of resends.
    rounds = sum(len(node.member.intake) for node in cluster.running) // cluster.settings.intake.peer_max_items
    cluster.wait(is_at_rest, timeout_s=CONVERGENCE_S + rounds * (SPREAD_AFTER_S + REPEAT_AFTER_S) + _appends_s(cluster))
    converged_at = cluster.scheduler.now
    for node in cluster.members:
        # A command submitted at any member must soon be executed on all members.
        sequence, origin = hand_in(node, [PROBE]), node.member.origin
        assert sequence is not None
        cluster.wait(partial(_have_executed, cluster, origin, sequence), timeout_s=COMMIT_S)
    cluster.settle()
    return recovered_at - healed_at, converged_at - healed_at


def _appends_s(cluster: SimulatedCluster) -> float:
    """Returns the worst-case time for the slowest node to catch up, at one append message per round trip."""
    # Include non-members: the command that adds a node may still be in flight.
    settings, applied = cluster.settings, min(node.state.index for node in cluster.running)
    lacking_bytes = sum(len(one.entry or b"") for index, one in cluster.checks.decided.items() if index > applied)
    appends = 2 * lacking_bytes // settings.raft.append_limit_bytes  # On average, an append is at least half full.
    return appends * (2 * settings.delay_s[1] + settings.sync_s[1])


def come_to_rest(cluster: SimulatedCluster) -> None:
    """Waits until the cluster is healthy and all submitted commands are executed."""
    cluster.settle()
    cluster.wait(lambda: cluster.is_healthy and not any(node.has_work_left for node in cluster.members))


def _knows_full_disk(cluster: SimulatedCluster, node: SimulatedNode) -> bool:
    """Whether the node knows of a full disk. It refuses orders until that peer reports free space again."""
    heard = [node.member.heard.get(peer.node_id) for peer in cluster.members]
    return node.member.storage_full or any(one is not None and one.report.storage_full for one in heard)


def _have_executed(cluster: SimulatedCluster, origin: str, sequence: int) -> bool:
    return all(node.state.exchange.watermarks.get(origin, 0) >= sequence for node in cluster.members)


def _probe(cluster: SimulatedCluster, node: SimulatedNode) -> None:
    """Submits a test command, and retries while the node refuses it, as it may for a while after a full disk."""

    def enter() -> None:
        if hand_in(node, [PROBE]) is None:
            cluster.scheduler.after(PROBE_AGAIN_S, lambda: _probe(cluster, node))

    node.run(enter)
