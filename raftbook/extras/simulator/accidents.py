"""Simulates a cluster whose operator makes mistakes ("accidents") at any time. accident_checks.py has the invariants.

Any two machines can connect here, whatever cluster they belong to. This is harsher than a real network, where a node is
found only at an address that somebody knows.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from raftbook.basics.file_names import CONFLICT_NAME, EVIDENCE_NAME
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import ID_LEVEL, new_cluster_id
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.extras.simulator.accident_checks import AccidentChecks
from raftbook.extras.simulator.clients import hand_in
from raftbook.extras.simulator.life import DEFAULT_STEPS, LifeResult
from raftbook.extras.simulator.mix import NEVER, NO_FOCUS, Focus, draw_writing, random_of
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.machine import CLUSTER_NAME
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.settings import ClusterSettings, add_node, founders_of
from raftbook.vocabulary.commands import Command, RaiseLevel, RemoveNode, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL

MOST_MACHINES: Final = 8
PACE_S: Final = 0.15
"""Mean time between two steps of the operator, and between two commands of clients."""
AFTERMATH_S: Final = 4.0
"""The length of the final period, in which all machines run and reach each other."""

Files = dict[str, bytes]


class Operator:
    """A simulated careless operator. The seed picks a few kinds of mistakes, and mixes them with work and faults."""

    def __init__(self, cluster: SimulatedCluster, checks: AccidentChecks, only: tuple[str, ...] | None = None) -> None:
        self._cluster = cluster
        self._checks = checks
        self._random = cluster.random
        self._copies: dict[SimulatedNode, Files] = {}
        self.counts: Counter[str] = Counter()
        accidents: dict[str, Callable[[], bool | None]] = {
            "found a second cluster": self._found_second_cluster,
            "empty a disk": lambda: self._replace_disk(self._node(), {}),
            "empty a majority": self._empty_majority,
            "recover": lambda: self._recover(self._node()),
            "recover a copy": lambda: self._start_twice(recovers=True),
            "start a folder twice": lambda: self._start_twice(recovers=False),
            "start from an old copy": self._go_back,
        }
        chosen = only or self._random.sample(sorted(accidents), self._random.randint(1, 3))
        self._menu: dict[str, tuple[float, Callable[[], bool | None]]] = {
            **{name: (2 / len(chosen), accidents[name]) for name in chosen},
            "copy a folder": (2, self._copy),
            "add a node": (0.5, self._add_node),
            "remove a node": (0.5, lambda: self._enter(RemoveNode(self._node().node_id))),
            "kill": (2, lambda: self._stop(self._node())),
            "lose power": (0.5, self._lose_power),
            "start": (8, lambda: self._start(self._node())),
            "isolate": (1, lambda: self._cut_off([self._node()])),
            "split": (1, lambda: self._cut_off([node for node in cluster.nodes.values() if self._toss()])),
            "heal": (3, cluster.network.heal_all),
            "rest": (30, lambda: None),
        }
        if cluster.settings.earlier_releases and self._toss():
            self._menu["upgrade"] = (1, self._upgrade)

    def act(self, steps: int) -> None:
        names, weights = list(self._menu), [weight for weight, _ in self._menu.values()]
        for name in self._random.choices(names, weights, k=steps):
            self._cluster.note(name)
            if self._menu[name][1]() is not False:
                self.counts[name] += 1
            self._enter(Tick())
            self._cluster.run_for(self._random.expovariate(1 / PACE_S))

    def start_everything(self) -> None:
        """Heals the network and starts all machines, including those that were removed or have halted."""
        self._cluster.note("everything runs")
        self._cluster.network.heal_all()
        for node in self._cluster.nodes.values():
            self._start(node)

    # Ordinary work and faults.

    def _toss(self) -> bool:
        return self._random.random() < 0.5

    def _node(self) -> SimulatedNode:
        return self._random.choice(list(self._cluster.nodes.values()))

    def _enter(self, command: Command) -> None:
        node = self._node()
        node.run(lambda: hand_in(node, [command]))

    def _stop(self, node: SimulatedNode) -> None:
        if node.is_running:
            node.kill()

    def _start(self, node: SimulatedNode) -> None:
        if node.failure is not None and node.failure.code == "level_unknown":
            node.newest_level = NEWEST_LEVEL
        if not node.is_running:
            node.start()

    def _lose_power(self) -> None:
        node = self._node()
        if node.is_running:
            node.lose_power()
            self._checks.power_lost(node)

    def _cut_off(self, nodes: list[SimulatedNode]) -> None:
        self._checks.network_changed()
        for node in nodes:
            for other in self._cluster.others(*nodes):
                self._cluster.network.cut_off(node.machine, other.machine)

    def _copy(self) -> None:
        node = self._node()
        self._copies[node] = node.disk.contents()

    def _add_node(self) -> bool:
        if len(self._cluster.nodes) == MOST_MACHINES:
            return False
        node = self._cluster.add_node()
        self._enter(add_node(node.node_id, is_voter=self._toss()))
        return True

    def _upgrade(self) -> None:
        earlier = [node for node in self._cluster.nodes.values() if node.newest_level < NEWEST_LEVEL]
        for node in earlier:
            self._stop(node)
            node.newest_level = NEWEST_LEVEL
            self._start(node)
        if not earlier:
            self._enter(RaiseLevel(NEWEST_LEVEL))

    # Accidents.

    def _found_second_cluster(self) -> bool:
        """Founds a second cluster with the same name and node ids, cut off from the first for now."""
        cluster = self._cluster
        if len(cluster.nodes) + len(cluster.member_ids) > MOST_MACHINES:
            return False
        nodes = [cluster.add_machine(node_id) for node_id in cluster.member_ids]
        self._cut_off(nodes)
        for node in nodes:
            node.start()
        cluster.run_for(cluster.settings.raft.founding_wait_s + 1.0)
        return True

    def _replace_disk(self, node: SimulatedNode, files: Files) -> None:
        self._stop(node)
        node.wipe()
        for name, data in files.items():
            node.disk.put(name, data)
        node.start()

    def _empty_majority(self) -> None:
        """Empties the disks of a majority. Half of the time, these nodes are also cut off, and found a new cluster."""
        cluster, founders = self._cluster, self._cluster.member_ids
        nodes = [cluster.nodes[node_id] for node_id in self._random.sample(founders, len(founders) // 2 + 1)]
        if self._toss():
            self._cut_off(nodes)
        for node in nodes:
            self._replace_disk(node, {})
        cluster.run_for(cluster.settings.raft.founding_wait_s + 1.0)

    def _recover(self, node: SimulatedNode) -> bool:
        """Does what `raftbook node recover` does if it reaches no majority, although a majority may be running."""
        self._stop(node)
        if EVIDENCE_NAME in node.disk.names() or CONFLICT_NAME in node.disk.names():
            return False
        folder = StorageFolder(node.disk, CLUSTER_NAME, node.node_id, node.wall_clock_ns())
        if folder.is_trusted:
            folder.begin_anew(new_cluster_id(self._random), (node.node_id,))
            node.start()
        return folder.is_trusted

    def _start_twice(self, *, recovers: bool) -> bool:
        """Starts a copy of a node's folder on another machine."""
        original = self._node()
        if len(self._cluster.nodes) == MOST_MACHINES:
            return False
        twin = self._cluster.add_machine(original.node_id)
        for name, data in original.disk.contents().items():
            twin.disk.put(name, data)
        if recovers and self._recover(twin):
            return True
        self._checks.has_copies = True
        return twin.start()

    def _go_back(self) -> bool:
        if not self._copies:
            return False
        node = self._random.choice(list(self._copies))
        self._checks.has_copies = True
        self._replace_disk(node, self._copies[node])
        return True


def draw_settings(seed: int, member_count: int | None) -> ClusterSettings:
    """Draws random cluster settings. Two in five runs begin at a feature level that has no cluster ids."""
    draw = random_of(seed, "settings")
    count = draw.choice((3, 3, 3, 3, 5, 1))
    count = member_count or count
    settings = ClusterSettings(
        member_count=count,
        raft=RaftSettings(heartbeat_s=0.12, append_limit_bytes=draw.choice((200, 1 << 20))),
        snapshot_entries=draw.choice((10, 30, NEVER)),
        retain_entries=draw.randrange(7),
        founders=founders_of(count),
        earlier_releases=draw.choice((0, 0, 0, MOST_MACHINES, MOST_MACHINES)),
        earlier_level=ID_LEVEL - 1,
        longest_installation_s=draw.choice((0.0, 0.5)),
    )
    return draw_writing(draw, settings)


def result_of(seed: int, cluster: SimulatedCluster, checks: AccidentChecks) -> LifeResult:
    """Returns the figures that lives with accidents and lives with payments have in common."""
    return LifeResult(
        seed=seed,
        virtual_s=cluster.scheduler.now - cluster.started_at,
        executed=len(checks.executed),
        attempts=checks.submissions,
        answered=len(checks.acknowledged),
        entries=checks.entry_count,
        messages=cluster.network.messages_sent,
        checks=checks.checks_made,
        trace_digest=cluster.trace_digest,
    )


def live_with_accidents(
    seed: int, *, steps: int = DEFAULT_STEPS, focus: Focus = NO_FOCUS, story: list[str] | None = None
) -> LifeResult:
    """Runs one simulation with operator mistakes, and appends its trace to `story`. The cluster may end up broken."""
    settings = draw_settings(seed, focus.member_count)
    with SimulatedCluster(seed=seed, settings=settings, checks=AccidentChecks) as cluster:
        cluster.story, checks = story, cluster.checks
        assert isinstance(checks, AccidentChecks)
        operator = Operator(cluster, checks, focus.faults)
        if cluster.random.random() < 0.8:
            cluster.settle()
        operator.act(steps)
        operator.start_everything()
        cluster.run_for(AFTERMATH_S)
        checks.finished()
        return replace(
            result_of(seed, cluster, checks),
            terms=max(log.term for node in cluster.nodes.values() for log in node.journals.values()),
            beyond_help=Counter(checks.beyond_help),
            faults=operator.counts,
            halts=checks.halts + Counter(wrong_cluster=cluster.refused_handshakes),
        )
