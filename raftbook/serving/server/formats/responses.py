"""Sends HTTP responses whose body comes in pieces, from slices.py or long_lists.py."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from raftbook.errors import RaftbookError
from raftbook.serving.server.formats import long_lists


def response_of(pieces: Sequence[bytes], status: int, media_type: str, headers: Mapping[str, str]) -> Response:
    if len(pieces) == 1:
        return Response(pieces[0], status, headers, media_type)
    return _LongResponse(pieces, status, media_type, headers)


class _LongResponse(Response):
    """A response that sends one piece per loop iteration."""

    def __init__(self, pieces: Sequence[bytes], status: int, media_type: str, headers: Mapping[str, str]) -> None:
        super().__init__(None, status, {**headers, "content-length": str(sum(map(len, pieces)))}, media_type)
        self._pieces = pieces

    async def __call__(self, _scope: Scope, _receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
        *first, last = self._pieces
        for piece in first:
            await send({"type": "http.response.body", "body": piece, "more_body": True})
            await asyncio.sleep(0)
        await send({"type": "http.response.body", "body": last})


async def streamed_response(
    pieces: AsyncGenerator[bytes], media_type: str, headers: Mapping[str, str], check: Callable[[], None]
) -> Response:
    """Returns a streaming response, or a plain one if the body fits in HELD_BYTES.

    `check` is called for each piece of the body. It must raise if the client may no longer read the answer, for example
    because its key was revoked.
    """
    held = bytearray()
    async for piece in pieces:
        check()
        held += piece
        if len(held) > long_lists.HELD_BYTES:
            return _StreamedResponse(bytes(held), pieces, media_type, headers, check)
    return Response(bytes(held), 200, headers, media_type)


class _StreamedResponse(Response):
    """A chunked response. After a failure it ends without the last chunk, so a partial body never looks complete."""

    def __init__(
        self,
        first: bytes,
        rest: AsyncGenerator[bytes],
        media_type: str,
        headers: Mapping[str, str],
        check: Callable[[], None],
    ) -> None:
        super().__init__(None, 200, headers, media_type)
        del self.headers["content-length"]
        self._first, self._rest, self._check = first, rest, check

    async def __call__(self, scope: Scope, _receive: Receive, send: Send) -> None:
        if scope["http_version"] != "1.0":
            self.headers["transfer-encoding"] = "chunked"
        async with aclosing(self._rest):
            await send({"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers})
            with suppress(RaftbookError):
                if scope["method"] != "HEAD":
                    await send({"type": "http.response.body", "body": self._first, "more_body": True})
                    async for piece in self._rest:
                        self._check()
                        await send({"type": "http.response.body", "body": piece, "more_body": True})
                await send({"type": "http.response.body", "body": b""})
