"""The public address of a venue: a reverse proxy that passes bytes to one node, until that node fails."""

import asyncio
from contextlib import closing, suppress
from typing import NamedTuple

from tests.client.lives.venue import PORTS
from tests.client.lives.wires import Dialled, End, Listener, ProgramLoop

HOST, OWN_PORT = "127.0.0.9", 8080
CHECK_S, FALL = 1.0, 2
"""As in deploy/haproxy.cfg: the pause and the time limit of a check, and the failed checks that give up a node."""
ERROR_PAGE = b"HTTP/1.1 404 Not Found\r\nContent-Length: 8\r\nConnection: close\r\n\r\nno route"
_UNAVAILABLE = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%b"
NODE_LOST, NO_NODE = (
    _UNAVAILABLE % (len(body), body)
    for body in (b"upstream reset", b'{"status":503,"code":"no_node","detail":"no node","retry_after_s":1}')
)
"""Envoy's answer if a node dies with a request, and that of deploy/haproxy.cfg if a request reaches no node."""


class Layout(NamedTuple):
    """With a `proxy_port`, clients get only the proxy's URL. With `hides_nodes`, the nodes drop their packets."""

    proxy_port: int | None = None
    hides_nodes: bool = False


DIRECT = Layout()
OPTIONAL_PROXY = Layout(OWN_PORT)
ONLY_PROXY = Layout(OWN_PORT, hides_nodes=True)
ONLY_PROXY_ON_NODE_PORT = Layout(PORTS["n1"], hides_nodes=True)
LAYOUTS = (DIRECT, OPTIONAL_PROXY, ONLY_PROXY, ONLY_PROXY_ON_NODE_PORT, DIRECT)


class _Pipe(asyncio.Protocol):
    def __init__(self, to: End) -> None:
        self.to = to

    def data_received(self, data: bytes) -> None:
        self.to.write(data)

    def connection_lost(self, _error) -> None:
        self.to.close()


class _Answers(_Pipe):
    is_awaited = False

    def data_received(self, data: bytes) -> None:
        self.is_awaited = False
        super().data_received(data)

    def connection_lost(self, error) -> None:
        if self.is_awaited:
            self.to.write(NODE_LOST)
        super().connection_lost(error)


class _Requests(_Pipe):
    def __init__(self, to: End, answers: _Answers) -> None:
        self.to, self.answers = to, answers

    def data_received(self, data: bytes) -> None:
        self.answers.is_awaited |= data.startswith((b"GET /", b"POST /"))
        super().data_received(data)


class _ErrorPage(_Pipe):
    def __init__(self, to: End, page: bytes) -> None:
        self.to, self.page = to, page

    def data_received(self, _request: bytes) -> None:
        self.to.write(self.page)
        self.to.close()


class Proxy:
    def __init__(self, loop: ProgramLoop, port: int, node: str) -> None:
        self.loop, self.url, self.node = loop, f"http://{HOST}:{port}", node
        self._failed_checks = dict.fromkeys(PORTS, 0)
        self._ends: dict[str, list[End]] = {name: [] for name in PORTS}
        self.listener = Listener(loop, OWN_PORT)
        self.listener.on_ready = lambda: loop.create_task(self._serve(self.listener.accept()[0]))
        self.recover()
        loop.wires.aliases[HOST, port] = OWN_PORT
        self.checks = [loop.create_task(self._check(name)) for name in PORTS]
        loop.wake()

    def fail(self, *, with_error_pages: bool) -> None:
        self.has_route = False
        if not with_error_pages:
            self.listener.close()
        self.loop.wires.reset(self.loop.name)

    def recover(self) -> None:
        self.has_route = True
        self.listener.listen(0)

    async def _serve(self, client: End) -> None:
        if not self.has_route:
            client.attach(_ErrorPage(client, ERROR_PAGE))
            return
        for name in sorted(PORTS, key=lambda name: (self._is_down(name), name != self.node)):
            with suppress(OSError):
                node = await self._connect(name)
                self.node = name
                self._ends[name].append(node)
                node.attach(answers := _Answers(client))
                client.attach(_Requests(node, answers))
                return
        client.attach(_ErrorPage(client, NO_NODE))

    async def _connect(self, name: str) -> End:
        sock = Dialled()
        try:
            async with asyncio.timeout(FALL * CHECK_S):
                await self.loop.sock_connect(sock, ("127.0.0.1", PORTS[name]))
        except BaseException:
            sock.close()
            raise
        return sock.end

    def _is_down(self, name: str) -> bool:
        """While no node is ready, none counts as down."""
        return self._failed_checks[name] >= FALL and 0 in self._failed_checks.values()

    async def _check(self, name: str) -> None:
        while True:
            self._failed_checks[name] = 0 if await self._is_ready(name) else self._failed_checks[name] + 1
            while self._is_down(name) and self._ends[name]:
                self._ends[name].pop().close()
            await asyncio.sleep(CHECK_S)

    async def _is_ready(self, name: str) -> bool:
        with suppress(OSError):
            async with asyncio.timeout(CHECK_S):
                with closing(await self._connect(name)) as node:
                    node.attach(asyncio.StreamReaderProtocol(answer := asyncio.StreamReader()))
                    node.write(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n")
                    return b" 200 " in await answer.readline()
        return False
