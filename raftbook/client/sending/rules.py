"""The sender's table: for each kind of answer, whether the command is in doubt, and what happens next. Pure.

SENDING.md shows the same table, and explains the steps.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from raftbook.client.policy.failures import LostAnswerError, leaves_doubt
from raftbook.client.policy.nodes import another_may_serve
from raftbook.client.sending.outgoing import Outgoing
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.values.documents import Report


class Answer(StrEnum):
    DEFINITE = "a definite report"
    PENDING = "`pending`"
    PENDING_IN_PARTS = "`pending` at several shards"
    TOO_EARLY = "`too_early`"
    NOT_HELD = "`not_held`"
    TOO_LATE = "`too_late`"
    OTHER_ORDER = "the report of another order"
    COPY_REFUSED = "a rejected copy"
    LOST = "lost"
    UNAVAILABLE = "unavailable"
    BUSY = "status 429"
    STAMP_REFUSED = "`stamp_refused`"
    FINAL_REFUSAL = "a refusal from the log"
    REFUSAL = "any other refusal"
    FAULT = "any other error"


class Doubt(StrEnum):
    """Whether a copy of the command may have been taken, after the answer."""

    YES = "yes"
    NO = "no"
    AS_BEFORE = "as before"


class Step(StrEnum):
    """The action that the sender takes after an answer."""

    REPORT = "report"
    POLL = "poll"
    RESEND = "resend"
    PAUSE = "pause"
    FAIL_OVER = "fail over"
    DROP_STAMP = "drop the stamp"
    RENAME = "rename"
    GIVE_UP = "give up"


class Case(StrEnum):
    """A condition under which a rule takes another step."""

    ONCE = "in `submit_once`"
    SESSION = "in a session"
    FORWARDED = "if forwarded"
    FORWARDED_IN_DOUBT = "if forwarded and in doubt"
    IN_DOUBT = "if in doubt"
    RESEND_PLANNED = "if a resend is planned"
    ANOTHER_MAY_HOLD = "until each node was asked"


class Rule(NamedTuple):
    """A row of the table. The first case of `unless` that holds has its own step."""

    doubt: Doubt
    step: Step
    unless: tuple[tuple[Case, Step], ...] = ()


RULES: Final = {
    Answer.DEFINITE: Rule(Doubt.AS_BEFORE, Step.REPORT),
    Answer.PENDING: Rule(Doubt.YES, Step.POLL, ((Case.ONCE, Step.REPORT), (Case.SESSION, Step.FAIL_OVER))),
    Answer.PENDING_IN_PARTS: Rule(Doubt.YES, Step.FAIL_OVER, ((Case.ONCE, Step.REPORT),)),
    Answer.TOO_EARLY: Rule(
        Doubt.AS_BEFORE,
        Step.RESEND,
        (
            (Case.RESEND_PLANNED, Step.RESEND),  # The resend may send the missing command.
            (Case.FORWARDED_IN_DOUBT, Step.GIVE_UP),  # This report would suggest that no copy has run.
            (Case.FORWARDED, Step.REPORT),
        ),
    ),
    Answer.NOT_HELD: Rule(
        Doubt.YES, Step.GIVE_UP, ((Case.ANOTHER_MAY_HOLD, Step.FAIL_OVER), (Case.FORWARDED, Step.REPORT))
    ),
    Answer.TOO_LATE: Rule(Doubt.YES, Step.GIVE_UP, ((Case.FORWARDED, Step.REPORT),)),
    Answer.OTHER_ORDER: Rule(Doubt.YES, Step.RENAME),
    Answer.COPY_REFUSED: Rule(Doubt.YES, Step.GIVE_UP),
    Answer.LOST: Rule(Doubt.YES, Step.FAIL_OVER),
    Answer.UNAVAILABLE: Rule(Doubt.AS_BEFORE, Step.FAIL_OVER),
    Answer.BUSY: Rule(Doubt.AS_BEFORE, Step.PAUSE),
    Answer.STAMP_REFUSED: Rule(
        Doubt.AS_BEFORE, Step.DROP_STAMP, ((Case.IN_DOUBT, Step.FAIL_OVER), (Case.FORWARDED, Step.GIVE_UP))
    ),
    Answer.FINAL_REFUSAL: Rule(Doubt.NO, Step.GIVE_UP),
    Answer.REFUSAL: Rule(Doubt.AS_BEFORE, Step.GIVE_UP),
    Answer.FAULT: Rule(Doubt.YES, Step.GIVE_UP),
}

_SKIP_REASONS: Final[Mapping[object, Answer]] = {"too_early": Answer.TOO_EARLY, "not_held": Answer.NOT_HELD}
_ORDER_OPS: Final = frozenset({"new", "cancel", "replace"})
_LIST_OPS: Final = frozenset({"new_list"})


def kind_of_report(report: Report, command: Outgoing) -> Answer:
    status = report["status"]
    if status == "pending":
        return Answer.PENDING_IN_PARTS if report.get("origin") is None else Answer.PENDING
    if status == "skipped":
        return _SKIP_REASONS.get(report.get("reason"), Answer.TOO_LATE)
    if command.stamp is None:
        # A rejection from outside the log concerns only this copy. An earlier one may have run.
        if command.may_be_taken and not (report.get("log_index") or report["events"]):
            return Answer.COPY_REFUSED
    elif not command.is_forwarded and names_another_order(report, command.document):
        return Answer.OTHER_ORDER
    return Answer.DEFINITE


def kind_of_error(error: BaseException, command: Outgoing) -> Answer:
    if isinstance(error, ProblemError):
        if error.members.get("is_final"):
            return Answer.FINAL_REFUSAL
        if error.status == 429:
            return Answer.BUSY
        if error.code == "stamp_refused" and command.stamp is not None:
            return Answer.STAMP_REFUSED
    if isinstance(error, LostAnswerError) or (isinstance(error, RaftbookError) and another_may_serve(error)):
        return Answer.LOST if leaves_doubt(error) else Answer.UNAVAILABLE
    return Answer.FAULT if leaves_doubt(error) else Answer.REFUSAL


def error_of(kind: Answer, answer: Report | BaseException, url: str) -> BaseException:
    """Returns the reason for leaving the node at `url`, or for giving the command up."""
    if isinstance(answer, BaseException):
        return answer
    match kind:
        case Answer.PENDING | Answer.PENDING_IN_PARTS:
            return UnreachableError(f"{url} did not execute a command in time")
        case Answer.OTHER_ORDER:
            return LostAnswerError("a copy of this process has used the same stamp for another command")
        case Answer.COPY_REFUSED:
            return LostAnswerError(f"{url} refused a copy: {answer.get('detail')}")
        case _:
            return LostAnswerError(f"{url} answered {answer.get('reason')} to a copy")


def names_another_order(report: Report, document: Mapping[str, object]) -> bool:
    """Returns whether the report cannot be that of this command, judged by the order that each of them names."""
    order, orders = report.get("order"), report.get("orders")
    if orders:
        order, ops = orders[0], _LIST_OPS
    elif order:
        ops = _ORDER_OPS
    else:
        return False
    op = document.get("op")
    if isinstance(op, str) and op not in ops:
        return True
    for field in ("client_order_id", "client_list_id", "account", "order_id"):
        # Compare only values of the same type. The node converts others, such as a number given as a name.
        if field in document and (own := document[field]) != order.get(field) and type(own) is type(order.get(field)):
            return True
    return False
