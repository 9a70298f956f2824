"""What all nodes of a simulated cluster share: time, the network, and the record of what happened."""

import hashlib
import random
from collections import Counter
from typing import Generic, TypeVar  # noqa: TID251 (see Surroundings)

from raftbook.cluster.replication.network.messages import Message, encode
from raftbook.extras.simulator.world.machine import Machine
from raftbook.extras.simulator.world.network import SimulatedNetwork
from raftbook.extras.simulator.world.scheduler import Scheduler
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary.records import NodeRecord

Node_co = TypeVar("Node_co", bound=Machine, covariant=True)


class Surroundings(Generic[Node_co]):  # noqa: UP046 (mypy would infer no covariance)
    def __init__(self, seed: int, settings: ClusterSettings) -> None:
        self.seed = seed
        self.settings = settings
        self.scheduler = Scheduler()
        self.started_at = self.scheduler.now
        self.member_ids = tuple(f"n{number}" for number in range(1, self.settings.member_count + 1))
        """The ids of the nodes that found the cluster."""
        self.random = random.Random(f"{seed}/cluster")  # noqa: S311 (repeatable numbers are wanted, not secret ones)
        network_random = random.Random(f"{seed}/network")  # noqa: S311
        self.network = SimulatedNetwork(self.scheduler, network_random, self.settings.delay_s)
        self.crash_points: Counter[str] = Counter()
        """How often a process was killed at each kind of crash point."""
        self.protocol_errors = 0
        self.refused_handshakes = 0
        self.entered: Node_co | None = None
        """The node whose code is executing right now, if any."""
        self.nodes: dict[str, Node_co] = {}
        """The nodes by the name of their machine."""
        self._trace = hashlib.blake2b(digest_size=16)
        self.story: list[str] | None = None
        """A readable record of what happened. It is kept only if a test sets this to a list."""

    # State.

    @property
    def running(self) -> list[Node_co]:
        return [node for node in self.nodes.values() if node.is_running]

    @property
    def leaders(self) -> list[Node_co]:
        return [node for node in self.nodes.values() if node.leads]

    @property
    def members(self) -> list[Node_co]:
        """The nodes that the newest membership table lists as members, or all nodes if there is no table yet."""
        table = self.table
        belonging = {record.node_id for record in table.values() if record.removed_at is None}
        return [node for node in self.nodes.values() if not table or node.node_id in belonging]

    @property
    def table(self) -> dict[str, NodeRecord]:
        """The membership table (node id -> record), from whichever node has applied the most entries."""
        return max((node.state for node in self.nodes.values()), key=lambda state: state.index).exchange.nodes

    def others(self, *nodes: Machine) -> list[Node_co]:
        return [node for node in self.nodes.values() if node not in nodes]

    # The trace of the run.

    def note(self, line: str) -> None:
        self._trace.update(f"{self.scheduler.now:.9f} {line}\n".encode())
        if self.story is not None:
            self.story.append(f"{self.scheduler.now:.4f} {line}")

    def note_message(self, receiver: str, sender: str, message: Message) -> None:
        self._trace.update(f"{self.scheduler.now:.9f} {sender} {receiver} ".encode() + encode(message))
        if self.story is not None:
            self.story.append(f"{self.scheduler.now:.4f} {sender} to {receiver}: {message!r:.200}")

    @property
    def trace_digest(self) -> str:
        """Returns a hash of all messages and events so far, with their times."""
        return self._trace.hexdigest()
