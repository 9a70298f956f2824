"""Lets httpx connect through a Dialler. httpx has no public way to do so, so this file uses private names."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import httpcore
import httpx
from anyio.abc import SocketStream
from httpcore._backends.anyio import AnyIOStream

from raftbook.basics.dialling import Dialler, closed_on_error

if TYPE_CHECKING:
    import ssl


class DialledTransport(httpx.AsyncHTTPTransport):
    """Without `tls`, the caller must refuse https URLs."""

    def __init__(self, dialler: Dialler, tls: ssl.SSLContext | None) -> None:
        self._pool = _Pool(ssl_context=tls, max_connections=16, keepalive_expiry=5.0, network_backend=_Backend(dialler))


class _Pool(httpcore.AsyncConnectionPool):
    def _assign_requests_to_connections(self) -> list[httpcore.AsyncConnectionInterface]:
        """Returns the connections to close. httpcore would keep a new one for ever if its request was canceled."""
        used = [request.connection for request in self._requests]
        abandoned = [one for one in self._connections if one not in used and not (one.is_idle() or one.is_closed())]
        for connection in abandoned:
            self._connections.remove(connection)
        return abandoned + super()._assign_requests_to_connections()


class _Stream(AnyIOStream):
    async def start_tls(self, *arguments: Any, **named: Any) -> httpcore.AsyncNetworkStream:
        try:
            return await super().start_tls(*arguments, **named)
        except asyncio.CancelledError:  # httpcore would leave the socket open.
            await self.aclose()
            raise


class _Backend(httpcore.AsyncNetworkBackend):
    def __init__(self, dialler: Dialler) -> None:
        self._dialler = dialler

    async def connect_tcp(
        self,
        host: str,
        port: int,
        timeout: float | None = None,  # noqa: ASYNC109 (httpcore names it)
        local_address: str | None = None,
        socket_options: object = None,
    ) -> httpcore.AsyncNetworkStream:
        del local_address, socket_options  # The pool has none.
        assert timeout is not None, "every request has a time limit"
        try:
            with closed_on_error(await self._dialler.connect(host, port, timeout)) as connection:
                return _Stream(await SocketStream.from_socket(connection))
        except (OSError, ValueError) as error:  # anyio raises ValueError if the connection was reset already.
            raise httpcore.ConnectError(error) from error
