"""Runs a Sender over order connections: it reconnects, fails over, and ends each command's wait (SENDING.md)."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from typing import Final, Protocol, cast

from raftbook.client.policy.backoff import BRIEF_S, random_share, reconnect_pause_s
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.policy.loops import OwningLoop
from raftbook.client.policy.nodes import asked_pause_s, is_passing_fault, is_wrong_cluster, may_serve_later
from raftbook.client.sending.guard import Guard
from raftbook.client.sending.order_connection import STEP_S, Form, OrderConnection
from raftbook.client.sending.outgoing import Outgoing, failure_of, is_definite, with_not_after
from raftbook.client.sending.own_account import OwnAccount, lacks_account
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.repeats import earlier_copies, may_be_repeated
from raftbook.client.sending.sender import ANSWER_S, ATTEMPT_WAIT_S, MAX_WAIT_S, Mode, Sender
from raftbook.client.sending.submitting import Submitting, context_of
from raftbook.client.transport.binary import order_bytes
from raftbook.client.transport.health import SUSPECT_S, another_ready_node, is_ready, leave_if_failed
from raftbook.client.transport.leader import LeaderPreference
from raftbook.client.transport.stream_connection import StreamConnection, StreamEndedError, Streams, encoded, pause
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report

LEAVE_S: Final = 1.0
"""The wait for the last answers of a node that the driver leaves, such as one that is shutting down."""
IDLE_IN_CROWD_S: Final = 10.0
"""The longest time that an idle driver waits after it has lost a crowded node. Others' handshakes are more urgent."""
_SILENT_S: Final = ATTEMPT_WAIT_S + ANSWER_S
"""The silence after which a node counts as hanging."""
_EXPIRY_STEP_S: Final = 0.01
"""The minimum interval between two scans for overdue commands, since each scan visits all commands."""


class Queued(Outgoing):
    """A command in a driver, with its request id, its caller's future, and the end of that caller's wait."""

    request_id: int
    future: asyncio.Future[Report]
    deadline: float

    def form(self, *, is_binary: bool) -> Form:
        return (is_binary and order_bytes(self.document)) or self.document


class Tap(Protocol):
    """Sees a driver's messages before they are decoded. An instance's relay is one."""

    def intercept(self, message: str | bytes) -> bool:
        """Returns True if it has dealt with the message, and told the driver with `remove_reported`."""

    def done(self, command: Queued) -> None:
        """Gets each command that has ended in another way."""


class _Reconnecting:
    """Stands in for a lost connection among the client's open streams, so that closing the client ends its driver."""

    is_displaced = False

    def __init__(self, end: Callable[[Exception], None]) -> None:
        self.owning_loop = OwningLoop.here()
        self._end = end

    async def close(self) -> None:
        async def end() -> None:
            self._end(UnreachableError("this client is closed"))

        await self.owning_loop.run(end)


class Driver:
    """Sends commands in order over one connection at a time, from `open` to `close`.

    It keeps `leader` from moving the client: while it is open, and while one of its commands may still be executed.
    Its commands do not overtake the client's `pending` commands. `on_room` runs when a command's wait has ended.
    """

    connection: OrderConnection[Queued]
    """The current connection, or the previous one while the driver reconnects."""
    task: asyncio.Task[None]
    _sender: Sender
    _on_report: Callable[[Report], None]

    def __init__(
        self,
        streams: Streams,
        leader: LeaderPreference,
        pending: PendingCommands,
        own: OwnAccount,
        learn_account: Callable[[], Awaitable[str | None]],
        on_room: Callable[[], None],
    ) -> None:
        self.http, self._nodes, self._streams = streams.http, streams.nodes, streams
        self._leader, self._pending, self._own, self._learn_account = leader, pending, own, learn_account
        self._on_room = on_room
        self._submitting = Submitting(streams.http, streams.nodes, pending)
        self.guard: Guard | None = None
        self._tap: Tap | None = None
        self.url: str | None = None
        """The URL of the node, None while there is no connection."""
        self.reconnections = 0
        self.failure: Exception | None = None
        """The error that has ended the driver for good."""
        self.unanswered: dict[asyncio.Future[Report], Queued] = {}
        self._without_account: list[Queued] = []
        """The commands that wait until the API key's account is known. No later command is sent before them."""
        self._last_request_id = 0
        self._has_work = asyncio.Event()
        self._problem: str | ProblemError = "it is not open"
        """The latest reason why commands cannot be sent. Only a refusal with status 429 is kept as an error."""
        self._failed_nodes = 0
        """The number of times that the driver has left a node since its last definite report."""
        self._hangs = 0
        """The node's count in `Nodes.hangs` at the last check."""
        self._stalled_at: int | None = None
        """The connection's `answer_count` when its node was found to execute nothing, while another node was ready."""
        self._timer: asyncio.TimerHandle | None = None
        self._expires_at = inf
        """The time at which `_timer` fires, to end the commands whose deadline has passed."""
        self._fetching: set[asyncio.Task[None]] = set()
        self._staying = ExitStack()
        self._is_closing = False

    async def open(self, guarded_account: str | None) -> None:
        """Connects to a node. Call `release` in the end, after `close` if the event loop still runs."""
        if guarded_account is not None and self.guard is None:
            self.guard = Guard(guarded_account, self._streams, self._submitting)
        with ExitStack() as staying:
            self._on_report = staying.enter_context(self._leader)
            try:
                stream = await self._streams.open_first()
            except StreamEndedError as error:
                raise UnreachableError(str(error)) from error
            staying.callback(self._pending.give_back, numbering := self._pending.take_numbering(os.getpid()))
            self._staying = staying.pop_all()
        self._sender = Sender(context_of(self.http, self._nodes), Mode.SESSION, numbering, self._done)
        self.url = stream.url
        self._is_closing = False
        self._use(stream)
        self.task = asyncio.create_task(self._run(), name="order entry")

    async def close(self, exception_type: type[BaseException] | None) -> None:
        """Ends all commands and the connection. `exception_type` is that of the exception that caused this, if any."""
        self._is_closing = True
        tasks = [self.task, *self._fetching]
        for task in tasks:
            task.cancel()
        try:
            await asyncio.wait(tasks)
        finally:
            self._abandon_commands(exception_type)
            self._tap = self.connection.stream.intercept = None  # The driver is in a cycle, which must not keep these.
            await self.connection.stream.close()  # The task has not closed it if it was canceled before it started.

    def check_fault(self, exception_type: type[BaseException] | None) -> None:
        """Raises the error of the closed driver's task, unless an OutcomeUnknownError already names it."""
        if not self.task.cancelled() and (fault := self.task.exception()) and exception_type is not OutcomeUnknownError:
            raise fault

    def release(self) -> None:
        """Gives the sender's name back to the client, and lets the client move to the leader."""
        if self.unanswered:
            self._leader.doubt()
        self._staying.close()

    def _abandon_commands(self, exception_type: type[BaseException] | None) -> None:
        self._set_timer(inf)
        if self.unanswered:
            self._leader.doubt()
        for command in list(self.unanswered.values()):
            may_be_taken = command.is_in_doubt or command.report is not None
            if may_be_taken and exception_type is not None and issubclass(exception_type, Exception):
                self._give_up(command, UnreachableError(f"the session was left with {exception_type.__name__}"))
            # Cancel even a future that has just failed, so that asyncio does not log its error as never retrieved.
            command.future.cancel()
            self._forget(command.future)

    # Taking commands.

    def send(self, document: Mapping[str, object], wait_s: float, future: asyncio.Future[Report]) -> None:
        """Queues a result of `as_document` with its account and its time limit. Raises InvalidCommandError."""
        command = Queued(self._own.filled(document))
        command.document = with_not_after(command.given, self.http.clock.now_ns())
        encoded(command.document, self._streams.encoding)  # Raise now, so that no other command fails with it.
        self._last_request_id += 1
        self.add(command, self._last_request_id, wait_s, future)
        if not self._own.is_known and lacks_account(command.given):
            self._without_account.append(command)

    def add(self, command: Queued, request_id: int, wait_s: float, future: asyncio.Future[Report]) -> None:
        """Queues a command as it is. `future` gets its report or its error, at the latest after `wait_s`."""
        command.request_id, command.future, command.deadline = request_id, future, future.get_loop().time() + wait_s
        if command.deadline < self._expires_at:
            self._set_timer(command.deadline)
        future.add_done_callback(self._forget)
        self.unanswered[future] = command
        self._sender.add(command, wait_s)
        self._has_work.set()

    def send_now(self) -> None:
        """Sends the queued commands before this turn of the loop ends, if they need not wait for anything."""
        if (
            self.url is not None
            and self.guard is None
            and not (self._without_account or self._pending.hold_up(self.url))
        ):
            asyncio.Task(self._send_queued(), loop=self.task.get_loop(), eager_start=True)

    def attach(self, tap: Tap, first_own_id: int) -> None:
        """Shows all further messages to `tap`. The request ids below `first_own_id` are left to its commands."""
        self._tap, self.connection.stream.intercept = tap, tap.intercept
        self._last_request_id = max(self._last_request_id, first_own_id - 1)

    def remove_reported(self, request_ids: Collection[int], newest: Report) -> None:
        """Ends stamped commands whose definite reports a tap has intercepted. `newest` stands for all of those."""
        self._sender.forget(commands := self.connection.remove(request_ids))
        for command in commands:
            del self.unanswered[future := command.future]
            future.remove_done_callback(self._forget)
            future.set_result(newest)
        self._failed_nodes = 0
        if self._sender.has_backlog:
            self._has_work.set()
        self._heard(newest, is_own=True)

    # Keeping a connection.

    def _use(self, stream: StreamConnection) -> None:
        stream.intercept = None if self._tap is None else self._tap.intercept
        check = None if self._nodes.is_instance else self._check  # An instance does the failover itself.
        self.connection = OrderConnection(stream, self.http, self._answered, check)

    async def _run(self) -> None:
        """Keeps a connection until the driver or the client is closed, or every node refuses this client.

        In the end every command has an answer or an error.
        """
        clock, losses = asyncio.get_running_loop().time, 0
        try:
            while True:
                stream, began_at = self.connection.stream, clock()
                try:
                    await self._converse()
                finally:
                    self.url = stream.intercept = None
                    was_crowded = stream.url in self.http.crowded
                    await stream.close()
                self._failed_nodes += self._sender.leaving is not None
                self._sender.leave(UnreachableError(str(self._problem)))
                self.connection.end(str(self._problem))
                if self.guard is not None:
                    self.guard.note_loss(str(self._problem))
                losses = losses + 1 if clock() < began_at + BRIEF_S else 0
                self.http.streams.add(reconnecting := _Reconnecting(self._end))
                try:
                    await self._back_off(losses, was_crowded=was_crowded)
                    self._use(await self._reconnect())
                finally:
                    self.http.streams.discard(reconnecting)
                self.reconnections += 1
        except ProblemError as problem:
            self._end(problem)
        except StreamEndedError as ended:
            self._end(UnreachableError(str(ended)))
        except asyncio.CancelledError:
            if not self._is_closing:
                self._end(UnreachableError("the event loop of this session has ended"))
            raise
        except Exception as fault:
            self._end(fault)
            raise

    def _end(self, failure: Exception) -> None:
        self.failure = failure
        self._has_work.set()
        for command in list(self.unanswered.values()):
            self._give_up(command, failure)

    async def _back_off(self, losses: int, *, was_crowded: bool) -> None:
        """Lets a crowd reconnect first, and pauses after brief connections. A command ends the wait."""
        yields = was_crowded and self.guard is None and not self.http.is_closed
        if (yields or losses > 1) and not self.unanswered:
            self._has_work.clear()
            brief_s = reconnect_pause_s(losses, is_brief=True)
            await self._wait_for_work(IDLE_IN_CROWD_S * random_share() if yields else brief_s)

    async def _reconnect(self) -> StreamConnection:
        """Tries until a node accepts the connection. Raises ProblemError if trying again cannot help.

        There is no time limit here, since each command has its own.
        """
        attempts = 0
        # All nodes have accepted a connection and then failed, so back off.
        if self._failed_nodes > len(self._nodes):
            await pause(self._failed_nodes - len(self._nodes))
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

    async def _converse(self) -> None:
        """Sends and receives until the connection breaks or the driver leaves the node."""
        connection = self.connection
        problem_before_guard = self._problem
        self._sender.arrive(url := connection.stream.url)
        self.url = url
        self._stalled_at = None
        if self.guard is not None:
            try:
                await self.guard.request(connection.stream, self._explain)
            except (StreamEndedError, LostAnswerError, TimeoutError) as error:
                self._problem = str(error) or self._problem
                self._abort()
                return
        self._problem = problem_before_guard
        self._hangs = self._nodes.hangs[url]
        sending, receiving = tasks = asyncio.create_task(self._send_all()), asyncio.create_task(connection.run())
        try:
            await asyncio.wait((sending, receiving, connection.left), return_when=asyncio.FIRST_COMPLETED)
            if connection.left.done():
                self._problem = connection.left.result()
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

    def _explain(self, problem: str) -> None:
        self._problem = problem

    # Leaving a silent node, in time to resend the commands.

    def _check(self, silent_s: float) -> None:
        """Decides what the node's silence means."""
        connection, nodes = self.connection, self._nodes
        earlier, self._hangs = self._hangs, nodes.hangs[connection.stream.url]
        if not connection.waiting and earlier < self._hangs:
            self._leave_if_safe()  # A feed or a call has found that it hangs. Spare the next command the wait.
        elif silent_s >= SUSPECT_S:
            has_stamps = self.guard is None and all(command.stamp for command in connection.waiting.values())
            if has_stamps and silent_s >= _SILENT_S:
                self._leave_if_safe()
            elif len(nodes) > 1:
                connection.probe(self._leave_if_failed if has_stamps else self._leave_if_stalled)

    async def _leave_if_failed(self) -> None:
        await leave_if_failed(self.http, self._nodes, self.connection.stream.url)
        self._leave_if_safe()

    async def _leave_if_stalled(self) -> None:
        """Waits until another node is ready, and then gives this one some more time.

        An order that is resent without a stamp may get the report of a duplicate, which lacks the trades.
        """
        url, count = self.connection.stream.url, self.connection.answer_count
        await another_ready_node(self.http, self._nodes, url)
        self._stalled_at = count if self.guard is None or not await is_ready(self.http, url) else None
        for _ in range(round((_SILENT_S - SUSPECT_S) / STEP_S)):  # Sleep in parts, so that a blocked loop uses up one.
            await asyncio.sleep(STEP_S)
        self._leave_if_safe()

    @property
    def _is_stalled(self) -> bool:
        return self._stalled_at == self.connection.answer_count

    def _leave_if_safe(self) -> None:
        """Leaves the node, unless that would cancel orders, or a command in flight is unsafe to resend."""
        if self.guard is None and all(one.is_done or one.is_repeatable for one in self.connection.waiting.values()):
            self._abort()

    def _abort(self) -> None:
        self._sender.leave(UnreachableError(f"{self.url} did not execute a command in time"))
        self.connection.abort(str(self._sender.leaving))

    # Sending.

    async def _send_all(self) -> None:
        """Sends queued commands until the driver leaves the connection.

        It first waits for the client's commands that are pending at other nodes. If this node cannot say whether those
        were executed, the driver leaves it.
        """
        try:
            while not self.connection.left.done():
                if self.guard is not None and self.guard.owes_cancel:
                    self._problem = "the orders of the previous connection are not canceled yet"
                    await self.guard.cancel_orders()
                elif await self._wait_for_pending(self.connection.stream.url):
                    while self._without_account:
                        await self._fill_accounts()
                    self._has_work.clear()
                    await self._send_queued()
                    await self._wait_for_work(self._sender.pause_s)
                else:
                    self._problem = "earlier commands of this client are still pending at another node"
        except (UnreachableError, ProblemError) as error:
            if not (may_serve_later(error) or is_passing_fault(error)):
                raise
            self.connection.leave(str(error))

    async def _fill_accounts(self) -> None:
        """Fetches the key's account, and fills it into the waiting commands.

        A failure keeps the connection open, since closing it could cancel orders.
        """
        try:
            await self._learn_account()
        except (UnreachableError, ProblemError) as error:
            if may_serve_later(error) or is_passing_fault(error):
                self._problem = str(error)
                await asyncio.sleep(STEP_S)
            else:
                for command in self._without_account:
                    self._give_up(command, error)
            self._without_account = [command for command in self._without_account if not command.is_done]
        else:
            for command in self._without_account:
                command.given, command.document = map(self._own.filled, (command.given, command.document))
            self._without_account.clear()

    async def _wait_for_pending(self, url: str) -> bool:
        if self.guard is None and self._pending.hold_up(url):
            return await self._pending.wait_watching(url, ATTEMPT_WAIT_S, self._nodes)
        return await self._pending.wait_at(url, ATTEMPT_WAIT_S)

    async def _send_queued(self) -> None:
        connection = self.connection
        if self._is_stalled and self._sender.has_backlog:
            if not connection.waiting:  # Send nothing more to a stalled node. Leave it once nothing is in flight.
                self._abort()
        elif not connection.left.done() and (commands := cast("list[Queued]", self._sender.take())):
            now, is_binary = asyncio.get_running_loop().time(), connection.stream.is_binary
            for one in commands:
                if one.future.done():  # Skip a command that was canceled in this loop iteration.
                    self._sender.answered(one, asyncio.CancelledError())
                else:
                    wait_s = max(0.0, min(self._attempt_s(one), one.deadline - now))
                    connection.add(one.request_id, one, wait_s, one.form(is_binary=is_binary), one.stamp)
            await connection.write()

    def _attempt_s(self, command: Queued) -> float:
        """Returns the seconds that the node may wait for the execution. They are few if another node could be tried."""
        may_move = command.is_repeatable if self.guard is None else may_be_repeated(command.document)
        return ATTEMPT_WAIT_S if may_move and not self._nodes.is_instance else MAX_WAIT_S

    async def _wait_for_work(self, pause_s: float | None) -> None:
        if pause_s is None:
            await self._has_work.wait()
        else:
            with suppress(TimeoutError):
                async with asyncio.timeout(max(pause_s, _EXPIRY_STEP_S)):
                    await self._has_work.wait()

    # Completing the commands' futures, after an answer or at their deadline.

    def _answered(self, command: Queued, answer: Report | RaftbookError) -> None:
        sender = self._sender
        # Tell the sender first, so that no later failure makes the command look unsent.
        sender.answered(command, answer)
        if isinstance(answer, dict):
            if is_definite(answer):
                self._failed_nodes = 0
            self._heard(answer, is_own=command.error is None)
        elif is_wrong_cluster(answer):
            sender.give_up(command, answer)
        elif isinstance(answer, ProblemError) and answer.status == 429:
            self._problem = answer
        if sender.leaving is not None:
            self.connection.leave(str(sender.leaving))
        elif sender.has_backlog:
            if sender.resend is not None and sender.resend.reason:
                self._problem = sender.resend.reason
            self._has_work.set()

    def _heard(self, report: Report, *, is_own: bool) -> None:
        self.http.clock.has_passed(report.get("timestamp", 0))
        self._nodes.heard(report.get("log_index") or 0)
        if is_own:
            self._on_report(report)

    def _done(self, done: Outgoing) -> None:
        """Gives the caller the report or the error with which the sender has ended a command."""
        command = cast("Queued", done)
        if self._tap is not None:
            self._tap.done(command)
        if command.error is not None:
            self._has_work.set()
            if command.is_in_doubt:
                self._leader.doubt()
            if not command.future.done():
                command.future.set_exception(failure_of([command], command.error))
                if command.is_in_doubt and self._is_stalled and not self.connection.left.done():
                    self._abort()  # Keep the next command away from this stalled node.
        elif command.copies and earlier_copies(command.copies, command.report):
            self._fetching.add(task := asyncio.create_task(self._answer_with_first_copy(command)))
            task.add_done_callback(self._fetching.discard)
        else:
            self._report(command)

    async def _answer_with_first_copy(self, command: Queued) -> None:
        await self._submitting.fetch_earlier_copies([command])
        self._report(command)

    def _report(self, command: Queued) -> None:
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
        now, commands = max(self._expires_at, asyncio.get_running_loop().time()), list(self.unanswered.values())
        if may_wait and now > self._expires_at + STEP_S:
            # The program has blocked the loop. Read the answers that have arrived meanwhile first.
            self._timer = asyncio.get_running_loop().call_later(STEP_S, partial(self._expire, may_wait=False))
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

    def _give_up(self, command: Queued, error: Exception) -> None:
        """Ends the caller's wait with `error`, or with the command's report if it has one.

        It has one while the driver only fetches the report of an earlier copy.
        """
        self._sender.give_up(command, error)
        self._report(command)

    def _forget(self, future: asyncio.Future[Report]) -> None:
        """Removes a finished or canceled future from the unanswered commands.

        The connection still expects the answer to an abandoned command, since that answer shows that the node works.
        """
        if (command := self.unanswered.pop(future, None)) is not None and not command.is_done:
            self._sender.give_up(command, asyncio.CancelledError())
        self._on_room()
