"""Keeps a node from deleting the only copy of the past: the log stays until a history has its entries."""

from collections.abc import Callable
from dataclasses import dataclass

from structlog import get_logger

from raftbook.cluster.member.member import Member
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.history_client import HistoryClient
from raftbook.cluster.node.history_supply import HistorySupply
from raftbook.cluster.node.snapshots import log_may_grow

_log = get_logger()


@dataclass(eq=False)
class HistoryGuard:
    _history: Callable[[], HistoryClient]
    _supply: HistorySupply
    _member: Member
    _folder: StorageFolder
    _settings: MemberSettings
    _prefers_trading: bool

    def review(self, index: int) -> bool:
        """Returns whether a snapshot may replace the log up to `index`.

        As a side effect, the node refuses new orders while the log is full and no history has these entries.
        """
        may_go = self._may_compact(index)
        cause = self._history().fault or "it is far behind, or another program keeps reading its file"
        self._member.space.history_fault = cause if may_go is False else ""
        return bool(may_go)

    def _may_compact(self, index: int) -> bool | None:
        """Whether the log may be compacted up to `index`, because a history has stored those entries.

        None means that the answer is still open, so ask again later. Entries in the history's main file always count as
        stored. Entries in its write-ahead file, or in a peer's history, count only if the log has no room left. With
        `prefer_trading`, a full log is compacted anyway.
        """
        history = self._history()
        if history.has_synced(index):
            return True
        if not history.is_overdue or log_may_grow(self._folder, self._member.space, self._settings):
            return None
        if history.write_ahead_index >= index:
            return True
        may_go = self._prefers_trading or self._supply.is_at_a_peer(index)
        if may_go:
            _log.warning("the log is compacted past the history, so a restart can leave a gap", index=index)
        return may_go
