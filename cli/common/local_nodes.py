"""Finds the other nodes of the local cluster, if no URL was given and the node at the default URL is down.

The local cluster is the cluster that last answered at the default URL; a file stores its id. If no cluster has answered
there yet, the neighbouring ports must have exactly one cluster that lists the default URL as a member. No API key is
sent during the search.
"""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from cli.display.errors import tell
from raftbook.basics.durable_files import make_folder, write_whole
from raftbook.errors import UnreachableError
from raftbook.security.signing import CLUSTER_HEADER, CLUSTER_ID_HEADER

NEIGHBORS: Final = tuple(f"http://127.0.0.1:{port}" for port in range(8102, 8106))
"""The URLs of the other nodes of the largest shipped configuration."""
_TIMEOUT_S: Final = 3.0
"""Windows takes about two seconds to refuse a connection."""
_MAX_ANSWER_BYTES: Final = 1 << 20


class Survivor(NamedTuple):
    url: str
    cluster: dict[str, str]
    """The response headers with the name and the id of the node's cluster."""
    members: list[str]
    """The URLs of the cluster's nodes. Empty if the node requires a key to list them."""


def survivors(default_url: str, memory: Path) -> list[Survivor]:
    """Returns the nodes to use instead of `default_url`.

    Raises UnreachableError if the running nodes may belong to another cluster.
    """
    last = None
    with contextlib.suppress(OSError, ValueError):
        last = memory.read_text(encoding="utf-8")
    try:
        _, cluster, _ = _get(default_url, "/healthz")
    except ConnectionRefusedError:
        pass
    except OSError, HTTPException:
        # Something listens at the default URL. It may be a slow node of a new cluster, so do not use other nodes.
        return []
    else:
        if _identity(cluster) != last:
            if last and (left := [node.url for node in _running() if _identity(node.cluster) == last]):
                tell(
                    f"warning: another cluster answers at {default_url} now; for the earlier one, give --url {left[0]}"
                )
            with contextlib.suppress(OSError):
                make_folder(memory.parent)
                write_whole(memory, _identity(cluster).encode())
        return []

    running = _running()
    if same := [node for node in running if _identity(node.cluster) == last]:
        return same
    claiming = [node for node in running if default_url in node.members]
    if last is None and len({_identity(node.cluster) for node in claiming}) == 1:
        return claiming
    if running:
        others = ", ".join(f"{node.url} (cluster {node.cluster[CLUSTER_HEADER]})" for node in running)
        raise UnreachableError(
            f"no node answers at {default_url} (refused). Nodes run at {others}, but they may belong to another "
            "cluster; to use one of them, give its URL with --url or RAFTBOOK_URL",
            {default_url: "refused"},
        )
    return []


def _running() -> list[Survivor]:
    with ThreadPoolExecutor() as pool:
        return [node for node in pool.map(_node_at, NEIGHBORS) if node is not None]


def _identity(cluster: dict[str, str]) -> str:
    return " ".join(cluster.values())


def _node_at(url: str) -> Survivor | None:
    with contextlib.suppress(OSError, HTTPException, ValueError, LookupError, TypeError, AttributeError):
        status, cluster, body = _get(url, "/v1/cluster")
        told = json.loads(body) if status == HTTPStatus.OK else {"nodes": []}
        if cluster.keys() == {CLUSTER_HEADER, CLUSTER_ID_HEADER} and not told.get("is_instance"):
            return Survivor(url, cluster, [f"http://{node['api_address']}" for node in told["nodes"]])
    return None


def _get(url: str, path: str) -> tuple[int, dict[str, str], bytes]:
    with contextlib.closing(HTTPConnection(urlsplit(url).netloc, timeout=_TIMEOUT_S)) as connection:
        connection.request("GET", path)
        answer = connection.getresponse()
        cluster = {name: answer.headers[name] for name in (CLUSTER_HEADER, CLUSTER_ID_HEADER) if name in answer.headers}
        return answer.status, cluster, answer.read(_MAX_ANSWER_BYTES)
