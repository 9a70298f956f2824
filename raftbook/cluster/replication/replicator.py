# Compiled with mypyc.
"""Tracks each follower's progress, and decides which entries the leader sends to it.

It replaces PySyncObj's sender, which copies the whole log for a follower that is far behind, resends acknowledged
entries, and has no flow control. The states are those of etcd's raft (tracker/progress.go):

- *probing*: it is unknown where the follower's log agrees; one append is under way, and repeated without entries
  while no answer comes, so that a slow link is not flooded.
- *replicating*: appends are pipelined, up to `window_bytes` without an acknowledgement.
- *snapshotting*: the follower needs entries that are no longer held; a snapshot is on its way.

A follower that is *paused*, since it has no room for more, gets heartbeats alone, whatever its state.

An *observer*, which has no vote, gets committed entries only, and one append at a time. While one is under way, the
next entries gather. So an observer costs the leader few messages, however many entries there are.

Invariant of each follower: 0 <= match_index < next_index <= last_index + 1.

An acknowledgement counts towards a commit only as far as the leader's own log is on disk. So leader and followers
write at the same time, and yet what is committed is on the disks of a majority, the leader's among them.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.messages import AppendEntries, AppendReply
from raftbook.cluster.replication.ordered_log import RaftSettings


@dataclass(slots=True)
class Progress:
    """The leader's record of how far one follower has the log."""

    next_index: int
    match_index: int = 0
    is_trusted: bool = False
    """Whether the follower reports that it is not recovering. Only then do its acknowledgements count."""
    trusted_match_index: int = 0
    """The highest index that it has acknowledged while it was trusted."""
    sync_s: float = 0.0
    slow_until: float = float("-inf")
    """The duration of its syncs according to its last DiskNotice, and the time until which that notice is valid."""
    is_probing: bool = True
    sent_at: float = float("-inf")
    """The time of the last append, or minus infinity if none was sent since probing began."""
    needs_snapshot: bool = False
    unacknowledged: deque[tuple[int, int]] = field(default_factory=deque)
    """(last index, bytes) of each append that is under way, oldest first."""
    in_flight_bytes: int = 0

    def sent(self, last_index: int, size_bytes: int) -> None:
        self.unacknowledged.append((last_index, size_bytes))
        self.in_flight_bytes += size_bytes
        self.next_index = last_index + 1

    def acknowledged(self, match_index: int, base_index: int) -> None:
        """Records that the follower's log matches up to `match_index`. `base_index` is the last compacted entry."""
        while self.unacknowledged and self.unacknowledged[0][0] <= match_index:
            self.in_flight_bytes -= self.unacknowledged.popleft()[1]
        self.match_index = max(self.match_index, match_index)
        if self.match_index >= self.next_index - 1:
            self.next_index = self.match_index + 1
            self.is_probing = False
            # The follower needs a snapshot if the entries that it lacks have been compacted. This also covers a
            # follower with an empty log, whose match index is 0.
            self.needs_snapshot = self.match_index < base_index

    def probe_from(self, next_index: int) -> None:
        self.next_index = max(next_index, self.match_index + 1)
        self.is_probing = True
        self.sent_at = float("-inf")
        self.unacknowledged.clear()
        self.in_flight_bytes = 0


class Replicator:
    """The leader's view of its followers, for one term. O(1) a message, apart from the entries it carries."""

    def __init__(
        self,
        journal: Journal,
        voters: Callable[[], Voters],
        send: Callable[[str, AppendEntries], bool],
        settings: RaftSettings,
    ) -> None:
        """`voters` returns the current voters. Every other peer is an observer."""
        self._voters = voters
        self._journal = journal
        self._send = send
        self._settings = settings
        self._progress: dict[str, Progress] = {}
        self.paused: set[str] = set()
        """The peers that get only heartbeats. The set is kept across terms."""
        self.term = 0
        """The term for which `lead` was called last."""
        self._cached_append: tuple[tuple[int, int, int], AppendEntries, int] | None = None
        """A cache of the last append: its key (first index, commit index, end index), the message, and its size."""

    def lead(self, term: int, peers: tuple[str, ...], next_index: int) -> None:
        """Starts a term as leader, with fresh progress for `peers`, the connected followers."""
        self.term = term
        self._cached_append = None
        self._progress = {peer: Progress(next_index) for peer in peers}

    def progress(self, peer: str) -> Progress:
        """Returns a follower's progress. A new one starts at the end of the log, as `KnownLeader.end_index` expects."""
        progress = self._progress.get(peer)
        if progress is None:
            progress = self._progress[peer] = Progress(self._journal.last_index + 1)
        return progress

    def connected(self, peer: str) -> None:
        """Forgets a reconnected peer's progress: appends in flight are lost, and it may have another disk."""
        self._progress.pop(peer, None)

    def replicate(self, peer: str, commit_index: int, now: float) -> None:
        """Sends the follower its missing entries as far as the window allows, or else a heartbeat if one is due."""
        progress = self.progress(peer)
        if progress.next_index <= self._journal.base_index:
            progress.needs_snapshot = True
        if self._send_entries(peer, progress, commit_index):
            progress.sent_at = now
        elif now - progress.sent_at >= self._settings.heartbeat_s * 0.9:
            progress.sent_at = now
            self._send_heartbeat(peer, self._fitting_index(peer, progress), commit_index)

    def _send_entries(self, peer: str, progress: Progress, commit_index: int) -> bool:
        """Sends a probe, or fills the window. Returns False if nothing is to be sent, or a reply must come first."""
        if progress.needs_snapshot:
            return False
        if progress.is_probing:
            if progress.sent_at == float("-inf"):
                self._send_from(peer, progress.next_index, commit_index)
                return True
            return False
        first_index = progress.next_index
        while progress.next_index <= self._end_index(peer, commit_index) and self._has_room(peer, progress):
            sent = self._send_from(peer, progress.next_index, commit_index)
            if sent is None:
                return True
            progress.sent(*sent)
        return progress.next_index > first_index

    def _end_index(self, peer: str, commit_index: int) -> int:
        """The last entry that `peer` may get now."""
        if peer in self.paused:
            return 0
        return self._journal.last_index if peer in self._voters() else commit_index

    def _has_room(self, peer: str, progress: Progress) -> bool:
        return progress.in_flight_bytes < (self._settings.window_bytes if peer in self._voters() else 1)

    def _fitting_index(self, peer: str, progress: Progress) -> int:
        """Returns a heartbeat's `previous_index`: the last entry that the follower should have by then."""
        if progress.needs_snapshot:
            return 0
        return progress.next_index - 1 if self._has_room(peer, progress) else progress.match_index

    def _send_heartbeat(self, peer: str, previous_index: int, commit_index: int) -> None:
        """Sends an empty append. If the previous entry is compacted, it names index 0, which matches every log."""
        term = self._journal.term_at(previous_index)
        previous = (0, 0) if term is None else (previous_index, term)
        self._send(peer, AppendEntries(self.term, *previous, commit_index, ()))

    def _send_from(self, peer: str, index: int, commit_index: int) -> tuple[int, int] | None:
        """Sends one append that starts at `index`. Returns its last index and its size, or None if sending failed."""
        append, size_bytes = self._append_from(index, commit_index, self._end_index(peer, commit_index))
        if not self._send(peer, append):
            return None
        return index - 1 + len(append.entries), size_bytes

    def _append_from(self, index: int, commit_index: int, end_index: int) -> tuple[AppendEntries, int]:
        """Returns an append that starts at `index`, and the size of its commands.

        Followers are nearly always at the same index, and then get the same object. So it is built once, and the
        transport encodes it once.
        """
        # Reuse the last append if it has the same indexes. It stays valid, since a leader's log only grows.
        place = (index, commit_index, end_index)
        if self._cached_append is None or self._cached_append[0] != place:
            entries = self._journal.batch_from(index, end_index, self._settings.append_limit_bytes)
            previous_term = self._journal.term_at(index - 1)
            assert previous_term is not None
            body = tuple([(entry.term, entry.command) for entry in entries])
            append = AppendEntries(self.term, index - 1, previous_term, commit_index, body)
            self._cached_append = (place, append, sum([len(entry.command) for entry in entries]))
        return self._cached_append[1:]

    def answered(self, peer: str, reply: AppendReply) -> bool:
        """Updates a follower's progress from its reply. Returns True if there is something to send to it now.

        A rejection carries the rejected index in `match_index`. A stale rejection, of an earlier append, is ignored.
        """
        progress = self.progress(peer)
        progress.is_trusted = reply.is_trusted
        if reply.success:
            if reply.match_index > self._journal.last_index:
                return False
            if reply.is_trusted:
                progress.trusted_match_index = max(progress.trusted_match_index, reply.match_index)
            was_limited = progress.is_probing or not self._has_room(peer, progress)
            progress.acknowledged(reply.match_index, self._journal.base_index)
            may_go_on = was_limited and not progress.needs_snapshot and peer not in self.paused
            return may_go_on and progress.next_index <= self._journal.last_index
        refused_index = reply.match_index
        if progress.needs_snapshot or refused_index <= progress.match_index:
            return False
        if progress.is_probing and refused_index != progress.next_index - 1:
            return False
        progress.probe_from(min(reply.next_index, refused_index))
        return True

    def countable_match(self, peer: str) -> int:
        """Returns the match index that counts towards a commit: at most the leader's durable index, 0 if recovering."""
        progress = self.progress(peer)
        return min(progress.trusted_match_index, self._journal.durable_index) if progress.is_trusted else 0
