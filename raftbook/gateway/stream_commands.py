"""Order entry over the stream: commands in the order of their frames, each answered when it is executed."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

import structlog

from raftbook.errors import NotHeldError, ProblemError, RaftbookError
from raftbook.gateway.access import StreamAccess
from raftbook.gateway.disclosure import ReportWriter
from raftbook.gateway.mass_cancels import with_canceled
from raftbook.gateway.responses import internal_error, problem_json
from raftbook.gateway.stream_connection import StreamConnection
from raftbook.gateway.stream_requests import NO_REQUEST_ID, CommandRequest, read_plain_command
from raftbook.gateway.websocket_frames import Encoding, text_frame
from raftbook.json_format import Json, report_to_json
from raftbook.node.publisher import Report
from raftbook.node.service import NodeService

_log = structlog.get_logger()

PATH: Final = "/v1/stream"


class OrderEntry:
    """The commands of one connection that have no answer yet. There are at most `max_outstanding`.

    All commands that arrive in one turn of the loop go to the node together, and all reports of one turn are sent with
    one write. A command has no task, no future and no timer of its own.
    """

    def __init__(
        self, service: NodeService, access: StreamAccess, connection: StreamConnection, max_outstanding: int
    ) -> None:
        self._service = service
        self._access = access
        self._connection = connection
        self._max_outstanding = max_outstanding
        self._arrived: list[CommandRequest] = []
        """Commands that go to the node in this turn."""
        self._waiting: dict[int, CommandRequest] = {}
        """By sequence: commands that the node has accepted, and that wait for their reports."""
        self._reported: list[tuple[CommandRequest, Report]] = []
        """Commands that are answered in this turn, with their reports."""
        self._timer: asyncio.TimerHandle | None = None

    @property
    def outstanding(self) -> int:
        return len(self._arrived) + len(self._waiting) + len(self._reported)

    def take(self, messages: Sequence[bytes]) -> int:
        """Submits the orders at the start of `messages`, as far as there is room. Returns how many messages it took."""
        if not self._service.has_joined or self._service.draining:
            return 0
        check = self._access.check_submit
        taken = 0
        for data in messages[: max(0, self._max_outstanding - self.outstanding)]:
            request = read_plain_command(data)
            if request is None:
                break
            taken += 1
            try:
                check(request.command)
            except Exception as error:  # noqa: BLE001 (told by `_refuse`)
                self._refuse(request, error)
                self._connection.flush()
            else:
                self.submit(request)
        return taken

    def submit(self, request: CommandRequest) -> None:
        """Hands the command to the node in this turn of the loop. The answer follows later."""
        if not self._arrived:
            asyncio.get_running_loop().call_soon(self._hand_over)
        self._arrived.append(request)

    def _hand_over(self) -> None:
        arrived, self._arrived = self._arrived, []
        if not arrived:
            return
        if not self._enter(arrived):
            # The node refused them together, so submit them one at a time.
            for request in arrived:
                self._enter([request])
        self._connection.flush()

    def _enter(self, requests: list[CommandRequest]) -> bool:
        """Submits the commands. Returns False if there are several and the node refused them together."""
        try:
            # Check again: the key may have been revoked in this turn.
            self._access.check_current()
            first_sequence = self._service.enter([request.command for request in requests], self._take_reports)
        except RaftbookError as error:
            if len(requests) == 1:
                self._refuse(requests[0], error)
            return len(requests) == 1
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            problem = unexpected(error)
            for request in requests:
                self._refuse(request, problem)
            return True
        now = asyncio.get_running_loop().time()
        soonest = float("inf")
        for at, request in enumerate(requests):
            if request.wait_s > 0:
                request.waits_until = now + request.wait_s
                self._waiting[first_sequence + at] = request
                soonest = min(soonest, request.wait_s)
            else:
                self._answer_pending(first_sequence + at, request)
        if soonest != float("inf"):
            self._wake_at(now + soonest)
        return True

    # Commands that were executed.

    def _take_reports(self, reports: Sequence[Report]) -> None:
        take, reported = self._waiting.pop, self._reported
        if not reported:
            # Answer later in this turn, so that the node can first go on with the log.
            asyncio.get_running_loop().call_soon(self._tell)
        for report in reports:
            request = take(report.sequence, None)
            if request is not None:
                reported.append((request, report))

    def _tell(self) -> None:
        reported, self._reported = self._reported, []
        writer = ReportWriter(self._service, self._access.reader)
        for request, report in reported:
            try:
                self._report(request, with_canceled(report, request.canceled) if request.canceled else report, writer)
            except Exception as error:  # noqa: BLE001 (told by `_refuse`)
                self._refuse(request, error)
        self._connection.flush()

    def _report(self, request: CommandRequest, report: Report, writer: ReportWriter) -> None:
        if report.execution is None:
            raise NotHeldError.of_report(report.origin, report.sequence)
        if request.encoding is Encoding.JSON:
            raw_id: Any = b"null" if request.request_id is NO_REQUEST_ID else request.request_id
            parts = (b'{"request_id":', raw_id, b',"report":', writer.text(report), b"}")
            self._connection.queue(text_frame(b"".join(parts)))
        else:
            self._answer(request, {"report": writer.json(report)})

    # Commands that were not executed in time.

    def _wake_at(self, deadline: float) -> None:
        """Sets the one timer for all commands. It rarely changes, because most commands wait equally long."""
        if self._timer is not None:
            if self._timer.when() <= deadline:
                return
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(deadline, self._give_up)

    def _give_up(self) -> None:
        """Answers `pending` to the commands whose time is over."""
        self._timer = None
        now = asyncio.get_running_loop().time()
        overdue = [(sequence, request) for sequence, request in self._waiting.items() if request.waits_until <= now]
        for sequence, request in overdue:
            del self._waiting[sequence]
            self._answer_pending(sequence, request)
        if self._waiting:
            self._wake_at(min(request.waits_until for request in self._waiting.values()))
        self._connection.flush()

    def _answer_pending(self, sequence: int, request: CommandRequest) -> None:
        self._service.stop_waiting(sequence)
        pending = report_to_json(self._service.origin, sequence, None, self._service.state.exchange.instruments)
        self._answer(request, {"report": pending})

    def _refuse(self, request: CommandRequest, error: Exception) -> None:
        self._answer(request, {"error": problem_json(error if isinstance(error, RaftbookError) else unexpected(error))})

    def _answer(self, request: CommandRequest, answer: Json) -> None:
        """Queues the answer until `flush`."""
        message = {"request_id": shown_request_id(request.request_id), **answer}
        self._connection.queue(request.encoding.frame(message))

    def close(self) -> None:
        """Call this when the client is gone. Its commands are executed, but get no answer."""
        self._hand_over()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for sequence in self._waiting:
            self._service.stop_waiting(sequence)
        self._waiting.clear()
        self._reported.clear()


def unexpected(error: BaseException) -> ProblemError:
    """Logs an unexpected exception. Returns the problem for the client, which has no details of it."""
    _log.error("unexpected error", path=PATH, exc_info=error)
    return internal_error()


def shown_request_id(request_id: object) -> object:
    return None if request_id is NO_REQUEST_ID else request_id
