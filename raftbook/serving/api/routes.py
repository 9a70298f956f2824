"""The routes of /v1, and the conversion of errors into responses.

Handlers raise errors. An error in the request or in the cluster becomes a problem that explains it. An unexpected error
becomes a 500 problem without details.
"""

import difflib
import re
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from prometheus_client.core import Metric
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from raftbook.errors import ProblemError, RaftbookError
from raftbook.serving import extras
from raftbook.serving.api.http.accounts import AccountHandlers
from raftbook.serving.api.http.cluster import ClusterHandlers
from raftbook.serving.api.http.commands import command_routes
from raftbook.serving.api.http.endpoint import EndpointRoute, routes_of
from raftbook.serving.api.http.fix_sessions import FixSessionHandlers
from raftbook.serving.api.http.history import HistoryHandlers
from raftbook.serving.api.http.market import MarketHandlers
from raftbook.serving.api.http.metrics import MetricsHandlers, certificate_expiry, feed_metrics, stream_connections
from raftbook.serving.api.http.node_headers import with_node_headers
from raftbook.serving.api.http.openapi import OpenApiHandlers
from raftbook.serving.api.http.order_reads import OrderReadHandlers
from raftbook.serving.api.page import page_routes
from raftbook.serving.api.signed.notes import VoterHandlers
from raftbook.serving.api.signed.receipts import ReceiptHandlers
from raftbook.serving.api.signed.relay import Relay
from raftbook.serving.api.signed.tape import DATED_PATH, SECOND, TapeHandlers
from raftbook.serving.api.stream.checkpoint_watch import CheckpointWatch
from raftbook.serving.api.stream.cluster_watch import ClusterWatch
from raftbook.serving.api.stream.members_watch import MembersWatch
from raftbook.serving.api.stream.session import Stream, Watches
from raftbook.serving.api.venue.acts import ActHandlers
from raftbook.serving.api.venue.adjustments import AdjustmentHandlers
from raftbook.serving.api.venue.holdings import HoldingHandlers
from raftbook.serving.api.venue.holds import HoldHandlers
from raftbook.serving.api.venue.instruments import InstrumentHandlers
from raftbook.serving.api.venue.needs import CONDITION_PATH, NeedHandlers
from raftbook.serving.api.venue.past_balances import PastBalanceHandlers
from raftbook.serving.api.venue.payments import PaymentHandlers
from raftbook.serving.api.venue.ranking import RankingHandlers
from raftbook.serving.server.entrance import Interface
from raftbook.serving.server.figures import ServerFigures
from raftbook.serving.server.formats.problems import problem_of, problem_response, unexpected
from raftbook.serving.service.node import Node
from raftbook.serving.service.on_node import NodeExchangeService

OPEN_PATHS: Final = (
    "/",
    "/admin",
    "/questions",
    "/ranking",
    "/assets/{name:path}",
    "/docs",
    "/v1/stream",
)
"""The routes that are not declared with `Endpoint`, and so skip its check of the API key.

Pages and documentation need no key, and the stream checks the key itself.
"""

Metrics = Callable[[], Iterable[Metric]]


def api_of_node(
    service: NodeExchangeService,
    node_service: Node,
    *sources: Metrics,
    server: Callable[[], ServerFigures] = ServerFigures,
    has_peers: bool = True,
) -> Interface:
    """Builds the /v1 API of a node. `sources` supply additional metrics of the process.

    `has_peers` is false for an exchange in memory, whose members never change.
    """
    tape = TapeHandlers(service, node_service)
    members = MembersWatch(node_service, may_change=has_peers)
    stream = Stream(service, Watches(ClusterWatch(node_service), CheckpointWatch(node_service, tape), members))
    needs = NeedHandlers(service, node_service, server)
    metrics = MetricsHandlers(
        node_service.collect_metrics,
        *sources,
        lambda: server().collect(),
        lambda: [stream_connections(stream.connections), *feed_metrics(service.delivery.figures)],
        lambda: [certificate_expiry(node_service.tls)],
        needs=needs.own_needs,
    )
    kinds = (OrderReadHandlers, MarketHandlers, InstrumentHandlers, AccountHandlers, HoldingHandlers, HistoryHandlers)
    more = (HoldHandlers, PaymentHandlers, PastBalanceHandlers, AdjustmentHandlers, ActHandlers)
    readers = [kind(service) for kind in (*kinds, *more)]
    relay = Relay(
        service, node_service, VoterHandlers(service, node_service), tape, ReceiptHandlers(service, node_service)
    )
    relay.offer(DATED_PATH, tape.dated_checkpoint, SECOND, needs_key=False)
    relay.offer(CONDITION_PATH, needs.tell_condition)
    endpoints = [
        *command_routes(service),
        *routes_of(
            *readers, ClusterHandlers(service, node_service), FixSessionHandlers(service), RankingHandlers(service)
        ),
        *routes_of(*(kind(service) for kind in extras.endpoints()), metrics, needs),
        *relay.routes,
    ]
    endpoints += routes_of(OpenApiHandlers(endpoints, node_service.config))
    routes = [*endpoints, stream.route, *page_routes(lambda: node_service.cluster.nodes.api_addresses)]
    name = node_service.config.cluster.name
    around = partial(
        with_node_headers, node_service, service, name, streams=lambda: stream.connections, members=members.version
    )
    return api_with(routes, around)


def api_with(routes: Sequence[Route], around: Callable[[ASGIApp], ASGIApp]) -> Interface:
    """Builds an interface for these routes, which answers every error with a problem."""
    for route in routes:
        is_declared = isinstance(route, EndpointRoute)
        assert is_declared or route.path in OPEN_PATHS, f"{route.path}: say who may use it, with @Endpoint(…, role=…)"
    return Interface(("/",), Router(routes), routes, problem_response, around)


class Router:
    """Calls the handler of the first route that matches. Starlette's application would add four more layers."""

    def __init__(self, routes: Sequence[Route]) -> None:
        self._routes = routes
        self._by_method: dict[str, list[Route]] = {}
        for route in routes:
            # A parameter with a line break must reach its handler, which says what is wrong with it.
            route.path_regex = re.compile(route.path_regex.pattern, re.DOTALL)
            for method in route.methods or ():
                self._by_method.setdefault(method, []).append(route)
        self._by_path = {
            (method, route.path): [one for one in others if one.path_regex.match(route.path)]
            for method, others in self._by_method.items()
            for route in others
        }
        """Maps each declared method and path to the routes that can match it.

        A request for exactly that path tries only these routes instead of all.
        """

    def find(self, scope: Scope) -> Route | None:
        """Returns the route of a request, and stores the route and its path parameters in the scope."""
        routes = self._by_path.get((scope["method"], scope["path"])) or self._by_method.get(scope["method"], [])
        return scope["route"] if _find_route(scope, routes) else None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        try:
            if (route := self.find(scope)) is not None:
                response = await route.endpoint(request)
            else:
                _find_route(scope, self._routes)  # Store the route in the scope, for the metrics.
                response = _routing_problem(self._routes, request.method, scope["path"])
        except RaftbookError as error:
            response = problem_response(problem_of(error))
        except ClientDisconnect:
            # The request was incomplete, so nothing was done. The client is gone and will not see this answer.
            response = Response(status_code=400)
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            response = problem_response(unexpected(error, method=scope["method"], path=scope["path"]))
        await response(scope, receive, send)


def _find_route(scope: Scope, routes: Sequence[Route]) -> bool:
    """Stores the first matching route and its path parameters in the scope. Returns whether a route matched."""
    path = scope["path"]
    for route in routes:
        if (match := route.path_regex.match(path)) is not None:
            scope["route"], scope["path_params"] = route, match.groupdict()
            return True
    return False


def _routing_problem(routes: Sequence[Route], method: str, path: str) -> Response:
    """Returns 405 if the path exists with other methods, and 404 otherwise. Both responses suggest alternatives.

    An OPTIONS request gets the list of allowed methods.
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
