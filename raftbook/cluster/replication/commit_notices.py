# Compiled with mypyc.
"""Decides when a leader tells the other voters that entries are committed. A pure decision.

Every append carries the commit index. So under load, a notice is delayed briefly, and dropped if an append goes out
meanwhile. It is not delayed if a client of that follower waits for the entry.
"""

from collections.abc import Sequence
from typing import Final

_NEVER: Final = float("inf")


class CommitNotices:
    """Tracks the commit index that a leader has sent to each voter, for one term."""

    def __init__(self, wait_s: float) -> None:
        self.due_at = _NEVER
        """The time at which the delayed commit notices must be sent."""
        self.commit_index = 0
        self._wait_s = wait_s
        self._committed_at = -_NEVER
        self._is_busy = False
        """Whether the last entry was proposed within `wait_s` of a commit. If so, another is expected soon."""
        self._told: dict[str, int] = {}
        self._awaited: dict[str, int] = {}
        """For each node, the index of the last entry with commands from its clients."""

    def proposed(self, index: int, entered_at: Sequence[str], now: float) -> None:
        """Records a new entry. `entered_at` names the nodes whose clients wait for it."""
        self._is_busy = now - self._committed_at < self._wait_s
        for node in entered_at:
            self._awaited[node] = index

    def told(self, peer: str, commit_index: int) -> None:
        """Records that an append with this commit index was sent to `peer`."""
        self._told[peer] = commit_index

    def committed(self, commit_index: int, now: float) -> None:
        """Records a higher commit index, and schedules the notices for it."""
        self.commit_index, self._committed_at = commit_index, now
        self.due_at = min(self.due_at, now + self._wait_s if self._is_busy else now)

    def take_due(self, peers: Sequence[str], now: float) -> tuple[str, ...]:
        """Returns the peers that need a notice now, and marks them as notified."""
        due: list[str] = []
        is_held = False
        for peer in peers:
            told = self._told.get(peer, 0)
            if told >= self.commit_index:
                continue
            if now >= self.due_at or self._awaited.get(peer, 0) > told:
                self._told[peer] = self.commit_index
                due.append(peer)
            else:
                is_held = True
        if not is_held:
            self.due_at = _NEVER
        return tuple(due)
