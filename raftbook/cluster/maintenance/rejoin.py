"""Watches an empty node while it catches up with its cluster, and reports the progress.

A node that comes back with an empty disk is recovering, and has the role `learner`. It gets a snapshot and the log from
the leader. It votes again once it has every entry that its lost disk may have helped to commit. That needs a leader, so
a majority of all nodes must run without it.
"""

from collections.abc import Callable
from enum import StrEnum
from typing import Final

from raftbook.cluster.node.service import NodeService
from raftbook.cluster.node.status import NodeStatus

TELL_INTERVAL_S: Final = 2.0
"""The interval between progress messages."""


class RejoinPhase(StrEnum):
    WAITING_FOR_PEERS = "waiting for peers"
    WAITING_FOR_LEADER = "waiting for a leader"
    CATCHING_UP = "catching up"
    CAUGHT_UP = "caught up"


class Rejoin:
    """Tracks a node's recovery, and decides when to stop waiting. `tell` gets the progress messages.

    It gives up after `timeout_s` without a leader. With a leader there is no time limit: a large snapshot takes long,
    and a leader that has lost its majority steps down by itself.
    """

    def __init__(self, node_count: int, *, timeout_s: float, tell: Callable[[str], None]) -> None:
        self.phase = RejoinPhase.WAITING_FOR_PEERS
        self.applied_index = 0
        self._majority = node_count // 2 + 1
        self._timeout_s = timeout_s
        self._tell = tell
        self._helped_at: float | None = None
        self._told_at = float("-inf")
        self._told: RejoinPhase | None = None

    @property
    def is_done(self) -> bool:
        return self.phase is RejoinPhase.CAUGHT_UP

    def watch(self, service: NodeService, now: float) -> bool:
        """Calls `observe` with the status of a running node."""
        status = service.status()
        leaders = [peer for peer in service.cluster.statuses() if peer.id == status.leader]
        return self.observe(status, leaders[0].commit_index if leaders else None, now)

    def observe(self, status: NodeStatus, leader_commit_index: int | None, now: float) -> bool:
        """Reports progress. Returns True once the node has caught up, or has timed out. `now` is monotonic seconds."""
        if status.base_index > self.applied_index:
            # This snapshot must be the leader's, since the node's own never go past its applied index.
            self._tell(f"received a snapshot of entry {status.base_index} from leader {status.leader}")
        self.phase, sentence = self._phase_of(status, leader_commit_index)
        self.applied_index = status.applied_index
        is_helped = self.phase in (RejoinPhase.CATCHING_UP, RejoinPhase.CAUGHT_UP)
        if self._helped_at is None or is_helped:
            self._helped_at = now
        if self.phase is not self._told or (is_helped and now - self._told_at >= TELL_INTERVAL_S):
            self._told, self._told_at = self.phase, now
            self._tell(sentence)
        return self.is_done or now - self._helped_at >= self._timeout_s

    def _phase_of(self, status: NodeStatus, leader_commit_index: int | None) -> tuple[RejoinPhase, str]:
        index, peer_count = status.applied_index, len(status.connected_peers)
        if status.role != "learner" and status.ready:
            vote = "" if status.role == "observer" else "; the node has its vote again"
            return RejoinPhase.CAUGHT_UP, f"caught up at index {index}{vote}"
        if status.leader in status.connected_peers:
            goal = "" if leader_commit_index is None else f" of {leader_commit_index}"
            return RejoinPhase.CATCHING_UP, f"catching up with leader {status.leader}: at index {index}{goal}"
        # A recovering node has no vote, so its peers must form a majority without it.
        if peer_count < self._majority:
            needed = f"{peer_count} of the {self._majority} required are connected"
            return RejoinPhase.WAITING_FOR_PEERS, f"waiting for peers: {needed}"
        return RejoinPhase.WAITING_FOR_LEADER, "waiting for a leader"
