# Compiled with mypyc.
"""Wraps PySyncObj's Raft core, which elects the leader and commits the entries that a majority has.

The wrapper gives the core's state plain names. Only this file and syncobj.py use its private names. raft_node.py drives
it, and PYSYNCOBJ.md says which parts of the library are replaced.
"""

from collections.abc import Callable, Sequence

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.syncobj import FOLLOWER, LEADER, NEVER_S, PeerNode, VoteCallbacks, make_core


class RaftCore:
    """One member's Raft state under plain names. Indexes start at 1; index 0 is the empty log."""

    def __init__(
        self,
        *,
        node_id: str,
        voters: Voters,
        journal: Journal,
        callbacks: VoteCallbacks,
        clock: Callable[[], float],
        settings: RaftSettings,
    ) -> None:
        self._clock = clock
        nodes = {node: PeerNode(node, number) for number, node in enumerate(sorted({*voters, node_id}), start=1)}
        self._self_node = nodes.pop(node_id)
        self._nodes = nodes
        """The other voters, and every other peer that has ever connected."""
        self._core = make_core(self._self_node, list(nodes.values()), journal, callbacks, settings)
        self._journal = journal

    # Accessors for the state of PySyncObj's core: role, term, leader and indexes.

    @property
    def role(self) -> int:
        role: int = self._core._SyncObj__raftState
        return role

    @property
    def term(self) -> int:
        term: int = self._core._SyncObj__raftCurrentTerm
        return term

    @property
    def leader(self) -> str | None:
        node = self._core._SyncObj__raftLeader
        return None if node is None else str(node.node_id)

    @property
    def applied_index(self) -> int:
        index: int = self._core._SyncObj__raftLastApplied
        return index

    @applied_index.setter
    def applied_index(self, index: int) -> None:
        self._core._SyncObj__raftLastApplied = index

    @property
    def noop_index(self) -> int | None:
        """Index of the no-op with which this leader opened its term; None before it first led."""
        index: int | None = self._core._SyncObj__noopIDx
        return index

    def heard_from(self, peer: str) -> None:
        """Records that a peer answered. A leader steps down if a majority of the voters stops answering."""
        self._core._SyncObj__lastResponseTime[self._node(peer)] = self._clock()

    def excuse_silence(self) -> None:
        """Treats all peers as if they had just answered, so that the leader does not step down."""
        times = self._core._SyncObj__lastResponseTime
        for node in times:
            times[node] = self._clock()

    def answered_at(self, peer: str) -> float:
        """Returns the time of `peer`'s last answer.

        The time is also reset when this member is elected, and when `peer` becomes a voter.
        """
        return float(self._core._SyncObj__lastResponseTime.get(self._node(peer), float("-inf")))

    # Operations that drive PySyncObj's core: commits, appends, elections and changes of voters.

    def set_voters(self, voters: Voters) -> None:
        """Tells the core which nodes count in elections and commits."""
        core = self._core
        others = {self._node(voter) for voter in voters if voter != self._self_node.id}
        for node in others - core._SyncObj__otherNodes:
            # Count a new voter as just heard, or the leader might step down at once.
            core._SyncObj__lastResponseTime[node] = self._clock()
        core._SyncObj__otherNodes = others

    def _node(self, node_id: str) -> PeerNode:
        node = self._nodes.get(node_id)
        if node is None:
            node = self._nodes[node_id] = PeerNode(node_id, len(self._nodes) + 2)
        return node

    def review(self, match_index: Callable[[str], int]) -> None:
        """Lets a leader commit what a majority has, and step down if no majority answers.

        `match_index` returns the index up to which a voter's acknowledgements count.
        """
        core = self._core
        for node in core._SyncObj__otherNodes:
            core._SyncObj__raftMatchIndex[node] = match_index(node.node_id)
        core.doTick(0.0)

    def majority_answered_at(self) -> float:
        """The last time at which a majority, this leader among it, had answered. O(voters)."""
        others, times = self._core._SyncObj__otherNodes, self._core._SyncObj__lastResponseTime
        if not others:
            return float("inf")
        answered_at = sorted([times[node] for node in others], reverse=True)
        return float(answered_at[(len(answered_at) - 1) // 2])

    def add(self, command: bytes) -> int:
        """Appends a command to the leader's log, and returns its index. The caller must replicate it."""
        assert self.role == LEADER
        index = self._journal.last_index + 1
        self._journal.add(command, index, self.term)
        return index

    def connected(self, peer: str) -> None:
        self._core._SyncObj__onNodeConnected(self._node(peer))

    def disconnected(self, peer: str) -> None:
        self._core._SyncObj__onNodeDisconnected(self._node(peer))

    def campaign(self) -> None:
        """Stand for election now: the core raises its term, votes for itself and asks for votes."""
        self._core._SyncObj__raftElectionDeadline = float("-inf")
        self._core.doTick(0.0)
        # Move the election deadline to "never" even if the core did not campaign. Otherwise the core would campaign by
        # itself at a later tick, without a pre-vote.
        self._core._SyncObj__raftElectionDeadline = self._clock() + NEVER_S

    def vote_requested(self, peer: str, term: int, last_index: int, last_term: int) -> None:
        message = {"type": "request_vote", "term": term, "last_log_index": last_index, "last_log_term": last_term}
        self._core._SyncObj__onMessageReceived(self._node(peer), message)

    def vote_received(self, peer: str, term: int) -> None:
        self._core._SyncObj__onMessageReceived(self._node(peer), {"type": "response_vote", "term": term})

    def append(
        self, peer: str, term: int, previous: tuple[int, int], entries: Sequence[tuple[bytes, int, int]]
    ) -> None:
        """Follow `peer`, truncate the log after `previous` (index, term), append `entries` (command, index, term)."""
        message = {
            "type": "append_entries",
            "term": term,
            "commit_index": 0,  # `KnownLeader.commit` raises it.
            "prevLogIdx": previous[0],
            "prevLogTerm": previous[1],
            "entries": entries,
        }
        self._core._SyncObj__onMessageReceived(self._node(peer), message)

    def adopt_term(self, term: int) -> None:
        """Move to a peer's later `term`, as a follower that has not voted yet."""
        assert term > self.term
        self._core._SyncObj__setCurrentTerm(term, None)
        self.step_down()

    def follow(self, peer: str, term: int) -> None:
        """Follow `peer`, the leader of `term`."""
        if term > self.term:
            self.adopt_term(term)
        self._core._SyncObj__setState(FOLLOWER)
        self._core._SyncObj__raftLeader = self._node(peer)

    def step_down(self) -> None:
        """Becomes a follower that knows no leader."""
        self._core._SyncObj__setState(FOLLOWER)
        self._core._SyncObj__raftLeader = None

    def forget_leader(self) -> None:
        """Forgets the current leader after an election timeout. The next leader that is heard is followed."""
        self._core._SyncObj__raftLeader = None

    def vote_for(self, leader: str) -> None:
        """Records this term's vote as given to `leader`, so that a recovered member cannot vote twice in the term."""
        self._core._SyncObj__setCurrentTerm(self.term, leader)
