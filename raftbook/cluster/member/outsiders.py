# Compiled with mypyc.
"""Decides what a node may do that the log has removed, or does not name. Pure.

Such a node stays connected, since this member may have missed its adding. Its rights end in two steps:

1. It is *barred* once this member has applied its removal. Its commands and its requests for a leadership transfer are
   dropped, also if another peer passes them on. It may still be needed as a voter or as the leader.
2. It is *outside* once the list of voters without it is committed. The table says what it sends and gets then.

| messages | from it | to it |
|---|---|---|
| entries, snapshots | judged by Raft | only the entries up to its removal, and up to that list |
| votes, terms, replies to Raft's messages | judged by Raft | sent |
| commands, history, requests for signatures | dropped | not sent |
| status reports | dropped, if it was removed | without a digest; a removed node gets a notice instead |
| handovers, signing keys | taken, since instances need its last signature | sent; they are public |
| clock, release, cluster id, log reminder | taken; only the clocks of voters count | sent |

The last two rows go on because a member that has missed a node's re-adding needs them when it follows that node.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.vocabulary.records import NodeRecord


@dataclass(eq=False, repr=False)
class Outsiders:
    """Answers from the newest table of nodes that this member has applied. An empty table excludes nobody."""

    table: Callable[[], Mapping[str, NodeRecord]]
    _raft: RaftNode

    def removed_at(self, node_id: str) -> int | None:
        record = self.table().get(node_id)
        return None if record is None else record.removed_at

    def is_barred(self, node_id: str) -> bool:
        table = self.table()
        record = table.get(node_id)
        if record is None:
            return bool(table) and node_id not in self._raft.voters
        return record.removed_at is not None

    def is_outside(self, peer: str) -> bool:
        """The leader that this member follows is never outside: this member may have missed that it was added again."""
        return self.is_barred(peer) and not self._raft.electorate.may_vote(peer) and peer != self._raft.leader

    def inside(self, peers: Sequence[str]) -> tuple[str, ...]:
        return tuple([peer for peer in peers if not self.is_outside(peer)])

    def removed_owner(self, names: Sequence[str]) -> str | None:
        """Returns the removed node that owns a certificate with these DNS names, if there is one.

        The owner's id is the first name without a dot. A certificate stays valid if the owner shares it with a member.
        """
        table, owner = self.table(), next((name for name in names if "." not in name), "")
        removed_at = self.removed_at(owner)
        if removed_at is None:
            return None
        named = [table[name] for name in names if name in table]
        return None if any(one.removed_at is None and one.added_at < removed_at for one in named) else owner
