# Compiled with mypyc.
"""Executes the commands that add, promote and remove the nodes of the cluster.

The exchange keeps the nodes, so that all of them know each other, but no rule of matching uses them.
"""

from operator import attrgetter
from typing import TYPE_CHECKING, Final

from raftbook.vocabulary.codes import NODE_ADDED, NODE_PROMOTED, NODE_REMOVED
from raftbook.vocabulary.records import NodeRecord
from raftbook.vocabulary.types import (
    INVITATIONS_KEPT_NS,
    MOST_NODES,
    MOST_VOTERS,
    SPENT_INVITATIONS_LEVEL,
    Reason,
)

if TYPE_CHECKING:
    from collections.abc import Iterable

    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddNode, PromoteNode, RemoveNode

_TOO_MANY_VOTERS: Final = f"{MOST_VOTERS} nodes have a vote or are to get one; remove one of them first"
_SPENT: Final = "this invitation has added a node that was removed; create another one with `raftbook cluster token`"
_TOO_MANY_INVITATIONS: Final = "too many nodes have joined and were removed within a day; try again later"


def add_node(state: State, command: AddNode) -> None:
    """Adds a node, or updates the addresses of a current member. A removed node is added anew. O(nodes)."""
    node_id, peer_address, api_address, is_voter, invitation, _, signing_key = command
    known = state.nodes.get(node_id)
    if known is not None and known.removed_at is None:
        node = known._replace(peer_address=peer_address, api_address=api_address, is_voter=known.is_voter or is_voter)
        node = node._replace(signing_key=signing_key or known.signing_key)
    elif signing_key is None:
        node = NodeRecord(node_id, peer_address, api_address, is_voter, state.writer.log_index, None, invitation)
    else:
        # The node was removed before its signing key reached the log. Do not add it again.
        state.refuse(Reason.UNKNOWN_NODE)
        return
    others = [other for other in state.nodes.values() if other.node_id != node_id]
    removed = [other for other in others if other.removed_at is not None]
    taken = addresses_of(others)
    if peer_address == api_address or peer_address in taken or api_address in taken:
        state.refuse(Reason.NODE_EXISTS, "give the node a peer address and an API address that no other node has")
    elif signing_key in signing_keys_of(others):
        state.refuse(Reason.NODE_EXISTS, "another node has this signing key")
    elif invitation is not None and node.invitation != invitation:
        state.refuse(Reason.NODE_EXISTS, "a node of this id belongs to the cluster; choose another id")
    elif invitation is not None and any(other.invitation == invitation for other in others):
        state.refuse(
            Reason.NODE_EXISTS,
            "this invitation has added another node; create one with `raftbook cluster token`",
        )
    elif invitation is not None and state.feature_level >= SPENT_INVITATIONS_LEVEL and state.is_spent(invitation):
        state.refuse(Reason.NODE_EXISTS, _SPENT)
    elif node.is_voter and _voter_count(others) == MOST_VOTERS:
        state.refuse(Reason.TOO_MANY_VOTERS, _TOO_MANY_VOTERS)
    elif len(others) < MOST_NODES:
        _add(state, node, None if known is None or known.removed_at is None else known)
    elif removed:
        _add(state, node, min(removed, key=attrgetter("removed_at")))
    else:
        state.refuse(Reason.TOO_MANY_NODES, f"the cluster has {MOST_NODES} nodes; remove one that is not needed")


def _add(state: State, node: NodeRecord, replaced: NodeRecord | None) -> None:
    """Stores the node. `replaced` is a removed node whose record is dropped to make room."""
    if replaced is not None and not _remember_invitation(state, replaced.invitation):
        state.refuse(Reason.TOO_MANY_NODES, _TOO_MANY_INVITATIONS)
        return
    _keep(state, NODE_ADDED, node)
    if replaced is not None:
        state.nodes = {other.node_id: other for other in state.nodes.values() if other is not replaced}


def _remember_invitation(state: State, invitation: str | None) -> bool:
    """Remembers the invitation of a node whose record is dropped. Returns False if too many are remembered already."""
    if invitation is None or state.feature_level < SPENT_INVITATIONS_LEVEL:
        return True
    old = state.old_invitations
    if len(old) >= state.registry.closed.kept:
        oldest = next(iter(old))
        if state.writer.time <= old[oldest] + INVITATIONS_KEPT_NS:
            return False
        del old[oldest]
    old[invitation] = state.writer.time
    return True


def promote_node(state: State, command: PromoteNode) -> None:
    """Makes a node a voter. Promoting a voter succeeds and changes nothing. O(nodes)."""
    node = state.nodes.get(command.node_id)
    if node is None or node.removed_at is not None:
        state.refuse(Reason.UNKNOWN_NODE)
    elif not node.is_voter and _voter_count(state.nodes.values()) == MOST_VOTERS:
        state.refuse(Reason.TOO_MANY_VOTERS, _TOO_MANY_VOTERS)
    else:
        _keep(state, NODE_PROMOTED, node._replace(is_voter=True))


def remove_node(state: State, command: RemoveNode) -> None:
    """Removes a node. Removing it again succeeds and changes nothing. O(nodes)."""
    node = state.nodes.get(command.node_id)
    if node is None:
        state.refuse(Reason.UNKNOWN_NODE)
    elif node.removed_at is not None:
        state.writer.changed(NODE_REMOVED, node)
    elif node.is_voter and _voter_count(state.nodes.values()) == 1:
        state.refuse(Reason.LAST_VOTER, "nobody could execute commands any more; promote another node first")
    else:
        _keep(state, NODE_REMOVED, node._replace(is_voter=False, removed_at=state.writer.log_index))


def _keep(state: State, kind: int, node: NodeRecord) -> None:
    """Stores the node, stamped with the version of the voter list, and emits its event.

    A voter list without any signing key is never signed, so it gets no new version.
    """
    nodes = {**state.nodes, node.node_id: node}
    version, voters = voters_version(state.nodes.values()), keys_of_voters(nodes.values())
    if voters != keys_of_voters(state.nodes.values()) and any(voters.values()):
        version += 1
    node = nodes[node.node_id] = node._replace(voters_version=version or None)
    state.nodes = nodes
    state.writer.changed(kind, node)


def keys_of_voters(nodes: Iterable[NodeRecord]) -> dict[str, str | None]:
    """Returns the voter list: each voter's signing key by node id, or None if the voter has no key yet."""
    return {node.node_id: node.signing_key for node in nodes if node.is_voter}


def voters_version(nodes: Iterable[NodeRecord]) -> int:
    """Returns the version of the voter list. It is stored in the record of the node that changed last."""
    return max([node.voters_version or 0 for node in nodes], default=0)


def signing_keys_of(nodes: Iterable[NodeRecord]) -> list[str]:
    """Returns the signing keys of the nodes that are not removed."""
    return [node.signing_key for node in nodes if node.removed_at is None and node.signing_key is not None]


def addresses_of(nodes: Iterable[NodeRecord]) -> list[str]:
    """Returns the peer and API addresses of the nodes that are not removed."""
    return [address for node in nodes if node.removed_at is None for address in (node.peer_address, node.api_address)]


def _voter_count(nodes: Iterable[NodeRecord]) -> int:
    return sum(node.is_voter for node in nodes)
