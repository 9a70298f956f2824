"""Calls the handlers of the /v1 API directly, without HTTP. Responses are encoded as JSON, just as on a node."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import lru_cache, partial
from typing import Final
from urllib.parse import unquote, urlencode

from starlette.requests import Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Scope

from raftbook.errors import RaftbookError
from raftbook.extras.sandbox.memory.service import MemoryService
from raftbook.security.signing import STREAM_TARGET
from raftbook.serving.api.http.endpoint import Copy, EndpointRoute, Handler, HttpAnswer, Reading
from raftbook.serving.api.reading.query import Query
from raftbook.serving.api.routes import Router, api_of_node
from raftbook.serving.server.conversation import IS_HANDSHAKE, Begin
from raftbook.serving.server.formats.long_lists import has_parts, sliced_pieces
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.server.formats.problems import problem_of, problem_response, unexpected
from raftbook.serving.server.formats.slices import pieces_of
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.http_callers import admit
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.reference_search import to_search
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.stamps import Stamp

Parameters = tuple[tuple[str, str], ...]
Reply = tuple[int, int | None, Mapping[str, str], bytes]
"""A response: (HTTP status, log index, other headers, body)."""

_TARGETS_KEPT: Final = 1_024
"""The size of the cache of parsed paths and parameters. A simulation repeats the same few requests."""


class _Service(NodeExchangeService):
    """Submits a single command at once. A node would wait one loop iteration to batch it with other callers'."""

    def submit(
        self,
        caller: Caller,
        commands: Sequence[Submission],
        wait_s: float,
        when_joined: Callable[[], None] = lambda: None,
        stamp: Stamp | None = None,
    ) -> Coroutine[None, None, Sequence[Report]]:
        if len(commands) > 1 or not wait_s or stamp is not None or to_search(self._node_service, commands):
            return super().submit(caller, commands, wait_s, when_joined, stamp)
        when_joined()
        return self._node_service.submissions.submit(commands, wait_s=wait_s)  # There is no API key to check.


class Calls:
    def __init__(self, node_service: MemoryService) -> None:
        self._node_service = node_service
        self._service = _Service(node_service)
        self._service.slices.may_fork = False  # Never fork the user's process. Blocking the loop is harmless here.
        # Turn off the stale-feed check: its timer would keep firing while a call waits on an idle feed.
        self._service.stale_notices.may_go_stale = False
        router = api_of_node(self._service, node_service, has_peers=False).app
        assert isinstance(router, Router)
        self._router = router
        self._target = lru_cache(_TARGETS_KEPT)(self._read_target)

    async def call(self, method: str, path: str, parameters: Parameters, body: bytes) -> Reply:
        self._node_service.check_whole()
        try:
            scope, endpoint = self._target(method, path, parameters)
            if endpoint is None:  # Let the router write the error.
                return _reply_of(await _messages_of(self._router, scope))
            handler, query = endpoint
            result = await handler(Request({**scope}, partial(_body_message, body)), query)
            if type(result) is Copy:
                result = HttpAnswer(result.make(), result.log_index())
            elif type(result) is Reading:
                result = await result.read()
            if type(result) is HttpAnswer:
                if has_parts(result.document):
                    content = b"".join(
                        [one async for one in sliced_pieces(result.document, JSON, self._service.slices)]
                    )
                else:
                    content = b"".join(pieces_of(result.document, JSON))
                return result.status, result.log_index, result.headers, content
        except RaftbookError as error:
            result = problem_response(problem_of(error))
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            result = problem_response(unexpected(error, method=method, path=path))
        assert isinstance(result, Response)
        return _reply_of(await _messages_of(result, self._scope(method, path)))

    async def open_stream(self) -> Begin | Reply:
        """Opens the WebSocket stream. Returns the function that starts its handler, or the error response."""
        self._node_service.check_whole()
        messages = await _messages_of(self._router, {**self._scope("GET", STREAM_TARGET), IS_HANDSHAKE: True})
        begin: Begin | None = messages[0].get("begin")
        return begin or _reply_of(messages)

    def _read_target(
        self, method: str, path: str, parameters: Parameters
    ) -> tuple[Scope, tuple[Handler, Query] | None]:
        scope = self._scope(method, path, parameters)
        route = self._router.find(scope)
        return scope, (route.handler, Query(Request(scope), route.known)) if isinstance(route, EndpointRoute) else None

    def _scope(self, method: str, path: str, parameters: Parameters = ()) -> Scope:
        path, _, given_query = path.partition("?")
        scope = {
            "type": "http",
            "http_version": "1.1",
            "scheme": "http",
            "method": method,
            "path": unquote(path),
            "raw_path": path.encode(),
            "query_string": (urlencode(parameters) or given_query).encode(),
            "headers": [(b"content-type", JSON.encode())],
        }
        admit(self._service, scope)
        return scope


async def _body_message(body: bytes = b"") -> Message:
    return {"type": "http.request", "body": body}


async def _messages_of(app: ASGIApp, scope: Scope) -> list[Message]:
    messages: list[Message] = []

    async def send(message: Message) -> None:
        messages.append(message)

    await app(scope, _body_message, send)
    return messages


def _reply_of(messages: list[Message]) -> Reply:
    start, *parts = messages
    headers = {name.decode(): value.decode("latin-1") for name, value in start["headers"]}
    return start["status"], None, headers, b"".join([part["body"] for part in parts])
