"""Opens TCP connections to host names, for nodes and clients.

The DNS lookup has its own time limit, since each unresponsive name server costs 5 s. The addresses are then tried in
parallel (RFC 8305). Each connection looks its name up again. If that is slow or fails, it uses the addresses that were
found last.
"""

import asyncio
import contextlib
import ipaddress
import os
import socket
import weakref
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any, Final

from aiohappyeyeballs import AddrInfoType, start_connection

from raftbook.basics.systems import CAN_FORK
from raftbook.basics.threads import has_greenlets, start_real_thread, unpatched

LOOKUP_TIMEOUT_S: Final = 30.0
"""The time limit of a DNS lookup. By default, the system tries up to three name servers twice, for 5 s each."""
HEAD_START_S: Final = 0.25
"""The delay before the next address is tried. It is also the wait for a new lookup before cached addresses are used."""

_SOCKETS: Final[weakref.WeakKeyDictionary[socket.socket, os.stat_result]] = weakref.WeakKeyDictionary()
"""The sockets of all diallers, each with the identity of its descriptor."""


class DialError(OSError):
    """A connection attempt failed. The message names the step that failed."""


class Dialler:
    """Opens connections, and caches the addresses of each name."""

    def __init__(self, lookup_timeout_s: float = LOOKUP_TIMEOUT_S) -> None:
        self._lookup_timeout_s = lookup_timeout_s
        self._names: dict[tuple[str, int], _Name] = {}

    def _time_limit(self, timeout_s: float) -> contextlib.AbstractAsyncContextManager[object]:
        return asyncio.timeout(timeout_s)

    async def connect(self, host: str, port: int, timeout_s: float) -> socket.socket:
        """Returns a connected socket, or raises DialError. Each address gets at least `timeout_s`."""
        addresses = _literal(host, port)
        where = ""
        if not addresses:
            name = self._names.setdefault((host, port), _Name(host, port))
            # If the lookup of this name has failed before, wait only `timeout_s` instead of the longer DNS timeout.
            # Otherwise the name would keep delaying the client's attempts at other nodes.
            addresses = await name.addresses(timeout_s if name.failure else self._lookup_timeout_s)
            where = f" at {', '.join(address[4][0] for address in addresses)}"
            if name.failure:
                where += f", known from an earlier lookup; {name.failure}"
        try:
            async with self._time_limit(timeout_s + HEAD_START_S * (len(addresses) - 1)):
                # gevent may have replaced the class of sockets since the import. anyio takes only the new one.
                kind = socket.socket if has_greenlets() else _Socket
                return await start_connection(
                    addresses, happy_eyeballs_delay=HEAD_START_S, socket_factory=lambda one: _own(kind(*one[:3]))
                )
        except TimeoutError as error:
            raise DialError(f"no TCP connection within {timeout_s:g} s{where}") from error
        except ConnectionRefusedError as error:
            raise DialError(f"refused{where}") from error
        except (OSError, RuntimeError) as error:  # uvloop raises both types.
            reason = os.strerror(error.errno).lower() if isinstance(error, OSError) and error.errno else error
            raise DialError(f"no TCP connection ({reason}){where}") from error


class _Socket(socket.socket):
    """A socket that does not close its descriptor once uvloop has taken it over.

    If a transport is dropped, or ends before `create_connection` returns, uvloop closes the descriptor without telling
    the socket. A plain socket would close it again, and by then the number may belong to a file.
    """

    _io_refs: int
    """uvloop increments this count for its transport. While it is above zero, `close` is deferred."""

    def __del__(self) -> None:
        if getattr(self, "_io_refs", 0):  # The attribute is missing if creating the socket failed.
            self.detach()
        elif self.fileno() != -1:
            self.close()


def _own(connection: socket.socket) -> socket.socket:
    if CAN_FORK:
        _SOCKETS[connection] = os.fstat(connection.fileno())
    return connection


def _drop_in_child() -> None:
    """Drops a forked child's copies of the connections. They would keep each one open after the parent has died.

    It puts /dev/null in their place. A shutdown, or a change of the shared selector, would hit the parent too. After
    a plain close, the inherited objects could later close a file that has got the same number.
    """
    for connection, identity in list(_SOCKETS.items()):
        with contextlib.suppress(OSError):  # It is closed. uvloop may have done that without telling the socket.
            if os.path.samestat(os.fstat(connection.fileno()), identity):
                with open(os.devnull, "rb", buffering=0) as nothing:  # noqa: PTH123 (no path is needed)
                    os.dup2(nothing.fileno(), connection.fileno(), inheritable=False)


if CAN_FORK:
    os.register_at_fork(after_in_child=_drop_in_child)


@contextlib.contextmanager
def closed_on_error(connection: socket.socket) -> Iterator[socket.socket]:
    """Closes the socket if the block raises. Use it while handing a socket to a transport."""
    try:
        yield connection
    except BaseException:
        connection.close()
        raise


def _literal(host: str, port: int) -> Sequence[AddrInfoType]:
    """Returns the address if `host` is an IP literal, and () if it needs a lookup. fe80::1%eth0 needs one too."""
    try:
        family = socket.AF_INET if ipaddress.ip_address(host).version == 4 else socket.AF_INET6
    except ValueError:
        return ()
    return () if "%" in host else [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]


class _Name:
    """The cached addresses of one host name, with at most one lookup at a time.

    A lookup continues if its callers time out, so that later callers get its result.
    """

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port = host, port
        self._known: Sequence[AddrInfoType] = ()
        self._lookup: asyncio.Future[Any] | None = None
        self.failure: str | None = None

    async def addresses(self, timeout_s: float) -> Sequence[AddrInfoType]:
        loop = asyncio.get_running_loop()
        lookup = self._lookup  # Keep a local reference, since another thread's loop may replace the attribute.
        if lookup is None or lookup.get_loop() is not loop:
            query = self._host, self._port, 0, socket.SOCK_STREAM, socket.IPPROTO_TCP
            lookup = self._lookup = loop.run_in_executor(_DaemonThreads(), unpatched("socket", "getaddrinfo"), *query)
            lookup.add_done_callback(self._take)
        await asyncio.wait((lookup,), timeout=HEAD_START_S if self._known else timeout_s)
        if not self._known:
            self.failure = self.failure or f"the lookup of {self._host} got no answer within {timeout_s:g} s"
            raise DialError(self.failure)
        return self._known

    def _take(self, lookup: asyncio.Future[Any]) -> None:
        self._lookup = None
        if not lookup.cancelled():
            try:
                self._known, self.failure = lookup.result(), None
            except (OSError, UnicodeError) as error:
                self.failure = f"the lookup of {self._host} failed: {getattr(error, 'strerror', None) or error}"


class _DaemonThreads(Executor):
    """Runs each DNS lookup in its own daemon thread.

    A lookup cannot be interrupted. In the loop's default pool, it would delay other work and the exit of the process.
    Only the loop's thread touches the future. Under gevent, its lock cannot wake another thread.
    """

    def submit[ResultT](self, function: Callable[..., ResultT], /, *arguments: Any, **named: Any) -> Future[ResultT]:
        result, loop = Future[ResultT](), asyncio.get_running_loop()
        result.set_running_or_notify_cancel()

        def run() -> None:
            try:
                settle = partial(result.set_result, function(*arguments, **named))
            except Exception as error:  # noqa: BLE001 (the future raises it)
                settle = partial(result.set_exception, error)
            with contextlib.suppress(RuntimeError):  # The loop has been closed.
                loop.call_soon_threadsafe(settle)

        start_real_thread(run, "lookup")
        return result
