"""Accepting connections: in order, where the system has nothing left, and from clients that say nothing to TLS."""

import asyncio
import contextlib
import errno
import socket
import ssl
from typing import TYPE_CHECKING

import pytest
from structlog.testing import capture_logs

from raftbook.basics import listening
from raftbook.basics.listening import Acceptor, connect_protocol
from raftbook.cluster.replication.network.peer_connection import TransportLimits
from raftbook.cluster.replication.network.transport import TcpPeerTransport, TlsContexts
from tests.support.certificates import make_certificates
from tests.support.peer_callbacks import EMPTY_NODE
from tests.support.waiting import until
from tests.tiers import needs_linux

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

HOST = "127.0.0.1"


class PoorListener(socket.socket):
    """A listener of a system that has nothing left for the next `failures` connections."""

    failures = 0
    error = errno.EMFILE

    def accept(self) -> tuple[socket.socket, tuple[str, int]]:
        if self.failures > 0:
            self.failures -= 1
            raise OSError(self.error, "injected")
        return super().accept()


@pytest.fixture
def listener() -> Iterator[PoorListener]:
    with PoorListener() as made:
        made.bind((HOST, 0))
        yield made


@pytest.fixture
def taken() -> Iterator[list[socket.socket]]:
    made: list[socket.socket] = []
    yield made
    for connection in made:
        connection.close()


async def test_connections_are_accepted_with_their_source_address(listener: PoorListener, taken: list[socket.socket]):
    needs_linux("the address 127.0.0.2")
    sources: list[str] = []
    acceptor = Acceptor(listener, lambda connection, source: (taken.append(connection), sources.append(source)))
    acceptor.start(backlog=100)
    with contextlib.ExitStack() as stack:
        for number in range(100):
            stack.enter_context(
                socket.create_connection((HOST, acceptor.port), source_address=(f"127.0.0.{number % 3 + 1}", 0))
            )
        await until(lambda: len(taken) == 100)
        assert sources[:4] == ["127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.1"]
        assert not any(connection.getblocking() for connection in taken)
    acceptor.close()


async def test_closing_the_acceptor_first_accepts_the_queued_connections(
    listener: PoorListener, taken: list[socket.socket]
):
    acceptor = Acceptor(listener, lambda connection, _: taken.append(connection))
    acceptor.start(backlog=100)
    address = HOST, acceptor.port
    with socket.create_connection(address):
        acceptor.close()  # The loop has not run an iteration yet.
        assert len(taken) == 1
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)
    acceptor.close()


@pytest.mark.parametrize("error", [errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EPROTO])
async def test_accept_is_retried_after_a_pause_when_resources_run_out(
    listener: PoorListener, taken: list[socket.socket], error: int, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(listening, "_PAUSE_S", 0.05)
    acceptor = Acceptor(listener, lambda connection, _: taken.append(connection))
    acceptor.start(backlog=100)
    listener.failures, listener.error = 2, error
    loop = asyncio.get_running_loop()
    with capture_logs() as logs, socket.create_connection((HOST, acceptor.port)):
        asked_at = loop.time()
        await until(lambda: taken)
    assert loop.time() - asked_at >= 0.09, "twice a pause, and no loop that spins"
    assert [entry["event"] for entry in logs] == ["a connection could not be accepted"] * 2
    acceptor.close()


async def test_an_aborted_connection_does_not_block_accepting_the_next_connection(
    listener: PoorListener, taken: list[socket.socket]
):
    acceptor = Acceptor(listener, lambda connection, _: taken.append(connection))
    acceptor.start(backlog=100)
    listener.failures, listener.error = 3, errno.ECONNABORTED
    with socket.create_connection((HOST, acceptor.port)):
        await until(lambda: taken)
    acceptor.close()


async def test_the_acceptor_can_be_closed_during_its_retry_pause(listener: PoorListener, taken: list[socket.socket]):
    acceptor = Acceptor(listener, lambda connection, _: taken.append(connection))
    acceptor.start(backlog=100)
    port = acceptor.port
    listener.failures = 1
    with socket.create_connection((HOST, port)):
        await until(lambda: listener.failures == 0)
        acceptor.close()
        assert len(taken) == 1


# ---------------------------------------------------------------- TLS


def contexts(folder: Path, name: str) -> TlsContexts:
    accepting_end = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    dialling_end = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    accepting_end.verify_mode = ssl.CERT_REQUIRED
    for context in (accepting_end, dialling_end):
        context.load_verify_locations(folder / "ca.pem")
        context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    return TlsContexts(accepting_end, dialling_end)


@pytest.mark.parametrize(
    ("sent", "fault"),
    [
        (b"", "it sent nothing for 0.2 s"),
        (b"\x16", "handshake"),
        (b"GET / HTTP/1.1\r\n\r\n", "HTTP_REQUEST"),
        (bytes(100), "WRONG_VERSION_NUMBER|RECORD|LENGTH"),
    ],
)
async def test_a_failed_tls_handshake_reports_its_cause(tmp_path: Path, sent: bytes, fault: str):
    make_certificates(tmp_path, ["n1"])
    ours, theirs = socket.socketpair()
    with ours, theirs:
        for end in (ours, theirs):
            end.setblocking(False)
        theirs.send(sent)
        told = await connect_protocol(
            ours,
            asyncio.Protocol,
            tls=contexts(tmp_path, "n1").accepting,
            handshake_timeout_s=0.2 if len(sent) <= 1 else 60,
            shutdown_timeout_s=0.2,
        )
    assert told is not None
    assert any(words in told for words in fault.split("|")), told


def is_closed(connection: socket.socket) -> bool:
    """By its other end."""
    try:
        return connection.recv(1, socket.MSG_PEEK) == b""
    except BlockingIOError:
        return False
    except ConnectionError:
        return True


async def test_idle_unauthenticated_connections_do_not_lock_out_a_peer(tmp_path: Path):
    """The oldest have to go, and a real peer is through TLS and the handshake before anybody is as old."""
    needs_linux("the address 127.0.0.2")
    make_certificates(tmp_path, ["n1", "n2"])
    limits = TransportLimits(max_strangers=8, max_strangers_per_source=4, handshake_timeout_s=60.0)

    def transport(node_id: str, peer: str, port: int) -> TcpPeerTransport:
        return TcpPeerTransport(
            node_id=node_id,
            cluster="tls",
            start=1,
            listen_address=(HOST, 0),
            peers={peer: (HOST, port)},
            limits=limits,
            tls=contexts(tmp_path, node_id),
        )

    n2 = transport("n2", "n1", 1)
    await n2.start(EMPTY_NODE)
    loop = asyncio.get_running_loop()
    strangers: list[socket.socket] = []
    with capture_logs(), contextlib.ExitStack() as stack:
        for number in range(40):
            silent = stack.enter_context(socket.socket())
            silent.setblocking(False)
            silent.bind((f"127.0.0.{2 + number % 4}", 0))
            await loop.sock_connect(silent, (HOST, n2.listen_port))
            if number % 2:
                await loop.sock_sendall(silent, b"\x16\x03\x01")
            strangers.append(silent)
        await until(lambda: len([one for one in strangers if is_closed(one)]) >= len(strangers) - limits.max_strangers)
        assert not is_closed(strangers[-1]), "the youngest may stay"
        n1 = transport("n1", "n2", n2.listen_port)
        await n1.start(EMPTY_NODE)
        await until(lambda: n1.connected and n2.connected)
        await n1.stop()
        await n2.stop()
    assert not n2._knocking


@pytest.mark.parametrize(
    ("fair_s", "fair_count", "newest_first"),
    [(1000, 50, 0), (-1, 50, 48), (1000, 20, 28)],
    ids=["short queue", "long wait", "many wait"],
)
async def test_a_burst_of_handshakes_is_spread_over_several_event_loop_iterations(
    monkeypatch, fair_s, fair_count, newest_first
):
    monkeypatch.setattr(listening, "_FAIR_S", fair_s)
    monkeypatch.setattr(listening, "_FAIR_COUNT", fair_count)
    handshakes, begun = listening.Handshakes(), []

    async def begin(number: int) -> None:
        await handshakes.wait_for_slot()
        begun.append(number)

    tasks = [asyncio.create_task(begin(number)) for number in range(50)]
    await asyncio.sleep(0)
    tasks[1].cancel()
    while (before := len(begun)) < 49:
        await asyncio.sleep(0)
        assert len(begun) - before <= listening.HANDSHAKES_AT_ONCE
    assert begun == [0, *range(49, 49 - newest_first, -1), *range(2, 50 - newest_first)]
