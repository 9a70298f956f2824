"""The gateway's ASGI application. Its shard map may change while it runs: what has begun goes on with the old one."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import signal
import socket
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Final

from msgspec.structs import replace
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.types import Receive, Scope, Send
from structlog import get_logger

from raftbook.config.cluster import DEFAULT_ADDRESS_REQUESTS_PER_S, SecurityConfig, is_loopback, parse_address
from raftbook.desk.access import RequestLimit, address_of
from raftbook.desk.caller import EVERYBODY
from raftbook.doors.v1.door import assemble
from raftbook.doors.v1.http.endpoint import routes_of
from raftbook.doors.v1.http.metrics import MetricsHandlers, RequestCounts, ServerFigures, stream_connections
from raftbook.doors.v1.shards.endpoints import ShardHandlers
from raftbook.errors import ConfigError
from raftbook.listening import ListenAddress
from raftbook.logs import configure_logs
from raftbook.process.node import EXIT_DONE, new_event_loop, raise_descriptor_limit
from raftbook.security.signing import LOG_TIME_HEADER
from raftbook.security.tls import NodeTls
from raftbook.server.middleware import AnswerHeaders
from raftbook.server.origins import AllowedOrigins
from raftbook.server.server import LISTEN_BACKLOG, BoundedServer
from raftbook.sharding.desk import ShardStream
from raftbook.sharding.map_file import GatewayFile, load_gateway_file
from raftbook.sharding.shard_map import Shard, ShardMap
from raftbook.sharding.shards import Shards, Upstream


class ShardGateway:
    """It listens on `listen_address` (HOST:PORT). `connect` makes the way to a shard.

    `requests_per_s` is the limit of one address, 0 without limit.
    """

    def __init__(
        self,
        file: GatewayFile,
        listen_address: str,
        connect: Callable[[Shard], Upstream] = Upstream,
        requests_per_s: int = 0,
    ) -> None:
        self.server_figures: Callable[[], ServerFigures] = ServerFigures
        """Of the server that it runs in."""
        self._file = file
        self._listen_address = listen_address
        self._connect = connect
        self._requests = RequestCounts()
        self._of_addresses = RequestLimit("address", requests_per_s)
        self._upstreams: dict[Shard, Upstream] = {}
        """The clients of all shards, past ones too: requests that began with an old map may still use them."""
        self._map = file.shard_map
        self._app = self._application(file.shard_map)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        EVERYBODY.keep_in(scope)
        await self._app(scope, receive, send)

    def take(self, shard_map: ShardMap) -> None:
        """Uses this map from now on. Raises ConfigError, and keeps the old map, if a symbol would move."""
        for shard in self._map.shards:
            for symbol in shard.symbols:
                place = next((other.name for other in shard_map.shards if symbol in other.symbols), shard.name)
                if place != shard.name:
                    raise ConfigError(
                        f"{symbol} cannot move from {shard.name} to {place}, because its orders are in the "
                        f"log of {shard.name}; put it back"
                    )
        self._app = self._application(shard_map)
        self._map = shard_map

    def _application(self, shard_map: ShardMap) -> Starlette:
        """CertificateError where a shard's CA cannot be read."""
        upstreams = {}
        for shard in shard_map.shards:
            # A change of symbols needs no new client, only a change of nodes does.
            way = replace(shard, symbols=())
            if way not in self._upstreams:
                self._upstreams[way] = self._connect(way)
            upstreams[shard.name] = self._upstreams[way]
        shards = Shards(shard_map, upstreams)
        stream = ShardStream(shards, self._file.limits)
        metrics = MetricsHandlers(
            self._requests.collect,
            lambda: self.server_figures().collect(),
            lambda: [stream_connections(stream.connections)],
        )

        def tell_log_time(_: Scope) -> dict[str, str]:
            """The latest of all shards, so that no shard takes a command for late that was sent in time."""
            return {LOG_TIME_HEADER: str(max(upstream.client.log_time_now for upstream in upstreams.values()))}

        security = self._file.security
        own_addresses = [self._listen_address]
        return assemble(
            [*ShardHandlers(shards, self._file.limits).routes(), *routes_of(metrics), *stream.http_routes()],
            stream,
            self._requests,
            security,
            [Middleware(AnswerHeaders, tell_log_time)],
            AllowedOrigins(lambda: own_addresses, self._listen_address, security.allowed_origins),
            lambda scope: self._of_addresses.take(address_of(scope)),
        )

    async def aclose(self) -> None:
        for upstream in self._upstreams.values():
            await upstream.aclose()


_log = get_logger()

NAME: Final = "gateway"
"""Of the process in its log, and in its certificate."""


def run(shards_file: str, listen_address: str, *, api_key: str | None = None) -> int:
    """Serve until SIGTERM or SIGINT; returns the exit code of the process. See `load_gateway_file` for `shards_file`.

    It starts also while shards are down: the others are served, and these when they come.

    Raises:
        RaftbookError: it cannot start; the message says why, and what to do.
    """
    file = load_gateway_file(shards_file)
    configure_logs(NAME, os.environ)
    address = checked_address(listen_address, file.security)
    tls = load_tls(file.security, address[0])
    raise_descriptor_limit()
    with ListenAddress.for_gateway(address).bind() as listener, asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(_serve(file, shards_file, listen_address, listener, tls, api_key))


def checked_address(listen_address: str, security: SecurityConfig) -> tuple[str, int]:
    """(host, port). ConfigError where it is none, or where others than those it is for could use the gateway there."""
    address = parse_address(listen_address)
    if not is_loopback(address.host) and not (security.has_tls and security.require_client_certificates):
        raise ConfigError(
            f"--listen {listen_address}: everyone who reaches the gateway acts with its API key, so it "
            "accepts connections from other machines only with client certificates. Add ca_file, "
            "certificate_file, key_file and require_client_certificates = true to [security] in the shard "
            "file, or use --listen 127.0.0.1:8100"
        )
    return address


def load_tls(security: SecurityConfig, host: str) -> NodeTls | None:
    """None without TLS. CertificateError where a file is missing or unfit: it is one of a node that is called NAME."""
    files = security.tls_files(NAME)
    if files is None:
        return None
    return NodeTls.load(
        files,
        NAME,
        # On all addresses of the machine (0.0.0.0) clients use one of its names, and find out whether it is there.
        hosts=[] if _is_every_address(host) else [host],
        require_client_certificates=security.require_client_certificates,
        now=datetime.now(UTC),
    )


def _is_every_address(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def make_server(
    file: GatewayFile, listen_address: str, tls: NodeTls | None, connect: Callable[..., Upstream] = Upstream
) -> tuple[BoundedServer, ShardGateway]:
    """What serves the shards of `file`; to be used on the loop on which it is made."""
    requests_per_s = file.limits.address_requests_per_s
    if requests_per_s is None:
        is_local = is_loopback(parse_address(listen_address).host)
        requests_per_s = 0 if is_local else DEFAULT_ADDRESS_REQUESTS_PER_S
    gateway = ShardGateway(file, listen_address, connect, requests_per_s)
    server = BoundedServer(lambda _: gateway, file.limits, tls=None if tls is None else tls.for_clients)
    gateway.server_figures = server.figures
    return server, gateway


def reload(gateway: ShardGateway, shards_file: str, tls: NodeTls | None) -> None:
    """Reads the shards and the certificate again. If a file is not valid, the old one stays in use."""
    try:
        shard_map = load_gateway_file(shards_file).shard_map
        gateway.take(shard_map)
    except ConfigError as error:
        _log.error("shards not reloaded", code=error.code, error=str(error))
    else:
        _log.info("shards reloaded", shards=shard_map.names)
    if tls is not None:
        try:
            tls.reload(now=datetime.now(UTC))
        except ConfigError as error:
            _log.error("certificates not reloaded", code=error.code, error=str(error))
        else:
            _log.info("certificates reloaded", expires=f"{tls.expires_at:%Y-%m-%d}")


async def _serve(
    file: GatewayFile,
    shards_file: str,
    listen_address: str,
    listener: socket.socket,
    tls: NodeTls | None,
    api_key: str | None,
) -> int:
    listener.listen(LISTEN_BACKLOG)
    server, gateway = make_server(file, listen_address, tls, partial(Upstream, api_key=api_key))
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for stop_signal in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(stop_signal, stop.set)
    loop.add_signal_handler(signal.SIGHUP, reload, gateway, shards_file, tls)
    serving = asyncio.create_task(server.serve(sockets=[listener]), name="http")
    _log.info("gateway started", shards=file.shard_map.names, listen_address=listen_address, tls=tls is not None)
    stopping = asyncio.create_task(stop.wait(), name="stop")
    await asyncio.wait((serving, stopping), return_when=asyncio.FIRST_COMPLETED)
    _log.info("gateway drains")
    stopping.cancel()
    server.should_exit = True
    await serving
    await gateway.aclose()
    _log.info("gateway stopped")
    return EXIT_DONE
