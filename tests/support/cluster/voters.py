"""Changes the nodes of a simulated cluster."""

from contextlib import contextmanager

from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddNode, Command, RaiseLevel
from raftbook.vocabulary.types import NEWEST_LEVEL


@contextmanager
def running_cluster(count=3, **settings):
    """Gives the cluster, its leader and the other nodes. All have entered their signing keys."""
    nodes = [add(f"n{number}", is_voter=True) for number in range(1, count + 1)]
    commands = tuple(map(encode_command, (RaiseLevel(NEWEST_LEVEL), *nodes)))
    settings = ClusterSettings(member_count=count, founding_commands=commands, **settings)
    with SimulatedCluster(seed=1, settings=settings) as cluster:
        leader = cluster.settle()
        cluster.run_for(1.0)
        yield cluster, leader, *cluster.others(leader)


def add(node_id: str, *, is_voter: bool = False) -> AddNode:
    return AddNode(node_id, f"{node_id}:7101", f"{node_id}:8101", is_voter=is_voter)


def enter(cluster: SimulatedCluster, *commands: Command) -> None:
    leader = cluster.wait_for_leader()
    leader.run(lambda: leader.enter(commands))
