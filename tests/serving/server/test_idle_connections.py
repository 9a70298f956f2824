"""An address at its limit of connections gets a new one in place of its HTTP connection that has been idle longest."""

import asyncio
import contextlib
import re
from datetime import UTC, datetime

import pytest

from raftbook.client import RaftbookClient
from raftbook.security.tls import NodeTls
from raftbook.serving.server import server as http_server
from raftbook.serving.server.http_protocol import NodeHttpProtocol
from raftbook.serving.server.server import IDLE_S
from tests.support.certificates import files_of, make_certificates
from tests.support.raw_http import POST, REQUEST, UPGRADE, everything_from, serving, told
from tests.support.waiting import until

REFUSED = (503, "too_many_connections")


@contextlib.asynccontextmanager
async def hall(**limits):
    """Yields a server, and a function that opens a connection to it."""
    async with serving(**limits) as (server, address), contextlib.AsyncExitStack() as stack:

        async def connect(host="127.0.0.2"):
            stream = await asyncio.open_connection(*address, local_addr=(host, 0))
            stack.callback(stream[1].close)
            return stream

        yield server, connect
    assert (server._table.held, server.server_state.answered) == (0, {})


async def ask(stream, request=REQUEST):
    reader, writer = stream
    writer.write(request)
    head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"content-length: (\d+)", head)
    return told(head + await reader.readexactly(int(length[1]) if length else 0))


async def last_words(stream):
    return told(await everything_from(stream[0]))


async def test_the_longest_idle_connection_is_evicted_for_a_new_one():
    async with hall(max_connections_per_address=3) as (_, connect):
        streams = elsewhere, first, second, third = [await connect("127.0.0.3"), *[await connect() for _ in range(3)]]
        for stream in (*streams, first):
            await ask(stream)
        await asyncio.sleep(IDLE_S - 0.1)
        assert await last_words(await connect()) == REFUSED
        await asyncio.sleep(0.2)
        for idle in (second, third):
            assert await ask(await connect()) == (200, "")
            assert await last_words(idle) == REFUSED
        assert [await ask(first), await ask(elsewhere)] == [(200, "")] * 2
        assert await last_words(await connect()) == REFUSED


@pytest.mark.parametrize(
    "sent",
    [
        UPGRADE + b"\r\n",
        REQUEST[:20],
        POST + b"content-length: 2\r\n\r\n[",
        REQUEST.replace(b"/healthz", b"/v1/assets?at_least=999"),
    ],
    ids=["websocket", "half a header", "half a body", "a read that waits"],
)
async def test_a_connection_in_use_is_not_evicted(sent):
    async with hall(max_connections_per_address=1) as (_, connect):
        await ask(stream := await connect())
        await asyncio.sleep(2 * IDLE_S)
        stream[1].write(sent)
        await asyncio.sleep(0.1)
        assert await last_words(await connect()) == REFUSED


async def test_a_connection_is_not_evicted_before_its_first_answer_or_while_sending(monkeypatch):
    async with hall(max_connections_per_address=1) as (_, connect):
        stream = await connect()
        await asyncio.sleep(2 * IDLE_S)
        assert await last_words(await connect()) == REFUSED
        await ask(stream)
        with monkeypatch.context() as patch:
            patch.setattr(NodeHttpProtocol, "buffered_bytes", 1)
            await asyncio.sleep(2 * IDLE_S)
            assert await last_words(await connect()) == REFUSED


async def test_an_evicted_connection_counts_toward_the_total_until_it_is_closed():
    async with hall(max_connections_per_address=2, max_connections=3) as (server, connect):
        for _ in range(2):
            await ask(await connect())
        await asyncio.sleep(2 * IDLE_S)
        assert [await ask(await connect()), await last_words(await connect())] == [(200, ""), REFUSED]
        await until(lambda: server._table.held == 2)
        assert await ask(await connect()) == (200, "")


@pytest.mark.parametrize("scheme", ["http", pytest.param("https", marks=pytest.mark.real_loop)])
@pytest.mark.parametrize("crosses", [None, b"POST", b"GET"])
async def test_a_client_whose_connection_is_evicted_sees_no_error(tmp_path, monkeypatch, scheme, crosses):
    """`crosses` is the request that is on its way just then. A lost answer would leave `submit_once` in doubt."""
    monkeypatch.setattr(http_server, "IDLE_S", 0)
    tls, options = None, {}
    if scheme == "https":
        folder = make_certificates(tmp_path, ["n1"])
        tls = NodeTls.load(files_of(folder, "n1"), "n1", hosts=["127.0.0.1"], now=datetime.now(UTC)).for_clients
        options = {"ca_file": folder.certificate_file("ca")}
    async with (
        serving(tls=tls) as (server, (host, port)),
        RaftbookClient(f"{scheme}://{host}:{port}", **options) as client,
    ):
        receive, closed = NodeHttpProtocol.data_received, []

        def crossing(connection, data):
            if data.startswith(crosses) and not closed:
                closed.append(server._make_room(host, "full") and not connection.transport.is_closing())  # No reset.
            receive(connection, data)

        await client.buy("ACME", 1, price="100", account="alice")
        if crosses:
            monkeypatch.setattr(NodeHttpProtocol, "data_received", crossing)
        else:
            closed.append(server._make_room(host, "full"))
        (report,) = await client.submit_once([{"op": "cancel_all", "account": "alice"}], wait_s=5)
        assert report["status"] == "accepted"
        assert (await client.orders(account="alice"), closed) == ([], [True])
