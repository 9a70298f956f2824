"""A proxy's 429 holds up an instance's reads, but none of its commands."""

import asyncio

import pytest

from tests.client.commands import new


async def too_many_requests(scope, _, send):
    kind = "http" if scope["type"] == "http" else "websocket.http"
    await send({"type": f"{kind}.response.start", "status": 429, "headers": [(b"retry-after", b"5")]})
    await send({"type": f"{kind}.response.body", "body": b"slow down"})


@pytest.mark.parametrize("way", ["http", "session", "new client"])
async def test_the_first_command_does_not_wait_for_the_retry_after_of_a_proxy(venue, way):
    instance, loop, apps = await venue.instance(), asyncio.get_running_loop(), dict(venue.apps)
    async with instance.client.session() as session:
        venue.apps.update(dict.fromkeys(apps, too_many_requests))
        loop.call_later(0.5, venue.apps.update, apps)
        began_at = loop.time()
        sender = {"http": instance.client, "session": session}.get(way) or await venue.client(instance.url)
        report = await sender.submit(new("a1"))
    assert report["status"] == "accepted"
    assert loop.time() - began_at < 0.9
