"""An instance's nodes, which fail, hide each other, or trade."""

import asyncio

import pytest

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
    monkeypatch.setattr("raftbook.client.transport.silence._total_sleep_s", lambda: 0.0)


@pytest.fixture
def follower(venue):
    yield (url := list(venue.nodes)[1])
    venue.listeners[url].heal()


def hide_others(venue, *, silently=False):
    """Returns the URL of n1, and a list of the requests that the silent addresses get."""
    public, *inner = venue.listeners
    asked = []

    async def silent(scope, receive, _send):
        asked.append(scope["path"])
        while not (await receive())["type"].endswith(".disconnect"):
            pass

    for url in inner:
        if silently:
            venue.apps[url] = silent
        else:
            venue.listeners[url].cut(refuse=True)
    return public, asked


async def trade(venue, buyer, count):
    """Each trade has its own message of the tape."""
    for _ in range(count):
        number = venue.leader.state.index
        venue.enter(f"bob sell 1 ACME @ 100 id=s{number}", f"{buyer} buy 1 ACME @ 100 id=b{number}")
        await asyncio.sleep(0.01)
