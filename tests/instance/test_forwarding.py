"""An instance says when it cannot forward, and its books show the orders that it has forwarded."""

import asyncio

import pytest
from structlog.testing import capture_logs

from raftbook.client.policy.nodes import unreachable
from raftbook.errors import NoNodeError, UnreachableError
from tests.client.commands import new
from tests.instance.conftest import refusal

CANNOT, AGAIN = "cannot forward to the venue", "forwarding to the venue again"


def events_of(logs):
    return [line["event"] for line in logs if "forward" in line["event"]]


@pytest.mark.wide
async def test_the_start_and_the_end_of_an_outage_are_each_logged_once(venue):
    instance = await venue.instance()
    with capture_logs() as logs:
        for listener in venue.listeners.values():
            listener.cut(refuse=True)
        await refusal(instance.client.balances(account="alice"))
        await asyncio.sleep(12)
        assert f"{CANNOT}: no node answers at" in (await instance.status())["problem"]

        for listener in venue.listeners.values():
            listener.heal()
        await asyncio.sleep(8)

    assert events_of(logs) == [CANNOT, AGAIN]
    assert (await instance.status())["problem"] is None


@pytest.mark.wide
async def test_a_failure_to_forward_orders_appears_in_the_instance_status(venue, monkeypatch):
    """The tape's connection stands, but the instance can open no further WebSocket."""
    instance = await venue.instance()
    upstream = instance.auditor.tape_reader._client._connection.http

    async def refuse(url, *_):
        raise unreachable({url: "blocked"})

    with capture_logs() as logs:
        for number in range(2):
            stream = await instance.client._connection.streams().open()
            with monkeypatch.context() as patch:
                patch.setattr(upstream, "stream_headers", refuse)
                await stream.send(new(f"a{number}"))
                await asyncio.sleep(3)
                await stream.close()
                status = await instance.status()
            assert (status["status"], "(blocked)" in status["problem"]) == ("confirmed", True)
            await asyncio.sleep(2)
            assert (await instance.status())["problem"] is None

    assert events_of(logs) == [CANNOT, AGAIN]


async def order_in(way, client):
    order = new("mine")
    if way == "session":
        async with client.session() as session:
            return await session.submit(order)
    if way == "pipeline":
        return [report async for _, report in client.pipeline([order])][-1]
    if way == "submit_once":
        return (await client.submit_once([order], wait_s=5))[0]
    if way == "pending":
        (pending,) = await client.submit_once([order])
        path = f"/v1/submissions/{pending['origin']}/{pending['origin_sequence']}"
        return (await client.get(path, {"wait_s": "5"}, wait_s=5)).document
    return await client.submit(order)


@pytest.mark.wide
@pytest.mark.parametrize("way", ["submit", "session", "pipeline", "submit_once"])
@pytest.mark.parametrize("earlier", [0, 2])  # Further commands use the WebSocket.
async def test_an_order_for_a_dead_venue_raises_unreachable_error_and_never_runs(venue, way, earlier):
    client = (await venue.instance()).client
    for _ in range(earlier):
        await client.cancel_all(account="alice")
    for listener in venue.listeners.values():
        listener.cut(refuse=True)
    await asyncio.sleep(1)
    with pytest.raises(UnreachableError if way == "session" else NoNodeError) as raised:
        await order_in(way, client)
    for listener in venue.listeners.values():
        listener.heal()
    await asyncio.sleep(3)
    assert (raised.value.code, await client.orders(account="alice")) == ("unreachable", [])


@pytest.fixture
async def late_tape(venue):
    """An instance that does not read its tape, and the transport of that tape."""
    instance = await venue.instance()
    await instance.client.book("ACME")
    (stream,) = instance.auditor.tape_reader._client._connection.http.streams
    stream._websocket.transport.pause_reading()
    yield instance, stream._websocket.transport
    stream._websocket.transport.resume_reading()


@pytest.mark.wide
@pytest.mark.parametrize("way", ["submit", "session", "pipeline", "submit_once", "pending"])
async def test_a_book_read_at_an_instance_includes_the_order_just_forwarded(venue, late_tape, way):
    instance, tape = late_tape
    venue.leader.cluster_nodes.delay_s = 0.01
    report = await order_in(way, instance.client)
    assert report["status"] == "accepted"
    assert instance.auditor.tape_reader.feed.index < report["log_index"]
    asyncio.get_running_loop().call_later(0.5, tape.resume_reading)

    assert len((await instance.client.book("ACME"))["bids"]) == 1


@pytest.mark.wide
async def test_a_book_read_stops_waiting_for_a_forwarded_order_if_the_tape_is_late(late_tape):
    client = late_tape[0].client
    await client.submit(new("mine"))

    assert (await asyncio.wait_for(client.book("ACME"), 1.1))["bids"] == []
    assert (await asyncio.wait_for(client.book("ACME"), 0.1))["bids"] == []


@pytest.mark.wide
async def test_a_book_read_is_not_delayed_by_an_earlier_command_that_changed_no_book(venue):
    client = (await venue.instance()).client
    for _ in range(3):
        await client.submit({"op": "cancel_all", "account": "alice"})
        await asyncio.wait_for(client.book("ACME"), 0.1)


async def test_an_instance_whose_url_is_another_instance_stops_at_once(venue):
    second = await venue.instance("second", url=(await venue.instance()).url)
    assert "is an instance, and an instance needs a node" in str(await second.fault())
