"""Behind a proxy, a client tries the nodes' own addresses rarely, but does not forget them."""

import asyncio

import pytest

from raftbook.client.policy import nodes
from tests.client.commands import new
from tests.instance.conftest import stack, venue  # noqa: F401 (fixtures)
from tests.support.instance.nodes import hide_others
from tests.support.server import free_listener, serve, url_of

pytestmark = pytest.mark.wide


@pytest.fixture
async def behind_proxy(venue, stack):  # noqa: F811 (fixtures)
    """A client whose only URL is a further address of n1, the listener there, and the requests to hidden addresses."""
    apps, proxy = dict(venue.apps), free_listener()
    own, asked = hide_others(venue, silently=True)
    venue.apps[own] = venue.apps[next(url for url in apps if url != own)]
    await stack.enter_async_context(serve(apps[own], proxy))
    client = await venue.client(url_of(proxy))
    await client.voters()  # This tries every address.
    await asyncio.sleep(6)
    asked.clear()
    return client, proxy, asked, lambda: venue.apps.update(apps)


async def lose_connection(session, name):
    session._driver.connection.stream.abort()
    assert (await session.submit(new(name)))["status"] == "accepted"


async def test_a_client_returns_to_its_proxy_without_trying_the_hidden_addresses(behind_proxy, monkeypatch):
    client, proxy, asked, _ = behind_proxy
    async with client.session() as session:
        for number in range(3):
            await lose_connection(session, f"a{number}")
        assert (session.url, asked) == (url_of(proxy), [])

        monkeypatch.setattr(nodes, "HIDDEN_S", 1)
        await lose_connection(session, "later")
        assert asked


async def test_a_client_gets_around_a_dead_proxy_at_once_if_the_nodes_have_become_reachable(behind_proxy):
    client, proxy, _, unhide = behind_proxy
    url = url_of(proxy)
    unhide()
    proxy.cut(refuse=True)
    assert (await asyncio.wait_for(client.submit(new("a1")), 1))["status"] == "accepted"
    assert client.url != url
