"""The FIX acceptor. It listens while the node is ready, and authenticates each Logon."""

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Final

from structlog import get_logger

from raftbook.basics.jobs import Job
from raftbook.basics.listening import Acceptor
from raftbook.errors import ProblemError, RaftbookError
from raftbook.extras.fix.connection import FixConnection, OpenService
from raftbook.extras.fix.market_data import MarketData
from raftbook.extras.fix.protocol.logon import Logon, Purpose
from raftbook.extras.fix.trading import Trading
from raftbook.security.client_addresses import source_of
from raftbook.serving.server.server import BoundedServer
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.feeds.alarm import Alarm
from raftbook.serving.service.fix_metrics import FixFigures
from raftbook.serving.service.on_node import NodeExchangeService

_log = get_logger()

REVIEW_S: Final = 0.1
"""How often the acceptor checks whether the node is ready."""
_LISTEN_AGAIN_S: Final = 5.0


class FixAcceptor:
    """Accepts FIX connections, with the limits and the TLS of `server`. `bind` returns a new bound socket.

    It listens only while the node is ready: some FIX engines never fail over if a host accepts and then closes.
    """

    def __init__(
        self,
        service: NodeExchangeService,
        server: BoundedServer,
        bind: Callable[[], socket.socket],
        figures: FixFigures,
    ) -> None:
        self.comp_id = service.reads.config.fix.comp_id
        self._service = service
        self._server = server
        self._bind = bind
        self._figures = figures
        self._acceptor: Acceptor | None = None
        self._listens_from = 0.0
        self._alarm = Alarm()
        self._connections: set[FixConnection] = set()
        self._logged_on: dict[tuple[str, str], FixConnection] = {}
        """The connections that are logged on, by SenderCompID and TargetCompID."""
        self._tickets = count(1)
        self._tradings: list[Trading] = []
        """The trading and drop copy sessions. After a disconnect, each stays until it has submitted `SessionLogoff`."""
        service.listen_to_entries(self._tell_tradings, lambda: bool(self._tradings))

    # Listening.

    def start(self) -> None:
        self._review()

    def stop(self) -> None:
        self._alarm.cancel()
        self._stop_listening()
        self.disconnect("the node stops")

    def disconnect(self, reason: str) -> None:
        """Ends all connections without Logout."""
        for connection in tuple(self._connections):
            connection.cut(reason)

    def _review(self) -> None:
        now = asyncio.get_running_loop().time()
        self._alarm.set(now + REVIEW_S, self._review)
        self._tell_tradings()  # A logoff may be waiting for room in the node's command queue.
        self._tradings = [trading for trading in self._tradings if not trading.is_done]
        trouble = self._service.trouble
        if trouble is not None:
            self.disconnect(trouble)
        if trouble is not None or not self._service.is_ready:
            self._stop_listening()  # Open connections stay open, so they survive an election.
        elif self._acceptor is None and now >= self._listens_from:
            try:
                self._acceptor = self._server.listen(self._bind(), partial(FixConnection, self))
            except (RaftbookError, OSError) as error:
                self._listens_from = now + _LISTEN_AGAIN_S
                _log.error("not listening for FIX clients", error=str(error), pause_s=_LISTEN_AGAIN_S)
                self._server.jobs.failed(Job.FIX_LISTENING, str(error))
            else:
                self._server.jobs.succeeded(Job.FIX_LISTENING)

    def _stop_listening(self) -> None:
        acceptor, self._acceptor = self._acceptor, None
        if acceptor is not None:
            acceptor.close()

    # What a connection calls.

    def rival_clocks_ahead_ns(self) -> tuple[int, ...]:
        return self._service.rival_clocks_ahead_ns()

    def connected(self, connection: FixConnection, /) -> None:
        self._connections.add(connection)
        if self._acceptor is None:
            connection.cut("the node is not ready")

    def disconnected(self, connection: FixConnection, /) -> None:
        self._connections.discard(connection)
        self._figures.refused_logons += connection.session.has_refused_logon
        logon = connection.logon
        if logon is not None and connection.service is not None:
            names = {"client": connection.client, "sender": logon.sender, "target": logon.target}
            _log.info("FIX connection closed", reason=connection.session.end_reason, **names)
        if logon is not None and self._logged_on.get((logon.sender, logon.target)) is connection:
            del self._logged_on[logon.sender, logon.target]
            self._figures.connections[logon.purpose.name.lower()] -= 1

    def decide(self, connection: FixConnection, logon: Logon, /) -> None:
        session = connection.session
        if session.is_closed:
            return
        connection.wake()
        if connection.service is None:  # A later Logon on the same connection only resets the sequence numbers.
            try:
                caller = self._caller_of(connection, logon)
            except ProblemError as problem:
                if problem.retry_after_s is None:
                    session.refuse(f"Logon refused: {problem.detail}")
                else:
                    connection.loop.call_later(problem.retry_after_s, self.decide, connection, logon)
                return
            self._replace_older(connection, logon)
            connection.service = self._service_of(connection, caller, logon)
            _log.info("FIX logon", sender=logon.sender, target=logon.target, caller=caller.name)
        connection.service.log_on(logon)

    def _service_of(self, connection: FixConnection, caller: Caller, logon: Logon) -> OpenService:
        if logon.purpose is Purpose.MARKET_DATA:
            return MarketData(self._service, caller, connection)
        trading = Trading(self._service, caller, connection, logon, next(self._tickets))
        self._tradings.append(trading)
        return trading

    def _tell_tradings(self) -> None:
        """Tells each trading session that log entries were applied. O(sessions at this node)."""
        for trading in self._tradings:
            trading.hear_of_entries()

    def _caller_of(self, connection: FixConnection, logon: Logon) -> Caller:
        """Authenticates the Logon, and checks the key's role and account. Raises ProblemError."""
        service = self._service
        caller = service.admit("unknown" if connection.client is None else source_of(connection.client[0]))
        if service.keys is not None:
            caller.sign_in(service.keys.of_fix_password(logon.username, logon.password, logon.sender, logon.target))
        caller.check_role(logon.purpose.role)
        caller.check_account(logon.account)
        return caller

    def _replace_older(self, connection: FixConnection, logon: Logon) -> None:
        """Closes the session's previous connection, so that the client need not wait for a dead one to time out."""
        older = self._logged_on.get((logon.sender, logon.target))
        self._logged_on[logon.sender, logon.target] = connection
        if older is None:
            self._figures.connections[logon.purpose.name.lower()] += 1
        else:
            older.cut("the session has logged on again")
