# Compiled with mypyc.
"""The follower's role: it accepts a leader's entries and snapshots, once guard.py has checked them."""

from collections.abc import Mapping

from raftbook.cluster.replication.electorate import Electorate
from raftbook.cluster.replication.guard import Conflict, KnownLeader, Mismatch, Verified, log_conflict
from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import decode_voters
from raftbook.cluster.replication.network.binding import decode_cluster_id
from raftbook.cluster.replication.network.messages import (
    NOTICES_VERSION,
    AppendEntries,
    AppendReply,
    CommitNotice,
    DiskNotice,
    PeerTransport,
    SnapshotChunk,
    SnapshotReply,
    TermNotice,
)
from raftbook.cluster.replication.ordered_log import RaftSettings, StateReplica
from raftbook.cluster.replication.outbox import Outbox
from raftbook.cluster.replication.raft_core import RaftCore
from raftbook.cluster.replication.snapshot_transfer import Installation, SnapshotCollector
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo, SnapshotStore
from raftbook.cluster.replication.sync_watch import SyncWatch
from raftbook.cluster.replication.syncobj import LEADER
from raftbook.cluster.replication.voter_side import VoterSide
from raftbook.errors import ProtocolError, SnapshotError, StorageFullError


class FollowerSide:
    """Handles a leader's appends, commit notices and snapshot chunks.

    When a received snapshot appears in `installation`, the node prepares it off the event loop, and calls `install`.
    """

    def __init__(
        self,
        *,
        node_id: str,
        core: RaftCore,
        journal: Journal,
        snapshots: SnapshotStore,
        disk: SyncWatch,
        replica: StateReplica,
        electorate: Electorate,
        voter_side: VoterSide,
        transport: PeerTransport,
        outbox: Outbox,
        agreed_indexes: Mapping[str, int],
        settings: RaftSettings,
    ) -> None:
        self._node_id = node_id
        self._core = core
        self._journal = journal
        self._snapshots = snapshots
        self._disk = disk
        self._settings = settings
        self._replica = replica
        self._electorate = electorate
        self._voter_side = voter_side
        self._transport = transport
        self._outbox = outbox
        self._leaders: dict[str, KnownLeader] = {}
        """Each peer that claims to lead. Several may do so at once."""
        self._protocol_versions: dict[str, int] = {}
        self._agreed_indexes = agreed_indexes
        """For each peer, the last index at which its state and ours had the same digest.

        The comparison of the two logs starts at that index.
        """
        self._collector = SnapshotCollector(snapshots)
        self._collected: tuple[SnapshotInfo, KnownLeader] | None = None
        """A fully received snapshot, and the comparison with its sender's log. Kept until it is installed or fails."""
        self.installation: Installation | None = None
        """A snapshot that has come from the leader and is to be prepared (see Installation)."""
        self.lacks_space_bytes = 0
        """The size of the leader's snapshot if it did not fit on the disk, or else 0."""

    def connected(self, peer: str, protocol_version: int) -> None:
        """Forgets what was known of this peer as a leader, since it starts again on each connection."""
        self._leaders.pop(peer, None)
        self._protocol_versions[peer] = protocol_version

    def holds_snapshot_of_another(self, peer: str) -> bool:
        """Whether a whole snapshot waits for its installation, and did not come on this connection to `peer`."""
        return self._collected is not None and self._collected[1] is not self._leaders.get(peer)

    def recovered_from(self) -> str | None:
        """Returns the leader of this term if this member has applied an entry that ends a recovery (elections.py).

        Without a list of voters, that leader must be a founder. If it is not, this member has the wrong founders.
        """
        if self._collected is not None:
            return None  # That snapshot will replace the log, and may be of another cluster.
        for known in self._leaders.values():
            is_counted = self._electorate.is_listed or known.leader in self._electorate.voters
            if known.term == self._core.term and is_counted and known.has_renewed(self._core.applied_index):
                return known.leader
        return None

    def distrusted(self) -> None:
        """Makes a recovery wait for a later entry than any that this member may have helped to commit."""
        for known in self._leaders.values():
            if known.end_index is not None:
                known.end_index = max(known.end_index, self._journal.last_index)

    def elected(self) -> None:
        """Drops a partly received snapshot, which a leader does not need."""
        self._collector.abort()

    # Handling the leader's appends and commit notices.

    def on_append(self, peer: str, append: AppendEntries) -> None:
        for _term, command in append.entries:
            # Decode first, so that a malformed entry raises before any part of the append is in the log.
            decode_voters(command)
            decode_cluster_id(command)
        known = self._known_leader(peer, append.term)
        if known is None:
            return
        previous = (append.previous_index, append.previous_term)
        review = known.review_append(previous, append.commit_index, append.entries)
        if isinstance(review, Conflict):
            raise self._conflict(peer, review)
        if isinstance(review, Mismatch):
            index, next_index = append.previous_index, review.next_index
        else:
            index, next_index = review.verified_index, review.verified_index + 1
        success = isinstance(review, Verified)
        if not known.is_proven(self._electorate.voters):
            self._transport.send(peer, AppendReply(append.term, index, next_index, success=success, is_trusted=False))
            return
        self._follow(peer, append.term)
        if isinstance(review, Verified):
            self._core.append(peer, append.term, review.previous, review.entries)
            known.commit(review.commit_index)
            self._electorate.follow_list()
        self._answer_append(peer, index, next_index, success=success)

    def on_commit_notice(self, peer: str, notice: CommitNotice) -> None:
        known = self._known_leader(peer, notice.term)
        if known is not None and notice.term == self._core.term and known.is_proven(self._electorate.voters):
            self._follow(peer, notice.term)
            known.commit(min(notice.commit_index, known.index))

    def _answer_append(self, peer: str, index: int, next_index: int, *, success: bool) -> None:
        """Replies once the log is on disk. `index` is the last matching index or, on failure, the rejected one."""
        term, is_trusted, settings = self._core.term, self._voter_side.is_trusted, self._settings
        self._outbox.send(peer, AppendReply(term, index, next_index, success=success, is_trusted=is_trusted))
        # With nothing to write, the reply has left already, and the last sync may be long ago.
        sync_s = 0.0 if self._journal.is_durable else max(self._disk.last_sync_s, self._disk.waited_s)
        is_slow = settings.election_timeout_min_s < sync_s < settings.slowest_sync_s
        if is_slow and is_trusted and self._protocol_versions.get(peer, 0) >= NOTICES_VERSION:
            self._transport.send(peer, DiskNotice(term, round(1_000 * sync_s)))

    def _known_leader(self, peer: str, term: int) -> KnownLeader | None:
        """Returns what is known of `peer`, which claims to lead `term`.

        If that term is outdated, it tells the peer and returns None. Raises if this member leads the same term.
        """
        if term < self._core.term:
            self._transport.send(peer, TermNotice(self._core.term))
            return None
        if self._core.role == LEADER and term == self._core.term:
            raise self._conflict(peer, Conflict(self._core.noop_index or 0))
        known = self._leaders.get(peer)
        if known is None or known.term != term:
            known = self._leaders[peer] = KnownLeader(self._journal, peer, term)
        known.index = max(known.index, self._agreed_indexes.get(peer, 0))
        known.skip_committed()
        return known

    def _conflict(self, peer: str, conflict: Conflict) -> Exception:
        """Returns the error to raise when a leader's log conflicts with ours.

        The error usually halts this member. It only closes the connection if our log is trusted and does not list that
        leader as a voter.
        """
        what = f"{peer} leads with a log that differs from that of {self._node_id} at entry {conflict.log_index}"
        if peer in self._electorate.voters or not self._voter_side.is_trusted:
            return log_conflict(what)
        return ProtocolError(f"{what}, and the log of {self._node_id} gives it no vote; stop {peer}")

    def _follow(self, peer: str, term: int) -> None:
        if peer != self._core.leader:
            # Forget the space that a snapshot lacked. A new leader may still have the entries, and need no snapshot.
            self.lacks_space_bytes = 0
        self._voter_side.leader_heard()
        self._core.follow(peer, term)

    # Receiving and installing the leader's snapshots.

    def on_snapshot_chunk(self, peer: str, chunk: SnapshotChunk) -> None:
        known = self._known_leader(peer, chunk.term)
        if known is None:
            return
        is_held = known.review_snapshot(chunk.index, chunk.snapshot_term)
        if isinstance(is_held, Conflict):
            raise self._conflict(peer, is_held)
        is_only_voter = self._voter_side.has_vote and self._electorate.voters == (self._node_id,)
        if is_only_voter and chunk.index > self._journal.last_index:
            # The only voter has every committed entry of its cluster, so this snapshot is from another log.
            raise self._conflict(peer, Conflict(chunk.index))
        self._follow(peer, chunk.term)
        if is_held:
            # The log already has everything that the snapshot covers. Keep the log, since this member may have
            # acknowledged later entries.
            known.commit(chunk.index)
            self._answer_append(peer, chunk.index, chunk.index + 1, success=True)
            return
        if self._collected is not None:
            whole, _ = self._collected
            if (chunk.index, chunk.snapshot_term, chunk.digest) == (whole.index, whole.term, whole.digest):
                self._transport.send(peer, SnapshotReply(chunk.term, chunk.index, whole.size_bytes))
            # A different snapshot is ignored for now. Its leader sends it again later.
            return
        try:
            received_bytes, info = self._collector.add(chunk)
        except SnapshotError as error:
            message = f"{peer} sent a snapshot that differs from its announcement: {error}"
            raise ProtocolError(message) from error
        except StorageFullError:
            # Do not answer. The leader starts again after a while, or when this member reports free space.
            self._collector.abort()
            self.lacks_space_bytes = chunk.size_bytes
            return
        self.lacks_space_bytes = 0
        self._transport.send(peer, SnapshotReply(chunk.term, chunk.index, received_bytes))
        if info is not None:
            self._collected = (info, known)
            self.begin_installation()

    def begin_installation(self) -> None:
        """Sets `installation` for a fully received snapshot, once all committed entries are applied.

        The snapshot is checked against that state. The log must be on disk too, or a crash could leave the snapshot
        without the record that this disk is no longer trusted.
        """
        if self._collected is None or self.installation is not None:
            return
        info, known = self._collected
        if known is not self._leaders.get(known.leader) or known.term != self._core.term:
            # The connection or the term has changed, so this member may get entries past the snapshot. Drop the
            # snapshot. The leader sends it again if it is still needed.
            self._collected = None
            self._snapshots.drop_incoming()
        elif info.index <= known.index:
            # The leader's entries have overtaken the snapshot, so this state may have commands that it lacks.
            self._collected = None
            self._snapshots.drop_incoming()
            known.commit(info.index)
            self._confirm(known, info.index)
        elif self._core.applied_index == self._journal.commit_index and self._journal.is_durable:
            self.installation = Installation(info, self._snapshots, self._replica)

    def install(self, installation: Installation) -> None:
        """Adopts the state of a prepared snapshot, unless its index is already applied, and tells the leader."""
        assert installation is self.installation
        self.installation = self._collected = None
        info = installation.info
        self._snapshots.accept(info.index, info.term)
        if self._core.applied_index < info.index:
            if self._journal.term_at(info.index) == info.term:
                # Keep the entries after the snapshot: they may have been acknowledged.
                self._journal.compact(info.index)
            else:
                self._journal.reset(info.index, info.term, installation.state.voters)
            self._replica.restore(info.index, installation.state)
            self._electorate.follow_list()
            self._core.applied_index = info.index
            self._journal.committed(info.index)
        for known in self._leaders.values():
            # The snapshot covers only committed entries, so our log now matches every leader's log up to its index.
            # Update the comparison with each leader: the current one may not be the snapshot's sender, and may not have
            # sent anything lately.
            known.index = max(known.index, info.index)
            self._confirm(known, info.index)

    def _confirm(self, known: KnownLeader, index: int) -> None:
        """Confirms a snapshot only while its leader is connected. A later connection compares the logs anew."""
        if known.term == self._core.term and known.leader in self._transport.connected:
            self._answer_append(known.leader, index, index + 1, success=True)

    def installation_failed(self, installation: Installation, *, lacks_space: bool) -> None:
        """Drops a snapshot that could not be prepared, and asks the leader to start again."""
        assert installation is self.installation
        self.installation = self._collected = None
        self._snapshots.drop_incoming()
        info = installation.info
        if lacks_space:
            self.lacks_space_bytes = info.size_bytes
        for known in self._leaders.values():  # Even a leader that was silent lately waits for this answer.
            self._transport.send(known.leader, SnapshotReply(known.term, info.index, 0))
