"""Runs a FIX session on a socket. protocol/session.py makes all decisions."""

import asyncio
import time
from collections.abc import Callable, Iterator
from math import inf
from typing import Protocol

from structlog import get_logger

from raftbook.extras.fix.codec.codec import LongMessage, Outgoing
from raftbook.extras.fix.protocol.logon import Logon
from raftbook.extras.fix.protocol.session import Now, SessionProtocol
from raftbook.serving.server.connection import ClientConnection, ServerState
from raftbook.serving.server.formats.problems import unexpected
from raftbook.serving.server.quota import Share
from raftbook.serving.service.feeds.alarm import Alarm

_log = get_logger()


class OpenService(Protocol):
    def log_on(self, logon: Logon, /) -> None:
        """Accepts or refuses an authenticated Logon, either now or in a later call of `review`."""

    def review(self) -> float:
        """Acts on changes in the node's state, before each poll and after the session ends. Returns when next due."""

    def flush(self) -> None:
        """Starts the work that the session's last poll has queued. Called after each poll."""

    async def close(self) -> None:
        """Called once, when the connection is gone."""


class Host(Protocol):
    """What a connection needs from the FIX acceptor (`FixAcceptor`)."""

    comp_id: str

    def rival_clocks_ahead_ns(self) -> tuple[int, ...]: ...
    def connected(self, connection: FixConnection, /) -> None: ...
    def decide(self, connection: FixConnection, logon: Logon, /) -> None:
        """Accepts or refuses the Logon, now or later, and then wakes the connection."""

    def disconnected(self, connection: FixConnection, /) -> None: ...


class FixConnection(ClientConnection):
    """One client's socket. `logon` is its latest Logon. The acceptor sets `service` after authenticating it."""

    def __init__(self, host: Host, state: ServerState, bodies: Share, on_closed: Callable[[], None]) -> None:
        super().__init__(state, bodies, on_closed)
        self._host = host
        self.session = SessionProtocol(host.comp_id, self.limits.header_timeout_s, self.now())
        self.logon: Logon | None = None
        self.service: OpenService | None = None
        self._alarm = Alarm()
        self._is_woken = False
        self._is_reading = True

    def now(self) -> Now:
        return Now(self.loop.time(), time.time_ns(), self._host.rival_clocks_ahead_ns())

    # Called by the acceptor and by the session's service.

    def send(self, message: Outgoing | Iterator[Outgoing]) -> None:
        self.session.send(message)
        self.wake()

    def send_long(self, message: LongMessage) -> None:
        self.session.send_long(message)
        self.wake()

    def wake(self) -> None:
        """Polls the session in the next loop iteration."""
        if not self._is_woken:
            self._is_woken = True
            self.loop.call_soon(self._poll_when_woken)

    def wake_in(self, delay_s: float) -> None:
        if not self.session.is_closed:
            self._alarm.set(self.loop.time() + delay_s, self._poll)

    def log_out(self, reason: str) -> None:
        self.session.log_out(reason)
        self.wake()

    def cut(self, reason: str) -> None:
        """Ends the connection at once, without Logout."""
        self.session.close(reason)
        self.transport.abort()

    # What the server calls.

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # Always TCP.
        super().connection_made(transport)
        self._host.connected(self)
        self.wake()

    def data_received(self, data: bytes) -> None:
        self.session.receive(data)
        self._poll()

    def resume_writing(self) -> None:
        super().resume_writing()
        self.wake()

    def cut_for_not_reading(self) -> None:
        self.cut(f"the client has read nothing for {self.limits.write_timeout_s:g} s (write_timeout_s)")

    def leave(self) -> None:
        self.cut("the node stops")

    def close_if_quiet(self) -> None:
        self.leave()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self.session.close("the connection was lost")
        self._alarm.cancel()
        self._host.disconnected(self)
        service, self.service = self.service, None
        if service is not None:
            service.review()
            self.state.run(service.close())
        else:  # A separate event name keeps port scans from using up the log's rate limit for refused logons.
            event = "FIX logon refused" if self.session.has_refused_logon else "FIX connection without logon"
            _log.warning(event, reason=self.session.end_reason, **self._names())

    # Polling.

    def _poll_when_woken(self) -> None:
        self._is_woken = False
        self._poll()

    def _poll(self) -> None:
        if self.transport.is_closing():
            return
        try:
            self._serve()
        except Exception as error:  # noqa: BLE001 (it ends this connection and no other)
            unexpected(error, client=self.client)
            self.cut("the node had an internal error")

    def _serve(self) -> None:
        session, service = self.session, self.service
        review_at_s = inf if service is None else service.review()
        now = self.now()
        if data := session.poll(now, has_room=self.writable.is_set()):
            self.transport.write(data)
        if service is not None:
            service.flush()
        for note in session.notes:
            _log.warning("FIX client at fault", detail=note, **self._names())
        session.notes.clear()
        if session.is_closed:
            if service is not None:
                service.review()  # Submit `SessionLogoff` now: closing may wait for a slow client.
            self.transport.close()
            return
        if fault := self._count_held_bytes():
            self.cut(fault)
            return
        if session.wants_input != self._is_reading:
            self._is_reading = session.wants_input
            (self.transport.resume_reading if self._is_reading else self.transport.pause_reading)()
        if session.due_at_s <= now.monotonic_s:
            self.wake()
        else:
            self._alarm.set(min(session.due_at_s, review_at_s), self._poll)
        if (logon := session.take_logon()) is not None:
            self.logon = logon
            self._host.decide(self, logon)

    def _count_held_bytes(self) -> str | None:
        """Counts the session's buffers against the memory limit shared with HTTP bodies. Returns an error or None."""
        more_bytes = self.session.held_bytes - self.bodies.held
        if more_bytes < 0:
            self.bodies.release(-more_bytes)
        return self.bodies.take(more_bytes) if more_bytes > 0 else None

    def _names(self) -> dict[str, object]:
        return {"client": self.client, **self.session.names}
