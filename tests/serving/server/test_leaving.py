"""How a node's HTTP server leaves: what a client could send before it knew is answered, and subscribers are told."""

import asyncio
import socket
import time
from typing import TYPE_CHECKING

import pytest
import uvloop

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.formats.json import command_from_fields
from raftbook.serving.server import server as http_server
from raftbook.serving.server.server import BoundedServer
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order
from tests.support.server import connected_to, url_of
from tests.support.serving.leaving import serving
from tests.support.stream_client import open_deaf_stream, open_stream

if TYPE_CHECKING:
    pass

REQUEST = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n"
LAST_WORDS = b"\r\nconnection: close\r\n"


async def leave_early(server: BoundedServer) -> None:
    """Fails if the node waits until its time for leaving is over."""
    await asyncio.wait_for(server.shutdown(), http_server.DRAIN_S - 0.1)


async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    """The head of the answer."""
    writer.write(REQUEST)
    head = await reader.readuntil(b"\r\n\r\n")
    await reader.readexactly(len(b'{"status":"alive"}'))
    return head


async def test_during_shutdown_a_recently_active_connection_gets_one_last_answer():
    async with serving() as (server, listener):
        address = listener.getsockname()
        reader, writer = await asyncio.open_connection(*address)
        assert LAST_WORDS not in await ask(reader, writer)
        leaving = asyncio.create_task(server.shutdown())
        await asyncio.sleep(0)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*address)
        assert LAST_WORDS in await ask(reader, writer)
        assert await reader.read() == b""
        writer.close()
        await leaving


async def test_shutdown_answers_a_request_that_is_still_in_the_accept_queue():
    async with serving() as (server, listener):
        client = connected_to(listener.getsockname()[1])
        client.sendall(REQUEST)
        # The loop has not run an iteration since the system took the connection.
        await server.shutdown()
        assert client.recv(65536).startswith(b"HTTP/1.1 200 OK\r\n")
        client.close()


def whole_answer(client: socket.socket) -> bytes:
    """What came until the answer was whole, or the connection closed."""
    heard = b""
    while not heard.endswith(b'{"status":"alive"}') and (chunk := client.recv(65536)):
        heard += chunk
    return heard


def test_a_stall_during_shutdown_does_not_make_an_active_connection_look_idle():
    """As the node's own loop does it, which runs timers that are due before it reads."""

    async def stand_still() -> bytes:
        async with serving() as (server, listener):
            loop = asyncio.get_running_loop()
            client = socket.create_connection(listener.getsockname())
            wakes, wake = socket.socketpair()
            with client, wakes, wake:
                client.sendall(REQUEST)
                assert LAST_WORDS not in await asyncio.to_thread(whole_answer, client)

                def stall() -> None:
                    loop.remove_reader(wakes)
                    client.sendall(REQUEST)
                    time.sleep(http_server.QUIET_S + 0.1)

                loop.add_reader(wakes, stall)
                leaving = asyncio.create_task(server.shutdown())
                await asyncio.sleep(0)
                wake.send(b"x")
                answer = await asyncio.to_thread(whole_answer, client)
                await leaving
            return answer

    loop = uvloop.new_event_loop()
    try:
        answer = loop.run_until_complete(stand_still())
    finally:
        loop.run_until_complete(loop.shutdown_default_executor())
        loop.close()
    assert answer.startswith(b"HTTP/1.1 200 OK\r\n")
    assert LAST_WORDS in answer


async def test_idle_connections_get_a_503_before_they_are_closed():
    async with serving() as (server, listener):
        idle = [await asyncio.open_connection(*listener.getsockname()) for _ in range(3)]
        for reader, writer in idle[1:]:
            await ask(reader, writer)
        await leave_early(server)
        for reader, writer in idle:
            answer = await reader.read()
            assert answer.startswith(b"HTTP/1.1 503 ")
            assert b'"code":"draining"' in answer
            writer.close()


def test_a_client_closes_an_idle_connection_before_the_node_does():
    assert LimitsConfig().keep_alive_timeout_s > 2 * 5, "httpx2 keeps idle connections for 5 s"


async def test_a_subscriber_gets_a_shutdown_notice_and_its_outstanding_answers():
    service = MemoryNode()
    async with serving(service) as (server, listener), open_stream(url_of(listener)) as stream:
        service.stall()
        await stream.say("add_instrument", **ACME, request_id=1)
        await service.has_taken(1)
        leaving = asyncio.create_task(leave_early(server))
        assert await stream.hear() == {"type": "server_shutdown"}
        service.resume()
        messages, code, _ = await stream.closing()
        assert [message["report"]["status"] for message in messages] == ["accepted"]
        assert code == 1001
        await leaving


async def test_commands_sent_before_the_shutdown_notice_are_answered():
    service = MemoryNode()
    async with serving(service) as (server, listener), open_stream(url_of(listener)) as stream:
        for number in range(200):
            await stream.say("cancel", account="alice", client_order_id=f"none-{number}", request_id=number)
        leaving = asyncio.create_task(leave_early(server))
        messages, code, _ = await stream.closing()
        assert {message["request_id"] for message in messages if "request_id" in message} == set(range(200))
        assert code == 1001
        await leaving


@pytest.mark.wide
async def test_a_subscriber_that_does_not_read_does_not_block_shutdown():
    service = MemoryNode()
    await service.submissions.submit([command_from_fields("add_instrument", ACME)], wait_s=1.0)
    await service.submissions.submit(
        [command_from_fields("new", order(f"b{number}")) for number in range(2_000)], wait_s=1.0
    )
    async with serving(service) as (server, listener):
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        async with open_deaf_stream(url_of(listener)) as stream:
            await stream.say("subscribe", channel="l3", symbol="ACME")
            async with asyncio.timeout(20):
                while not buffered_bytes(server):  # noqa: ASYNC110 (nobody tells)
                    await asyncio.sleep(0.002)
            await leave_early(server)
            assert not server.server_state.connections


def buffered_bytes(server: BoundedServer) -> int:
    return sum(protocol.transport.get_write_buffer_size() for protocol in server.server_state.connections)
