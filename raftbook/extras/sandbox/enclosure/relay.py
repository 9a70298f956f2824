"""The relay process: forwards connections from another network namespace to loopback ports in its own namespace.

It receives listening sockets over standard input, and exits when that closes. A passed socket stays in its namespace.
"""

import asyncio
import contextlib
import functools
import json
import logging
import shutil
import socket
import ssl
import sys
from typing import Final, NamedTuple

_MOST_SOCKETS: Final = 64
_READ_BYTES: Final = 1 << 16
_NOT_TRUSTED: Final = (
    "a program broke off a TLS handshake; if it does not trust the sandbox's certificate, give it the CA in the file "
    "that SSL_CERT_FILE names"
)


class Way(NamedTuple):
    """The forwarding rule of one listening socket. Connections go to the first of the `addresses` that accepts."""

    addresses: list[tuple[str, int]]
    has_tls: bool = False
    if_closed: str = ""
    """The message to print if no address accepts the connection."""


@functools.cache
def _tell_once(note: str) -> None:
    with contextlib.suppress(OSError):
        print(f"raftbook: {note}", file=sys.stderr, flush=True)  # noqa: T201


async def _pass_on(way: Way, tls: ssl.SSLContext, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer):
        if way.has_tls:
            try:
                await writer.start_tls(tls)
            except OSError:
                _tell_once(_NOT_TRUSTED)
                return
        for address in way.addresses:
            try:
                server_reader, server_writer = await asyncio.open_connection(*address)
            except OSError:
                continue
            with contextlib.closing(server_writer):
                await asyncio.gather(_copy(reader, server_writer), _copy(server_reader, writer))
            return
        if way.if_closed:
            _tell_once(way.if_closed)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copies one direction. At EOF it only half-closes, since the sender may still wait for its answer."""
    with contextlib.suppress(OSError):
        while data := await reader.read(_READ_BYTES):
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()
            return
    writer.close()


async def _serve(control: socket.socket, folder: str) -> None:
    """Receives the listening sockets and their forwarding rules from `control`, and relays until `control` closes."""
    message, descriptors, _, _ = socket.recv_fds(control, _READ_BYTES, _MOST_SOCKETS)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ways = [Way(*way) for way in json.loads(message or "[]")]
    if any(way.has_tls for way in ways):
        tls.load_cert_chain(f"{folder}/server.pem")
        tls.set_alpn_protocols(["http/1.1"])
        # Session tickets can hang a client that reads and writes in two threads, such as `websockets.sync`.
        tls.num_tickets = 0
    servers = [
        await asyncio.start_server(functools.partial(_pass_on, way, tls), sock=socket.socket(fileno=one))
        for one, way in zip(descriptors, ways, strict=True)
    ]
    control.setblocking(False)
    await asyncio.get_running_loop().sock_recv(control, 1)
    for server in servers:
        server.close()


if __name__ == "__main__":
    logging.getLogger("asyncio").setLevel(logging.ERROR)  # Hide warnings of clients that close after a handshake.
    try:
        asyncio.run(_serve(socket.socket(fileno=sys.stdin.fileno()), sys.argv[1]))
    finally:
        shutil.rmtree(sys.argv[1], ignore_errors=True)  # In case the parent was killed. Two relays may race.
