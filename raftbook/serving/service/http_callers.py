# Compiled with mypyc.
"""Stores and retrieves the caller of an HTTP request or a WebSocket handshake in its ASGI scope."""

from typing import Final

from starlette.types import Scope

from raftbook.security.client_addresses import source_of
from raftbook.serving.server.request_log import KEY_ID
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import ExchangeService

_CALLER: Final = "raftbook.caller"
_SERVICE: Final = "raftbook.serving.service"


def admit(service: ExchangeService, scope: Scope) -> None:
    """Admits a request, and stores its caller in the scope. An IPv6 client is identified by its site's network."""
    client = scope.get("client")
    scope[_CALLER] = service.admit("unknown" if client is None else source_of(client[0]))
    scope[_SERVICE] = service


def service_of(scope: Scope) -> ExchangeService:
    """The service that has admitted the request."""
    service: ExchangeService = scope[_SERVICE]
    return service


def caller_of(scope: Scope) -> Caller:
    caller: Caller = scope[_CALLER]
    return caller


def keep_caller(scope: Scope, caller: Caller) -> None:
    """Stores the caller in the scope. Call it after sign-in, so that the request log names the caller's key."""
    scope[_CALLER] = caller
    if caller.record is not None:
        scope[KEY_ID] = caller.record.key_id
