"""A request leaves no connection behind, even if it is canceled at any moment. An instance cancels some every day."""

import asyncio
from contextlib import closing, suppress
from datetime import UTC, datetime
from itertools import count

import httpx2
import pytest

from raftbook.basics.dialling import Dialler
from raftbook.client import RaftbookClient
from raftbook.client.transport.dialled_http import DialledTransport
from raftbook.errors import UnreachableError
from raftbook.security.tls import NodeTls, client_context
from tests.support.certificates import files_of, make_certificates
from tests.support.server import free_listener, url_of
from tests.support.stream_market import open_stream_market
from tests.support.waiting import until


class WatchedDialler(Dialler):
    made = None

    async def connect(self, *place):
        self.made = await super().connect(*place)
        return self.made


class Silent(asyncio.Protocol):
    has_request = False

    def data_received(self, _data):
        self.has_request = True


@pytest.mark.real_loop
async def test_a_canceled_request_closes_its_socket(tmp_path):
    files = files_of(make_certificates(tmp_path, ["n1"]), "n1")
    tls, silent, dialler = NodeTls.load(files, "n1", hosts=[], now=datetime.now(UTC)), Silent(), WatchedDialler()
    transport = DialledTransport(dialler, client_context(files[0], None, None))
    server = await asyncio.get_running_loop().create_server(lambda: silent, "127.0.0.1", 0, ssl=tls.for_clients)
    async with server, httpx2.AsyncClient(transport=transport) as client:
        for iterations in count():
            request = asyncio.create_task(client.get(f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"))
            for _ in range(iterations):
                await asyncio.sleep(0)
            request.cancel()
            with pytest.raises(asyncio.CancelledError):
                await request
            assert transport._transports.get()._pool.connections == [], iterations
            await until(
                lambda: dialler.made is None or dialler.made.fileno() == -1,
                f"a close after {iterations} turns",
                deadline_s=5,
            )
            if silent.has_request:
                break


@pytest.mark.real_loop
async def test_a_canceled_close_leaves_no_connection_open():
    sockets = []

    class Collecting(Dialler):
        async def connect(self, *place):
            sockets.append(made := await super().connect(*place))
            return made

    transport = DialledTransport(Collecting(), None)
    async with open_stream_market() as market, httpx2.AsyncClient(transport=transport) as client:
        await asyncio.gather(*(client.get(f"{market.url}/healthz") for _ in range(5)))
        ending = asyncio.create_task(transport.aclose())
        await asyncio.sleep(0)
        ending.cancel()
        await until(lambda: [one.fileno() for one in sockets] == [-1] * 5, "five closes", deadline_s=5)


@pytest.mark.real_loop
async def test_an_idle_connection_is_closed_without_a_further_request(monkeypatch):
    monkeypatch.setattr("raftbook.client.transport.dialled_http.IDLE_S", 0.02)
    dialler = WatchedDialler()
    async with open_stream_market() as market, httpx2.AsyncClient(transport=DialledTransport(dialler, None)) as client:
        for _ in range(2):
            assert (await client.get(f"{market.url}/healthz")).is_success
            await until(lambda: dialler.made.fileno() == -1, "a close", deadline_s=5)


async def test_a_read_is_sent_again_if_a_proxy_closes_its_idle_connection_meanwhile():
    methods = []

    async def answer_only_once(reader, writer):
        for answer in b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", b"":
            methods.append((await reader.readuntil(b"\r\n\r\n")).split()[0])
            writer.write(answer)
        writer.close()

    listener = free_listener()
    url, transport = url_of(listener), DialledTransport(Dialler(), None)
    async with (
        await asyncio.start_server(answer_only_once, sock=listener),
        httpx2.AsyncClient(transport=transport) as http,
    ):
        assert [(await http.get(url)).status_code for _ in range(2)] == [200, 200]
        with pytest.raises(httpx2.RemoteProtocolError):
            await http.post(url)
    assert methods == [b"GET", b"GET", b"GET", b"POST"]


async def test_a_timeout_closes_the_idle_connections_that_a_firewall_may_have_forgotten():
    connections, forgotten = [], []

    async def answer(reader, writer):
        connections.append(writer)
        with closing(writer), suppress(asyncio.IncompleteReadError):
            while await reader.readuntil(b"\r\n\r\n"):
                if writer not in forgotten:
                    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    listener = free_listener()
    url, transport = url_of(listener), DialledTransport(Dialler(), None)
    async with await asyncio.start_server(answer, sock=listener), httpx2.AsyncClient(transport=transport) as http:
        await asyncio.gather(*(http.get(url) for _ in range(4)))
        forgotten += connections
        with pytest.raises(httpx2.ReadTimeout):
            await http.get(url)
        assert ((await http.get(url)).status_code, len(forgotten)) == (200, 4)


async def test_closing_the_client_fails_a_short_request_and_does_not_cancel_its_caller():
    listener, silent = free_listener(), Silent()
    client = RaftbookClient(url_of(listener))
    async with await asyncio.get_running_loop().create_server(lambda: silent, sock=listener):
        reading = asyncio.create_task(client.at(client.url).get("/readyz"))
        await until(lambda: silent.has_request, "the request")
        await client.aclose()
        await asyncio.wait([reading])
    assert not reading.cancelled()
    assert isinstance(reading.exception(), UnreachableError)


async def test_an_abandoned_health_check_times_out_even_if_the_answer_never_ends():
    ended = asyncio.Event()

    async def answer_for_ever(_request):
        try:
            await asyncio.Future()  # Each byte of a dripping answer would restart the timeouts of httpx2.
        finally:
            ended.set()

    async with RaftbookClient("http://node", transport=httpx2.MockTransport(answer_for_ever)) as client:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client._connection.http.ask_ready(client.url, timeout_s=0.2), 0.01)
        assert not ended.is_set()
        await until(ended.is_set, "the end of the request", deadline_s=2)
