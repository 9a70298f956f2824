# Compiled with mypyc.
"""Notices a disk that hangs. A member with such a disk must not lead, since a commit needs the leader's own disk."""

from collections.abc import Callable

from raftbook.cluster.replication.storage.write_ahead_log import WriteAheadLog


class SyncWatch:
    def __init__(self, wal: WriteAheadLog, clock: Callable[[], float], timeout_s: float) -> None:
        self._wal = wal
        self._clock = clock
        self._timeout_s = timeout_s
        self._synced_position = wal.durable_position
        self._synced_at = clock()

    def look(self) -> None:
        synced_position = self._wal.durable_position
        if synced_position != self._synced_position or synced_position >= self._wal.position:
            self._synced_position = synced_position
            self._synced_at = self._clock()

    def excuse(self) -> None:
        """Restarts the timeout after the member was too busy to write."""
        self._synced_at = self._clock()

    @property
    def stalls(self) -> bool:
        """Whether writes are pending, and none has reached the disk for longer than `timeout_s`."""
        return self._clock() - self._synced_at > self._timeout_s
