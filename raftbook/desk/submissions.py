"""How endpoints submit commands and answer with their reports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from starlette.responses import Response

from raftbook.desk.caller import Caller
from raftbook.desk.mass_cancels import cancel_before, with_canceled
from raftbook.doors.v1.http.endpoint import Answer
from raftbook.errors import (
    BusyError,
    InvalidCommandError,
    OutcomeUnknownError,
    ProblemError,
    RaftbookError,
    StorageFullError,
)
from raftbook.json_format import Json
from raftbook.node.publisher import Report
from raftbook.node.service import NodeService
from raftbook.server.formats.problems import LOG_INDEX_HEADER, check_not_draining, problem_response
from raftbook.vocabulary.commands import CancelAll, Command
from raftbook.vocabulary.events import OrderEvent
from raftbook.vocabulary.types import NEWEST_LEVEL, Reason

PART: Final = 1_000
"""How many commands of one request are entered at a time."""
DEFINITE_S: Final = 1.0
"""The least time to wait for the report of a `cancel_all` whose orders are already canceled."""


async def submit(
    service: NodeService,
    caller: Caller,
    commands: Sequence[Command],
    wait_s: float,
    when_joined: Callable[[], None] = lambda: None,
) -> Sequence[Report]:
    """Submits `commands` to the node. Raises a 503 problem if the node is shutting down or has not joined yet.

    If a `cancel_all` cancels very many orders, this takes some time, whatever `wait_s` is. `when_joined` is called
    before the first command is entered, when the node has the state of the cluster.
    """
    check_not_draining(service)
    clock = asyncio.get_running_loop().time
    until = clock() + wait_s
    if not service.has_joined:
        await service.wait_joined(timeout_s=wait_s)
        # The key may have been revoked meanwhile.
        caller.check_current()
    when_joined()
    canceled = await _cancel_before(service, commands, wait_s)
    if canceled:
        caller.check_current()
        until = max(until, clock() + DEFINITE_S)
    reports = await _submit_in_parts(service, commands, until)
    for place, events in canceled.items():
        reports[place] = with_canceled(reports[place], events)
    return reports


async def _submit_in_parts(service: NodeService, commands: Sequence[Command], until: float) -> list[Report]:
    """Like `NodeService.submit`, but enters very many commands in parts, with commands of others between them.

    It waits for reports `until` this time of the loop. A client that does not wait asks for the reports by consecutive
    numbers, so its commands are entered together.
    """
    clock = asyncio.get_running_loop().time
    reports: list[Report] = []
    while len(reports) < len(commands):
        left_s = max(0.0, until - clock())
        size = PART if left_s and not service.draining else len(commands)
        try:
            reports += await service.submit(commands[len(reports) : len(reports) + size], wait_s=left_s)
        except (BusyError, StorageFullError) as error:
            if not reports:
                raise
            raise OutcomeUnknownError(
                f"the first {len(reports)} commands were taken, and the others were not: {error}; submit the others "
                "again"
            ) from error
    return reports


async def _cancel_before(
    service: NodeService, commands: Sequence[Command], wait_s: float
) -> dict[int, tuple[OrderEvent, ...]]:
    """Cancels most orders of each `cancel_all` at the start of the batch. Returns them by its place in the batch.

    A `cancel_all` after another command must wait for it, since that may trade with the orders, or change them.
    """
    canceled = {}
    accounts = set()
    for place, command in enumerate(commands):
        if not isinstance(command, CancelAll):
            break
        if command.account not in accounts and (events := await cancel_before(service, command, wait_s)):
            canceled[place] = events
        accounts.add(command.account)
    return canceled


def answer_to_unaccepted(report: Json, log_index: int | None, wait_s: float) -> Answer | Response:
    """The answer to a single command that was not accepted. It has the report.

    The status is 409 if the engine refused the command, and 202 if the client did not want to wait. It is 503
    `outcome_unknown` if the report did not come within `wait_s`.
    """
    headers = {} if log_index is None else {LOG_INDEX_HEADER: str(log_index)}
    if report["status"] == "rejected":
        reason = str(report["reason"])
        detail = str(report.get("detail", f"refused: {reason.replace('_', ' ')}"))
        if reason == Reason.UNKNOWN_SYMBOL.value:
            detail = "there is no instrument with this symbol; GET /v1/instruments lists all instruments"
        return problem_response(ProblemError(409, reason, detail, members={"report": report}), headers)
    where = str(report["next"])
    if wait_s == 0:
        return Answer(report, log_index, 202, {"Location": where})
    problem = ProblemError(
        503,
        "outcome_unknown",
        f"not executed within {wait_s:g} s, but it still may be; ask again at {where}, or submit it again with "
        "the same client_order_id",
        members={"report": report},
        retry_after_s=1.0,
    )
    return problem_response(problem, {**headers, "Location": where})


def status_of(reports: Sequence[Report]) -> int:
    """202 if a report is pending. Submissions are executed in their order, so the last one tells."""
    return 202 if reports and reports[-1].execution is None else 200


def allowed_and_refused(
    service: NodeService, caller: Caller, elements: list[Command | InvalidCommandError]
) -> tuple[list[Command], dict[int, Json]]:
    """The commands that the caller may submit, and the reports of the other elements by their places."""
    allowed: list[Command] = []
    refusals: dict[int, Json] = {}
    is_newest = service.state.exchange.feature_level == NEWEST_LEVEL
    for place, element in enumerate(elements):
        try:
            if isinstance(element, RaftbookError):
                raise element
            caller.check_command(element)
            if not is_newest:
                service.check_level(element)
            allowed.append(element)
        except RaftbookError as error:
            refusals[place] = refused_report(error)
    return allowed, refusals


def refused_report(error: RaftbookError) -> Json:
    """The report of an element that is not a valid command, or not allowed. It never entered the log."""
    return {
        "status": "rejected",
        "origin": None,
        "origin_sequence": None,
        "log_index": None,
        "order": None,
        "events": [],
        "reason": error.code,
        "detail": str(error),
        "field": error.field if isinstance(error, InvalidCommandError) else None,
    }
