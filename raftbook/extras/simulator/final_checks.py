"""The checks that run at the end of a simulation, once the faults have stopped and the cluster is healthy."""

import asyncio
from typing import Final

from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.replay import require
from raftbook.records.history.blocks import decompress
from raftbook.records.history.lookups import Candles, FindCandles, FindItems, Items, Query
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import MAX_INTEGER

PROBE: Final = CancelAll("probe")
PENDING_AT_STOP: Final = 36
"""The commands left pending when a node stops. They fit in any node's queue, but not always in one log entry."""
GAP_S: Final = 90.0
"""The time that a history database gets to fill a gap. It allows for the minute's pause after a failed attempt."""


def check_idle(cluster: SimulatedCluster) -> None:
    """Checks that an idle cluster lets no command expire, even after a pause longer than a command's time limit."""
    cluster.run_for(cluster.random.choice((1.0, 1.0, 1.0, 6.0)))
    dots = [(node.member.origin, node.enter([PROBE])) for node in cluster.members]
    _require_accepted(cluster, dots, "an idle cluster")


def check_clean_stop(cluster: SimulatedCluster) -> None:
    """Checks that a node that stops cleanly loses no command that it has taken."""
    node = cluster.random.choice(cluster.members)
    origin = cluster.random.choice((None, node.intake.batch_origin))
    first = node.enter([PROBE] * PENDING_AT_STOP, origin)
    dots = [(origin or node.member.origin, first + number) for number in range(PENDING_AT_STOP)]
    node.stop()
    cluster.wait(lambda: not node.is_running, timeout_s=20.0)
    require(node.failure is None and node.start(), f"{node.node_id} does not stop and start cleanly: {node.failure}")
    _require_accepted(cluster, dots, f"the clean stop of {node.node_id}")


def _require_accepted(cluster: SimulatedCluster, dots: list[tuple[str, int]], what: str) -> None:
    checks = cluster.checks
    cluster.scheduler.run_until(lambda: all(dot in checks.executed for dot in dots), cluster.scheduler.now + 5.0)
    for dot in dots:
        require(dot in checks.executed, f"{what} has lost the command {dot}")
        require(dot not in checks.refused, f"{what} has let the command {dot} expire")


def check_histories(cluster: SimulatedCluster) -> None:
    """Checks that each history database matches the log, and has no lasting gap that some node's log could fill."""
    deadline, up_to = cluster.scheduler.now + GAP_S, min(node.state.index for node in cluster.members)
    candles_at: dict[int, Candles] = {}
    for node in cluster.members:
        while (end := _end_of_gaps(cluster, node, up_to)) and end > min(map(_replay_begins_at, cluster.members)):
            require(cluster.scheduler.now < deadline, f"the history of {node.node_id} lacks {end}, which a log has")
            cluster.run_for(2.0)
        index, candles = node.state.index, _ask(cluster, node, FindCandles("ACME", "1m", 1_000), Candles)
        if not end and node.state.index == index:
            require(
                candles_at.setdefault(index, candles) == candles, f"{node.node_id} has other candles than its peers"
            )


def _replay_begins_at(node: SimulatedNode) -> int:
    """Returns the index from which the node can replay its log, or MAX_INTEGER if its disk was damaged."""
    return MAX_INTEGER if node.disk.is_damaged else node.stored().rebuildable_indexes()[-1][0]


def _end_of_gaps(cluster: SimulatedCluster, node: SimulatedNode, up_to: int) -> int:
    """Compares the node's history database with the log. Returns the last log index that it lacks, or 0."""
    after = end = 0
    found: list[bytes] = []
    while after < up_to:
        page = _ask(cluster, node, FindItems(after, up_to, len(found)), Items)
        if page.complete_from > after + 1:
            end = page.through
        else:
            found += decompress(page.items, page.item_count)
            logged = [item for index in range(after, page.through) for item in cluster.checks.history[index + 1]]
            require(found[: len(logged)] == logged, f"the history of {node.node_id} differs from the log after {after}")
            require(page.through > after or page.item_count, f"the history of {node.node_id} ends at {after}")
            del found[: len(logged)]
        after = page.through
    require(not found, f"the history of {node.node_id} has more items than the log")
    return end


def _ask[AnswerT](cluster: SimulatedCluster, node: SimulatedNode, query: Query, kind: type[AnswerT]) -> AnswerT:
    asked: list[asyncio.Task[AnswerT]] = []
    node.run(lambda: asked.append(asyncio.create_task(node.service.history.ask(query, kind, timeout_s=2 * GAP_S))))
    is_done = cluster.scheduler.run_until(lambda: bool(asked) and asked[0].done(), cluster.scheduler.now + GAP_S)
    require(is_done, f"the history of {node.node_id} does not answer")
    return asked[0].result()
