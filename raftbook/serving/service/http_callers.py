# Compiled with mypyc.
"""Stores and retrieves the caller of an HTTP request or a WebSocket handshake in its ASGI scope."""

from __future__ import annotations

from typing import Final

from starlette.types import Scope

from raftbook.security.client_addresses import source_of
from raftbook.serving.server.request_log import KEY_ID
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import Desk

_CALLER: Final = "raftbook.caller"
_DESK: Final = "raftbook.serving.service"


def admit(desk: Desk, scope: Scope) -> None:
    """Admits a request, and stores its caller in the scope. An IPv6 client is identified by its site's network."""
    client = scope.get("client")
    scope[_CALLER] = desk.admit("unknown" if client is None else source_of(client[0]))
    scope[_DESK] = desk


def desk_of(scope: Scope) -> Desk:
    """The desk that has admitted the request."""
    desk: Desk = scope[_DESK]
    return desk


def caller_of(scope: Scope) -> Caller:
    caller: Caller = scope[_CALLER]
    return caller


def keep_caller(scope: Scope, caller: Caller) -> None:
    """Stores the caller in the scope. Call it after sign-in, so that the request log names the caller's key."""
    scope[_CALLER] = caller
    if caller.record is not None:
        scope[KEY_ID] = caller.record.key_id
