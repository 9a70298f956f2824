"""Reads a node's data folder directly from disk: the entries of its log, and the state at any index.

    log_entry      decodes log entries, and replays them to get the state at an index
    node_folder    finds a node's folder, and opens its files as they are at one moment
    stored_node    a folder at one moment: identity, vote, segments, snapshots, entries, damage
    audit          checks how the entries of a replay changed the balances of accounts
    views          entries, states and folders as JSON
    history_pages  a child process that rebuilds a part of the history from the log
    backup         a checked copy of a folder, with its history; backup_references checks the references of payments

It reads a copy of a folder, or the folder of a running node. It changes none of the node's data, and does not see what
the node writes meanwhile (node_folder.py).

**The last entries of a log may not be committed.** Another leader may still replace those after
`known_committed_index`, so a replay of these shows only what this log holds.
"""

from raftbook.cluster.offline.audit import Audit, Movement, audit_to_json, movement_to_json
from raftbook.cluster.offline.log_entry import DecodedEntry, EntryKind, LogEntry, Replay
from raftbook.cluster.offline.node_folder import find_node_folder
from raftbook.cluster.offline.stored_node import SnapshotReport, StoredNode
from raftbook.cluster.offline.views import entry_to_json, events_to_json, node_to_json, state_to_json

__all__ = [
    "Audit",
    "DecodedEntry",
    "EntryKind",
    "LogEntry",
    "Movement",
    "Replay",
    "SnapshotReport",
    "StoredNode",
    "audit_to_json",
    "entry_to_json",
    "events_to_json",
    "find_node_folder",
    "movement_to_json",
    "node_to_json",
    "state_to_json",
]
