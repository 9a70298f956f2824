"""The answer of a node, and the error that a refusal describes. Pure."""

import contextlib
from typing import Final, NamedTuple

import msgspec
lazy import httpx2

from raftbook.errors import InstanceStoppedError, ProblemError

COMPLETE_HEADER: Final = "Raftbook-Complete-From"
_END_OF_NOTE_TEXT: Final = "\n\n— ".encode()
_OF_HAPROXY: Final = ("no_node", "too_many_connections")
"""The error codes that deploy/haproxy.cfg writes. All other problem documents of raftbook have a `type`."""
_NOT_JSON: Final = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


class Answer(NamedTuple):
    """A successful answer: `document` is the decoded body or a signed note, `url` the node that sent it."""

    url: str
    document: object
    headers: httpx2.Headers

    @property
    def log_index(self) -> int:
        """The log index of the state that the answer shows."""
        return int(self.headers.get("Raftbook-Log-Index", "0"))

    @property
    def stale_since(self) -> int | None:
        """The time, in ns since the epoch, from which the answer may be out of date; None if it is up to date."""
        since = self.headers.get("Raftbook-Stale-Since")
        return None if since is None else int(since)


def answer_of(url: str, status: int, headers: httpx2.Headers, content: bytes) -> Answer:
    """Decodes a successful HTTP response into an Answer.

    Raises ProblemError if the node refused, or if the server is not a raftbook node.
    """
    if 200 <= status < 300:
        if headers.get("Content-Type", "").startswith("text/plain") and _END_OF_NOTE_TEXT in content:
            return Answer(url, content.decode(errors="replace"), headers)
        with contextlib.suppress(*_NOT_JSON):
            document = msgspec.json.decode(content)
            if isinstance(document, dict | list):
                return Answer(url, document, headers)
    raise refusal(url, status, content)


def refusal(url: str, status: int, content: bytes) -> ProblemError:
    """Returns the error in the body of a response, or `unexpected_answer` if the body is no problem document."""
    try:
        problem = problem_from(msgspec.json.decode(content))
    except _NOT_JSON:
        problem = None
    if problem is not None and status == InstanceStoppedError.STATUS and problem.code in InstanceStoppedError.CODES:
        return InstanceStoppedError(status, problem.code, problem.detail)
    is_ours = problem and problem.status == status and (b"urn:raftbook:" in content or problem.code in _OF_HAPROXY)
    if (status >= 500 or status == 429) and not is_ours:
        problem = None  # A proxy's own JSON may have a `code` and a `status` too.
    return problem or unexpected_answer(url, status)


def document_of(answer: Answer) -> object:
    """Returns the body of an answer. Raises ProblemError if it is not a JSON object."""
    if not isinstance(answer.document, dict):
        raise unexpected_answer(answer.url, 200)
    return answer.document


def problem_from(document: object) -> ProblemError | None:
    """The error that a problem document describes; None if `document` is not one."""
    if not isinstance(document, dict):
        return None
    code, status = document.get("code"), document.get("status")
    if not isinstance(code, str) or not isinstance(status, int):
        return None
    known = ("type", "title", "status", "detail", "code", "retry_after_s")
    retry_after_s = document.get("retry_after_s")
    return ProblemError(
        status,
        code,
        str(document.get("detail", "")),
        title=str(document.get("title", code)),
        members={name: value for name, value in document.items() if name not in known},
        retry_after_s=float(retry_after_s) if isinstance(retry_after_s, int | float) else None,
    )


def unexpected_answer(url: str, status: int) -> ProblemError:
    if status in (502, 503, 504):
        detail = (
            f"the server at {url} is not a raftbook node, or a proxy that reaches none (status {status}); try again"
        )
    elif status == 429:
        detail = f"the proxy or server at {url} has too many requests (status 429); send fewer, or try again later"
    else:
        detail = f"the server at {url} is not a raftbook node (status {status}); check the URL"
    return ProblemError(status, "unexpected_answer", detail)
