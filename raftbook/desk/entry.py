"""Order entry over the stream: commands in the order of their frames, each answered when it is executed."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Final, final

import structlog
from librt.strings import BytesWriter
from msgspec import Raw

from raftbook.desk.access import StreamAccess
from raftbook.desk.disclosure import ReportWriter
from raftbook.desk.feeds.alarm import Alarm
from raftbook.desk.feeds.outlet import StreamConnection
from raftbook.desk.mass_cancels import with_canceled
from raftbook.doors.v1.stream.requests import CommandRequest, read_plain_command
from raftbook.errors import NotHeldError, ProblemError, RaftbookError
from raftbook.json_format import Json, report_to_json
from raftbook.node.publisher import Report
from raftbook.node.service import NodeService
from raftbook.server.formats.frames import Encoding, begin_text_frame, end_text_frame
from raftbook.server.formats.problems import internal_error, problem_json

_log = structlog.get_logger()

PATH: Final = "/v1/stream"

_JSON: Final = Encoding.JSON
_NEVER: Final = float("inf")


@final
class _Entered:
    """Commands that the node has taken together. None stands for one that has its answer."""

    __slots__ = ("first_sequence", "requests", "since", "waiting_count")

    def __init__(self, requests: list[CommandRequest], since: float) -> None:
        self.first_sequence = 0
        self.requests: list[CommandRequest | None] = [*requests]
        self.waiting_count = len(requests)
        self.since = since
        """A time of the loop."""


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
        self._entered: dict[int, _Entered] = {}
        """By first sequence: those of which some wait for their answers."""
        self._waiting_count = 0
        self._reported: list[tuple[_Entered, Sequence[Report]]] = []
        """Reports that are sent in this turn."""
        self._alarm = Alarm()

    @property
    def outstanding(self) -> int:
        return len(self._arrived) + self._waiting_count

    def take(self, messages: Sequence[bytes]) -> int:
        """Submits the orders at the start of `messages`, as far as there is room. Returns how many messages it took."""
        if not self._service.has_joined or self._service.draining:
            return 0
        is_unrestricted = self._access.is_unrestricted
        taken = 0
        for data in messages[: max(0, self._max_outstanding - self.outstanding)]:
            request = read_plain_command(data)
            if request is None:
                break
            taken += 1
            try:
                if not is_unrestricted:
                    self._access.check_submit(request.command)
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
        entered = _Entered(requests, asyncio.get_running_loop().time())
        commands = [request.command for request in requests]
        try:
            # Check again: the key may have been revoked in this turn.
            self._access.check_current()
            entered.first_sequence = self._service.enter(commands, partial(self._take_reports, entered))
        except RaftbookError as error:
            if len(requests) == 1:
                self._refuse(requests[0], error)
            return len(requests) == 1
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            problem = unexpected(error)
            for request in requests:
                self._refuse(request, problem)
            return True
        self._entered[entered.first_sequence] = entered
        self._waiting_count += len(requests)
        self._give_up_overdue(entered, entered.since)
        return True

    def _stop_waiting(self, entered: _Entered, sequence: int) -> CommandRequest | None:
        """Removes a request so that it can be answered. Returns None if it has been answered before."""
        request = entered.requests[sequence - entered.first_sequence]
        if request is not None:
            entered.requests[sequence - entered.first_sequence] = None
            entered.waiting_count -= 1
            self._waiting_count -= 1
            if entered.waiting_count == 0:
                del self._entered[entered.first_sequence]
                self._service.stop_waiting(entered.first_sequence)
        return request

    # Commands that were executed.

    def _take_reports(self, entered: _Entered, reports: Sequence[Report]) -> None:
        if not self._reported:
            # Answer later in this turn, so that the node can first go on with the log.
            asyncio.get_running_loop().call_soon(self._tell)
        self._reported.append((entered, reports))

    def _tell(self) -> None:
        reported, self._reported = self._reported, []
        writer, out = ReportWriter(self._service, self._access.reader), BytesWriter()
        for entered, reports in reported:
            for report in reports:
                request = self._stop_waiting(entered, report.sequence)
                if request is None:
                    continue
                try:
                    self._report(request, report, writer, out)
                except Exception as error:  # noqa: BLE001 (told by `_refuse`)
                    self._refuse(request, error)
        self._connection.flush()

    def _report(self, request: CommandRequest, report: Report, writer: ReportWriter, out: BytesWriter) -> None:
        if request.canceled:
            report = with_canceled(report, request.canceled)
        if report.execution is None:
            raise NotHeldError.of_report(report.origin, report.sequence)
        if request.encoding is not _JSON:
            self._answer(request, {"report": writer.json(report)})
            return
        assert isinstance(request.request_id, bytes)
        begin_text_frame(out)
        out.write(b'{"request_id":')
        out.write(request.request_id)
        out.write(b',"report":')
        writer.write(out, report)
        out.append(125)
        self._connection.queue(end_text_frame(out))

    # Commands that were not executed in time.

    def _give_up(self) -> None:
        """Answers `pending` to the commands whose time is over."""
        if self._reported:
            self._tell()
        now = asyncio.get_running_loop().time()
        for entered in list(self._entered.values()):
            self._give_up_overdue(entered, now)
        self._connection.flush()

    def _give_up_overdue(self, entered: _Entered, now: float) -> None:
        """Answers `pending` to those of them whose time is over, and sets the alarm for the others."""
        soonest = _NEVER
        sequence = entered.first_sequence
        for request in entered.requests:
            if request is not None:
                deadline = entered.since + request.wait_s
                if deadline <= now:
                    self._stop_waiting(entered, sequence)
                    instruments = self._service.state.exchange.instruments
                    self._answer(request, {"report": report_to_json(self._service.origin, sequence, None, instruments)})
                elif deadline < soonest:
                    soonest = deadline
            sequence += 1
        if entered.waiting_count > 0:
            self._alarm.set(soonest, self._give_up)

    def _refuse(self, request: CommandRequest, error: Exception) -> None:
        self._answer(request, {"error": problem_json(error if isinstance(error, RaftbookError) else unexpected(error))})

    def _answer(self, request: CommandRequest, answer: Json) -> None:
        """Queues the answer until `flush`."""
        request_id = request.request_id
        if isinstance(request_id, bytes) and request.encoding is _JSON:
            request_id = Raw(request_id)
        message = {"request_id": request_id, **answer}
        self._connection.queue(request.encoding.frame(message))

    def close(self) -> None:
        """Call this when the client is gone. Its commands are executed, but get no answer."""
        self._hand_over()
        self._alarm.cancel()
        for first_sequence in self._entered:
            self._service.stop_waiting(first_sequence)
        self._entered.clear()
        self._waiting_count = 0
        self._reported.clear()


def unexpected(error: BaseException) -> ProblemError:
    """Logs an unexpected exception. Returns the problem for the client, which has no details of it."""
    _log.error("unexpected error", path=PATH, exc_info=error)
    return internal_error()
