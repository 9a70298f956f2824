# Compiled with mypyc.
"""The voters according to this member's log, the observers, and which of them are connected."""

from collections.abc import Callable, Collection

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters, is_majority
from raftbook.cluster.replication.network.messages import PeerTransport
from raftbook.cluster.replication.raft_core import RaftCore


def listed_voters(journal: Journal, founders: Callable[[], Voters]) -> Voters:
    """Returns the newest list of voters in the log, committed or not, or the founders if the log has no list."""
    return journal.newest_list.voters or founders()


class Electorate:
    def __init__(
        self, founders: Callable[[], Voters], journal: Journal, core: RaftCore, transport: PeerTransport
    ) -> None:
        self.voters = listed_voters(journal, founders)
        """The nodes among which majorities are counted."""
        self.observers: Collection[str] = ()
        """The nodes without a vote to which a leader also sends its log."""
        self.removed_at: Callable[[str], int | None] = lambda _: None
        """Returns the index of the applied entry that removed a node, or None."""
        self._founders = founders
        self._journal = journal
        self._core = core
        self._transport = transport

    def follow_list(self) -> None:
        """Adopts the newest list of voters in the log. Call it after the log or the founders have changed."""
        voters = listed_voters(self._journal, self._founders)
        if voters != self.voters:
            self.voters = voters
            self._core.set_voters(voters)

    @property
    def is_listed(self) -> bool:
        """Whether the log lists the voters. Until it does, they are the founders."""
        return self._journal.newest_list.voters is not None

    @property
    def committed_voters(self) -> Voters:
        return self._journal.committed_voters or self._founders()

    def may_vote(self, node_id: str) -> bool:
        """Whether the node is in the newest list of voters, or in the committed one.

        The committed list applies again if the entry with the newest list is truncated.
        """
        return node_id in self.voters or node_id in self.committed_voters

    def has_left(self, node_id: str) -> bool:
        """Whether the node is removed, and the list of voters without it is committed."""
        return self.removed_at(node_id) is not None and not self.may_vote(node_id)

    def last_index_for(self, observer: str) -> int:
        """Returns the index of the last entry that may be sent to a node without a vote.

        Such a node gets only applied entries, since an unapplied entry might remove it.
        """
        removed_at, applied_index = self.removed_at(observer), self._core.applied_index
        if removed_at is None:
            return applied_index
        return min(applied_index, max(removed_at, self._journal.leaving_index(observer, self._founders())))

    @property
    def connected_voters(self) -> tuple[str, ...]:
        return tuple([peer for peer in self._transport.connected if peer in self.voters])

    @property
    def connected_followers(self) -> tuple[str, ...]:
        """The voters and observers that get the log while this member leads."""
        return tuple([peer for peer in self._transport.connected if peer in self.voters or peer in self.observers])

    @property
    def is_dispensable(self) -> bool:
        """Whether the other connected voters form a majority without this member."""
        return is_majority(self.voters, self.connected_voters)
