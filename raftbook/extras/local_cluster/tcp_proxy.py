"""A TCP proxy whose link can be cut, in one or both directions, and healed: a network fault between two processes.

It runs in a thread of its own, so that callers without a loop can use it:

    with TcpProxy(listen_port=0, target_port=7101) as proxy:
        ...                             # a node is told that its peer is at 127.0.0.1:proxy.listen_port
        proxy.cut()                     # like a pulled cable: nothing arrives, nobody is told
        proxy.heal()                    # what was on its way goes on, as after TCP's retransmission
        proxy.cut(refuse=True)          # like a killed process: connections are reset, new ones refused
"""

import asyncio
import threading
from collections.abc import Coroutine
from typing import Literal, Self

Direction = Literal["both", "to_target", "from_target"]

_DEADLINE_S = 60.0
_CHUNK_SIZE_BYTES = 65_536
_CHUNKS_ON_THE_WAY = 64
"""Limits the data in flight. Beyond it, the sender blocks, as on a real link."""


class TcpProxy:
    """Forwards connections from `listen_port` to `target_port`, with a delay of `delay_s`. Both are on `host`."""

    new_loop = staticmethod(asyncio.SelectorEventLoop)  # The same loop on every system.

    def __init__(self, listen_port: int, target_port: int, *, host: str = "127.0.0.1", delay_s: float = 0.0) -> None:
        self.listen_port = listen_port
        self.target_port = target_port
        self.delay_s = delay_s
        self._host = host
        self._links: set[asyncio.Task[None]] = set()
        self._server: asyncio.Server | None = None
        self._loop = self.new_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name=f"proxy to {target_port}", daemon=True)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Listens, and replaces a `listen_port` of 0 with the real one. Raises OSError if the port is taken."""
        self._thread.start()
        try:
            self._run(self._start())
        except BaseException:
            self._stop_thread()
            raise

    def stop(self) -> None:
        self._run(self._refuse())
        self._stop_thread()

    def cut(self, direction: Direction = "both", *, refuse: bool = False) -> None:
        """Blocks all traffic in `direction`, including the close of a connection.

        New connections are accepted and lead nowhere until the link heals. With `refuse`, all connections are
        reset and new ones refused instead.
        """
        self._run(self._cut(direction, refuse=refuse))

    def heal(self) -> None:
        """Resumes forwarding, beginning with the bytes that were held back."""
        self._run(self._heal())

    @property
    def connections(self) -> int:
        """The number of client connections, including those that a cut keeps from reaching the target."""
        return len(self._links)

    # From here on everything runs on the proxy's own loop.

    def next_delay_s(self) -> float:
        """Returns the delay for the chunk just read. Chunks stay in order even if their delays differ."""
        return self.delay_s

    def _run(self, work: Coroutine[None, None, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(_DEADLINE_S)

    def _stop_thread(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(_DEADLINE_S)
        assert not self._thread.is_alive(), "the proxy's thread did not end"
        self._loop.close()

    async def _start(self) -> None:
        self._to_target_open = asyncio.Event()
        self._from_target_open = asyncio.Event()
        await self._heal()

    async def _heal(self) -> None:
        if self._server is None:
            self._server = await asyncio.start_server(self._accepted, self._host, self.listen_port)
            self.listen_port = self._server.sockets[0].getsockname()[1]
        self._to_target_open.set()
        self._from_target_open.set()

    async def _cut(self, direction: Direction, *, refuse: bool) -> None:
        if refuse:
            await self._refuse()
            return
        if direction in ("both", "to_target"):
            self._to_target_open.clear()
        if direction in ("both", "from_target"):
            self._from_target_open.clear()

    async def _refuse(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None
        links = list(self._links)
        for link in links:
            link.cancel()
        await asyncio.gather(*links, return_exceptions=True)

    async def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        link = asyncio.current_task()
        assert link is not None
        self._links.add(link)
        writers = [writer]
        try:
            # A handshake of TCP needs both directions.
            await self._to_target_open.wait()
            await self._from_target_open.wait()
            target_reader, target_writer = await asyncio.open_connection(self._host, self.target_port)
            writers.append(target_writer)
            async with asyncio.TaskGroup() as directions:
                out, back = self._to_target_open, self._from_target_open
                directions.create_task(self._carry(reader, target_writer, out, back))
                directions.create_task(self._carry(target_reader, writer, back, out))
        except* OSError:
            pass  # One end closed or never connected. The other end gets a reset below.
        except* asyncio.CancelledError:
            pass  # The link was cut with `refuse`. Nobody awaits this task's result.
        finally:
            for end in writers:
                end.transport.abort()
            self._links.discard(link)

    async def _carry(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, gate: asyncio.Event, way_back: asyncio.Event
    ) -> None:
        """Forwards one direction until EOF. An OSError that occurs during a cut is raised only after `heal`."""
        on_the_way: asyncio.Queue[tuple[float, bytes | OSError]] = asyncio.Queue(_CHUNKS_ON_THE_WAY)

        async def deliver() -> None:
            while True:
                due_s, data = await on_the_way.get()
                await asyncio.sleep(max(0.0, due_s - self._loop.time()))
                await gate.wait()
                if isinstance(data, OSError):
                    raise data
                try:
                    if not data:
                        writer.write_eof()
                        return
                    writer.write(data)
                    await writer.drain()
                except OSError:
                    await way_back.wait()
                    raise

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(deliver())
            data: bytes | OSError = b"-"
            while data and not isinstance(data, OSError):
                try:
                    data = await reader.read(_CHUNK_SIZE_BYTES)
                except OSError as error:
                    data = error
                await on_the_way.put((self._loop.time() + self.next_delay_s(), data))
