# Compiled with mypyc.
"""When a leader tells the other voters that entries are committed. A pure decision.

Every append says how far the log is committed. So while entries follow each other closely, a notice waits a moment for
the next append, and is not sent if that comes. It does not wait if a client of that follower waits for the entry.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

_NEVER: Final = float("inf")


class CommitNotices:
    """What one leader has told in one term."""

    def __init__(self, wait_s: float) -> None:
        self.due_at = _NEVER
        """When the notices that are held back have to be sent."""
        self.commit_index = 0
        self._wait_s = wait_s
        self._committed_at = -_NEVER
        self._is_busy = False
        """The last entry came within `wait_s` after a commit, so the next one may do so too."""
        self._told: dict[str, int] = {}
        self._awaited: dict[str, int] = {}
        """By node: the last entry with commands that were entered there."""

    def proposed(self, index: int, entered_at: Sequence[str], now: float) -> None:
        """The commands of entry `index` were entered at these nodes."""
        self._is_busy = now - self._committed_at < self._wait_s
        for node in entered_at:
            self._awaited[node] = index

    def told(self, peer: str, commit_index: int) -> None:
        """An append with this commit index was sent to `peer`."""
        self._told[peer] = commit_index

    def committed(self, commit_index: int, now: float) -> None:
        """The log is committed further than before."""
        self.commit_index, self._committed_at = commit_index, now
        self.due_at = min(self.due_at, now + self._wait_s if self._is_busy else now)

    def take_due(self, peers: Sequence[str], now: float) -> tuple[str, ...]:
        """Those of `peers` that are to get a notice now."""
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
