"""Decides when a member writes a snapshot, encodes it, and decides whether to adopt it. No I/O."""

from dataclasses import dataclass

from raftbook.cluster.member.digest_comparison import DigestComparison
from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.member.replica import Replica
from raftbook.cluster.member.settings import MemberSettings, replay_bytes
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.errors import StateDivergedError


@dataclass(eq=False)
class SnapshotPolicy:
    _node_id: str
    _replica: Replica
    _raft: RaftNode
    _folder: StorageFolder
    _space: FreeSpace
    _digests: DigestComparison
    _settings: MemberSettings
    _last_snapshot_index: int
    _highest_agreed_index: int = 0

    def due(self) -> tuple[int, int] | None:
        """Return the (index, term) of the current state if a snapshot is due, else None.

        No snapshot is due while the disk reserve is in use, since it would take the space that the log needs.
        """
        index = self._raft.applied_index
        is_due = (
            self._snapshots_due(index) > self._snapshots_due(self._snapshot_index)
            or self._folder.journal.size_bytes > self._settings.snapshot_log_bytes
            or self._is_replay_long(replay_bytes(self._settings.snapshot_entries), 1.0)
        )
        return self.point() if is_due and self.has_space else None

    def due_at_stop(self) -> tuple[int, int] | None:
        """Return the (index, term) for a snapshot at shutdown, or None if the next start would replay little anyway."""
        is_due = self._is_replay_long(self._settings.stop_snapshot_log_bytes, 0.25)
        return self.point() if is_due and self.has_space else None

    def _is_replay_long(self, least_bytes: int, share: float) -> bool:
        """Whether the commands since the last snapshot exceed both `least_bytes` and `share` times its size."""
        index = self._raft.applied_index
        if index <= self._snapshot_index:
            return False
        size_bytes = self._folder.journal.bytes_between(self._snapshot_index, index)
        if size_bytes <= least_bytes:
            return False
        latest = self._folder.snapshots.latest()
        return latest is None or size_bytes > share * latest.size_bytes

    def _snapshots_due(self, index: int) -> int:
        """Return how many periodic snapshots this member should have taken up to `index`.

        The voters' snapshots are staggered evenly over `snapshot_entries`. So while one voter is slowed by writing its
        snapshot, the others form a majority without it.
        """
        voters, interval = self._raft.voters, self._settings.snapshot_entries
        offset = voters.index(self._node_id) * interval // len(voters) if self._node_id in voters else 0
        return (index + offset) // interval

    @property
    def has_space(self) -> bool:
        """Whether the disk has room for snapshots. When it turns false, abandon a snapshot that is being written."""
        return self._space.has_whole_reserve

    def point(self) -> tuple[int, int] | None:
        """The (index, term) of the current state, or None if it already has a snapshot."""
        index = self._raft.applied_index
        if index <= self._snapshot_index:
            return None
        term = self._folder.journal.term_at(index)
        assert term is not None
        return index, term

    @property
    def _snapshot_index(self) -> int:
        """The index of the newest snapshot, written here or received. The log begins right after a received one."""
        return max(self._last_snapshot_index, self._folder.journal.base_index)

    def encode_state(self) -> bytes:
        """Check the state's invariants, and encode it as a snapshot's body. O(size), so do not call it on the loop.

        Raises StateDivergedError if an invariant is broken, since no log can produce such a state.
        """
        try:
            self._replica.state.exchange.check(trust_closed=True)
        except AssertionError as error:
            raise StateDivergedError(
                f"the state of {self._node_id} at log index {self._replica.state.index} is inconsistent: {error}; the "
                "node stops and keeps the evidence; restore it with `raftbook node rebuild --config FILE "
                f"--id {self._node_id}`"
            ) from error
        return self._replica.state.to_snapshot()

    def may_adopt(self, index: int) -> bool:
        """Whether a majority is known to have had this member's state at `index`.

        Until then, a snapshot at `index` is not offered to peers, and the entries that it covers are kept. A member
        with corrupted memory must not spread its state.
        """
        return self.agreed_index >= index

    def was_agreed(self, index: int) -> bool:
        """Whether a member that is shutting down may adopt its snapshot at `index`.

        Unlike `may_adopt`, this stays true when peers stop before this member does. It is also true if the digest is
        unchanged since the agreed index. So the peers need not have confirmed a new leader's first entry, which has no
        commands.
        """
        agreed_index, digest = max(self._highest_agreed_index, self.agreed_index), self._replica.state.digest_at(index)
        return agreed_index >= index or (digest is not None and digest == self._replica.state.digest_at(agreed_index))

    @property
    def agreed_index(self) -> int:
        """The highest index at which a majority had this member's digest. Only connected peers count."""
        return self._digests.agreed_index(self._replica.state.index, self._raft.voters)

    def written(self, index: int) -> int:
        """Record that a snapshot at `index` is durable and adopted. Returns the index to compact the log up to."""
        self._last_snapshot_index = max(self._last_snapshot_index, index)
        return self._raft.compact(index, self._settings.retain_log_bytes, self._settings.retain_entries)

    def note_agreement(self) -> None:
        """Remember how far a majority agrees, for `was_agreed`. Call it periodically."""
        self._highest_agreed_index = max(self._highest_agreed_index, self.agreed_index)
