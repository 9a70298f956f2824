"""Order entry over a WebSocket. Many commands are in flight, in order, and each gets a definite answer.

    async with client.session() as session:
        report = await session.submit(order)
        answers = [session.send(order) for order in orders]         # without waiting, in this order
        reports = await asyncio.gather(*answers)

If the connection is lost, the session connects to another node and sends the unanswered commands again, in the same
order. Its driver does that (SENDING.md).
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, Self

from raftbook.client.policy.loops import OwningLoop
from raftbook.client.sending.driver import Driver
from raftbook.client.sending.own_account import OwnAccount
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.sender import DEFAULT_WAIT_S
from raftbook.client.transport.leader import LeaderPreference
from raftbook.client.transport.stream_connection import Streams, encoded
from raftbook.client.values.arguments import CommandLike, as_document, seconds
from raftbook.errors import BusyError, UnreachableError
lazy from raftbook.client.values.documents import Report

MAX_OUTSTANDING: Final = 500
"""The default limit of a session's unanswered commands. Nodes accept up to 1,000 for each connection."""


class Session:
    """Order entry over one WebSocket, open inside `async with`. Leaving the block waits for all outstanding answers.

    After an error in the block, it does not wait. Commands that a node may have accepted then end with
    OutcomeUnknownError, and the other futures are canceled. Cancellation and Ctrl-C cancel all futures, but commands
    that were sent may still run.
    """

    def __init__(
        self,
        streams: Streams,
        *,
        max_outstanding: int = MAX_OUTSTANDING,
        cancel_on_disconnect: str | bool | None = None,
        leader: LeaderPreference,
        choose_node: Callable[[], Awaitable[None]],
        pending: PendingCommands,
        own: OwnAccount,
        learn_account: Callable[[], Awaitable[str | None]],
    ) -> None:
        """Creates a session that connects when its `async with` block begins, after `choose_node`."""
        self._streams, self._choose_node, self._learn_account = streams, choose_node, learn_account
        self._max_outstanding, self._cancel_on_disconnect = max_outstanding, cancel_on_disconnect
        self._driver = Driver(streams, leader, pending, own, learn_account, self._admit_soon)
        self._waiting: OrderedDict[asyncio.Future[Report], tuple[CommandLike, float]] = OrderedDict()
        """The calls of `submit` that wait for room, oldest first, each with its command and `wait_s`."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self._owning_loop: OwningLoop | None = None
        """None for an exchange in memory, whose session has no socket."""
        self._is_closed = False

    async def __aenter__(self) -> Self:
        account = self._cancel_on_disconnect
        if account is True and (account := await self._learn_account()) is None:
            raise TypeError(
                'cancel_on_disconnect: this client has no account; give cancel_on_disconnect="alice", or '
                'account="alice" to the client or instance'
            )
        if not self._streams.http.is_closed:  # Otherwise `open` raises.
            await self._choose_node()
        await self._driver.open(None if isinstance(account, bool) else account)
        self._loop, self._owning_loop = asyncio.get_running_loop(), self._driver.connection.stream.owning_loop
        self._is_closed = False
        return self

    async def __aexit__(self, exception_type: type[BaseException] | None, *_: object) -> None:
        try:
            if self._owning_loop is None or not self._owning_loop.is_gone:
                await self._close(exception_type)
        finally:
            self._driver.release()

    async def _close(self, exception_type: type[BaseException] | None) -> None:
        self._check_loop()
        try:
            if exception_type is None:
                await self.settled()
                # Other tasks may have sent commands during that wait. Refuse any further commands, and wait for the new
                # ones too.
                self._is_closed = True
                await self.settled()
        finally:  # Also end the session if that wait is canceled.
            self._is_closed = True
            await self._driver.close(exception_type)
        self._driver.check_fault(exception_type)

    def _check_loop(self) -> None:
        if self._owning_loop is not None:
            self._owning_loop.check("session")

    @property
    def url(self) -> str | None:
        """The URL of the node, None while there is no connection."""
        return self._driver.url

    @property
    def reconnections(self) -> int:
        """The number of times that the session has reconnected."""
        return self._driver.reconnections

    @property
    def has_ended(self) -> bool:
        """Whether the session has failed for good. New commands are then refused with the reason."""
        return self._driver.failure is not None

    @property
    def outstanding(self) -> int:
        """The number of commands without an answer."""
        return len(self._driver.unanswered)

    async def settled(self) -> None:
        """Returns when every command sent so far has an answer or has timed out."""
        if futures := [*self._driver.unanswered, *self._waiting]:
            self._check_loop()
            await asyncio.wait(futures)

    async def submit(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> Report:
        """Sends one command and returns its definite report. Waits first if too many commands have no answer.

        Raises:
            OutcomeUnknownError: there is no definite answer after `wait_s`.
            UnreachableError: no node answered in that time. The command was not sent.
            ProblemError: the node refused the command and did not take it.
        """
        if not self._is_full:
            return await self.send(command, wait_s=wait_s)
        self._check_loop()
        future: asyncio.Future[Report] = asyncio.get_running_loop().create_future()
        self._waiting[future] = command, wait_s
        try:
            return await future
        finally:
            self._waiting.pop(future, None)

    @property
    def _is_full(self) -> bool:
        """Whether a new command must wait. It never overtakes one that waits already."""
        return len(self._driver.unanswered) >= self._max_outstanding or bool(self._waiting)

    def _admit_soon(self) -> None:
        if self._waiting and self._loop is not None:
            self._loop.call_soon(self._admit_waiting)

    def _admit_waiting(self) -> None:
        while self._waiting and len(self._driver.unanswered) < self._max_outstanding:
            future, (command, wait_s) = self._waiting.popitem(last=False)
            if not future.done():
                try:
                    self._check_open()
                    self._add(command, wait_s, future)
                except Exception as error:  # noqa: BLE001 (`submit` raises it)
                    future.set_exception(error)

    def send(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> asyncio.Future[Report]:
        """Sends one command after all others, without waiting. The future returns or raises what `submit` would.

        If the node is busy, the command is sent again later. Below feature level 8, newer ones may then overtake it,
        but no cancel or replace overtakes its order.

        Raises:
            BusyError: `max_outstanding` commands have no answer yet. The command was not sent.
            InvalidCommandError: the command has a value that cannot be sent.
            RaftbookError: the session has failed for good; this is the reason.
        """
        assert self._loop is not None, "use the session in an `async with` block, or `with` if the client blocks"
        self._check_loop()
        self._check_open()
        if self._is_full:
            count = len(self._driver.unanswered) + len(self._waiting)
            raise BusyError(f"{count} commands of this session have no answer yet; wait for some of them")
        return self._add(command, wait_s, self._loop.create_future())

    def _check_open(self) -> None:
        if self._driver.failure is not None:
            raise self._driver.failure
        if self._is_closed:
            raise UnreachableError("this session is closed, so the command was not sent; open another one")

    def _add(self, command: CommandLike, wait_s: float, future: asyncio.Future[Report]) -> asyncio.Future[Report]:
        self._driver.send(as_document(command, self._streams.http.new_id), max(0.0, seconds(wait_s=wait_s)), future)
        return future


def driver_of(session: Session) -> Driver:
    """Returns a session's driver, for raftbook's own code."""
    return session._driver  # noqa: SLF001 (of this module)


def checked_ahead(session: Session, command: CommandLike, under_way: int) -> Mapping[str, object] | None:
    """Runs the checks of `Session.send` for a caller in another thread, and returns a copy of the command.

    `under_way` is the caller's own count of unanswered commands. Returns None if that count or the session's
    exceeds half of `max_outstanding`. The caller must then run the checks on the event loop, where the count is
    exact.
    """
    if session._loop is None or 2 * max(under_way, session.outstanding + 1) > session._max_outstanding:  # noqa: SLF001 (of this module)
        return None
    session._check_open()  # noqa: SLF001 (of this module)
    encoded(document := as_document(command, session._streams.http.new_id), session._streams.encoding)  # noqa: SLF001 (of this module)
    return document
