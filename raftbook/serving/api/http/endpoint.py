"""The `Endpoint` decorator, which declares a handler's route, parameters and OpenAPI description.

A handler returns an HttpAnswer, which is sent as JSON or CBOR, or raises a problem. A client that accepts neither
format is refused before the handler runs. A handler that reads much of the state returns a Reading or a Copy.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field, replace
from typing import Any, Final, NamedTuple

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from raftbook.errors import ProblemError
from raftbook.security.authentication import token_of, unauthenticated
from raftbook.security.join_tokens import PREFIX as JOIN_PREFIX
from raftbook.serving.api.http import problem_codes
from raftbook.serving.api.http.problem_codes import Codes
from raftbook.serving.api.reading.body import has_no_fields
from raftbook.serving.api.reading.proofs import key_in_headers
from raftbook.serving.api.reading.query import PATH_PARAMETERS, READ_PARAMETERS, Parameter, Query, by_name
from raftbook.serving.server.formats.bodies import has_body
from raftbook.serving.server.formats.long_lists import has_parts, sliced_pieces
from raftbook.serving.server.formats.media_types import CBOR, JSON, accepted_media_type
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER, malformed
from raftbook.serving.server.formats.responses import response_of, streamed_response
from raftbook.serving.server.formats.slices import pieces_of
from raftbook.serving.service.http_callers import caller_of, keep_caller, service_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.vocabulary.types import Role

MANY: Final = "commands"
"""The `command` of an endpoint that takes an array of commands of any kind."""


class HttpAnswer(NamedTuple):
    """A handler's result. `document` may hold plain values, Raw JSON, Items and Parts, as read at `log_index`."""

    document: object
    log_index: int | None
    status: int = 200
    headers: Mapping[str, str] = {}


class Reading(NamedTuple):
    """A deferred answer. After waiting its turn (slices.py), `read` builds it from the state at one log index.

    `size` is the maximum number of orders that `read` may visit.
    """

    size: int
    read: Callable[[], Awaitable[HttpAnswer]]


class Copy(NamedTuple):
    """A deferred document of `size` orders or levels, of any length. `make` may run in a child process (slices.py)."""

    size: int
    log_index: Callable[[], int]
    make: Callable[[], object]


Handler = Callable[[Request, Query], Awaitable[HttpAnswer | Reading | Copy | Response]]

_DECLARED: Final = "__endpoints__"
_LONGEST_EMPTY_BODY: Final = 64


@dataclass(frozen=True)
class Endpoint:
    """Decorates a method that takes (request, query), and declares it the handler of `method` on `path`.

    A handler may have several declarations. `answers` lists the possible types of the response document.
    """

    method: str
    path: str
    answers: tuple[object, ...]
    tag: str
    _: KW_ONLY
    name: str = ""
    description: str = ""
    """`name` and `description` default to the name and the docstring of the handler."""
    statuses: tuple[int, ...] = (200,)
    query: tuple[Parameter, ...] = ()
    command: str | None = None
    """The `op` of the command that the endpoint submits, or MANY."""
    body: type | None = None
    """The type of the request body, if the body is not a command."""
    example: object = None
    """An example request body, for OpenAPI."""
    problems: tuple[Codes, ...] = ()
    role: Role | None = Role.READ
    """The minimum role, if keys are required. None means that no key is needed. The handler checks the accounts."""
    is_for_joining: bool = False
    """Whether a join token is enough. The handler checks what the token allows."""
    media_types: tuple[str, ...] = (JSON, CBOR)
    has_log_index: bool = False
    headers: Mapping[str, str] = field(default_factory=dict)
    """Maps the name of each optional response header to its description."""

    def __call__[HandlerT: Callable[..., Awaitable[HttpAnswer | Reading | Copy | Response]]](
        self, handler: HandlerT
    ) -> HandlerT:
        declared = replace(self, name=handler.__name__, description=handler.__doc__ or "")
        setattr(handler, _DECLARED, (declared, *declarations_of(handler)))
        return handler


class EndpointRoute(Route):
    """The route of an endpoint, with its declaration, its handler and its allowed parameters."""

    def __init__(self, declared: Endpoint, handler: Handler) -> None:
        async def answer(request: Request) -> Response:
            await _let_in(request, declared)
            media_type = accepted_media_type(request, declared.media_types)
            if declared.method == "GET":
                await check_no_body(request)
            result = await handler(request, Query(request, known))
            if isinstance(result, Response):
                return result
            if isinstance(result, HttpAnswer):
                return await _response(request, result, media_type)
            if isinstance(result, Copy):
                return await _copied(request, result, media_type)
            async with service_of(request.scope).reading(caller_of(request.scope), result.size):
                return await _response(request, await result.read(), media_type)

        super().__init__(declared.path, answer, methods=[declared.method])
        self.path = self.path_format
        known = by_name(*(PATH_PARAMETERS[name] for name in self.param_convertors), *declared.query)
        self.declared, self.handler, self.known = declared, handler, known


async def _let_in(request: Request, declared: Endpoint) -> None:
    """Signs the caller in and checks its role, if the endpoint needs a key. The handler checks the accounts."""
    service = service_of(request.scope)
    if service.keys is None or declared.role is None:
        return
    caller, token = caller_of(request.scope), token_of(request.headers, service.keys.bearer_advice)
    if declared.is_for_joining and token is not None and token.startswith(JOIN_PREFIX):
        keep_caller(request.scope, service.keys.joining(caller, token))
        return
    record = await key_in_headers(service.keys, request, service.limits.max_body_bytes)
    if record is None:
        raise unauthenticated(
            f"{service.keys.bearer_advice}this server requires an API key: send a read key as `Authorization: Bearer "
            "rb_read_…`, or sign the request with a trade or admin key (on the command line, set RAFTBOOK_API_KEY or "
            "use `--api-key @FILE`)"
        )
    caller.sign_in(record)
    caller.check_role(declared.role)
    keep_caller(request.scope, caller)


async def check_no_body(request: Request) -> None:
    """Refuses a request that has fields in its body, since they would be ignored."""
    if has_body(request.scope):
        with suppress(ProblemError):  # A body over the limit raises here, and is then refused below as not empty.
            if await has_no_fields(request, _LONGEST_EMPTY_BODY):
                return
        which = "a GET" if request.method == "GET" else "this"
        malformed("body", f"{which} request takes no body; put its parameters into the query of the URL")


async def _response(request: Request, answer: HttpAnswer, media_type: str) -> Response:
    headers = {"Vary": "Accept", **answer.headers}
    service, caller = service_of(request.scope), caller_of(request.scope)
    if answer.log_index is not None:
        headers[LOG_INDEX_HEADER] = str(answer.log_index)
        service.note_answer(caller)
    if has_parts(answer.document):
        pieces = sliced_pieces(answer.document, media_type, service.slices)
        return await streamed_response(pieces, media_type, headers, caller.check_current)
    body = await service.encoded(caller, answer.document, media_type)
    return response_of(body, answer.status, media_type, headers)


async def _copied(request: Request, copy: Copy, media_type: str) -> Response:
    headers, caller = {"Vary": "Accept"}, caller_of(request.scope)

    def pieces() -> Iterator[bytes]:
        yield from pieces_of(copy.make(), media_type)

    def begin() -> Iterator[bytes]:
        headers[LOG_INDEX_HEADER] = str(copy.log_index())
        return pieces()

    body = await service_of(request.scope).slices.pieces(caller.name, copy.size, begin)
    service_of(request.scope).note_answer(caller)
    caller.check_current()  # The key may have been revoked meanwhile.
    return response_of(body, 200, media_type, headers)


class Handlers:
    def __init__(self, service: NodeExchangeService) -> None:
        self._service = service
        self._reads = service.reads


def read_endpoint(
    path: str, *answers: object, query: tuple[Parameter, ...] = (), problems: Codes | None = None, **declared: Any
) -> Endpoint:
    """Declares a GET endpoint whose client can say how recent the state must be. Its handler calls `settle_read`."""
    names = path + "".join(f"{{{parameter.name}}}" for parameter in query)
    unknown = (("{symbol}", problem_codes.UNKNOWN_SYMBOL), ("{asset}", problem_codes.UNKNOWN_ASSET))
    return Endpoint(
        "GET",
        path,
        answers,
        query=(*query, *READ_PARAMETERS),
        problems=(problem_codes.READING, problems or {}, *(codes for name, codes in unknown if name in names)),
        has_log_index=True,
        **declared,
    )


def declarations_of(handler: object) -> tuple[Endpoint, ...]:
    declared: tuple[Endpoint, ...] = getattr(handler, _DECLARED, ())
    return declared


def routes_of(*handlers: object) -> list[EndpointRoute]:
    return [EndpointRoute(declared, handler) for declared, handler in handlers_of(*handlers)]


def handlers_of(*handlers: object) -> list[tuple[Endpoint, Handler]]:
    """Returns each declaration with its handler, for all objects in `handlers`, in source order."""
    return [
        (declared, getattr(one, name))
        for one in handlers
        for name, function in vars(type(one)).items()
        for declared in declarations_of(function)
    ]
