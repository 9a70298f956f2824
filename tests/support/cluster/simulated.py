"""Simulated clusters in the states that several tests start from."""

from collections.abc import Callable
from contextlib import contextmanager

from raftbook.cluster.replication.network.messages import Message
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddNode
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.extras.simulator.markets import acme_cluster


def make_cluster(seed: int = 1, **settings: object) -> SimulatedCluster:
    return SimulatedCluster(seed=seed, settings=ClusterSettings(**settings))


class Recorder:
    """Every message that is sent, as (sender, receiver, message); optionally only some arrive."""

    def __init__(self, cluster: SimulatedCluster, lets_pass: Callable[[str, str, Message], bool] | None = None) -> None:
        self.messages: list[tuple[str, str, Message]] = []
        self._lets_pass = lets_pass
        cluster.network.message_filter = self._record

    def _record(self, sender: str, receiver: str, message: Message) -> bool:
        self.messages.append((sender, receiver, message))
        return self._lets_pass is None or self._lets_pass(sender, receiver, message)

    def of(self, kind: type, *, sender: str | None = None, receiver: str | None = None) -> list[Message]:
        return [
            message
            for origin, target, message in self.messages
            if isinstance(message, kind) and sender in (None, origin) and receiver in (None, target)
        ]


def entries_of(node: SimulatedNode) -> list[bytes]:
    return [entry for _index, entry in node.applied]


FOUNDERS = [AddNode(f"n{number}", f"n{number}:7000", f"n{number}:8000", is_voter=True) for number in (1, 2, 3)]


def new_cluster(seed=1):
    return acme_cluster(seed, founders=tuple(map(encode_command, FOUNDERS)), start=False)


@contextmanager
def old_cluster(seed=1):
    """It was founded by an earlier release. Its nodes run this one."""
    with new_cluster(seed) as cluster:
        for node in cluster.nodes.values():
            node.newest_level = 1
            node.start()
        cluster.wait(lambda: all(node.state.exchange.instruments for node in cluster.running))
        for node in cluster.nodes.values():
            node.newest_level = NEWEST_LEVEL
            node.restart()
        yield cluster


def fill(cluster, *nodes, spare_bytes=0):
    """Others leave just so much, and the members notice."""
    for node in nodes:
        node.disk.capacity_bytes = node.disk.used_bytes() + spare_bytes
    cluster.wait(lambda: all(node.member.storage_full for node in nodes))


def empty(cluster, *nodes):
    for node in nodes:
        node.disk.capacity_bytes = None
    cluster.wait(lambda: not any(node.member.storage_full for node in nodes))


def hears_that_full(node, *full):
    return all(other.node_id in node.member.heard for other in full) and all(
        node.member.heard[other.node_id].report.storage_full for other in full
    )
