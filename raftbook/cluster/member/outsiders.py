# Compiled with mypyc.
"""Decides the rights of a node that the log has removed or does not list. Pure.

Such a node stays connected, since this member may have missed the entry that added it. It loses its rights in two
steps:

1. It is *barred* once this member has applied its removal. Its commands and its requests for a leadership transfer are
   dropped, even if another peer forwards them. It may still be needed as a voter or as the leader.
2. It is *outside* once the list of voters without it is committed. The table shows how its messages are then handled.

| messages | from it | to it |
|---|---|---|
| entries, snapshots | judged by Raft | only the entries up to its removal, and up to that list |
| votes, terms, replies to Raft's messages | judged by Raft | sent |
| commands, history, references, requests for signatures | dropped | not sent |
| status reports | dropped, if it was removed | without a digest; a removed node gets a notice instead |
| handovers, signing keys | accepted, since instances need its last signature | sent; they are public |
| clock, release, cluster id, log reminder | accepted; only the clocks of voters count | sent |

The messages in the last two rows are still exchanged. A member may have missed that the node was added again, and needs
them when it follows that node.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.vocabulary.records import NodeRecord


@dataclass(eq=False, repr=False)
class Outsiders:
    """Looks up a node's status in the newest applied table of nodes. If the table is empty, no node is excluded."""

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
        """Whether `peer` is barred and has no vote.

        The leader is never outside, since this member may have missed the entry that added it again.
        """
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
