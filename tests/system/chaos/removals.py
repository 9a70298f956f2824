"""The promises about a node that was removed in its absence, and then came back. They are checked against the logs."""

from typing import TYPE_CHECKING, NamedTuple

from raftbook.cluster.offline import StoredNode
from raftbook.extras.local_cluster.log_check import read_log

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.chaos.chaos_cluster import ChaosCluster
    from tests.system.stopped_nodes import ReplayedLog


class Removal(NamedTuple):
    """When all other nodes had applied the removal, no log went beyond `last_index`, and all were in `term` or later.

    So a later entry was made by a leader that knew of the removal, and of the committed list of voters.
    """

    node_id: str
    last_index: int
    term: int


def broken_promises(cluster: ChaosCluster, logs: Sequence[ReplayedLog]) -> list[str]:
    """Reads the folders of the stopped nodes."""
    whole = next(log.node_id for log in logs if log.is_whole)
    entries = read_log(cluster.data_folder(whole)) if cluster.removals else []
    found = []
    for node_id, last_index, term in cluster.removals:
        later = entries[last_index:]
        assert later, f"nothing was logged after the removal of {node_id}, so the checks would pass too easily"
        runs = ((entry.log_index, run.origin) for entry in later for run in entry.decode().runs)
        if entered := [index for index, origin in runs if origin.partition(".")[0] == node_id]:
            found.append(f"{node_id} was removed before entry {last_index}, but its commands are in entries {entered}")
        with StoredNode.open(cluster.data_folder(node_id)) as node:
            # A leader that is cut off writes entries of its own, in an earlier term.
            held = [entry.log_index for entry in node.entries() if entry.term >= term]
            if (newest := max([node.base_index, *held])) > last_index:
                found.append(f"{node_id} was removed before entry {last_index}, but it got entry {newest}")
    return found
