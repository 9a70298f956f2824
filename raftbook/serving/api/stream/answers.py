# Compiled with mypyc.
"""Encodes the answers to commands as WebSocket frames."""

from collections.abc import Mapping, Sequence
from typing import Final, final

from librt.strings import BytesWriter
from msgspec import Raw

from raftbook.serving.server.formats.frames import Encoding, begin_text_frame, end_text_frame
from raftbook.serving.server.formats.problems import problem_json, unexpected
from raftbook.serving.service.disclosure import ReportWriter
from raftbook.serving.service.exchange_service import CommandChannel
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.report_warnings import CHECKED_AFTERWARDS, REASONS_WITH_WARNINGS
from raftbook.serving.service.request import CommandRequest
from raftbook.serving.service.stamping import final_problem
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.commands import ReplaceOrder
from raftbook.vocabulary.event_bytes import reason_at
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.types import Reason

_CLOSING_BRACE: Final = 125
_CHECKED_AFTERWARDS: Final = CHECKED_AFTERWARDS
_ReplaceOrder: Final = ReplaceOrder
_UNKNOWN_ORDER: Final = Reason.UNKNOWN_ORDER.encode()


@final
class CborId:
    """The `CommandRequest.label` of a command that arrived as CBOR. It wraps the request id.

    A JSON command needs no wrapper: its label is its `request_id` as text.
    """

    __slots__ = ("request_id",)

    def __init__(self, request_id: object) -> None:
        self.request_id = request_id


def write_answers(requests: Sequence[CommandRequest], channel: CommandChannel, outlet: Outlet) -> None:
    """Writes the answers to all these requests, and flushes the connection once.

    To keep ordinary orders fast, it looks for warnings only where a report may have one.
    """
    doubtful = [request for request in requests if is_doubtful(request)]
    warnings: Mapping[CommandRequest, str] = channel.warnings(doubtful) if doubtful else {}
    out, writer = BytesWriter(), channel.writer()
    for request in requests:
        try:
            outlet.queue_answer(_frame(request, writer, out, warnings.get(request) if doubtful else None))
        except Exception as error:  # noqa: BLE001 (logged by `unexpected`)
            outlet.queue(_frame_with(request.label, "error", problem_json(unexpected(error))))
    outlet.flush()


def _may_have_warning(execution: Execution) -> bool:
    """Whether the command's report may get a warning. This is a quick check that does not decode the refusal.

    Cancels that arrive after their order has ended are common, and get no warning. The order was found, so the account
    cannot be mistyped.
    """
    if execution.accepted:
        return execution.is_about_list
    result = execution.result
    if result is None:
        return True
    reason = reason_at(result.events, execution.first)
    return execution.order_at == NONE if reason == _UNKNOWN_ORDER else reason in REASONS_WITH_WARNINGS


def is_doubtful(request: CommandRequest) -> bool:
    report = request.report
    if not isinstance(report, Report) or report.execution is None or report.skipped is not None:
        return False
    execution = report.execution
    command = request.command
    if type(command) is _ReplaceOrder and command.replace_id is not None:
        return True
    return execution.is_about_list or type(command) in _CHECKED_AFTERWARDS or _may_have_warning(execution)


def _frame(request: CommandRequest, writer: ReportWriter, out: BytesWriter, warning: str | None) -> bytes:
    label, report = request.label, request.report
    if report is None:
        assert request.problem is not None, "an answer is a report or a problem"
        return _frame_with(label, "error", problem_json(request.problem))
    if isinstance(report, Report) and report.refusal is not None:
        return _frame_with(label, "error", problem_json(final_problem(report.refusal)))
    if request.warning is not None and isinstance(report, Report) and report.skipped is None:
        is_accepted = report.execution is not None and report.execution.accepted
        warning = "\n".join(filter(None, [request.warning, warning])) if is_accepted else warning
    if warning is not None:
        return _frame_with(label, "report", {**writer.json(report), "warning": warning})
    if not isinstance(label, bytes):
        return _frame_with(label, "report", writer.json(report))
    begin_text_frame(out)
    out.write(b'{"request_id":')
    out.write(label)
    out.write(b',"report":')
    writer.write(out, report)
    out.append(_CLOSING_BRACE)
    return end_text_frame(out)


def _frame_with(label: object, name: str, value: object) -> bytes:
    if isinstance(label, bytes):
        return Encoding.JSON.frame({"request_id": Raw(label), name: value})
    assert isinstance(label, CborId)
    return Encoding.CBOR.frame({"request_id": label.request_id, name: value})
