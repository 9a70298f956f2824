"""What the rest of the node sees of the ordered log: its settings, how it stands, and the committed entries in order.

Nothing outside `replication` knows which consensus library works behind it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol

from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.messages import Role

RECOVERING: Final = "learner"
"""The released name for the role of a voter that must catch up before it votes again. Raft's learner is an observer."""


class RaftSettings(NamedTuple):
    heartbeat_s: float = 0.05
    election_timeout_min_s: float = 0.4
    election_timeout_max_s: float = 0.8
    fallback_timeout_s: float = 1.5
    founding_wait_s: float = 2.0
    append_limit_bytes: int = 1024 * 1024
    window_bytes: int = 8 * 1024 * 1024
    apply_slice_s: float = 0.005
    """Longest time that one tick spends on committed entries, so that heartbeats go out during a long replay."""
    notice_wait_s: float = 0.002
    """How long a busy leader holds a commit notice back, since its next append says the same (commit_notices.py)."""


class LogStatus(NamedTuple):
    """How one member stands."""

    role: Role
    leader: str | None
    term: int
    base_index: int
    last_index: int
    durable_index: int
    commit_index: int
    applied_index: int


class ReplicatedState(Protocol):
    """What a snapshot holds."""

    @property
    def voters(self) -> Voters | None:
        """The newest list of voters that the log had up to there, if it had one."""

    @property
    def watermarks(self) -> Mapping[str, int]:
        """The last executed sequence of each origin. No entry lowers one, and each start of a node is a new origin."""


class StateReplica(Protocol):
    """The state that the log feeds. Its methods never raise for anything that a log may hold."""

    @property
    def state(self) -> ReplicatedState:
        """The present one."""

    def apply(self, index: int, entry: bytes) -> None:
        """Execute one committed entry. Indexes rise, not always by one."""

    def advance(self, index: int, voters: Voters | None, cluster_id: str | None) -> None:
        """Entry `index` holds no commands. It may hold voters or an id, which the state keeps for its snapshots."""

    def decode(self, body: bytes) -> ReplicatedState:
        """The state in a snapshot. O(bytes). From any thread: it touches nothing of the present state.

        SnapshotError: there is none in it.
        """

    def restore(self, index: int, state: ReplicatedState) -> None:
        """Become the state that `decode` made of a snapshot which was taken at `index`."""
