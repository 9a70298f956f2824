"""The types that the replicated log shares with the rest of the node: settings, status and interfaces.

Nothing outside `replication` knows which consensus library it uses.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple, Protocol

from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.network.messages import Role

RECOVERING: Final = "learner"
"""The role of a voter that must catch up before it votes again.

The value "learner" is kept because releases use it. What Raft calls a learner is an observer here.
"""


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
    """How long a busy leader delays a commit notice, so that its next append can replace it (commit_notices.py)."""

    @property
    def slowest_sync_s(self) -> float:
        """The longest sync for which a leader waits at a follower. A slower disk counts as one that hangs."""
        return 4 * self.fallback_timeout_s


class LogStatus(NamedTuple):
    """One member's Raft role, term and log indexes."""

    role: Role
    leader: str | None
    term: int
    base_index: int
    last_index: int
    durable_index: int
    commit_index: int
    applied_index: int


class ReplicatedState(Protocol):
    """The parts of the replicated state that replication itself reads."""

    @property
    def voters(self) -> Voters | None:
        """The newest list of voters that this state has applied, or None if the log had none."""

    @property
    def watermarks(self) -> Mapping[str, int]:
        """The last executed sequence of each origin. No entry lowers one, and each start of a node is a new origin."""


class StateReplica(Protocol):
    """The state machine to which committed entries are applied. No possible log entry makes it raise."""

    @property
    def state(self) -> ReplicatedState:
        """The current state."""

    def apply(self, index: int, entry: bytes) -> None:
        """Execute one committed entry. Indexes increase, but may have gaps."""

    def advance(self, index: int, voters: Voters | None, cluster_id: str | None) -> None:
        """Applies an entry without commands. If it has voters or a cluster id, the state keeps them for snapshots."""

    def decode(self, body: bytes) -> ReplicatedState:
        """Decodes a snapshot's body. O(bytes). Any thread may call it, since it does not touch the current state.

        Raises SnapshotError if the body is not a valid state.
        """

    def restore(self, index: int, state: ReplicatedState) -> None:
        """Replaces the current state with a decoded snapshot that was taken at `index`."""
