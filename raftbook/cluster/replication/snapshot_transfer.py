"""Sends a snapshot to a follower that needs entries which the leader has compacted.

The leader sends the file in chunks, up to a window ahead of the follower's confirmations. The follower writes them to a
file, and replies with the number of bytes that it has. A transfer resumes from there after a lost connection. The file
counts as a snapshot only once its length and digest are verified.

A follower silently drops chunks while it has no space, or installs another snapshot. So the leader *probes* a stalled
transfer with only the next unconfirmed byte, which does not flood a slow link. Messages arrive in order. So if the
reply confirms exactly that byte, the chunks sent before the probe were dropped, and the leader resends them.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from raftbook.cluster.replication.guard import log_conflict
from raftbook.cluster.replication.network.messages import SnapshotChunk, SnapshotReply
from raftbook.cluster.replication.ordered_log import ReplicatedState, StateReplica
from raftbook.cluster.replication.storage.snapshot_files import MAX_NUMBER, SnapshotInfo
from raftbook.cluster.replication.storage.snapshot_store import SnapshotStore
from raftbook.errors import NotHeldError, SnapshotError, StorageFullError

CHUNK_BYTES: Final = 256 * 1024
WINDOW_BYTES: Final = 8 * CHUNK_BYTES
MAX_SNAPSHOT_BYTES: Final = 16 * 1024**3
PROBE_AFTER_S: Final = 0.5


@dataclass(slots=True)
class _Outgoing:
    info: SnapshotInfo
    moved_at: float
    """The time of the transfer's start, last confirmation or last probe."""
    sent_bytes: int = 0
    confirmed_bytes: int = 0
    probed_bytes: int | None = None
    """The file offset just after the last probe's byte."""


class SnapshotSender:
    """Sends snapshots from the leader, with at most one transfer per follower."""

    def __init__(self, store: SnapshotStore, send: Callable[[str, SnapshotChunk], bool]) -> None:
        self._store = store
        self._send = send
        self._outgoing: dict[str, _Outgoing] = {}

    def offer(self, peer: str, term: int, now: float) -> None:
        """Start sending the newest snapshot to `peer`, or continue the current transfer. Call it periodically."""
        transfer = self._outgoing.get(peer)
        if transfer is None:
            self._begin(peer, now)
        elif transfer.sent_bytes > transfer.confirmed_bytes and now - transfer.moved_at >= PROBE_AFTER_S:
            self._probe(peer, term, now)
        self._pump(peer, term, now)

    def _begin(self, peer: str, now: float) -> None:
        info = self._store.latest()
        assert info is not None, "the log was compacted, so there is a snapshot"
        self._outgoing[peer] = _Outgoing(info, now)

    def _probe(self, peer: str, term: int, now: float) -> None:
        transfer = self._outgoing[peer]
        transfer.probed_bytes, transfer.moved_at = transfer.confirmed_bytes + 1, now
        try:
            self._send_chunk(peer, term, transfer.confirmed_bytes, 1)
        except NotHeldError:
            self._begin(peer, now)

    def acknowledged(self, peer: str, match_index: int) -> None:
        """Ends the transfer to `peer` if its acknowledged `match_index` covers the snapshot."""
        transfer = self._outgoing.get(peer)
        if transfer is not None and transfer.info.index <= match_index:
            del self._outgoing[peer]

    def index_sent_to(self, peer: str) -> int:
        """Returns the index of the snapshot that is being sent to `peer`, or 0 if there is none."""
        transfer = self._outgoing.get(peer)
        return 0 if transfer is None else transfer.info.index

    def forget(self, peer: str) -> None:
        self._outgoing.pop(peer, None)

    def forget_all(self) -> None:
        self._outgoing.clear()

    def answered(self, peer: str, reply: SnapshotReply, term: int, now: float) -> None:
        transfer = self._outgoing.get(peer)
        if transfer is None or reply.index != transfer.info.index:
            return
        if reply.received_bytes < transfer.confirmed_bytes or reply.received_bytes == transfer.probed_bytes:
            transfer.sent_bytes, transfer.probed_bytes = reply.received_bytes, None
        transfer.confirmed_bytes, transfer.moved_at = reply.received_bytes, now
        transfer.sent_bytes = max(transfer.sent_bytes, reply.received_bytes)
        self._pump(peer, term, now)

    def _pump(self, peer: str, term: int, now: float) -> None:
        try:
            self._send_window(peer, term)
        except NotHeldError:
            # Newer snapshots have replaced this one during a slow transfer. Start again with the newest.
            self._begin(peer, now)
            self._send_window(peer, term)

    def _send_window(self, peer: str, term: int) -> None:
        transfer = self._outgoing[peer]
        while transfer.sent_bytes < min(transfer.info.size_bytes, transfer.confirmed_bytes + WINDOW_BYTES):
            sent_bytes = self._send_chunk(peer, term, transfer.sent_bytes, CHUNK_BYTES)
            if not sent_bytes:
                return
            transfer.sent_bytes += sent_bytes

    def _send_chunk(self, peer: str, term: int, offset: int, most_bytes: int) -> int:
        """Sends up to `most_bytes` from `offset`. Returns the number of bytes sent, or 0 if sending failed."""
        info = self._outgoing[peer].info
        data = self._store.read_chunk(info, offset, most_bytes)
        chunk = SnapshotChunk(term, info.index, info.term, info.size_bytes, info.digest, offset, data)
        return len(data) if self._send(peer, chunk) else 0


class SnapshotCollector:
    """Writes a snapshot's chunks to the follower's disk until it is complete. It does not verify the digest.

    Every method is quick, and raises StorageError if a disk operation fails.
    """

    def __init__(self, store: SnapshotStore) -> None:
        self._store = store
        self._expected: SnapshotInfo | None = None
        self._received_bytes = 0

    def add(self, chunk: SnapshotChunk) -> tuple[int, SnapshotInfo | None]:
        """Stores a chunk. Returns the number of bytes received so far, and the snapshot's info once it is complete.

        It ignores bytes that it already has, and a chunk after a gap. A chunk of another snapshot discards the current
        transfer, and starts a new one. Raises SnapshotError for an invalid chunk.
        """
        expected = SnapshotInfo(chunk.index, chunk.snapshot_term, chunk.size_bytes, chunk.digest)
        if self._expected != expected:
            self._begin(expected)
        end = chunk.offset + len(chunk.data)
        if end > expected.size_bytes:
            raise SnapshotError(
                f"a peer sent bytes {chunk.offset} to {end} of a snapshot that has {expected.size_bytes} bytes"
            )
        if chunk.offset <= self._received_bytes < end:
            self._store.append_incoming(chunk.data[self._received_bytes - chunk.offset :])
            self._received_bytes = end
        if self._received_bytes < expected.size_bytes:
            return self._received_bytes, None
        self._expected = None
        return self._received_bytes, expected

    def _begin(self, info: SnapshotInfo) -> None:
        self.abort()
        if not (0 < info.index <= MAX_NUMBER and info.term <= MAX_NUMBER):
            raise SnapshotError(f"a peer offers an invalid snapshot: entry {info.index}, term {info.term}")
        if info.size_bytes > MAX_SNAPSHOT_BYTES:
            raise SnapshotError(
                f"a peer offers a snapshot of {info.size_bytes} bytes; this node accepts at most {MAX_SNAPSHOT_BYTES}"
            )
        self._store.start_incoming(info)
        self._expected, self._received_bytes = info, 0

    def abort(self) -> None:
        """Discards a partly received snapshot."""
        if self._expected is not None:
            self._expected = None
            self._store.drop_incoming()


class Installation:
    """The job of verifying and decoding a snapshot from the leader, before it replaces this member's state.

    For a large snapshot this takes seconds, in which the member must still answer and vote. So the node calls `prepare`
    off the event loop, and then `FollowerSide.install` or `installation_failed`. Until then the member keeps its old
    state.
    """

    def __init__(self, info: SnapshotInfo, store: SnapshotStore, replica: StateReplica) -> None:
        """`replica` must have applied every entry that the member knows to be committed."""
        self.info = info
        self._store = store
        self._replica = replica
        self._watermarks = dict(replica.state.watermarks)
        self._state: ReplicatedState | None = None
        self._is_as_announced = False

    def prepare(self) -> None:
        """Verifies the snapshot, decodes it, and stores it durably. O(bytes). Call it once, from any thread.

        Raises:
            SnapshotError: it differs from its announcement, and was dropped; or it matches, but cannot be decoded.
            LogConflictError: it lacks commands that this member has executed.
            StorageError: a disk operation failed.
        """
        body = self._store.load_incoming(self.info)
        self._is_as_announced = True
        state = self._replica.decode(body)
        self._check_continues(state)
        self._store.place_incoming(self.info)
        self._state = state

    def may_be_repeated(self, failure: Exception) -> bool:
        """Whether a new transfer could fix this failure of `prepare`: a full disk, or damage in transit."""
        return isinstance(failure, StorageFullError) or (
            isinstance(failure, SnapshotError) and not self._is_as_announced
        )

    def _check_continues(self, state: ReplicatedState) -> None:
        """Raises LogConflictError if the snapshot lacks a command that this member has executed.

        This takes the place of comparing the logs, which a snapshot does not allow.
        """
        for origin, sequence in self._watermarks.items():
            if state.watermarks.get(origin, 0) < sequence:
                raise log_conflict(
                    f"the leader's snapshot of entry {self.info.index} lacks command {origin}/{sequence}, which this "
                    "node has executed"
                )

    @property
    def state(self) -> ReplicatedState:
        assert self._state is not None, "it has not been prepared"
        return self._state
