"""The interface /v1 of a node in memory, and its clients."""

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import httpx2
import pytest

from raftbook.serving.process.node_app import NodeApp
from tests.support.keyed_venue import ADMIN, ALICE, BOB, KeyedVenue, config_with_keys, venue_of
from tests.support.memory_node import MemoryNode, make_config
from tests.support.openapi_check import OpenApiCheck
from tests.support.sample_orders import ACME, sell
from tests.support.stream_client import StreamClient, open_stream
from tests.support.stream_market import StreamMarket, open_stream_market

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


_checks: list[OpenApiCheck] = []


async def _openapi_check(client: httpx2.AsyncClient) -> OpenApiCheck:
    """One for all tests, since all nodes describe the same interface."""
    if not _checks:
        _checks.append(OpenApiCheck((await client.get("/openapi.json")).json()))
    return _checks[0]


@asynccontextmanager
async def open_market(service: MemoryNode) -> AsyncIterator[httpx2.AsyncClient]:
    """A client of `service`; the market ACME is open. Every answer must be as OpenAPI says."""
    transport = httpx2.ASGITransport(NodeApp(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        client.event_hooks = {"response": [(await _openapi_check(client)).check]}
        response = await client.post("/v1/instruments", json=ACME)
        assert response.status_code == 200, response.text
        yield client


@pytest.fixture
def limits() -> dict[str, int]:
    """Of `service`. A test gives others as a parameter of this name."""
    return {}


@pytest.fixture
async def service(limits: dict[str, int]) -> MemoryNode:
    return MemoryNode(make_config(**limits))


@pytest.fixture
async def http(service: MemoryNode) -> AsyncIterator[httpx2.AsyncClient]:
    async with open_market(service) as client:
        yield client


@pytest.fixture
async def venue() -> KeyedVenue:
    """A node that requires keys."""
    return await venue_of(config_with_keys())


@pytest.fixture
async def alice(venue: KeyedVenue) -> AsyncIterator[httpx2.AsyncClient]:
    async with venue.client(ALICE) as client:
        yield client


@pytest.fixture
async def bob(venue: KeyedVenue) -> AsyncIterator[httpx2.AsyncClient]:
    async with venue.client(BOB) as client:
        yield client


@pytest.fixture
async def admin(venue: KeyedVenue) -> AsyncIterator[httpx2.AsyncClient]:
    async with venue.client(ADMIN) as client:
        yield client


@pytest.fixture
async def bobs_order(bob: httpx2.AsyncClient) -> dict[str, Any]:
    report = (await bob.post("/v1/orders", json=sell())).json()
    assert report["status"] == "accepted"
    return report


@pytest.fixture
async def market() -> AsyncIterator[StreamMarket]:
    """A node with an open market, behind its server."""
    async with open_stream_market() as market:
        yield market


@pytest.fixture
async def client(market: StreamMarket) -> AsyncIterator[StreamClient]:
    async with open_stream(market.url) as client:
        yield client
