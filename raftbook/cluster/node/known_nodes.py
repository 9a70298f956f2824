"""Lists the nodes of the cluster: those in the log, or those in the configuration until the log names any.

After a restart, a node needs some time or a leader to apply its log. Until then it uses the list that it saved last,
because its configuration may not name the nodes that it needs for a majority.

A peer is dialled both at its address in the log and at the one in the configuration, since all machines may have moved
at once.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec

from raftbook.basics.file_names import NODES_NAME
from raftbook.cluster.config.cluster import Address, Config, parse_address
from raftbook.cluster.replication.network.messages import Binding
from raftbook.cluster.replication.storage.disk import Disk, ReadableDisk, replace_file
from raftbook.errors import ConfigError, StorageFullError
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.records import NodeRecord

_decode: Final = msgspec.json.Decoder(tuple[int, list[NodeRecord]]).decode


class KnownNodes(NamedTuple):
    """The nodes of the cluster, and their addresses.

    `members` are the current nodes, and `ids` also includes removed ones. `peers` are the nodes that this node connects
    to. An observer connects to no other observer.
    """

    ids: frozenset[str]
    members: tuple[NodeRecord, ...]
    api_addresses: tuple[str, ...]
    peers: Mapping[str, tuple[Address, ...]]
    cluster_id: str | None = None


def known_nodes(
    config: Config,
    node_id: str,
    table: Mapping[str, NodeRecord],
    binding: Binding | None = None,
    voters: tuple[str, ...] = (),
    *,
    with_observers: bool = False,
) -> KnownNodes:
    """Build the view of node `node_id` from the exchange's node `table`, or from `config` if it is empty. O(nodes)."""
    records = table or {
        node.id: NodeRecord(node.id, node.peer_address, node.api_address, is_voter=not node.joins, added_at=0)
        for node in config.nodes
    }
    members = tuple(record for record in records.values() if record.removed_at is None)
    votes = with_observers or any(record.is_voter for record in members if record.node_id == node_id)
    configured = {node.id: node.peer for node in config.nodes}
    # Ignore addresses logged before a recovery: they belong to the old cluster, which may still run. The current voters
    # are an exception, since they belong to this cluster.
    recovered_at = binding.since_index if binding is not None and binding.is_recovered else -1

    def addresses_of(record: NodeRecord) -> tuple[Address, ...]:
        is_of_this_cluster = record.added_at > recovered_at or record.node_id in voters
        logged = _address_of(record.peer_address) if is_of_this_cluster else None
        return tuple(dict.fromkeys(filter(None, (logged, configured.get(record.node_id)))))

    return KnownNodes(
        frozenset(records),
        members,
        tuple(record.api_address for record in members),
        {
            record.node_id: addresses_of(record)
            for record in members
            if record.node_id != node_id and (votes or record.is_voter)
        },
        None if binding is None else binding.cluster_id,
    )


def founders_of(config: Config, table: Mapping[str, NodeRecord]) -> tuple[str, ...]:
    """Return the founders, sorted. They vote until the log has a list of voters, which only an old log lacks.

    They are the first nodes that the log added. One that was added again counts only if it is a voter, and the
    configuration names it. The configuration alone counts only while the log has no nodes.
    """
    configured = {node.id for node in config.founders}
    first = min((record.added_at for record in table.values()), default=0)
    found = {name for name, node in table.items() if node.added_at == first or (node.is_voter and name in configured)}
    return tuple(sorted(found or configured))


def _address_of(text: str) -> Address | None:
    """Parse an address, or return None if it is not valid. The log may hold a port above 65535."""
    try:
        return parse_address(text)
    except ConfigError:
        return None


class KeptNodes(NamedTuple):
    """The exchange's node records at a log index, saved in a file for the next start."""

    log_index: int = 0
    nodes: Mapping[str, NodeRecord] = {}

    @classmethod
    def read(cls, disk: ReadableDisk) -> KeptNodes:
        """Load the saved nodes. The result is empty if the file is missing, damaged or from a later release."""
        try:
            log_index, nodes = _decode(disk.read(NODES_NAME) if NODES_NAME in disk.names() else b"")
        except msgspec.DecodeError:
            return cls()
        return cls(log_index, {node.node_id: node for node in nodes})

    def newest(self, state: StateMachine) -> Mapping[str, NodeRecord]:
        """Return the state's nodes if it has reached `log_index`, or else the saved ones."""
        return state.exchange.nodes if state.index >= self.log_index else self.nodes

    def write(self, disk: Disk) -> None:
        """Replaces the file with the saved nodes. On a full disk, the old file stays."""
        rows = [node.row() for node in self.nodes.values()]
        with suppress(StorageFullError):
            replace_file(disk, NODES_NAME, msgspec.json.encode((self.log_index, rows)))
