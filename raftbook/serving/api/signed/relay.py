"""Implements the `voter` parameter: a node fetches another voter's note for a client that cannot reach that voter.

The client checks each signature, so it need not trust this node.
"""

from functools import partial
from typing import Final
from urllib.parse import urlencode

from starlette.requests import Request
from starlette.responses import Response

from raftbook.cluster.replication.network.messages import MOST_QUERY_LENGTH, SigningAnswer, SigningQuestion
from raftbook.errors import NotReadyError, ProblemError, RaftbookError
from raftbook.serving.api.http.endpoint import EndpointRoute, Handler, handlers_of
from raftbook.serving.api.reading.query import READ_PARAMETERS, Parameter, Query, by_name
from raftbook.serving.api.signed.notes import VOTER, SigningHandlers
from raftbook.serving.server.formats.problems import (
    LOG_INDEX_HEADER,
    malformed,
    problem_of,
    problem_response,
    unexpected,
)
from raftbook.serving.service.http_callers import caller_of, keep_caller
from raftbook.serving.service.node import Node
from raftbook.serving.service.on_node import NodeExchangeService

_PASSED_HEADERS: Final = ("Content-Type", "Retry-After", "WWW-Authenticate", LOG_INDEX_HEADER)
_LATER_S: Final = 5.0
"""How much longer than the request's `wait_s` a node waits for the voter."""


class Relay:
    """Builds the HTTP routes (`routes`) for the given handlers, and relays requests for signatures between nodes.

    A request with the `voter` parameter is passed on to that voter. Requests that other nodes pass on are answered.
    """

    def __init__(self, service: NodeExchangeService, node_service: Node, *handlers: SigningHandlers) -> None:
        self._service, self._node_service = service, node_service
        every = handlers_of(*handlers)
        self._signing = {one.path: (by_name(*one.query), handler) for one, handler in every if VOTER in one.query}
        self.routes = [
            EndpointRoute(one, partial(self._by_voter, one.path, handler) if VOTER in one.query else handler)
            for one, handler in every
        ]
        self._keyless: set[str] = set()
        node_service.peer_signatures.answer = self._answer_peer

    def offer(self, path: str, handler: Handler, *query: Parameter, needs_key: bool = True) -> None:
        """Makes `handler` available to other nodes only, without an HTTP route. The handler must return a Response.

        With `needs_key`, the other node asks on behalf of a client, whose API key may have any role. Without it, the
        other node asks for itself.
        """
        self._signing[path] = by_name(*READ_PARAMETERS, *query), handler
        if not needs_key:
            self._keyless.add(path)

    async def _by_voter(self, path: str, handler: Handler, request: Request, query: Query) -> Response:
        if query["voter"] in (None, self._node_service.node_id):
            return await _signed(handler, request, query)
        if query["voter"] not in self._node_service.cluster.nodes.ids:
            detail = f"the cluster has no node {query['voter']}; GET /v1/voters lists the voters"
            raise ProblemError(404, "unknown_node", detail)
        text = urlencode({name: value for name, value in query.given.items() if name != VOTER.name})
        if len(text) > MOST_QUERY_LENGTH:
            malformed("query", f"is longer than {MOST_QUERY_LENGTH} characters")
        caller = caller_of(request.scope)
        question = SigningQuestion(path, text, caller.address[:64], caller.record.key_id if caller.record else "")
        answer = await self._node_service.peer_signatures.ask(
            query["voter"], question, timeout_s=query["wait_s"] + _LATER_S
        )
        caller.check_current()  # The key may have been revoked meanwhile.
        return Response(answer.body, answer.status, dict(answer.headers))

    async def _answer_peer(self, question: SigningQuestion) -> SigningAnswer:
        try:
            response = await self._sign(question)
        except RaftbookError as error:
            response = problem_response(problem_of(error))
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            response = problem_response(unexpected(error, method="GET", path=question.path))
        headers = tuple((name, response.headers[name]) for name in _PASSED_HEADERS if name in response.headers)
        return SigningAnswer(response.status_code, headers, bytes(response.body))

    async def _sign(self, question: SigningQuestion) -> Response:
        """Answers a peer's request. The peer has authenticated the client; this node checks rights and rate limit."""
        if question.path not in self._signing:
            raise ProblemError(404, "no_such_endpoint", f"{self._node_service.node_id} does not sign {question.path}")
        caller, keys = self._service.admit(question.address), self._service.keys
        if keys is not None and question.path not in self._keyless:
            record = keys.find(question.key_id)
            if record is None:
                raise NotReadyError(f"{self._node_service.node_id} does not know the key yet; try again")
            caller.sign_in(keys.current(record))
        request = Request({"type": "http", "query_string": question.query.encode()})
        keep_caller(request.scope, caller)
        parameters, handler = self._signing[question.path]
        return await _signed(handler, request, Query(request, parameters))


async def _signed(handler: Handler, request: Request, query: Query) -> Response:
    response = await handler(request, query)
    assert isinstance(response, Response), "the handler of a signed endpoint returns what `sign` does"
    return response
