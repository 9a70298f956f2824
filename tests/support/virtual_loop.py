"""An event loop with virtual time and connections in memory. tests/conftest.py says which tests run on it.

When nothing is left to do, its clock jumps to the next timer. So waiting costs nothing, and no timeout fires because
the machine is slow. That needs connections on which nothing is under way: each is a pair of local sockets, where bytes
can be read as soon as they are written. The real protocols of the server, httpx2 and websockets run on top, with real
back pressure. Threads and processes do not follow this time, so a test that has any needs the marker `real_loop`.
"""

import asyncio
import contextlib
import errno
import itertools
import os
import selectors
import socket
import weakref
from collections import deque

Address = tuple[str, int]

_HOST = "127.0.0.1"
_ITERATION_S = 1e-5
"""Each iteration of the loop takes this long, so a task that never waits still reaches its timeout."""


class _Selector(selectors.DefaultSelector):
    now = 0.0

    def select(self, timeout=None):
        events = super().select(0)
        if not events and timeout is None:
            raise RuntimeError("all tasks wait, and no timer is set; if a thread or a process works, use `real_loop`")
        self.now += _ITERATION_S if events else max(timeout, _ITERATION_S)
        return events


class _End(socket.socket):
    """One end of a pair of local sockets, with the addresses that it would have over TCP."""

    def __init__(self, end: socket.socket, address: Address, peer_address: Address) -> None:
        super().__init__(fileno=end.detach())
        self.setblocking(False)
        self._address, self._peer_address = address, peer_address

    def getsockname(self):
        return self._address

    def getpeername(self):
        return self._peer_address


class Listener(_End):
    """It is readable while a connection waits. Those that it accepts have its send buffer, as over TCP."""

    def __init__(self, port: int) -> None:
        own, self._bell = socket.socketpair()
        super().__init__(own, (_HOST, port), (_HOST, 0))
        self._waiting: deque[_End] = deque()
        self._ends: weakref.WeakSet[_End] = weakref.WeakSet()
        self._refuses = False
        self._paused: list[asyncio.Transport] | None = None

    def listen(self, _backlog=0) -> None:
        pass

    def accept(self):
        self.recv(1)
        end = self._waiting.popleft()
        return end, end.getpeername()

    def close(self) -> None:
        for end in (self._bell, *self._waiting):
            end.close()
        self._refuses = True
        super().close()

    def connect_from(self, address: Address) -> socket.socket:
        if self._refuses:
            raise _refusal()
        near, far = socket.socketpair()
        far.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) // 2)
        self._waiting.append(_End(far, self._address, address))
        self._ends.add(self._waiting[-1])
        if self._paused is None:
            self._bell.send(b"!")
        return _End(near, address, self._address)

    def cut(self, *, refuse: bool) -> None:
        """As of TcpProxy: like a killed process, it ends its connections and refuses new ones."""
        assert refuse
        self._refuses = True
        for end in self._ends:
            with contextlib.suppress(OSError):  # It is closed already.
                end.shutdown(socket.SHUT_RDWR)

    def hang(self) -> None:
        """Like a frozen process, its server reads nothing and accepts no connection until `heal`."""
        transports = asyncio.get_running_loop()._transports
        self._paused = [transports[end.fileno()] for end in self._ends if end.fileno() in transports]
        for transport in self._paused:
            transport.pause_reading()

    def heal(self) -> None:
        self._refuses = False
        if self._paused is not None:
            self._bell.send(b"!" * len(self._waiting))
            for transport in self._paused:
                transport.resume_reading()
            self._paused = None


def _refusal() -> OSError:
    return ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))


class VirtualLoop(asyncio.SelectorEventLoop):
    """Its connections lead only to its own listeners, whatever the host is."""

    def __init__(self) -> None:
        self._clock = _Selector()
        self._listeners: dict[int, Listener] = {}
        self._dialled: weakref.WeakKeyDictionary[socket.socket, tuple[Address, Address]] = weakref.WeakKeyDictionary()
        self._ports = itertools.count(20_000)
        super().__init__(self._clock)

    def time(self) -> float:
        return self._clock.now

    def stand_still(self, duration_s: float) -> None:
        """As if the caller had computed for so long."""
        self._clock.now += duration_s

    def new_listener(self) -> Listener:
        port = next(self._ports)
        self._listeners[port] = Listener(port)
        return self._listeners[port]

    def connect(self, port: int, from_host: str = _HOST) -> socket.socket:
        if port not in self._listeners:
            raise _refusal()
        return self._listeners[port].connect_from((from_host, next(self._ports)))

    async def sock_connect(self, sock, address):
        """Puts one end of a pair under the socket's descriptor."""
        with self.connect(address[1]) as end:
            os.dup2(end.fileno(), sock.fileno(), inheritable=False)
            self._dialled[sock] = end.getsockname(), end.getpeername()

    async def create_connection(self, protocol_factory, host=None, port=None, *, sock=None, **options):
        if sock in self._dialled:
            sock = _End(sock, *self._dialled.pop(sock))
        from_host, _ = options.pop("local_addr", None) or (_HOST, 0)
        if options.get("ssl"):
            options.setdefault("server_hostname", host)
        return await super().create_connection(protocol_factory, sock=sock or self.connect(port, from_host), **options)

    async def create_server(self, protocol_factory, host=None, port=None, *, sock=None, **options):
        assert not port, "the loop chooses the port"
        return await super().create_server(protocol_factory, sock=sock or self.new_listener(), **options)

    async def getaddrinfo(self, host, port, **_options):
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (_HOST, port))]

    def run_in_executor(self, executor, func, *args):
        """On the loop, because its time would not wait for a thread."""

        async def run():
            return await self.getaddrinfo(*args[:2]) if func is socket.getaddrinfo else func(*args)

        return self.create_task(run())


def virtual_loop() -> VirtualLoop | None:
    """The loop that runs, if it is a virtual one."""
    loop = asyncio._get_running_loop()
    return loop if isinstance(loop, VirtualLoop) else None
