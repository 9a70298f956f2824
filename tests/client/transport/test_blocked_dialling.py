"""A program that blocks its loop while the client connects does not make the node look unreachable."""

import asyncio
import socket
import time

from raftbook.client.transport.proxy import dialler_of

TIMEOUT_S = 0.2


class BlockedLoop(asyncio.SelectorEventLoop):
    """The program computes for longer than the timeout, just before a connection is made."""

    async def sock_connect(self, sock, address):
        self.call_soon(time.sleep, 1.1 * TIMEOUT_S)
        for _ in range(5):
            await asyncio.sleep(0)
        await super().sock_connect(sock, address)


def test_a_blocked_event_loop_does_not_count_towards_the_connect_timeout():
    with socket.create_server(("127.0.0.1", 0)) as listener, asyncio.Runner(loop_factory=BlockedLoop) as runner:
        address = listener.getsockname()
        with runner.run(dialler_of("", 1.0).connect(*address, TIMEOUT_S)) as connection:
            assert connection.getpeername() == address
