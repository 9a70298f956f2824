"""The shard gateway's process. If the shard map is reloaded, requests in progress keep the old map."""

import asyncio
import ipaddress
import os
import signal
import socket
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace
from starlette.types import Receive, Scope, Send
from structlog import get_logger

from raftbook.basics.jobs import Job, Jobs
from raftbook.basics.listening import ListenAddress
from raftbook.cluster.config.checks import check_proxy
from raftbook.cluster.config.cluster import DEFAULT_ADDRESS_REQUESTS_PER_S, SecurityConfig, parse_address
from raftbook.errors import ConfigError
from raftbook.extras.shards.api import api_of_gateway
from raftbook.extras.shards.map_file import GatewayFile, load_gateway_file
from raftbook.extras.shards.service import ShardService
from raftbook.extras.shards.shard_map import Shard, ShardMap
from raftbook.extras.shards.shards import Shards, ShardUpstream
from raftbook.security.client_addresses import is_loopback
from raftbook.security.logs import configure_logs
from raftbook.security.tls import NodeTls, certified_names
from raftbook.serving.process.running import (
    EXIT_DONE,
    load_tls,
    new_event_loop,
    raise_descriptor_limit,
    reload_tls,
    stop_signal,
)
from raftbook.serving.server.entrance import Entrance
from raftbook.serving.server.figures import RequestCounts, ServerFigures
from raftbook.serving.server.origins import AllowedOrigins
from raftbook.serving.server.server import LISTEN_BACKLOG, BoundedServer
from raftbook.serving.service.caller import Rules
from raftbook.serving.service.http_callers import admit
lazy from raftbook.security.certificates import AUTHORITY_SUBJECT


class ShardGateway:
    """The ASGI application of a gateway at `listen_address` (HOST:PORT). `connect` creates a shard's client.

    `requests_per_s` is the rate limit per client address, or 0 for no limit.
    """

    def __init__(
        self,
        file: GatewayFile,
        listen_address: str,
        connect: Callable[[Shard], ShardUpstream] = ShardUpstream.of_shard,
        requests_per_s: int = 0,
        tls: NodeTls | None = None,
    ) -> None:
        self.jobs = Jobs()
        self._tls = tls
        self.server_figures: Callable[[], ServerFigures] = ServerFigures
        """Returns the metrics of the HTTP server that runs this gateway."""
        self._file = file
        self._listen_address = listen_address
        self._connect = connect
        self._requests = RequestCounts()
        self._rules = Rules(requests_per_s)
        self._upstreams: dict[Shard, ShardUpstream] = {}
        """The clients of all shards, past ones too: requests that began with an old map may still use them."""
        self._map = file.shard_map
        self._app = self._application(file.shard_map)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._app(scope, receive, send)

    def take(self, shard_map: ShardMap) -> None:
        """Switches to this shard map. Raises ConfigError, and keeps the old map, if a symbol would change shards."""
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

    def _application(self, shard_map: ShardMap) -> Entrance:
        """Builds the application for this map. Raises CertificateError if a shard's CA cannot be read."""
        upstreams = {}
        for shard in shard_map.shards:
            # A change of symbols needs no new client, only a change of nodes or of the cluster does.
            way = replace(shard, symbols=())
            if way not in self._upstreams:
                self._upstreams[way] = self._connect(way)
            upstreams[shard.name] = self._upstreams[way]
        service = ShardService(Shards(shard_map, upstreams), self._file.limits, self._rules, jobs=self.jobs)
        interface = api_of_gateway(service, self._tls, self._requests.collect, lambda: self.server_figures().collect())
        security = self._file.security
        origins = AllowedOrigins(lambda: [self._listen_address], self._listen_address, security.allowed_origins)
        return Entrance([interface], partial(admit, service), origins, self._requests, security.trusted_proxies)

    async def aclose(self) -> None:
        for upstream in self._upstreams.values():
            await upstream.aclose()


_log = get_logger()

NAME: Final = "gateway"
"""The gateway's name in its log and in its certificate."""


def run(shards_file: str, listen_address: str, *, api_key: str | None = None) -> int:
    """Serve until SIGTERM or SIGINT; returns the exit code of the process. See `load_gateway_file` for `shards_file`.

    The gateway starts even if some shards are down. It serves each shard as soon as that shard is up.

    Raises:
        RaftbookError: it cannot start; the message says why, and what to do.
    """
    file = load_gateway_file(shards_file)
    configure_logs(NAME, os.environ)
    address = checked_address(listen_address, file.security)
    tls = tls_of_gateway(file.security, address[0])
    raise_descriptor_limit()
    with ListenAddress.for_gateway(address).bind() as listener, asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(_serve(file, shards_file, listen_address, listener, tls, api_key))


def checked_address(listen_address: str, security: SecurityConfig) -> tuple[str, int]:
    """Returns (host, port). Raises ConfigError if invalid, or if not loopback and client certificates are optional."""
    address = parse_address(listen_address)
    if not is_loopback(address.host) and not (security.has_tls and security.require_client_certificates):
        raise ConfigError(
            f"--listen {listen_address}: everyone who reaches the gateway acts with its API key, so it "
            "accepts connections from other machines only with client certificates. Add ca_file, "
            "certificate_file, key_file and require_client_certificates = true to [security] in the shard "
            "file, or use --listen 127.0.0.1:8100"
        )
    if not security.require_client_certificates:
        check_proxy(security, "acts with the gateway's API key", "require_client_certificates")
    return address


def tls_of_gateway(security: SecurityConfig, host: str) -> NodeTls | None:
    """Loads the gateway's certificate, and checks that it names `host`, unless that is a wildcard such as 0.0.0.0."""
    return load_tls(security, NAME, [] if _is_every_address(host) else [host])


def _is_every_address(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def make_server(
    file: GatewayFile,
    listen_address: str,
    tls: NodeTls | None,
    connect: Callable[..., ShardUpstream] = ShardUpstream.of_shard,
) -> tuple[BoundedServer, ShardGateway]:
    """Makes the server and the gateway for the shards of `file`. Use them only on the current loop."""
    requests_per_s = file.limits.address_requests_per_s
    if requests_per_s is None:
        is_local = is_loopback(parse_address(listen_address).host)
        requests_per_s = 0 if is_local else DEFAULT_ADDRESS_REQUESTS_PER_S
    gateway = ShardGateway(file, listen_address, connect, requests_per_s, tls)
    context = None if tls is None else tls.for_clients
    server = BoundedServer(
        lambda _: gateway,
        file.limits,
        tls=context,
        jobs=gateway.jobs,
        why_barred=_why_barred,
        proxies=file.security.trusted_proxies,
    )
    gateway.server_figures = server.figures
    return server, gateway


def _why_barred(certificate: Mapping[str, Any]) -> str | None:
    """Returns an error text if a client presents a node's certificate: that node may have left its cluster."""
    names, is_ours = certified_names(certificate), (("commonName", AUTHORITY_SUBJECT),) in certificate["issuer"]
    if is_ours and names and names[0] != NAME:
        return f"its certificate is that of node {names[0]}; create one for it with `raftbook certs client NAME`"
    return None


def reload(gateway: ShardGateway, shards_file: str, tls: NodeTls | None) -> None:
    """Reads the shards and the certificate again. If a file is not valid, the old one stays in use."""
    try:
        shard_map = load_gateway_file(shards_file).shard_map
        gateway.take(shard_map)
    except ConfigError as error:
        _log.error("shards not reloaded", code=error.code, error=str(error))
        gateway.jobs.failed(Job.SHARDS_RELOAD, str(error))
    else:
        gateway.jobs.succeeded(Job.SHARDS_RELOAD)
        _log.info("shards reloaded", shards=shard_map.names)
    if tls is not None:
        reload_tls(tls, gateway.jobs)


async def _serve(
    file: GatewayFile,
    shards_file: str,
    listen_address: str,
    listener: socket.socket,
    tls: NodeTls | None,
    api_key: str | None,
) -> int:
    listener.listen(LISTEN_BACKLOG)
    server, gateway = make_server(file, listen_address, tls, partial(ShardUpstream.of_shard, api_key=api_key))
    stop = stop_signal()
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, reload, gateway, shards_file, tls)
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
