# Compiled with mypyc.
"""Passes the commands of all interfaces to the node's intake, and routes their reports back.

    caller allowed? ──▶ node not draining? ──▶ node joined? ──▶ caller's batch done? ──▶ key still valid? ──▶ intake

A `CommandBatcher` runs these checks for commands that are answered one by one. Each connection has its own, and all
requests with a single command share one. Two kinds of request bypass it: a batch, which is accepted or refused as a
whole, and a request that must wait, which would delay the others.

The commands of other clients may overtake a large batch that was answered with `pending`. Those of the same client may
not, so they wait here until the batch is executed. The batch itself waits here for the commands that the node accepted
before it. In a large venue, payments wait here for a search of their references, and so do the later commands of their
connection. A command that waits here is not in the intake yet.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, cast, final

from raftbook.basics.tasks import guarded
from raftbook.errors import BusyError, InvalidCommandError, NotHeldError, OutcomeUnknownError, RaftbookError
from raftbook.serving.server.formats.problems import draining_problem, unexpected
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.feeds.alarm import Alarm
from raftbook.serving.service.node import Service
from raftbook.serving.service.reference_search import prepare_waiver, searched, to_search, with_searches
from raftbook.serving.service.request import SUBMISSION_WAIT_S, Answer, CommandRequest, refused
from raftbook.serving.service.stamping import Stamping, admission_refusal
from raftbook.serving.service.trade_terms import with_trade_terms
from raftbook.serving.service.wrong_names import checked_cancel
from raftbook.vocabulary.commands import CancelAll, CorrectTrade, WaiveReferences
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.readers.encoded_orders import Submission
from raftbook.vocabulary.stamp_bytes import encode_stamp
from raftbook.vocabulary.stamps import Stamp

PART: Final = 1_000
"""The number of commands of one request that are entered at a time. A longer batch counts as large."""

_NEVER: Final = float("inf")


def check_not_draining(service: Service) -> None:
    if service.draining:
        raise draining_problem()


def _must_wait(service: Service, caller: Caller) -> bool:
    return not service.has_joined or service.submissions.has_batch_of(caller.name)


async def _wait_to_enter(service: Service, caller: Caller, wait_s: float, *, follows_batches: bool = True) -> float:
    """Waits until the node has joined, and has executed the caller's batches. Raises RaftbookError.

    Returns the deadline for the reports, on the event loop's clock.
    """
    until = asyncio.get_running_loop().time() + wait_s
    if not service.has_joined:
        await service.wait_joined(timeout_s=wait_s)
    if follows_batches and service.submissions.has_batch_of(caller.name):
        await service.submissions.wait_for_batch_of(caller.name, timeout_s=max(wait_s, SUBMISSION_WAIT_S))
        check_not_draining(service)
    caller.check_current()
    return until


async def _batch_of(service: Service, caller: Caller, *, is_rest: bool) -> str | None:
    """Waits until a large batch can be submitted without overtaking earlier commands. Raises RaftbookError.

    Returns the `batch_of` argument for `submit`. It is the caller's name if the batch may use the node's separate
    origin for batches, and None if it must use the node's usual origin.

    `is_rest` means that earlier parts of the same request are already submitted. The remainder then waits only briefly,
    and is queued after those parts.
    """
    try:
        uses_batch_origin = await service.submissions.wait_before_batch(timeout_s=0.0 if is_rest else SUBMISSION_WAIT_S)
    except BusyError:
        if not is_rest:
            raise
        uses_batch_origin = False
    if not is_rest:
        check_not_draining(service)
    caller.check_current()
    return caller.name if uses_batch_origin else None


async def _with_waiver_prepared(
    service: Service, caller: Caller, command: Submission, stamp: Stamp | None
) -> Submission:
    """Returns the command, or the refusal to log for a stamped waiver. Raises InvalidCommandError for one without."""
    try:
        if type(command) is WaiveReferences:
            await prepare_waiver(service)
    except InvalidCommandError as error:
        if stamp is None:
            raise
        return admission_refusal(caller, error)
    return command


async def _submit_together(
    service: Service,
    stamping: Stamping,
    caller: Caller,
    commands: Sequence[Submission],
    wait_s: float,
    when_joined: Callable[[], None],
    stamp: Stamp | None,
) -> Sequence[Report]:
    """Submits the commands of one request, and returns their reports.

    A large batch is entered in parts, so that other clients' commands can run in between. The exception is a client
    that does not wait: it fetches its reports later, and needs consecutive sequence numbers for that. Its batch is
    entered whole, under a separate origin for batches that takes turns with the other origins.
    """
    check_not_draining(service)
    # A large batch that is submitted in one piece need not wait for earlier batches. All such batches share one origin,
    # which keeps them in order.
    is_whole = wait_s == 0 and len(commands) > PART
    until = await _wait_to_enter(service, caller, wait_s, follows_batches=not is_whole)
    if WaiveReferences in map(type, commands):
        commands = [await _with_waiver_prepared(service, caller, command, stamp) for command in commands]
        until = await _wait_to_enter(service, caller, wait_s)  # Asking the members does not use up the wait.
    if to_search(service, commands):
        commands = await searched(service, commands)
        caller.check_current()
        check_not_draining(service)
    stamps = [b""] * len(commands) if stamp is None else stamping.logged_batch(caller, stamp, len(commands))
    mark = stamping.mark_of(caller)
    when_joined()
    clock = asyncio.get_running_loop().time
    reports: list[Report] = []
    while len(reports) < len(commands):
        left_s = max(0.0, until - clock())
        size = PART if left_s and not service.draining else len(commands)
        part = commands[len(reports) : len(reports) + size]
        of_part = [mark + one for one in stamps[len(reports) : len(reports) + size]]
        try:
            batch_of = await _batch_of(service, caller, is_rest=bool(reports)) if len(part) > PART else None
            reports += await service.submissions.submit(part, wait_s=left_s, batch_of=batch_of, prefixes=of_part)
        except RaftbookError as error:
            # NotHeldError means that this part was accepted too, but the node loaded a snapshot and so has no reports
            # for it. Re-raise it, since the error below would ask the client to submit the part again.
            if not reports or isinstance(error, NotHeldError):
                raise
            raise OutcomeUnknownError(
                f"the first {len(reports)} commands were taken, and the others were not: {error}; submit the others "
                "again"
            ) from error
    return reports


@final
class _Entered:
    """Commands that entered the intake together. An item of `requests` becomes None once it is answered."""

    __slots__ = ("first_sequence", "requests", "since", "waiting_count")

    def __init__(self, requests: list[CommandRequest], since: float) -> None:
        self.first_sequence = 0
        self.requests: list[CommandRequest | None] = [*requests]
        self.waiting_count = len(requests)
        self.since = since
        """The time at which they were entered, on the event loop's clock."""


def _nothing(*_: object) -> None:
    pass


class CommandBatcher:
    """Passes one connection's commands to the node, and answers them. Its channel has checked the rights.

    All commands that arrive in one loop iteration go to the node together, and that iteration's reports are answered
    together.
    """

    def __init__(self, service: Service, stamping: Stamping, caller: Caller, answer: Answer) -> None:
        self._stamping = stamping
        self._service = service
        self._caller = caller
        self._answer = answer
        self._arrived: list[CommandRequest] = []
        """Commands not yet passed to the node. They are passed in this loop iteration, unless they must wait."""
        self._behind_batches: set[Caller] = set()
        """The callers of the requests in `_arrived` that must wait, because an earlier batch of theirs was pending."""
        self._unprepared: list[CommandRequest] = []
        """The trade corrections in `_arrived` for which the details of the original trade must still be looked up.

        Waivers wait here too, until the members have been asked.
        """
        self._holding: asyncio.Task[None] | None = None
        self._entered: dict[int, _Entered] = {}
        """The groups that still have unanswered commands, by their first sequence number."""
        self._waiting_count = 0
        self._reported: list[tuple[_Entered, Sequence[Report]]] = []
        """Reports that will be sent to the client in this loop iteration."""
        self._alarm = Alarm()

    @property
    def outstanding(self) -> int:
        return len(self._arrived) + self._waiting_count

    def enter(self, requests: Sequence[CommandRequest]) -> None:
        if not self._arrived:
            asyncio.get_running_loop().call_soon(self.hand_over)
        self._arrived.extend(requests)
        for request in requests:
            if request.caller is not None and self._service.submissions.has_batch_of(request.caller.name):
                self._behind_batches.add(request.caller)
            kind = type(request.command)
            if kind is WaiveReferences or (kind is CorrectTrade and request.command.trade_log_index is None):
                self._unprepared.append(request)

    async def close(self) -> None:
        """Waits until all commands are passed to the node, and discards their answers."""
        self._answer = _nothing
        self.hand_over()
        while self._holding is not None:
            await self._holding
        self._alarm.cancel()
        for first_sequence in self._entered:
            self._service.submissions.stop_waiting(first_sequence)
        self._entered.clear()
        self._waiting_count = 0
        self._reported.clear()

    def hand_over(self) -> None:
        """Passes the queued commands to the node, or starts a task that waits until they can be passed."""
        if self._holding is not None or not self._arrived:
            return
        if self._unprepared:
            self._holding = guarded(self._prepare_next(), self._fail)
            return
        must_wait = self._behind_batches or _must_wait(self._service, self._caller)
        if not self._service.draining and (must_wait or self._to_search(self._arrived)):
            # Until the node has joined the cluster, commands wait one by one, each with its own timeout. Once it has
            # joined, they wait together until the caller's earlier batch is executed.
            count = len(self._arrived) if self._service.has_joined else 1
            callers, self._behind_batches = [self._caller, *self._behind_batches], set()
            self._holding = guarded(self._wait_and_enter(self._arrived[:count], callers), self._fail)
            return
        arrived, self._arrived = self._arrived, []
        if self._service.draining:
            self._answer(refused(arrived, draining_problem()))
        else:
            self._enter(arrived)

    def _fail(self, error: Exception) -> None:
        """Answers the queued commands after an unexpected error. Its problem says that their outcome is unknown."""
        arrived, self._arrived, self._holding = self._arrived, [], None
        self._unprepared.clear()
        self._answer(refused(arrived, unexpected(error)))

    async def _prepare_next(self) -> None:
        """Prepares the next correction or waiver. The connection's other commands wait, to keep their order."""
        request = self._unprepared.pop(0)
        try:
            check_not_draining(self._service)
            request.command = await self._prepared(request)
        except Exception as error:  # noqa: BLE001 (it is the answer)
            self._arrived.remove(request)
            self._answer(refused([request], error))
        self._holding = None
        self.hand_over()

    async def _prepared(self, request: CommandRequest) -> Submission:
        if type(request.command) is WaiveReferences:
            return await _with_waiver_prepared(
                self._service, request.caller or self._caller, request.command, request.stamp
            )
        try:
            return await with_trade_terms(self._service, request.command)
        except RaftbookError as error:
            if request.stamp is None:
                raise
            return admission_refusal(request.caller or self._caller, error)

    async def _wait_and_enter(self, requests: list[CommandRequest], callers: list[Caller]) -> None:
        clock = asyncio.get_running_loop().time
        began_at = clock()
        try:
            for caller in callers:
                await _wait_to_enter(self._service, caller, requests[0].wait_s)
        except Exception as error:  # noqa: BLE001 (it is the answer)
            self._answer(refused(requests, error))
        else:
            ready = await self._with_searches(requests)
            for request in ready:
                request.wait_s -= clock() - began_at
            if ready:
                self._enter(ready)
        del self._arrived[: len(requests)]
        self._holding = None
        self.hand_over()

    def _to_search(self, requests: list[CommandRequest]) -> list[int]:
        return to_search(self._service, [request.command for request in requests])

    async def _with_searches(self, requests: list[CommandRequest]) -> list[CommandRequest]:
        """Adds the searches to the payments. If that fails, it refuses these, and returns only the other requests."""
        places = self._to_search(requests)
        if places:
            payments = [requests[at] for at in places]
            try:
                found = await with_searches(self._service, [request.command for request in payments])
            except Exception as error:  # noqa: BLE001 (it is the answer)
                self._answer(refused(payments, error))
                failed = set(places)
                return [request for at, request in enumerate(requests) if at not in failed]
            for at, request in enumerate(payments):
                request.command = found[at]
        return requests

    def _enter(self, requests: list[CommandRequest]) -> None:
        entered = _Entered(requests, asyncio.get_running_loop().time())
        commands = [request.command for request in requests]
        try:
            self._caller.check_current()  # The key may have been revoked since the commands arrived.
            for request in requests:
                if request.caller is not None:
                    request.caller.check_current()
            on_reports = partial(self._take_reports, entered)
            entered.first_sequence = self._service.submissions.enter(commands, on_reports, self._prefixes(requests))
        except Exception as error:  # noqa: BLE001 (it is the answer)
            if len(requests) > 1 and isinstance(error, RaftbookError):
                for request in requests:  # Retry one by one: the node may accept some of them.
                    self._enter([request])
            else:
                self._answer(refused(requests, error))
            return
        self._entered[entered.first_sequence] = entered
        self._waiting_count += len(requests)
        self._give_up_overdue(entered, entered.since)

    def _prefixes(self, requests: list[CommandRequest]) -> list[bytes]:
        """Returns what precedes each command in the log: the mark of its key, and its stamp."""
        now = 0 if all(request.stamp is None for request in requests) else self._stamping.now()
        own_mark = self._stamping.mark_of(self._caller)
        prefixes: list[bytes] = []
        last_caller: Caller | None = None
        last_sender = last_until = logged = 0
        for request in requests:
            mark = own_mark if request.caller is None else self._stamping.mark_of(request.caller)
            if request.stamp is None:
                prefixes.append(mark)
                continue
            caller = request.caller or self._caller
            sender, number, after, until = request.stamp
            # The stamps of a batch mostly differ only in their numbers, which need no check.
            if caller is not last_caller or sender != last_sender or until != last_until:
                logged = self._stamping.admit(caller, sender, until, now)
                last_caller, last_sender, last_until = caller, sender, until
            prefixes.append(mark + encode_stamp(logged, number, after, until))
        return prefixes

    def _stop_waiting(self, entered: _Entered, sequence: int) -> CommandRequest | None:
        """Removes a request so that it can be answered. Returns None if it has been answered before."""
        request = entered.requests[sequence - entered.first_sequence]
        if request is not None:
            entered.requests[sequence - entered.first_sequence] = None
            entered.waiting_count -= 1
            self._waiting_count -= 1
            if entered.waiting_count == 0:
                del self._entered[entered.first_sequence]
                self._service.submissions.stop_waiting(entered.first_sequence)
        return request

    # Passing the reports of executed commands to the client.

    def _take_reports(self, entered: _Entered, reports: Sequence[Report]) -> None:
        if not self._reported:
            # Send the answers from a separate callback, so that the node can finish its work on the log first.
            asyncio.get_running_loop().call_soon(self._send_reports)
        self._reported.append((entered, reports))

    def _send_reports(self) -> None:
        reported, self._reported = self._reported, []
        answered: list[CommandRequest] = []
        for entered, reports in reported:
            for report in reports:
                request = self._stop_waiting(entered, report.sequence)
                if request is None:
                    continue
                if report.execution is None:
                    request.problem = NotHeldError.of_report(report.origin, report.sequence)
                elif type(request.command) is CancelAll:
                    caller = request.caller or self._caller
                    request.report = checked_cancel(self._service.state, caller, request.command, report)
                else:
                    request.report = report
                answered.append(request)
        if answered:
            self._answer(answered)

    # Answering commands that were not executed in time.

    def _give_up(self) -> None:
        self._send_reports()
        now = asyncio.get_running_loop().time()
        for entered in list(self._entered.values()):
            self._give_up_overdue(entered, now)

    def _give_up_overdue(self, entered: _Entered, now: float) -> None:
        """Answers `pending` to the requests whose deadline has passed, and sets the alarm for the next deadline."""
        soonest = _NEVER
        sequence = entered.first_sequence
        overdue: list[CommandRequest] = []
        for request in entered.requests:
            if request is not None:
                deadline = entered.since + request.wait_s
                if deadline <= now:
                    self._stop_waiting(entered, sequence)
                    request.report = Report(self._service.origin, sequence, None)
                    overdue.append(request)
                elif deadline < soonest:
                    soonest = deadline
            sequence += 1
        if overdue:
            self._answer(overdue)
        if entered.waiting_count > 0:
            self._alarm.set(soonest, self._give_up)


async def awaited(
    enter: Callable[[Sequence[CommandRequest]], None],
    caller: Caller,
    command: Submission,
    wait_s: float,
    stamp: Stamp | None = None,
) -> Report:
    """Enters one command, and returns its report. `enter` must deliver its answers to `wake`. Raises RaftbookError."""
    caller.has_submitted = True
    answered = asyncio.get_running_loop().create_future()
    request = CommandRequest(command, wait_s, answered, stamp)
    request.caller = caller
    enter([request])
    await answered
    report = request.report
    if not isinstance(report, Report):
        raise request.take_problem()
    return report


def wake(requests: Sequence[CommandRequest]) -> None:
    for request in requests:
        answered = cast("asyncio.Future[None]", request.label)
        if not answered.done():  # The waiting task may have been canceled.
            answered.set_result(None)


@final
class RequestBatcher:
    """Submits the commands of single requests, such as HTTP calls, and awaits their reports.

    `nobody` is a placeholder caller, without a key, for the shared `CommandBatcher`. Each request has its own caller.
    """

    def __init__(self, service: Service, stamping: Stamping, nobody: Caller) -> None:
        self._stamping = stamping
        self._service = service
        self._shared = CommandBatcher(service, stamping, nobody, wake)

    async def submit(
        self,
        caller: Caller,
        commands: Sequence[Submission],
        wait_s: float,
        when_joined: Callable[[], None],
        stamp: Stamp | None,
    ) -> Sequence[Report]:
        """Enters the commands, and waits up to `wait_s` for their reports. Raises RaftbookError.

        `when_joined` is called once the node has the cluster's state, before the first command is entered. `stamp` is
        the stamp of the first command.
        """
        for command in commands:
            caller.check_command(command)
            caller.count_orders(command)
        caller.has_submitted = True
        is_plain = len(commands) == 1 and type(commands[0]) is not WaiveReferences
        if not is_plain or _must_wait(self._service, caller) or to_search(self._service, commands):
            self._shared.hand_over()  # Pass earlier requests to the intake first, to keep the order.
            return await _submit_together(self._service, self._stamping, caller, commands, wait_s, when_joined, stamp)
        when_joined()
        return [await awaited(self._shared.enter, caller, commands[0], wait_s, stamp)]
