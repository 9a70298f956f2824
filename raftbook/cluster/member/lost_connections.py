"""Finds the FIX connections that their nodes cannot log off any more. The leader does it for them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from raftbook.engine.sessions.session import Session
from raftbook.vocabulary.commands import SessionLogoff

SILENT_REPORTS: Final = 20
"""A node is silent after so many reports of the leader without one of its own: 5 s.

Reports are counted, and not seconds. So a leader that was frozen does not take all other nodes for silent.
"""


class LostConnections:
    def __init__(self, origin: str) -> None:
        self._origin = origin
        self._origins: dict[str, str] = {}
        """By connected peer."""
        self._missed: dict[str, int] = {}
        """By peer with a session: the reports of this leader since the peer's last one."""

    def connected(self, peer: str, start: int) -> None:
        self._origins[peer] = f"{peer}.{start:x}"

    def disconnected(self, peer: str) -> None:
        self._origins.pop(peer, None)

    def heard(self, peer: str) -> None:
        self._missed.pop(peer, None)

    def follow(self) -> None:
        """Call this in place of `logoffs` while the member does not lead."""
        self._missed.clear()

    def logoffs(self, sessions: Iterable[Session]) -> list[SessionLogoff]:
        """For the connections of nodes that have restarted or are silent. Call it with each report. O(sessions)."""
        own_node = _node_of(self._origin)
        others = [(one, one.connected_at) for one in sessions if one.connected_at and one.connected_at != self._origin]
        self._missed = {node: self._missed.get(node, 0) + 1 for node in {_node_of(origin) for _, origin in others}}
        return [
            SessionLogoff(session.session_id, session.connection)
            for session, origin in others
            if (node := _node_of(origin)) == own_node
            or self._origins.get(node, origin) != origin
            or self._missed[node] > SILENT_REPORTS
        ]


def _node_of(origin: str) -> str:
    return origin.rpartition(".")[0]
