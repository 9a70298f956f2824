"""HTTP answers whose body is in pieces (slices.py)."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from starlette.responses import Response
from starlette.types import Receive, Scope, Send


def response_of(pieces: Sequence[bytes], status: int, media_type: str, headers: Mapping[str, str]) -> Response:
    if len(pieces) == 1:
        return Response(pieces[0], status, headers, media_type)
    return _LongResponse(pieces, status, media_type, headers)


class _LongResponse(Response):
    """Sends one piece in each turn of the loop."""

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
