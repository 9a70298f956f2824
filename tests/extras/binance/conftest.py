"""A node with a market that has money, and a client of its API for Binance's clients."""

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import httpx2
import msgspec
import pytest

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.formats.json import command_from_json, dumps
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.extras.binance.signing import Trader
from tests.support.keyed_venue import KEYS
from tests.support.memory_node import MemoryNode, make_config
from tests.support.money import MONEY
from tests.support.server import with_binance

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path


@asynccontextmanager
async def open_market(service: MemoryNode, level: int = NEWEST_LEVEL) -> AsyncIterator[httpx2.AsyncClient]:
    """A client of the node. In SPOT, alice has money to buy from bob."""
    transport = httpx2.ASGITransport(with_binance(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        for commands in ([{"op": "raise_level", "level": level}], MONEY[1:]):  # The others need the level.
            reports = (await client.post("/v1/commands", json=[*commands])).json()
            assert {report["status"] for report in reports} == {"accepted"}, reports
        yield client


@pytest.fixture
async def service() -> MemoryNode:
    return MemoryNode()


@pytest.fixture
async def node(service: MemoryNode) -> AsyncIterator[httpx2.AsyncClient]:
    async with open_market(service) as client:
        yield client


@pytest.fixture
async def keyed_service(tmp_path: Path) -> MemoryNode:
    """A node that requires keys, with the same market."""
    master_file = tmp_path / "hmac.key"
    master_file.write_text("m" * 32)
    master_file.chmod(0o600)
    security = SecurityConfig(require_keys=True, hmac_master_file=str(master_file))
    service = MemoryNode(msgspec.structs.replace(make_config(), security=security))
    for command in (*(command_from_json(dumps(document)) for document in MONEY), *KEYS):
        service.execute(command)
    return service


@pytest.fixture
async def alice(node: httpx2.AsyncClient, service: MemoryNode) -> Trader:
    """She has 1,000 USD."""
    return Trader(node, service, "alice")


@pytest.fixture
async def bob(node: httpx2.AsyncClient, service: MemoryNode) -> Trader:
    """He has 10 COIN."""
    return Trader(node, service, "bob")
