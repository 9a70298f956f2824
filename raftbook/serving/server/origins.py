"""Allows calls only from the web pages that the cluster itself serves.

A browser lets any page send requests to any address, including 127.0.0.1. It only hides the answer from the page,
unless the server allows the page's origin (CORS). For WebSockets it does not even do that. So a node refuses requests
from foreign pages before it does anything. Programs other than browsers send no Origin and are not affected.

If a foreign host name resolves to 127.0.0.1, a page from that host looks like the node's own (DNS rebinding). So a node
on loopback also checks the Host header, which no page can set, and answers only to its own names. With TLS this is not
needed, since the certificate proves the name.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Final
from urllib.parse import urlsplit

from starlette.datastructures import MutableHeaders
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from raftbook.errors import ProblemError
from raftbook.security.client_addresses import is_loopback
from raftbook.security.signing import CLUSTER_ID_HEADER, KEY_HEADER, NONCE_HEADER, SIGNATURE_HEADER, TIMESTAMP_HEADER
from raftbook.serving.server.conversation import is_handshake
from raftbook.serving.server.formats.headers import header_of
from raftbook.serving.server.formats.problems import problem_response

_LOOPBACK_HOSTS: Final = ("127.0.0.1", "localhost", "[::1]")
_READING_METHODS: Final = frozenset({"GET", "HEAD"})

_PREFLIGHT_HEADERS: Final = {
    "Access-Control-Allow-Methods": "GET, HEAD, POST, PATCH, DELETE",
    "Access-Control-Allow-Headers": (
        f"Authorization, Content-Type, {KEY_HEADER}, {TIMESTAMP_HEADER}, {NONCE_HEADER}, {SIGNATURE_HEADER}, "
        f"{CLUSTER_ID_HEADER}, Idempotency-Key, X-Request-Id"
    ),
    "Access-Control-Max-Age": "600",
    "Vary": "Origin",
}
_FORWARDED: Final = frozenset(
    (b"forwarded", b"x-forwarded-for", b"x-forwarded-host", b"x-forwarded-proto", b"x-real-ip")
)
_UNKNOWN_PROXY: Final = (
    "this request came through a proxy, but the node requires no keys, so each visitor would be an administrator; set "
    "require_keys = true in [security], or proxy_has_login = true if the proxy lets only administrators in"
)


class AllowedOrigins:
    """The origins of a cluster's pages. `api_addresses` returns the current addresses (HOST:PORT) of its nodes.

    `allowed_origins` are the origins of reverse proxies. They are accepted whatever the request's scheme and Host,
    since a proxy may change both. With `refuses_proxies`, a request that a proxy has marked as forwarded is refused.
    """

    FOREIGN_HOST = (
        "this node listens on a loopback address and does not answer to the host name {!a}; use localhost, 127.0.0.1, "
        "[::1], or the api_address in the configuration. If that is the name of your reverse proxy, add its origin to "
        "allowed_origins in [security]"
    )
    FOREIGN_ORIGIN = (
        "a web page from {!a} may not call this node; only pages served by nodes of its cluster may. Open the page at "
        "the api_address of a node as it is in the configuration. If your own reverse proxy serves the page, add its "
        "origin to allowed_origins in [security]"
    )

    def __init__(
        self,
        api_addresses: Callable[[], Sequence[str]],
        own_address: str,
        allowed_origins: Sequence[str] = (),
        *,
        refuses_proxies: bool = False,
    ) -> None:
        self.refuses_proxies = refuses_proxies
        self._api_addresses = api_addresses
        self._behind_proxies = frozenset(allowed_origins)
        self._on_loopback = is_loopback(_host_of(own_address))
        self._proxied_hosts = [_host_of(origin.partition("://")[2]) for origin in allowed_origins]

    def is_known_host(self, host: str) -> bool:
        """Whether `host` (HOST or HOST:PORT) is a name of this node. The port may differ, as for a tunnel."""
        if not self._on_loopback or _is_loopback_address(host):
            return True
        name = _host_of(host)
        return name != "" and name in (*self._proxied_hosts, *map(_host_of, self._api_addresses()))

    def allows(self, origin: str, scheme: str, host: str) -> bool:
        """Whether a page of `origin` may call. `scheme` (http, https) and `host` (HOST:PORT) are the request's."""
        if origin in self._behind_proxies:
            return True
        if not origin.startswith(f"{scheme}://"):
            return False
        if origin.removeprefix(f"{scheme}://") in _names_of(tuple(self._api_addresses())):
            return True
        name = _host_of(host)
        is_own_page = origin == f"{scheme}://{host}" and name != ""
        return is_own_page and (not self._on_loopback or is_loopback(name))


class InstanceOrigins(AllowedOrigins):
    """Allows calls from an instance's own web page, and from the origins in `pages`.

    Unlike in the base class, the host names of these origins are not accepted in a request's Host header.
    """

    FOREIGN_HOST = "an instance does not answer to the host name {!a}; use localhost, 127.0.0.1 or [::1]"
    FOREIGN_ORIGIN = (
        "a web page from {!a} may not call this instance; if the page is yours, give its origin to --allow-origin of "
        "`raftbook instance start`, or to allowed_origins of raftbook.Instance"
    )

    def __init__(self, address: str, pages: Sequence[str]) -> None:
        super().__init__(lambda: [address], address, pages)
        self._proxied_hosts = []


@dataclass
class OnlyOwnPages:
    """ASGI middleware that lets only the cluster's pages read answers. Other pages get 403, except for a plain GET.

    If the node listens on loopback without TLS, a request for an unknown host name gets 403 too. `refuse` builds these
    responses.
    """

    app: ASGIApp
    origins: AllowedOrigins
    refuse: Callable[[ProblemError], ASGIApp] = problem_response

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        host, origin = header_of(scope, b"host"), header_of(scope, b"origin")
        app = self.app
        # Check the host only without TLS. With TLS, the browser has compared it with the certificate.
        if host is not None and scope["scheme"] == "http" and not self.origins.is_known_host(host):
            app = self.refuse(ProblemError(403, "foreign_host", self.origins.FOREIGN_HOST.format(host[:100])))
        elif self.origins.refuses_proxies and any(name in _FORWARDED for name, _ in scope["headers"]):
            app = self.refuse(ProblemError(403, "foreign_host", _UNKNOWN_PROXY))
        elif origin is None:
            pass
        elif self.origins.allows(origin, scope["scheme"], host or ""):
            if scope["method"] == "OPTIONS" and header_of(scope, b"access-control-request-method") is not None:
                allowed = {"Access-Control-Allow-Origin": origin, **_PREFLIGHT_HEADERS}
                app = Response(status_code=204, headers=allowed)
            else:
                send = partial(_send_readable, origin, send)
        elif scope["method"] not in _READING_METHODS or is_handshake(scope):
            app = self.refuse(ProblemError(403, "foreign_origin", self.origins.FOREIGN_ORIGIN.format(origin[:100])))
        return app(scope, receive, send)


def _send_readable(origin: str, send: Send, message: Message) -> Awaitable[None]:
    if message["type"] == "http.response.start":
        answer = MutableHeaders(scope=message)
        answer["Access-Control-Allow-Origin"] = origin
        answer["Access-Control-Expose-Headers"] = "*"
        answer.add_vary_header("Origin")
    return send(message)


@lru_cache(maxsize=8)
def _is_loopback_address(address: str) -> bool:
    """Whether HOST or HOST:PORT is on loopback. It is cached, since each request needs it and parsing is slow."""
    return is_loopback(_host_of(address))


@lru_cache(maxsize=8)
def _names_of(addresses: tuple[str, ...]) -> frozenset[str]:
    """Returns the addresses, plus the other spellings of each loopback address, such as localhost:PORT."""
    ports = [address.rpartition(":")[2] for address in addresses if is_loopback(_host_of(address))]
    return frozenset([*addresses, *(f"{name}:{port}" for name in _LOOPBACK_HOSTS for port in ports)])


def _host_of(address: str) -> str:
    """Returns the host in HOST or HOST:PORT, or "" if the address is invalid."""
    try:
        return urlsplit(f"//{address}").hostname or ""
    except ValueError:
        return ""
