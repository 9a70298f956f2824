"""A simulated client that makes linearizable reads at any node, even one that is cut off or has just started.

A read must reflect every report and read that any client got before the read began. Comparing log indexes is enough,
since invariants.py checks that all nodes have the same state at the same index.
"""

import asyncio
from typing import Final

from raftbook.errors import BusyError, NoQuorumError, StorageFullError
from raftbook.extras.simulator.mix import random_of
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require

TIMEOUT_S: Final = 3.0


class Reader:
    def __init__(self, cluster: SimulatedCluster, pause_s: float) -> None:
        """`pause_s` is the mean time between two reads."""
        self._cluster = cluster
        self._pause_s = pause_s
        self._random = random_of(cluster.seed, "reader")
        self._is_stopped = False
        self._told_index = 0
        """The highest log index that any client has seen in a report or a read."""
        self._answers_seen = 0

    def start(self) -> None:
        self._cluster.scheduler.after(self._random.expovariate(1 / self._pause_s), self._read_somewhere)

    def stop(self) -> None:
        self._is_stopped = True

    def _read_somewhere(self) -> None:
        if not self._is_stopped:
            self.read(self._random.choice(list(self._cluster.nodes.values())))
            self.start()

    def read(self, node: SimulatedNode) -> None:
        """Begins a read, and checks it when the node answers."""
        answers = self._cluster.checks.answers
        self._told_index = max([self._told_index, *(one.log_index for one in answers[self._answers_seen :])])
        self._answers_seen, told_index = len(answers), self._told_index
        node.run(lambda: asyncio.create_task(self._serve(node, told_index)))

    async def _serve(self, node: SimulatedNode, told_index: int) -> None:
        if not node.is_serving:
            return
        try:
            await node.service.submissions.barrier(timeout_s=TIMEOUT_S)
        except BusyError, NoQuorumError, StorageFullError:
            node.checks.recoveries["a linearizable read is refused"] += 1
            return
        index = node.state.index
        node.note(f"answers a read with entry {index}")
        require(index >= told_index, f"a read at {node.node_id} shows entry {index}, after a client saw {told_index}")
        self._told_index = max(self._told_index, index)
        node.checks.recoveries["a linearizable read is answered"] += 1
