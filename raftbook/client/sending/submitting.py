"""Sends the requests of calls and pipelines, and passes the answers to their planners (SENDING.md)."""

import asyncio
import os
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple, cast

from msgspec.structs import replace

from raftbook.client.policy.failures import LostAnswerError, is_cancellation, lost_if_taken, no_slot
from raftbook.client.policy.loops import PerLoop
from raftbook.client.policy.nodes import Nodes
from raftbook.client.policy.slots import Slots
from raftbook.client.sending.call import Call
from raftbook.client.sending.call_connection import CallConnections
from raftbook.client.sending.orphans import Cancel, cancels_by_sender
from raftbook.client.sending.outgoing import Outgoing, failure_of, runs_of, with_not_after
from raftbook.client.sending.pending import PendingCommands
from raftbook.client.sending.planner import ROUND_PAUSE_S, CallSettings, PlannedRequest, Planner
from raftbook.client.sending.repeats import earlier_copies, has_decided
from raftbook.client.sending.sender import ANSWER_S, RETRY_S, Context, Mode
from raftbook.client.transport.health import watching
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.search import check_address
from raftbook.client.transport.stream_connection import encoded
from raftbook.client.values.answers import unexpected_answer
from raftbook.client.values.arguments import named_order_ids
from raftbook.client.values.tables import documents_of
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report

CANCEL_SLOT_WAIT_S: Final = 1.0
"""The longest time that a cancel waits for one of the slots that all calls share. It then uses a reserved slot."""
_CANCELS: Final = ("cancel", "cancel_all", "cancel_after")
ORPHANS_PER_REQUEST: Final = 1_000
FIRST_COPIES_S: Final = 1.0
"""The time limit for fetching the reports of earlier copies. After it, the caller gets the last copy's report."""


def context_of(http: HttpExchange, nodes: Nodes) -> Context:
    return Context(nodes, asyncio.get_running_loop().time, http.clock.now_ns, http.takes_stamps, http.outcomes)


class _LoopState(NamedTuple):
    """All that a call needs of its event loop and process. It is one value, since each lookup costs a system call."""

    context: Context
    slots: Slots
    calls: CallConnections | None
    process_id: int


def _loop_state(
    http: HttpExchange, nodes: Nodes, pending: PendingCommands, calls: PerLoop[CallConnections] | None
) -> _LoopState:
    return _LoopState(context_of(http, nodes), pending.slots.get(), None if calls is None else calls.get(), os.getpid())


class Submitting:
    """Does the I/O of calls and pipelines. A call with one command uses a WebSocket if it can, all else HTTP."""

    def __init__(
        self, http: HttpExchange, nodes: Nodes, pending: PendingCommands, calls: PerLoop[CallConnections] | None = None
    ) -> None:
        self._http, self._nodes, self._pending = http, nodes, pending
        self._loop_state = PerLoop(partial(_loop_state, http, nodes, pending, calls))

    @contextmanager
    def planning(self, settings: CallSettings) -> Iterator[Planner]:
        """Lends a pipeline its Planner, with a sender name that no call uses meanwhile."""
        context, _, _, process_id = self._loop_state.get()
        numbering = self._pending.take_numbering(process_id)
        planner = Planner(context, numbering, settings, context.clock())
        try:
            yield planner
        finally:
            planner.sender.abandon()
            self._pending.give_back(numbering)

    async def call(
        self, documents: Sequence[Mapping[str, object]], settings: CallSettings, name: int | None = None
    ) -> list[Report]:
        """Runs one call from its place in the queue to its reports. It stamps under `name`, unless another call does.

        Commands of `submit_once` get no stamps. They may still be pending after the call, and a later command with a
        higher stamp number could then keep them from ever running.
        """
        context, slots, calls, process_id = self._loop_state.get()
        commands, is_call = [*map(Outgoing, documents)], settings.mode is Mode.CALL
        for command in commands:
            if "valid_for_s" in command.given and is_call:  # It counts from the call.
                command.given = with_not_after(command.given, context.log_time_ns())
        if not slots.take_if_free():
            slots = await self._wait_for_slot(slots, documents, settings)
        numbering = self._pending.take_numbering(process_id, name) if is_call else None
        call = Call(context, numbering, settings, commands, context.clock())
        try:
            request = None if self._pending.hold_up(self._nodes.current) else call.first_request()
            if request is None:
                await self._drive(call, calls if is_call else None)
            else:
                answer = await self._send(request, settings, calls)
                if not call.try_finish(answer):
                    await self._on_answer(call.ensure_planner(), request, answer)
                    await self._drive(call, calls)
            if call.failure is None:
                slots.window.widen()
        except BaseException as error:
            if is_cancellation(error):
                call.ensure_planner().sender.abandon()
                raise
            call.ensure_planner().sender.give_up_batch(error)
        finally:
            if numbering is not None:
                self._pending.give_back(numbering)
            slots.give_back()
        if call.failure is not None:
            raise failure_of(commands, call.failure)
        return cast("list[Report]", [command.report for command in commands])

    async def _wait_for_slot(
        self, slots: Slots, documents: Sequence[Mapping[str, object]], settings: CallSettings
    ) -> Slots:
        """Returns the slots of which the call has got one."""
        limit_s = max(settings.wait_s, settings.busy_s, settings.timeout_s)
        only_cancels = all(document.get("op") in _CANCELS for document in documents)
        if await slots.take(CANCEL_SLOT_WAIT_S if only_cancels else limit_s):
            return slots
        reserved = self._pending.slots_of_cancels.get()
        if only_cancels and await reserved.take(limit_s):
            return reserved
        raise no_slot(limit_s)

    async def _drive(self, call: Call, calls: CallConnections | None) -> None:
        """Sends the planner's requests until each command has its outcome."""
        planner = call.ensure_planner()
        while not planner.sender.is_idle:
            if not (await self.send_next(planner, calls) or await self.poll_next(planner)):
                await asyncio.sleep(planner.sender.pause_s or 0.0)
        await self.fetch_earlier_copies(call.commands)

    async def cancel_orphans(
        self, documents: Sequence[Mapping[str, object]], reports: Sequence[Report], settings: CallSettings
    ) -> None:
        """Cancels by id the orphans that each `cancel_all` among these executed commands may have missed."""
        outcomes = self._http.outcomes
        for document, report in zip(documents, reports, strict=True):
            if document.get("op") == "cancel_all" and report["status"] == "accepted":
                orphans = [one for one in outcomes.orphans.copy() if outcomes.may_run_after(one, [report])]
                groups = cancels_by_sender(document, orphans).items()
                work = (self._cancel_orphans_of(name, cancels, settings) for name, cancels in groups)
                if not all(await asyncio.gather(*work)):
                    raise OutcomeUnknownError(
                        "the open orders were canceled, but orders of this client's canceled calls may still enter the "
                        "book until their time limit; call cancel_all again",
                        client_order_ids=named_order_ids(cancel for _, cancels in groups for _, cancel in cancels),
                    )
        outcomes.forget_orphans(self._http.clock.now_ns())

    async def _cancel_orphans_of(self, name: int | None, cancels: list[Cancel], settings: CallSettings) -> bool:
        """Repeats the cancels until no orphan can run after its own. Returns False if that takes longer than `wait_s`.

        One round is enough if the cancels get the orphans' sender, since no lower number runs after them.
        """
        clock, may_run_after = asyncio.get_running_loop().time, self._http.outcomes.may_run_after
        deadline = clock() + settings.wait_s
        while True:
            batch, cancels = cancels[:ORPHANS_PER_REQUEST], cancels[ORPHANS_PER_REQUEST:]
            with suppress(RaftbookError):
                reports = await self.call([cancel for _, cancel in batch], replace(settings, batch=len(batch)), name)
                if all(one.get("reason") != "submission_expired" for one in reports):
                    batch = [one for one in batch if may_run_after(one[0], reports)]
            cancels += batch
            if not cancels or clock() > deadline:
                return not cancels
            await asyncio.sleep(RETRY_S if batch else 0)

    def send_next(self, planner: Planner, calls: CallConnections | None = None) -> Awaitable[bool]:
        """Sends the next batch; a single command over `calls`. Its result is False if there is none to send now."""
        if not planner.sender.is_idle and self._pending.hold_up(planner.choose_node()):
            return self._wait_for_earlier(planner, planner.sender.url)
        return self._exchange(planner, planner.next_post(), calls)

    async def _wait_for_earlier(self, planner: Planner, url: str) -> bool:
        """Waits until the node at `url` has executed the client's commands that are pending at other nodes."""
        if planner.sender.pause_s:
            return False
        outcome: bool | UnreachableError | ProblemError
        try:
            await check_address(self._http, self._nodes, url, planner.earlier_wait_s + ANSWER_S)
            outcome = await self._pending.wait_watching(url, planner.earlier_wait_s, self._nodes)
        except (UnreachableError, ProblemError) as error:
            outcome = error
        planner.on_earlier_wait(outcome, has_majority=self._pending.has_majority)
        return True

    async def poll_next(self, planner: Planner) -> bool:
        """Polls for the oldest pending reports. Returns False if there are none."""
        return await self._exchange(planner, planner.next_poll())

    async def _exchange(
        self, planner: Planner, request: PlannedRequest | None, calls: CallConnections | None = None
    ) -> bool:
        if request is not None:
            await self._on_answer(planner, request, await self._send(request, planner.settings, calls))
        return request is not None

    async def _send(
        self, request: PlannedRequest, settings: CallSettings, calls: CallConnections | None
    ) -> list[Report] | Exception:
        """Sends a request, and returns its reports or its error."""
        http, nodes, url = self._http, self._nodes, request.url
        try:
            if nodes.needs_probe(url):
                await check_address(http, nodes, url, request.timeout_s)
            if calls is not None and len(request.commands) == 1:
                report = await calls[url].submit(request, nodes)
                if report:
                    return [report]
            async with watching(http, nodes, url, interrupts=request.may_be_dropped):
                return await self._over_http(request, settings.busy_s)
        except Exception as error:  # noqa: BLE001 (the planner decides)
            return error

    async def _on_answer(self, planner: Planner, request: PlannedRequest, answer: list[Report] | Exception) -> None:
        """Passes an answer to the planner, and to what the client's calls share."""
        planner.on_answer(request, answer)
        if isinstance(answer, ProblemError) and answer.status == 429:
            slots = self._pending.slots.get()
            if slots.running:
                slots.window.narrow(slots.running)
        if isinstance(answer, Exception):
            if request.polls is not None:
                await asyncio.sleep(ROUND_PAUSE_S)
        elif request.polls is None and planner.settings.mode is not Mode.CALL and request.commands[0].stamp is None:
            self._pending.note(request.url, request.commands)

    async def _over_http(self, request: PlannedRequest, busy_s: float = 0.0) -> list[Report]:
        """Posts the commands of a request, or asks for their reports.

        An error response after which posted commands may still run is raised as LostAnswerError.
        """
        url, commands, wait_s, polls = request.url, request.commands, request.wait_s, request.polls
        parameters, ask = {"wait_s": f"{wait_s:.3f}"}, partial(self._http.request, url, timeout_s=request.timeout_s)
        if polls is not None:
            path = "/v1/submissions/{}/{}".format(*polls)
            answer = await ask("GET", path, {"count": str(len(commands)), **parameters}, busy_timeout_s=busy_s)
        else:
            parameters = parameters if wait_s > 0 else {"wait": "pending"}
            if commands[0].stamp is not None:
                parameters["stamp"] = commands[0].stamp.text()
            body = encoded([command.document for command in commands])
            try:
                answer = await ask("POST", "/v1/commands", parameters, body, send_by=request.send_by)
            except ProblemError as problem:
                raise lost_if_taken(url, problem) from problem.__cause__
        reports = cast("list[Report]", documents_of(answer))
        if len(reports) != len(commands) or not all("status" in report for report in reports):
            raise unexpected_answer(url, 200)
        self._nodes.heard(answer.log_index)
        return reports

    async def fetch_earlier_copies(self, commands: Sequence[Outgoing]) -> None:
        """Replaces the report of each resent command with that of an earlier copy, if that copy decided the outcome.

        It asks the current node, for at most FIRST_COPIES_S.
        """
        copies = ((copy, one) for one in commands if one.copies for copy in earlier_copies(one.copies, one.report))
        runs = runs_of(copies)
        if not runs:
            return
        with suppress(Exception):  # After any failure, the commands keep the reports that they have.
            async with asyncio.timeout(FIRST_COPIES_S):
                for first, run in runs.items():
                    with suppress(UnreachableError, LostAnswerError, ProblemError):
                        request = PlannedRequest(self._nodes.current, run, 0, FIRST_COPIES_S, polls=first)
                        for command, report in zip(run, await self._over_http(request), strict=True):
                            if command.report is not None and has_decided(report, command.report):
                                command.report = report
