# Compiled with mypyc.
"""The cluster of a member, and which of its peers belong to another. replication/network/binding.py has the rules."""

from __future__ import annotations

from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.network.binding import decode_cluster_id, why_apart
from raftbook.cluster.replication.network.messages import (
    CLUSTER_ID_VERSION,
    Binding,
    ClusterNotice,
    Hello,
    PeerTransport,
)
from raftbook.errors import DataFolderError, ProtocolError
from raftbook.state_machine import StateMachine


class ClusterIdentity:
    """Nodes of two clusters meet only in the handshake. But a node may learn its cluster after it has connected."""

    def __init__(
        self, node_id: str, folder: StorageFolder, transport: PeerTransport, configured_id: str | None
    ) -> None:
        """Raises DataFolderError if the folder belongs to another cluster than the configuration names."""
        self._node_id = node_id
        self._folder = folder
        self._transport = transport
        self._configured_id = configured_id
        self._notices: dict[str, ClusterNotice | None] = {}
        """What each connected peer has said last; None for a release without ids."""
        self._apart: dict[str, str] = {}
        if folder.binding is not None:
            self._check_configuration(folder.binding)

    @property
    def cluster_id(self) -> str | None:
        """The id to which this member is bound."""
        return None if self._folder.binding is None else self._folder.binding.cluster_id

    @property
    def notice(self) -> ClusterNotice:
        """What this member tells its peers. With an empty log, it goes by its configuration."""
        binding, journal = self._folder.binding, self._folder.journal
        if binding is None and self._configured_id is not None and journal.last_index == 0:
            return ClusterNotice(Binding(self._configured_id, since_index=1), is_wish=True)
        return ClusterNotice(binding, journal.commit_index)

    @property
    def is_fresh(self) -> bool:
        """Nothing that this member knows speaks against founding a cluster."""
        return self._folder.journal.last_index == 0 and self.notice.binding is None

    def review(self, state: StateMachine) -> None:
        """Bind this member as soon as it knows that the id is committed: by its log, or by a snapshot."""
        if self._folder.binding is not None:
            return
        entry = self._folder.journal.committed_id_entry
        cluster_id = state.cluster_id if entry is None else decode_cluster_id(entry.command)
        if cluster_id is not None:
            self._bind(Binding(cluster_id, state.index if entry is None else entry.index))

    def connected(self, peer: str, hello: Hello) -> None:
        if hello.protocol_version < CLUSTER_ID_VERSION:
            self.told(peer, None)
        else:
            self.told(peer, ClusterNotice())
            self._transport.send(peer, self.notice)

    def disconnected(self, peer: str) -> None:
        self._notices.pop(peer, None)
        self._apart.pop(peer, None)

    def told(self, peer: str, notice: ClusterNotice | None) -> None:
        self._notices[peer] = notice
        own = self.notice
        # A member that is not bound may be about to learn the id. It leaves the decision to its peer.
        reason = None if own.binding is None else why_apart(self._node_id, own, peer, notice)
        if reason is not None:
            self._apart[peer] = reason

    def check(self, peer: str) -> None:
        """Before each message of a peer. Raises ProtocolError if it belongs to another cluster."""
        if peer in self._apart:
            raise ProtocolError(self._apart[peer])

    def is_confirmed(self, peer: str) -> bool:
        """Whether both have the same id, or both have none. Otherwise one of them lags, or is of another cluster."""
        notice = self._notices.get(peer)
        theirs = None if notice is None or notice.binding is None else notice.binding.cluster_id
        return theirs == self.cluster_id

    def may_vote_for(self, candidate: str) -> bool:
        """A founder with an empty log has its vote for a new cluster. In one that exists, it may have lost its disk."""
        return self._folder.journal.last_index > 0 or self.is_confirmed(candidate)

    def may_follow(self, leader: str, *, is_installing: bool) -> bool:
        """Before each message that brings entries. With an empty log, this member joins the cluster of its leader.

        It joins none while it installs a snapshot, since that may be of another cluster.
        """
        if self._folder.journal.last_index > 0:
            return True
        notice = self._notices.get(leader)
        if notice is None or notice.binding is None:
            return self.notice.binding is None
        if self._folder.binding is None and not is_installing:
            self._bind(notice.binding)
        return self._folder.binding is not None

    def _bind(self, binding: Binding) -> None:
        """Raises as the constructor does."""
        self._check_configuration(binding)
        self._folder.bind(binding)
        for peer, notice in self._notices.items():
            self.told(peer, notice)
            if notice is not None:
                self._transport.send(peer, self.notice)

    def _check_configuration(self, binding: Binding) -> None:
        if self._configured_id not in (None, binding.cluster_id) and self._configured_id not in binding.earlier_ids:
            raise DataFolderError(
                f"{self._folder.disk.path('')} belongs to the cluster with the id {binding.cluster_id}, but the "
                f"configuration has the id {self._configured_id}; correct [cluster] id, or give another --data-dir"
            )
