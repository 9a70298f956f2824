"""Simulated clusters that trade ACME."""

from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import encode_command
from tests.engine.exchanges import ACME


def acme_cluster(seed=1, *, start=True, **settings):
    """The first leader adds the instrument."""
    settings = ClusterSettings(founding_commands=(encode_command(ACME),), **settings)
    return SimulatedCluster(seed=seed, settings=settings, start=start)


def execute(cluster, node, command):
    """A client enters the command at this node. Returns what it is told when every running node has executed it."""
    answers = []
    sequence, origin = node.enter([command]), node.member.origin
    node.waiting[origin, sequence] = answers.append
    cluster.wait(
        lambda: answers and all(n.state.exchange.watermarks.get(origin, 0) >= sequence for n in cluster.running)
    )
    cluster.checks.answers += answers
    return answers[0]
