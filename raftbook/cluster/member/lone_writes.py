# Compiled with mypyc.
"""Chooses whether the event loop or the writer thread writes a batch of the log. A pure decision.

A lone order makes a small batch. Passing it to the thread and back takes about as long as a fast disk needs to sync it.
So the loop writes it, and is blocked meanwhile. If the disk hangs just then, the node is silent, like a stopped
process. Therefore the loop writes a batch only if all of this holds:

- The batch is small, and needs only one write and one sync.
- Recent syncs were fast, and the disk has space.
- The other voters can go on without this node (`Electorate.is_dispensable`).

A MARK record says that the log before it was synced. The loop writes none after its batch, since the next batch says
the same. If no batch follows, the thread writes the MARK.

While all batches are small, the thread preallocates the log file with zeros (`WriteAheadLog.write_zeros`). Large
batches would use the zeros up at once, so that every byte would be written twice.
"""

from collections.abc import Callable
from typing import Final

from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.cluster.replication.storage.write_ahead_log import Batch, WriteAheadLog

SMALL_BATCH_BYTES: Final = 1024
FAST_SYNC_S: Final = 0.002
"""The duration of a fast sync. The disk's *lag* is a running sum: each sync adds its duration minus this value."""
TOLERATED_LAG_S: Final = 0.01
FIRST_LAG_S: Final = 0.02
"""The initial lag. It is above the tolerated lag, so a disk must first prove to be fast."""
MOST_LAG_S: Final = 0.1
DISTRUST_S: Final = 60.0
"""The time for which the thread does all writes, after a disk stall long enough to risk an election."""
SMALL_BATCHES_BEFORE_ZEROS: Final = 16


class LoneWrites:
    def __init__(
        self,
        wal: WriteAheadLog,
        raft: RaftNode,
        space: FreeSpace,
        clock: Callable[[], float],
        settings: RaftSettings,
        zeros_bytes: int,
    ) -> None:
        self.zeros_bytes = zeros_bytes
        self._space = space
        self._small_batches = 0
        self._wal = wal
        self._raft = raft
        self._clock = clock
        self._dangerous_sync_s = settings.election_timeout_min_s / 2
        self._lag_s = FIRST_LAG_S
        self._distrusted_until = float("-inf")
        self._position_at_beat = wal.position

    def take_batch(self) -> Batch | None:
        """Take the waiting batch if the loop should write it, else return None. Call only while the thread is idle."""
        wal = self._wal
        if not 0 < wal.waiting_bytes <= SMALL_BATCH_BYTES or not wal.next_batch_is_simple:
            return None
        is_fast = self._lag_s <= TOLERATED_LAG_S and self._clock() >= self._distrusted_until
        return wal.take_batch() if is_fast and self._space.has_space and self._raft.electorate.is_dispensable else None

    def written_by_loop(self, batch: Batch, took_s: float) -> None:
        """Record that the batch from `take_batch` is on disk, and send the messages that waited for it."""
        self._wal.mark_durable(batch)
        self.note_sync(batch.size_bytes, took_s)
        self._raft.stood_still(took_s)
        self._raft.synced()

    def note_sync(self, size_bytes: int, took_s: float) -> None:
        """Record the time taken to write and sync a batch, on the loop or in the thread."""
        self._small_batches = self._small_batches + 1 if size_bytes <= SMALL_BATCH_BYTES else 0
        self._lag_s = max(0.0, min(MOST_LAG_S, self._lag_s + took_s - FAST_SYNC_S))
        self.note_work(took_s)

    def note_work(self, took_s: float) -> None:
        """Record the time of any disk work, such as compaction. If it was very long, stop writing on the loop."""
        if took_s >= self._dangerous_sync_s:
            self._distrusted_until = self._clock() + DISTRUST_S

    def needs_zeros(self) -> bool:
        """Whether the thread should call `WriteAheadLog.write_zeros(zeros_bytes)`. Call once after each batch."""
        if self._small_batches < SMALL_BATCHES_BEFORE_ZEROS or not self._wal.lacks_zeros:
            return False
        self._small_batches = 0
        return self.zeros_bytes > 0 and self._space.can_spare(self.zeros_bytes)

    def needs_mark(self) -> bool:
        """Whether the thread should write a MARK record (`WriteAheadLog.mark`), because no further batch has come.

        Call it twice after a batch, some milliseconds apart. It checks that the log has not grown between the calls.
        """
        is_quiet = self._wal.position == self._position_at_beat
        self._position_at_beat = self._wal.position
        return is_quiet and self._wal.lacks_mark
