"""Sockets that are handed to uvloop. tests/client/values/test_names.py has names and addresses."""

import asyncio
import os
import socket

import uvloop

from raftbook.basics.dialling import Dialler


def test_an_aborted_connection_does_not_close_a_file_that_reuses_its_descriptor():
    class Protocol(asyncio.Protocol):
        def connection_made(self, transport):
            transport.abort()

    async def connect_and_open(address):
        connection = await Dialler().connect(*address, 5)
        await asyncio.get_running_loop().create_connection(Protocol, sock=connection)
        return os.open(os.devnull, os.O_RDONLY)  # It gets the same descriptor.

    with socket.create_server(("127.0.0.1", 0)) as server:
        os.close(uvloop.run(connect_and_open(server.getsockname())))
