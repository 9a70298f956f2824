"""A node that requires keys and TLS, and clients that are let in or refused."""

import asyncio
import ssl
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import msgspec

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.formats.json import command_from_fields
from raftbook.security.signing import format_key
from raftbook.security.tls import NodeTls
from raftbook.serving.process.node_app import server_of
from raftbook.vocabulary.types import Role
from tests.client.two_nodes import PATIENCE_S
from tests.support.api_keys import creation_of, key_of
from tests.support.certificates import files_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME
from tests.support.server import free_listener

READER = key_of(Role.READ, "reader01")
ALICE = key_of(Role.TRADE, "alice001")
STRANGER = key_of(Role.TRADE, "stranger1")


@asynccontextmanager
async def locked_node(*, tls=None, require_client_certificates=False):
    """A node that requires keys; (URL, service)."""
    listener = free_listener()
    host, port = listener.getsockname()
    config = msgspec.structs.replace(make_config(f"{host}:{port}"), security=SecurityConfig(require_keys=True))
    service = MemoryNode(config)
    keys = [creation_of(READER, "*"), creation_of(ALICE, "alice")]
    await service.submissions.submit([command_from_fields("add_instrument", ACME), *keys], wait_s=1)
    server = server_of(service, tls=tls)
    serving = asyncio.create_task(server.serve(sockets=[listener]))
    try:
        async with asyncio.timeout(PATIENCE_S):
            while not server.started:  # noqa: ASYNC110 (the server tells nobody)
                await asyncio.sleep(0.002)
        yield f"http{'' if tls is None else 's'}://{host}:{port}", service
    finally:
        server.should_exit = True
        await serving


async def first_of(feed):
    async with asyncio.timeout(PATIENCE_S), feed:
        return await anext(feed)


def node_tls(certificates, **options):
    tls = NodeTls.load(files_of(certificates, "n1"), "n1", hosts=["127.0.0.1"], now=datetime.now(UTC), **options)
    return tls.for_clients


def context_of(folder, certificate, *, wants_certificates=False):
    """What a node serves with. It starts with none of these faults, but they may come about while it runs."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / f"{certificate}.pem", folder / f"{certificate}.key")
    context.load_verify_locations(folder / "ours/ca.pem")
    if wants_certificates:
        context.verify_mode = ssl.CERT_REQUIRED
    return context


ORDER = {"op": "new", "symbol": "ACME", "side": "buy", "price": "1", "quantity": "1"}
KEY = format_key(ALICE)
