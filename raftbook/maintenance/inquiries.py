"""Asks which nodes run at some peer addresses. `node recover` and `restore` do this before they change anything."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from raftbook.config.cluster import Address, Config
from raftbook.replication.network.inquiry import Greeting, inquire
from raftbook.replication.storage.log_segments import Identity
from raftbook.security.tls import NodeTls


def may_have_log(greeting: Greeting) -> bool:
    """Whether the node may have a log. This is true of a node that refuses the inquiry.

    A cluster id alone does not show a log, since the node may have it from its configuration.
    """
    if greeting.hello is None:
        return True
    return not greeting.hello.fresh and (greeting.notice.binding is None or greeting.notice.commit_index > 0)


def ask_nodes(
    config: Config, node_id: str, places: Iterable[tuple[str, Address]]
) -> dict[tuple[str, Address], Greeting]:
    """Asks each node at its address, in the name of `node_id`. Leaves out those that do not answer."""
    files = config.security.tls_files(node_id)
    tls = None
    if files is not None:
        own = NodeTls.load(files, node_id, hosts=[], require_client_certificates=False, now=datetime.now(UTC))
        tls = own.dialling_peers
    asker, asked = Identity(config.cluster.name, node_id), list(dict.fromkeys(places))
    with ThreadPoolExecutor(max(1, len(asked))) as pool:
        greetings = pool.map(lambda place: inquire(asker, place[0], place[1], tls), asked)
        return {place: greeting for place, greeting in zip(asked, greetings, strict=True) if greeting is not None}
