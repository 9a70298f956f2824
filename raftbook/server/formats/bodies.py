"""Reads the body of a request, up to a limit."""

from __future__ import annotations

from typing import Final

from starlette.requests import Request

from raftbook.errors import ProblemError

_BODY: Final = "raftbook.body"
"""The key of the body in the scope of a request."""


async def read_body(request: Request, max_body_bytes: int) -> bytes:
    """The whole body. It can be read again. Raises a 413 problem as soon as it is known to be too long."""
    known: bytes | None = request.scope.get(_BODY)
    if known is not None:
        return known
    declared = request.headers.get("content-length", "")
    if declared.isascii() and declared.isdigit() and (len(declared) > 18 or int(declared) > max_body_bytes):
        raise _too_large(max_body_bytes)
    chunks: list[bytes] = []
    size_bytes = 0
    async for chunk in request.stream():
        size_bytes += len(chunk)
        if size_bytes > max_body_bytes:
            raise _too_large(max_body_bytes)
        chunks.append(chunk)
    body = request.scope[_BODY] = b"".join(chunks)
    return body


def _too_large(max_body_bytes: int) -> ProblemError:
    return ProblemError(
        413,
        "body_too_large",
        f"the body is larger than {max_body_bytes} bytes; nothing was taken. Send smaller requests",
        members={"max_body_bytes": max_body_bytes},
    )
