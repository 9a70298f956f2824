"""Finds FIX connections whose node has restarted or gone silent, so that the leader can log them off."""

from collections.abc import Iterable
from typing import Final

from raftbook.cluster.intake import node_of
from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.vocabulary.commands import SessionLogoff

SILENT_REPORTS: Final = 20
"""A node counts as silent once the leader has sent this many status reports (5 s) without receiving one from it.

Reports are counted instead of seconds, so that a leader that was frozen does not consider all other nodes silent.
"""


class LostConnections:
    def __init__(self, origin: str) -> None:
        self._origin = origin
        self._origins: dict[str, str] = {}
        """The current origin of each connected peer. It changes when the peer restarts."""
        self._missed: dict[str, int] = {}
        """For each peer with a FIX session, the status reports that this leader has sent since the peer's last one."""

    def connected(self, peer: str, start: int) -> None:
        self._origins[peer] = f"{peer}.{start:x}"

    def disconnected(self, peer: str) -> None:
        self._origins.pop(peer, None)

    def heard(self, peer: str) -> None:
        self._missed.pop(peer, None)

    def follow(self) -> None:
        """Reset the counts of missed reports. Call it instead of `logoffs` while the member is not the leader."""
        self._missed.clear()

    def logoffs(self, sessions: Iterable[EngineSession]) -> list[SessionLogoff]:
        """Return logoffs for the FIX sessions of restarted or silent nodes. O(sessions).

        Call it each time the leader sends its status report.
        """
        own_node = node_of(self._origin)
        others = [(one, one.connected_at) for one in sessions if one.connected_at and one.connected_at != self._origin]
        self._missed = {node: self._missed.get(node, 0) + 1 for node in {node_of(origin) for _, origin in others}}
        return [
            SessionLogoff(session.session_id, session.connection)
            for session, origin in others
            if (node := node_of(origin)) == own_node
            or self._origins.get(node, origin) != origin
            or self._missed[node] > SILENT_REPORTS
        ]
