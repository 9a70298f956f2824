"""Opens TCP connections by name, for nodes and clients.

The lookup has a time limit of its own, since each silent name server costs 5 s. Then the addresses race (RFC 8305).
Each connection looks its name up again. If that is slow or fails, it uses the addresses that were found last.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import os
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, Future
from typing import Any, Final, TypeVar

from aiohappyeyeballs import AddrInfoType, start_connection

LOOKUP_TIMEOUT_S: Final = 30.0
"""By default, the system asks up to three name servers twice."""
HEAD_START_S: Final = 0.25
"""The lead of an address over the next one, and of a new lookup over the known addresses."""

_Result = TypeVar("_Result")


class DialError(OSError):
    """A connection was not made. The text names the step that failed."""


class Dialler:
    """Remembers the addresses of the names that it has dialled."""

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
            # A name that has failed must not keep a client from its other nodes again and again.
            addresses = await name.addresses(timeout_s if name.failure else self._lookup_timeout_s)
            where = f" at {', '.join(address[4][0] for address in addresses)}"
            if name.failure:
                where += f", known from an earlier lookup; {name.failure}"
        try:
            async with self._time_limit(timeout_s + HEAD_START_S * (len(addresses) - 1)):
                return await start_connection(
                    addresses, happy_eyeballs_delay=HEAD_START_S, socket_factory=lambda one: _Socket(*one[:3])
                )
        except TimeoutError as error:
            raise DialError(f"no TCP connection within {timeout_s:g} s{where}") from error
        except ConnectionRefusedError as error:
            raise DialError(f"refused{where}") from error
        except (OSError, RuntimeError) as error:  # uvloop raises both.
            reason = os.strerror(error.errno).lower() if isinstance(error, OSError) and error.errno else error
            raise DialError(f"no TCP connection ({reason}){where}") from error


class _Socket(socket.socket):
    """Leaves its descriptor to uvloop, once uvloop has taken it.

    If a transport is dropped, or ends before `create_connection` returns, uvloop closes the descriptor without telling
    the socket. A plain socket would close it again, when it may belong to a file.
    """

    _io_refs: int
    """uvloop counts its transport here, which also makes `close` wait."""

    def __del__(self) -> None:
        if getattr(self, "_io_refs", 0):  # It is missing if the system refused to make the socket.
            self.detach()
        elif self.fileno() != -1:
            self.close()


@contextlib.contextmanager
def closed_on_error(connection: socket.socket) -> Iterator[socket.socket]:
    """Guards a socket while it is handed to a transport."""
    try:
        yield connection
    except BaseException:
        connection.close()
        raise


def _literal(host: str, port: int) -> Sequence[AddrInfoType]:
    """The address that `host` spells out. Empty if it needs a lookup, as the interface in fe80::1%eth0 does."""
    try:
        family = socket.AF_INET if ipaddress.ip_address(host).version == 4 else socket.AF_INET6
    except ValueError:
        return ()
    return () if "%" in host else [(family, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (host, port))]


class _Name:
    """A name has one lookup at a time. It goes on if its callers give up, so that later ones have its result."""

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port = host, port
        self._known: Sequence[AddrInfoType] = ()
        self._lookup: asyncio.Future[Any] | None = None
        self.failure: str | None = None

    async def addresses(self, timeout_s: float) -> Sequence[AddrInfoType]:
        loop = asyncio.get_running_loop()
        lookup = self._lookup  # The loop of another thread may replace it.
        if lookup is None or lookup.get_loop() is not loop:
            lookup = self._lookup = loop.run_in_executor(
                _DaemonThreads(), socket.getaddrinfo, self._host, self._port, 0, socket.SOCK_STREAM, socket.IPPROTO_TCP
            )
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
    """A lookup cannot be interrupted. In the loop's own pool, it would delay other work and the end of the process."""

    def submit(self, function: Callable[..., _Result], /, *arguments: Any, **named: Any) -> Future[_Result]:
        result: Future[_Result] = Future()
        result.set_running_or_notify_cancel()

        def run() -> None:
            try:
                result.set_result(function(*arguments, **named))
            except Exception as error:  # noqa: BLE001 (the future raises it)
                result.set_exception(error)

        try:
            threading.Thread(target=run, name="lookup", daemon=True).start()
        except RuntimeError as error:
            if "interpreter shutdown" not in str(error):
                raise
            run()  # Python 3.12.1 starts no thread for a function of `atexit`, which may have orders to cancel.
        return result
