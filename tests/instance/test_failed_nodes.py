"""A trader with a key goes on when a node fails, in every way of sending, directly or through an instance."""

# ruff: noqa: F811 (the fixtures are imported)

import asyncio
import time
from contextlib import suppress

import pytest

from raftbook.errors import OutcomeUnknownError, UnreachableError
from tests.client.commands import new, numbered
from tests.support.instance.nodes import CANCEL_ALL, FAULTS, follower, time_limits_pass  # noqa: F401 (fixtures)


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


@pytest.mark.sweep
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["submit", "session", "pipeline", "submit_once"])
@pytest.mark.usefixtures("without_stamps")
async def test_without_stamps_a_mass_cancel_succeeds_by_the_second_try_after_a_node_fails(
    venue, follower, client, stack, way, fault
):
    send = await sending(way, client, stack)
    await send(new("a1"))
    FAULTS[fault](venue, follower)

    with suppress(OutcomeUnknownError, UnreachableError):
        await send(CANCEL_ALL)

    assert (await send(CANCEL_ALL))["status"] == "accepted"


@pytest.mark.sweep
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["submit", "session"])
@pytest.mark.usefixtures("without_stamps")
async def test_without_stamps_an_order_succeeds_on_the_first_try_after_a_node_fails(
    venue, follower, client, stack, way, fault
):
    send = await sending(way, client, stack)
    await send(new("a1"))
    FAULTS[fault](venue, follower)

    report = await send(new("a2"))

    assert (report["status"], "duplicate" in report) == ("accepted", False)


@pytest.mark.usefixtures("without_stamps")
async def test_a_session_gets_the_original_reports_of_commands_sent_while_all_nodes_hang(venue, client):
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


@pytest.mark.sweep
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["submit", "session", "pipeline"])
async def test_with_stamps_a_replace_in_flight_survives_a_node_failure(venue, follower, client, stack, way, fault):
    """The follower passes the command on, and fails before it can answer."""
    venue.enter("bob sell 9 ACME @ 101 id=ask")
    send = await sending(way, client, stack)
    await send(new("a1"))
    venue.leader.cluster_nodes.delay_s = 0.1
    asyncio.get_running_loop().call_later(0.05, FAULTS[fault], venue, follower)

    report = await send({"op": "replace", "account": "alice", "client_order_id": "a1", "price": "101"})

    assert [event["quantity"] for event in report["events"] if event["event"] == "trade"] == ["5"]
    assert (await send(CANCEL_ALL))["status"] == "accepted"


@pytest.mark.sweep
@pytest.mark.parametrize("fault", FAULTS)
async def test_a_pipeline_returns_every_report_in_order_despite_a_node_failure(venue, follower, client, fault):
    commands = [one for order in numbered(20) for one in (order, {"op": "nwe"}, new("b", account="bob"), CANCEL_ALL)]
    reports = []

    async for position, report in client.pipeline(commands, window=30, batch=7):
        reports.append(report)
        if position == 10:
            FAULTS[fault](venue, follower)

    assert [report.get("reason") for report in reports] == [None, "malformed", "forbidden", None] * 20
    assert [report["events"][-1]["canceled_count"] for report in reports[3::4]] == [1] * 20


@pytest.mark.parametrize("guards", [False, True], ids=["plain", "cancel_on_disconnect"])
async def test_an_idle_session_leaves_a_hung_node_unless_it_uses_cancel_on_disconnect(venue, follower, guards):
    client = await venue.client(follower)
    async with client.local_book("ACME"), client.session(cancel_on_disconnect=guards and "alice") as session:
        await session.submit(new("a1"))
        venue.listeners[follower].hang()
        await asyncio.sleep(4)
        assert (session.url == follower) is guards
        venue.listeners[follower].heal()


async def test_an_invalid_command_in_a_session_fails_without_blocking_later_commands(client):
    async with client.session() as session:
        commands = new("a1", price="abc"), {"op": "nwe"}, new("a2")
        *errors, report = await asyncio.gather(*map(session.send, commands), return_exceptions=True)

    assert ([error.code for error in errors], report["status"]) == (["malformed"] * 2, "accepted")


@pytest.mark.wide
async def test_an_order_reported_as_pending_can_still_execute_after_a_later_order(venue, follower, client):
    venue.nodes[follower].lose_majority()
    (pending,) = await client.submit_once([new("late", valid_for_s=60)], wait_s=2)
    await client.submit(new("next", valid_for_s=60), wait_s=20)

    venue.nodes[follower].connect()
    venue.leader.wait(0.1)
    await asyncio.sleep(2)

    assert pending["status"] == "pending"
    assert [order.client_order_id for order in venue.leader.state.exchange.orders()] == ["next", "late"]


@pytest.mark.wide
async def test_a_request_that_waited_at_a_frozen_instance_is_signed_again(venue, monkeypatch):
    instance, loop = await venue.instance(), asyncio.get_running_loop()
    await instance.client.submit(CANCEL_ALL)
    began_ns = time.time_ns() - int(loop.time() * 1e9)
    monkeypatch.setattr(time, "time_ns", lambda: began_ns + int(loop.time() * 1e9))
    listener = loop._listeners[int(instance.url.rpartition(":")[2])]
    listener.hang()
    loop.call_later(6, listener.heal)

    assert (await instance.client.submit({**CANCEL_ALL, "valid_for_s": 30}, wait_s=30))["status"] == "accepted"
