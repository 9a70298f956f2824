"""A trader with a key goes on when a node fails, in every way of sending, directly or through an instance."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from raftbook.errors import OutcomeUnknownError, UnreachableError
from tests.client.commands import new

CANCEL_ALL = {"op": "cancel_all", "account": "alice"}
FAULTS = {
    "killed": lambda venue, url: venue.listeners[url].cut(refuse=True),
    "hangs": lambda venue, url: venue.listeners[url].hang(),
    "cut off": lambda venue, url: venue.nodes[url].lose_majority(),
}


@pytest.fixture(autouse=True)
async def time_limits_pass(monkeypatch):
    """Clients count log time by the clock of the virtual loop."""
    clock = asyncio.get_running_loop().time
    monkeypatch.setattr("time.clock_gettime_ns", lambda _: int(clock() * 1e9))


@pytest.fixture
def follower(venue):
    yield (url := list(venue.nodes)[1])
    venue.listeners[url].heal()


@pytest.fixture(params=["directly", "through an instance"])
async def client(request, venue, follower):
    """Its commands go to the follower."""
    return await venue.client(follower) if request.param == "directly" else (await venue.instance(url=follower)).client


async def sending(way, client, stack):
    """Returns a function that sends one command in this way, and returns its report."""

    async def pipeline(command):
        ((_, report),) = [one async for one in client.pipeline([command])]
        return report

    async def submit_once(command):
        return (await client.submit_once([command], wait_s=6, busy_timeout_s=10))[0]

    if way == "session":
        return (await stack.enter_async_context(client.session())).submit
    return {"submit": client.submit, "pipeline": pipeline, "submit_once": submit_once}[way]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["submit", "session", "pipeline", "submit_once"])
async def test_the_second_call_at_the_latest_is_answered(venue, follower, client, stack, way, fault):
    send = await sending(way, client, stack)
    await send(new("a1"))
    FAULTS[fault](venue, follower)

    with suppress(OutcomeUnknownError, UnreachableError):
        await send(CANCEL_ALL)

    assert (await send(CANCEL_ALL))["status"] == "accepted"


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["submit", "session"])
async def test_an_order_is_accepted_at_the_first_call(venue, follower, client, stack, way, fault):
    send = await sending(way, client, stack)
    await send(new("a1"))
    FAULTS[fault](venue, follower)

    report = await send(new("a2"))

    assert (report["status"], "duplicate" in report) == ("accepted", False)


async def test_a_session_keeps_its_reports_while_the_whole_venue_pauses(venue, client):
    venue.enter("bob sell 5 ACME @ 100 id=ask")
    async with client.session() as session:
        await session.submit(new("rests", price="90"))
        for listener in venue.listeners.values():
            listener.hang()
            asyncio.get_running_loop().call_later(4.3, listener.heal)
        bought, canceled = await asyncio.gather(
            session.send(new("takes")), session.send({"op": "cancel", "account": "alice", "client_order_id": "rests"})
        )

    assert "trade" in [event["event"] for event in bought["events"]]
    assert canceled["status"] == "accepted"
