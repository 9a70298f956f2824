"""A link with little bandwidth, for tests in virtual time."""

import asyncio
from contextlib import ExitStack, asynccontextmanager, suppress
from urllib.parse import urlsplit

from tests.support.server import free_listener, url_of


class SlowLink:
    """Relays to a server. Towards the client, each connection carries `bytes_per_s`."""

    def __init__(self, target: str, bytes_per_s: float) -> None:
        self.listener = free_listener()
        self.url = url_of(self.listener)
        self.bytes_per_s = bytes_per_s
        self.tasks = []
        self._target = urlsplit(target)

    async def relay(self, reader, writer):
        self.tasks.append(asyncio.current_task())
        with suppress(asyncio.CancelledError), ExitStack() as stack:
            stack.callback(writer.transport.abort)
            far_reader, far_writer = await asyncio.open_connection(self._target.hostname, self._target.port)
            stack.callback(far_writer.transport.abort)
            await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer, is_slow=True))

    async def _copy(self, reader, writer, *, is_slow=False):
        try:
            with suppress(OSError):
                while data := await reader.read(512):
                    await asyncio.sleep(len(data) / self.bytes_per_s if is_slow else 0)
                    writer.write(data)
                    await writer.drain()
        finally:
            writer.close()


@asynccontextmanager
async def slow_link(target: str, bytes_per_s: float):
    link = SlowLink(target, bytes_per_s)
    server = await asyncio.start_server(link.relay, sock=link.listener)
    try:
        yield link
    finally:
        server.close()
        for task in link.tasks:
            task.cancel()
        await asyncio.gather(*link.tasks, return_exceptions=True)
