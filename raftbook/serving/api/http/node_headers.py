"""Adds the response headers that identify a node, and checks the request headers that name the intended cluster."""

from collections.abc import Callable
from typing import Final, Protocol
from urllib.parse import quote

from starlette.types import ASGIApp, Scope

from raftbook.errors import NotReadyError, ProblemError
from raftbook.security.signing import (
    CLUSTER_HEADER,
    CLUSTER_ID_HEADER,
    CROWDED_HEADER,
    LOG_TIME_HEADER,
    MEMBERS_HEADER,
    NODE_HEADER,
    STAMPS_HEADER,
)
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import STALE_HEADER, problem_of
from raftbook.serving.server.middleware import AnswerHeaders, Checked
from raftbook.serving.service.exchange_service import ExchangeService

CROWDED_SHARE: Final = 0.01
"""A node reports itself as crowded if its WebSocket connections exceed this fraction of `max_connections`.

An instance that sees this at startup picks a random node, which spreads the load.
"""
DRAINING: Final = b"raftbook-draining"
"""In a response, this header means that the node is draining. In a proxy's health check, it asks a draining node to
answer 404 instead of 503.
"""
_NODE: Final = NODE_HEADER.lower().encode()
_CLUSTER: Final = CLUSTER_HEADER.lower().encode()
_CLUSTER_ID: Final = CLUSTER_ID_HEADER.lower().encode()
_LOG_TIME: Final = LOG_TIME_HEADER.lower().encode()
_STAMPS: Final = STAMPS_HEADER.lower().encode()
_CROWDED: Final = CROWDED_HEADER.lower().encode()
_MEMBERS: Final = MEMBERS_HEADER.lower().encode()
_STALE: Final = STALE_HEADER.lower().encode()
_IS_FOR_THIS_CLUSTER: Final = "raftbook.is_for_this_cluster"
"""A scope key that is set once the request has passed the cluster check."""

_ABOUT_THE_NODE: Final = ("/healthz", "/readyz", "/v1/node")
_MARKET_PATHS: Final = (
    "/v1/accounts/",
    "/v1/assets",
    "/v1/balances",
    "/v1/book/",
    "/v1/candles",
    "/v1/ended-holds",
    "/v1/fee-accounts",
    "/v1/fills",
    "/v1/history/rows",
    "/v1/holds",
    "/v1/instruments",
    "/v1/ledger",
    "/v1/orders",
    "/v1/past-balances",
    "/v1/payment",
    "/v1/settlements",
    "/v1/tickers",
    "/v1/trades",
    "/v1/transfers",
)
"""The paths whose answers can be stale. Answers about the node itself and its cluster are never out of date."""


class Node(Protocol):
    """The properties of a node or an instance that the headers report. See `NodeService`."""

    @property
    def origin(self) -> str: ...
    @property
    def cluster_id(self) -> str | None: ...
    @property
    def earlier_cluster_ids(self) -> tuple[str, ...]: ...
    @property
    def log_time_now(self) -> int: ...
    @property
    def stale_since(self) -> int | None: ...
    @property
    def takes_stamps(self) -> bool: ...


def with_node_headers(
    node_service: Node,
    service: ExchangeService,
    cluster_name: str,
    app: ASGIApp,
    *,
    streams: Callable[[], int] = int,
    members: Callable[[], str] | None = None,
) -> ASGIApp:
    cluster, keys = quote(cluster_name), service.keys

    def tell_of_node(scope: Scope) -> list[tuple[bytes, bytes]]:
        """Returns the response headers that identify the cluster, and this run of the node.

        Clients include the value of the node's header in their signatures. If the request was meant for this cluster,
        the response also gets the log time, and the headers for a stale or crowded node if they apply.
        """
        headers = []
        if _IS_FOR_THIS_CLUSTER in scope:
            headers.append((_LOG_TIME, b"%d" % node_service.log_time_now))
            is_market_read = scope["method"] != "POST" and scope["path"].startswith(_MARKET_PATHS)
            if is_market_read and (since := node_service.stale_since) is not None:
                headers.append((_STALE, b"%d" % since))
            if streams() > CROWDED_SHARE * service.limits.max_connections:
                headers.append((_CROWDED, b"1"))
            if members is not None:
                headers.append((_MEMBERS, members().encode()))
        incarnation = node_service.origin if keys is None else keys.incarnation
        headers += (_NODE, incarnation.encode()), (_CLUSTER, cluster.encode())
        if (cluster_id := node_service.cluster_id) is not None:
            headers.append((_CLUSTER_ID, cluster_id.encode()))
        if node_service.takes_stamps:
            headers.append((_STAMPS, b"1"))
        if service.is_leaving:
            headers.append((DRAINING, b"1"))
        return headers

    def check_cluster(scope: Scope) -> None:
        """Refuses a request that is meant for another cluster.

        That happens if a client retries an address that a node of another cluster has taken over.
        """
        expected = header_of(scope, _CLUSTER)
        if expected not in (None, cluster):
            detail = (
                f"this node belongs to cluster {cluster}, and the request is for cluster {expected}; nothing was done; "
                "check the address"
            )
            raise ProblemError(421, "wrong_cluster", detail)
        if (expected_id := header_of(scope, _CLUSTER_ID)) is not None:
            _check_cluster_id(node_service, expected_id, scope["path"])
        scope[_IS_FOR_THIS_CLUSTER] = True

    return AnswerHeaders(Checked(app, check_cluster), tell_of_node)


def _check_cluster_id(node_service: Node, expected_id: str, path: str) -> None:
    """Refuses a request for another cluster id.

    A node that does not know its cluster's id yet cannot check the request. So it allows only health and status
    requests.
    """
    cluster_id, expected_id = node_service.cluster_id, expected_id[:64]
    if cluster_id == expected_id or (cluster_id is None and path in _ABOUT_THE_NODE):
        return
    if cluster_id is None:
        detail = (
            f"the request is for the cluster with the id {expected_id}, and this node does not know the id of its "
            "cluster yet; nothing was done; use another node"
        )
        raise problem_of(NotReadyError(detail))
    is_successor = expected_id in node_service.earlier_cluster_ids
    if is_successor:
        detail = (
            f"this cluster has the id {cluster_id}, and was recovered or restored from the one that the request is for "
            f"({expected_id}); nothing was done. It may lack the latest orders and trades: connect anew, and read your "
            "orders and balances again"
        )
    else:
        detail = (
            f"this node belongs to the cluster with the id {cluster_id}, and the request is for {expected_id}, from "
            "which it was not recovered or restored; nothing was done; check the address"
        )
    raise ProblemError(421, "wrong_cluster", detail, members={"cluster_id": cluster_id, "is_successor": is_successor})
