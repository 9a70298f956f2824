"""The Starlette application: its routes, and the answers to errors.

Handlers raise errors. An error of the request or of the cluster becomes a problem that explains it. An unexpected error
becomes a 500 problem without details.
"""

from __future__ import annotations

import difflib
from collections.abc import Callable, Sequence
from typing import Final
from urllib.parse import quote

from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.exceptions import HTTPException
from starlette.middleware import Middleware
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route, WebSocketRoute
from starlette.types import Scope

from raftbook.config.cluster import SecurityConfig
from raftbook.desk.access import AccessControl
from raftbook.desk.entry import PATH as STREAM_PATH
from raftbook.desk.feeds.staleness import STALE_HEADER, is_market_read
from raftbook.doors.v1.http.accounts import AccountHandlers
from raftbook.doors.v1.http.cluster import ClusterHandlers
from raftbook.doors.v1.http.commands import command_routes
from raftbook.doors.v1.http.endpoint import routes_of
from raftbook.doors.v1.http.history import HistoryHandlers
from raftbook.doors.v1.http.market import MarketHandlers
from raftbook.doors.v1.http.metrics import MetricsHandlers, RequestCounts, ServerFigures, stream_metrics
from raftbook.doors.v1.http.openapi import OpenApiHandlers
from raftbook.doors.v1.http.order_reads import OrderReadHandlers
from raftbook.doors.v1.page import page_routes
from raftbook.doors.v1.stream.node_session import Stream
from raftbook.doors.v1.stream.session import StreamServer
from raftbook.errors import NotReadyError, ProblemError, RaftbookError
from raftbook.node.service import NodeService
from raftbook.security.signing import CLUSTER_HEADER, CLUSTER_ID_HEADER, LOG_TIME_HEADER, NODE_HEADER
from raftbook.server.formats.problems import problem_of, problem_response
from raftbook.server.formats.slices import Slices
from raftbook.server.middleware import AnswerHeaders, Checked, ForwardedClients, UnexpectedErrors
from raftbook.server.origins import AllowedOrigins, OnlyOwnPages
from raftbook.server.request_log import RequestLog

_ABOUT_THE_NODE: Final = ("/healthz", "/readyz", "/v1/node")


def make_app(service: NodeService, *, server: Callable[[], ServerFigures] = ServerFigures) -> Starlette:
    """The node's HTTP interface as an ASGI application. It runs in the loop of `service`.

    `server` returns the figures of the server that runs the application.
    """
    config = service.config

    def api_addresses() -> Sequence[str]:
        return service.nodes.api_addresses

    own_address = config.node(service.status().node_id).api_address
    access = AccessControl(service)
    stream = Stream(service, access)
    requests = RequestCounts()
    metrics = MetricsHandlers(
        service.collect_metrics, requests.collect, lambda: server().collect(), lambda: stream_metrics(stream)
    )
    kinds = (OrderReadHandlers, MarketHandlers, AccountHandlers, HistoryHandlers, ClusterHandlers)
    endpoints = [*command_routes(service), *routes_of(*(kind(service) for kind in kinds), metrics)]
    endpoints += routes_of(OpenApiHandlers(endpoints, config))
    routes: list[Route] = [*endpoints, *stream.http_routes(), *page_routes(api_addresses)]
    access.guard(routes)
    cluster = quote(config.cluster.name)

    def name_node(_: Scope) -> dict[str, str]:
        """The node and its start, which clients include in signatures, and the cluster."""
        headers = {NODE_HEADER: service.origin, CLUSTER_HEADER: cluster}
        if (cluster_id := service.cluster_id) is not None:
            headers[CLUSTER_ID_HEADER] = cluster_id
        return headers

    def tell_state(scope: Scope) -> dict[str, str]:
        headers = {LOG_TIME_HEADER: str(service.log_time_now)}
        if is_market_read(scope) and (since := service.stale_since) is not None:
            headers[STALE_HEADER] = str(since)
        return headers

    def check_cluster(scope: Scope) -> None:
        """A client may try an old address again, where another cluster runs now."""
        headers = Headers(scope=scope)
        expected = headers.get(CLUSTER_HEADER)
        if expected not in (None, cluster):
            detail = (
                f"this node belongs to cluster {cluster}, and the request is for cluster {expected}; nothing was done; "
                "check the address"
            )
            raise ProblemError(421, "wrong_cluster", detail)
        if (expected_id := headers.get(CLUSTER_ID_HEADER)) is not None:
            _check_cluster_id(service, expected_id, scope["path"])

    outside = [
        Middleware(AnswerHeaders, name_node),
        Middleware(Checked, check_cluster),
        Middleware(AnswerHeaders, tell_state),
    ]
    origins = AllowedOrigins(api_addresses, own_address, config.security.allowed_origins)
    app = assemble(routes, stream, requests, config.security, outside, origins, access.count)
    app.state.stream, app.state.access, app.state.origins, app.state.requests = stream, access, origins, requests
    return app


def _check_cluster_id(service: NodeService, expected_id: str, path: str) -> None:
    """A node that knows no id may belong to any cluster. So it answers only health and status requests."""
    cluster_id, expected_id = service.cluster_id, expected_id[:64]
    if cluster_id == expected_id or (cluster_id is None and path in _ABOUT_THE_NODE):
        return
    if cluster_id is None:
        detail = (
            f"the request is for the cluster with the id {expected_id}, and this node does not know the id of its "
            "cluster yet; nothing was done; use another node"
        )
        raise problem_of(NotReadyError(detail))
    is_successor = expected_id in service.earlier_cluster_ids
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


def assemble(
    routes: Sequence[Route],
    stream: StreamServer,
    requests: RequestCounts,
    security: SecurityConfig,
    outside: Sequence[Middleware],
    origins: AllowedOrigins,
    count: Callable[[Scope], None],
) -> Starlette:
    """An application that answers every error with a problem.

    The middleware `outside` handles all requests and answers. `count` raises ProblemError if an address sends too many
    requests. `routes` has those of `stream` for HTTP.
    """
    requests.expect(routes)

    async def no_such_endpoint(request: Request, error: Exception) -> Response:
        assert isinstance(error, HTTPException)
        return _routing_problem(routes, request.method, request.url.path)

    app = Starlette(
        routes=[*routes, WebSocketRoute(STREAM_PATH, stream.serve)],
        middleware=[
            Middleware(ForwardedClients, security.trusted_proxies),
            Middleware(RequestLog, requests),
            *outside,
            Middleware(UnexpectedErrors),
            Middleware(OnlyOwnPages, origins),
            Middleware(Checked, count),
        ],
        exception_handlers={
            RaftbookError: _answer_failure,
            HTTPException: no_such_endpoint,
            ClientDisconnect: _answer_nobody,
        },
    )
    app.router.redirect_slashes = False
    app.state.slices = Slices()
    return app


async def _answer_failure(_: Request, error: Exception) -> Response:
    assert isinstance(error, RaftbookError)
    return problem_response(problem_of(error))


async def _answer_nobody(_: Request, __: Exception) -> Response:
    """The client went away before its request was complete. Nothing was done, and nobody reads this answer."""
    return Response(status_code=400)


def _routing_problem(routes: Sequence[Route], method: str, path: str) -> Response:
    """405 if the path exists with other methods, else 404. Both say what exists instead.

    For OPTIONS, the answer is the list of methods.
    """
    methods = {name for route in routes if route.path_regex.match(path) for name in route.methods or ()}
    if methods:
        allowed = sorted({*methods, "OPTIONS"})
        headers = {"Allow": ", ".join(allowed)}
        if method == "OPTIONS":
            return Response(status_code=204, headers=headers)
        detail = f"{path[:200]} does not support {method}; use {', '.join(allowed)}"
        problem = ProblemError(405, "method_not_allowed", detail, members={"allowed": allowed})
        return problem_response(problem, headers)
    paths = list(dict.fromkeys(route.path for route in routes))
    near = difflib.get_close_matches(path[:200], paths, n=4, cutoff=0.5)
    hint = f"near: {', '.join(near)}" if near else f"endpoints: {', '.join(paths)}"
    detail = f"there is no endpoint {path[:200]}; {hint}"
    return problem_response(ProblemError(404, "no_such_endpoint", detail, members={"near": near}))
