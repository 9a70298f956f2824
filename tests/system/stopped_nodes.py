"""The end of every system test: the nodes are stopped, and what they left on disk is executed again.

So the checks rely on nothing that a node says. A node that has compacted its log is compared by its snapshots and
digests alone. Then another one must be a witness that has kept everything, for
raftbook/extras/local_cluster/log_check.py.
"""

from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from raftbook.cluster.offline import StoredNode
from raftbook.extras.local_cluster.log_check import check_logs, read_log, with_commands
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import Side

if TYPE_CHECKING:
    from pathlib import Path

    from raftbook.extras.local_cluster.interfaces import HttpInterface
    from tests.system.clients import Clients
    from tests.system.system_cluster import SystemCluster


class ExecutedCommand(NamedTuple):
    command: Command
    execution: Execution


class ReplayedLog(NamedTuple):
    """What a node's folder gives: the state, and every command from entry `base_index` + 1 on in its order."""

    node_id: str
    base_index: int
    state: StateMachine
    executed: list[ExecutedCommand]

    @property
    def is_whole(self) -> bool:
        return self.base_index == 0


def replay(node_id: str, folder: Path, index: int | None = None) -> ReplayedLog:
    """Execute the log of a stopped node, up to `index` where that is given; behind it only no-ops may follow.

    A node that has compacted its log up to such a no-op gives the state there; the digest shows that it is the same.
    """
    with StoredNode.open(folder) as node:
        assert not node.problems
        assert node.identity is not None
        assert node.identity.node_id == node_id
        lowest, end = node.rebuildable_indexes()[-1]
        if index is not None:
            _check_nothing_follows(node, index)
            end = max(index, lowest)
        snapshots = {snapshot.index: node.replay(snapshot.index).finish() for snapshot in node.snapshots}
        replay = node.replay(end, after=lowest)
        executed: list[ExecutedCommand] = []
        for entry, executions in replay:
            executed += map(ExecutedCommand._make, with_commands(entry, executions))
            if entry.log_index in snapshots:
                expected = snapshots[entry.log_index].to_snapshot()
                assert replay.state.to_snapshot() == expected, f"{node_id}: the snapshot at {entry} is another state"
        return ReplayedLog(node_id, node.base_index, replay.state, executed)


def _check_nothing_follows(node: StoredNode, index: int) -> None:
    for entry in node.entries(max(index + 1, node.first_index)) if index < node.last_index else ():
        assert not entry.decode().runs, f"{node.folder}: entry {entry.log_index} holds commands behind {index}"


async def stop_and_replay(cluster: SystemCluster) -> tuple[int, list[ReplayedLog]]:
    """Stops the nodes when they are at rest. Returns the log index, and what their folders gave: the same state."""
    index, digest = await cluster.wait_for_rest()
    exit_codes = await cluster.terminate()
    assert exit_codes == dict.fromkeys(cluster.node_ids, 0), f"SIGTERM ends a node with 0, not {exit_codes}"
    logs = [replay(node_id, cluster.data_folder(node_id), index) for node_id in cluster.node_ids]
    for log in logs:
        # After `index` come only no-ops, which a snapshot may cover and the digest does not know.
        assert log.state.index >= index, f"{log.node_id} ends at {log.state.index}, before {index}"
        assert log.state.chain_digest.hex() == digest, f"{log.node_id}: another state"
        log.state.exchange.check()
    return index, logs


async def check_against_logs(cluster: SystemCluster, clients: Clients | HttpInterface) -> list[ReplayedLog]:
    """Stops the nodes, and compares their logs with what the clients were told. Returns what their folders gave."""
    await cluster.wait_for_rest()
    verification = await clients.at(cluster.node_ids[0]).verify()
    assert verification.agree, verification
    assert not verification.missing, verification
    assert {node.state_digest for node in verification.nodes} != {None}
    index, logs = await stop_and_replay(cluster)
    for log in logs:
        _check_bought_equals_sold(log)
    witnesses = {log.node_id: read_log(cluster.data_folder(log.node_id)) for log in logs if log.is_whole}
    assert witnesses, "no node has kept its whole log"
    digests = {log.node_id: log.state.chain_digest.hex() for log in logs}
    problems = check_logs(witnesses, digests, index, clients.ledger).problems
    assert not problems, "\n".join(problems)
    return logs


def _check_bought_equals_sold(log: ReplayedLog) -> None:
    filled: Counter[Side] = Counter()
    for order in log.state.exchange.orders(open_only=False):
        filled[order.side] += order.filled_quantity
    assert filled[Side.BUY] == filled[Side.SELL], f"{log.node_id}: {filled}"
