"""Each promise of a connection still holds after a reconnect to the same address, as with one node or a proxy."""

import asyncio
from contextlib import aclosing

import pytest

from raftbook.client import RaftbookClient
from tests.client.commands import new, numbered
from tests.support.client.watching import current
from tests.support.waiting import until

ROUNDS = 3

pytestmark = pytest.mark.sweep


@pytest.fixture
async def me(nodes):
    async with RaftbookClient(nodes.first, account="alice") as client:
        yield client.at(nodes.first)


@pytest.fixture
async def judge(nodes):
    """Reads the venue's orders at an address that never fails."""
    async with RaftbookClient(nodes.second, account="alice") as client:
        yield client


@pytest.fixture(params=[pytest.param(0, id="at once"), pytest.param(4, id="after an outage", marks=pytest.mark.long)])
def reconnect(request, nodes):
    async def reconnect():
        nodes.kill_first()
        await asyncio.sleep(request.param)
        nodes.link.heal()
        await asyncio.sleep(2.5)

    return reconnect


async def ids(judge):
    return [order["client_order_id"] for order in await judge.orders()]


@pytest.mark.parametrize("account", ["alice", True])
async def test_cancel_on_disconnect_still_applies_after_each_reconnect(me, judge, reconnect, account):
    async with me.session(cancel_on_disconnect=account) as session:
        for order in numbered(ROUNDS):
            await session.submit(order)
            assert await ids(judge) == [order["client_order_id"]]
            await reconnect()
            assert await ids(judge) == []
        await session.submit(new("last"))
        assert (session.reconnections, await ids(judge)) == (ROUNDS, ["last"])
    await asyncio.sleep(1)
    assert await ids(judge) == []


@pytest.mark.parametrize("way", ["session", "submit"])
async def test_commands_in_flight_during_a_reconnect_execute_exactly_once(me, judge, nodes, reconnect, way):
    orders = numbered(3 * ROUNDS)
    async with me.session() as session:
        for first in range(0, len(orders), 3):
            nodes.service.stall()
            submit = (session if way == "session" else me).submit
            reports = asyncio.gather(*(submit(order, wait_s=20) for order in orders[first : first + 3]))
            await asyncio.sleep(0.1)
            await reconnect()
            nodes.service.resume()
            assert {report["status"] for report in await reports} == {"accepted"}
    arrange = list if way == "session" else sorted  # Only a session keeps the order of concurrent commands.
    assert arrange(await ids(judge)) == [order["client_order_id"] for order in orders]


async def test_a_live_book_and_a_watch_show_orders_placed_during_and_after_a_reconnect(me, judge, reconnect):
    async with me.local_book("ACME", level=3) as book, aclosing(me.watch(book)) as views:
        await current(views)
        for number in range(ROUNDS):
            await asyncio.gather(reconnect(), judge.submit(new(f"during{number}")))
            await judge.submit(new(f"after{number}"))
            await asyncio.sleep(0.1)
            orders = [order["order_id"] for order in await judge.orders()]
            assert [order["order_id"] for order in (await current(views)).orders] == orders
            assert [order["order_id"] for order in book.orders("buy")] == orders


async def test_a_feed_delivers_each_own_order_once_across_reconnects(me, judge, reconnect):
    heard = []

    async def listen(feed):
        async for message in feed:
            heard.extend(event["client_order_id"] for event in message.get("events", ()))

    async with me.own_orders("alice") as feed:
        await anext(feed)
        listening = asyncio.create_task(listen(feed))
        for order in numbered(ROUNDS):
            await asyncio.gather(reconnect(), judge.submit(order))
        await until(lambda: len(heard) >= ROUNDS)
        listening.cancel()
    assert heard == await ids(judge)


async def test_the_cancel_after_timer_is_renewed_across_reconnects_and_fires_after_the_watch_ends(
    me, judge, nodes, reconnect
):
    async def orders_after(seconds):
        nodes.service.pass_time(seconds * 10**9)
        await judge.cancel_all(account="nobody")  # An entry lets the guard fire.
        await me.cluster()  # The client learns the new time.
        return await ids(judge)

    await me.submit(new("quote"))
    async with aclosing(me.watch(cancel_after_s=100)) as views:
        for _ in range(ROUNDS):
            await current(views)
            await reconnect()
            assert await orders_after(60) == ["quote"]
    assert await orders_after(60) == []
