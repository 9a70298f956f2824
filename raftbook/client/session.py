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
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING, Final, Self

from raftbook.client.arguments import CommandLike, as_document
from raftbook.client.order_lines import Line
from raftbook.client.pending import PendingCommands
from raftbook.client.submitting import (
    ANSWER_S,
    ATTEMPT_WAIT_S,
    MAX_WAIT_S,
    Delivery,
    fetch_earlier_copies,
    is_definite,
    may_be_repeated,
    with_not_after,
)
from raftbook.client.transport.binary import order_bytes
from raftbook.client.transport.health import SUSPECT_S, another_ready_node
from raftbook.client.transport.loops import Home
from raftbook.client.transport.nodes import asked_pause_s, is_passing_fault, is_wrong_cluster, may_serve_later
from raftbook.client.transport.stream_connection import StreamConnection, StreamEndedError, Streams, pause
from raftbook.errors import BusyError, OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError

if TYPE_CHECKING:
    from raftbook.client.documents import Report

DEFAULT_WAIT_S: Final = 6.0
"""How long to wait for a definite answer: slightly longer than a command is valid by default."""
MAX_OUTSTANDING: Final = 500
"""The number of commands without an answer. Nodes accept up to 1,000 for each connection."""
LEAVE_S: Final = 1.0
"""How long to wait for the last answers of a node that is shutting down."""
_WATCH_STEP_S: Final = 0.25
_EXPIRY_STEP_S: Final = 0.01
"""Each search for overdue commands looks at all commands. So two searches are at least this far apart."""


@dataclass(slots=True, eq=False)
class _Command:
    """One command, until its future is done."""

    number: int
    document: Mapping[str, object]
    future: asyncio.Future[Report]
    deadline: float
    attempts: Delivery | None = None
    """Most commands get a definite report at once, and never need it."""

    @property
    def delivery(self) -> Delivery:
        if self.attempts is None:
            self.attempts = Delivery([self.document])
        return self.attempts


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
    """Order entry over one WebSocket, open inside `async with`. Leaving it waits for all outstanding answers.

    After an error in the block it does not wait: commands that may have been taken end with OutcomeUnknownError, and
    the other futures are canceled. Cancellation and Ctrl-C cancel all futures, which takes back no command.
    """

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
        self._unanswered: dict[asyncio.Future[Report], _Command] = {}
        self._unsent: deque[_Command] = deque()
        self._last_number = 0
        self._timer: asyncio.TimerHandle | None = None
        self._expires_at = inf
        """No command has an earlier deadline. One timer serves all."""
        self._has_work = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_room.set()
        self._line: Line[_Command]
        """The current line, or the last one."""
        self._is_owed = False
        """Whether the node has given no definite answer since a command was sent."""
        self._answer_count = 0
        self._stalled_at: int | None = None
        """The `_answer_count` at which the node executed nothing, while another node was ready."""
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
        self._line = Line(connection, self._answered)
        self._task = asyncio.create_task(self._run(), name="order entry")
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
            may_be_taken = self._is_in_doubt(command) or not command.delivery.undecided
            if may_be_taken and isinstance(kind, type) and issubclass(kind, Exception):
                self._give_up(command, UnreachableError(f"the session was left with {kind.__name__}"))
            command.future.cancel()  # It also keeps asyncio from logging an error that nobody asks for.
            self._forget(command.future)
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
            await asyncio.wait(list(self._unanswered))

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
        entry = _Command(self._last_number, document, loop.create_future(), loop.time() + max(0.0, float(wait_s)))
        if entry.deadline < self._expires_at:
            self._set_timer(entry.deadline)
        entry.future.add_done_callback(self._forget)
        self._unanswered[entry.future] = entry
        self._unsent.append(entry)
        self._has_work.set()
        return entry.future

    # ---------------------------------------------------------------- the connection

    async def _run(self) -> None:
        """Keeps a connection until the session or the client is closed, or every node refuses this client.

        In the end every command has an answer or an error, and new commands are refused.
        """
        try:
            while True:
                connection = self._line.connection
                try:
                    await self._converse(self._line)
                finally:
                    self.url = None
                    await connection.close()
                self._streams.nodes.move_on(connection.url)
                self._line.end(self._problem)
                self._unsent = deque(command for command in self._unanswered.values() if command.delivery.to_send)
                self._streams.http.streams.add(search := _Search(self._end))
                try:
                    self._line = Line(await self._reconnect(), self._answered)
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
                if not (may_serve_later(error) or is_passing_fault(error)):
                    raise
                self._problem = str(error)
                asked_s = asked_pause_s(error, at_most_s=MAX_WAIT_S)
            attempts += 1
            await pause(attempts, at_least_s=asked_s)

    async def _converse(self, line: Line[_Command]) -> None:
        """Sends and receives until the connection breaks or the session leaves the node."""
        self.url, self._is_owed, self._stalled_at = line.connection.url, False, None
        sending, receiving = asyncio.create_task(self._send(line)), asyncio.create_task(line.read())
        tasks = sending, receiving, asyncio.create_task(self._watch(line))
        try:
            await asyncio.wait((sending, receiving, line.left), return_when=asyncio.FIRST_COMPLETED)
            if line.left.done():
                self._problem = line.left.result()
                await asyncio.wait((receiving,), timeout=LEAVE_S)
        finally:
            for task in tasks:
                task.cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
        for result in results:
            if isinstance(result, StreamEndedError):
                self._problem = str(result)
            elif isinstance(result, Exception):
                raise result

    async def _watch(self, line: Line[_Command]) -> None:
        """Leaves a node that hangs, while its commands are still valid. Pings would notice it too late.

        It stays while no other node is ready, or if leaving would cancel orders or put a command in doubt. It counts
        its own steps, since the program may have blocked the loop.
        """
        while True:
            count = self._answer_count
            if await self._is_silent_for(SUSPECT_S, count):
                await another_ready_node(self._streams.http, self._streams.nodes, line.connection.url)
                self._stalled_at = count
                is_late = await self._is_silent_for(ATTEMPT_WAIT_S + ANSWER_S - SUSPECT_S, count)
                is_safe = all(may_be_repeated(command.document) for command in line.waiting.values())
                if is_late and is_safe and line.waiting and self._cancel_on_disconnect is None:
                    self._abort()

    async def _is_silent_for(self, seconds: float, count: int) -> bool:
        for _ in range(round(seconds / _WATCH_STEP_S)):
            await asyncio.sleep(_WATCH_STEP_S)
            if count != self._answer_count or not (self._is_owed or self._line.waiting):
                return False
        return True

    def _abort(self) -> None:
        self._streams.nodes.move_on(self._line.connection.url)
        self._line.leave(f"{self.url} did not execute a command in time")
        self._line.connection.abort()

    async def _send(self, line: Line[_Command]) -> None:
        """It first waits for the commands that the client has left at other nodes, and leaves one that cannot tell."""
        if self._cancel_on_disconnect is not None:
            await line.connection.send({"op": "cancel_on_disconnect", "account": self._cancel_on_disconnect})
        try:
            while not line.left.done():
                if await self._pending.wait_at(line.connection.url, ATTEMPT_WAIT_S):
                    self._has_work.clear()
                    await line.send(self._take_unsent(line))
                    await self._has_work.wait()
                else:
                    self._problem = "earlier commands of this client are still pending at another node"
        except (UnreachableError, ProblemError) as error:
            if not may_serve_later(error):
                raise
            line.leave(str(error))

    def _take_unsent(self, line: Line[_Command]) -> Iterator[tuple[int, _Command, float, bytes | Mapping[str, object]]]:
        """The node gets less time for a command that may be sent to another one."""
        clock, is_binary = asyncio.get_running_loop().time, line.connection.is_binary
        while self._unsent and not line.left.done():
            if self._stalled_at == self._answer_count:  # No more commands are put in doubt at this node.
                if not line.waiting:
                    self._abort()
                return
            command = self._unsent.popleft()
            if not command.future.done():
                document = command.document
                may_move = may_be_repeated(document) and not self._streams.nodes.is_instance
                self._is_owed = True
                wait_s = min(ATTEMPT_WAIT_S if may_move else MAX_WAIT_S, command.deadline - clock())
                yield command.number, command, max(0.0, wait_s), (is_binary and order_bytes(document)) or document

    # ---------------------------------------------------------------- answers

    def _answered(self, command: _Command, outcome: Report | RaftbookError) -> None:
        if not isinstance(outcome, dict) or is_definite(outcome):
            self._is_owed = False
            self._answer_count += 1
            if self._unsent:
                self._has_work.set()
        if not isinstance(outcome, dict):
            command.delivery.in_flight = (0,)
            may_go_on = command.delivery.failed(outcome) and not is_wrong_cluster(outcome)
            if isinstance(outcome, ProblemError) and outcome.status == 429:
                asyncio.get_running_loop().call_later(outcome.retry_after_s or 0.1, self._retry, command, self._line)
            elif may_go_on and command.delivery.to_send:
                self._line.leave(str(outcome))
            else:
                self._give_up(command, outcome)
            return
        # The report is kept first, so that no later failure makes the command look unsent.
        future = command.future
        if command.attempts is None and is_definite(outcome) and not future.done():
            future.remove_done_callback(self._forget)  # A call through the loop costs much more.
            future.set_result(outcome)
            self._forget(future)
        else:
            command.delivery.answered([0], [outcome])
        self._streams.http.clock.has_passed(outcome.get("timestamp", 0))
        self._streams.nodes.heard(outcome.get("log_index") or 0)
        if self._on_report is not None:
            self._on_report(outcome)
        if future.done():
            return  # Answered, canceled or timed out in this turn of the loop.
        if command.delivery.earlier_copies():
            self._fetching.add(task := asyncio.create_task(self._answer_with_first_copy(command)))
            task.add_done_callback(self._fetching.discard)
        elif is_definite(outcome):
            future.set_result(outcome)
        elif command.delivery.to_send:  # The node may be cut off from the others.
            self._line.leave(f"{self.url} did not execute a command in {ATTEMPT_WAIT_S:g} s")
        else:
            self._give_up(command, UnreachableError("it was not executed in time"))

    async def _answer_with_first_copy(self, command: _Command) -> None:
        await fetch_earlier_copies(self._streams.http, self.url or self._streams.nodes.current, command.delivery)
        if not command.future.done():
            command.future.set_result(command.delivery.reports()[0])

    def _retry(self, command: _Command, line: Line[_Command]) -> None:
        if not line.left.done():  # Otherwise the next line sends it.
            self._unsent.append(command)
            self._has_work.set()

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._expires_at = deadline
        self._timer = None if deadline == inf else asyncio.get_running_loop().call_at(deadline, self._expire)

    def _expire(self) -> None:
        now, commands = max(self._expires_at, asyncio.get_running_loop().time()), self._unanswered.values()
        for command in commands:
            if command.deadline <= now:
                was_sent = command.number in self._line.waiting
                late = "no answer in time" if was_sent else f"it could not be sent in time: {self._problem}"
                self._give_up(command, UnreachableError(late))
        following = min((command.deadline for command in commands if command.deadline > now), default=inf)
        self._set_timer(max(following, now + _EXPIRY_STEP_S))

    def _is_in_doubt(self, command: _Command) -> bool:
        return command.number in self._line.waiting or command.delivery.is_in_doubt

    def _give_up(self, command: _Command, error: Exception) -> None:
        if command.future.done():
            return
        if self._is_in_doubt(command):
            self._doubt()
            command.delivery.lost([0])
            if self._stalled_at == self._answer_count and not self._line.left.done():
                self._abort()  # The next command must not meet this node again.
        if (failure := command.delivery.failure(error)) is None:
            command.future.set_result(command.delivery.reports()[0])
        else:
            command.future.set_exception(failure)

    def _forget(self, future: asyncio.Future[Report]) -> None:
        if (command := self._unanswered.pop(future, None)) is not None:
            if future.cancelled() and self._is_in_doubt(command):
                self._doubt()
            self._line.waiting.pop(command.number, None)
        if not self._has_room.is_set():
            future.get_loop().call_soon(self._has_room.set)  # After the owners of the answers have had their turn.
