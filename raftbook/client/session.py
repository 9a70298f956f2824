"""Order entry over a WebSocket. Many commands are in flight, in order, and each gets a definite answer.

    async with client.session() as session:
        report = await session.submit(order)
        answers = [session.send(order) for order in orders]         # without waiting, in this order
        reports = await asyncio.gather(*answers)

If the connection is lost, the session connects to another node and sends the unanswered commands again, in the same
order. submitting.py says which commands are not repeated.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, AsyncExitStack, nullcontext
from math import inf
from typing import TYPE_CHECKING, Final, Self, cast

from raftbook.client.arguments import CommandLike, as_document
from raftbook.client.pending import PendingCommands
from raftbook.client.submitting import (
    ATTEMPT_WAIT_S,
    Delivery,
    fetch_earlier_copies,
    is_definite,
    may_be_repeated,
    with_not_after,
)
from raftbook.client.transport.loops import Home
from raftbook.client.transport.nodes import asked_pause_s, may_have_been_taken, may_serve_later
from raftbook.client.transport.stream_connection import (
    StreamConnection,
    StreamEndedError,
    Streams,
    pause,
    problem_of_message,
)
from raftbook.errors import BusyError, OutcomeUnknownError, ProblemError, UnreachableError

if TYPE_CHECKING:
    from raftbook.client.documents import Report

DEFAULT_WAIT_S: Final = 6.0
"""How long to wait for a definite answer: slightly longer than a command is valid by default."""
MAX_OUTSTANDING: Final = 500
"""The number of commands without an answer. Nodes accept up to 1,000 for each connection."""
LEAVE_S: Final = 1.0
"""How long to wait for the last answers of a node that is shutting down."""
MAX_WAIT_S: Final = 60.0


class _Command:
    """One command, until its future is done. `was_sent` is about the open connection."""

    __slots__ = ("attempts", "deadline", "document", "future", "number", "was_sent")

    def __init__(
        self, number: int, document: Mapping[str, object], future: asyncio.Future[Report], deadline: float
    ) -> None:
        self.number = number
        self.document = document
        self.future = future
        self.deadline = deadline
        self.was_sent = False
        self.attempts: Delivery | None = None
        """Most commands get a definite report at once, and never need it."""

    @property
    def delivery(self) -> Delivery:
        if self.attempts is None:
            self.attempts = Delivery([self.document])
        return self.attempts

    def request(self, left_s: float) -> tuple[int, float, Mapping[str, object]]:
        """For `send_commands`. The node gets less time if the command may be sent to another one."""
        document = self.document
        longest_s = ATTEMPT_WAIT_S if may_be_repeated(document) else MAX_WAIT_S
        return self.number, min(longest_s, max(0.0, left_s)), document


class _Search:
    """Stands for a session among the client's streams while it has no connection, so that it ends with the client."""

    def __init__(self, end: Callable[[Exception], None]) -> None:
        self.home = Home.here()
        self._end = end

    async def close(self) -> None:
        async def end() -> None:
            self._end(UnreachableError("this client is closed"))

        await self.home.run(end)


class Session:
    """Order entry over one WebSocket, open inside `async with`. Leaving it waits for all outstanding answers."""

    url: str | None
    """The URL of the node, None while there is no connection."""
    reconnections: int
    """How often the session connected again."""

    def __init__(
        self,
        streams: Streams,
        *,
        max_outstanding: int = MAX_OUTSTANDING,
        cancel_on_disconnect: str | None = None,
        stay: Callable[[], AbstractAsyncContextManager[Callable[[Report], None] | None]] = nullcontext,
        doubt: Callable[[], None] = lambda: None,
        pending: PendingCommands | None = None,
    ) -> None:
        """`stay` chooses the client's node, and keeps the client from leaving it while the session is open.

        The session passes each report to the function that `stay` yields. It calls `doubt` if it stops waiting for a
        command that may still be executed. It does not overtake the client's `pending` commands.
        """
        self._pending = pending or PendingCommands(streams.http)
        self._stay, self._doubt = stay, doubt
        self._staying = AsyncExitStack()
        self._on_report: Callable[[Report], None] | None = None
        self.url = None
        self.reconnections = 0
        self._streams = streams
        self._max_outstanding = max_outstanding
        self._cancel_on_disconnect = cancel_on_disconnect
        self._unanswered: dict[int, _Command] = {}
        self._unsent: deque[_Command] = deque()
        self._last_number = 0
        self._timer: asyncio.TimerHandle | None = None
        self._expires_at = inf
        """No command has an earlier deadline. One timer serves all."""
        self._has_work = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._is_leaving = False
        self._problem = "it is not open"
        self._failure: Exception | None = None
        self._task: asyncio.Task[None] | None = None
        self._home: Home | None = None
        self._is_closed = False
        self._fetching: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        async with AsyncExitStack() as staying:
            self._on_report = await staying.enter_async_context(self._stay())
            try:
                connection = await self._streams.open()
            except StreamEndedError as error:
                raise UnreachableError(str(error)) from error
            self._staying = staying.pop_all()
        self.url, self._home, self._is_closed = connection.url, connection.home, False
        self._task = asyncio.create_task(self._run(connection), name="order entry")
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        has_unanswered = kind is not None and bool(self._unanswered)
        try:
            if self._home is None or not self._home.is_gone:
                await self._close(kind)
        finally:
            if has_unanswered or self._unanswered:
                self._doubt()
            await self._staying.aclose()

    async def _close(self, kind: object) -> None:
        assert self._task is not None
        self._check_home()
        if kind is None:
            await self.settled()
        self._is_closed = True
        tasks = (self._task, *self._fetching)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        self._set_timer(inf)
        for command in list(self._unanswered.values()):
            command.future.cancel()
            self._forget(command)
        fault = None if self._task.cancelled() else self._task.exception()
        if fault is not None and kind is not OutcomeUnknownError:  # That error names the fault, and must not be hidden.
            raise fault

    def _check_home(self) -> None:
        if self._home is not None:
            self._home.check("session")

    @property
    def has_ended(self) -> bool:
        """Whether the session has failed for good. New commands are then refused with the reason."""
        return self._failure is not None

    @property
    def outstanding(self) -> int:
        """The number of commands without an answer."""
        return len(self._unanswered)

    async def settled(self) -> None:
        """Returns when every command sent so far has an answer or has timed out."""
        if self._unanswered:
            self._check_home()
            await asyncio.wait([command.future for command in self._unanswered.values()])

    async def submit(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> Report:
        """Sends one command and returns its definite report. Waits first if too many commands have no answer.

        Raises:
            OutcomeUnknownError: there is no definite answer after `wait_s`.
            UnreachableError: no node answered in that time. The command was not sent.
            ProblemError: the node refused the command and did not take it.
        """
        while self.outstanding >= self._max_outstanding:
            self._check_home()
            self._has_room.clear()
            await self._has_room.wait()
        return await self.send(command, wait_s=wait_s)

    def send(self, command: CommandLike, *, wait_s: float = DEFAULT_WAIT_S) -> asyncio.Future[Report]:
        """Sends one command after all others, without waiting. The future returns or raises what `submit` would.

        If the node is busy, the command is sent again later, after newer ones.

        Raises:
            BusyError: `max_outstanding` commands have no answer yet. The command was not sent.
            InvalidCommandError: the command has a value that cannot be sent.
            RaftbookError: the session has failed for good; this is the reason.
        """
        assert self._task is not None, "use the session in an `async with` block"
        self._check_home()
        if self._failure is not None:
            raise self._failure
        if self._is_closed:
            raise UnreachableError("this session is closed, so the command was not sent; open another one")
        if len(self._unanswered) >= self._max_outstanding:
            raise BusyError(
                f"{len(self._unanswered)} commands of this session have no answer yet; wait for some of them"
            )
        http = self._streams.http
        document = with_not_after(as_document(command, http.new_id), http.clock.now_ns())
        self._streams.check_command(document)
        loop = self._task.get_loop()
        self._last_number += 1
        entry = _Command(self._last_number, document, loop.create_future(), loop.time() + float(wait_s))
        if entry.deadline < self._expires_at:
            self._set_timer(entry.deadline)
        entry.future.add_done_callback(lambda _: self._forget(entry))
        self._unanswered[entry.number] = entry
        self._unsent.append(entry)
        self._has_work.set()
        return entry.future

    # ---------------------------------------------------------------- the connection

    async def _run(self, connection: StreamConnection) -> None:
        """Keeps a connection until the session or the client is closed, or every node refuses this client.

        In the end every command has an answer or an error, and new commands are refused.
        """
        try:
            while True:
                try:
                    await self._converse(connection)
                finally:
                    self.url = None
                    await connection.close()
                self._streams.nodes.move_on(connection.url)
                self._send_again()
                self._streams.http.streams.add(search := _Search(self._end))
                try:
                    connection = await self._reconnect()
                finally:
                    self._streams.http.streams.discard(search)
                self.reconnections += 1
        except ProblemError as problem:
            self._end(problem)
        except StreamEndedError as ended:
            self._end(UnreachableError(str(ended)))
        except asyncio.CancelledError:
            if not self._is_closed:
                self._end(UnreachableError("the event loop of this session has ended"))
            raise
        except Exception as fault:
            self._end(fault)
            raise

    def _end(self, failure: Exception) -> None:
        self._failure = failure
        for command in list(self._unanswered.values()):
            self._give_up(command, failure)

    async def _reconnect(self) -> StreamConnection:
        """Tries until a node accepts the connection. Raises ProblemError if trying again cannot help.

        There is no time limit here, since each command has its own.
        """
        attempts = 0
        while True:
            try:
                return await self._streams.open()
            except (UnreachableError, ProblemError) as error:
                if not may_serve_later(error):
                    raise
                self._problem = str(error)
                asked_s = asked_pause_s(error, at_most_s=MAX_WAIT_S)
            attempts += 1
            await pause(attempts, at_least_s=asked_s)

    async def _converse(self, connection: StreamConnection) -> None:
        """Sends and receives until the connection breaks or the node shuts down."""
        self.url = connection.url
        self._is_leaving = False
        self._has_work.set()
        sending = asyncio.create_task(self._send(connection))
        receiving = asyncio.create_task(self._receive(connection))
        try:
            await asyncio.wait((sending, receiving), return_when=asyncio.FIRST_COMPLETED)
            if self._is_leaving and not receiving.done():
                await asyncio.wait((receiving,), timeout=LEAVE_S)
        finally:
            sending.cancel()
            receiving.cancel()
            results = await asyncio.gather(sending, receiving, return_exceptions=True)
        for result in results:
            if isinstance(result, StreamEndedError):
                self._problem = str(result)
            elif isinstance(result, Exception):
                raise result

    async def _send(self, connection: StreamConnection) -> None:
        if self._cancel_on_disconnect is not None:
            await connection.send({"op": "cancel_on_disconnect", "account": self._cancel_on_disconnect})
        while not self._is_leaving:
            await self._follow_pending(connection.url)
            await connection.send_commands(self._take_unsent())
            self._has_work.clear()
            if not self._unsent and not self._is_leaving:
                await self._has_work.wait()

    async def _follow_pending(self, url: str) -> None:
        """Waits for the commands that the client has left at other nodes. Leaves a node that cannot tell."""
        try:
            while not (self._is_leaving or await self._pending.wait_at(url, ATTEMPT_WAIT_S)):
                self._problem = "earlier commands of this client are still pending at another node"
        except (UnreachableError, ProblemError) as error:
            if not may_serve_later(error):
                raise
            self._leave(str(error))

    def _take_unsent(self) -> Iterator[tuple[int, float, Mapping[str, object]]]:
        clock = asyncio.get_running_loop().time
        while self._unsent and not self._is_leaving:
            command = self._unsent.popleft()
            if not command.future.done():
                command.was_sent = True
                yield command.request(command.deadline - clock())

    async def _receive(self, connection: StreamConnection) -> None:
        """Receives until the session leaves the node and has all its answers."""
        while not (self._is_leaving and not any(command.was_sent for command in self._unanswered.values())):
            message = await connection.receive()
            if message.get("type") == "server_shutdown":
                self._leave(f"{connection.url} is shutting down")
                continue
            number = message.get("request_id")
            command = self._unanswered.get(number) if isinstance(number, int) else None
            if message.get("type") == "error":
                if command is None:
                    raise problem_of_message(message)
                self._refused(command, problem_of_message(message))  # The node could not read it as a command.
            elif command is not None and isinstance(message.get("report"), dict):
                self._reported(command, cast("Report", message["report"]))
            elif command is not None and isinstance(message.get("error"), dict):
                self._refused(command, problem_of_message(cast("dict[str, object]", message["error"])))

    def _leave(self, reason: str) -> None:
        self._problem = reason
        self._is_leaving = True
        self._has_work.set()

    # ---------------------------------------------------------------- answers

    def _reported(self, command: _Command, report: Report) -> None:
        # The report is kept first, so that no later failure makes the command look unsent.
        if command.attempts is None and is_definite(report) and not command.future.done():
            command.future.set_result(report)
        else:
            command.delivery.answered([0], [report])
        command.was_sent = False
        self._streams.http.clock.has_passed(report.get("timestamp", 0))
        self._streams.nodes.heard(report.get("log_index") or 0)
        if self._on_report is not None:
            self._on_report(report)
        if command.future.done():
            return  # Answered, canceled or timed out in this turn of the loop.
        if is_definite(report) and command.delivery.earlier_copies():
            self._fetching.add(task := asyncio.create_task(self._answer_with_first_copy(command)))
            task.add_done_callback(self._fetching.discard)
        elif is_definite(report):
            command.future.set_result(report)
        elif command.delivery.to_send:
            # The node may be cut off from the others.
            self._leave(f"{self.url} did not execute a command in {ATTEMPT_WAIT_S:g} s")
        else:
            self._give_up(command, UnreachableError("it was not executed in time"))

    async def _answer_with_first_copy(self, command: _Command) -> None:
        await fetch_earlier_copies(self._streams.http, self.url or self._streams.nodes.current, command.delivery)
        if not command.future.done():
            command.future.set_result(command.delivery.reports()[0])

    def _refused(self, command: _Command, problem: ProblemError) -> None:
        command.was_sent = False
        if problem.status == 429:
            loop = asyncio.get_running_loop()
            loop.call_later(problem.retry_after_s or 0.1, self._send_later, command)
        elif may_serve_later(problem):
            self._leave(str(problem))
        elif may_have_been_taken(problem):
            command.delivery.lost([0])
            if command.delivery.to_send:
                self._leave(str(problem))
            else:
                self._give_up(command, problem)
        else:
            self._give_up(command, problem)

    def _send_later(self, command: _Command) -> None:
        if not command.future.done() and not command.was_sent and command not in self._unsent:
            self._unsent.append(command)
            self._has_work.set()

    def _send_again(self) -> None:
        """After a lost connection: queues the unanswered commands that may be repeated, and fails the others."""
        self._unsent.clear()
        for command in list(self._unanswered.values()):
            if command.was_sent:
                command.was_sent = False
                command.delivery.lost([0])
            if command.delivery.to_send:
                self._unsent.append(command)
            else:
                self._give_up(command, UnreachableError(self._problem))

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._expires_at = deadline
        self._timer = None if deadline == inf else asyncio.get_running_loop().call_at(deadline, self._expire)

    def _expire(self) -> None:
        now, commands = max(self._expires_at, asyncio.get_running_loop().time()), self._unanswered.values()
        for command in commands:
            if command.deadline <= now:
                late = "no answer in time" if command.was_sent else f"it could not be sent in time: {self._problem}"
                self._give_up(command, UnreachableError(late))
        self._set_timer(min((command.deadline for command in commands if command.deadline > now), default=inf))

    def _give_up(self, command: _Command, error: Exception) -> None:
        if command.future.done():
            return
        if not command.delivery.undecided:  # Only the report of an earlier copy is missing.
            command.future.set_result(command.delivery.reports()[0])
            return
        if command.was_sent:
            command.delivery.lost([0])
        if command.delivery.is_in_doubt:
            self._doubt()
            error = command.delivery.outcome_unknown(str(error))
        command.future.set_exception(error)

    def _forget(self, command: _Command) -> None:
        if command.future.cancelled() and (command.was_sent or command.delivery.is_in_doubt):
            self._doubt()
        self._unanswered.pop(command.number, None)
        self._has_room.set()
