"""Probes peer addresses for running nodes. `node recover`, `restore` and `backup` do this before they write."""

from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from typing import Final, NamedTuple

from raftbook.basics.file_names import NODES_NAME
from raftbook.cluster.config.cluster import Address, Config
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of, known_nodes
from raftbook.cluster.offline.node_folder import ReadOnlyDisk
from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.network.binding import is_left_behind, why_apart
from raftbook.cluster.replication.network.inquiry import Greeting, inquire
from raftbook.cluster.replication.network.messages import Binding, ClusterNotice
from raftbook.cluster.replication.storage.log_segments import Identity
from raftbook.errors import CertificateError
from raftbook.security.tls import NodeTls
from raftbook.vocabulary.records import NodeRecord

STOP_PROXY: Final = "If a node is down, stop whatever else accepts connections at its address, such as a proxy"


def may_have_log(greeting: Greeting) -> bool:
    """Whether the node that sent `greeting` may have a log. A node that refused the probe is assumed to have one.

    A cluster id alone does not prove that it has a log, since the id may come from its configuration.
    """
    if greeting.hello is None:
        return True
    return not greeting.hello.fresh and (greeting.notice.binding is None or greeting.notice.commit_index > 0)


def continues(greeting: Greeting, binding: Binding | None) -> bool:
    """Whether the cluster of the greeting's sender was recovered or restored from the one in `binding`."""
    theirs = greeting.notice.binding
    return theirs is not None and is_left_behind(ClusterNotice(binding, commit_index=1), theirs)


def ask_nodes(
    config: Config, node_id: str, places: Iterable[tuple[str, Address]]
) -> dict[tuple[str, Address], Greeting]:
    """Probes each (node, address) in `places`, identifying as `node_id`. Nodes that do not answer are left out."""
    files = config.security.tls_files(node_id)
    tls = None
    if files is not None:
        own = NodeTls.load(files, node_id, hosts=[], require_client_certificates=False, now=datetime.now(UTC))
        tls = own.dialling_peers
    asker, asked = Identity(config.cluster.name, node_id), list(dict.fromkeys(places))
    with ThreadPoolExecutor(max(1, len(asked))) as pool:
        greetings = pool.map(lambda place: inquire(asker, place[0], place[1], tls), asked)
        return {place: greeting for place, greeting in zip(asked, greetings, strict=True) if greeting is not None}


def places_of_peers(config: Config, node_id: str, table: Mapping[str, NodeRecord]) -> list[tuple[str, Address]]:
    """Returns each other node of `table` and of the configuration, with each of its addresses."""
    # Include the addresses from before a restore or recovery. The voters may still have them.
    peers = known_nodes(config, node_id, table, with_observers=True).peers
    configured = [(node.id, node.peer) for node in config.nodes if node.id != node_id]
    return [(peer, address) for peer in peers for address in peers[peer]] + configured


def ask_members(
    config: Config, node_id: str, table: Mapping[str, NodeRecord], binding: Binding | None
) -> dict[tuple[str, Address], Greeting]:
    """Probes the other nodes, and returns the greetings of those that may have a log of the cluster in `binding`.

    That includes a cluster that was recovered or restored from it. It tries the addresses in `table` and in the
    configuration, and takes a few seconds. Raises CertificateError if the configured TLS files are missing.
    """
    greetings = ask_nodes(config, node_id, places_of_peers(config, node_id, table))

    def may_be_member(peer: str, greeting: Greeting) -> bool:
        if greeting.hello is None or continues(greeting, binding):
            return True
        is_apart = why_apart(node_id, ClusterNotice(binding), peer, greeting.notice) is not None
        return greeting.hello.node_id == peer and not is_apart

    return {
        place: greeting
        for place, greeting in greetings.items()
        if may_have_log(greeting) and may_be_member(place[0], greeting)
    }


class Progress(NamedTuple):
    """The highest commit index that the nodes in `asked` reported.

    `doubt` is the reason why the cluster's real commit index may be higher, or None.
    """

    commit_index: int
    asked: tuple[str, ...]
    doubt: str | None


def ask_for_progress(config: Config, node_id: str, node: StoredNode) -> Progress:
    """Asks the other nodes of `node`'s cluster for their commit indexes.

    A committed entry is on a majority of the voters. So the result has no `doubt` if the nodes that answer form a
    majority together with `node`.
    """
    with closing(ReadOnlyDisk(node.folder, NODES_NAME.__eq__)) as disk:
        table = KeptNodes.read(disk).nodes
    voters = tuple(record.node_id for record in table.values() if record.is_voter) or founders_of(config, table)
    told: dict[str, int] = {}
    try:
        for (peer, _), greeting in ask_members(config, node_id, table, node.binding).items():
            # Skip a node that names no commit index: it refused, or runs a release without cluster ids.
            if greeting.notice.commit_index and not continues(greeting, node.binding):
                told[peer] = greeting.notice.commit_index
        doubt = "no answer came from " + " or ".join(voter for voter in voters if voter not in (node_id, *told))
    except CertificateError as error:
        doubt = str(error)
    is_certain = is_majority(voters, {*told, node_id})
    return Progress(max(told.values(), default=0), tuple(sorted(told)), None if is_certain else doubt)
