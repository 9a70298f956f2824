# Compiled with mypyc.
"""Times the syncs of the log, to notice a disk that is slow or hangs. A commit needs the leader's own disk."""

from collections.abc import Callable

from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog


class SyncWatch:
    def __init__(self, wal: WriteAheadLog, clock: Callable[[], float]) -> None:
        self.waited_s = 0.0
        """The time for which writes have been pending while none has reached the disk, as of the last `look`."""
        self.last_sync_s = self.earlier_sync_s = 0.0
        """The durations of the last two syncs."""
        self._wal = wal
        self._clock = clock
        self._synced_position = wal.durable_position
        self._waits_since: float | None = None

    def look(self) -> None:
        now, synced_position = self._clock(), self._wal.durable_position
        since = now if self._waits_since is None else self._waits_since
        if synced_position != self._synced_position:
            self._synced_position = synced_position
            self.earlier_sync_s, self.last_sync_s, since = self.last_sync_s, now - since, now
        self._waits_since = since if synced_position < self._wal.position else None
        self.waited_s = now - since

    def excuse(self) -> None:
        """Restarts the timing after the member was too busy to write."""
        self._waits_since = None
