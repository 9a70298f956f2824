# Compiled with mypyc.
"""The caller of an HTTP request, or of a handshake."""

from __future__ import annotations

from typing import Final

from starlette.types import Scope

from raftbook.security.client_addresses import source_of
from raftbook.serving.desk.caller import Caller
from raftbook.serving.desk.desk import Desk
from raftbook.serving.server.request_log import KEY_ID

_CALLER: Final = "raftbook.caller"
_DESK: Final = "raftbook.serving.desk"


def admit(desk: Desk, scope: Scope) -> None:
    """The entrance calls this for every request. For IPv6, the address is the network of the site."""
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
    """Call this when the caller has signed in, so that the log names its key."""
    scope[_CALLER] = caller
    if caller.record is not None:
        scope[KEY_ID] = caller.record.key_id
