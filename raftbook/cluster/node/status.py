"""What a node tells of itself and of the others, as plain values."""

from __future__ import annotations

from typing import NamedTuple

from msgspec.structs import asdict

from raftbook.cluster.member.member import HeardReport
from raftbook.cluster.replication.network.messages import Release
from raftbook.vocabulary.records import NodeRecord


class NodeStatus(NamedTuple):
    """How this node stands. `digest` is the digest chain at `applied_index`.

    With `storage_full` it takes nothing new; `storage_free_bytes` is what its disk has left. `longest_stall_ms`: for so
    long its loop did nothing at all, once since it started.

    `clock_ahead_s` is how far its wall clock is ahead of what most nodes' clocks show; below 0 it is behind.
    `log_time_ahead_s` says the same of log time, which a wrong clock once took along.

    `history_fault` says why its history does not work. Orders are executed all the same.
    """

    node_id: str
    cluster: str
    role: str
    leader: str | None
    term: int
    commit_index: int
    applied_index: int
    last_index: int
    durable_index: int
    base_index: int
    digest: str
    intake_items: int
    connected_peers: tuple[str, ...]
    ready: bool
    draining: bool
    storage_full: bool
    storage_free_bytes: int
    longest_stall_ms: float = 0.0
    clock_ahead_s: float = 0.0
    log_time_ahead_s: float = 0.0
    history_fault: str | None = None


class PeerStatus(NamedTuple):
    """A node of the cluster as this one sees it; figures are None where it never heard of it."""

    id: str
    peer_address: str
    api_address: str
    reachable: bool
    role: str | None = None
    term: int | None = None
    commit_index: int | None = None
    applied_index: int | None = None
    digest_index: int | None = None
    digest: str | None = None
    storage_full: bool | None = None
    heard_s_ago: float | None = None
    clock_ahead_s: float | None = None
    release: str | None = None
    newest_level: int | None = None
    is_voter: bool = True


def peer_status(
    node: NodeRecord,
    heard: HeardReport | None,
    reachable: bool,
    now: float,
    clock_ahead_s: float | None,
    release: Release | None,
) -> PeerStatus:
    """A node of the cluster, as it said last; `now` is on the clock of `heard`."""
    status = PeerStatus(
        *(node.node_id, node.peer_address, node.api_address, reachable),
        clock_ahead_s=None if clock_ahead_s is None else round(clock_ahead_s, 3),
        release=None if release is None else release.version or None,
        newest_level=None if release is None else release.feature_level,
        is_voter=node.is_voter,
    )
    if heard is None:
        return status
    said = {name: value for name, value in asdict(heard.report).items() if name in PeerStatus._fields}
    return status._replace(**said, heard_s_ago=round(now - heard.at, 3))
