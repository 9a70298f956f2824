"""The id of a cluster, and which nodes may talk to each other. Pure.

Two clusters can have the same name, nodes and addresses. So a leader puts a random id into the log, as soon as the
feature level allows it: the byte `ID_COMMAND`, then the id as text. A node is *bound* to an id:

- when it knows that this entry is committed, or gets a snapshot that covers it. Until then, it may be cut off;
- when its log is empty, and a leader that is bound sends it the first entries;
- by `raftbook node recover` or `restore`, which make a new id. Nothing else changes the binding of a node with a log.

The binding is a record of the write-ahead log. So it is on the disk before the node confirms what follows it.
"""

from __future__ import annotations

import re
from random import Random
from typing import Final

import msgspec

from raftbook.cluster.replication.network.messages import CLUSTER_ID_PATTERN, MOST_EARLIER_IDS, Binding, ClusterNotice
from raftbook.errors import ProtocolError

ID_COMMAND: Final = b"\x05"
ID_LEVEL: Final = 4
"""From this feature level on, the log has the id. Snapshots then have it too, and earlier releases cannot read them."""


def new_cluster_id(random_source: Random) -> str:
    return random_source.randbytes(16).hex()


def encode_cluster_id(cluster_id: str) -> bytes:
    """The command of the log that holds this id."""
    return ID_COMMAND + cluster_id.encode()


def decode_cluster_id(command: bytes) -> str | None:
    """The id that a command of the log holds; None if it is another command. ProtocolError if it is not valid."""
    if command[:1] != ID_COMMAND:
        return None
    cluster_id = command[1:].decode("ascii", "replace")
    if not re.match(CLUSTER_ID_PATTERN, cluster_id):
        raise ProtocolError("an entry of the log is not a valid id of a cluster")
    return cluster_id


def encode_binding(binding: Binding) -> bytes:
    return msgspec.json.encode(binding)


def decode_binding(record: bytes) -> Binding | None:
    """What the write-ahead log has of a binding; it is empty if there is none."""
    return msgspec.json.decode(record, type=Binding) if record else None


def successor_of(binding: Binding | None, cluster_id: str, since_index: int) -> Binding:
    """The binding of a cluster that continues the log of another one from `since_index` on."""
    earlier_ids = () if binding is None else (*binding.earlier_ids, binding.cluster_id)
    return Binding(cluster_id, since_index, is_recovered=True, earlier_ids=earlier_ids[-MOST_EARLIER_IDS:])


def why_apart(own_id: str, own: ClusterNotice, peer: str, theirs: ClusterNotice | None) -> str | None:
    """Why two nodes belong to different clusters, and what to do; None if they may belong to one.

    `theirs` is None for a release without ids. Both nodes come to the same answer.
    """
    if theirs is None:
        if own.binding is None:
            return None
        return (
            f"node {peer} runs a release without cluster ids, but {own_id} belongs to the cluster with the id "
            f"{own.binding.cluster_id}: install the release of the other nodes there"
        )
    if _may_join(own, theirs) or _may_join(theirs, own):
        return None
    sides = ((own_id, own, peer, theirs), (peer, theirs, own_id, own))
    for node, notice, other, others in sides:
        if notice.binding is not None and _is_left_behind(others, notice.binding):
            return (
                f"node {other} has the log from before node {node} was recovered or restored as cluster "
                f"{notice.binding.cluster_id}. If that was meant, stop {other} or run `raftbook node rebuild` there. "
                f"If it was a mistake, stop {node}"
            )
    for node, notice, other, others in sides:
        if notice.binding is not None and _is_foreign(others, notice.binding):
            other_cluster = "a cluster without an id" if others.binding is None else others.binding.cluster_id
            return (
                f"node {node} belongs to the cluster with the id {notice.binding.cluster_id}, but node {other} to "
                f"{other_cluster}: they share nothing but the name; stop the one that runs by mistake"
            )
    return None


def _may_join(empty: ClusterNotice, other: ClusterNotice) -> bool:
    """A node with an empty log may go on with the cluster that continues the one of its configuration."""
    if empty.binding is None or not empty.is_wish or other.binding is None:
        return False
    return empty.binding.cluster_id in other.binding.earlier_ids


def _is_left_behind(notice: ClusterNotice, binding: Binding) -> bool:
    """Every member of a recovered cluster was bound to it with an empty log."""
    if notice.binding is None:
        return binding.is_recovered and notice.commit_index > 0
    return notice.binding.cluster_id in binding.earlier_ids


def _is_foreign(notice: ClusterNotice, binding: Binding) -> bool:
    """A member that is not bound yet has not committed the entry with the id."""
    if notice.binding is None:
        return notice.commit_index >= binding.since_index
    return notice.binding.cluster_id != binding.cluster_id
