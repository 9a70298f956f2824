"""Opens a node's data folder, and recovers its log and its state from the files."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from raftbook.basics.file_names import CONFLICT_NAME, EVIDENCE_NAME, REBUILT_NAME
from raftbook.cluster.member.digest_comparison import Difference
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters, encode_voters
from raftbook.cluster.replication.network.binding import decode_binding, encode_binding, successor_of
from raftbook.cluster.replication.network.messages import Binding
from raftbook.cluster.replication.storage.disk import Disk, Durability, FileDisk, discard
from raftbook.cluster.replication.storage.snapshot_store import SnapshotStore
from raftbook.cluster.replication.storage.write_ahead_log import SEGMENT_SIZE_BYTES, Identity, WriteAheadLog
from raftbook.errors import LogConflictError, SnapshotError, StateDivergedError
from raftbook.state_machine import StateMachine

EVIDENCE_STATE_NAME: Final = "state-diverged.state"
"""The file with a diverged node's state at the time it halted, encoded as in a snapshot."""


class StorageFolder:
    """One node's write-ahead log and snapshots, and the state loaded from them.

    `origin` names this start of the node. It is derived from the clock, so it is new even if the folder was emptied
    since the last start. If an origin were reused, its submissions would be skipped as duplicates.
    """

    def __init__(
        self, disk: Disk, cluster: str, node_id: str, start_ns: int, *, segment_size_bytes: int = SEGMENT_SIZE_BYTES
    ) -> None:
        """Open the folder of `disk`, which the caller has locked.

        Raises:
            DataFolderError: the folder belongs to another node or cluster.
            DamagedLogError, SnapshotError: stored data is damaged; the message says how to recover.
            StateDivergedError: the node halted because its state differed from the majority's, and was not rebuilt.
            LogConflictError: the only voter halted on meeting another log, and no operator has resolved that yet.
        """
        self.disk = disk
        if EVIDENCE_NAME in disk.names():
            raise StateDivergedError(
                "this node stopped because its state differed from that of its peers "
                f"({disk.path(EVIDENCE_NAME)} has the evidence); restore it from them with `raftbook node "
                f"rebuild --config FILE --id {node_id}`"
            )
        if CONFLICT_NAME in disk.names():
            raise LogConflictError(
                f"{node_id} had the only vote when it met a node with another log, so its own may be old or belong to "
                f"a second cluster ({disk.path(CONFLICT_NAME)} says more). Compare the folders with `raftbook log "
                f"dump`. If {node_id} has the right log, stop the other node and delete that file. If not, move this "
                f"folder away, and run `raftbook node join URL --id {node_id}` with the URL of the other node"
            )
        self.is_rebuilt = REBUILT_NAME in disk.names()
        self.start = start_ns
        self.origin = f"{node_id}.{start_ns:x}"
        identity = Identity(cluster, node_id)
        self.wal, recovered = WriteAheadLog.open(disk, identity, segment_size_bytes=segment_size_bytes)
        self.snapshots = SnapshotStore(disk, identity)
        self.is_trusted = recovered.voter
        self.binding = decode_binding(recovered.binding)
        """The cluster to which this folder belongs, once its id is known."""
        info = self.snapshots.latest(recovered.base_index, will_load=True)
        if info is None:
            self.state = StateMachine()
            self.journal = Journal(self.wal, recovered)
            return
        body = self.snapshots.load(info)
        try:
            self.state = StateMachine.from_snapshot(body, trust_closed=True)
        except SnapshotError as error:
            raise SnapshotError(
                f"the snapshot of entry {info.index} in {disk.path('')} cannot be loaded: {error}; rebuild "
                f"this node from its peers with `raftbook node rebuild --config FILE --id {node_id}`"
            ) from error
        assert self.state.index == info.index
        self.journal = Journal(self.wal, recovered, self.state.voters)
        if self.journal.term_at(info.index) != info.term:
            # Restart the log at the snapshot. The node crashed after installing the snapshot, but before the log
            # recorded the installation.
            self.journal.reset(info.index, info.term, self.state.voters)

    @classmethod
    def open(cls, folder: Path, cluster: str, node_id: str, durability: Durability) -> StorageFolder:
        """Create or open the folder on the real disk, and lock it. Raises the same errors as the constructor."""
        disk = FileDisk(folder, durability)
        disk.lock()
        return cls(disk, cluster, node_id, time.time_ns())

    def bind(self, binding: Binding) -> None:
        """Bind this folder to a cluster. The binding reaches the disk with the next batch of the log."""
        self.binding = binding
        self.wal.bind(encode_binding(binding))

    def begin_anew(self, cluster_id: str, voters: Voters) -> None:
        """Start a new cluster with these `voters`, which continues this folder's log. The node must not be running.

        The change is on disk when this returns. The new cluster id is written first. So if a crash leaves only a part
        of the change, the old cluster still refuses this node.
        """
        journal, index = self.journal, self.journal.last_index + 1
        self.bind(successor_of(self.binding, cluster_id, index))
        # Use a new term. The lost nodes' logs may have a different entry at this index in the current term, and two
        # different entries must never share an index and a term.
        journal.record_vote(journal.term + 1, None)
        journal.add(encode_voters(voters), index, journal.term)
        journal.committed(index)
        batch = self.wal.take_batch()
        assert batch is not None
        self.wal.write_batch(batch)
        self.wal.mark_durable(batch)

    def keep_evidence(self, message: str, differences: Sequence[Difference], state: StateMachine) -> None:
        """Save the diverged state and its differences from the peers. After that, the folder cannot be opened.

        Raises StorageError if a write fails. O(size of the state).
        """
        evidence = {
            "message": message,
            "log_index": state.index,
            "digest": state.chain_digest.hex(),
            "differences": [difference._asdict() for difference in differences],
        }
        self._keep(EVIDENCE_STATE_NAME, state.to_snapshot())
        self._keep(EVIDENCE_NAME, msgspec.json.format(msgspec.json.encode(evidence)) + b"\n")

    def keep_conflict(self, message: str) -> None:
        """Record a log conflict in a file. The folder cannot be opened until it is deleted. Raises StorageError."""
        self._keep(CONFLICT_NAME, f"{message}\n".encode())

    def _keep(self, name: str, data: bytes) -> None:
        discard(self.disk, name)  # An interrupted earlier write may have left this file.
        self.disk.create(name, may_use_reserve=True)
        self.disk.append(name, data, may_use_reserve=True)
        self.disk.sync(name)
        self.disk.sync_directory()

    def close(self) -> None:
        self.disk.close()
