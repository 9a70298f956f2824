"""A cluster of nodes in one thread and virtual time, over a simulated network and simulated disks.

    with SimulatedCluster(seed=7) as cluster:
        leader = cluster.wait_for_leader()
        cluster.network.cut_off(leader.node_id)
        cluster.run_for(3.0)

The seed alone decides what happens, whatever Python's hash seed is. So a seed is enough to report a bug.
"""

from collections.abc import Callable
from typing import NoReturn, Self

import structlog
from structlog.typing import EventDict

from raftbook.cluster.replication.ordered_log import RECOVERING
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.extras.simulator.world.surroundings import Surroundings


class SimulatedCluster(Surroundings[SimulatedNode]):
    """A cluster of the nodes n1, n2, … Entering the context starts them all, unless `start` is False."""

    def __init__(
        self,
        *,
        seed: int,
        settings: ClusterSettings | None = None,
        start: bool = True,
        checks: type[Invariants] = Invariants,
    ) -> None:
        super().__init__(seed, settings or ClusterSettings())
        self.checks = checks(self)
        self._start = start
        for node_id in self.member_ids:
            self.add_machine(node_id)

    def add_node(self) -> SimulatedNode:
        """Adds a node with an empty disk, which joins the others as an observer."""
        node = self.add_machine(f"n{len({node.node_id for node in self.nodes.values()}) + 1}")
        node.start()
        return node

    def add_machine(self, node_id: str) -> SimulatedNode:
        """Adds a machine with an empty disk, without starting it. Another machine may already have this node id."""
        node = SimulatedNode(
            f"{node_id}@{len(self.nodes) + 1}" if node_id in self.nodes else node_id, self, self.checks
        )
        self.nodes[node.machine] = node
        self.network.add(node)
        return node

    def __enter__(self) -> Self:
        self._clock_before = use_clock(self._clock)
        self._logs_before = structlog.get_config()
        structlog.configure(processors=[self._log])
        if self._start:
            for node in self.nodes.values():
                node.start()
        return self

    def __exit__(self, *_exception: object) -> None:
        use_clock(self._clock_before)
        for node in self.nodes.values():
            node.close()
        structlog.configure(**self._logs_before)

    def _log(self, _logger: object, _level: str, line: EventDict) -> NoReturn:
        """Appends a node's log line to the run's trace. It drops real CPU times, so that the trace is repeatable."""
        if self.story is not None and self.entered is not None:
            line.pop("fork_cpu_ms", None)
            self.story.append(f"{self.scheduler.now:.4f} {self.entered.machine} logs {line.pop('event')!r} {line}")
        raise structlog.DropEvent

    def _clock(self) -> float:
        """Returns the clock of the node whose code is running. PySyncObj has a single clock function for all nodes."""
        return self.scheduler.now if self.entered is None else self.entered.clock()

    # Time.

    def run_for(self, duration_s: float) -> None:
        self.scheduler.run_for(duration_s)

    def wait(self, condition: Callable[[], bool], *, timeout_s: float = 10.0) -> None:
        """Runs until `condition` holds. Raises AssertionError with the state of all nodes if it does not in time."""
        if not self.scheduler.run_until(condition, self.scheduler.now + timeout_s):
            raise AssertionError(f"not within {timeout_s} virtual seconds (seed {self.seed}):\n{self.describe()}")

    def wait_for_leader(self, *among: str, timeout_s: float = 10.0) -> SimulatedNode:
        """Waits for a leader that is ready to propose, and returns it. `among` limits the candidates."""
        candidates = [self.nodes[node_id] for node_id in among or self.nodes]

        def ready() -> list[SimulatedNode]:
            return [node for node in candidates if node.is_running and node.raft.ready_to_propose]

        self.wait(lambda: bool(ready()), timeout_s=timeout_s)
        return max(ready(), key=lambda node: node.raft.term)

    def wait_applied(self, index: int, *node_ids: str, timeout_s: float = 10.0) -> None:
        nodes = [self.nodes[node_id] for node_id in node_ids] or self.running
        self.wait(lambda: all(node.raft.applied_index >= index for node in nodes), timeout_s=timeout_s)

    def settle(self) -> SimulatedNode:
        """Waits until the cluster is healthy, and returns the leader."""
        self.wait(lambda: self.is_healthy, timeout_s=20.0)
        return self.wait_for_leader()

    @property
    def is_healthy(self) -> bool:
        """Whether all members run, are connected and have applied the same whole log, and no voter is recovering.

        If the log has a membership table, Raft's voters must match it, and removed nodes must have stopped.
        """
        nodes, table = self.members, self.table
        if not all(node.is_running for node in nodes) or not self.network.is_whole:
            return False
        if any(node.is_running and node.node_id in table for node in self.nodes.values() if node not in nodes):
            return False
        wanted = tuple(sorted(record.node_id for record in table.values() if record.is_voter))
        if table and {node.raft.voters for node in nodes} != {wanted}:
            return False
        if any(node.raft.in_flight or node.is_paused or node.is_disk_stalled for node in nodes):
            return False
        if sum(node.raft.ready_to_propose for node in nodes) != 1:
            return False
        statuses = [node.status for node in nodes]
        return (
            all(len(self.network.connected(node.node_id)) >= len(nodes) - 1 for node in nodes)
            and all(status.role != RECOVERING for status in statuses)
            and len({(status.applied_index, status.last_index, status.term) for status in statuses}) == 1
            and all(status.applied_index == status.durable_index == status.last_index for status in statuses)
        )

    def describe(self) -> str:
        lines = [f"at {self.scheduler.now:.3f}"]
        for node in self.nodes.values():
            if node.is_running:
                state = "paused" if node.is_paused else "runs"
                lines.append(f"{node.machine} {state} {node.status} connected {self.network.connected(node.machine)}")
            else:
                lines.append(f"{node.machine} is down")
        return "\n".join(lines)
