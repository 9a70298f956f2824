# Compiled with mypyc.
"""Serves the HTTP requests of the Binance-compatible API.

Parameters come from the query string and from a form-encoded body. The Content-Type header is ignored, because many
clients send a wrong one, or send one without a body.
"""

import math
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote_plus

from starlette.requests import ClientDisconnect
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.calls import Request
from raftbook.extras.binance.common.errors import NO_SBE, REPEATED, UNSUPPORTED, BinanceError, fault_of
from raftbook.extras.binance.common.time_unit import in_microseconds, wants_microseconds
from raftbook.extras.binance.handlers.requests import REQUESTS
from raftbook.formats.json import dumps
from raftbook.serving.server.formats.bodies import has_body, read_body
from raftbook.serving.server.formats.headers import header_of, list_header_of
from raftbook.serving.server.formats.media_types import JSON
from raftbook.serving.server.formats.problems import STALE_HEADER
from raftbook.serving.server.formats.responses import response_of, streamed_response
from raftbook.serving.service.http_callers import caller_of, keep_caller
from raftbook.vocabulary.types import Role

_KEY: Final = b"x-mbx-apikey"
_TIME_UNIT: Final = b"x-mbx-time-unit"


class HttpApi:
    def __init__(self, backend: Backend, more_requests: Iterable[Request]) -> None:
        self._backend = backend
        self._requests = {(request.method, request.path): request for request in (*REQUESTS, *more_requests)}
        self.routes = {
            place: Route(request.path, request.handle, methods=[request.method])
            for place, request in self._requests.items()
        }
        """Maps (method, path) to its Route. Metrics and logs use the Route to name a request."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers: dict[str, str] = {}
        if (stale_since := self._backend.reads.stale_since) is not None:
            headers[STALE_HEADER] = str(stale_since)
        has_microseconds = False
        try:
            has_microseconds = wants_microseconds(header_of(scope, _TIME_UNIT))
            response = await self._answer(scope, receive, headers, has_microseconds)
        except ClientDisconnect:
            return  # The request was not run, and the client is gone.
        except Exception as error:  # noqa: BLE001 (told by `refusal`)
            headers |= self._backend.limits.headers(caller_of(scope), None)
            response = refusal(error, headers, has_microseconds=has_microseconds)
        await response(scope, receive, send)

    async def _answer(
        self, scope: Scope, receive: Receive, headers: dict[str, str], has_microseconds: bool
    ) -> Response:
        place = "GET" if scope["method"] == "HEAD" else scope["method"], scope["path"]
        request = self._requests.get(place)
        if request is None:
            self._backend.limits.count_request(caller_of(scope), "", {})
            raise BinanceError(UNSUPPORTED)
        scope["route"] = self.routes[place]
        accepted = list_header_of(scope, b"accept")
        if "application/sbe" in accepted and JSON not in accepted:
            raise BinanceError(NO_SBE)
        body = b""
        if has_body(scope):
            body = await read_body(scope, receive, self._backend.exchange_service.limits.max_body_bytes)
        query = scope["query_string"]
        given = fields_of(body) | fields_of(query)
        caller, signer = caller_of(scope), None
        self._backend.limits.count_request(caller, request.name, given)
        if request.role is not None:
            key = header_of(scope, _KEY) or ""
            signed = signed_part(query) + signed_part(body)
            signature, now = given.get("signature", ""), self._backend.reads.log_time_now
            signer = self._backend.keys.signer(caller, key, signed, signature, given, request.role, now)
            keep_caller(scope, caller)
        answer = await self._backend.answer(request, given, caller, signer, has_microseconds=has_microseconds)
        account = signer.account if signer is not None and request.role is Role.TRADE else None
        headers |= self._backend.limits.headers(caller, account)
        if isinstance(answer, list):
            return response_of(answer, 200, JSON, headers)
        return await streamed_response(answer, JSON, headers, caller.check_current)


def refusal(error: Exception, headers: dict[str, str] | None = None, *, has_microseconds: bool = False) -> Response:
    fault = fault_of(error)
    headers = dict(headers or {})
    if fault.retry_after_s is not None:
        headers["Retry-After"] = str(max(1, math.ceil(fault.retry_after_s)))
    document = in_microseconds(fault.to_json()) if has_microseconds else fault.to_json()
    return Response(dumps(document), status_code=fault.status, media_type=JSON, headers=headers)


def signed_part(form: bytes) -> bytes:
    """Returns the signed part of a query or a body: everything but the signature, exactly as it was sent."""
    return b"&".join([pair for pair in form.split(b"&") if not pair.startswith(b"signature=")])


def fields_of(form: bytes) -> dict[str, str]:
    """Parses a query string or a form-encoded body. Raises BinanceError for a repeated field."""
    fields: dict[str, str] = {}
    for pair in form.decode(errors="replace").split("&"):
        if not pair:
            continue
        name, _, value = pair.partition("=")
        if name in fields:
            raise BinanceError(REPEATED)
        fields[name] = unquote_plus(value) if "%" in value or "+" in value else value
    return fields
