import asyncio
import threading

import pytest

import raftbook
from raftbook.client import RaftbookClient
from tests.client.two_nodes import PATIENCE_S, two_nodes
from tests.support.sample_orders import ACME


@pytest.fixture
async def nodes():
    async with two_nodes() as nodes:
        async with RaftbookClient(nodes.second) as client:
            await client.add_instrument(ACME)
        yield nodes


@pytest.fixture
async def client(nodes):
    """Begins at the first of two nodes, and is told of no other one."""
    async with RaftbookClient(nodes.first) as client:
        yield client


@pytest.fixture
async def without_loop_errors():
    """No callback or task may fail unnoticed. The loop would only print that."""
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    yield
    assert not errors


@pytest.fixture(scope="module")
def served():
    """Two nodes in a thread of their own."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    context = two_nodes()
    nodes = asyncio.run_coroutine_threadsafe(context.__aenter__(), loop).result(PATIENCE_S)
    with raftbook.connect(nodes.first) as client:
        client.add_instrument(ACME)
    yield nodes
    asyncio.run_coroutine_threadsafe(context.__aexit__(None, None, None), loop).result(PATIENCE_S)
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()
