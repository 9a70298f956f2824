"""Problem documents (RFC 9457), which are always JSON, and the headers that answers have in common."""

import math
from typing import Final, NoReturn

import structlog
from starlette.responses import Response

from raftbook.errors import (
    BusyError,
    InstanceStoppedError,
    InvalidCommandError,
    MajorityNeededError,
    NoQuorumError,
    NotEnabledError,
    NotHeldError,
    NothingWaivedError,
    NotReadyError,
    OrdersRefusedError,
    OutcomeUnknownError,
    ProblemError,
    RaftbookError,
    StorageFullError,
    WrongSymbolError,
)
from raftbook.formats.json import Json, dumps

_log = structlog.get_logger()

LOG_INDEX_HEADER: Final = "Raftbook-Log-Index"
STALE_HEADER: Final = "Raftbook-Stale-Since"

WWW_AUTHENTICATE: Final = 'Bearer realm="raftbook", Raftbook-Signature realm="raftbook"'
"""The challenge of a 401 (RFC 9110, 11.6.1). A read key is a bearer token; other keys sign (security/signing.py)."""

_STATUS_OF_ERROR: Final[dict[type[RaftbookError], int]] = {
    InvalidCommandError: 400,
    NothingWaivedError: 409,
    WrongSymbolError: 409,
    NotEnabledError: 409,
    MajorityNeededError: 409,
    # 409 instead of 507. A client retries after a 507, and its cancels would have to wait for the retried order.
    OrdersRefusedError: 409,
    NotHeldError: 404,
    BusyError: 429,
    StorageFullError: 507,
    NotReadyError: 503,
    NoQuorumError: 503,
    OutcomeUnknownError: 503,
}


def problem_json(error: RaftbookError) -> Json:
    """The members of a problem document, without its `type`."""
    problem = problem_of(error)
    json: Json = {"status": problem.status, "code": problem.code, "title": problem.title, "detail": problem.detail}
    if problem.retry_after_s is not None:
        json["retry_after_s"] = problem.retry_after_s
    return json | problem.members


def problem_response(problem: ProblemError, headers: dict[str, str] | None = None) -> Response:
    """Returns the HTTP response with the problem document.

    The connection stays open, even if the body was not read to its end. The server drops the rest of the body. So a
    client that sends everything before it reads still gets the answer.
    """
    document = {"type": f"urn:raftbook:problem:{problem.code}", **problem_json(problem)}
    all_headers = dict(headers or {})
    if problem.status == 401:
        all_headers["WWW-Authenticate"] = WWW_AUTHENTICATE
    if problem.status == 406:
        all_headers["Vary"] = "Accept"
    if problem.retry_after_s is not None:
        all_headers["Retry-After"] = str(max(1, math.ceil(problem.retry_after_s)))
    return Response(
        dumps(document), status_code=problem.status, media_type="application/problem+json", headers=all_headers
    )


def problem_of(error: RaftbookError) -> ProblemError:
    """Converts an operating error into a problem with an HTTP status. A type not in `_STATUS_OF_ERROR` gets 503."""
    # Only an instance may tell its client that it has stopped. If a node sends that error code, replace the code, or
    # the client would believe that its own instance has stopped.
    if isinstance(error, InstanceStoppedError):
        return ProblemError(403, "forbidden", f"a node has answered {error.code}, as only a stopped instance does")
    if isinstance(error, ProblemError):
        return error
    status = _STATUS_OF_ERROR.get(type(error), 503)
    members: dict[str, object] = {}
    if isinstance(error, InvalidCommandError) and error.field is not None:
        members["field"] = error.field
    retry_after_s = 1.0 if status == 503 else None
    if isinstance(error, BusyError | StorageFullError):
        retry_after_s = error.retry_after_s
    return ProblemError(status, error.code, str(error), members=members, retry_after_s=retry_after_s)


def unexpected(error: BaseException, **where: object) -> ProblemError:
    """Logs an unexpected exception, and returns a 500 problem that reveals no details to the client."""
    _log.error("unexpected error", exc_info=error, **where)
    return ProblemError(500, "internal_error", "the node had an internal error; its log has the details")


def draining_problem() -> ProblemError:
    detail = "the node is shutting down or was removed, and takes nothing new; use another node"
    return ProblemError(503, "draining", detail, retry_after_s=1.0)


def stamp_refused(cause: str = "this server takes no stamps") -> ProblemError:
    detail = f"{cause}; nothing was taken. Send the command without a stamp, unless an earlier copy may have been taken"
    return ProblemError(409, "stamp_refused", detail)


def malformed(field: str, detail: str, **members: object) -> NoReturn:
    """Raises the 400 problem that names `field`."""
    raise ProblemError(400, "malformed", f"{field}: {detail}", members={"field": field, **members})
