"""A call that opens or closes a WebSocket may be canceled in any iteration of the loop. It leaves nothing behind."""

import asyncio
import itertools

import pytest
from websockets.asyncio.server import serve

import raftbook
from raftbook.client import RaftbookClient
from raftbook.errors import ProblemError
from tests.client.two_nodes import PATIENCE_S
from tests.support.certificates import make_certificates
from tests.support.client.access import context_of
from tests.support.silent_links import silenced


async def cancel_after(iterations, work, *, times=1):
    """Returns whether the work was still running."""
    task = asyncio.create_task(work)
    for _ in range(iterations):
        await asyncio.sleep(0)
    was_running = not task.done()
    for _ in range(times):
        task.cancel()
        await asyncio.sleep(0)
    await asyncio.wait([task])
    assert task.cancelled() if was_running else task.exception() is None
    return was_running


def held():
    """The loop's tasks and the descriptors that it watches, of both the client and the server."""
    return asyncio.all_tasks(), set(asyncio.get_running_loop()._selector.get_map())


async def use_book(client):
    async with client.local_book("ACME"):
        pass


async def use_feed(client):
    async with client.feed("book", "ACME") as feed:
        await anext(feed)


@pytest.mark.sweep
@pytest.mark.parametrize(("use", "times"), [(use_book, 1), (use_book, 3), (use_feed, 3)])
async def test_a_canceled_feed_leaves_no_socket_and_no_task(client, use, times):
    await use(client)
    await asyncio.sleep(0.01)
    before = held()
    for iterations in itertools.count():
        if not await cancel_after(iterations, use(client), times=times):
            break
        await asyncio.sleep(0.01)
        assert (held(), client._connection.http.streams) == (before, set()), iterations


@pytest.mark.wide
@pytest.mark.real_loop
async def test_canceling_a_tls_handshake_at_any_point_leaves_no_socket_registered_in_the_event_loop(tmp_path):
    async def connect():
        await (await client._connection.streams().connect(url)).close()

    make_certificates(tmp_path / "ours", ["n1"])
    async with serve(lambda one: one.wait_closed(), "127.0.0.1", 0, ssl=context_of(tmp_path, "ours/n1")) as server:
        url, before = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}", held()[1]
        async with RaftbookClient(url, ca_file=str(tmp_path / "ours/ca.pem")) as client, asyncio.timeout(PATIENCE_S):
            for iterations in itertools.count():
                if not await cancel_after(iterations, connect()):
                    break
                while held()[1] != before:  # noqa: ASYNC110 (the loop tells nobody)
                    await asyncio.sleep(0.001)
                await connect()


async def test_a_canceled_book_ends_its_subscription_on_a_shared_connection(client):
    async with client.local_book("ACME", level=3):
        [connection] = client._connection.feed_pools.get()._connections
        for iterations in itertools.count():
            if not await cancel_after(iterations, use_book(client)):
                break
            await asyncio.sleep(0.01)
            assert (list(connection._subscriptions), connection._leaving) == ([("l3", "ACME")], {}), iterations


async def test_a_canceled_close_drops_the_connection_to_a_silent_node(client, nodes):
    connection = await client._connection.streams().open()
    with silenced(client, nodes.first):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(connection.close(), 0.1)
        assert connection._websocket.transport.is_closing()


async def test_closing_a_websocket_does_not_hang_if_the_node_stops_reading(client, nodes):
    connection = await client._connection.streams().open()
    nodes.link.hang()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(connection.send({"op": "x" * 1_000_000}), 1)
    await asyncio.wait_for(connection.close(), 2)
    nodes.link.heal()


async def test_a_feed_still_raises_its_subscription_error_after_a_read_was_canceled(client):
    await client.cluster()
    for iterations in itertools.count():
        feed = client.feed("book", "NONE")
        reading = asyncio.create_task(anext(feed))
        for _ in range(iterations):
            await asyncio.sleep(0)
        if not reading.cancel():
            assert isinstance(reading.exception(), ProblemError)
            break
        await asyncio.wait([reading])
        with pytest.raises(ProblemError, match="NONE"):
            await anext(feed)


def test_a_canceled_close_still_ends_subscriptions_of_an_in_memory_exchange():
    async def cancel_each_close(client):
        for iterations in range(4):
            connection = await client._connection.streams().open()
            await connection.send({"op": "subscribe", "channel": "orders", "account": "alice"})
            channel = connection._conversation._channel
            assert channel.subscriptions
            await cancel_after(iterations + 1, connection.close())
            await asyncio.sleep(0.01)
            assert not channel.subscriptions, iterations

    with raftbook.in_memory("spot") as exchange:
        exchange._runner.run(cancel_each_close(exchange._original))
