"""Chooses the HTTP status and headers for answers that contain reports."""

from collections.abc import Sequence

from starlette.responses import Response

from raftbook.errors import ProblemError
from raftbook.formats.json import Json
from raftbook.serving.api.http.endpoint import HttpAnswer
from raftbook.serving.server.formats.problems import LOG_INDEX_HEADER, problem_response
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.types import Reason


def answer_to_unaccepted(report: Json, log_index: int | None, wait_s: float) -> HttpAnswer | Response:
    """Builds the answer, including the report, to a single command that was not accepted.

    The status is 409 if the engine refused the command, and 202 if the client did not want to wait. It is 503
    `outcome_unknown` if the report did not arrive within `wait_s`.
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
        return HttpAnswer(report, log_index, 202, {"Location": where})
    problem = ProblemError(
        503,
        "outcome_unknown",
        f"not executed within {wait_s:g} s, but it still may be; ask again at {where}, or submit it again with "
        "the same client_order_id or client_list_id",
        members={"report": report},
        retry_after_s=1.0,
    )
    return problem_response(problem, {**headers, "Location": where})


def status_of(reports: Sequence[Report]) -> int:
    """Returns 202 if any report is pending, else 200. Submissions run in order, so checking the last is enough."""
    return 202 if reports and reports[-1].execution is None else 200
