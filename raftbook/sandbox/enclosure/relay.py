"""The process that passes connections from the command's network on to the sandbox, and nowhere else.

It gets listening sockets over its standard input, and ends with that. A socket stays in the network that made it.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import socket
import ssl
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

_MOST_SOCKETS: Final = 64
_READ_BYTES: Final = 1 << 16


async def _pass_on(ports: Sequence[int], reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Connects the client to the first of the ports that answers."""
    # Python 3.11 logs a traceback for a connection whose task is canceled at the end.
    with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError):
        for port in ports:
            try:
                node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
            except OSError:
                continue
            await asyncio.gather(_copy(reader, node_writer), _copy(node_reader, writer))
            return


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_READ_BYTES):
            writer.write(data)
            await writer.drain()


async def _serve(control: socket.socket, folder: str) -> None:
    """The message has for each socket whether it speaks TLS, and the ports to which it leads."""
    message, descriptors, _, _ = socket.recv_fds(control, _READ_BYTES, _MOST_SOCKETS)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{folder}/server.pem")
    tls.set_alpn_protocols(["http/1.1"])
    servers = [
        await asyncio.start_server(
            partial(_pass_on, ports), sock=socket.socket(fileno=one), ssl=tls if has_tls else None
        )
        for one, (has_tls, ports) in zip(descriptors, json.loads(message or "[]"), strict=True)
    ]
    control.setblocking(False)
    await asyncio.get_running_loop().sock_recv(control, 1)
    for server in servers:
        server.close()


if __name__ == "__main__":
    try:
        asyncio.run(_serve(socket.socket(fileno=sys.stdin.fileno()), sys.argv[1]))
    finally:
        shutil.rmtree(sys.argv[1])  # Its parent may have been killed.
