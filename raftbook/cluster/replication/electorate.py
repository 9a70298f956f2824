# Compiled with mypyc.
"""The voters according to this member's log, the observers, and which of them are connected."""

from __future__ import annotations

from collections.abc import Collection

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.membership import Voters, is_majority
from raftbook.cluster.replication.network.messages import PeerTransport
from raftbook.cluster.replication.raft_core import RaftCore


def listed_voters(journal: Journal, founders: Voters) -> Voters:
    """The voters by the newest list in the log, committed or not. The `founders` vote until the log has a list."""
    return journal.newest_list.voters or founders


class Electorate:
    def __init__(self, founders: Voters, journal: Journal, core: RaftCore, transport: PeerTransport) -> None:
        self.voters = listed_voters(journal, founders)
        """The nodes among which majorities are counted."""
        self.observers: Collection[str] = ()
        """The nodes without a vote to which a leader also sends its log."""
        self._founders = founders
        self._journal = journal
        self._core = core
        self._transport = transport

    def follow_list(self) -> None:
        """Adopts the newest list of voters in the log. Call it after the log has changed."""
        voters = listed_voters(self._journal, self._founders)
        if voters != self.voters:
            self.voters = voters
            self._core.set_voters(voters)

    @property
    def committed_voters(self) -> Voters:
        return self._journal.committed_voters or self._founders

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
