"""Connects through a company's HTTP proxy, with CONNECT (RFC 9110, section 9.3.6).

The tunnel carries HTTP and WebSockets alike. TLS runs inside it, and the proxy looks up the node's name.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
from typing import Final
from urllib.request import getproxies_environment, proxy_bypass

import httpx

from raftbook.basics.dialling import DialError, Dialler, closed_on_error
from raftbook.client.transport.nodes import checked_urls_of
from raftbook.errors import ConfigError
from raftbook.security.client_addresses import is_loopback

VARIABLE: Final = "RAFTBOOK_PROXY"
_MAX_HEAD_BYTES: Final = 65_536
_HEAD: Final = re.compile(rb"HTTP/1\.[01] ([2-5][0-9][0-9]).*?\n\r?\n", re.DOTALL)
_LOGIN: Final = "as USER:PASSWORD@ before the proxy's host"  # Error messages would hide it in a whole URL.
_ADVICE: Final = {
    401: f"give a valid login, {_LOGIN}",  # Tinyproxy answers a wrong password with 401.
    403: "ask its administrator to allow this host and port",
    407: f"give a valid login, {_LOGIN}",
}


def dialler_of(proxy: str | None, lookup_timeout_s: float) -> Dialler:
    """Returns a client's dialler. None means the proxy in RAFTBOOK_PROXY, and "" no proxy. Raises ConfigError."""
    text = os.environ.get(VARIABLE, "") if proxy is None else proxy
    if text == "":
        return _Direct(lookup_timeout_s)
    try:
        ((url, login),) = checked_urls_of([text]).items()
        address = httpx.URL(url)
    except (ConfigError, ValueError):
        address = None
    if address is None or address.scheme != "http" or address.path != "/" or not 0 < (address.port or 80) < 1 << 16:
        raise ConfigError(  # Do not quote the URL, which may hold a password.
            f"{VARIABLE if proxy is None else 'proxy'}: expected the URL of one HTTP proxy, such as "
            f"http://proxy.example.com:3128; write a login percent-encoded, {_LOGIN}"
        )
    # Reach loopback addresses directly, unless the caller passed a proxy that is on loopback itself. So the user's own
    # instance and sandbox still work with the variable set.
    return _Tunnels(address, login, lookup_timeout_s, takes_loopback=proxy is not None and is_loopback(address.host))


class _Direct(Dialler):
    """Connects without a proxy. Its errors name the option if other programs on this machine use a proxy."""

    async def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        try:
            return await super().connect(host, port, timeout_s)
        except DialError as error:
            if getproxies_environment().keys() & {"http", "https", "all"} and not proxy_bypass(host):
                advice = f"raftbook ignores HTTPS_PROXY, so name your proxy in {VARIABLE}, --proxy or proxy="
                raise DialError(f"{error}: {advice}") from error
            raise


class _Tunnels(Dialler):
    """Connects through `proxy`. Without `takes_loopback`, it reaches this machine's own addresses directly."""

    def __init__(self, proxy: httpx.URL, login: str | None, lookup_timeout_s: float, *, takes_loopback: bool) -> None:
        super().__init__(lookup_timeout_s)
        self._proxy = proxy
        self._login = "" if login is None else f"Proxy-Authorization: {login}\r\n"
        self._takes_loopback = takes_loopback

    async def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        if is_loopback(host) and not self._takes_loopback:
            return await super().connect(host, port, timeout_s)
        target = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        try:
            connection = await super().connect(self._proxy.raw_host.decode(), self._proxy.port or 80, timeout_s)
            with closed_on_error(connection):
                async with asyncio.timeout(timeout_s):
                    await self._open_tunnel(connection, target)
                return connection
        except OSError as error:
            reason = f"no tunnel within {timeout_s:g} s" if isinstance(error, TimeoutError) else error
            raise DialError(f"proxy {self._proxy}: {reason}") from error

    async def _open_tunnel(self, connection: socket.socket, target: str) -> None:
        loop, received = asyncio.get_running_loop(), b""
        request = f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{self._login}\r\n"
        await loop.sock_sendall(connection, request.encode())
        # Read the proxy's response head. Bytes after it can be dropped: a node sends nothing of use before the client
        # has spoken.
        while (head := _HEAD.search(received)) is None:
            received += (more := await loop.sock_recv(connection, _MAX_HEAD_BYTES))
            if not more or len(received) > _MAX_HEAD_BYTES:
                raise DialError("it does not answer as an HTTP proxy")
        if (status := int(head[1])) >= 300:
            advice = _ADVICE.get(status, "check that it is a proxy, and that it can reach the node")
            raise DialError(f"it refused the tunnel with status {status}, so {advice}")
