"""Order entry over a WebSocket. Many commands are in flight, in order, and each gets a definite answer.

    async with client.session() as session:
        report = await session.submit(order)
        answers = [session.send(order) for order in orders]         # without waiting, in this order
        reports = await asyncio.gather(*answers)

If the connection is lost, the session connects to another node and sends the unanswered commands again, in the same
order. A Sender decides that (SENDING.md).
"""

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Mapping
from contextlib import ExitStack, nullcontext, suppress
from functools import partial
from math import inf
from typing import Final, Self, cast

from raftbook.client.policy.backoff import BRIEF_S, random_share, reconnect_pause_s
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.loops import Home
from raftbook.client.policy.nodes import asked_pause_s, is_passing_fault, is_wrong_cluster, may_serve_later
from raftbook.client.policy.timeouts import running_timeout
from raftbook.client.sending.batch_sender import Mode, Terms
from raftbook.client.sending.order_lines import Form, Line, request_of
from raftbook.client.sending.outgoing import Outgoing, failure_of, is_definite, may_be_repeated, with_not_after
from raftbook.client.sending.own_account import OwnAccount, lacks_account
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, MAX_WAIT_S, Sender
from raftbook.client.sending.submitting import Submitting, context_of
from raftbook.client.transport.binary import order_bytes
from raftbook.client.transport.health import SUSPECT_S, another_ready_node, is_ready, watching
from raftbook.client.transport.leader import LeaderPreference
from raftbook.client.transport.stream_connection import (
    StreamConnection,
    StreamEndedError,
    Streams,
    encoded,
    pause,
    problem_of_message,
)
from raftbook.client.values.arguments import CommandLike, as_document, seconds
from raftbook.errors import BusyError, OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report

_log = logging.getLogger("raftbook.client")

DEFAULT_WAIT_S: Final = 6.0
"""The default wait for a definite answer. It is slightly longer than a command's default time limit."""
MAX_OUTSTANDING: Final = 500
"""The default limit of a session's unanswered commands. Nodes accept up to 1,000 for each connection."""
LEAVE_S: Final = 1.0
"""The wait for the last answers of a node that the session leaves, such as one that is shutting down."""
IDLE_IN_CROWD_S: Final = 10.0
"""The longest time that an idle session waits after it has lost a crowded node. Others' handshakes are more urgent."""
_WATCH_STEP_S: Final = 0.25
_EXPIRY_STEP_S: Final = 0.01
"""The minimum interval between two scans for overdue commands, since each scan visits all commands."""


class _Command(Outgoing):
    """A command of the session, with its request id, its caller's future, and the end of that caller's wait."""

    request_id: int
    future: asyncio.Future[Report]
    deadline: float

    def form(self, *, is_binary: bool) -> Form:
        return (is_binary and order_bytes(self.document)) or self.document


class _Search:
    """Stands in for the session's connection among the client's open streams, while the session reconnects.

    So closing the client ends the session even then.
    """

    is_displaced = False

    def __init__(self, end: Callable[[Exception], None]) -> None:
        self.home = Home.here()
        self._end = end

    async def close(self) -> None:
        async def end() -> None:
            self._end(UnreachableError("this client is closed"))

        await self.home.run(end)


class Session:
    """Order entry over one WebSocket, open inside `async with`. Leaving the block waits for all outstanding answers.

    After an error in the block, it does not wait. Commands that a node may have accepted then end with
    OutcomeUnknownError, and the other futures are canceled. Cancellation and Ctrl-C cancel all futures, but commands
    that were sent may still run.
    """

    url: str | None
    """The URL of the node, None while there is no connection."""
    reconnections: int
    """The number of times that the session has reconnected."""

    def __init__(
        self,
        streams: Streams,
        *,
        max_outstanding: int = MAX_OUTSTANDING,
        cancel_on_disconnect: str | bool | None = None,
        leader: LeaderPreference | None = None,
        choose_node: Callable[[], Awaitable[None]] | None = None,
        pending: PendingCommands | None = None,
        own: OwnAccount | None = None,
        learn_account: Callable[[], Awaitable[str | None]] | None = None,
    ) -> None:
        """Creates a session that connects when its `async with` block begins.

        After `choose_node`, the session keeps `leader` from moving the client: while it is open, and while one of its
        commands may still be executed. Its commands do not overtake the client's `pending` commands.
        """
        self._pending = pending or PendingCommands(streams.http)
        self._leader, self._choose_node = leader or LeaderPreference(streams.http, streams.nodes), choose_node
        self._own, self._learn_account = own or OwnAccount(), learn_account
        self._without_account: list[_Command] = []
        """The commands that wait until the API key's account is known. No later command is sent before them."""
        self._staying = ExitStack()
        self._on_report: Callable[[Report], None]
        self.url = None
        self.reconnections = 0
        self._streams = streams
        self._max_outstanding = max_outstanding
        self._cancel_on_disconnect = None if cancel_on_disconnect is False else cancel_on_disconnect
        self._was_guarded = self._owes_cancel = False
        """Whether a node has accepted `cancel_on_disconnect`; and whether it may have failed to cancel the orders."""
        self._unanswered: dict[asyncio.Future[Report], _Command] = {}
        self._sender: Sender
        self._last_request_id = 0
        self._timer: asyncio.TimerHandle | None = None
        self._expires_at = inf
        """The time at which the session's one timer fires, to end the commands whose deadline has passed."""
        self._has_work = asyncio.Event()
        self._waiting: OrderedDict[asyncio.Future[Report], tuple[CommandLike, float]] = OrderedDict()
        """The calls of `submit` that wait for room, oldest first, each with its command and `wait_s`."""
        self._line: Line[_Command]
        """The current WebSocket with its unanswered commands, or the previous one while the session reconnects."""
        self._answer_count = 0
        self._failed_nodes = 0
        """The number of times that the session has left a node since its last definite report."""
        self._stalled_at: int | None = None
        """The value of `_answer_count` when the node was found to execute nothing, while another node was ready.

        The node counts as stalled until its next answer changes `_answer_count`.
        """
        self._problem: str | ProblemError = "it is not open"
        """The latest reason why commands cannot be sent. Only a refusal with status 429 is kept as an error."""
        self._failure: Exception | None = None
        self._task: asyncio.Task[None] | None = None
        self._home: Home | None = None
        self._is_closed = False
        self._fetching: set[asyncio.Task[None]] = set()

    async def __aenter__(self) -> Self:
        if self._cancel_on_disconnect is True:
            if self._learn_account is None or (account := await self._learn_account()) is None:
                raise TypeError(
                    'cancel_on_disconnect: this client has no account; give cancel_on_disconnect="alice", or '
                    'account="alice" to the client or instance'
                )
            self._cancel_on_disconnect = account
        if self._choose_node is not None and not self._streams.http.is_closed:  # Otherwise `open_first` raises.
            await self._choose_node()
        with ExitStack() as staying:
            self._on_report = staying.enter_context(self._leader)
            try:
                connection = await self._streams.open_first()
            except StreamEndedError as error:
                raise UnreachableError(str(error)) from error
            staying.callback(self._pending.give_back, numbering := self._pending.take_numbering())
            self._staying = staying.pop_all()
        self._sender = Sender(context_of(self._streams.http, self._streams.nodes), numbering, self._done)
        self.url, self._home, self._is_closed = connection.url, connection.home, False
        self._line = Line(connection, self._answered)
        self._task = asyncio.create_task(self._run(), name="order entry")
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        try:
            if self._home is None or not self._home.is_gone:
                await self._close(kind)
        finally:
            if self._unanswered:
                self._leader.doubt()
            self._staying.close()

    async def _close(self, kind: object) -> None:
        assert self._task is not None
        self._check_home()
        tasks = [self._task]
        try:
            if kind is None:
                await self.settled()
                # Other tasks may have sent commands during that wait. Refuse any further commands, and wait for the new
                # ones too.
                self._is_closed = True
                await self.settled()
        finally:  # Also end the session if that wait is canceled.
            self._is_closed = True
            tasks += self._fetching
            for task in tasks:
                task.cancel()
            try:
                await asyncio.wait(tasks)
            finally:
                self._abandon_commands(kind)
                await self._line.connection.close()  # The task has not closed it if it was canceled before it started.
        fault = None if self._task.cancelled() else self._task.exception()
        # Raise the error of the session's task. But if the block is raising OutcomeUnknownError, do not hide it: that
        # error already names the cause.
        if fault is not None and kind is not OutcomeUnknownError:
            raise fault

    def _abandon_commands(self, kind: object) -> None:
        self._set_timer(inf)
        if self._unanswered:
            self._leader.doubt()
        for command in list(self._unanswered.values()):
            may_be_taken = command.is_in_doubt or command.report is not None
            if may_be_taken and isinstance(kind, type) and issubclass(kind, Exception):
                self._give_up(command, UnreachableError(f"the session was left with {kind.__name__}"))
            # Cancel even a future that has just failed, so that asyncio does not log its error as never retrieved.
            command.future.cancel()
            self._forget(command.future)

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
        if futures := [*self._unanswered, *self._waiting]:
            self._check_home()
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
        self._check_home()
        future: asyncio.Future[Report] = asyncio.get_running_loop().create_future()
        self._waiting[future] = command, wait_s
        try:
            return await future
        finally:
            self._waiting.pop(future, None)

    @property
    def _is_full(self) -> bool:
        """Whether a new command must wait. It never overtakes one that waits already."""
        return len(self._unanswered) >= self._max_outstanding or bool(self._waiting)

    def _admit_waiting(self) -> None:
        while self._waiting and len(self._unanswered) < self._max_outstanding:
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
        assert self._task is not None, "use the session in an `async with` block, or `with` if the client blocks"
        self._check_home()
        self._check_open()
        if self._is_full:
            count = len(self._unanswered) + len(self._waiting)
            raise BusyError(f"{count} commands of this session have no answer yet; wait for some of them")
        return self._add(command, wait_s, self._task.get_loop().create_future())

    def _checked_ahead(self, command: CommandLike, under_way: int) -> Mapping[str, object] | None:
        """Runs the checks of `send` for a caller in another thread, and returns a copy of the command.

        `under_way` is the caller's own count of unanswered commands. Returns None if that count or the session's
        exceeds half of `max_outstanding`. The caller must then run the checks on the event loop, where the count is
        exact.
        """
        if self._task is None or 2 * max(under_way, self.outstanding + 1) > self._max_outstanding:
            return None
        self._check_open()
        encoded(document := as_document(command, self._streams.http.new_id), self._streams.encoding)
        return document

    def _check_open(self) -> None:
        if self._failure is not None:
            raise self._failure
        if self._is_closed:
            raise UnreachableError("this session is closed, so the command was not sent; open another one")

    def _add(self, command: CommandLike, wait_s: float, future: asyncio.Future[Report]) -> asyncio.Future[Report]:
        http, may_wait = self._streams.http, not self._own.is_known
        entry = _Command(self._own.filled(as_document(command, http.new_id)))
        entry.document = with_not_after(entry.given, http.clock.now_ns())
        encoded(entry.document, self._streams.encoding)  # Raise now, so that no other command fails with it.
        self._last_request_id += 1
        self._queue(entry, self._last_request_id, max(0.0, seconds(wait_s=wait_s)), future)
        if may_wait and lacks_account(entry.given):
            self._without_account.append(entry)
        return future

    def _queue(self, command: _Command, request_id: int, wait_s: float, future: asyncio.Future[Report]) -> None:
        command.request_id, command.future, command.deadline = request_id, future, future.get_loop().time() + wait_s
        if command.deadline < self._expires_at:
            self._set_timer(command.deadline)
        future.add_done_callback(self._forget)
        self._unanswered[future] = command
        self._sender.add(command, wait_s)
        self._has_work.set()

    # Keeping the WebSocket connected, and sending commands over it.

    async def _run(self) -> None:
        """Keeps a connection until the session or the client is closed, or every node refuses this client.

        In the end every command has an answer or an error, and new commands are refused.
        """
        clock, losses = asyncio.get_running_loop().time, 0
        try:
            while True:
                connection, began_at = self._line.connection, clock()
                try:
                    await self._converse(self._line)
                finally:
                    self.url, was_crowded = None, connection.url in self._streams.http.crowded
                    await connection.close()
                self._failed_nodes += self._sender.leaving is not None
                self._sender.leave(UnreachableError(str(self._problem)))
                self._line.end(str(self._problem))
                if self._was_guarded and not self._streams.http.is_closed:
                    self._owes_cancel = True
                    text = "a session with cancel_on_disconnect reconnects (%s), and cancels the orders of %s"
                    _log.warning(text, self._problem, self._cancel_on_disconnect)
                self._streams.http.streams.add(search := _Search(self._end))
                losses = losses + 1 if clock() < began_at + BRIEF_S else 0
                try:
                    # Back off from a crowd, and from brief connections, until a command comes.
                    yields = was_crowded and self._cancel_on_disconnect is None and not self._streams.http.is_closed
                    if (yields or losses > 1) and not self._unanswered:
                        self._has_work.clear()
                        brief_s = reconnect_pause_s(losses, is_brief=True)
                        await self._wait_for_work(IDLE_IN_CROWD_S * random_share() if yields else brief_s)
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
        self._has_work.set()
        for command in list(self._unanswered.values()):
            self._give_up(command, failure)

    async def _reconnect(self) -> StreamConnection:
        """Tries until a node accepts the connection. Raises ProblemError if trying again cannot help.

        There is no time limit here, since each command has its own.
        """
        attempts = 0
        # All nodes have accepted a connection and then failed, so back off.
        if self._failed_nodes > len(self._streams.nodes):
            await pause(self._failed_nodes - len(self._streams.nodes))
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
        self._sender.arrive(line.connection.url)
        self.url, self._stalled_at = line.connection.url, None
        if self._cancel_on_disconnect is not None:
            try:
                await self._guard(line.connection)
            except (StreamEndedError, LostAnswerError, TimeoutError) as error:
                self._problem = str(error) or self._problem
                self._abort()
                return
        jobs = self._send(line), line.read(), self._watch(line), line.notice_stamps(self._streams.http)
        sending, receiving, *_ = tasks = [*map(asyncio.create_task, jobs)]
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

    async def _guard(self, connection: StreamConnection) -> None:
        """Asks for `cancel_on_disconnect` until the node accepts it. Raises ProblemError for a final refusal.

        Any other error means that the session must leave this node.
        """
        http, nodes, url = self._streams.http, self._streams.nodes, connection.url
        earlier, attempts = self._problem, 0
        connection.stay()
        self._problem = f"{url} has not answered cancel_on_disconnect"
        while True:
            limit = nullcontext() if nodes.is_instance else running_timeout(ATTEMPT_WAIT_S + ANSWER_S)
            async with watching(http, nodes, url), limit:
                await connection.send({"op": "cancel_on_disconnect", "account": self._cancel_on_disconnect})
                while (kind := (message := await connection.receive()).get("type")) != "error":
                    if kind == "cancel_on_disconnect":
                        self._problem, self._was_guarded = earlier, True
                        return
                    if kind == "server_shutdown":
                        raise StreamEndedError(f"{url} is shutting down")
            if not (may_serve_later(refusal := problem_of_message(message)) or is_passing_fault(refusal)):
                raise refusal
            self._problem = f"{url} has refused cancel_on_disconnect: {refusal}"
            if refusal.status != 429 and not nodes.is_instance:
                raise StreamEndedError(self._problem)
            await pause(attempts := attempts + 1, at_least_s=asked_pause_s(refusal, at_most_s=MAX_WAIT_S))

    async def _watch(self, line: Line[_Command]) -> None:
        """Aborts the connection to a hanging node, in time to resend the commands.

        Pings would notice the hang too late.

        It stays connected if leaving would cancel orders, or if a command in flight is unsafe to resend.

        If the commands have no stamps, it waits longer, and leaves only if another node is ready. An order that is
        resent without a stamp may get the report of a duplicate, which lacks the trades.

        It measures time by counting its own sleeps, so that a program that blocks the loop does not make the node look
        slow.
        """
        http, nodes, url = self._streams.http, self._streams.nodes, line.connection.url
        may_leave, hangs = self._cancel_on_disconnect is None, nodes.hangs[url]
        while not nodes.is_instance:
            # Leave the node while idle if a feed or another call has found that it hangs. The session's next command
            # then need not wait for a timeout.
            if may_leave and hangs < (hangs := nodes.hangs[url]) and not line.waiting:
                self._abort()
            count, is_late = self._answer_count, False
            if not await self._is_silent_for(_WATCH_STEP_S, count):
                continue
            if may_leave and line.waiting and all(command.stamp for command in line.waiting.values()):
                try:
                    async with watching(http, nodes, url):
                        is_late = await self._is_silent_for(ATTEMPT_WAIT_S + ANSWER_S, count)
                except LostAnswerError:
                    is_late = True
            elif len(nodes) > 1 and await self._is_silent_for(SUSPECT_S - _WATCH_STEP_S, count):
                await another_ready_node(http, nodes, url)
                self._stalled_at = count if may_leave or not await is_ready(http, url) else None
                is_late = await self._is_silent_for(ATTEMPT_WAIT_S + ANSWER_S - SUSPECT_S, count)
            if is_late and may_leave and all(one.is_done or one.is_repeatable for one in line.waiting.values()):
                self._abort()

    async def _is_silent_for(self, seconds: float, count: int) -> bool:
        pieces = self._line.connection.pieces
        for _ in range(round(seconds / _WATCH_STEP_S)):
            await asyncio.sleep(_WATCH_STEP_S)
            if count != self._answer_count or pieces != self._line.connection.pieces or not self._line.waiting:
                return False
        return True

    def _abort(self) -> None:
        self._sender.leave(UnreachableError(f"{self.url} did not execute a command in time"))
        self._line.leave(str(self._sender.leaving))
        self._line.connection.abort()

    async def _send(self, line: Line[_Command]) -> None:
        """Sends queued commands until the session leaves the line.

        It first waits for the client's commands that are pending at other nodes. If this node cannot say whether those
        were executed, the session leaves it.
        """
        try:
            while not line.left.done():
                if self._owes_cancel:
                    await self._cancel_orders()
                elif await self._wait_for_pending(line.connection.url):
                    while self._without_account:
                        await self._fill_accounts()
                    self._has_work.clear()
                    await self._send_queued(line)
                    await self._wait_for_work(self._sender.pause_s)
                else:
                    self._problem = "earlier commands of this client are still pending at another node"
        except (UnreachableError, ProblemError) as error:
            if not (may_serve_later(error) or is_passing_fault(error)):
                raise
            line.leave(str(error))

    async def _cancel_orders(self) -> None:
        """Makes one attempt to cancel the orders that a failed node has left in the book."""
        http, command = self._streams.http, {"op": "cancel_all", "account": self._cancel_on_disconnect}
        terms = Terms(Mode.CALL, 1, DEFAULT_WAIT_S, DEFAULT_WAIT_S, DEFAULT_WAIT_S)
        self._problem = "the orders of the previous connection are not canceled yet"
        try:
            (report,) = await Submitting(http, self._streams.nodes, self._pending).call([command], terms)
            self._owes_cancel = report.get("reason") == "submission_expired"
        except RaftbookError as error:
            if not (isinstance(error, OutcomeUnknownError) or may_serve_later(error) or is_passing_fault(error)):
                raise
            await asyncio.sleep(_WATCH_STEP_S)

    async def _fill_accounts(self) -> None:
        """Fetches the key's account, and fills it into the waiting commands.

        A failure keeps the connection open, since closing it could cancel orders.
        """
        assert self._learn_account is not None
        try:
            await self._learn_account()
        except (UnreachableError, ProblemError) as error:
            if may_serve_later(error) or is_passing_fault(error):
                self._problem = str(error)
                await asyncio.sleep(_WATCH_STEP_S)
            else:
                for command in self._without_account:
                    self._give_up(command, error)
            self._without_account = [command for command in self._without_account if not command.is_done]
        else:
            for command in self._without_account:
                command.given, command.document = map(self._own.filled, (command.given, command.document))
            self._without_account.clear()

    async def _wait_for_pending(self, url: str) -> bool:
        if self._cancel_on_disconnect is None and self._pending.hold_up(url):
            return await self._pending.wait_watching(url, ATTEMPT_WAIT_S, self._streams.nodes)
        return await self._pending.wait_at(url, ATTEMPT_WAIT_S)

    async def _send_queued(self, line: Line[_Command]) -> None:
        if self._stalled_at == self._answer_count and self._sender.has_backlog:
            if not line.waiting:  # Send nothing more to a stalled node. Leave it once nothing is in flight.
                self._abort()
        elif not line.left.done() and (commands := cast("list[_Command]", self._sender.take())):
            now, is_binary = asyncio.get_running_loop().time(), line.connection.is_binary
            requests = []
            for one in commands:
                if one.future.done():  # Skip a command that was canceled in this loop iteration.
                    self._sender.answered(one, asyncio.CancelledError())
                    continue
                wait_s = max(0.0, min(self._attempt_s(one), one.deadline - now))
                line.waiting[one.request_id] = one
                requests.append(request_of(one.request_id, wait_s, one.form(is_binary=is_binary), one.stamp))
            await line.write(requests)

    def _attempt_s(self, command: _Command) -> float:
        """Returns the seconds that the node may wait for the execution.

        It is short if the session could try another node instead.
        """
        may_move = command.is_repeatable if self._cancel_on_disconnect is None else may_be_repeated(command.document)
        return ATTEMPT_WAIT_S if may_move and not self._streams.nodes.is_instance else MAX_WAIT_S

    async def _wait_for_work(self, pause_s: float | None) -> None:
        if pause_s is None:
            await self._has_work.wait()
        else:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(pause_s, _EXPIRY_STEP_S)):
                    await self._has_work.wait()

    # Completing the commands' futures, after an answer or at their deadline.

    def _answered(self, command: _Command, answer: Report | RaftbookError) -> None:
        sender = self._sender
        if not isinstance(answer, dict):
            self._answer_count += 1
        elif is_definite(answer):
            self._answer_count, self._failed_nodes = self._answer_count + 1, 0
        # Tell the sender first, so that no later failure makes the command look unsent.
        sender.answered(command, answer)
        if isinstance(answer, dict):
            self._heard(answer, is_own=command.error is None)
        elif is_wrong_cluster(answer):
            sender.give_up(command, answer)
        elif isinstance(answer, ProblemError) and answer.status == 429:
            self._problem = answer
        if sender.leaving is not None:
            self._line.leave(str(sender.leaving))
        elif sender.has_backlog:
            self._problem = sender.retry_reason or self._problem
            self._has_work.set()

    def _heard(self, report: Report, *, is_own: bool) -> None:
        self._streams.http.clock.has_passed(report.get("timestamp", 0))
        self._streams.nodes.heard(report.get("log_index") or 0)
        if is_own:
            self._on_report(report)

    def _done(self, done: Outgoing) -> None:
        """Gives the caller the report or the error with which the sender has ended a command."""
        command = cast("_Command", done)
        future = command.future
        if command.error is not None:
            self._has_work.set()
            if command.is_in_doubt:
                self._leader.doubt()
            if not future.done():
                future.set_exception(failure_of([command], command.error))
                if command.is_in_doubt and self._stalled_at == self._answer_count and not self._line.left.done():
                    self._abort()  # Keep the next command away from this stalled node.
        elif command.copies and command.earlier_copies:
            self._fetching.add(task := asyncio.create_task(self._answer_with_first_copy(command)))
            task.add_done_callback(self._fetching.discard)
        else:
            self._report(command)

    async def _answer_with_first_copy(self, command: _Command) -> None:
        await Submitting(self._streams.http, self._streams.nodes, self._pending).fetch_earlier_copies([command])
        self._report(command)

    def _report(self, command: _Command) -> None:
        future = command.future
        if command.report is not None and not future.done():
            # Call `_forget` directly below. That is much cheaper than running it as the future's callback.
            future.remove_done_callback(self._forget)
            future.set_result(command.report)
            self._forget(future)

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._expires_at = deadline
        self._timer = None if deadline == inf else asyncio.get_running_loop().call_at(deadline, self._expire)

    def _expire(self, *, may_wait: bool = True) -> None:
        now, commands = max(self._expires_at, asyncio.get_running_loop().time()), list(self._unanswered.values())
        if may_wait and now > self._expires_at + _WATCH_STEP_S:
            # The program has blocked the loop. Read the answers that have arrived meanwhile first.
            self._timer = asyncio.get_running_loop().call_later(_WATCH_STEP_S, partial(self._expire, may_wait=False))
            return
        for command in commands:
            if command.deadline <= now:
                was_sent = command.is_in_doubt
                late = "no answer in time" if was_sent else f"it could not be sent in time: {self._problem}"
                # For a forwarded command, pass the rate limit's error on. Otherwise the caller would assume an outage.
                busy = self._problem if command.is_forwarded and isinstance(self._problem, ProblemError) else None
                self._give_up(command, UnreachableError(late) if was_sent or busy is None else busy)
        following = min((command.deadline for command in commands if command.deadline > now), default=inf)
        self._set_timer(max(following, now + _EXPIRY_STEP_S))

    def _give_up(self, command: _Command, error: Exception) -> None:
        """Ends the caller's wait with `error`, or with the command's report if it has one.

        It has one while the session only fetches the report of an earlier copy.
        """
        self._sender.give_up(command, error)
        self._report(command)

    def _forget(self, future: asyncio.Future[Report]) -> None:
        """Removes a finished or canceled future from the unanswered commands, and lets a waiting `submit` proceed.

        The WebSocket still expects the answer to an abandoned command, since that answer shows that the node works.
        """
        if (command := self._unanswered.pop(future, None)) is not None and not command.is_done:
            self._sender.give_up(command, asyncio.CancelledError())
        if self._waiting:
            future.get_loop().call_soon(self._admit_waiting)
