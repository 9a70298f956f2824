# Compiled with mypyc.
"""The handling of full disks: pure decisions based on the free space that the members report.

| who is full | what happens |
|---|---|
| a follower | it refuses submissions; the leader sends it only heartbeats, so it applies no more; the others go on |
| the leader | the same, and it transfers leadership to a voter that has space; until then it proposes nothing |
| so many that no majority has space | every node refuses submissions, and no leader proposes anything |

A node that has the only copy of past trades refuses new orders earlier, and still takes cancels (`order_refusal`).

All nodes keep serving reads. Disconnected nodes are not counted, so a lost quorum is never blamed on disk space.
"""

from collections.abc import Sequence
from typing import Final

from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.storage.storage_space import StorageFigures, low_disk_bytes, reserve_file_bytes
from raftbook.errors import StorageFullError

_MIB: Final = 1024 * 1024
_HYSTERESIS: Final = 8
"""A full or nearly full disk counts as recovered once its free space is `margin_bytes` / 8 above the threshold."""


class FreeSpace:
    """Tracks which members have disk space. Each check is O(nodes)."""

    def __init__(self, node_id: str, margin_bytes: int) -> None:
        self._node_id = node_id
        self._margin_bytes = margin_bytes
        self.figures: StorageFigures | None = None
        """The latest measurement of this member's disk."""
        self.has_space = True
        """Whether this member's disk has space. True until the first measurement."""
        self.history_fault = ""
        """The reason why the history cannot store the oldest log entries, or "" if it can.

        The log must drop these entries to make room. So while this is set, new orders are refused.
        """
        self.keeps_only_copy = False
        """Whether this is the cluster's only node, and it must not drop past trades in order to keep trading."""
        self.missing_bytes = 0
        """The bytes to free before this member accepts new orders again. 0 if disk space causes no refusals."""
        self._is_low = False
        self._full_peers: set[str] = set()
        self._recovering: set[str] = set()
        """The peers that are catching up after losing their log. Their space is ignored, since they have no vote."""

    @property
    def has_whole_reserve(self) -> bool:
        """Whether the reserve file has its full size. If not, a snapshot would take space that the log needs."""
        return self.figures is None or self.figures.reserve_bytes >= reserve_file_bytes(self._margin_bytes)

    @property
    def order_refusal(self) -> str:
        """The message with which this node refuses new orders, or "". On a full disk, `check` refuses all commands."""
        cause = self.history_fault
        if not cause and self._is_low and self.keeps_only_copy:
            cause = "its disk is nearly full"
        if not cause or not self.has_space:
            return ""
        return f"{self._node_id} takes only cancels and no new orders, to keep its past trades: {cause}"

    def can_spare(self, size_bytes: int) -> bool:
        """Whether an optional write of `size_bytes` would leave at least twice `margin_bytes` free."""
        figures = self.figures
        return self.has_space and figures is not None and figures.free_bytes >= 2 * self._margin_bytes + size_bytes

    def measured(self, figures: StorageFigures, lacked_bytes: int = 0) -> bool:
        """Record a measurement of this member's disk. Returns whether `has_space` changed.

        `lacked_bytes` is the size of a recent write that failed for lack of space. It must fit on top of the margin.
        """
        self.figures = figures
        had_space = self.has_space
        needed_bytes = lacked_bytes + self._margin_bytes + (0 if had_space else self._margin_bytes // _HYSTERESIS)
        self.has_space = self.has_whole_reserve and figures.free_bytes >= needed_bytes
        low_bytes = low_disk_bytes(self._margin_bytes) + (self._margin_bytes // _HYSTERESIS if self._is_low else 0)
        self._is_low = figures.free_bytes < low_bytes
        self.missing_bytes = 0
        if not self.has_space or (self._is_low and self.keeps_only_copy):
            margin = self._margin_bytes
            limit_bytes = max(lacked_bytes + margin, low_disk_bytes(margin) if self.keeps_only_copy else 0)
            refill_bytes = max(0, reserve_file_bytes(margin) - figures.reserve_bytes)
            self.missing_bytes = refill_bytes + max(0, limit_bytes + margin // _HYSTERESIS - figures.free_bytes)
        return self.has_space != had_space

    def told(self, peer: str, *, storage_full: bool, is_trusted: bool) -> None:
        """Record whether a peer is full or recovering. A peer that has not reported yet is assumed to have space."""
        for peers, belongs in ((self._full_peers, storage_full), (self._recovering, not is_trusted)):
            if belongs:
                peers.add(peer)
            else:
                peers.discard(peer)

    def peers_with_space(self, connected: Sequence[str]) -> list[str]:
        """Return the `connected` peers whose disks are not full."""
        return [peer for peer in connected if peer not in self._full_peers]

    def may_propose(self, connected: Sequence[str], voters: Voters) -> bool:
        """Whether disk space allows the leader to propose entries.

        This runs at every step, so it is O(1) while no disk is full.
        """
        if not self.has_space:
            return False
        return not self._full_peers or not self._majority_lacks_space(connected, voters, has_vote=True)

    def check(self, connected: Sequence[str], voters: Voters, *, has_vote: bool) -> None:
        """Raises StorageFullError if this disk is full, or full disks leave no majority.

        `has_vote` says whether this member votes.
        """
        if self.has_space and not self._full_peers:
            return
        has_alternative = not self._majority_lacks_space(connected, voters, has_vote=has_vote)
        if not self.has_space:
            advice = ", or submit to another node" if has_alternative else ""
            raise StorageFullError(f"{self._shortage()}, so it takes no new commands; free some space there{advice}")
        if not has_alternative:
            full = " and ".join(peer for peer in connected if peer in self._full_peers)
            raise StorageFullError(
                f"too little disk space is left on {full}, so no majority can take new commands; free some space there"
            )

    def _majority_lacks_space(self, connected: Sequence[str], voters: Voters, *, has_vote: bool) -> bool:
        """Whether a majority of the voters is connected, but those with space are not a majority."""
        counted = [peer for peer in connected if peer in voters and peer not in self._recovering]
        flags = [peer not in self._full_peers for peer in counted]
        if has_vote:
            flags.append(self.has_space)
        return len(flags) > len(voters) // 2 >= sum(flags)

    def _shortage(self) -> str:
        figures = self.figures
        assert figures is not None, "a member is full by its figures"
        margin = f"{self._margin_bytes / _MIB:.3g} MiB"
        if figures.free_bytes >= self._margin_bytes:
            return f"the disk of {self._node_id} was full, and its reserve has not been restored yet"
        free = f"{figures.free_bytes / _MIB:.3g} MiB"
        return f"the disk of {self._node_id} has {free} free, less than the required {margin} (storage_reserve_bytes)"
