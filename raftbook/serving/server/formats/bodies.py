# Compiled with mypyc.
"""Reads the body of a request, up to a limit."""

from typing import Final

from starlette.requests import ClientDisconnect
from starlette.types import Receive, Scope

from raftbook.errors import ProblemError
from raftbook.serving.server.formats.headers import header_of

_BODY: Final = "raftbook.body"
"""The key of the body in the scope of a request."""


def has_body(scope: Scope) -> bool:
    """Whether the request's headers announce a body, which may be empty."""
    return header_of(scope, b"content-length") is not None or header_of(scope, b"transfer-encoding") is not None


async def read_body(scope: Scope, receive: Receive, max_body_bytes: int) -> bytes:
    """Reads the whole body, and caches it in the scope. Raises a 413 problem as soon as it is known to be too long."""
    known: bytes | None = scope.get(_BODY)
    if known is not None:
        return known
    declared = header_of(scope, b"content-length") or ""
    if declared.isascii() and declared.isdigit() and (len(declared) > 18 or int(declared) > max_body_bytes):
        raise _too_large(max_body_bytes)
    chunks: list[bytes] = []
    size_bytes = 0
    has_more = True
    while has_more:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        chunks.append(message.get("body", b""))
        size_bytes += len(chunks[-1])
        if size_bytes > max_body_bytes:
            raise _too_large(max_body_bytes)
        has_more = bool(message.get("more_body"))
    body = scope[_BODY] = b"".join(chunks)
    return body


def _too_large(max_body_bytes: int) -> ProblemError:
    return ProblemError(
        413,
        "body_too_large",
        f"the body is larger than {max_body_bytes} bytes; nothing was taken. Send smaller requests",
        members={"max_body_bytes": max_body_bytes},
    )
