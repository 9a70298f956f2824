"""Real nodes with a tiny table of references."""

import time
from contextlib import closing
from pathlib import Path

from raftbook.basics.file_names import HISTORY_PATH
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import new_cluster_id
from raftbook.records.history.store import Store
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.types import CONFIGURATION_ORIGIN, NEWEST_LEVEL


def begin_with_a_tiny_table(cluster, draw):
    """No setting makes the table smaller, so the nodes begin with such a snapshot."""
    state, voters, cluster_id = StateMachine(), tuple(cluster.node_ids), new_cluster_id(draw)
    state.exchange.registry.closed.kept = 1
    founding = map(encode_command, [RaiseLevel(NEWEST_LEVEL), *(node.to_command() for node in cluster.config.nodes)])
    state.apply(1, encode_entry(time.time_ns(), [RawRun(CONFIGURATION_ORIGIN, 1, tuple(founding))]))
    state.advance(1, voters, cluster_id)
    for node_id in voters:
        folder = cluster.data_folder(node_id)
        with closing(StorageFolder.open(folder, cluster.config.cluster.name, node_id, "os")) as storage:
            storage.snapshots.write(1, 1, state.to_snapshot())
            storage.snapshots.adopt(1, 1)
            storage.journal.reset(1, 1, voters)
            storage.wal.record_voter(True)
            storage.begin_anew(cluster_id, voters)
        (folder / HISTORY_PATH).parent.mkdir()
        with closing(Store(folder / HISTORY_PATH, is_durable=False)) as store:
            store.add(1, [], state.chain_digest)


def children_of(process_id):
    files = Path(f"/proc/{process_id}/task").glob("*/children")
    return [int(child) for file in files for child in file.read_text().split()]
