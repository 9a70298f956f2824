"""A handshake that waits behind others has more time than a silent connection."""

import asyncio
import re
import socket
import ssl

import pytest

from raftbook.basics import listening
from raftbook.basics.systems import has_hung_up
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.serving.server.server import BoundedServer
from tests.support.virtual_loop import VirtualLoop
from tests.tiers import needs_linux


class EndlessQueue(listening.Handshakes):
    async def wait_for_slot(self, *, is_check):
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("sent", "timeout_s", "fault", "after_s"),
    [
        (b"", 5, "it sent nothing", 5),
        (b"\x16", 5, "other handshakes kept it waiting", 15),
        (b"\x16", 60, "other handshakes kept it waiting", 60),
    ],
)
def test_silent_and_queued_connections_have_different_handshake_timeouts(sent, timeout_s, fault, after_s):
    ours, theirs = socket.socketpair()
    with ours, theirs, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        theirs.send(sent)
        began_at = runner.get_loop().time()
        connecting = listening.connect_protocol(
            ours,
            asyncio.Protocol,
            tls=ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
            handshake_timeout_s=timeout_s,
            shutdown_timeout_s=1,
            handshakes=EndlessQueue(),
        )
        assert runner.run(connecting) == f"{fault} for {after_s} s"
        assert runner.get_loop().time() - began_at == pytest.approx(after_s, abs=0.5)
        assert ours.fileno() == -1


def test_no_tls_handshake_is_started_for_a_queued_client_that_has_hung_up():
    needs_linux("TCP_INFO")
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as theirs:
        theirs.send(b"\x16")
        ours, _ = server.accept()
        assert not has_hung_up(ours)
    ours.recv(2, socket.MSG_PEEK | socket.MSG_WAITALL)  # Wait until the close has arrived.
    tls, queue = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), listening.Handshakes()
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        fault = runner.run(
            listening.connect_protocol(
                ours, asyncio.Protocol, tls=tls, handshake_timeout_s=5, shutdown_timeout_s=1, handshakes=queue
            )
        )
    assert (fault, ours.fileno()) == ("it left before its handshake", -1)


@pytest.mark.parametrize("waited_s", [0, 3])
def test_a_haproxy_check_jumps_the_handshake_queue(waited_s):
    (names,) = re.findall(r"check-alpn (\S+)", (PROJECT_FOLDER / "deploy" / "haproxy.cfg").read_text())
    client, hello = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    client.set_alpn_protocols(names.split(","))
    with pytest.raises(ssl.SSLWantReadError):
        client.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="n1").do_handshake()
    queue = listening.Handshakes()

    async def wait_for_slot(*, is_check):
        queue._is_due = True  # Nobody is admitted yet.
        others = [asyncio.create_task(listening.Handshakes.wait_for_slot(queue)) for _ in range(20)]
        await asyncio.sleep(waited_s)
        check = asyncio.create_task(listening.Handshakes.wait_for_slot(queue, is_check=is_check))
        others += [asyncio.create_task(listening.Handshakes.wait_for_slot(queue)) for _ in range(20)]
        await asyncio.sleep(0)
        queue._admit()
        await check
        assert sum(one.done() for one in others) < 3 * listening.HANDSHAKES_AT_ONCE
        await asyncio.gather(*others)
        raise ConnectionError("admitted")

    queue.wait_for_slot = wait_for_slot
    ours, theirs = socket.socketpair()
    with ours, theirs, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        theirs.send(hello.read())
        limits = {"handshake_timeout_s": 5, "shutdown_timeout_s": 1}
        connecting = listening.connect_protocol(ours, asyncio.Protocol, tls=client, handshakes=queue, **limits)
        assert runner.run(connecting) == "admitted"


def test_a_node_keeps_a_handshake_queued_longer_than_haproxys_connect_timeout():
    (connect_s,) = re.findall(r"timeout connect (\d+)s", (PROJECT_FOLDER / "deploy" / "haproxy.cfg").read_text())
    assert int(connect_s) < listening._QUEUED_S


@pytest.mark.real_loop
@pytest.mark.parametrize(("proxies", "goes_first"), [((), True), (("127.0.0.1",), True), (("127.0.0.9",), False)])
async def test_only_a_trusted_proxy_gets_priority_for_checks_if_proxies_are_configured(proxies, goes_first):
    client, hello = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.MemoryBIO()
    client.set_alpn_protocols(["raftbook-check"])
    with pytest.raises(ssl.SSLWantReadError):
        client.wrap_bio(ssl.MemoryBIO(), hello, server_hostname="n1").do_handshake()
    server, asked = BoundedServer(lambda _: None, LimitsConfig(), tls=client, proxies=proxies), []

    async def wait_for_slot(*, is_check):
        asked.append(is_check)
        raise ConnectionError

    server._handshakes.wait_for_slot = wait_for_slot
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(hello.read())
        server._take(None, ours, "127.0.0.1")
        await asyncio.wait(server._connecting)
    assert asked == [goes_first]
