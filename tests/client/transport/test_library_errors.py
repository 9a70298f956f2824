"""Whatever a library below the client raises becomes one of our errors, and the client tries another node.

The servers here use real sockets and TLS. Each fails at one step of a request or a WebSocket.
"""

import asyncio
import os
import re
import socket
import socketserver
import ssl
import struct
import threading
from concurrent.futures import Future
from contextlib import contextmanager, suppress

import pytest
import uvloop
from websockets.utils import accept_key

from raftbook.client import RaftbookClient
from raftbook.client.policy.nodes import Nodes
from raftbook.client.transport.authentication import Authenticator
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.proxy import dialler_of
from raftbook.client.transport.search import read_anywhere, send_once
from raftbook.client.transport.stream_connection import StreamEndedError, open_connection
from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.security.signing import format_key
from raftbook.security.tls import client_context
from raftbook.vocabulary.types import Role
from tests.support.api_keys import key_of
from tests.support.certificates import make_certificates

pytestmark = pytest.mark.wide

TIMEOUT_S = 60
FORGED_RECORD = b"\x17\x03\x03\x00\x20" + bytes(32)
HALF_A_BODY = b"HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n{"


class Peer:
    """The server's end of one connection. Its methods are the steps of a script."""

    def __init__(self, connection, tls):
        self.socket, self._tls = connection, tls

    def secure(self):
        self.socket = self._tls.wrap_socket(self.socket, server_side=True)

    def demand_certificate(self):
        """With TLS 1.3, the client has finished its handshake when the alert comes."""
        self.socket = self._tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        with suppress(ssl.SSLError):
            self.socket.do_handshake()

    def read(self):
        self._head = self.socket.recv(65_536)

    def upgrade(self):
        key = re.search(rb"Sec-WebSocket-Key: (\S+)", self._head)[1].decode()
        head = (
            f"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: {accept_key(key)}"
        )
        self.socket.sendall(f"{head}\r\n\r\n".encode())

    def forge(self):
        os.write(self.socket.fileno(), FORGED_RECORD)

    def reset(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.socket.close()

    def close(self):
        self.socket.close()

    def end_tls(self):
        self.socket.unwrap()

    def play(self, script):
        """Bytes are sent. After the last step, it waits until the client closes the connection."""
        with suppress(OSError):
            for step in script:
                self.socket.sendall(step) if isinstance(step, bytes) else getattr(self, step)()
            while os.read(self.socket.fileno(), 65_536):
                pass
        self.socket.close()


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    make_certificates(folder, ["n1"])
    return folder


@pytest.fixture
def failing(certificates):
    """`with failing(script) as url` runs a server that plays the script on each connection."""

    @contextmanager
    def serve(script):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificates / "n1.pem", certificates / "n1.key")
        if "demand_certificate" in script:
            tls.verify_mode = ssl.CERT_REQUIRED

        class Server(socketserver.ThreadingTCPServer):
            def finish_request(self, request, _):
                Peer(request, tls).play(script)

        with Server(("127.0.0.1", 0), None) as server:
            threading.Thread(target=server.serve_forever, args=(0.005,)).start()
            try:
                yield f"https://127.0.0.1:{server.server_address[1]}"
            finally:
                server.shutdown()

    return serve


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request, certificates):
    """Runs `work(http)`. No error may end up in the loop's log either."""

    def run(work, *, api_key=None, proxy=""):
        logged = []

        async def main():
            asyncio.get_running_loop().set_exception_handler(lambda _, context: logged.append(context))
            tls = client_context(certificates / "ca.pem")
            http = HttpExchange(Authenticator(api_key), tls, None, dialler_of(proxy, TIMEOUT_S))
            try:
                return await work(http)
            finally:
                await http.aclose()

        try:
            with asyncio.Runner(loop_factory=request.param) as runner:
                return runner.run(main())
        finally:
            assert logged == []

    return run


def read(*urls):
    return lambda http: read_anywhere(http, Nodes(urls), "/v1/node", {}, timeout_s=TIMEOUT_S, wait_s=0)


def command(*urls):
    return lambda http: send_once(http, Nodes(urls), "POST", "/v1/snapshots", {}, timeout_s=TIMEOUT_S)


def stream(url):
    return lambda http: open_connection(http, url, "json", wants_binary=False)


def answer(status, header, body=b"{}"):
    return b"HTTP/1.1 %d OK\r\n%s\r\nContent-Length: %d\r\n\r\n%s" % (status, header, len(body), body)


def cases(scripts):
    return pytest.mark.parametrize("script", scripts.values(), ids=list(scripts))


BEFORE_THE_REQUEST = {
    "reset at once": ["reset"],
    "closed at once": ["close"],
    "reset in the handshake": ["read", "reset"],
    "closed in the handshake": ["read", "close"],
    "forged record in the handshake": ["read", "forge"],
    "alert in the handshake": ["read", b"\x15\x03\x03\x00\x02\x02\x28"],
}
BEFORE_THE_HEAD = {
    "alert after the handshake": ["demand_certificate"],
    "forged record": ["secure", "read", "forge"],
    "reset": ["secure", "read", "reset"],
    "closed": ["secure", "read", "close"],
    "end of TLS": ["secure", "read", "end_tls"],
    "no HTTP": ["secure", "read", b"SSH-2.0\r\n\r\n"],
    "endless head": ["secure", "read", b"HTTP/1.1 200 " + b"O" * 300_000],
    "forged record in the head": ["secure", "read", b"HTTP/1.1 200 OK\r\n", "forge"],
}
IN_THE_ANSWER = {
    "forged record in the body": ["secure", "read", HALF_A_BODY, "forge"],
    "reset in the body": ["secure", "read", HALF_A_BODY, "reset"],
    "closed in the body": ["secure", "read", HALF_A_BODY, "close"],
    "bad chunk": ["secure", "read", b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n"],
    "bad gzip": ["secure", "read", answer(200, b"Content-Encoding: gzip")],
    "bad deflate": ["secure", "read", answer(200, b"Content-Encoding: deflate", b"\xff\xff")],
}
IN_THE_STREAM = {
    "forged record": ["forge"],
    "reset": ["reset"],
    "closed": ["close"],
    "end of TLS": ["end_tls"],
    "closed in a frame": [b"\x81\x10{", "close"],
    "unknown frame": [b"\x83\x00"],
    "no UTF-8": [b"\x81\x01\xff"],
    "bad close frame": [b"\x88\x01\x00", "read", "close"],
    "ping and reset": [b"\x89\x00", "reset"],
    "close frame and forged record": [b"\x88\x02\x03\xe8", "forge"],
}


@cases(BEFORE_THE_REQUEST)
def test_a_command_that_was_certainly_not_sent_is_not_in_doubt(run, failing, script):
    with failing(script) as url, pytest.raises(UnreachableError):
        run(command(url))


@cases(BEFORE_THE_HEAD | IN_THE_ANSWER)
def test_a_command_that_may_have_been_sent_is_in_doubt_and_not_retried_elsewhere(run, failing, served, script):
    with failing(script) as url, pytest.raises(OutcomeUnknownError, match=f"{url} did not answer"):
        run(command(url, served.second))


@pytest.mark.parametrize("location", [b"/login", b"https:path", b"https://xn--/"])
def test_any_redirect_is_reported_as_not_a_raftbook_node(run, failing, location):
    with failing(["secure", "read", answer(302, b"Location: " + location)]) as url:
        for work in command(url), read(url), lambda http: http.ask_ready(url):
            with pytest.raises(ProblemError, match=r"is not a raftbook node \(status 302\)"):
                run(work)


def test_a_failed_node_id_lookup_before_sending_a_command_raises_unreachable(run, failing):
    with failing(BEFORE_THE_HEAD["forged record"]) as url, pytest.raises(UnreachableError, match="TLS failed"):
        run(command(url), api_key=format_key(key_of(Role.ADMIN, "key000001")))


@cases(BEFORE_THE_REQUEST | BEFORE_THE_HEAD | IN_THE_ANSWER)
def test_a_read_fails_over_after_a_transport_error(run, failing, served, script):
    with failing(script) as url:
        assert run(read(url, served.second)).url == served.second
        with pytest.raises(UnreachableError):
            run(lambda http: http.ask_ready(url))


@pytest.mark.parametrize("fault", ["forge", "reset", "close"])
def test_a_read_that_fails_while_sending_a_long_body_raises_unreachable(run, failing, fault):
    with failing(["secure", "read", fault]) as url, pytest.raises(UnreachableError):
        run(lambda http: read_anywhere(http, Nodes([url]), "/", {}, timeout_s=TIMEOUT_S, wait_s=0, body=bytes(1 << 24)))


@pytest.mark.parametrize("fault", ["forge", "reset", "close", "end_tls"])
def test_a_connection_failure_after_an_answer_leaks_no_library_exception(run, failing, fault):
    async def keep_reading(http):
        for _ in range(6):
            with suppress(UnreachableError):  # The fault may hit this request, the next one, or the idle connection.
                await read(url)(http)

    with failing(["secure", "read", answer(200, b"Server: test"), fault]) as url:
        run(keep_reading)


@pytest.mark.parametrize("body", [b'{"a": "\xff"}', b"[" * 100_000], ids=["no UTF-8", "nested too deeply"])
@pytest.mark.parametrize("status", [200, 503])
def test_a_body_that_cannot_be_decoded_is_an_unexpected_answer(run, failing, status, body):
    with failing(["secure", "read", answer(status, b"Server: test", body)]) as url:
        for work in (read(url), stream(url)):
            with pytest.raises(ProblemError, match="is not a raftbook node"):
                run(work)


@cases(BEFORE_THE_REQUEST | BEFORE_THE_HEAD)
def test_a_failed_websocket_handshake_raises_an_unreachable_error(run, failing, script):
    with failing(script) as url, pytest.raises(UnreachableError):
        run(stream(url))


@cases(IN_THE_STREAM)
def test_a_failed_websocket_raises_stream_ended_on_send_and_receive_and_closes_cleanly(run, failing, script):
    async def use(http):
        connection = await stream(url)(http)
        await connection.send({})
        for step in (connection.receive(), connection.send({})):
            with pytest.raises(StreamEndedError):
                await step
        connection.abort()
        await connection.close()

    with failing(["secure", "read", "upgrade", "read", *script]) as url:
        run(use)


def test_a_message_that_is_nested_too_deeply_is_an_unexpected_answer(run, failing):
    async def receive(http):
        await (await stream(url)(http)).receive()

    message = b'{"a":' * 13_000
    script = ["secure", "read", "upgrade", b"\x81\x7e" + len(message).to_bytes(2) + message, "read", "close"]
    with failing(script) as url, pytest.raises(ProblemError, match="is not a raftbook node"):
        run(receive)


@pytest.mark.parametrize(
    ("script", "host"),
    [
        (["read", "reset"], "127.0.0.1"),
        (["read", b"HTTP/1.1 200 OK\r\n", "close"], "127.0.0.1"),
        (["read", b"HTTP/1.1 200 OK\r\n\r\n", "reset"], "127.0.0.1"),
        (["read", b"HTTP/1.1 200 OK\r\n\r\n", "read", "close"], ".no-name-for-tls.invalid"),
        (["read", b"HTTP/1.1 200 OK\r\n\r\n", "read", "close"], "127.0.0.1:99999"),
    ],
    ids=["reset", "half a head", "reset in the tunnel", "bad name", "bad port"],
)
def test_a_failed_proxy_tunnel_raises_an_unreachable_error(run, failing, script, host):
    with failing(script) as proxy:
        for work in (command(f"https://{host}"), stream(f"https://{host}")):
            with pytest.raises(UnreachableError):
                run(work, proxy=proxy.replace("https", "http"))


def test_only_the_loops_thread_completes_the_future_of_a_lookup(run, monkeypatch):
    """Under gevent, the future's lock cannot wake another thread, and the lookup would be lost."""
    threads, set_result = [], Future.set_result
    monkeypatch.setattr(Future, "set_result", lambda *both: threads.append(threading.get_ident()) or set_result(*both))

    async def connect(http):
        (await http.dialler.connect("localhost", server.getsockname()[1], TIMEOUT_S)).close()
        assert threads == [threading.get_ident()]

    with socket.create_server(("127.0.0.1", 0)) as server:
        run(connect)
        server.accept()[0].close()


def test_a_dns_lookup_that_cannot_start_a_thread_raises_unreachable(run, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    for work in (command("https://localhost"), stream("https://localhost")):
        with pytest.raises(UnreachableError, match="can't start new thread"):
            run(work)


@pytest.mark.real_loop
@pytest.mark.parametrize("fault", ["forged record in the body", "bad gzip"])
async def test_an_order_fails_over_after_a_transport_error(failing, served, certificates, fault):
    with failing(IN_THE_ANSWER[fault]) as url:
        async with RaftbookClient([url, served.second], ca_file=certificates / "ca.pem") as client:
            order = {"op": "new", "account": "alice", "symbol": "ACME", "side": "buy", "quantity": "1", "price": "1"}
            assert (await client.submit(order))["status"] == "accepted"
