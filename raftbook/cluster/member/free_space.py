# Compiled with mypyc.
"""Who has space on its disk, and what follows from it: pure decisions over what the members say of themselves.

| who is full | what happens |
|---|---|
| a follower | it refuses submissions; the leader sends it heartbeats alone, so it applies no more; the others go on |
| the leader | the same, and it hands over to a voter that has space; until then it proposes nothing |
| so many that the rest is no majority | every node refuses submissions, and no leader proposes anything |

Reads go on everywhere. Who is not connected is not counted: then it is no matter of space that nothing can be ordered.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.storage.storage_space import StorageFigures, reserve_file_bytes
from raftbook.errors import StorageFullError

_MIB: Final = 1024 * 1024
_HYSTERESIS: Final = 8
"""A node that was full has space again when an eighth more than the margin is free."""


class FreeSpace:
    """What one member knows about the space of all of them. O(nodes) a question."""

    def __init__(self, node_id: str, margin_bytes: int) -> None:
        self._node_id = node_id
        self._margin_bytes = margin_bytes
        self.figures: StorageFigures | None = None
        """What was measured last on this member's disk."""
        self.has_space = True
        """This member has. Before the first figures, it is taken to have some."""
        self._full_peers: set[str] = set()
        self._recovering: set[str] = set()
        """Those whose space helps nobody: what they acknowledge does not count."""

    @property
    def has_whole_reserve(self) -> bool:
        """Whether what need not be written now, such as a snapshot, takes no space from what must be."""
        return self.figures is None or self.figures.reserve_bytes >= reserve_file_bytes(self._margin_bytes)

    def can_spare(self, size_bytes: int) -> bool:
        """Whether so much can be written without need, and twice the margin stays free."""
        figures = self.figures
        return self.has_space and figures is not None and figures.free_bytes >= 2 * self._margin_bytes + size_bytes

    def measured(self, figures: StorageFigures, lacked_bytes: int = 0) -> bool:
        """Take new figures in; True if they change whether there is space.

        `lacked_bytes`: what had to be written lately and found no space, so it must fit in besides the margin.
        """
        self.figures = figures
        had_space = self.has_space
        needed_bytes = lacked_bytes + self._margin_bytes + (0 if had_space else self._margin_bytes // _HYSTERESIS)
        self.has_space = self.has_whole_reserve and figures.free_bytes >= needed_bytes
        return self.has_space != had_space

    def told(self, peer: str, *, storage_full: bool, is_voter: bool) -> None:
        """What a peer reports of itself, which holds until it says otherwise. Before its first report it has space."""
        for peers, belongs in ((self._full_peers, storage_full), (self._recovering, not is_voter)):
            if belongs:
                peers.add(peer)
            else:
                peers.discard(peer)

    def peers_with_space(self, connected: Sequence[str]) -> list[str]:
        """Those of `connected` that can take entries."""
        return [peer for peer in connected if peer not in self._full_peers]

    def may_propose(self, connected: Sequence[str], voters: Voters) -> bool:
        """Whether a leader should put anything new into the log. It asks at every step; hardly ever is anyone full."""
        if not self.has_space:
            return False
        return not self._full_peers or not self._majority_lacks_space(connected, voters, is_voter=True)

    def check(self, connected: Sequence[str], voters: Voters, *, is_voter: bool) -> None:
        """Raises StorageFullError if nothing new should be taken. `is_voter`: of this member."""
        if self.has_space and not self._full_peers:
            return
        has_alternative = not self._majority_lacks_space(connected, voters, is_voter=is_voter)
        if not self.has_space:
            advice = ", or submit to another node" if has_alternative else ""
            raise StorageFullError(f"{self._shortage()}, so it takes no new commands; free some space there{advice}")
        if not has_alternative:
            full = " and ".join(peer for peer in connected if peer in self._full_peers)
            raise StorageFullError(
                f"too little disk space is left on {full}, so no majority can take new commands; free some space there"
            )

    def _majority_lacks_space(self, connected: Sequence[str], voters: Voters, *, is_voter: bool) -> bool:
        """A majority can be reached, but none that has space."""
        counted = [peer for peer in connected if peer in voters and peer not in self._recovering]
        flags = [peer not in self._full_peers for peer in counted]
        if is_voter:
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
