"""Why a node could not be talked to: from what really happens on sockets, in words that say what to change."""

import asyncio
import select
import socket
import struct

import httpx2
import pytest

from raftbook.basics.dialling import Dialler
from raftbook.client.policy.reasons import reason_of
from raftbook.client.transport.dialled_http import DialledTransport
from tests.support.server import free_listener


async def reason_at(url, **options):
    async with httpx2.AsyncClient(trust_env=False, **options) as client:
        with pytest.raises(httpx2.TransportError) as caught:
            await client.get(url, timeout=0.3)
    return reason_of(caught.value)


async def reason_at_server(answer, scheme):
    """At one that reads a little and then does `answer`."""

    async def serve(reader, writer):
        await reader.read(10)
        await answer(writer)
        writer.close()
        await writer.wait_closed()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        return await reason_at(f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}")


async def nothing(writer):
    pass


async def speak_plainly(writer):
    writer.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")


@pytest.mark.real_loop
async def test_a_closed_port_is_reported_as_refused():
    assert await reason_at("http://127.0.0.1:1") == "refused"


async def test_a_silent_server_is_reported_as_a_timeout():
    with free_listener() as silent:
        assert await reason_at(f"http://127.0.0.1:{silent.getsockname()[1]}") == "no answer in time"


@pytest.mark.parametrize(
    ("answer", "scheme", "words"),
    [
        (nothing, "http", "it closed the connection without an answer; if it uses TLS, write https://"),
        (speak_plainly, "https", "it does not use TLS; write http:// instead of https://"),
    ],
    ids=["leaves", "speaks no TLS"],
)
async def test_each_bad_server_response_is_reported_with_its_own_reason(answer, scheme, words):
    assert await reason_at_server(answer, scheme) == words


@pytest.mark.real_loop
async def test_a_tcp_reset_right_after_connecting_is_reported_as_a_closed_connection():
    class ResetAtOnce(Dialler):
        async def connect(self, host, port, timeout_s):
            connection = await super().connect(host, port, 60)
            with listener.accept()[0] as accepted:
                accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            select.select([connection], [], [])
            return connection

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        reason = await reason_at(url, transport=DialledTransport(ResetAtOnce(), None))
    assert reason.startswith("it closed the connection without an answer")


def test_an_unknown_error_is_reported_by_its_message_or_type():
    assert reason_of(ValueError("odd")) == "odd"
    assert reason_of(ValueError()) == "ValueError"
