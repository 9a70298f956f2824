"""Callbacks for a transport that has no node behind it."""

from raftbook.cluster.replication.network.messages import ClusterNotice, PeerCallbacks

EMPTY_NODE = PeerCallbacks(
    is_fresh=lambda: True,
    notice=ClusterNotice,
    removed_owner=lambda _names: None,
    on_connected=lambda _peer, _hello: None,
    on_message=lambda _peer, _message: None,
    on_disconnected=lambda _peer: None,
)
"""A node without a log, which ignores all events."""
