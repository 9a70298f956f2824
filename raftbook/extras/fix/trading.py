"""Connects a trading or drop copy session to the node. The logic is in protocol/logged.py."""

import asyncio
from collections.abc import Callable, Iterable, Sequence
from math import inf

from raftbook.errors import BusyError, ProblemError, StorageFullError
from raftbook.extras.fix.connection import FixConnection
from raftbook.extras.fix.market_data import ServiceSink, count_request, log_out_for
from raftbook.extras.fix.protocol.logged import LoggedSession
from raftbook.extras.fix.protocol.logon import Logon
from raftbook.queries import State
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import Client
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.on_node import NodeChannel, NodeExchangeService
from raftbook.vocabulary.commands import SessionStep


class _ServiceLog:
    """Gives a FIX session access to the node's state and Raft log. Implements `Log` of protocol/service.py."""

    def __init__(self, service: NodeExchangeService, channel: NodeChannel, connection: FixConnection) -> None:
        self.origin = service.origin
        self._service = service
        self._reads = service.reads
        self._channel = channel
        self._connection = connection
        self.reading: asyncio.Task[None] | None = None

    @property
    def state(self) -> State:
        return self._reads.feed

    @property
    def order_refusal(self) -> str:
        return self._service.order_refusal

    def may_ask(self, outstanding: int, /) -> bool:
        caller = self._channel.caller
        return self._channel.has_room(outstanding) and (
            caller.is_unrestricted or count_request(caller, self._connection)
        )

    def enter(self, account: str, steps: Sequence[SessionStep], /) -> range:
        trouble = self._service.trouble
        if trouble is not None and any(request is not None for _, request in steps):
            self._connection.cut(trouble)  # The client sends its requests again at another node.
            return range(0)
        try:
            return self._channel.enter_for_session(account, steps)
        except (BusyError, StorageFullError) as error:
            self._connection.wake_in(error.retry_after_s)
        except ProblemError as problem:
            self._connection.cut(problem.detail)  # A Logout would wait forever behind the refused commands.
        return range(0)

    def read(self, size: int, begin: Callable[[], Iterable[bytes]], then: Callable[[Sequence[bytes]], None], /) -> None:
        async def read() -> None:
            try:
                then(await self._service.slices.values(self._channel.caller.name, size, begin))
                self._connection.wake()
            except Exception as error:  # noqa: BLE001 (it ends this session and no other)
                log_out_for(error, "the orders", self._connection)
            self.reading = None

        self.reading = asyncio.create_task(read())


class Trading:
    """Runs a trading or drop copy session. After a disconnect, the acceptor calls `review` until `is_done` is true."""

    def __init__(
        self, service: NodeExchangeService, caller: Caller, connection: FixConnection, logon: Logon, ticket: int
    ) -> None:
        self._connection = connection
        self._channel = service.open_channel(
            caller, Client(Outlet(ServiceSink(connection), service.limits.subscriber_backlog_bytes))
        )
        self._log = log = _ServiceLog(service, self._channel, connection)
        self._logged = LoggedSession(connection.session, logon, log, ticket, service.reads.config.fix.max_resent_age_s)

    @property
    def is_done(self) -> bool:
        return self._logged.is_done

    def log_on(self, logon: Logon) -> None:
        self._logged.log_on(logon, self._connection.now())

    def review(self) -> float:
        self._logged.review(self._connection.now())
        return self._logged.due_at_s

    def flush(self) -> None:
        self._logged.flush()
        if self._logged.due_at_s == -inf:
            self._connection.wake()

    def hear_of_entries(self) -> None:
        if self._connection.session.is_closed:
            self.review()
        elif self._logged.has_news:
            self._connection.wake()

    async def close(self) -> None:
        reading, self._log.reading = self._log.reading, None
        if reading is not None:
            reading.cancel()
        await self._channel.close()
